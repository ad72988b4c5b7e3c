package main

import (
	"fmt"
	"strings"
)

// plot draws the calls per second as SVG, with one group of bars for each workload.
func plot(all []*entrant) []byte {
	const left, width, bar, gap = 230, 400, 18, 14
	var body strings.Builder
	y := 44
	for _, w := range workloads {
		fmt.Fprintf(&body, "<text x='16' y='%d'>%s, %d in flight</text>\n", y+13, w.name, w.clients)
		rates, most := make([]float64, len(all)), 0.0
		for i, e := range all {
			if r := e.results[w]; r != nil {
				rates[i] = r.perSecond()
				most = max(most, rates[i])
			}
		}
		for i, rate := range rates {
			if length := width * rate / most; rate > 0 {
				fmt.Fprintf(&body, "<rect x='%d' y='%d' width='%.0f' height='%d' fill='%s'/><text x='%.0f' y='%d'>%s: %.0f</text>\n",
					left, y, length, bar-2, all[i].color, left+length+6, y+13, all[i].title, rate)
				y += bar
			}
		}
		y += gap
	}
	return fmt.Appendf(nil, `<svg xmlns='http://www.w3.org/2000/svg' width='840' height='%d' font-family='sans-serif' font-size='13'>
<rect width='100%%' height='100%%' fill='white'/>
<text x='16' y='24' font-weight='bold'>Calls per second, three nodes on one machine. Each workload has its own scale.</text>
%s</svg>
`, y, &body)
}
