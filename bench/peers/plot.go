package main

import (
	"fmt"
	"strings"
)

// plot draws the calls per second as SVG, with one group of bars for each workload.
func plot(all []results) []byte {
	const left, width, bar, gap = 230, 400, 18, 14
	names, colors := []string{"Keelstate, 4 shards", "Keelstate, 1 shard", "etcd", "NATS"}, []string{"#0b6e99", "#5fb3d6", "#9aa5b1", "#d9a441"}
	var body strings.Builder
	y := 44
	for _, w := range workloads {
		fmt.Fprintf(&body, "<text x='16' y='%d'>%s, %d in flight</text>\n", y+13, w.name, w.clients)
		rates, most := make([]float64, len(all)), 0.0
		for i, system := range all {
			if system[w] != nil {
				rates[i] = median(system[w].perSecond)
				most = max(most, rates[i])
			}
		}
		for i, rate := range rates {
			if length := width * rate / most; rate > 0 {
				fmt.Fprintf(&body, "<rect x='%d' y='%d' width='%.0f' height='%d' fill='%s'/><text x='%.0f' y='%d'>%s: %.0f</text>\n",
					left, y, length, bar-2, colors[i], left+length+6, y+13, names[i], rate)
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
