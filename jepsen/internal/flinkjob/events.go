package flinkjob

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
)

// logLine is a line of the file of events, as chaos-log4j.properties defines it.
type logLine struct {
	Ms                  int64
	Logger, Text, Trace string
}

// event is the text of a line from the job's class Events. Counts and Reads are totals of the JVM.
type event struct {
	Kind, Problem        string
	Checkpoint, Position int64
	Counts               struct{ Records, Keys, ReadBack int64 }
	Reads                struct{ DiskHits, RemoteReads int64 }
}

// submission is what is known of one job in Flink's sense. A rollback begins another.
type submission struct {
	id string
	// floor is the position below which its source must not start. A job that starts empty agrees with itself, so
	// only this shows the loss.
	floor int64
	// positions has the source's position in each checkpoint, from first to begun.
	positions    map[int64]int64
	first, begun int64
	ended        bool
}

// journal is what the JVM has reported so far.
type journal struct {
	submission
	failures failures
	ready    bool
	restores int
	// completed is the event of the last completed checkpoint.
	completed event
	// partial is a line that is still being written.
	partial []byte
}

// read takes in the new lines, and returns the first fault that they show.
func (j *journal) read(from io.Reader) error {
	more, err := io.ReadAll(from)
	if err != nil {
		return unproven(err)
	}
	j.partial = append(j.partial, more...)
	for {
		text, rest, whole := bytes.Cut(j.partial, []byte("\n"))
		if !whole {
			return nil
		}
		j.partial = rest
		if err := j.addLine(text); err != nil {
			return err
		}
	}
}

func (j *journal) addLine(text []byte) error {
	var line logLine
	var e event
	err := json.Unmarshal(text, &line)
	if err == nil {
		if line.Logger != "Events" {
			return j.failures.add(line)
		}
		err = json.Unmarshal([]byte(line.Text), &e)
	}
	if err != nil {
		return unproven(fmt.Errorf("reading the event %.200q: %w", text, err))
	}
	return j.add(e)
}

func (j *journal) add(e event) error {
	switch e.Kind {
	case "ready":
		j.ready = true
	case "started":
		if e.Position < j.floor {
			return fmt.Errorf("the job starts at record %d, but had stored %d records", e.Position, j.floor)
		}
		if e.Position > 0 {
			j.restores++
		}
	case "barrier":
		j.positions[e.Checkpoint], j.begun = e.Position, e.Checkpoint
		j.first = cmp.Or(j.first, e.Checkpoint)
	case "completed":
		j.completed, j.floor = e, max(j.floor, j.positions[e.Checkpoint])
	case "wrong":
		return fmt.Errorf("the job has read a wrong value: %.1000s", e.Problem)
	case "ended":
		j.ended = true
		if e.Problem != "" {
			return fmt.Errorf("the job has ended: %s", rootCause(e.Problem))
		}
	default:
		return unproven(fmt.Errorf("the job's jar reports the unknown event %q; run make flink-jar", e.Kind))
	}
	return nil
}
