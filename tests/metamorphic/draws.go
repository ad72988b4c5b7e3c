package metamorphic

import "pgregory.net/rapid"

// evenBits is uniform in [0, 256). The library's own integers prefer small values and the ends of their range.
var evenBits = rapid.Custom(func(t *rapid.T) (n int) {
	for range 8 {
		if n *= 2; coin.Draw(t, "bit") {
			n++
		}
	}
	return n
})

var coin = rapid.Bool()

// uniform draws each number below a small n about equally often.
func (g *generator) uniform(label string, n int) int { return evenBits.Draw(g.T, label) * n / 256 }

// oneIn is true once in n draws, and false when shrunk.
func (g *generator) oneIn(label string, n int) bool { return g.uniform(label, n) == n-1 }

func pick[T any](g *generator, label string, from ...T) T { return from[g.uniform(label, len(from))] }
