// The table of a service's or a host's tasks, and the field that chooses one of them.

import { filter, serviceAddress, withFilters } from "../core/address.js";
import { h } from "../core/dom.js";
import { count, fullName } from "../core/format.js";
import { cluster } from "../data/cluster.js";
import { may } from "../data/session.js";
import { worstFirst } from "../data/states.js";
import { selectField } from "../ui/controls.js";
import { icon } from "../ui/icons.js";
import { empty, loading, section } from "../ui/layout.js";
import { table } from "../ui/table.js";
import { age, aside, hostLink, prose, serviceLink, state } from "../ui/text.js";

/** The most tasks that a view asks for. */
export const TASKS_MAX = 200;

/** @param {Api.Snapshot} snapshot */
const inOrder = ({ tasks }) =>
  tasks.toSorted((one, other) => fullName(one.service).localeCompare(fullName(other.service)) || one.slot - other.slot);

/** @param {Api.Task} task */
const nameOf = (task) => `${task.service.service}.${task.slot}`;

/** @param {Api.Snapshot} snapshot @param {"service" | "host"} owner */
export function taskSection(snapshot, owner) {
  if (!cluster.hasTasks) return section("Tasks", loading());
  return section("Tasks", [
    table({
      name: "Tasks",
      rows: worstFirst(inOrder(snapshot)),
      key: (task) => task.id,
      columns: {
        Task: (task) => [
          owner === "host"
            ? serviceLink(snapshot, task.service, `${task.service.project}/${nameOf(task)}`)
            : nameOf(task),
          task.outdated && aside("earlier release"),
          task.moving && aside("moving"),
        ],
        State: (task) => state(task.state),
        Reason: (task) => prose(task.reason),
        ...(owner === "service" && { Host: (task) => hostLink(snapshot, task.node) }),
        Address: (task) => task.addresses.join(", "),
        Restarts: (task) => task.status?.restarts ?? 0,
        Started: (task) => age(task.status?.started_at_unix_ms),
        Open: shortcuts,
      },
      wide: ["Reason"],
      none: empty(`This ${owner} has no tasks`),
    }),
    snapshot.more_tasks > 0 &&
      aside(`${count(snapshot.more_tasks, "more task")} not shown. Unready ones come first; \`ctl ps\` lists all.`),
  ]);
}

/** @param {Api.Task} task */
function shortcuts(task) {
  /** @param {string} title @param {"event" | "terminal"} picture */
  function shortcut(title, picture) {
    const href = withFilters(`${serviceAddress(task.service)}/${title.toLowerCase()}`, { slot: String(task.slot) });
    return h("a", { href, "aria-label": `${title} of ${nameOf(task)}` }, icon(picture), title);
  }
  const isRunning = task.status?.phase === "PHASE_RUNNING" && task.state !== "lost";
  return h(
    "div.shortcuts",
    may("Control/Logs") && shortcut("Logs", "event"),
    may("Console/OpenTerminal", task.service.project) && isRunning && shortcut("Terminal", "terminal"),
  );
}

/** @param {Api.Snapshot} snapshot @param {string} unchosen The text for no particular task. */
export function slotField(snapshot, unchosen) {
  const slots = new Map(cluster.hasTasks ? inOrder(snapshot).map((task) => [String(task.slot), nameOf(task)]) : []);
  return selectField("Task", "slot", [["", unchosen], ...slots]);
}

export const chosenSlot = () => (/^\d+$/.test(filter("slot")) ? Number(filter("slot")) : undefined);
