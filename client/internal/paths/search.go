package paths

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
)

const (
	searchPause = 500 * time.Millisecond
	probeTime   = 3 * time.Second
	// headStart is how long a silent direct path is waited for. The endpoints are surveyed meanwhile.
	headStart  = time.Second
	surveyTime = time.Second
	// moment is what a healthy path needs to answer.
	moment = 250 * time.Millisecond
)

var (
	errShared = errors.New("several nodes advertise it")
	errSilent = errors.New("no answer")
)

// search is one look for the best path to a member.
type search struct {
	*Finder
	member *member
	from   string // the path in use

	direct   error    // why the direct path fails
	failures []string // of the detours, if none works
	// hurried says that a detour may have been missed only because it, or every endpoint, was slow.
	hurried bool
}

// run returns the path to use. If none works, that is the present one.
func (s *search) run() string {
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	begun, probed := time.Now(), make(chan struct{})
	go func() {
		defer close(probed)
		if s.direct = s.probeDirect(ctx, probeTime); s.direct == nil {
			cancel()
		}
	}()
	detour := ""
	if await(probed, moment); ctx.Err() == nil {
		relays := s.survey(ctx)
		await(probed, headStart-time.Since(begun))
		detour = s.firstDetour(ctx, relays)
	}
	// A node that has just started or resumed answers on both paths, so the direct one gets a last chance.
	// Nobody waits for this search if the detour in use works.
	silent := detour != "" && detour != s.from && !await(probed, moment)
	if silent {
		cancel()
	}
	<-probed
	if s.direct != nil && detour != "" && s.from == s.member.address && !silent {
		s.host.Drop(s.member.address) // ends gRPC's pause between dials
		s.direct = s.probeDirect(ctx, moment)
	}
	switch {
	case s.direct == nil:
		s.failures, s.hurried = nil, false
		return s.member.address
	case detour != "":
		s.failures, s.hurried = nil, false
		return detour
	}
	return s.from
}

func await(done <-chan struct{}, limit time.Duration) bool {
	select {
	case <-done:
		return true
	case <-time.After(limit):
		return false
	}
}

func (s *search) probeDirect(ctx context.Context, limit time.Duration) error {
	if s.shared(s.member) {
		return errShared
	}
	return s.probe(ctx, s.member.address, limit)
}

func (s *search) probe(ctx context.Context, path string, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	switch node, err := s.host.Probe(ctx, path); {
	case err != nil && ctx.Err() != nil:
		return errSilent
	case err == nil && node != "" && node != s.member.id:
		return fmt.Errorf("node %s answers there", node)
	default:
		return err
	}
}

// survey returns the endpoints that answer. One that is the member itself comes first, because it needs no
// further hop. The one in use follows.
func (s *search) survey(ctx context.Context) []string {
	ctx, cancel := context.WithTimeout(ctx, surveyTime)
	defer cancel()
	nodes, errs := make([]string, len(s.endpoints)), make([]error, len(s.endpoints))
	var asking sync.WaitGroup
	for i, endpoint := range s.endpoints {
		asking.Go(func() { nodes[i], errs[i] = s.host.Probe(ctx, endpoint) })
	}
	asking.Wait()
	s.hurried = errors.Is(ctx.Err(), context.DeadlineExceeded) && !slices.Contains(errs, nil)
	var own, used, others []string
	for i, endpoint := range s.endpoints {
		switch {
		case errs[i] != nil:
		case nodes[i] == s.member.id:
			own = append(own, endpoint)
		case endpoint == Parse(s.from).Via:
			used = append(used, endpoint)
		default:
			others = append(others, endpoint)
		}
	}
	return slices.Concat(own, used, others)
}

func (s *search) firstDetour(ctx context.Context, relays []string) string {
	for _, via := range relays {
		if ctx.Err() != nil {
			break
		}
		path := Path{Address: s.member.address, Node: s.member.id, Via: via}.String()
		err := s.probe(ctx, path, probeTime)
		if err == nil {
			return path
		}
		s.hurried = s.hurried || errors.Is(err, errSilent)
		s.failures = append(s.failures, fmt.Sprintf("detour via %s: %v", via, err))
		if path != s.from {
			s.host.Drop(path)
		}
	}
	return ""
}
