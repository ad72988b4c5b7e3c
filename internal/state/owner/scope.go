package owner

import "slices"

// MaxGroups ends the scope of a partition that was declared for all key groups. So that scope
// stays true in a cluster with another number of them.
const MaxGroups = 32768

// Scope is the key groups [Lo, Hi) for which a partition has records. It is zero if none was declared.
type Scope struct{ Lo, Hi uint32 }

// Declared reports whether the job has stated the scope.
func (s Scope) Declared() bool { return s.Lo < s.Hi }

// Admits reports whether the partition may have records for a key group.
func (s Scope) Admits(group uint32) bool { return !s.Declared() || s.Lo <= group && group < s.Hi }

// Scopes has the scopes that some positions declare. The zero value has none.
type Scopes struct {
	byName map[string]Scope
	bounds []uint32 // ascending
}

// Add takes in a position. Where positions disagree, a scope spans all of theirs, which skips nothing.
func (s *Scopes) Add(ps Partitions) {
	for name, p := range ps {
		old := s.byName[name]
		if !p.Scope.Declared() || p.Scope == old {
			continue
		}
		if old.Declared() {
			p.Scope = Scope{min(old.Lo, p.Scope.Lo), max(old.Hi, p.Scope.Hi)}
		}
		if s.byName == nil {
			s.byName = map[string]Scope{}
		}
		s.byName[name] = p.Scope
		for _, bound := range [...]uint32{p.Scope.Lo, p.Scope.Hi} {
			if at, known := slices.BinarySearch(s.bounds, bound); !known && bound != 0 && bound != MaxGroups {
				s.bounds = slices.Insert(s.bounds, at, bound)
			}
		}
	}
}

// Keep adds the scopes of other for partitions that have none, except the dropped ones. An owner's positions
// do not store a scope that lies outside its key groups.
func (s *Scopes) Keep(other Scopes, dropped ...string) {
	for name, scope := range other.byName {
		if !s.Of(name).Declared() && !slices.Contains(dropped, name) {
			s.Add(Partitions{name: {Scope: scope}})
		}
	}
}

// Of returns the scope of a partition.
func (s *Scopes) Of(partition string) Scope { return s.byName[partition] }

// Divided reports whether any scope leaves out key groups.
func (s *Scopes) Divided() bool { return len(s.bounds) > 0 }

// Zone returns a number that key groups share only if the same scopes admit them.
func (s *Scopes) Zone(group uint32) int {
	zone, _ := slices.BinarySearch(s.bounds, group+1)
	return zone
}
