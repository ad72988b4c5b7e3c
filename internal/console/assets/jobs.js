// Flink jobs, and jobs with ownership.

import { badge, byId, el, show, table } from "./dom.js";
import { NONE, bytes, count, duration } from "./format.js";

/** @param {number} ms */
function ago(ms) {
  return ms ? `${duration(Math.max(1000, Math.round((Date.now() - ms) / 1000) * 1000))} ago` : NONE;
}

/** @param {Job} job */
function status({ running, throttled, refused, alerts = [] }) {
  const warnings = alerts.map((alert) => badge("warn", alert.replaceAll("-", " ")));
  if (throttled) warnings.push(badge("warn", `${count(throttled)} throttled/min`));
  if (refused) warnings.push(badge("warn", `${count(refused)} refused/min`));
  return el("div.badges", running ? badge("good", "running") : badge("absent", "stopped"), ...warnings);
}

/** @param {Job} job */
function row(job) {
  return [
    el("div", el("bdi", el("b", job.name)), el("small", job.flinkId ? `Flink ${job.flinkId}` : "with ownership")),
    el("bdi", job.keyspace),
    status(job),
    bytes(job.bytes),
    count(job.rowsPerSecond),
    ago(job.progressMs),
    ago(job.pointMs),
    ago(job.backupPointMs),
    job.flinkId ? count(job.unreferencedMarks) : NONE,
    job.overdueTimerMs >= 1000 ? duration(job.overdueTimerMs) : NONE,
  ];
}

/** @param {Overview} overview */
export function showJobs({ jobs: { rows = [], total, partial } }) {
  const headings = ["Job", "Keyspace", "Status", "Stored", "Rows/s", "Progress", "Resume point", "In a backup",
    "Unreferenced marks", "Timers late by"];
  const notes = [];
  if (partial) notes.push("Not every shard has answered, so jobs may be missing and numbers too low.");
  if (total > rows.length) notes.push(`These are ${rows.length} of ${total} jobs; keelctl job list shows all.`);
  byId("jobs").hidden = rows.length === 0 && !partial;
  show("job-table", rows.length > 0 ? table(headings, rows.map(row)) : "", ...notes.map((text) => el("p.note", text)));
}
