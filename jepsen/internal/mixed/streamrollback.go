package mixed

import (
	"errors"
	"fmt"

	keel "github.com/keelstate/keelstate/client"
)

// streamSavepoint is what the job must go back to.
type streamSavepoint struct {
	// least and most bound the positions in it.
	least, most []storedPosition
	// sleeper has the tokens in it, so after the rollback only the incarnation fences it.
	sleeper *jobWorker
}

// beforeSavepoint lets the workers run on, but not be replaced.
func (s *stream) beforeSavepoint() (err error) {
	if err = s.turn.take(s.ctx); err == nil {
		s.savepoint.least, err = s.positions()
	}
	return err
}

func (s *stream) afterSavepoint() (err error) {
	defer s.turn.give()
	c := &s.savepoint
	if c.most, err = s.positions(); err != nil { // there may then be no workers
		return err
	}
	c.sleeper, s.workers = s.workers[0], s.workers[1:]
	c.sleeper.replaced.Store(true)
	c.sleeper.paused.Store(true)
	return nil
}

func (s *stream) beforeRollback() error {
	defer s.rollbacksBegun.Add(1)
	return s.turn.take(s.ctx)
}

// afterRollback checks what the rollback has left before the next workers start.
func (s *stream) afterRollback() error {
	if err := s.awaitFences(); err != nil {
		return err
	}
	positions, err := s.positions()
	if err != nil {
		return err
	}
	for group, p := range positions {
		for i, offset := range p.offsets {
			least, most := s.savepoint.least[group].offsets[i], s.savepoint.most[group].offsets[i]
			if !p.fenced || offset < least || offset > most {
				return fmt.Errorf("key group %d has %+v; the savepoint has %d to %d in %s",
					group, p, least, most, partitions[i])
			}
		}
	}
	if _, err := s.clients[0].audit(s.ctx, positions); err != nil {
		return err
	}
	if err := s.absent.catchUp(); !errors.Is(err, keel.ErrCursorExpired) {
		return errors.Join(errors.New("a cursor from before the rollback has not expired"), err)
	}
	s.absent.copy.cursor = ""
	s.turn.give()
	return s.awaitProgress()
}

func (s *stream) awaitFences() error {
	for _, client := range s.clients {
		if err := s.await("each client writes again", func() error {
			_, err := client.probe.Set(s.ctx, "rollback", 0)
			return err
		}); err != nil {
			return err
		}
	}
	s.rollbacksDone.Add(1)
	close(s.savepoint.sleeper.wake)
	return s.await("every worker is fenced", func() error {
		for _, w := range append(s.workers, s.savepoint.sleeper) {
			if !closed(w.done) {
				return fmt.Errorf("%s still runs", w.name)
			}
		}
		return nil
	})
}
