package raftlog

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/vfs"
)

// A file that is deleted or replaced while it is open still takes writes and fsyncs, and is gone
// when the process exits. This file notices that, and writes the log's files again (RL12).

// Displaced says whether the name of a file of the log no longer leads to the file that is open.
// It may err on the side of true while the compactor removes a segment.
func (l *Log) Displaced() bool {
	segments, release := l.heldSegments()
	defer release()
	return len(segments) > 0 && vfs.Displaced(*l.lock.Load(), l.lockPath()) ||
		slices.ContainsFunc(segments, func(s *segment) bool { return vfs.Displaced(s.file(), s.path) })
}

// Overwritten returns base.ErrCorrupt if a segment was cut or written over in place, which leaves
// nothing to restore it from. It looks at sizes and headers only; Verify reads the entries.
func (l *Log) Overwritten() error {
	segments, release := l.heldSegments()
	defer release()
	for _, s := range segments {
		written, want := s.size.Load(), encodeSegmentHeader(l.ident, s.id)
		size, err := s.file().Size()
		if err == nil && size < written {
			return fmt.Errorf("%s was cut from %d to %d bytes: %w", s.path, written, size, base.ErrCorrupt)
		}
		// A write behind the cut gives the file its size back.
		header := make([]byte, len(want))
		if _, err := s.file().ReadAt(header, 0); err == nil && !bytes.Equal(header, want) {
			return fmt.Errorf("%s was overwritten: %w", s.path, base.ErrCorrupt)
		}
	}
	return nil
}

// Restore writes the displaced files again from the open ones, and returns their paths. Writes wait
// meanwhile, and an error makes the log dead. It also works on a log that is dead.
func (l *Log) Restore() (paths []string, err error) {
	done := make(chan struct{})
	select {
	case l.chores <- func() { paths, err = l.restore(); close(done) }:
		<-done
		return paths, err
	case <-l.stop:
		return nil, base.ErrClosed
	}
}

// Abandon makes the log dead, as a failed write does, for a caller that can no longer keep what the
// log would promise.
func (l *Log) Abandon(cause error) { _ = l.fail("the node's data is no longer on disk", cause) }

func (l *Log) lockPath() string { return filepath.Join(l.dir, "LOCK") }

// heldSegments returns the segments, which stay open until release.
func (l *Log) heldSegments() (segments []*segment, release func()) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	segments = slices.Clone(l.mu.segments)
	for _, s := range segments {
		s.acquire()
	}
	return segments, func() {
		for _, s := range segments {
			_ = s.release() // all that it holds is synced
		}
	}
}

// restore runs on the committer, between two batches.
func (l *Log) restore() (paths []string, err error) {
	l.inflight.Store(max(int64(time.Since(l.base)), 1))
	defer l.inflight.Store(0)
	l.naming <- struct{}{}
	defer func() { <-l.naming }()
	segments, release := l.heldSegments()
	defer release()
	if vfs.Displaced(*l.lock.Load(), l.lockPath()) {
		if err := l.withSpace("locking "+l.dir+" again", l.relock); err != nil {
			return nil, err
		}
		paths = append(paths, l.lockPath())
	}
	// The newest first: what a crash leaves is then a log without its beginning, never an older log.
	for _, s := range slices.Backward(segments) {
		if !vfs.Displaced(s.file(), s.path) {
			continue
		}
		if err := l.withSpace("writing "+s.path+" again", func() error { return l.rewrite(s) }); err != nil {
			return paths, err
		}
		paths = append(paths, s.path)
	}
	if len(paths) == 0 {
		return nil, nil
	}
	return paths, l.withSpace("cleaning "+l.dir, func() error { return l.setStrangersAside(segments) })
}

// relock fails if another process has opened a log in the directory meanwhile.
func (l *Log) relock() error {
	if err := vfs.MkdirAllDurable(l.opt.FS, l.dir, 0o755); err != nil {
		return err
	}
	lock, err := l.opt.FS.Lock(l.lockPath())
	if err != nil {
		return err
	}
	return (*l.lock.Swap(&lock)).Close()
}

// rewrite makes a durable copy of a segment under its name, and continues with that.
func (l *Log) rewrite(s *segment) error {
	tmp := s.path + ".restoring"
	f, err := l.opt.FS.Create(tmp)
	if err != nil {
		return err
	}
	_, err = io.CopyN(io.NewOffsetWriter(f, 0), io.NewSectionReader(s.file(), 0, s.size.Load()), s.size.Load())
	if err == nil {
		err = f.Sync()
	}
	if err == nil {
		err = l.setAside(s.path)
	}
	if err == nil {
		err = l.opt.FS.Rename(tmp, s.path)
	}
	if err == nil {
		err = l.opt.FS.SyncDir(l.dir)
	}
	if err != nil {
		_, _ = f.Close(), l.opt.FS.Remove(tmp) // the next attempt starts again
		return err
	}
	s.files.push(f)
	if s == l.commit.active {
		l.commit.filled = 0
	}
	return nil
}

// setAside keeps a file that somebody has put into the directory under a name that recovery ignores.
func (l *Log) setAside(path string) error {
	err := l.opt.FS.Rename(path, fmt.Sprintf("%s.foreign-%d", path, time.Now().UnixMilli()))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// setStrangersAside deals with the segments that a copy of the directory has brought along.
func (l *Log) setStrangersAside(own []*segment) error {
	names, err := l.opt.FS.List(l.dir)
	if err != nil {
		return err
	}
	first, last := own[0].id, own[len(own)-1].id
	if l.Err() != nil {
		last++ // a roll may have failed after it had sealed the last one
	}
	for _, name := range names {
		if id, ok := parseSegmentName(name); ok && (id < first || id > last) {
			if err := l.setAside(filepath.Join(l.dir, name)); err != nil {
				return err
			}
		}
	}
	return l.opt.FS.SyncDir(l.dir)
}

// fileChain is the file of a segment, with the displaced ones before it: a reader may still use them.
type fileChain struct{ newest atomic.Pointer[fileLink] }

type fileLink struct {
	vfs.File
	older *fileLink
}

func (c *fileChain) push(f vfs.File) { c.newest.Store(&fileLink{f, c.newest.Load()}) }

func (c *fileChain) close() (err error) {
	for link := c.newest.Load(); link != nil; link = link.older {
		err = errors.Join(err, link.Close())
	}
	return err
}
