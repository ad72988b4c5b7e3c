// Package kafka keeps keyed state for a Kafka consumer, exactly once. docs/kafka.md describes it.
//
// A function uses the ordinary handles of package keel with the context that it is given. Its reads then include its
// earlier writes, and its writes are stored together with the record's offset. Anything else that it does happens at
// least once.
package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/internal/consume"
)

// Consumer describes the workers of a job whose records have values of type V.
// Keyspace, Brokers, Topic, Group and OnRecord are required.
type Consumer[V any] struct {
	// Keyspace gives the type of the keys. It stores the offsets, in a job that has the name of the group.
	Keyspace     *keel.Keyspace
	Brokers      []string
	Topic, Group string
	// Options are passed to franz-go, for example for SASL, TLS and the session timeout.
	Options []kgo.Opt
	// Start has the offsets at which a job begins in partitions that it has never read. By default that is the oldest.
	Start map[int32]int64
	// OtherGroups names the keyspace's jobs that read the same topic into other states. A new job refuses to begin
	// beside any other such job, because after a change of Group it would apply the records again.
	OtherGroups []string

	// DecodeKey returns a key of the keyspace's type. By default strings, bytes and integers are read as Kafka's
	// serializers write them.
	DecodeKey func([]byte) (any, error)
	// Decode gets nil for a tombstone. By default []byte and string are taken as they are, and other types as JSON.
	Decode func([]byte) (V, error)
	// Time returns a record's event time. By default that is its Kafka timestamp.
	Time func(Record[V]) time.Time
	// Lateness is how far a partition's watermark stays behind its newest event time.
	Lateness time.Duration
	// Idle is after how long a partition without records no longer holds timers back. The default is 10 s.
	Idle time.Duration
	// MaxAhead is how far an event time may be ahead of the worker's clock. The default is a day.
	MaxAhead time.Duration

	// OnRecord is called for the records of each key in order. It may write under the record's key only.
	// While it waits for a read, the functions of other keys run, so it must hold no lock then.
	// An error stops the worker, and nothing of the record is stored.
	OnRecord func(context.Context, Record[V]) error
	// OnTimer has a function for each set of timers that the job uses. The rules of OnRecord hold.
	OnTimer Timers
	// OnProblem is called at least once for each problem with the input. If it returns nil, a bad record is skipped,
	// and a partition that lacks the job's offset continues at its oldest. Without it, a problem stops the worker.
	OnProblem func(context.Context, *Problem) error

	// Logger is slog's default logger if it is nil.
	Logger *slog.Logger
}

// Record is a decoded record.
type Record[V any] struct {
	// Key is of the keyspace's type, as the handles take it.
	Key   any
	Value V
	Time  time.Time
	// Watermark is the job's, or zero before the first. Event timers up to it may have fired already.
	Watermark time.Time
	// Kafka has the partition, offset and headers. Do not change it.
	Kafka *kgo.Record
}

// TimerSet is a *keel.EventTimers or a *keel.ProcessingTimers.
type TimerSet interface {
	Declaration() keel.Declaration
	ConsumeOp(keel.Timer) keel.Mutation
}

// Timers has the function of each set.
type Timers map[TimerSet]func(context.Context, keel.Timer) error

// Problem has the Topic, Partition and Offset at which a worker cannot go on, with a Cause and a Remedy.
// For a bad record it also has the bytes of its Key and Value.
type Problem = consume.Problem

// The causes of a Problem, for errors.Is.
var (
	ErrNoKey  = errors.New("the record has no key")
	ErrDecode = errors.New("the record cannot be decoded")
	// ErrTime is an event time before 1970 or beyond MaxAhead.
	ErrTime = errors.New("the record's event time is out of range")
	// ErrRecreated says that the topic is not the one that the job has read.
	ErrRecreated = consume.ErrRecreated
	// ErrTruncated says that the partition ends before the job's offset, or has other records there than it had.
	// It is not passed to OnProblem.
	ErrTruncated = consume.ErrTruncated
	// ErrRemoved says that the partition begins after the job's offset.
	ErrRemoved = consume.ErrRemoved
	// ErrLost says that some key groups have no offset any more, after a recovery that lost data.
	ErrLost = consume.ErrLost
	// ErrFunction goes with the error or panic of OnRecord or OnTimer. It is not passed to OnProblem.
	ErrFunction = consume.ErrFunction
)

const (
	defaultIdle = 10 * time.Second
	interval    = 200 * time.Millisecond
)

// Run is one worker of the job. It waits while Kafka or the cluster is away. When the context ends, it stores what it
// has done, leaves the group and returns nil.
func (c Consumer[V]) Run(ctx context.Context) error {
	if err := c.run(ctx); errors.Is(err, ErrFunction) || !errors.Is(err, ctx.Err()) {
		return err
	}
	return nil
}

func (c *Consumer[V]) run(ctx context.Context) error {
	if err := c.validate(); err != nil {
		return err
	}
	c.Logger = cmp.Or(c.Logger, slog.Default())
	var job *keel.Job
	err := consume.Persist(ctx, c.Logger, func() (err error) {
		job, err = keel.DeclareJob(ctx, c.Keyspace, c.Group)
		return err
	})
	if err != nil {
		return fmt.Errorf("declaring a job with the name of the group %q: %w", c.Group, err)
	}
	o := consume.Options{Job: job, Topic: c.Topic, OnProblem: c.OnProblem, Start: c.Start, Lateness: c.Lateness,
		Idle: cmp.Or(c.Idle, defaultIdle), Interval: interval, Logger: c.Logger, OtherGroups: c.OtherGroups}
	d := decoder[V]{Consumer: c, keyType: job.Declaration().KeyType, needsTime: c.Time != nil}
	for set, fire := range c.OnTimer {
		s := consume.TimerSet{Declaration: set.Declaration(), Fire: fire}
		twice := slices.ContainsFunc(o.Timers, func(other consume.TimerSet) bool { return other.ID == s.ID })
		if fire == nil || twice || s.KeyType != d.keyType {
			return invalid("OnTimer",
				"give the timers "+s.Name+" one function for all namespaces, and the job's key type")
		}
		o.Timers, d.needsTime = append(o.Timers, s), d.needsTime || s.Kind == keel.KindEventTimers
	}
	s, err := join(c.Topic, c.Group, append([]kgo.Opt{kgo.SeedBrokers(c.Brokers...)}, c.Options...), o.Logger)
	if err != nil {
		return invalid("Options", err.Error())
	}
	defer s.close()
	o.Source, o.Prepare = s, d.prepare
	return consume.Run(ctx, o)
}

func (c *Consumer[V]) validate() error {
	switch {
	case c.Keyspace == nil, len(c.Brokers) == 0, c.Topic == "", c.Group == "", c.OnRecord == nil:
		return invalid("Consumer", "set Keyspace, Brokers, Topic, Group and OnRecord")
	case min(c.Lateness, c.Idle, c.MaxAhead) < 0:
		return invalid("Consumer", "Lateness, Idle and MaxAhead cannot be negative")
	}
	for partition, offset := range c.Start {
		if offset < 0 {
			return invalid("Start", fmt.Sprintf("partition %d has the offset %d; use one from 0", partition, offset))
		}
	}
	return nil
}

func invalid(field, remedy string) error {
	return keel.NewError(keel.ErrInvalid, keel.OutcomeNotApplied, field, remedy)
}
