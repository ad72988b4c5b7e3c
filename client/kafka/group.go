package kafka

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// handOver bounds how long a rebalance waits for the worker. The next one fences it anyway.
	handOver = 10 * time.Second
	// patience bounds a request that the worker waits for.
	patience = 5 * time.Second
)

// source is a consume.Source. One client is the member of the group and fetches nothing, and another reads. So
// neither a rebalance nor an offset in Kafka can move the place at which a partition is read.
type source struct {
	topic   string
	options []kgo.Opt
	log     *slog.Logger
	member  *kgo.Client
	closing chan struct{}
	reading

	mu       sync.Mutex
	assigned []int32
	// taken is closed once the worker follows assigned. It is nil if the worker has seen it.
	taken chan struct{}
	// wake ends the latest poll.
	wake func()
}

func join(topic, group string, options []kgo.Opt, log *slog.Logger) (*source, error) {
	// Smaller fetches than franz-go's keep a worker's memory apart from its backlog.
	defaults := []kgo.Opt{kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxBytes(4 << 20),
		kgo.FetchMaxWait(500 * time.Millisecond), kgo.MetadataMinAge(time.Second)}
	s := &source{topic: topic, options: slices.Clip(append(defaults, options...)), log: log,
		closing: make(chan struct{}), wake: func() {}}
	probe, err := kgo.NewClient(s.options...)
	if err != nil {
		return nil, err
	}
	defer probe.Close()
	if probe.OptValue(kgo.ConsumerGroup) != "" || len(probe.GetConsumeTopics()) > 0 {
		return nil, errors.New("leave out the options that name a group or topics; set Group and Topic")
	}
	s.member, err = kgo.NewClient(append(s.options, kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic),
		kgo.DisableAutoCommit(), kgo.OnPartitionsAssigned(s.onAssigned), kgo.OnPartitionsRevoked(s.onRevoked),
		kgo.OnPartitionsLost(s.onRevoked))...)
	if err != nil {
		return nil, err
	}
	s.member.PauseFetchTopics(topic)
	return s, nil
}

func (s *source) onAssigned(_ context.Context, _ *kgo.Client, partitions map[string][]int32) {
	s.change(partitions[s.topic], partitions[s.topic])
}

func (s *source) onRevoked(_ context.Context, _ *kgo.Client, partitions map[string][]int32) {
	if len(partitions[s.topic]) == 0 {
		return
	}
	select {
	case <-s.change(partitions[s.topic], nil):
	case <-s.closing:
	case <-time.After(handOver):
	}
}

func (s *source) change(remove, add []int32) (taken <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.assigned = append(slices.DeleteFunc(s.assigned, func(p int32) bool { return slices.Contains(remove, p) }), add...)
	if s.wake(); s.taken == nil {
		s.taken = make(chan struct{})
	}
	return s.taken
}

func (s *source) onChange(wake func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.wake = wake; s.taken != nil {
		wake()
	}
}

func (s *source) Assignment() ([]int32, func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	taken := s.taken
	if s.taken = nil; taken == nil {
		return nil, nil
	}
	return slices.Clone(s.assigned), func() { close(taken) }
}

// Commit sends its own request, because franz-go's commits wait for the end of a rebalance.
func (s *source) Commit(ctx context.Context, offsets map[int32]int64) error {
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group, _ = s.member.OptValue(kgo.ConsumerGroup).(string)
	if req.MemberID, req.Generation = s.member.GroupMetadata(); len(offsets) == 0 || req.MemberID == "" {
		return nil
	}
	topic := kmsg.OffsetCommitRequestTopic{Topic: s.topic, TopicID: s.metadata.TopicID}
	for partition, offset := range offsets {
		p := kmsg.NewOffsetCommitRequestTopicPartition()
		p.Partition, p.Offset = partition, offset
		topic.Partitions = append(topic.Partitions, p)
	}
	req.Topics = append(req.Topics, topic)
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	res, err := req.RequestWith(ctx, s.member)
	if err != nil {
		return err
	}
	for _, t := range res.Topics {
		for _, p := range t.Partitions {
			err = cmp.Or(err, kerr.ErrorForCode(p.ErrorCode))
		}
	}
	if isAny(err, kerr.RebalanceInProgress, kerr.IllegalGeneration) { // the next one succeeds
		return nil
	}
	return err
}

func (s *source) close() {
	close(s.closing)
	s.stopReading()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	_ = s.member.LeaveGroupContext(ctx) // otherwise its session times out
	s.member.Close()
}
