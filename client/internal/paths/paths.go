// Package paths finds out how a client reaches each node: at the address that it advertises, or by a detour
// through one of the client's endpoints (docs/connecting.md).
//
// It must not know gRPC, shards or requests.
//
// Concurrency: a Finder is safe for concurrent use. It holds no lock while it calls its Host.
package paths

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"
)

// Path is a way to a node.
type Path struct {
	// Address is what the node advertises, and so what its certificate must be valid for.
	Address string
	// Node and Via are the node's id and the endpoint that relays. They are empty in a direct path.
	Node, Via string
}

// String is the name of a path, for people and for Parse. That of a direct one is its address.
func (p Path) String() string {
	if p.Via == "" {
		return p.Address
	}
	return fmt.Sprintf("%s (node %s via %s)", p.Address, p.Node, p.Via)
}

// Parse reads the name of a path.
func Parse(name string) (p Path) {
	address, rest, _ := strings.Cut(name, " (node ")
	p.Address = address
	p.Node, p.Via, _ = strings.Cut(strings.TrimSuffix(rest, ")"), " via ")
	return p
}

// Host is the client that a Finder works for. Paths are given by their names.
type Host interface {
	// Probe returns the id of the member that answers on a path.
	Probe(ctx context.Context, path string) (node string, err error)
	// Drop closes a path that has no working connection, and fails the requests that wait for one.
	Drop(path string)
	// Go runs f in the background, unless the client is closed.
	Go(f func())
	// Switched reports that a node has left its direct path, and why, or has returned to it.
	// detours counts the nodes that now have one.
	Switched(to Path, why error, detours int)
}

// Finder keeps a path to each member.
type Finder struct {
	ctx       context.Context
	host      Host
	endpoints []string

	mu      sync.Mutex
	members map[string]*member
	detours int
}

// member is replaced when its address changes.
type member struct {
	id, address string

	// Guarded by the Finder.
	path      string
	searching bool
	searched  time.Time // when the last search ended
	switched  time.Time
	checked   bool   // some search has had a clear result
	trouble   string // why the detours of the last search failed
}

func (m *member) detoured() bool { return m.path != m.address }

// New returns a Finder whose searches end with ctx.
func New(ctx context.Context, host Host, endpoints []string) *Finder {
	return &Finder{ctx: ctx, host: host, endpoints: endpoints, members: map[string]*member{}}
}

// SetMembers takes in the advertised addresses by node id. It does not call the Host.
func (f *Finder) SetMembers(addresses map[string]string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for id, m := range f.members {
		if addresses[id] != m.address {
			f.setPathLocked(m, m.address)
			delete(f.members, id)
		}
	}
	for id, address := range addresses {
		if f.members[id] == nil {
			f.members[id] = &member{id: id, address: address, path: address}
		}
	}
}

func (f *Finder) setPathLocked(m *member, path string) {
	if m.detoured() {
		f.detours--
	}
	if m.path, m.switched = path, time.Now(); m.detoured() {
		f.detours++
	}
}

// Detours counts the nodes that have one.
func (f *Finder) Detours() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.detours
}

// Current returns the path to a node, or "" if it is no member.
func (f *Finder) Current(node string) string {
	return f.searchIf(node, func(*member) bool { return false })
}

// Use is Current for a request. The first use starts to check the path, and does not wait for that.
func (f *Finder) Use(node string) string {
	return f.searchIf(node, func(m *member) bool { return m.searched.IsZero() })
}

// Suspect reports a failure that another path might not have had.
func (f *Finder) Suspect(node string) {
	f.searchIf(node, func(m *member) bool { return time.Since(m.searched) >= searchPause })
}

// Review looks whether the nodes with a detour can be reached directly again.
func (f *Finder) Review() { f.searchAll((*member).detoured) }

// Unsettled says that a refusal may have come from something else than the node, on a path that is yet to be
// checked or has just been left.
func (f *Finder) Unsettled(node string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	m := f.members[node]
	return m != nil && (!m.checked || time.Since(m.switched) < searchPause)
}

// Trouble says why no detour works to the nodes whose addresses occur in a text.
func (f *Finder) Trouble(text string) (causes []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, m := range f.members {
		if m.trouble != "" && strings.Contains(text, m.address) {
			causes = append(causes, m.trouble)
		}
	}
	return causes
}

func (f *Finder) searchIf(node string, due func(*member) bool) (path string) {
	f.mu.Lock()
	m, start := f.members[node], false
	if m != nil {
		path, start = m.path, !m.searching && due(m)
		m.searching = m.searching || start
	}
	f.mu.Unlock()
	if start {
		f.start(m, path)
	}
	return path
}

func (f *Finder) searchAll(due func(*member) bool) {
	var nodes []string
	f.mu.Lock()
	for id := range f.members {
		nodes = append(nodes, id)
	}
	f.mu.Unlock()
	for _, id := range nodes {
		f.searchIf(id, due)
	}
}

// shared says that another member advertises the same address. It may then lead to either.
func (f *Finder) shared(m *member) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, other := range f.members {
		if other.id != m.id && other.address == m.address {
			return true
		}
	}
	return false
}

func (f *Finder) start(m *member, from string) {
	f.host.Go(func() {
		s := &search{Finder: f, member: m, from: from}
		to := s.run()
		f.mu.Lock()
		m.searching, m.searched, m.trouble = false, time.Now(), strings.Join(s.failures, "; ")
		m.checked = m.checked || !s.hurried
		changed := to != from && f.members[m.id] == m
		if changed {
			f.setPathLocked(m, to)
		}
		detours := f.detours
		f.mu.Unlock()
		if changed && (from == m.address || to == m.address) {
			f.host.Switched(Parse(to), s.direct, detours)
		}
		if changed {
			f.host.Drop(from)
		}
		if to != m.address {
			f.host.Drop(m.address) // or gRPC would keep dialling it
			f.searchAll(func(m *member) bool { return m.searched.IsZero() })
		}
	})
}
