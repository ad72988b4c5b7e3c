// Polls the node and updates the page.

import { showCharts } from "./charts.js";
import { byId, show } from "./dom.js";
import { time } from "./format.js";
import { showHealth, showSummary, showVerdict } from "./health.js";
import { showHeatMap } from "./heatmap.js";
import { showJobs } from "./jobs.js";
import { showShards } from "./shards.js";
import { showBranched, showCheckpoints, showOperations, showStates } from "./tables.js";

/** The same as PollInterval in handler.go. */
const POLL_MS = 2000;
const TIMEOUT_MS = 10_000;
const PANELS = [
  showSummary, showJobs, showShards, showCharts, showHeatMap, showStates, showBranched, showCheckpoints, showOperations,
];

let paused = false;
let updatedAt = 0;

/** @returns {Promise<Overview>} */
async function load() {
  const response = await fetch("console/overview.json", { signal: AbortSignal.timeout(TIMEOUT_MS) });
  if (!response.ok) throw new Error((await response.text()).trim());
  return response.json();
}

/** @param {Overview} overview */
function render(overview) {
  if (paused) return;
  updatedAt = Date.now();
  byId("offline").hidden = true;
  byId("cluster").hidden = !overview.cluster;
  showHealth(overview);
  if (overview.cluster) PANELS.forEach((panel) => panel(overview));
}

/** @param {Error} error */
function renderFailure(error) {
  const age = updatedAt ? ` The data below is from ${time(updatedAt)}.` : "";
  showVerdict("disconnected");
  show("offline", `No status from this node: ${error.message}. Retrying; any other node shows the same cluster.${age}`);
  byId("offline").hidden = false;
}

async function poll() {
  try {
    if (!paused && !(document.hidden && updatedAt)) await load().then(render, renderFailure);
  } finally {
    setTimeout(poll, POLL_MS);
  }
}

byId("pause").onclick = () => {
  paused = !paused;
  byId("pause").setAttribute("aria-pressed", `${paused}`);
  show("pause", paused ? "Paused" : "Pause");
};
poll();
