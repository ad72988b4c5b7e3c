package crashtest

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/keelstate/keelstate/tests/broker"
)

const (
	kafkaFlightsJar = "../../flink/kafka/target/flights-kafka.jar"
	sinkJobInputs   = 4
)

// sinkJob is the job in flink/kafka on topics of its own. It takes a checkpoint only when it is told to, so a test
// knows which flights each checkpoint and each transaction has.
type sinkJob struct {
	*flinkFeed
	c         *nodes
	b         *broker.Broker
	topic, id string
	// written counts the summaries that the sink should have sent so far, whether they are committed or not.
	written int
}

// startFlinkForKafka starts the release that the job's connector fits. A job's only point is its first checkpoint.
func startFlinkForKafka(t *testing.T, c *nodes) *flink {
	if _, err := os.Stat(kafkaFlightsJar); err != nil {
		t.Fatalf("run make kafka-flink: %v", err)
	}
	t.Setenv("FLINK_RELEASE", "2.2")
	return startFlink(t, "state.backend.keelstate.endpoints: "+strings.Join(c.endpoints, ","),
		"state.backend.keelstate.resume-points.interval: 1 h")
}

func newSinkJob(f *flink, c *nodes, b *broker.Broker, topic string) *sinkJob {
	text, err := os.ReadFile(flightsData + "flights-20k.csv")
	noError(f.t, err)
	noError(f.t, b.Create(f.t.Context(), topic+"-input", sinkJobInputs))
	noError(f.t, b.Create(f.t.Context(), topic, 1))
	return &sinkJob{c: c, b: b, topic: topic,
		flinkFeed: &flinkFeed{flink: f, rows: slices.Collect(strings.Lines(string(text)))[1:]}}
}

// submit takes the options of flink run, and those of the job.
func (j *sinkJob) submit(run, job string) {
	j.poll("the JobManager answers", func() error { return j.call(http.MethodGet, "overview", &struct{}{}) })
	j.id = j.submitted(j.run(strings.Fields(fmt.Sprintf("flink run --detached "+
		"-Dexecution.checkpointing.interval=36500d %s %s --brokers %s --input %s-input --output %[4]s %s",
		run, kafkaFlightsJar, j.b.Address, j.topic, job))...))
}

// send produces more flights, and waits until their summaries are in open transactions.
func (j *sinkJob) send(flights int) {
	var records []*kgo.Record
	for n := range flights {
		row := strings.TrimSpace(j.rows[(int(j.fed.Load())+n)%len(j.rows)])
		origin := []byte(strings.Split(row, ",")[3])
		records = append(records, &kgo.Record{Topic: j.topic + "-input", Key: origin, Value: []byte(row),
			Partition: broker.Murmur2(origin, sinkJobInputs)})
	}
	noError(j.t, j.b.Produce(j.t.Context(), records...))
	j.fed.Add(int64(flights))
	j.awaitWrites(flights)
}

func (j *sinkJob) awaitWrites(more int) {
	j.written += more
	j.poll("the sink has written the summaries", func() error {
		_, err := j.read(false, j.written)
		return err
	})
}

func (j *sinkJob) read(committed bool, least int) ([]string, error) {
	lines, err := j.b.Values(j.t.Context(), j.topic, committed)
	if err == nil && len(lines) < least {
		err = fmt.Errorf("%s has %d of %d", j.topic, len(lines), least)
	}
	return lines, err
}

// open returns the ids of the job's transactions that hold read_committed consumers back.
func (j *sinkJob) open() ([]string, error) {
	ids, err := j.b.Transactions(j.t.Context(), "Ongoing", "PrepareCommit", "PrepareAbort")
	return slices.DeleteFunc(ids, func(id string) bool { return !strings.HasPrefix(id, j.topic+"-") }), err
}

// checkpoint returns when one has completed, and none is under way.
func (j *sinkJob) checkpoint() {
	path := "jobs/" + j.id + "/checkpoints"
	j.poll("a checkpoint completes", func() error {
		var answer struct {
			Request   string `json:"request-id"`
			Operation map[string]any
		}
		if err := j.call(http.MethodPost, path, &answer); err != nil {
			return err
		}
		j.poll("the checkpoint ends", func() error {
			if err := j.call(http.MethodGet, path+"/"+answer.Request, &answer); err != nil || answer.Operation != nil {
				return err
			}
			return errors.New("it is under way")
		})
		if answer.Operation["checkpointId"] == nil {
			return fmt.Errorf("it has failed: %v", answer.Operation)
		}
		return nil
	})
}

// commit takes a checkpoint, and returns the committed output once no transaction is open but those left.
func (j *sinkJob) commit(least int, left ...string) (lines []string) {
	j.checkpoint()
	j.poll("the summaries are committed", func() error {
		open, err := j.open()
		if err != nil || !slices.Equal(open, left) {
			return errors.Join(err, fmt.Errorf("the transactions %v are open, want %v", open, left))
		}
		lines, err = j.read(true, least)
		return err
	})
	return lines
}

func (j *sinkJob) point() (path string) {
	looks := 0
	j.poll("the job has a resume point", func() error {
		if path = (&runbook{operator: operator{j.c, current}}).newestPoint(j.id).Path; path == "" {
			if looks++; looks%40 == 0 {
				j.checkpoint() // a point that has failed needs another, which has the same flights
			}
			return errors.New("none is listed")
		}
		return nil
	})
	return path
}

// judgeRepeats requires the right summary of every flight, and besides those exactly the lines of repeated.
func (j *sinkJob) judgeRepeats(output, repeated []string) {
	j.t.Helper()
	output = slices.Sorted(slices.Values(output))
	distinct := slices.Compact(slices.Clone(output))
	j.judgeOne(distinct)
	if !slices.Equal(output, slices.Sorted(slices.Values(slices.Concat(distinct, repeated)))) {
		j.t.Errorf("%d summaries are repeated, and they are not the %d expected ones", len(output)-len(distinct),
			len(repeated))
	}
	if j.t.Failed() {
		j.t.FailNow()
	}
}
