package metamorphic

import (
	"fmt"
	"slices"

	"pgregory.net/rapid"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/keygroup"
)

// Theme says which states a log has. All but Basic keep to a few states and keys and disturb fewer requests, so that
// a short log builds long histories.
type Theme string

// The themes.
const (
	// Basic has the five basic kinds of state, with every function.
	Basic Theme = "basic"
	// Collections has a list or a map, which sometimes grows long and is seldom cleared.
	Collections Theme = "collections"
	// Feeds has the basic kinds with change feeds.
	Feeds Theme = "feeds"
	// Joins has a map that both join operations write.
	Joins Theme = "joins"
	// Branches has a branched state.
	Branches Theme = "branches"
	// Jobs has owners, spans, both kinds of timers, and a value with a change feed.
	Jobs Theme = "jobs"
)

// Themes lists them all.
var Themes = []Theme{Basic, Collections, Feeds, Joins, Branches, Jobs}

var (
	allKeys  = []string{"a", "", "b", "a\x00", "\x00\x01", "c", "dd", "ü"}
	userKeys = []string{"u", "", "\x00", "u\x00", "v"}
)

// begin declares the theme's states and chooses its keys.
func (g *generator) begin() {
	all := Declarations()
	value, list, entries := all[0], all[2], all[3]
	few := []state.Declaration{value, list, entries, all[4], pick(g, "function", all[5:]...)}
	g.expiring = g.theme != Branches && g.oneIn("TTL", 2)
	switch g.theme {
	case Basic:
		g.keys, g.namespaces = allKeys, 5
		if g.expiring { // few states, so that writes meet expired values
			all = few
		}
		g.declareStates(all...)
	case Collections:
		g.narrow(1, pick(g, "namespaces", 1, 1, 3))
		g.expiring = !g.oneIn("no TTL", 4)
		g.declareStates(pick(g, "collection", list, list, entries))
	case Feeds:
		g.narrow(2, 3)
		g.declareStates(pick(g, "simple state", value, entries, all[4]), list, few[4])
		for _, d := range g.decls {
			g.watch(d.ID)
		}
	case Joins:
		g.narrow(1, 2)
		g.declareStates(entries)
	case Branches:
		g.narrow(pick(g, "partitions", 1, 1, 2), pick(g, "namespaces", 1, 1, 2))
		g.declareStates(declaration(state.KindBranched, keygroup.Bytes, ""))
	case Jobs:
		g.narrow(3, 2)
		g.declareStates(value, declaration(state.KindJob, keygroup.Bytes, ""),
			declaration(state.KindEventTimers, keygroup.Int64, ""),
			declaration(state.KindProcessingTimers, keygroup.Int64, ""))
		g.watch(g.decls[0].ID)
	}
}

// narrow keeps the log to some keys of the shard's range and some namespaces, and mostly to one session.
func (g *generator) narrow(keys, namespaces int) {
	inside := slices.DeleteFunc(slices.Clone(allKeys), func(key string) bool {
		return !g.init.Range.Contains(g.groupOf(key))
	})
	g.keys, g.namespaces = rapid.Permutation(inside).Draw(g.T, "keys")[:keys], namespaces
	busy := g.clients[1]
	g.clients = []*client{busy, busy, busy, busy, g.clients[2], g.clients[0]}
}

func (g *generator) groupOf(key string) keygroup.Group {
	group, err := keygroup.GroupOfKey(keygroup.String, []byte(key), g.init.M)
	if err != nil {
		g.Fatal(err)
	}
	return group
}

// declareStates gives most of the states a TTL, if the log has any.
func (g *generator) declareStates(ds ...state.Declaration) {
	for i := range ds {
		if g.expiring && ds[i].Kind < state.KindBranched && !g.oneIn("no TTL yet", 4) {
			g.drawTTL(&ds[i])
		}
	}
	g.declareNew(ds...)
}

// declareNew declares states under new ids and names.
func (g *generator) declareNew(ds ...state.Declaration) {
	for i := range ds {
		ds[i].ID = engine.FamilyID(len(g.decls) + 1)
		ds[i].Name = fmt.Sprint("s", ds[i].ID)
		g.decls = append(g.decls, ds[i])
	}
	g.declare(ds)
}

// target draws the state of a mutation or precondition. A narrow theme seldom takes a feed or a dropped state.
func (g *generator) target() *state.Declaration {
	if g.theme == Basic {
		return &g.decls[g.draw("state", len(g.decls))]
	}
	var weighted []*state.Declaration
	for i, d := range g.decls {
		weight := 16
		if g.model.Dropped[d.ID] {
			weight = 1
		} else if d.Kind == state.KindFeed {
			weight = 4
		}
		weighted = append(weighted, slices.Repeat([]*state.Declaration{&g.decls[i]}, weight)...)
	}
	return pick(g, "state", weighted...)
}

// disturbed is chance for what keeps a request from applying. It is rarer in a narrow theme.
func (g *generator) disturbed(label string, n int) bool {
	return g.chance(label, n) && (g.theme == Basic || g.oneIn(label, 4))
}
