// Throughput and latency.

import { show } from "./dom.js";
import { count, duration, sum } from "./format.js";
import { axis, timePlot, timesOf } from "./plot.js";

const WRITE = "#3b7be0";
const READ = "#d9822b";

/**
 * The legend shows the values under the pointer, or else the newest.
 * @param {string} id
 * @param {(value: number | null | undefined) => string} format
 * @param {uPlot.Series[]} lines
 */
function lineChart(id, format, lines) {
  return timePlot(id, {
    height: 150,
    cursor: { y: false },
    scales: { y: { range: (_, _min, max) => [0, 1.1 * (max || 1)] } },
    axes: [axis({ size: 56, space: 24, values: (_, ticks) => ticks.map(format) })],
    series: lines.map((line) => ({
      width: 2,
      points: { show: true, size: 3, fill: line.stroke }, // a point between idle intervals has no line
      value: (plot, value, series, index) => format(index == null ? plot.data?.[series]?.at(-1) : value),
      ...line,
    })),
  });
}

const throughput = lineChart("throughput", count, [
  { label: "writes", stroke: WRITE, fill: `${WRITE}22` },
  { label: "reads", stroke: READ, fill: `${READ}22` },
]);
const latency = lineChart("latency", duration, [
  { label: "write p99", stroke: WRITE },
  { label: "p50", stroke: `${WRITE}70` },
  { label: "read p99", stroke: READ },
  { label: "p50", stroke: `${READ}70` },
]);

/** @param {Overview} overview */
export function showCharts({ activity: { points = [], intervalMs, missing } }) {
  const times = timesOf(points);
  const seconds = intervalMs / 1000;
  throughput.setData([times, points.map((p) => sum(p.writes) / seconds), points.map((p) => sum(p.reads) / seconds)]);
  const percentiles = [points.map((p) => p.commit), points.map((p) => p.readWait)];
  latency.setData([times, ...percentiles.flatMap((all) => [all.map((l) => l?.p99 ?? null), all.map((l) => l?.p50 ?? null)])]);
  show("missing", missing ? `The charts may lack the load of ${missing.join(", ")}.` : "");
}
