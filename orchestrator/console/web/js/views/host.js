// One host: what is wrong with it, its charts, its disks, its tasks and what it is.

import { hostAction } from "../actions/host.js";
import { h } from "../core/dom.js";
import { bytes, count, ctl } from "../core/format.js";
import { watchTasks } from "../data/cluster.js";
import { problemsOf } from "../data/problems.js";
import { query } from "../data/query.js";
import { may } from "../data/session.js";
import { findNode, uniqueName } from "../data/states.js";
import { hostDisks } from "../parts/disks.js";
import { problemList, whyCard } from "../parts/problems.js";
import { TASKS_MAX, taskSection } from "../parts/tasks.js";
import { hostUsage } from "../parts/usage.js";
import { deadEnd, facts, heading, lines, loaded, section } from "../ui/layout.js";
import { prose, state } from "../ui/text.js";

/** @param {Page} page @returns {View} */
export function open({ host, signal }) {
  /** @type {ReturnType<typeof watch> | undefined} The calls need the node's id, which only a snapshot tells. */
  let watched;
  return (snapshot) => {
    const node = findNode(snapshot, watched?.id ?? host);
    if (!node) return deadEnd("Host not found", `\`${host}\` is not in this cluster.`);
    const { info } = node;
    watched ??= watch(info, signal);
    return [
      heading(info.hostname, {
        trail: [["#/hosts", "Hosts"]],
        badge: state(node.state),
        summary: `${capacity(info)} · ${info.os}/${info.arch}`,
        actions: hostAction(snapshot, node),
      }),
      watched.why && node.state !== "ready"
        ? loaded(watched.why, (answer) => whyCard(answer, node.state, ctl("why", "node", uniqueName(snapshot, node))))
        : problemList(problemsOf(snapshot).filter(({ id, alert }) => (alert?.subject ?? id) === info.hostname)),
      watched.usage?.(),
      watched.disks(),
      taskSection(snapshot, "host"),
      section("Details", details(node)),
    ];
  };
}

/** @param {Api.NodeInfo} info @param {AbortSignal} signal */
function watch(info, signal) {
  const { id } = info;
  watchTasks({ node: id, limit: TASKS_MAX }, signal);
  const disks = hostDisks(info, signal);
  // A host runs tasks of all projects, so a caller who is held to some may not ask about it.
  if (!may("Control/Why", "")) return { id, disks };
  return { id, disks, why: query("Control/Why", { node: id }, signal), usage: hostUsage(info, signal) };
}

/** @param {Api.Reservations} amounts */
const capacity = (amounts) => `${count(Number(amounts.cpu_millis) / 1000, "core")} · ${bytes(amounts.memory_bytes)}`;

/** @param {Api.Node} node */
function details({ info, reserved, subnet, tunnel, labels, reason }) {
  return h(
    "div.card.padded",
    facts({
      Condition: prose(reason),
      Addresses: info.addresses.join(", "),
      Subnet: subnet,
      Tunnel: tunnel,
      Reserved: reserved && capacity(reserved),
      Wherry: info.agent_version,
      Docker: info.engine_version,
      Labels: lines(
        Object.entries({ ...info.labels, ...labels }).map(([name, value]) => h("span.mono", `${name}=${value}`)),
      ),
      ID: h("span.mono", info.id),
    }),
  );
}
