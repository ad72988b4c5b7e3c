package owner

import "math"

// Survey is the positions of some key groups of a job.
type Survey struct {
	Scopes Scopes
	// Groups needs only one of the key groups that share a position and a zone.
	Groups map[uint32]Partitions
}

// Lowest returns what all key groups in the scope of each partition have reached.
func (s Survey) Lowest() Partitions {
	out := Partitions{}
	for _, ps := range s.Groups {
		for name := range ps {
			if _, known := out[name]; !known {
				out[name] = s.lowest(name)
			}
		}
	}
	return out
}

func (s Survey) lowest(name string) Partition {
	low, first := Partition{Scope: s.Scopes.Of(name)}, true
	for group, ps := range s.Groups {
		switch p := ps[name]; {
		case !low.Scope.Admits(group):
		case first:
			low.Next, low.Watermark, low.Idle, first = p.Next, p.Watermark, p.Idle, false
		default:
			low.Next, low.Watermark = min(low.Next, p.Next), min(low.Watermark, p.Watermark)
			low.Idle = low.Idle && p.Idle
		}
	}
	return low
}

// HasWatermarks reports whether any key group has one for any partition.
func (s Survey) HasWatermarks() bool {
	for _, ps := range s.Groups {
		for _, p := range ps {
			if p.Watermark != 0 {
				return true
			}
		}
	}
	return false
}

// Watermark returns the event time that all key groups have reached, as in Partition (OW5).
func (s Survey) Watermark() uint64 {
	furthest, active := map[string]uint64{}, map[string]bool{}
	for group, ps := range s.Groups {
		for name, p := range ps {
			furthest[name] = max(furthest[name], p.Next)
			active[name] = active[name] || !p.Idle && s.Scopes.Of(name).Admits(group)
		}
	}
	lowest, resting := uint64(math.MaxUint64), uint64(0)
	for group, ps := range s.Groups {
		reached, idle := s.reached(group, furthest)
		for name, next := range furthest { // its worker may only be late in finding a partition
			if idle && s.Scopes.Of(name).Admits(group) && (active[name] || ps[name].Next < next) {
				idle = false
			}
		}
		if idle {
			resting = max(resting, reached)
		} else {
			lowest = min(lowest, reached)
		}
	}
	if lowest == math.MaxUint64 {
		return resting
	}
	return lowest
}

// reached returns the lowest watermark of a key group's partitions, or the highest if all are idle.
// A partition is not idle for a key group that lacks records which another one has.
func (s Survey) reached(group uint32, furthest map[string]uint64) (watermark uint64, idle bool) {
	lowest, highest := uint64(math.MaxUint64), uint64(0)
	for name, p := range s.Groups[group] {
		switch {
		case !s.Scopes.Of(name).Admits(group):
		case p.Idle && p.Next == furthest[name]:
			highest, idle = max(highest, p.Watermark), true
		default:
			lowest = min(lowest, p.Watermark)
		}
	}
	if lowest == math.MaxUint64 {
		return highest, idle
	}
	return lowest, false
}
