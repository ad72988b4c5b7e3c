// States, checkpoints and operations.

import { badge, bar, byId, el, show, table } from "./dom.js";
import { NONE, bytes, count, duration, time } from "./format.js";

/** Clearer names for some kinds of states. @type {Record<string, string>} */
const STATE_KINDS = { split: "operator list (split)", union: "operator list (union)", feed: "change feed" };

/** @param {Overview} overview */
export function showStates({ states = [], groups = [] }) {
  const shards = groups.length - 1;
  const rows = states.map((s) => [
    el("bdi", s.keyspace || NONE),
    el("bdi", el("b", s.name)),
    (STATE_KINDS[s.kind] ?? s.kind) + (s.function ? ` (${s.function})` : ""),
    el("div", bytes(s.bytes), s.keyspace && s.shards < shards ? el("small", `in ${s.shards} of ${shards} shards`) : ""),
    s.bufferedBytes ? bytes(s.bufferedBytes) : NONE,
    s.ttlMs ? duration(s.ttlMs) + (s.eventTime ? ", event time" : "") : NONE,
    accelerations(s),
  ]);
  const headings = ["Keyspace", "State", "Kind", "Stored", "Write buffers", "TTL", "Accelerations"];
  show("states", table(headings, rows, "No states yet. Try ", el("code", "keelctl state declare demo notes --kind value")));
}

/** @param {State} state */
function accelerations(state) {
  const badges = Object.entries(state.accelerations ?? {})
    .filter(([choice]) => !choice.endsWith("=off"))
    .map(([choice, shards]) => {
      const text = choice.replace(/=on$/, "").replace("=", ": ") + (shards < state.shards ? ` (${shards} of ${state.shards})` : "");
      return badge(choice.endsWith("=bypassed") ? "absent" : "info", text);
    });
  return badges.length > 0 ? el("div.badges", ...badges) : NONE;
}

/** @param {Overview} overview */
export function showBranched({ states = [], groups = [] }) {
  const shards = groups.length - 1;
  const rows = states.filter((s) => s.kind === "branched").map(({ keyspace, name, census }) => {
    const counted = census?.shards ?? 0;
    return [
      el("bdi", keyspace),
      el("bdi", el("b", name)),
      el("div", count(census?.marks), counted < shards ? el("small", `in ${counted} of ${shards} shards`) : ""),
      count(census?.branches),
      census?.oldestMs ? duration(Math.max(0, Date.now() - census.oldestMs)) : NONE,
      el("bdi", census?.oldestLabel || NONE),
      census ? bytes(census.garbageBytes) : NONE,
    ];
  });
  byId("branched").hidden = rows.length === 0;
  show("marks", table(["Keyspace", "State", "Marks", "Open branches", "Oldest mark", "Its label", "Garbage"], rows));
}

/** @param {Checkpoint | Operation} task */
function status({ phase, error }) {
  const tone = ["done", "completed"].includes(phase) ? "good" : "info";
  return el("div", badge(phase === "failed" ? "bad" : tone, phase), error ? el("small", error) : "");
}

/** @param {Overview} overview */
export function showCheckpoints({ checkpoints = [] }) {
  const largest = Math.max(1, ...checkpoints.map((c) => c.newBytes + c.reusedBytes));
  const rows = checkpoints.map((c) => [
    `${c.number}${c.savepoint ? " (savepoint)" : ""}`,
    status(c),
    time(c.startedMs),
    c.endedMs ? duration(Math.max(0, c.endedMs - c.startedMs)) : NONE,
    ...[c.newBytes, c.reusedBytes].map((n) => (c.phase === "completed" ? bytes(n) : NONE)),
    bar(c.newBytes / largest, c.reusedBytes / largest),
  ]);
  const headings = ["#", "Status", "Started", "Took", "New", "Reused", ""];
  show("checkpoints", table(headings, rows, "No checkpoints yet. Take one with ", el("code", "keelctl checkpoint create")));
}

/** @param {Operation} op */
function progress(op) {
  if (!op.totalBytes) return op.running ? "running" : "";
  const done = op.copiedBytes / op.totalBytes;
  return el("div", bar(done, 1 - done), el("small", `${bytes(op.copiedBytes)} of ${bytes(op.totalBytes)}`));
}

/** @param {Overview} overview */
export function showOperations({ operations = [] }) {
  const rows = operations.map((op) => [
    `${op.id}`,
    el("bdi", el("b", op.kind === "found" ? "initialize" : op.kind), ` ${op.subject}`),
    time(op.startedMs),
    status(op),
    progress(op),
  ]);
  show("operations", table(["#", "Operation", "Started", "Phase", ""], rows, "No operations."));
}
