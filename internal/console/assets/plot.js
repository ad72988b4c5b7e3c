// What all charts share: the time axis, the theme and resizing.

import { byId } from "./dom.js";
import { time } from "./format.js";

/** The shortest time span of a chart, in milliseconds. */
const MIN_SPAN = 30_000;

/** @param {string} name a custom property of style.css */
function themed(name) {
  return () => getComputedStyle(document.body).getPropertyValue(name);
}

/** @param {uPlot.Axis} options @returns {uPlot.Axis} */
export function axis(options) {
  const grid = { stroke: themed("--line"), width: 1 };
  return { stroke: themed("--muted"), font: "11px system-ui, sans-serif", grid, ticks: { show: false }, ...options };
}

/**
 * Creates an empty chart that follows the width of its element.
 * @param {string} id
 * @param {Omit<uPlot.Options, "width">} options without the axis, scale and series of time
 */
export function timePlot(id, options) {
  const host = byId(id);
  const plot = new uPlot(
    {
      ...options,
      width: 600,
      ms: 1,
      cursor: { drag: { x: false }, ...options.cursor },
      scales: { x: { range: (_, from, to) => (to == null ? [null, null] : [Math.min(from, to - MIN_SPAN), to]) }, ...options.scales },
      axes: [axis({ size: 26, space: 90, values: (_, ticks) => ticks.map(time) }), ...(options.axes ?? [])],
      series: [{}, ...options.series],
    },
    [[], ...options.series.map(() => [])],
    host,
  );
  new ResizeObserver(() => {
    if (host.clientWidth > 0) plot.setSize({ width: host.clientWidth, height: options.height });
  }).observe(host);
  return plot;
}

/** The end of each point's interval on the browser's clock. @param {Point[]} points */
export function timesOf(points) {
  const now = Date.now();
  return points.map((p) => now - p.ageMs);
}
