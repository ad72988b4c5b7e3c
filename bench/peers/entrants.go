package main

import (
	"errors"
	"fmt"
	"log"
	"os/exec"
	"slices"
	"strings"
)

// entrant is a system in the comparison.
type entrant struct {
	name, title, color string
	start              starter
	keelstate          bool
	results            map[workload]rounds
}

// The peers have one log each, like one shard. Four shards are the default.
var entrants = []entrant{
	{name: "keelstate4", title: "Keelstate, 4 shards", color: "#0b6e99", start: keelstateWith("4"), keelstate: true},
	{name: "keelstate1", title: "Keelstate, 1 shard", color: "#5fb3d6", start: keelstateWith("1"), keelstate: true},
	{name: "etcd", title: "etcd", color: "#9aa5b1", start: startEtcd},
	{name: "nats", title: "NATS", color: "#d9a441", start: startNATS},
	{name: "valkey", title: "Valkey", color: "#b5655a", start: startValkey},
}

func entrantNames() (names []string) {
	for _, e := range entrants {
		names = append(names, e.name)
	}
	return names
}

// choose returns the named systems that are installed.
func choose(names []string) (chosen []*entrant, err error) {
	for _, name := range names {
		if !slices.Contains(entrantNames(), name) {
			return nil, fmt.Errorf("-systems: unknown system %q; use some of %s", name, strings.Join(entrantNames(), ","))
		}
	}
	for _, e := range entrants {
		if !slices.Contains(names, e.name) {
			continue
		}
		if e.name == "valkey" {
			if _, err := exec.LookPath(valkeyProgram); err != nil {
				log.Printf("skipping Valkey: %s is not on PATH; %s", valkeyProgram, valkeyRemedy)
				continue
			}
		}
		e.results = map[workload]rounds{}
		chosen = append(chosen, &e)
	}
	if len(chosen) == 0 {
		return nil, errors.New("no system is left to run")
	}
	return chosen, nil
}
