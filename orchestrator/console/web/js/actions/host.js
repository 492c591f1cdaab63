// Drains a host, after a preview of where its tasks would go, and ends a drain.

import { h } from "../core/dom.js";
import { ctl, fullName } from "../core/format.js";
import { call } from "../data/api.js";
import { query } from "../data/query.js";
import { may } from "../data/session.js";
import { uniqueName } from "../data/states.js";
import { button } from "../ui/controls.js";
import { gaps, lines, loaded } from "../ui/layout.js";
import { confirmChange } from "./confirm.js";

const MOVES_MAX = 8;

/** @param {Api.Snapshot} snapshot @param {Api.Node} node */
export function hostAction(snapshot, node) {
  if (!may("Control/DrainNode")) return undefined;
  const name = uniqueName(snapshot, node);
  return node.state === "draining" || node.state === "drained"
    ? button("Activate", () => activate(node.info.id, name), "start")
    : button("Drain", () => drain(node.info.id, name), "leave");
}

/** @param {string} node @param {string} name */
function drain(node, name) {
  const closed = confirmChange({
    title: `Drain ${name}`,
    verb: "Drain",
    isDisruptive: true,
    body: () => [
      h("p", "Its tasks move to other hosts. It gets no new ones until you activate it."),
      loaded(preview, forecast),
    ],
    command() {
      const partial = preview.value?.moves.some(({ stays }) => stays) ? ["--partial"] : [];
      return preview.value ? ctl("node", "drain", name, ...partial) : "";
    },
    send: (request) => call("Control/DrainNode", { request, node }).then(() => `Draining ${name}.`),
  });
  const preview = query("Control/DrainNode", { node, dry_run: true }, closed);
}

/** @param {Api.MovesResponse} answer */
function forecast({ moves }) {
  /** @param {Api.TaskMove} move */
  const nameOf = (move) => `${fullName(move.service)}.${move.slot}`;
  const leaving = moves
    .filter(({ stays }) => !stays)
    .map((move) => [nameOf(move), h("span.muted", move.to ? ` moves to ${move.to}` : `: ${move.note}`)]);
  return [
    moves.length === 0 && h("p", "It has no tasks."),
    leaving.length > 0 && h("div.card.padded", lines(leaving, MOVES_MAX)),
    gaps(moves.filter(({ stays }) => stays).map((move) => `${nameOf(move)} stays: ${move.note}`)),
  ];
}

/** @param {string} node @param {string} name */
function activate(node, name) {
  confirmChange({
    title: `Activate ${name}`,
    verb: "Activate",
    body: () => h("p", "The drain ends, and the host takes tasks again."),
    command: () => ctl("node", "activate", name),
    send: (request) =>
      call("Control/DrainNode", { request, node, activate: true }).then(() => `${name} takes tasks again.`),
  });
}
