// Shards by node. A shard has the same position in the row of every node.

import { badge, el, show, table } from "./dom.js";
import { NONE, bytes, count, duration, range, sum, time } from "./format.js";

/** With more groups than this, a cell shows only the number. */
const MAX_WIDE_CELLS = 18;
/** Nodes answer at different instants, so a smaller lag is normal under load. */
const BEHIND_ENTRIES = 1000;

/** @param {Overview} overview */
export function showShards({ nodes = [], groups = [], replication }) {
  show("nodes", ...nodes.map((node) => nodeRow(node, groups)));
  const rows = groups.map((g) => [
    g.name,
    g.hi ? range(g.lo, g.hi) : "metadata",
    g.hi ? bytes(Math.max(0, ...g.replicas.map((r) => r.bytes))) : NONE,
    g.leader || badge("bad", "none"),
    voters(g, g.hi ? replication : g.replicas.filter((r) => r.voter).length),
    ...nodes.map((node) => describe(replicaOn(node, g))),
  ]);
  show("shards", table(["Shard", "Key groups", "Stored", "Leader", "Voters", ...nodes.map((n) => n.id)], rows));
}

/** How many replicas of a group run and vote. @param {Group} group */
export function voting(group) {
  return group.replicas.filter((r) => r.votes).length;
}

/** @param {Group} group @param {number} wanted */
function voters(group, wanted) {
  const text = `${voting(group)} of ${wanted}`;
  return voting(group) < wanted ? badge("warn", text) : text;
}

/** @param {ClusterNode} node */
function resources({ diskFree = 0, diskSize, memoryUsed, memoryLimit, certificateLeftMs: left }) {
  return [
    diskSize ? `disk ${Math.round(100 * (1 - diskFree / diskSize))} %, ${bytes(diskFree)} free` : "",
    memoryUsed ? `memory ${bytes(memoryUsed)}${memoryLimit ? ` of ${bytes(memoryLimit)}` : ""}` : "",
    left ? (left < 0 ? "certificate expired" : `certificate expires in ${duration(left)}`) : "",
  ].filter(Boolean).map((text) => el("small", text));
}

/** @param {ClusterNode} node @param {Group} group */
function replicaOn(node, group) {
  return group.replicas.find((r) => r.node === node.id);
}

/** @param {Replica} r */
function runs(r) {
  return ["leader", "follower", "candidate", "learner"].includes(r.state);
}

/** @param {Replica | undefined} r */
function describe(r) {
  if (!r) return NONE;
  return runs(r) ? `${r.state}, lag ${count(r.lag)}` : r.state;
}

/** @param {ClusterNode} node */
function nodeBadge(node) {
  if (node.unreachable) return badge("bad", "unreachable");
  if (node.notReady) return badge("warn", "not ready");
  return node.state === "member" ? badge("good", "ready") : badge("info", node.state);
}

/** @param {ClusterNode} node @param {Group[]} groups */
function nodeRow(node, groups) {
  const shards = groups.slice(1);
  const replicas = shards.flatMap((g) => replicaOn(node, g) ?? []);
  const about = el("div", el("b", node.id), " ", nodeBadge(node), el("span.note", `${node.address} ${node.zone}`));
  if (!node.unreachable) {
    const leads = shards.filter((g) => g.leader === node.id).length;
    const lag = Math.max(0, ...replicas.map((r) => r.lag));
    about.append(el("small", `leads ${leads} of ${replicas.length} · max lag ${count(lag)} · ${bytes(sum(replicas.map((r) => r.bytes)))}`));
    about.append(...resources(node));
    about.title = `version ${node.version}, up for ${duration(node.uptimeMs)}`;
  } else if (node.downMs) {
    about.append(el("small", `down since ${time(Date.now() - node.downMs)} (${duration(node.downMs)})`));
  }
  const dense = groups.length > MAX_WIDE_CELLS;
  return el("div.node", about, el(dense ? "div.replicas.dense" : "div.replicas", ...groups.map((g) => cell(g, replicaOn(node, g), dense))));
}

/** @param {Group} g @param {Replica} r */
function tone(g, r) {
  if (!runs(r) || r.damage) return "down";
  if (g.leader === r.node) return "leader";
  return !g.leader || r.lag >= BEHIND_ENTRIES || (r.voter && !r.votes) ? "behind" : "follower";
}

/** @param {Group} g @param {Replica | undefined} r @param {boolean} dense */
function cell(g, r, dense) {
  if (!r) return el("div.absent", "\u00a0");
  const number = g.hi ? g.name.slice(1) : "sys";
  const box = el(`div.${tone(g, r)}`, ...(dense ? [number] : [g.name, el("small", describe(r))]));
  box.title = `${g.name} on ${r.node}: ${describe(r)}` + (g.hi ? `\nkey groups ${range(g.lo, g.hi)}` : "");
  return box;
}
