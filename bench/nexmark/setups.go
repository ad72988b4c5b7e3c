package main

import "github.com/keelstate/keelstate/internal/store/tuning"

// The two setups that are equal, so that their ratio is noise.
const baseline, control = "baseline", "control"

// setup is a choice of accelerations.
type setup struct {
	name                   string
	switches               tuning.Switches
	batchJoins, ownOptions bool
	// needs is what a query must have for the setup to differ from the one it is derived from.
	needs trait
	// optional setups run only when they are named.
	optional bool
}

// An acceleration can be turned on in the baseline, and off in a node's defaults.
type acceleration struct {
	name    string
	needs   trait
	on, off func(*setup)
}

const auto = ""

var accelerations = []acceleration{
	{"cache", 0, func(s *setup) { s.switches.Cache = auto }, func(s *setup) { s.switches.Cache = tuning.Off }},
	{"join", joins, func(s *setup) { s.batchJoins = true }, func(s *setup) { s.batchJoins = false }},
	{"memtable", pointStates, func(s *setup) { s.switches.Memtable = auto }, func(s *setup) { s.switches.Memtable = tuning.SkipList }},
	{"filter", growingState, func(s *setup) { s.switches.Filter = auto }, func(s *setup) { s.switches.Filter = tuning.Off }},
	{"merge", reducingStates, func(s *setup) { s.switches.Merge = auto }, func(s *setup) { s.switches.Merge = tuning.Off }},
	// Under Flink's options auto means Snappy. LZ4 is what a node uses for states of this size.
	{"compression", growingState, func(s *setup) { s.switches.Compression = tuning.LZ4 }, func(s *setup) { s.switches.Compression = tuning.Off }},
}

// setups returns the baseline twice, the baseline with one acceleration each, a node's
// defaults without one each, and those defaults.
func setups() []setup {
	plain := setup{name: baseline, switches: tuning.Switches{Cache: tuning.Off, Memtable: tuning.SkipList, Filter: tuning.Off, Merge: tuning.Off}}
	all := setup{name: "all", batchJoins: true, ownOptions: true}
	derive := func(s setup, name string, needs trait, change func(*setup)) setup {
		s.name, s.needs = name, needs
		change(&s)
		return s
	}
	list := []setup{plain, derive(plain, control, 0, func(*setup) {})}
	for _, a := range accelerations {
		list = append(list, derive(plain, a.name, a.needs, a.on))
	}
	for _, a := range accelerations {
		s := derive(all, "all-"+a.name, a.needs, a.off)
		s.optional = a.name != "join"
		list = append(list, s)
	}
	return append(list, all)
}

// nodeWith is a node's defaults with some switches fixed.
func nodeWith(name string, fixed tuning.Switches) setup {
	return setup{name: name, batchJoins: true, ownOptions: true, switches: fixed}
}

// policySetups measure the adaptive policies alone. Their baseline keeps the memtable and the
// filter that every state starts with.
func policySetups() []setup {
	start := tuning.Switches{Memtable: tuning.SkipList, Filter: tuning.Key}
	return []setup{
		nodeWith(baseline, start),
		nodeWith(control, start),
		nodeWith("filter", tuning.Switches{Memtable: start.Memtable}),
		nodeWith("all", tuning.Switches{}),
	}
}

// codecSetups compare the default compression with a node's other choices.
func codecSetups() []setup {
	zstd := tuning.Switches{Compression: tuning.Zstd}
	return []setup{
		nodeWith(baseline, zstd),
		nodeWith(control, zstd),
		nodeWith("uncompressed", tuning.Switches{Compression: tuning.Off}),
		nodeWith("all", tuning.Switches{}),
	}
}
