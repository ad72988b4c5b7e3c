package backup

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/snapshot"
)

const (
	// storePatience is how long a fetch waits for the object store when the leader has the files too.
	storePatience = 3 * time.Second
	// storeRest is for how long after such a stall fetches go to the leader first.
	storeRest = time.Minute
)

var errStoreStalled = fmt.Errorf("the object store sent nothing for %v; check that it is running and reachable: %w", storePatience, base.ErrObjectStore)

// watchedSource calls stalled when an Open or Read takes longer than storePatience.
type watchedSource struct {
	snapshot.Source
	stalled func()
}

// Open implements snapshot.Source.
func (s watchedSource) Open(ctx context.Context, name string, offset int64) (io.ReadCloser, error) {
	defer time.AfterFunc(storePatience, s.stalled).Stop()
	body, err := s.Source.Open(ctx, name, offset)
	if err != nil {
		return nil, err
	}
	return watchedBody{body, s.stalled}, nil
}

type watchedBody struct {
	io.ReadCloser
	stalled func()
}

func (b watchedBody) Read(p []byte) (int, error) {
	defer time.AfterFunc(storePatience, b.stalled).Stop()
	return b.ReadCloser.Read(p)
}
