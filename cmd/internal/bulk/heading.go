package bulk

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	keel "github.com/keelstate/keelstate/client"
)

// An export has the lowest version that can hold it, so that older builds read what they can.
const (
	formatVersion = 1
	// jobsVersion adds jobs, timers and change feeds.
	jobsVersion = 2
	// spansVersion adds the spans of jobs.
	spansVersion = 3
)

var headingFields = []string{"state", "broadcast", "operatorList", "job", "end"}

// heading is a line of an export that is not a record.
type heading struct {
	Keelstate    string            `json:"keelstate,omitempty"`
	Version      int               `json:"version,omitempty"`
	Lacks        string            `json:"lacks,omitempty"`
	Omits        string            `json:"omits,omitempty"`
	State        *stateHeading     `json:"state,omitempty"`
	Broadcast    *broadcastHeading `json:"broadcast,omitempty"`
	OperatorList *operatorList     `json:"operatorList,omitempty"`
	Job          *jobHeading       `json:"job,omitempty"`
	End          bool              `json:"end,omitempty"`
}

type stateHeading struct {
	Keyspace    string          `json:"keyspace"`
	Name        string          `json:"name"`
	Kind        keel.Kind       `json:"kind"`
	KeyType     keel.Type       `json:"keyType"`
	UserKeyType keel.Type       `json:"userKeyType,omitzero"`
	ValueType   keel.Type       `json:"valueType"`
	Function    string          `json:"function,omitempty"`
	TTL         *ttlHeading     `json:"ttl,omitempty"`
	Schema      json.RawMessage `json:"schema,omitempty"`
	Feed        *feedHeading    `json:"feed,omitempty"`
}

// feedHeading is the retention of a change feed.
type feedHeading struct {
	MaxAge   time.Duration `json:"maxAgeNs,string"`
	MaxBytes uint64        `json:"maxBytes"`
}

func feedHeadingOf(f *keel.Feed) *feedHeading {
	if f == nil {
		return nil
	}
	return &feedHeading{f.MaxAge, f.MaxBytes}
}

func (f *feedHeading) feed() *keel.Feed {
	if f == nil {
		return nil
	}
	return &keel.Feed{MaxAge: f.MaxAge, MaxBytes: f.MaxBytes}
}

func isTimers(k keel.Kind) bool { return k == keel.KindEventTimers || k == keel.KindProcessingTimers }

func needsJobsVersion(d keel.Declaration) bool { return d.Feed != nil || isTimers(d.Kind) }

// ttlHeading converts to keel.TTL, so a new option does not compile until it is here.
type ttlHeading struct {
	Duration            time.Duration `json:"durationNs,string"`
	RefreshOnRead       bool          `json:"refreshOnRead,omitempty"`
	ReturnExpired       bool          `json:"returnExpired,omitempty"`
	EventTime           bool          `json:"eventTime,omitempty"`
	Idle                time.Duration `json:"idleNs,string,omitempty"`
	NoReadCleanup       bool          `json:"noReadCleanup,omitempty"`
	NoSnapshotCleanup   bool          `json:"noSnapshotCleanup,omitempty"`
	NoCompactionCleanup bool          `json:"noCompactionCleanup,omitempty"`
	IncrementalCleanup  int           `json:"incrementalCleanup,omitempty"`
	CompactionPeriod    time.Duration `json:"compactionPeriodNs,string,omitempty"`
}

func headingOf(d keel.Declaration) *stateHeading {
	return &stateHeading{d.Keyspace, d.Name, d.Kind, d.KeyType, d.UserKeyType, d.ValueType, d.Function, (*ttlHeading)(d.TTL), json.RawMessage(d.Schema), feedHeadingOf(d.Feed)}
}

func (s *stateHeading) declaration() keel.Declaration {
	return keel.Declaration{Keyspace: s.Keyspace, Name: s.Name, Kind: s.Kind, KeyType: s.KeyType, UserKeyType: s.UserKeyType,
		ValueType: s.ValueType, Function: s.Function, TTL: (*keel.TTL)(s.TTL), Schema: string(s.Schema), Feed: s.Feed.feed()}
}

// readVersion reads the first line of an export.
func (r *jsonReader) readVersion(note func(string)) error {
	err := r.advance()
	if r.line.Line == 0 {
		return err
	}
	if kind, _ := r.fields.get("keelstate"); kind != `"export"` {
		return invalid("FILE", "it is not a JSON Lines file of keelctl export; name the state to load it into: keelctl import FILE KEYSPACE NAME")
	}
	version, _ := r.fields.get("version")
	r.hasJobs = version == fmt.Sprint(jobsVersion) || version == fmt.Sprint(spansVersion)
	if !r.hasJobs && version != fmt.Sprint(formatVersion) {
		return r.refuse(fmt.Errorf("this keelctl reads format versions %d to %d only; use the release that wrote "+
			"the file", formatVersion, spansVersion))
	}
	if lacks, _ := r.fields.get("lacks"); lacks != "" {
		note(fmt.Sprintf("the export is partial: it lacks key groups %.500q", strings.Trim(lacks, `"`)))
	}
	if omits, _ := r.fields.get("omits"); omits != "" {
		note(fmt.Sprintf("the export lacks the branched states %.500q", strings.Trim(omits, `"`)))
	}
	return r.advance()
}

// heading decodes the current line.
func (r *jsonReader) heading() (h heading, err error) {
	decoder := json.NewDecoder(strings.NewReader(r.line.Text))
	decoder.DisallowUnknownFields()
	switch err := decoder.Decode(&h); {
	case err != nil:
		return h, r.refuse(fmt.Errorf("not a valid declaration: %w", err))
	case len(r.fields) != 1:
	case !r.hasJobs && (h.Job != nil || h.State != nil && needsJobsVersion(h.State.declaration())):
		return h, r.refuse(fmt.Errorf("jobs, timers and change feeds need version %d in the first line", jobsVersion))
	case h.End, h.Job != nil && h.Job.valid(), h.OperatorList != nil && h.OperatorList.ValueType.IsValid() && len(h.OperatorList.Subtasks) > 0,
		h.State != nil && h.State.KeyType.IsKey() && h.State.ValueType.IsValid(),
		h.Broadcast != nil && h.Broadcast.KeyType.IsValid() && h.Broadcast.ValueType.IsValid():
		return h, nil
	}
	return h, r.refuse(errors.New("expected one complete declaration"))
}
