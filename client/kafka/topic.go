package kafka

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/keelstate/keelstate/client/internal/consume"
)

// The timestamps with which ListOffsets asks for the ends of a partition.
const latest, earliest = -1, -2

// reading belongs to the worker's goroutine.
type reading struct {
	reader *kgo.Client // nil without partitions
	// id is that of the topic which the reader was made for.
	id       string
	metadata kmsg.MetadataResponseTopic
}

// topicID is written as Kafka's tools print it. A broker before version 2.8 has none.
func topicID(id [16]byte) string {
	if id == [16]byte{} {
		return ""
	}
	return base64.RawURLEncoding.EncodeToString(id[:])
}

func isAny(err error, targets ...error) bool {
	return slices.ContainsFunc(targets, func(t error) bool { return errors.Is(err, t) })
}

// explain marks the errors that no wait removes.
func (s *source) explain(err error) error {
	switch {
	case isAny(err, kerr.UnknownTopicOrPartition, kerr.InvalidTopicException) && s.metadata.Topic == nil:
		return consume.Fatal{Err: fmt.Errorf("there is no topic %q; create it, or correct Topic: %w", s.topic, err)}
	case isAny(err, kerr.SaslAuthenticationFailed, kerr.UnsupportedSaslMechanism, kerr.IllegalSaslState,
		kerr.TopicAuthorizationFailed, kerr.GroupAuthorizationFailed, kerr.InvalidSessionTimeout,
		kerr.InconsistentGroupProtocol, kerr.FencedInstanceID, kerr.GroupMaxSizeReached):
		return consume.Fatal{Err: fmt.Errorf("topic %s: the broker refuses the worker; check Options and its "+
			"permissions: %w", s.topic, err)}
	}
	return err
}

func (s *source) Extent(ctx context.Context) (out consume.Extent, _ error) {
	for _, failure := range s.member.PollFetches(nil).Errors() { //nolint:staticcheck // nil means not to wait
		if fatal, ok := errors.AsType[consume.Fatal](s.explain(failure.Err)); ok {
			return out, fatal
		}
		s.log.Info("rejoining the consumer group", "topic", s.topic, "cause", failure.Err)
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if err := s.describe(ctx); err != nil {
		return out, s.explain(fmt.Errorf("asking Kafka at %v: %w; if it runs, check Brokers and Options",
			s.member.OptValue(kgo.SeedBrokers), err))
	}
	out.ID, out.Partitions = topicID(s.metadata.TopicID), make([]consume.Bounds, len(s.metadata.Partitions))
	return out, s.explain(cmp.Or(
		s.listOffsets(ctx, earliest, func(p int32, offset int64) { out.Partitions[p].Start = offset }),
		s.listOffsets(ctx, latest, func(p int32, offset int64) { out.Partitions[p].End = offset })))
}

func (s *source) describe(ctx context.Context) error {
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: &s.topic}}
	res, err := req.RequestWith(ctx, s.member)
	if err != nil || len(res.Topics) != 1 {
		return cmp.Or(err, error(kerr.UnknownServerError))
	}
	t := res.Topics[0]
	if err := kerr.ErrorForCode(t.ErrorCode); err != nil {
		return err
	}
	if len(t.Partitions) != len(s.metadata.Partitions) { // timers wait until a worker has the new ones
		s.member.ForceMetadataRefresh()
	}
	slices.SortFunc(t.Partitions, func(a, b kmsg.MetadataResponseTopicPartition) int {
		return cmp.Compare(a.Partition, b.Partition)
	})
	s.metadata = t
	return nil
}

// listOffsets counts the records of open transactions, so a partition that has any is not idle.
func (s *source) listOffsets(ctx context.Context, which int64, f func(partition int32, offset int64)) error {
	req, topic := kmsg.NewPtrListOffsetsRequest(), kmsg.ListOffsetsRequestTopic{Topic: s.topic}
	for i := range s.metadata.Partitions {
		p := kmsg.NewListOffsetsRequestTopicPartition()
		p.Partition, p.Timestamp = int32(i), which
		topic.Partitions = append(topic.Partitions, p)
	}
	req.Topics = append(req.Topics, topic)
	res, err := req.RequestWith(ctx, s.member)
	if err != nil {
		return err
	}
	for _, t := range res.Topics {
		for _, p := range t.Partitions {
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil || uint(p.Partition) >= uint(len(topic.Partitions)) {
				return fmt.Errorf("partition %d: %w", p.Partition, cmp.Or(err, error(kerr.UnknownServerError)))
			}
			f(p.Partition, p.Offset)
		}
	}
	return nil
}

func (s *source) stopReading() {
	if s.reader != nil {
		s.reader.Close()
		s.reader = nil
	}
}

func (s *source) Seek(id string, offsets map[int32]int64) (err error) {
	if s.stopReading(); len(offsets) == 0 {
		return nil
	}
	at := map[int32]kgo.Offset{}
	for partition, offset := range offsets {
		at[partition] = kgo.NoResetOffset().At(offset)
	}
	s.id = id
	s.reader, err = kgo.NewClient(append(s.options, kgo.ConsumeResetOffset(kgo.NoResetOffset()),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{s.topic: at}), kgo.KeepControlRecords())...)
	return err
}

func (s *source) Poll(ctx context.Context, wait time.Duration, limit int) (out []consume.Record, err error) {
	ctx, cancel := context.WithTimeout(ctx, max(wait, time.Millisecond))
	defer cancel()
	if s.onChange(cancel); s.reader == nil {
		<-ctx.Done()
		return nil, nil
	}
	fetches := s.reader.PollRecords(ctx, limit)
	out = make([]consume.Record, 0, fetches.NumRecords())
	for _, fetch := range fetches {
		for _, t := range fetch.Topics {
			if id := topicID(t.TopicID); id != "" && id != s.id {
				return nil, ErrRecreated
			}
			for _, p := range t.Partitions {
				if p.Err != nil && !errors.Is(p.Err, ctx.Err()) {
					return out, s.fetchError(p)
				}
				for _, r := range p.Records {
					out = append(out, consume.Record{Partition: r.Partition, Offset: r.Offset})
					if !r.Attrs.IsControl() {
						out[len(out)-1].Data, out[len(out)-1].Epoch = r, uint64(max(r.LeaderEpoch+1, 0))
					}
				}
			}
		}
	}
	return out, nil
}

func (s *source) fetchError(p kgo.FetchPartition) error {
	if loss, ok := errors.AsType[*kgo.ErrDataLoss](p.Err); ok {
		return consume.Fatal{Err: &Problem{Topic: s.topic, Partition: p.Partition, Offset: loss.ConsumedTo,
			Cause: ErrTruncated, Remedy: fmt.Sprintf("Kafka has lost the records from offset %d on; to read those "+
				"that replace them, stop the workers and set that offset with: keelctl job reset", loss.ResetTo)}}
	}
	return s.explain(fmt.Errorf("reading partition %d: %w", p.Partition, p.Err))
}

// Skip makes a fetch of its own, because the reader does not report one that has only empty batches.
func (s *source) Skip(ctx context.Context, partition int32, offset int64) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	req, p := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
	p.Partition, p.FetchOffset, p.PartitionMaxBytes = partition, offset, 16<<10
	req.Topics = []kmsg.FetchRequestTopic{
		{Topic: s.topic, TopicID: s.metadata.TopicID, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	res, err := req.RequestWith(ctx, s.member.Broker(int(s.metadata.Partitions[partition].Leader)))
	if err != nil || len(res.Topics) != 1 || len(res.Topics[0].Partitions) != 1 {
		return offset, err
	}
	got, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{KeepControlRecords: true, Offset: offset,
		Topic: s.topic, Partition: partition}, &res.Topics[0].Partitions[0], kgo.DefaultDecompressor(), nil)
	if got.Err != nil || len(got.Records) > 0 {
		return offset, got.Err
	}
	return max(offset, next), nil
}
