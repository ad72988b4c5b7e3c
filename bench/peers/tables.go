package main

import (
	"fmt"
	"slices"
	"strings"
)

// printTables prints each Keelstate against the peers, or the peers alone if none ran.
func printTables(all []*entrant) {
	peers := slices.DeleteFunc(slices.Clone(all), func(e *entrant) bool { return e.keelstate })
	for _, e := range all {
		if e.keelstate {
			printRates(e, peers)
			printCosts(e)
		} else if len(peers) == len(all) {
			printRates(e, nil)
		}
	}
}

func printHeader(titles ...string) {
	fmt.Printf("\n| %s |\n|%s\n", strings.Join(titles, " | "), strings.Repeat("---|", len(titles)))
}

func printRates(e *entrant, peers []*entrant) {
	titles := []string{e.title, "clients", "calls/s", "p99, ms"}
	for _, peer := range peers {
		titles = append(titles, "against "+peer.title, "its p99")
	}
	printHeader(titles...)
	for _, w := range workloads {
		own := e.results[w]
		if own == nil {
			continue
		}
		fmt.Printf("| %s | %d | %.0f | %.1f |", w.name, w.clients, own.perSecond(), own.p99ms())
		for _, peer := range peers {
			if r := peer.results[w]; r != nil {
				fmt.Printf(" %.2fx | %.1f |", own.perSecond()/r.perSecond(), r.p99ms())
			} else {
				fmt.Print(" | |")
			}
		}
		fmt.Println()
	}
}

func printCosts(e *entrant) {
	printHeader(append([]string{e.title + ": three nodes, per call", "clients"}, costTitles[:]...)...)
	for _, w := range workloads {
		fmt.Printf("| %s | %d |", w.name, w.clients)
		for i := range costCount {
			format := " %.2f |"
			if i >= allocations {
				format = " %.0f |"
			}
			fmt.Printf(format, e.results[w].median(func(m measurement) float64 { return m.perCall[i] }))
		}
		fmt.Println()
	}
}
