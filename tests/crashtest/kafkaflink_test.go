package crashtest

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/keelstate/keelstate/tests/broker"
)

// KafkaSink is exact through a killed TaskManager. After a resume point it repeats just the output since the point.
func checkKafkaInFlink(t *testing.T, c *nodes, b *broker.Broker) {
	const batch = 5000
	t.Log("starting Flink 2.2 and a job that writes a summary to Kafka for each flight, with its state in Keelstate")
	f := startFlinkForKafka(t, c)
	taskManager := f.start("taskmanager")
	j := newSinkJob(f, c, b, "summaries")
	step := func(say string) {
		t.Helper()
		j.send(batch)
		t.Logf("%5d flights: %s", j.fed.Load(), say)
	}
	j.submit("-p 2", "")
	step("taking a checkpoint, which commits their summaries and becomes a resume point")
	j.commit(batch)
	point := j.point()
	step("killing the TaskManager while the new summaries are in open transactions, and starting another")
	taskManager.Kill()
	taskManager = f.start("taskmanager")
	j.awaitWrites(batch)
	step("taking a checkpoint")
	before := j.commit(3 * batch)
	j.judgeRepeats(before, nil)
	t.Logf("ok: the sink wrote %d summaries, and a read_committed consumer gets the right %d, each once",
		j.written, len(before))

	step("killing the TaskManager again, and going back to the resume point, as after the loss of the cluster")
	taskManager.Kill()
	f.cancel("jobs/" + j.id)
	if open, err := j.open(); len(open) == 0 {
		t.Fatalf("the killed sink has left no transaction open: %v", err)
	}
	f.start("taskmanager")
	j.submit("-p 1 -s "+point, "")
	j.awaitWrites(3 * batch)
	j.judgeRepeats(j.commit(6*batch), before[batch:])
	f.awaitLogged("even an exactly-once sink repeats its output", 1)
	t.Logf("ok: all %d summaries are right, and just the %d that were committed after the point come twice "+
		"(see docs/resume-points.md)", j.fed.Load(), len(before[batch:]))
}

// A resumed KafkaSink can get stuck in two ways, and the runbook's remedy ends both without a loss.
func checkStuckKafkaSink(t *testing.T, c *nodes, b *broker.Broker) {
	const batch, pooling, firstID = 100, "--naming POOLING", "stuck-0-0"
	f := startFlinkForKafka(t, c)
	taskManager := f.start("taskmanager")
	j := newSinkJob(f, c, b, "stuck")
	j.submit("", pooling)
	j.send(batch)
	output := j.commit(batch)
	point := j.point()
	f.await("the id of the point's transaction is in use again", func() error {
		j.send(batch)
		open, err := j.open()
		if !slices.Contains(open, firstID) {
			output = j.commit(j.written)
			return errors.Join(err, fmt.Errorf("%v are", open))
		}
		return nil
	})
	taskManager.Kill()
	f.cancel("jobs/" + j.id)
	f.start("taskmanager")
	sincePoint := j.written - batch
	remedy := func(want int) {
		f.cancel("jobs/" + j.id)
		j.submit("--allowNonRestoredState -s "+point, pooling+" --sink-uid new")
		j.awaitWrites(sincePoint)
		if output = j.commit(want); len(output) != want {
			t.Fatalf("a consumer gets %d summaries, want %d", len(output), want)
		}
		j.judgeRepeats(slices.Concat(output[:batch], output[want-sincePoint:]), nil)
		f.cancel("jobs/" + j.id)
	}

	j.submit("-s "+point, pooling+" --prefix stuck-changed")
	j.awaitWrites(sincePoint)
	if got := j.commit(len(output), firstID); len(got) != len(output) {
		t.Fatalf("a consumer gets %d summaries, though a transaction is open after %d", len(got), len(output))
	}
	remedy(len(output) + 2*sincePoint)

	noError(t, b.RestartWith(t.Context(), "transactional.id.expiration.ms=1",
		"transaction.remove.expired.transaction.cleanup.interval.ms=200"))
	f.await("Kafka has forgotten the point's transaction", func() error {
		// A broker that has just started may list nothing. Initializing a producer waits until it knows the ids.
		producer, err := b.NewClient(kgo.TransactionalID("probe"))
		noError(t, err)
		defer producer.Close()
		if _, _, err := producer.ProducerID(t.Context()); err != nil {
			return err
		}
		ids, err := b.Transactions(t.Context())
		if slices.Contains(ids, firstID) {
			return fmt.Errorf("it has %v", ids)
		}
		return err
	})
	noError(t, b.Restart(t.Context()))
	j.submit("-s "+point, pooling)
	f.awaitLogged("errors.InvalidPidMappingException", 3)
	remedy(len(output) + sincePoint)
}

func (f *flink) awaitLogged(text string, times int) {
	f.t.Helper()
	f.poll("the JobManager logs "+text, func() error {
		log, err := os.ReadFile(f.jobManagerLog)
		if n := bytes.Count(log, []byte(text)); err == nil && n < times {
			return fmt.Errorf("it has %d of %d times", n, times)
		}
		return err
	})
}
