package mixed

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/kafka"
	"github.com/keelstate/keelstate/jepsen/internal/job"
)

const (
	topic = "records"
	// groupTimeout is how long a worker is silent before the broker gives its partitions to another.
	groupTimeout = time.Second
	// lastRecord ends a partition. It only moves the watermark past all timers.
	lastRecord = -1
)

// consumers is a job with ownership of partitions: Kafka consumers, on a broker in this process. It has the records and
// timers of stream. Every key is in both partitions, and has a count that each function reads and writes.
type consumers struct {
	crew
	broker   *kfake.Cluster
	producer *kgo.Client
	members  []*member
	// ending asks for the last records. end is their offset, once they are produced.
	ending atomic.Bool
	end    atomic.Uint64

	records, timers, freezes atomic.Int64
}

// member runs one worker after another.
type member struct {
	*streamClient
	count         *keel.Value[int64]
	kafka, states freezer
}

// Start implements job.Job.
func (c *consumers) Start(ctx context.Context, env job.Env) error { return c.begin(ctx, env, c.start) }

func (c *consumers) start() (err error) {
	c.broker, err = kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(int32(len(partitions)), topic),
		kfake.GroupMinSessionTimeout(groupTimeout))
	if err == nil {
		c.producer, err = kgo.NewClient(kgo.SeedBrokers(c.broker.ListenAddrs()...), kgo.DefaultProduceTopic(topic),
			kgo.RecordPartitioner(kgo.ManualPartitioner()))
	}
	if err != nil {
		return fmt.Errorf("%w without a broker: %w", job.ErrUnproven, err)
	}
	for i := range len(partitions) + 1 {
		m, rnd := &member{}, c.fork()
		if m.streamClient, err = newStreamClient(&c.crew, keel.WithDialer(m.states.dial)); err != nil {
			return err
		}
		if m.count, err = keel.DeclareValue(c.ctx, m.space, "count", keel.Int64); err != nil {
			return err
		}
		c.members = append(c.members, m)
		c.spawn(fmt.Sprint("worker ", i), func() error { return c.consume(m, rnd) })
	}
	rnd := c.fork()
	c.spawn("the producer", func() error { return c.produce(rnd) })
	return nil
}

// produce also freezes workers. Half of them lose only the broker, and work on beside their successors.
func (c *consumers) produce(r *rand.Rand) error {
	for offset := uint64(0); ; offset++ {
		last := c.ending.Load()
		var batch []*kgo.Record
		for p := range partitions {
			record, at := recordAt(p, offset), eventTimeAt(offset)
			if last {
				record, at = lastRecord, at.Add(time.Hour)
			}
			batch = append(batch, &kgo.Record{Partition: int32(p), Key: []byte(keyOfRecord(record)),
				Value: fmt.Append(nil, record), Timestamp: at})
		}
		if err := c.producer.ProduceSync(c.ctx, batch...).FirstErr(); err != nil {
			return fmt.Errorf("%w: %w", job.ErrUnproven, err)
		}
		if last {
			c.end.Store(offset)
			return nil
		}
		if offset%40 == 20 {
			m, d := c.members[r.IntN(len(c.members))], 3*groupTimeout/2+time.Duration(r.Int64N(int64(groupTimeout)))
			if m.kafka.freeze(d); r.IntN(2) == 0 {
				m.states.freeze(d)
			}
			c.freezes.Add(1)
		}
		pause(c.ctx, c.sourcePeriod())
	}
}

func (c *consumers) consume(m *member, r *rand.Rand) error {
	fire := func(ctx context.Context, t keel.Timer) error {
		c.timers.Add(1)
		return m.counted(ctx, t.Key, m.list.AddOp(t.Key, entryOf(entryFired, recordOf(t), t.Time)))
	}
	dial := func(ctx context.Context, _, address string) (net.Conn, error) { return m.kafka.dial(ctx, address) }
	worker := kafka.Consumer[int64]{
		Keyspace: m.space, Brokers: c.broker.ListenAddrs(), Topic: topic, Group: m.job.Declaration().Name,
		Options: []kgo.Opt{kgo.Dialer(dial), kgo.SessionTimeout(groupTimeout), kgo.RebalanceTimeout(2 * groupTimeout),
			kgo.HeartbeatInterval(groupTimeout / 5)},
		OnRecord: func(ctx context.Context, record kafka.Record[int64]) error {
			if c.records.Add(1); record.Value == lastRecord {
				return nil
			}
			return m.counted(ctx, record.Key, m.effects(record.Value)...)
		},
		OnTimer: kafka.Timers{m.eventTimers: fire, m.clockTimers: fire},
		Logger:  slog.New(slog.DiscardHandler),
	}
	for c.working.Err() == nil {
		life, end := context.WithTimeout(c.working, time.Duration(5+r.IntN(30))*time.Second)
		err := worker.Run(life)
		if end(); err != nil {
			return err
		}
	}
	return nil
}

// counted applies mutations that append one entry, and raises the key's count.
func (m *member) counted(ctx context.Context, key any, mutations ...keel.Mutation) error {
	n, _, err := m.count.Get(ctx, key)
	if err == nil {
		_, err = m.client.Batch().Add(mutations...).Add(m.count.SetOp(key, n+1)).Commit(ctx)
	}
	return err
}

// At implements job.Job. The workers get over a rollback by themselves.
func (c *consumers) At(ctx context.Context, m job.Moment) error {
	return c.step(ctx, func() error {
		if m != job.Healed && m != job.AfterRollback {
			return nil
		}
		return c.awaitMore(counters{"calls for records": &c.records, "calls for timers": &c.timers})
	})
}

// Finish implements job.Job.
func (c *consumers) Finish(ctx context.Context) (string, error) {
	err := c.step(ctx, c.finish)
	return fmt.Sprintf("%d records and timers took effect once, of %d calls for records; %d frozen workers",
		recordAt(0, c.end.Load()), c.records.Load(), c.freezes.Load()), err
}

func (c *consumers) finish() error {
	if err := c.awaitAbove(counters{"frozen workers": &c.freezes}, nil); err != nil {
		return err
	}
	c.ending.Store(true)
	m := c.members[0]
	if err := c.await("all records are applied and all timers have fired", func() error {
		end := c.end.Load()
		stored, err := m.job.Partitions(c.ctx, keel.KeyGroups{})
		if end == 0 || len(stored) != len(partitions) || stored[0].Offset != end+1 || stored[1].Offset != end+1 {
			return cmp.Or(err, fmt.Errorf("the job has %+v, and the last records are at %d", stored, end))
		}
		return m.noTimers(c.ctx)
	}); err != nil {
		return err
	}
	if err := c.join(); err != nil {
		return err
	}
	lists, err := m.auditEnd(c.ctx, c.end.Load())
	if err != nil {
		return err
	}
	for key, l := range lists {
		if n, _, err := m.count.Get(c.ctx, key); err != nil || n != int64(len(l.entries)) {
			return cmp.Or(err, fmt.Errorf("%s has %d entries, and its count is %d", key, len(l.entries), n))
		}
	}
	return c.dropStates()
}

// Close implements job.Job.
func (c *consumers) Close() {
	c.crew.Close()
	if c.producer != nil {
		c.producer.Close()
	}
	if c.broker != nil {
		c.broker.Close()
	}
}
