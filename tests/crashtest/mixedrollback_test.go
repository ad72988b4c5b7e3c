package crashtest

import (
	"errors"
	"fmt"

	keel "github.com/keelstate/keelstate/client"
)

// streamCheckpoint is what the job must go back to.
type streamCheckpoint struct {
	// least and most bound the positions in it.
	least, most []storedPosition
	// sleeper has the tokens in it, so after the rollback only the incarnation fences it.
	sleeper *jobWorker
}

// checkpoint calls create while the workers run, but are not replaced.
func (s *stream) checkpoint(create func()) (c streamCheckpoint) {
	s.t.Helper()
	s.turn.Lock()
	defer s.turn.Unlock()
	if s.t.Failed() { // there may be no workers
		s.t.FailNow()
	}
	c.least = s.positions()
	create()
	c.most = s.positions()
	c.sleeper, s.workers = s.workers[0], s.workers[1:]
	c.sleeper.replaced.Store(true)
	c.sleeper.paused.Store(true)
	return c
}

// rollBack calls do while the job runs, and checks what it has left before the next workers start.
func (s *stream) rollBack(c streamCheckpoint, do func()) {
	s.t.Helper()
	s.turn.Lock()
	defer s.turn.Unlock()
	s.rollbacksBegun.Add(1)
	do()
	for _, client := range s.clients {
		s.await("each client of the job writes again", func() error {
			_, err := client.probe.Set(s.ctx, "rollback", 0)
			return err
		})
	}
	s.rollbacksDone.Add(1)
	close(c.sleeper.wake)
	for _, w := range append(s.workers, c.sleeper) {
		s.await("the rollback fences every worker", func() error {
			if !closed(w.done) {
				return fmt.Errorf("%s still runs", w.name)
			}
			return nil
		})
	}
	positions := s.positions()
	for group, p := range positions {
		for i, offset := range p.offsets {
			if least, most := c.least[group].offsets[i], c.most[group].offsets[i]; !p.fenced || offset < least || offset > most {
				s.t.Fatalf("job: after a rollback key group %d has %+v; the checkpoint has %d to %d in %s", group, p, least, most, partitions[i])
			}
		}
	}
	s.audit("after a rollback", positions)
	if err := s.absent.catchUp(); !errors.Is(err, keel.ErrCursorExpired) {
		s.t.Fatalf("job: a cursor from before the rollback gives %v", err)
	}
	s.absent.copy.cursor = ""
}
