package feed

import (
	"cmp"
	"fmt"
	"strconv"

	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/ttl"
)

// A feed is stored as a state of its own, so it has its own family and is split, merged,
// checkpointed and dropped like any other. Clients see it as a setting of its source.

// Kind is the kind of that state in the metadata.
const Kind = "feed"

const (
	defaultMs, minMs       = 24 * 60 * 60 * 1000, 1000
	defaultBytes, minBytes = 1 << 30, 1 << 20
	maxBytes               = 1 << 50
)

// Settings are those of a state's feed. The zero value means no feed, or in a request no change.
type Settings struct {
	// ID is that of the feed's own state.
	ID                          uint32
	RetentionMs, RetentionBytes uint64
	// Remove asks to switch the feed off.
	Remove bool
	// KeepMs and KeepBytes say that a request left a limit out, so it has the default.
	KeepMs, KeepBytes bool
}

// Requested returns the settings for a retention in which 0 leaves a limit out.
func Requested(ms, bytes uint64) (Settings, error) {
	s := Settings{RetentionMs: cmp.Or(ms, defaultMs), RetentionBytes: cmp.Or(bytes, defaultBytes), KeepMs: ms == 0, KeepBytes: bytes == 0}
	return s, s.Validate()
}

// Over returns the requested settings for a feed that exists. A default must not replace a limit,
// or every start of a job would undo a longer retention and delete changes.
func (s Settings) Over(old Settings) Settings {
	if s.KeepMs {
		s.RetentionMs = old.RetentionMs
	}
	if s.KeepBytes {
		s.RetentionBytes = old.RetentionBytes
	}
	return s
}

// On reports whether there is a feed.
func (s Settings) On() bool { return s.RetentionMs != 0 }

// Validate checks the retention of a feed that is on.
func (s Settings) Validate() error {
	switch {
	case s.RetentionMs < minMs || s.RetentionMs > ttl.MaxMs:
		return base.Invalid("feed.retention_ms", "use an age from 1 s to 100 years")
	case s.RetentionBytes < minBytes || s.RetentionBytes > maxBytes:
		return base.Invalid("feed.retention_bytes", "use a size from 1 MiB to 1 PiB")
	}
	return nil
}

// Name is the name of the state that holds the feed of a source.
func Name(source uint32) string { return "_feed." + Function(source) }

// Function is what the declaration of a feed has as its function: the id of its source.
func Function(source uint32) string { return strconv.FormatUint(uint64(source), 10) }

// Source is the inverse of Function; 0 if the text is none of its results.
func Source(function string) uint32 {
	n, err := strconv.ParseUint(function, 10, 32)
	if err != nil || Function(uint32(n)) != function {
		return 0
	}
	return uint32(n)
}

// Params is the retention as the declaration of a feed has it.
func (s Settings) Params() string { return fmt.Sprintf("%d,%d", s.RetentionMs, s.RetentionBytes) }

// ParseParams reads the settings of the feed with an id.
func ParseParams(id uint32, params string) (Settings, error) {
	s := Settings{ID: id}
	if _, err := fmt.Sscanf(params, "%d,%d", &s.RetentionMs, &s.RetentionBytes); err != nil || s.Params() != params || s.Validate() != nil {
		return Settings{}, fmt.Errorf("reading the retention %.60q of feed %d: %w", params, id, base.ErrCorrupt)
	}
	return s, nil
}
