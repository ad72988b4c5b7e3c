// The header, the problems and the headline figures.

import { byId, el, show } from "./dom.js";
import { NONE, count, duration, sum, time } from "./format.js";
import { voting } from "./shards.js";

const TONES = { healthy: "good", degraded: "warn", unavailable: "bad", "not initialized": "info", disconnected: "bad" };

/**
 * @param {keyof typeof TONES} health
 * @param {string} attention is about the jobs, which can be in trouble on a healthy cluster.
 */
export function showVerdict(health, attention = "") {
  show("health", health);
  byId("health").className = TONES[health];
  show("attention", attention);
  byId("attention").hidden = !attention;
  document.title = `Keelstate: ${health}${attention && `, ${attention}`}`;
}

/** @param {Overview} overview */
function troubledJobs({ jobs: { rows = [], total } }) {
  const n = rows.filter((job) => job.alerts?.length || job.refused).length;
  if (n <= 1) return n ? "1 job needs attention" : "";
  return `${n}${n === rows.length && total > n ? " or more" : ""} jobs need attention`;
}

/** @param {Overview} o */
export function showHealth(o) {
  showVerdict(o.health, troubledJobs(o));
  show("identity", o.cluster ? `cluster ${o.cluster} · engine ${o.engine} · seen from ${o.answeredBy}` : `node ${o.answeredBy}`);
  show("problems", ...(o.problems ?? []).map(problem));
}

/** @param {Problem} p */
function problem(p) {
  const kind = p.critical ? ".critical" : p.warning ? ".warning" : "";
  const card = el(`div.problem${kind}`, el("h3", p.title), el("p", p.cause));
  if (p.remedy) card.append(el("small", p.remedy, " ", p.command ? el("code", p.command) : ""));
  return card;
}

/** @param {Overview} overview */
export function showSummary({ nodes = [], groups = [], checkpoints = [], activity, replication }) {
  const shards = groups.slice(1);
  const now = activity.points?.at(-1);
  const seconds = activity.intervalMs / 1000;
  const checkpoint = checkpoints.find((c) => c.phase === "completed");
  const figures = {
    "Nodes ready": `${nodes.filter((n) => !n.unreachable && !n.notReady).length} of ${nodes.length}`,
    "Shards with a leader": `${shards.filter((s) => s.leader).length} of ${shards.length}`,
    "Under-replicated": `${shards.filter((s) => voting(s) < replication).length} of ${shards.length}`,
    "Keys written": now ? `${count(sum(now.writes) / seconds)}/s` : NONE,
    "Keys read": now ? `${count(sum(now.reads) / seconds)}/s` : NONE,
    "Write latency, p99": duration(now?.commit?.p99),
    "Last checkpoint": checkpoint ? time(checkpoint.endedMs) : "none",
  };
  show("summary", ...Object.entries(figures).map(([name, value]) => el("div", el("dt", name), el("dd", value))));
}
