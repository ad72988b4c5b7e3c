package report

import (
	"fmt"

	"github.com/keelstate/keelstate/jepsen/internal/growth"
)

// resources draws what was measured after each episode.
func (d *drawing) resources() (all []figure) {
	for _, r := range growth.Resources {
		top := 0.0
		for i := range d.run.Episodes {
			top = max(top, d.run.Episodes[i].Resources[r.Name])
		}
		if top == 0 {
			continue
		}
		top = round125(top)
		p := newPlot(130, d.run.ElapsedNs)
		p.mark(0.5, human(top/2))
		p.mark(1, human(top))
		for i := range d.run.Episodes {
			e := &d.run.Episodes[i]
			value := e.Resources[r.Name]
			p.bar(e.BeginNs, e.EndNs, 0, value/top, color(0), 0.6, fmt.Sprintf("episode %d: %.0f", e.Number, value))
		}
		f := figure{Title: "At rest: " + r.Title, Note: "the whole cluster, after each episode", SVG: p.svg()}
		if r.Cycles {
			f.Note += "; it rises and falls by design, and its growth is not judged"
		}
		all = append(all, f)
	}
	return all
}
