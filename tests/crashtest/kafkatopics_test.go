package crashtest

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/kafka"
	"github.com/keelstate/keelstate/tests/broker"
)

// topicTrial has a consumer that lists the values of each key.
type topicTrial struct {
	*testing.T
	kafka.Consumer[int64]
	b    *broker.Broker
	seen *keel.List[int64]
}

func checkKafkaTopics(t *testing.T, client *keel.Client, b *broker.Broker) {
	for name, check := range map[string]func(*topicTrial){"transactions": (*topicTrial).transactions,
		"compacted": (*topicTrial).compacted, "bad-records": (*topicTrial).badRecords, "sasl": (*topicTrial).sasl,
		"retention": (*topicTrial).retention, "recreated": (*topicTrial).recreated} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			space := client.Keyspace(name, keel.String.Type())
			seen, err := keel.DeclareList(t.Context(), space, "seen", keel.Int64)
			noError(t, err)
			check(&topicTrial{T: t, b: b, seen: seen, Consumer: kafka.Consumer[int64]{Keyspace: space, Topic: name,
				Group: name, Brokers: []string{b.Address}, Idle: time.Millisecond,
				Logger: slog.New(slog.NewTextHandler(t.Output(), nil)),
				OnRecord: func(ctx context.Context, r kafka.Record[int64]) error {
					_, err := seen.Add(ctx, r.Key, r.Value)
					return err
				}}})
		})
	}
}

func (t *topicTrial) records(values ...string) (out []*kgo.Record) {
	for _, v := range values {
		out = append(out, &kgo.Record{Topic: t.Topic, Key: []byte("a"), Value: []byte(v)})
	}
	return out
}

func (t *topicTrial) create(values ...string) {
	noError(t.T, t.b.Create(t.Context(), t.Topic, 1))
	t.produce(values...)
}

func (t *topicTrial) produce(values ...string) {
	noError(t.T, t.b.Produce(t.Context(), t.records(values...)...))
}

func (t *topicTrial) start() (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- t.Consumer.Run(ctx) }()
	stop = sync.OnceFunc(func() { cancel(); noError(t.T, <-done) })
	t.Cleanup(stop)
	return stop
}

// await waits until the job is idle at an offset, with these values.
func (t *topicTrial) await(offset int, values string) {
	t.Helper()
	eventually(t.T, "the job has "+values, func() error {
		job, err := keel.OpenJob(t.Context(), t.Keyspace, t.Group)
		if err != nil {
			return err
		}
		at, err := job.Partitions(t.Context(), keel.KeyGroups{})
		got, _ := t.seen.Get(t.Context(), "a")
		if err == nil && (len(at) != 1 || at[0].Offset != uint64(offset) || !at[0].Idle || fmt.Sprint(got) != values) {
			err = fmt.Errorf("%v at %+v", got, at)
		}
		return err
	})
}

func (t *topicTrial) wantStop(cause error, text string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := t.Consumer.Run(ctx); !errors.Is(err, cause) || !strings.Contains(err.Error(), text) {
		t.Fatalf("got %v, want %v with %q", err, cause, text)
	}
}

func (t *topicTrial) transactions() {
	t.create()
	producer, err := t.b.NewClient(kgo.TransactionalID(t.Topic))
	noError(t.T, err)
	defer producer.Close()
	t.start()
	for i := range 4 {
		noError(t.T, producer.BeginTransaction())
		noError(t.T, producer.ProduceSync(t.Context(), t.records(fmt.Sprint(i))...).FirstErr())
		noError(t.T, producer.EndTransaction(t.Context(), i%2 == 0))
	}
	t.await(8, "[0 2]")
}

func (t *topicTrial) compacted() {
	noError(t.T, t.b.Create(t.Context(), t.Topic, 1, "cleanup.policy=compact", "max.compaction.lag.ms=1"))
	t.produce("1", "2", "3")
	offset := 3
	eventually(t.T, "the topic is compacted", func() error {
		offset++ // another key ends the segment
		noError(t.T, t.b.Produce(t.Context(), &kgo.Record{Topic: t.Topic, Key: []byte("b"), Value: []byte("0")}))
		reader, err := t.b.NewClient(kgo.ConsumeTopics(t.Topic), kgo.FetchMaxWait(50*time.Millisecond))
		noError(t.T, err)
		defer reader.Close()
		if first := reader.PollRecords(t.Context(), 1).Records(); len(first) == 0 || first[0].Offset != 2 {
			return errors.New("it has its first records")
		}
		return nil
	})
	t.start()
	t.await(offset, "[3]")
}

func (t *topicTrial) badRecords() {
	t.wantStop(kerr.UnknownTopicOrPartition, "create it")
	t.create()
	records := t.records("1", "2", "three", "4", "5", "99999999999", "7")
	records[1].Key, records[3].Key, records[4].Value = nil, []byte{0xff}, nil
	noError(t.T, t.b.Produce(t.Context(), records...))
	t.Time = func(r kafka.Record[int64]) time.Time { return time.Unix(r.Value, 0) }
	t.wantStop(kafka.ErrNoKey, "topic bad-records, partition 0, offset 1: the record has no key")
	want := map[int64]error{1: kafka.ErrNoKey, 2: kafka.ErrDecode, 3: kafka.ErrDecode, 4: kafka.ErrDecode,
		5: kafka.ErrTime}
	t.OnProblem = func(_ context.Context, p *kafka.Problem) error {
		if errors.Is(p, want[p.Offset]) {
			delete(want, p.Offset)
		}
		return nil
	}
	stop := t.start()
	t.await(7, "[1 7]")
	if stop(); len(want) > 0 {
		t.Errorf("the handler has missed %v", want)
	}
}

func (t *topicTrial) sasl() {
	t.create("1")
	trusted := x509.NewCertPool()
	login := func(password string) []kgo.Opt {
		return []kgo.Opt{kgo.SASL(plain.Auth{User: broker.User, Pass: password}.AsMechanism()),
			kgo.DialTLSConfig(&tls.Config{RootCAs: trusted})}
	}
	t.Brokers, t.Options = []string{t.b.SASLAddress}, []kgo.Opt{kgo.ConsumeTopics("other")}
	t.wantStop(keel.ErrInvalid, "set Group and Topic")
	trusted.AppendCertsFromPEM(t.b.Certificate)
	t.Options = login("wrong")
	t.wantStop(kerr.SaslAuthenticationFailed, "check Options")
	t.Options = login(broker.Password)
	t.start()
	t.await(1, "[1]")
}

func (t *topicTrial) retention() {
	t.create("0", "1")
	t.Start = map[int32]int64{0: 1}
	stop := t.start()
	t.await(2, "[1]")
	stop()
	t.produce("2", "3")
	noError(t.T, t.b.Trim(t.Context(), t.Topic, 3))
	t.wantStop(kafka.ErrRemoved, "offset 2")
	t.Group = "renamed"
	t.wantStop(keel.ErrConflict, "OtherGroups")
	t.OtherGroups, t.Start = []string{t.Topic}, nil
	t.start()
	t.await(4, "[1 3]")
}

func (t *topicTrial) recreated() {
	t.create("1")
	t.OnProblem = func(context.Context, *kafka.Problem) error { return nil }
	stop := t.start()
	t.await(1, "[1]")
	noError(t.T, t.b.Delete(t.Context(), t.Topic))
	t.create("2", "3")
	t.await(2, "[1 2 3]")
	stop()
	noError(t.T, t.b.Delete(t.Context(), t.Topic))
	t.create("4", "5", "6")
	t.OnProblem = nil
	t.wantStop(kafka.ErrRecreated, "keelctl job reset recreated recreated recreated-0 --offset 0")
}
