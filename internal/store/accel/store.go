package accel

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/store/gaps"
)

// deferredWriter is implemented by engines whose Write waits on a full disk (WB5).
type deferredWriter interface {
	WhenWritable(do func() error) error
	TryWrite(b *engine.Batch) error
}

// neverWaits is the deferredWriter of all other engines.
type neverWaits struct{ engine.Store }

func (neverWaits) WhenWritable(do func() error) error { return do() }
func (w neverWaits) TryWrite(b *engine.Batch) error   { return w.Write(b) }

// Store is an engine.Store with a write-back cache.
type Store struct {
	driver   *Driver
	below    engine.Store
	stored   *gaps.Index // reads below, and is told of each batch for it
	writer   deferredWriter
	families atomic.Pointer[families]
	pending  atomic.Pointer[epoch] // nil if the engine has everything
	closed   atomic.Bool

	writing sync.Mutex
	bypass  bypass
	// handover keeps reads of the live engine apart from a write-back (WB3).
	handover sync.RWMutex
	// broken is the error of a write-back that may have been applied. A second attempt
	// or a read could count merge operands twice. It is set under both locks.
	broken error

	// tuning serializes Configure, Adapt and Explain. The writer never takes it.
	tuning  sync.Mutex
	folding atomic.Bool // a state has its merge switch off

	memtableChanges, filterChanges           atomic.Uint64
	hits, misses, writtenThrough, writeBacks atomic.Uint64
}

func newStore(d *Driver, below engine.Store) *Store {
	s := &Store{driver: d, below: below, stored: gaps.New(below), writer: neverWaits{below}}
	if w, ok := below.(deferredWriter); ok {
		s.writer = w
	}
	s.families.Store(&families{})
	s.loadFamilies()
	return s
}

// Write implements engine.Store.
func (s *Store) Write(b *engine.Batch) error {
	if s.folding.Load() {
		var err error
		if b, err = s.foldOperands(b); err != nil {
			return err
		}
	}
	if b.Len() == 0 {
		return s.below.Write(b)
	}
	cached := false
	err := s.writer.WhenWritable(func() (err error) {
		s.writing.Lock()
		defer s.writing.Unlock()
		if cached, err = s.cache(b); cached || err != nil {
			return err
		}
		return s.writeBackLocked()
	})
	if cached || err != nil {
		return err
	}
	s.writtenThrough.Add(uint64(b.Len()))
	return s.stored.Write(b, s.below.Write)
}

// cache adds b to the pending epoch, or returns false if b must be written through.
func (s *Store) cache(b *engine.Batch) (bool, error) {
	share, size, fs := s.driver.share(), int64(len(b.Bytes())), *s.families.Load()
	if e := s.pending.Load(); e != nil && (e.bytes >= share || e.worn() || s.broken != nil) {
		if err := s.writeBackLocked(); err != nil {
			return false, err
		}
	}
	reserved := size + int64(b.Len())*entryOverhead
	if s.closed.Load() || size > share || s.bypass.skip(b.Len()) || !fs.accept(b) || !s.driver.reserve(reserved) {
		return false, nil
	}
	e := s.pending.Load()
	if e == nil {
		e = &epoch{driver: s.driver, refs: 1, tables: map[engine.FamilyID]*table{}}
		s.pending.Store(e)
	}
	keys := e.keys
	s.driver.used.Add(e.add(b, fs) - reserved)
	s.misses.Add(uint64(e.keys - keys))
	s.hits.Add(uint64(b.Len() - (e.keys - keys)))
	return true, nil
}

// WriteBack hands the pending epoch to the engine. It may run beside the writer.
func (s *Store) WriteBack() error {
	s.writing.Lock()
	defer s.writing.Unlock()
	return s.writeBackLocked()
}

func (s *Store) writeBackLocked() error {
	e := s.pending.Load()
	if e == nil || s.broken != nil {
		return s.broken
	}
	s.handover.Lock()
	defer s.handover.Unlock()
	if err := s.stored.Write(e.pack(), s.writer.TryWrite); err != nil {
		err = fmt.Errorf("writing the state cache back: %w", err)
		if !errors.Is(err, syscall.ENOSPC) && !errors.Is(err, base.ErrReopen) {
			s.broken = err
		}
		return err
	}
	s.pending.Store(nil)
	s.writeBacks.Add(1)
	s.bypass.observe(e.ops, e.ops-e.keys)
	e.release()
	return nil
}

// Close implements engine.Store. The pending epoch is lost like an unflushed memtable.
func (s *Store) Close() error {
	if s.closed.Swap(true) {
		return s.below.Close()
	}
	// The epoch stays pending until the engine is closed, so that no concurrent call
	// succeeds without it. If it has readers, the engine reports their open view.
	if e := s.pending.Load(); e != nil {
		e.mu.Lock()
		unread := e.refs == 1
		e.mu.Unlock()
		if unread {
			e.closeSnapshot()
		}
	}
	err := s.below.Close()
	s.writing.Lock()
	defer s.writing.Unlock()
	if e := s.pending.Swap(nil); e != nil {
		e.release()
	}
	s.driver.stores.Add(-1)
	return err
}
