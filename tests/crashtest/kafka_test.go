package crashtest

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/tests/broker"
	"github.com/keelstate/keelstate/tests/internal/venv"
	"github.com/keelstate/keelstate/tests/procs"
)

var buildKafkaExample = build("kafka", "examples/kafka")

// TestKafka has all tests with a broker, which takes seconds to start. make kafka-demo runs flights and flink.
func TestKafka(t *testing.T) {
	noError(t, buildKafkaExample())
	c := newNodes(t, "rocks")
	c.found(2)
	b, err := broker.Start(t.Context(), "../..", t.TempDir())
	noError(t, err)
	defer b.Close()
	t.Logf("three nodes run at %v, and Kafka at %s", c.endpoints, b.Address)
	t.Run("topics", func(t *testing.T) { checkKafkaTopics(t, c.client(), b) })
	t.Run("python", func(t *testing.T) { checkKafkaInPython(t, c, b) })
	t.Run("flights", func(t *testing.T) { checkKafkaFlights(t, c, b) })
	t.Run("flink", func(t *testing.T) { checkKafkaInFlink(t, c, b) })
	if *long {
		t.Run("stuck sink", func(t *testing.T) { checkStuckKafkaSink(t, c, b) })
	}
}

// kafkaJob is examples/kafka on a topic of its own.
type kafkaJob struct {
	t         *testing.T
	c         *nodes
	b         *broker.Broker
	space     *keel.Keyspace
	name      string
	program   []string
	partition func(key []byte, partitions int32) int32
	produced  int64
	workers   []*procs.Process
}

func (j *kafkaJob) start() {
	cmd := exec.Command(j.program[0], slices.Concat(j.program[1:], []string{"--endpoints",
		strings.Join(j.c.endpoints, ","), "--brokers", j.b.Address, "--topic", j.name, "--name", j.name})...)
	cmd.Env = append(cmd.Environ(), "PYTHONPATH="+pythonClient+"/src:../../.deps/kafka-python")
	log := filepath.Join(j.t.TempDir(), "worker.log")
	p, err := procs.StartLogged(cmd, log)
	noError(j.t, err)
	j.t.Cleanup(func() {
		if p.Kill(); j.t.Failed() {
			j.t.Logf("worker %d of %s: %s", cmd.Process.Pid, j.name, procs.Tail(log, 3000))
		}
	})
	j.workers = append(j.workers, p)
}

// produce sends lines of the flights file. Without any, it sends each partition a later flight that ends the last day.
func (j *kafkaJob) produce(lines [][]byte, partitions int32) {
	var records []*kgo.Record
	add := func(partition int32, key string, date time.Time, delay string) {
		records = append(records, &kgo.Record{Topic: j.name, Partition: partition, Key: []byte(key),
			Value: fmt.Appendf(nil, `{"date":%q,"delay":%s}`, date.Format(time.RFC3339), delay)})
	}
	for _, line := range lines {
		row := strings.Split(string(line), ",")
		date, err := time.Parse("2006/01/02 15:04", row[0])
		noError(j.t, err)
		add(j.partition([]byte(row[3]), partitions), row[3], date, row[1])
	}
	for p := int32(0); p < partitions && lines == nil; p++ {
		add(p, "END", time.Date(2002, 1, 1, 0, 0, 0, 0, time.UTC), "0")
	}
	noError(j.t, j.b.Produce(j.t.Context(), records...))
	j.produced += int64(len(records))
}

// awaitWorkers waits until just these workers have the partitions.
func (j *kafkaJob) awaitWorkers(workers ...int) {
	eventually(j.t, fmt.Sprint("the workers ", workers, " of ", j.name, " have the partitions"), func() error {
		job, err := keel.OpenJob(j.t.Context(), j.space, j.name)
		if err != nil {
			return err
		}
		spans, err := job.Spans(j.t.Context())
		var got []int
		for _, s := range spans {
			got = append(got, slices.IndexFunc(j.workers, func(p *procs.Process) bool {
				return strings.HasPrefix(s.Label+" ", fmt.Sprint("pid ", p.Cmd.Process.Pid, " "))
			}))
		}
		if slices.Sort(got); err == nil && !slices.Equal(slices.Compact(got), workers) {
			err = fmt.Errorf("%+v", spans)
		}
		return err
	})
}

func (j *kafkaJob) check(want map[any][]string) {
	t := j.t
	days, err := keel.OpenList(t.Context(), j.space, "days", keel.String)
	noError(t, err)
	windows := 0
	for airport, rows := range want {
		windows += len(rows)
		eventually(t, "the windows of "+j.name+" are right", func() error {
			got, err := days.Get(t.Context(), airport)
			if slices.Sort(got); err == nil && !slices.Equal(got, rows) { // a key that moves has two workers
				err = fmt.Errorf("%s has %v, want %v", airport, got, rows)
			}
			return err
		})
	}
	eventually(t, "Kafka shows no lag", func() error {
		sum, err := j.b.Committed(t.Context(), j.name)
		if err == nil && sum != j.produced {
			err = fmt.Errorf("%d of %d", sum, j.produced)
		}
		return err
	})
	if out, err := j.c.ctl("job", "list", j.name, "-o", "jsonl"); !bytes.Contains(out, []byte(`"running":true`)) {
		t.Errorf("job list: %s, %v", out, err)
	}
	out, err := j.c.ctl("job", "forget", j.name, j.name, j.name+"-0", "--yes")
	if err == nil || !strings.Contains(fmt.Sprint(string(out), err), "stop the job's workers") {
		t.Errorf("job forget: %s, %v", out, err)
	}
	t.Logf("ok: %s has the %d daily windows of %d airports, each once, and no lag", j.name, windows, len(want))
}

func checkKafkaFlights(t *testing.T, c *nodes, b *broker.Broker) {
	text, err := os.ReadFile(flightsData + "flights-20k.csv")
	noError(t, err)
	lines, partitions := slices.Collect(bytes.Lines(text)), int32(4)
	// Each consumer gets the partitioner that its own library does not have.
	jobs := []*kafkaJob{
		{name: "go-crc32", program: []string{filepath.Join(binaries, "kafka")}, partition: broker.CRC32},
		{name: "python-murmur2", program: []string{venv.Python(t), "-B", "../../examples/kafka/daily.py"},
			partition: broker.Murmur2}}
	each := func(f func(*kafkaJob)) {
		for _, j := range jobs {
			f(j)
		}
	}
	rest := lines[1:]
	// step gives each job more flights, and does something to it while it works on them.
	step := func(say string, flights int, f func(*kafkaJob)) {
		t.Logf("%5d flights: %s", len(lines)-1-len(rest)+flights, say)
		each(func(j *kafkaJob) { j.produce(rest[:flights], partitions); f(j) })
		rest = rest[flights:]
	}
	each(func(j *kafkaJob) {
		j.t, j.c, j.b, j.space = t, c, b, c.client().Keyspace(j.name, keel.String.Type())
		noError(t, b.Create(t.Context(), j.name, partitions))
	})
	step("starting two workers for each job", 2000, func(j *kafkaJob) { j.start(); j.start() })
	each(func(j *kafkaJob) { j.awaitWorkers(0, 1) })
	step("killing one, pausing the other past its session timeout, and adding a third", 4000, func(j *kafkaJob) {
		j.workers[0].Kill()
		j.workers[1].Pause()
		j.start()
	})
	each(func(j *kafkaJob) { j.awaitWorkers(2) })
	step("waking the paused worker", 3000, func(j *kafkaJob) { j.workers[1].Resume() })
	step("adding partitions, which moves keys", 3000, func(j *kafkaJob) { noError(t, b.Grow(t.Context(), j.name, 7)) })
	partitions = 7
	step("splitting a shard", 3000, func(*kafkaJob) {})
	_, err = c.ctl("shard", "split", "1", "--timeout", "100s")
	noError(t, err)
	step("killing a shard's leader and the broker, and starting them again", 3000, func(*kafkaJob) {})
	leader := c.leader(2)
	c.kill(leader)
	c.start(leader)
	noError(t, b.Restart(t.Context()))
	step("waiting for the last day", len(rest), func(j *kafkaJob) { j.produce(nil, partitions) })
	want := (&windowsJob{c: c, lines: lines, by: "origin"}).want()
	each(func(j *kafkaJob) {
		j.check(want)
		for _, w := range j.workers[1:] {
			w.Stop(time.Minute)
			noError(t, w.Wait())
		}
	})
}
