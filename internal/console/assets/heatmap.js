// The heat map: time from left to right, key groups from top to bottom.

import { byId, show } from "./dom.js";
import { count, range, sum, time } from "./format.js";
import { axis, timePlot, timesOf } from "./plot.js";

/** Red, green and blue, from idle to busiest. */
const RAMP = [[18, 33, 58], [37, 84, 170], [44, 170, 176], [250, 214, 90], [255, 250, 230]];
/** A shard gets a label if it has this fraction of the key groups. */
const LABELLED_FRACTION = 1 / 20;

const kind = /** @type {HTMLSelectElement} */ (byId("heat-kind"));
const image = document.createElement("canvas");

/** What is drawn. rates holds keys per second, by interval and then by bin. */
let heat = { rates: /** @type {number[][]} */ ([]), shards: /** @type {Group[]} */ ([]), keyGroups: 1, groupsPerBin: 1, intervalMs: 1 };

const labelled = () => heat.shards.filter((s) => s.hi - s.lo >= LABELLED_FRACTION * heat.keyGroups);

const plot = timePlot("heat", {
  height: 290,
  padding: [8, 0, 0, 0],
  legend: { show: false },
  cursor: { points: { show: false } },
  scales: { y: { dir: -1, range: () => [0, heat.keyGroups] } },
  axes: [
    axis({ size: 56, incrs: Array.from({ length: 16 }, (_, i) => 2 ** i) }),
    axis({ side: 1, scale: "y", size: 44, gap: 11, splits: () => labelled().map((s) => (s.lo + s.hi) / 2), values: () => labelled().map((s) => s.name) }),
  ],
  series: [{ paths: () => null, points: { show: false } }],
  hooks: { draw: [draw, drawShards, showReadout], setCursor: [showReadout] },
});
byId("heat-ramp").style.background = `linear-gradient(to right, ${RAMP.map((c) => `rgb(${c})`)})`;

/** @param {Overview} overview */
export function showHeatMap({ keyGroups, groups = [], activity: { points = [], groupsPerBin, intervalMs } }) {
  const times = timesOf(points);
  const bins = Math.ceil(keyGroups / groupsPerBin);
  const update = () => {
    const rates = points.map((p) => Array.from({ length: bins }, (_, bin) => (1000 * keysOf(p, bin)) / intervalMs));
    heat = { rates, shards: groups.slice(1), keyGroups, groupsPerBin, intervalMs };
    if (rates.length > 0) paintImage(rates);
    plot.setData([times, times.map(() => 0)]);
  };
  kind.onchange = update;
  update();
}

/** @param {Point} point @param {number} bin */
function keysOf(point, bin) {
  const writes = point.writes?.[bin] ?? 0;
  const reads = point.reads?.[bin] ?? 0;
  return (kind.value === "reads" ? 0 : writes) + (kind.value === "writes" ? 0 : reads);
}

/** Paints one pixel for each rate. The square root keeps light load visible. @param {number[][]} rates */
function paintImage(rates) {
  const max = Math.max(1, ...rates.map((column) => Math.max(...column)));
  image.width = rates.length;
  image.height = rates[0].length;
  const pixels = new ImageData(image.width, image.height);
  pixels.data.fill(255);
  rates.forEach((column, x) => column.forEach((rate, y) => pixels.data.set(color(Math.sqrt(rate / max)), 4 * (y * pixels.width + x))));
  image.getContext("2d")?.putImageData(pixels, 0, 0);
  show("heat-max", `${count(max)} keys/s`);
}

/** @param {number} level from 0 to 1 */
function color(level) {
  const at = level * (RAMP.length - 1);
  return RAMP[Math.floor(at)].map((from, channel) => from + (RAMP[Math.ceil(at)][channel] - from) * (at % 1));
}

/** @param {uPlot} u */
function draw(u) {
  const { ctx, bbox } = u;
  ctx.save();
  ctx.beginPath();
  ctx.rect(bbox.left, bbox.top, bbox.width, bbox.height);
  ctx.clip();
  ctx.fillStyle = `rgb(${RAMP[0]})`;
  ctx.fill();
  if (heat.rates.length > 0) {
    const left = u.valToPos(u.data[0][0] - heat.intervalMs, "x", true);
    const bottom = u.valToPos(image.height * heat.groupsPerBin, "y", true);
    ctx.imageSmoothingEnabled = false;
    ctx.drawImage(image, left, bbox.top, bbox.left + bbox.width - left, bottom - bbox.top);
  }
  ctx.restore();
}

/** Marks each shard's range beside the map, where it cannot be taken for load. @param {uPlot} u */
function drawShards(u) {
  const { ctx, bbox } = u;
  const pixel = uPlot.pxRatio;
  ctx.save();
  ctx.fillStyle = "#8fa3bf";
  for (const shard of labelled()) {
    const [top, bottom] = [shard.lo, shard.hi].map((group) => u.valToPos(group, "y", true));
    ctx.fillRect(bbox.left + bbox.width + 3 * pixel, top + 2 * pixel, 3 * pixel, bottom - top - 4 * pixel);
  }
  ctx.restore();
}

/** Describes the cell under the pointer, or else the busiest bin. @param {uPlot} u */
function showReadout(u) {
  const { left = -1, top = -1 } = u.cursor;
  const column = Math.ceil((u.posToVal(left, "x") - u.data[0][0]) / heat.intervalMs);
  const bin = Math.floor(u.posToVal(top, "y") / heat.groupsPerBin);
  const rate = heat.rates[column]?.[bin];
  if (left >= 0 && rate !== undefined) {
    show("heat-readout", `${time(u.data[0][column])}, ${nameOf(bin)}: ${count(rate)} keys/s`);
    return;
  }
  const totals = (heat.rates[0] ?? []).map((_, i) => sum(heat.rates.map((rates) => rates[i])));
  const most = Math.max(0, ...totals);
  const share = Math.round((100 * most) / sum(totals));
  show("heat-readout", most > 0 ? `Busiest: ${nameOf(totals.indexOf(most))}, ${share} % of the load` : "");
  u.over.classList.toggle("idle", most === 0);
}

/** @param {number} bin */
function nameOf(bin) {
  const lo = bin * heat.groupsPerBin;
  const hi = Math.min(lo + heat.groupsPerBin, heat.keyGroups);
  const shards = heat.shards.filter((s) => s.lo < hi && lo < s.hi).map((s) => s.name);
  return `key group${hi - lo > 1 ? "s" : ""} ${range(lo, hi)} in ${shards.join(", ")}`;
}
