package broker

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Transactions returns the transactional ids that are in one of the states, such as Ongoing, or else all.
func (b *Broker) Transactions(ctx context.Context, states ...string) (ids []string, _ error) {
	req := kmsg.NewPtrListTransactionsRequest()
	req.StateFilters = states
	res, err := req.RequestWith(ctx, b.Client)
	if err != nil {
		return nil, err
	}
	for _, t := range res.TransactionStates {
		ids = append(ids, t.TransactionalID)
	}
	slices.Sort(ids)
	return ids, kerr.ErrorForCode(res.ErrorCode)
}

// RestartWith is Restart with more settings of the form name=value, which hold until the next restart.
func (b *Broker) RestartWith(ctx context.Context, settings ...string) error {
	defer func(usual []string) { b.command = usual }(b.command)
	b.command = slices.Concat(b.command, settings)
	return b.Restart(ctx)
}

// Values returns all that a consumer gets from the first partition now, with read_committed or without.
// It times out if an aborted record comes just before an open transaction.
func (b *Broker) Values(ctx context.Context, topic string, committed bool) (values []string, _ error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	req, latest, level := kmsg.NewPtrListOffsetsRequest(), kmsg.NewListOffsetsRequestTopicPartition(),
		kgo.ReadUncommitted()
	if latest.Timestamp = -1; committed {
		req.IsolationLevel, level = 1, kgo.ReadCommitted()
	}
	req.Topics = []kmsg.ListOffsetsRequestTopic{
		{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{latest}}}
	res, err := req.RequestWith(ctx, b.Client)
	if err != nil {
		return nil, err
	}
	end := res.Topics[0].Partitions[0]
	if err := kerr.ErrorForCode(end.ErrorCode); err != nil {
		return nil, err
	}
	consumer, err := b.NewClient(kgo.FetchIsolationLevel(level), kgo.KeepControlRecords(), kgo.DisableFetchSessions(),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().AtStart()}}))
	if err != nil {
		return nil, err
	}
	defer consumer.Close()
	for next := int64(0); next < end.Offset; {
		fetches := consumer.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return values, fmt.Errorf("reading %s at %d of %d: %w", topic, next, end.Offset, err)
		}
		for _, r := range fetches.Records() {
			if next = r.Offset + 1; !r.Attrs.IsControl() {
				values = append(values, string(r.Value))
			}
		}
	}
	return values, nil
}
