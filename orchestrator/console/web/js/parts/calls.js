// The calls of a project's services: their boxes on the map, the ones that fail, and what the counts cannot show.

import { serviceAddress } from "../core/address.js";
import { h } from "../core/dom.js";
import { bytes, count, ctl, duration } from "../core/format.js";
import { aside, link, prose, state } from "../ui/text.js";

/** A few readings. */
const IDLE_AFTER_MS = 15_000;
const FAILURES_MAX = 8;
const UNSEEN = "Idle connections and errors inside a connection are not seen.";

/** @param {Api.Destination} destination */
function nameOf({ kind, name, port, protocol }) {
  return kind === "CALLEE_KIND_UNRESOLVED" ? name : `${name}:${port}${protocol === "PROTOCOL_UDP" ? "/udp" : ""}`;
}

/** @param {Api.CallEdge[]} edges Those to one destination. */
function noteOf(edges) {
  /** @param {(counts: Api.CallCounts) => number} part */
  const sum = (part) => edges.reduce((total, { counts }) => total + part(counts), 0);
  const idleMs = Math.min(...edges.map(({ idle_ms }) => Number(idle_ms)));
  if (edges[0].problem) return edges[0].problem.replaceAll("-", " ");
  if (idleMs > IDLE_AFTER_MS) return `idle for ${duration(idleMs)}`;
  const size = bytes(sum(({ sent_bytes, received_bytes }) => Number(sent_bytes) + Number(received_bytes)));
  const connections = sum(({ opened }) => Number(opened));
  return `${count(connections, "connection")} · ${size}`;
}

/**
 * A box for each destination. The callers that fail get one of their own, so that only their lines are red. A name
 * that does not resolve is drawn only if that is a failure.
 * @param {Api.CallEdge[]} calls
 * @param {Api.Service[]} services In the order of their rows.
 * @returns {import("./map.js").Box[]}
 */
export function callBoxes(calls, services) {
  /** @param {Api.CallEdge} edge */
  const rowOf = ({ caller }) => services.findIndex(({ key }) => key.service === caller.service);
  const drawn = calls.filter((edge) => rowOf(edge) >= 0 && (edge.problem || edge.destination.port > 0));
  const groups = Map.groupBy(drawn, ({ destination, problem }) => `${nameOf(destination)} ${problem}`);
  return [...groups].map(([id, edges]) => {
    const [{ caller, destination, problem }] = edges;
    const isSibling = destination.kind === "CALLEE_KIND_SERVICE";
    return {
      id,
      kind: isSibling || destination.kind === "CALLEE_KIND_SHARED" ? "service" : "external",
      name: nameOf(destination),
      note: noteOf(edges),
      title: `${nameOf(destination)}, called by ${edges.map((edge) => edge.caller.service).join(", ")}`,
      state: problem ? "failed" : "",
      href: isSibling ? serviceAddress({ project: caller.project, service: destination.name }) : undefined,
      links: edges.map(rowOf).sort((one, other) => one - other),
    };
  });
}

/** @param {Api.GetCallsResponse} answer */
export function failingCalls({ calls }) {
  const rows = calls
    .filter(({ problem }) => problem)
    .slice(0, FAILURES_MAX)
    .map(({ caller, destination, cause, next }) =>
      h(
        "li",
        { key: `${caller.service} ${nameOf(destination)}` },
        h("div.grow", link(serviceAddress(caller), caller.service), ": ", prose(cause), aside(next)),
        state("failed"),
      ),
    );
  return rows.length > 0 && h("ul.card.rows", { "aria-label": "Failing calls" }, rows);
}

/** @param {Api.GetCallsResponse} answer */
export function callLimits(answer) {
  const { is_counted: isCounted, period_ms: periodMs, crowded, uncounted_nodes: old, failing_nodes: failing } = answer;
  const switchOn = ctl("cluster", "settings", "--count-calls", "true");
  const sentences = [
    isCounted
      ? `The counts are for the last ${duration(Number(periodMs))}. ${UNSEEN}`
      : `Calls are not counted. An admin can run \`${switchOn}\`.`,
    ...crowded.map(({ service }) => `${service} has more destinations than are counted.`),
    ...old.map((host) => `The agent of ${host} is too old to count calls.`),
    ...failing.map((host) => `${host} cannot count calls; the log of its agent has the reason.`),
  ];
  return aside(sentences.join(" "));
}
