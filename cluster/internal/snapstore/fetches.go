package snapstore

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// The files that a fetch from a peer leaves in incoming, and how long they stay.

// newestFetch is the directory that was changed last, empty if there is none.
func newestFetch(dir string) (string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return "", err
	}
	newest, at := "", time.Time{}
	for _, e := range entries {
		if info, err := e.Info(); err == nil && !strings.HasPrefix(e.Name(), "tmp-") && info.ModTime().After(at) {
			newest, at = e.Name(), info.ModTime()
		}
	}
	return newest, nil
}

// Hold marks an incoming directory as in use until release is called. Its files then stay for
// another attempt, until the next snapshot or DropFetches.
func (s *Store) Hold(manifest []byte) (release func()) {
	name := ManifestSum(manifest)
	s.mu.Lock()
	s.mu.busy[name]++
	s.mu.Unlock()
	return func() {
		s.mu.Lock()
		s.mu.busy[name]--
		s.mu.Unlock()
	}
}

// isBusy says whether an entry of incoming must stay: checkpoints that are being
// made, and fetches that run.
func (s *Store) isBusy(name string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.HasPrefix(name, "tmp-") || s.mu.busy[name] > 0
}

// forgetFetch keeps DropFetches from a staged checkpoint that has the manifest of an earlier fetch.
func (s *Store) forgetFetch(manifest []byte) {
	name := ManifestSum(manifest)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.busy[name] == 0 {
		delete(s.mu.busy, name)
	}
}

// DropFetches removes what fetches that have ended left behind. It is for a replica that needs no
// snapshot: one that does would have to fetch those files again.
func (s *Store) DropFetches() error {
	dead, err := s.buryFetches()
	for _, dir := range dead {
		err = errors.Join(err, s.remove(dir))
	}
	return err
}

// buryFetches renames what DropFetches removes, so that a sink finds all of a fetch or nothing.
func (s *Store) buryFetches() (dead []string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for name, running := range s.mu.busy {
		if running > 0 {
			continue
		}
		dir := filepath.Join(s.Incoming(), "tmp-dead-"+name)
		switch err := os.Rename(filepath.Join(s.Incoming(), name), dir); {
		case err == nil:
			dead = append(dead, dir)
		case !errors.Is(err, fs.ErrNotExist):
			return dead, err
		}
		delete(s.mu.busy, name)
	}
	return dead, nil
}
