package witness

import (
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"

	"github.com/keelstate/keelstate/cluster/internal/ancestry"
	"github.com/keelstate/keelstate/cluster/transport"
	"github.com/keelstate/keelstate/internal/base"
)

// minTickInterval bounds how old a disk image can be and still pass for a crash.
const minTickInterval = 2 * time.Second

// Run advances this node's history and exchanges histories with all peers, also
// those with which it shares no group.
func (w *Witness) Run(ctx context.Context) {
	ticker := time.NewTicker(max(minTickInterval, 2*w.opts.CheckInterval))
	defer ticker.Stop()
	for failing := false; ; {
		w.exchange(ctx, append(w.node.Peers(), w.node.Strangers()...), w.introduction())
		select {
		case <-ctx.Done():
			return
		case <-w.news:
		case <-ticker.C:
		}
		err := w.tick(ctx)
		if err != nil && !failing && ctx.Err() == nil {
			w.opts.Logger.Warn("advancing the boot history", "error", err)
		}
		failing = err != nil
	}
}

// announce makes Run exchange histories at once.
func (w *Witness) announce() {
	select {
	case w.news <- struct{}{}:
	default:
	}
}

// tick advances this boot and the log's seal, and saves what was seen of the peers.
func (w *Witness) tick(ctx context.Context) error {
	if w.opts.Disk.Failed.Load() {
		return base.ErrShuttingDown
	}
	generation, trim := w.node.Directory().SystemGeneration, w.acceptedByAll()
	return w.book.Update(ctx, func(r *ancestry.Record) {
		r.Own = r.Own.At(r.Own.Head().Tick+1, w.log.Seal().Sequence)
		r.Addr, r.SystemGeneration = w.node.RaftAddr(), generation
		if trim {
			r.Own, r.Before = r.Own.Trimmed(), nil
		}
	})
}

func (w *Witness) acceptedByAll() bool {
	if v, err := w.node.View(); err != nil || v.Cluster() == nil {
		return false // the peers are not known yet
	}
	peers := w.node.Peers()
	w.mu.Lock()
	defer w.mu.Unlock()
	return !slices.ContainsFunc(peers, func(p base.NodeID) bool { return !w.mu.acceptedBy[p] })
}

// exchange repeats the introduction with peers. One that does not answer hears the
// same with the next tick or connection.
func (w *Witness) exchange(ctx context.Context, peers []base.NodeID, out Introduction) {
	msg, err := json.Marshal(out)
	if err != nil || w.node.System() == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, ProbeTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for _, peer := range peers {
		wg.Go(func() {
			answer, err := w.node.Transport().Call(ctx, peer, transport.MethodIntroduce, msg)
			if err == nil {
				_, err = w.Accept(ctx, peer, answer)
			}
			if err != nil {
				w.opts.Logger.Debug("exchanging boot histories", "peer", string(peer), "error", err)
			}
		})
	}
	wg.Wait()
}

// Serve answers an introduction that is repeated on an open connection.
func (w *Witness) Serve(ctx context.Context, from base.NodeID, msg []byte) ([]byte, error) {
	answer, _, err := w.Answer(ctx, from, msg)
	if answer != nil {
		return answer, nil // it carries the verdict
	}
	return nil, err
}

// Leave is the last exchange of an orderly stop, after the last Raft message. It
// makes every image taken while this node ran stale, its own and its peers'.
func (w *Witness) Leave() {
	connected := slices.DeleteFunc(w.node.Peers(), func(p base.NodeID) bool { return !w.connected(p) })
	if ctx := context.Background(); len(connected) > 0 && w.tick(ctx) == nil {
		out := w.introduction()
		out.Leaving = true
		w.exchange(ctx, connected, out)
	}
}

func (w *Witness) connected(node base.NodeID) bool {
	return len(w.node.Transport().LiveBoots(node)) > 0
}
