package system

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/keelstate/keelstate/internal/base"
)

// Who notes the metadata while another waits for a hung disk with that goes on
// when the node closes.
func TestNotingEndsWithItsGroup(t *testing.T) {
	s := &System{noting: make(chan struct{}, 1)}
	var end context.CancelFunc
	s.Ctx, end = context.WithCancel(context.Background())
	s.noting <- struct{}{} // somebody whose disk hangs
	said := make(chan error, 1)
	go func() { said <- s.Note() }()
	end()
	select {
	case err := <-said:
		if !errors.Is(err, base.ErrClosed) {
			t.Fatalf("noting while another does, at the end: %v", err)
		}
	case <-time.After(10 * time.Second):
		t.Fatal("noting waits for ever for another that waits for the disk")
	}
}
