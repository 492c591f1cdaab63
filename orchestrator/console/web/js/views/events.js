// What has happened in the cluster, newest first and live.

import { h, redraw } from "../core/dom.js";
import { count, figure } from "../core/format.js";
import { follow } from "../data/follow.js";
import { findNode } from "../data/states.js";
import { button, searched, searchField } from "../ui/controls.js";
import { empty, heading, loading, notice } from "../ui/layout.js";
import { table } from "../ui/table.js";
import { age, hostLink, prose, serviceLink } from "../ui/text.js";

const EVENTS_MAX = 2000;

/** @param {Page} page @returns {View} */
export function open({ signal }) {
  /** @type {Api.Event[]} */
  let events = [];
  /** @type {Api.Event[] | undefined} What is shown while the list is paused. */
  let held;
  /** @type {string | undefined} */
  let after;
  let missed = 0;
  const request = () => (after ? { after } : { tail: EVENTS_MAX });
  const status = follow("Control/WatchEvents", request, signal, (batch) => {
    if (after) missed += Number(batch.missed);
    after = batch.last;
    events = [...batch.events.toReversed(), ...events].slice(0, EVENTS_MAX);
    redraw();
  });
  const toggle = () => {
    held = held ? undefined : events;
  };
  return (snapshot) => [
    heading("Events", {
      summary: `What the cluster has done, and why. This page has the newest ${figure(EVENTS_MAX)}.`,
      actions: [searchField("Search events"), button(held ? "Follow" : "Pause", toggle, held ? "start" : "pause")],
    }),
    status.error && notice(`New events are not arriving: ${status.error}`),
    missed > 0 && notice(`This list lacks ${count(missed, "event")} that the cluster no longer keeps.`),
    table({
      name: "Events",
      rows: searched(held ?? events, ({ subject, kind, message }) => [
        findNode(snapshot, subject)?.info.hostname ?? subject,
        kind,
        message,
      ]),
      key: (event) => event.number,
      columns: {
        Subject: (event) => subjectLink(snapshot, event.subject),
        Time: (event) => age(event.at_unix_ms),
        Event: (event) => h("span.mono", event.kind),
        Message: (event) => prose(event.message),
      },
      wide: ["Message"],
      none: status.isOpen ? empty("Nothing has happened yet") : loading(),
    }),
  ];
}

/** @param {Api.Snapshot} snapshot @param {string} subject */
function subjectLink(snapshot, subject) {
  const [project, service] = subject.replace(/\.\d+$/, "").split("/");
  return service ? serviceLink(snapshot, { project, service }, subject) : hostLink(snapshot, subject);
}
