package snapstore

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/keelstate/keelstate/cluster/internal/datadir"
)

// newID names a snapshot. A later one of the same term and index sorts after the earlier ones, also if the clock has
// not advanced or was set back.
func (s *Store) newID(term, index uint64) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.lastMs = max(s.mu.lastMs+1, time.Now().UnixMilli())
	return fmt.Sprintf("%016x-%016x-%d", term, index, s.mu.lastMs)
}

// recallIDs makes newID continue after the snapshots on the disk.
func (s *Store) recallIDs() error {
	ids, err := datadir.DirNames(s.snapshots())
	for _, id := range ids {
		if ms, err := strconv.ParseInt(id[strings.LastIndexByte(id, '-')+1:], 10, 64); err == nil {
			s.mu.lastMs = max(s.mu.lastMs, ms)
		}
	}
	return err
}
