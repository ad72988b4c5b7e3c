package nonkeyed

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/keelstate/keelstate/broadcast"
	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/internal/base"
)

// A section of a checkpoint's `_metadata`, whose checksum covers it. Frozen.
const (
	sectionMagic   = "KSNK"
	sectionVersion = 1
)

// Sections encodes the broadcast maps and the operator lists of a view. A section
// without states is empty.
func Sections(v *meta.View) (broadcastMaps, operatorLists []byte) {
	section := func(prefix string) (b []byte) {
		v.Snapshot().Scan(prefix, "", func(key string, e *broadcast.Entry) bool {
			if b == nil {
				b = append([]byte(sectionMagic), sectionVersion)
			}
			b = append(binary.AppendUvarint(b, uint64(len(key)-len(prefix))), key[len(prefix):]...)
			b = append(binary.AppendUvarint(b, uint64(len(e.Value))), e.Value...)
			return true
		})
		return b
	}
	return section(liveSpace(v).data() + mapsPrefix), section(liveSpace(v).data() + listsPrefix)
}

// Content is the non-keyed state of a checkpoint.
type Content struct {
	// rows have keys relative to an incarnation's data.
	rows []broadcast.Op
}

// Empty reports whether the checkpoint has no non-keyed state.
func (c *Content) Empty() bool { return len(c.rows) == 0 }

// Differing returns the sorted names of the states that are not in the view as they are
// in the checkpoint, those that only one of them has included.
func (c *Content) Differing(v *meta.View) (names []string) {
	then := make(map[string][]byte, len(c.rows))
	for _, row := range c.rows {
		then[row.Key] = row.Value
	}
	differs := func(key string) { names = append(names, strings.SplitN(key, "/", 3)[1]) }
	live := liveSpace(v).data()
	v.Snapshot().Scan(live, "", func(key string, e *broadcast.Entry) bool {
		if key = key[len(live):]; !bytes.Equal(then[key], e.Value) {
			differs(key)
		}
		delete(then, key)
		return true
	})
	for key := range then {
		differs(key)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// ParseSections is the inverse of Sections.
func ParseSections(broadcastMaps, operatorLists []byte) (*Content, error) {
	c := &Content{}
	if err := c.parse(mapsPrefix, broadcastMaps); err != nil {
		return nil, fmt.Errorf("reading the checkpoint's broadcast state: %w", err)
	}
	if err := c.parse(listsPrefix, operatorLists); err != nil {
		return nil, fmt.Errorf("reading the checkpoint's operator state: %w", err)
	}
	return c, nil
}

func (c *Content) parse(prefix string, section []byte) error {
	if len(section) == 0 {
		return nil
	}
	rest, ok := bytes.CutPrefix(section, []byte(sectionMagic))
	if !ok || len(rest) == 0 || len(rest) > MaxClusterBytes {
		return fmt.Errorf("no header, or too long: %w", base.ErrCorrupt)
	}
	if rest[0] != sectionVersion {
		return fmt.Errorf("version %d; use a newer build: %w", rest[0], base.ErrFormatVersion)
	}
	field := func(limit int) []byte {
		n, width := binary.Uvarint(rest)
		if width <= 0 || n > uint64(min(limit, len(rest)-width)) {
			return nil
		}
		b := rest[width : width+int(n)]
		rest = rest[width+int(n):]
		return b
	}
	var state Declaration
	previous := ""
	for rest = rest[1:]; len(rest) > 0; {
		key := string(field(2 * MaxKeyBytes))
		value := field(broadcast.MaxValueBytes)
		if key <= previous || len(value) == 0 || !validRow(&state, key, value) || (state.Kind == Broadcast) != (prefix == mapsPrefix) {
			return fmt.Errorf("the row after %.64q: %w", previous, base.ErrCorrupt)
		}
		c.rows, previous = append(c.rows, broadcast.Put(prefix+key, value)), key
	}
	return nil
}

// validRow checks a row against the declaration before it, or makes it that.
func validRow(state *Declaration, key string, value []byte) bool {
	name, suffix, _ := strings.Cut(key, "/")
	switch {
	case suffix == declarationSuffix:
		d, err := decode[Declaration](value)
		*state = d
		return err == nil && d.Name == name && d.validate() == nil
	case name == "" || name != state.Name || !strings.HasPrefix(suffix, contentSuffix):
		return false
	case state.Kind == Broadcast:
		return value[0] == tagValue || value[0] == tagNull
	}
	l, err := decode[list](value)
	return err == nil && suffix == contentSuffix && l.Parallelism <= MaxParallelism
}
