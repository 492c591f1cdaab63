// The logs of a project, a service or a task: merged and searchable, either live or for a period.

import { filter } from "../core/address.js";
import { h } from "../core/dom.js";
import { count, figure, messageOf } from "../core/format.js";
import { call } from "../data/api.js";
import { watchTasks } from "../data/cluster.js";
import { follow } from "../data/follow.js";
import { servicesOf } from "../data/states.js";
import { LINES_MAX, LogBuffer } from "../logs/buffer.js";
import { LogPane } from "../logs/pane.js";
import { hasPeriod, historyButton, periodField, readPeriod } from "../logs/period.js";
import { frame } from "../parts/frame.js";
import { chosenSlot, slotField, TASKS_MAX } from "../parts/tasks.js";
import { button, checkField, searchField, selectField } from "../ui/controls.js";
import { empty, gaps } from "../ui/layout.js";
import { state } from "../ui/text.js";

const TAIL_LINES_MAX = 2000;

/** @param {Page} page @returns {View} */
export function open(page) {
  const { project, service, signal } = page;
  if (service) watchTasks({ service: { project, service }, limit: TASKS_MAX }, signal);
  /** @type {{controls: () => Child, describe: () => Child, stop: () => void} | undefined} */
  let reading;
  let chosen = "";
  signal.addEventListener("abort", () => reading?.stop());
  return (snapshot) =>
    frame(snapshot, page, () => {
      const services = servicesOf(snapshot, project);
      const target = { project, service: service || filter("service"), slot: service ? chosenSlot() : undefined };
      const wanted = JSON.stringify([target, (hasPeriod() ? ["since", "until", "q"] : ["removed"]).map(filter)]);
      if (!reading || wanted !== chosen) {
        reading?.stop();
        reading = hasPeriod() ? readPeriod(target) : read(target, tailOf(target, services), filter("removed") !== "");
        chosen = wanted;
      }
      const lines = reading.describe();
      const names = services.map(({ key }) => [key.service, key.service]);
      const sourceField = service
        ? slotField(snapshot, "All tasks")
        : selectField("Service", "service", [["", "All services"], ...names]);
      return h(
        "div.stack.filling",
        h("div.actions.toolbar", searchField("Search logs"), sourceField, periodField(), reading.controls()),
        lines,
      );
    });
}

/**
 * How many earlier lines of each container fit into the buffer.
 * @param {Api.LogTarget} target
 * @param {Api.Service[]} services
 */
function tailOf(target, services) {
  const chosen = services.filter(({ key }) => !target.service || key.service === target.service);
  const containers = target.slot === undefined ? chosen.reduce((sum, { replicas }) => sum + replicas, 0) : 1;
  return Math.min(Math.ceil(LINES_MAX / containers), TAIL_LINES_MAX);
}

/** @param {Api.LogTarget} target @param {number} tail @param {boolean} withRemoved */
function read(target, tail, withRemoved) {
  const stopping = new AbortController();
  const { signal } = stopping;
  const buffer = new LogBuffer();
  const query = { follow: true, batched: true, tail: String(tail) };
  const request = () => ({ targets: [target], query, positions: buffer.positions() });
  const status = follow("Control/Logs", request, signal, (chunk) => {
    for (const batch of chunk.lines) buffer.addLive(batch);
    buffer.drawSoon();
  });
  if (withRemoved) readRemoved(target, buffer, signal).then(() => buffer.drawSoon());
  const pane = new LogPane();
  const controls = () => [
    checkField("Removed containers", "removed"),
    button(pane.held ? "Follow" : "Pause", () => pane.toggle(), pane.held ? "start" : "pause"),
  ];
  return { controls, describe: () => describe(buffer, status, pane), stop: () => stopping.abort() };
}

/** @param {Api.LogTarget} target @param {LogBuffer} buffer @param {AbortSignal} signal */
async function readRemoved(target, buffer, signal) {
  try {
    const { logs, problems, cut } = await call(
      "History/GetPreviousLogs",
      { targets: [target], since_unix_ms: "1" },
      { signal },
    );
    for (const log of logs) buffer.addRemoved(log);
    if (cut) problems.push("the older ones are left out");
    if (problems.length > 0) buffer.problems.set("Removed containers", problems.join("; "));
  } catch (error) {
    buffer.problems.set("Removed containers", messageOf(error));
  }
}

/** @param {LogBuffer} buffer @param {ReturnType<typeof follow>} status @param {LogPane} pane */
function describe(buffer, status, pane) {
  const search = filter("q");
  const none = search
    ? empty("No line matches this search")
    : empty("No output yet", buffer.note || "Lines appear here as containers write them.");
  const lines = pane.describe(buffer.lines, search, status.isOpen && none);
  const total = count((pane.held ?? buffer.lines).length, "line");
  const connection = status.isOpen ? state("Following", "good") : state("Not connected", "idle");
  return [
    gaps([status.error, ...buffer.missing()].filter(Boolean)),
    lines,
    h(
      "div.footnote",
      pane.held ? state("Paused", "idle") : connection,
      h("span.grow", search ? `${figure(pane.matches.length)} of ${total}` : total),
      search !== "" && historyButton(),
    ),
  ];
}
