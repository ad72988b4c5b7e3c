package main

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"strconv"
	"testing"
	"time"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/keeltest/cluster"
)

// flinkJob writes what the Flink backend writes, in a few partitions.
type flinkJob struct {
	t          testing.TB
	client     *keel.Client
	name, id   string
	lineage    uint64
	partitions int32
	expiry     time.Duration
	age        time.Duration // of the points that it takes

	state, notices, points *keel.Branched
}

func startFlinkJob(t testing.TB, c *keel.Client, name string, n int, lineage uint64) *flinkJob {
	j := &flinkJob{t: t, client: c, name: name, id: fmt.Sprintf("%032x", n), lineage: lineage, partitions: 8,
		expiry: time.Hour}
	declare := func(name string) *keel.Branched {
		state, err := keel.DeclareBranched(t.Context(), c.Keyspace("flink", keel.Int32.Type()), name)
		if err != nil {
			t.Fatal(err)
		}
		return state
	}
	j.state, j.notices, j.points = declare("jobs"), declare("jobs.checkpoints"), declare("jobs.resume")
	j.each(func(s *keel.Branched, key int32) []keel.Mutation {
		row := keel.Row{Key: []byte("k"), Value: make([]byte, 1000)}
		return []keel.Mutation{s.OpenOp(key, j.id, "", j.label("")), s.WriteOp(key, j.id, row)}
	}, j.notices.OpenOp(int32(n), j.id, "", j.label("")))
	return j
}

func (j *flinkJob) key() int32 {
	n, _ := strconv.ParseInt(j.id, 16, 32)
	return int32(n)
}

func (j *flinkJob) label(end string) string {
	return fmt.Sprintf("job %s %s, operator Count 01, subtask 1/1%s", j.name, j.id, end)
}

func (j *flinkJob) partition(key int32) *keel.Branched {
	return j.state.In(string(binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint64(nil, j.lineage), uint16(key))))
}

func (j *flinkJob) write(calls ...keel.Mutation) {
	j.t.Helper()
	if _, err := j.client.Batch().Add(calls...).Commit(j.t.Context()); err != nil {
		j.t.Fatal(err)
	}
}

func (j *flinkJob) each(calls func(*keel.Branched, int32) []keel.Mutation, more ...keel.Mutation) {
	j.t.Helper()
	for key := range j.partitions {
		more = append(more, calls(j.partition(key), key)...)
	}
	j.write(more...)
}

func (j *flinkJob) mark(checkpoint int) string { return fmt.Sprint("m", j.key(), "-", checkpoint) }
func (j *flinkJob) pin(checkpoint int) string  { return fmt.Sprint("p", j.key(), "-", checkpoint) }

func (j *flinkJob) checkpoint(n int) *flinkJob {
	j.each(func(s *keel.Branched, key int32) []keel.Mutation {
		return []keel.Mutation{s.MarkOp(key, j.id, j.mark(n), j.label(fmt.Sprint(", checkpoint ", n)), 1)}
	}, j.notices.WriteOp(j.key(), j.id, keel.Row{Key: []byte{}, Value: binary.BigEndian.AppendUint64(nil, uint64(n))}))
	return j
}

// point makes a checkpoint, and a resume point of it.
func (j *flinkJob) point(n int) *flinkJob {
	j.checkpoint(n)
	label := fmt.Sprintf("job %s %s, resume point of checkpoint %d", j.name, j.id, n)
	j.each(func(s *keel.Branched, key int32) []keel.Mutation {
		return []keel.Mutation{s.CopyOp(key, j.mark(n), j.pin(n), label)}
	})
	raw := []byte("KSRP\x01\x00\x00\x00\x00\x00\x00\x00\x00\x00")
	for _, field := range []any{uint32(len(j.name)), []byte(j.name), uint32(0), uint64(1), uint64(n),
		uint32(1), j.lineage, uint32(1), time.Now().Add(-j.age).UnixMilli(), uint32(2), uint32(1), uint64(60_000),
		uint64(10_000), j.expiry.Milliseconds(), j.partitions, uint32(100)} {
		raw, _ = binary.Append(raw, binary.BigEndian, field)
	}
	raw = binary.BigEndian.AppendUint32(raw, crc32.Checksum(raw, crc32.MakeTable(crc32.Castagnoli)))
	s, key := j.points.In(j.id[16:]), j.key()
	j.write(s.OpenOp(key, "b"+j.pin(n), "", label), s.WriteOp(key, "b"+j.pin(n), keel.Row{Key: []byte{0}, Value: raw}),
		s.MarkOp(key, "b"+j.pin(n), j.pin(n), label, 1), s.CloseOp(key, "b"+j.pin(n)))
	return j
}

func (j *flinkJob) stop() *flinkJob {
	j.each(func(s *keel.Branched, key int32) []keel.Mutation { return []keel.Mutation{s.CloseOp(key, j.id)} },
		j.notices.CloseOp(j.key(), j.id))
	return j
}

// flinkJobCommands runs the commands for Flink jobs, and returns what each printed as JSON.
func flinkJobCommands(t *testing.T, c *cluster.Cluster) map[string]string {
	t.Helper()
	client, err := keel.Open(t.Context(), c.Endpoints())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = client.Close(t.Context()) }()
	startFlinkJob(t, client, "billing", 1, 1).point(1).stop()
	printed := map[string]string{}
	for _, line := range [][]string{{"job", "list"}, {"job", "resume-points"}, {"job", "drop", "billing", "--yes"}} {
		code, stdout, stderr := keelctl(c.Endpoints()[0], append(line, "-o", "json")...)
		if code != exitDone {
			t.Fatalf("%q: exit %d, %s", line, code, stderr)
		}
		printed["keelctl job "+line[1]] = stdout
	}
	return printed
}
