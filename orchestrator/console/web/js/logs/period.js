// The log view for a period: the field that chooses one, and what the nodes have found in it.

import { filter, setFilters } from "../core/address.js";
import { h, redraw } from "../core/dom.js";
import { count, dateAndTime } from "../core/format.js";
import { sleep } from "../core/waiting.js";
import { button, selectField } from "../ui/controls.js";
import { empty, gaps } from "../ui/layout.js";
import { state } from "../ui/text.js";
import { LogBuffer } from "./buffer.js";
import { LogPane } from "./pane.js";
import { searchLogs } from "./search.js";

const HOUR_MS = 3_600_000;
/** A search begins when the typing has paused for this long. */
const TYPING_MS = 300;
const RECENT = [
  ["1h", "Last hour"],
  ["24h", "Last day"],
  ["72h", "Last 3 days"],
  ["336h", "Last 14 days"],
];

/**
 * A time in the address is Unix milliseconds, or hours before now, such as `24h`.
 * @param {string} name
 */
function timeOf(name) {
  const text = filter(name);
  if (/^\d{1,4}h$/.test(text)) return Date.now() - Number.parseInt(text, 10) * HOUR_MS;
  return /^\d{1,14}$/.test(text) ? Number(text) : undefined;
}

export const hasPeriod = () => timeOf("since") !== undefined;

export function periodField() {
  const [since, until] = [timeOf("since"), timeOf("until")];
  const options = [["", "Live"], ...RECENT];
  if (since !== undefined && !RECENT.some(([value]) => value === filter("since")))
    options.push([filter("since"), `${dateAndTime(since)} – ${until ? dateAndTime(until) : "now"}`]);
  return selectField("Period", "since", options, { until: "" });
}

export const historyButton = () => button("Search the last 14 days", () => setFilters({ since: "336h", until: "" }));

/** @param {Api.LogTarget} target */
export function readPeriod(target) {
  const stopping = new AbortController();
  const { signal } = stopping;
  const wanted = { since: timeOf("since") ?? 0, until: timeOf("until"), text: filter("q") };
  const [buffer, pane] = [new LogBuffer(), new LogPane(true)];
  let isOver = false;
  sleep(wanted.text ? TYPING_MS : 0, signal).then(async () => {
    if (signal.aborted) return;
    await searchLogs(target, wanted, buffer, signal, () => buffer.drawSoon());
    isOver = true;
    redraw();
  });
  const describe = () => {
    const missing = buffer.missing();
    const none = empty(wanted.text ? "No line in this period matches the search" : "No output in this period");
    const next = String(Math.max(buffer.nextAt, wanted.since + 1));
    return [
      gaps(missing),
      pane.describe(buffer.lines, wanted.text, isOver && none),
      h(
        "div.footnote",
        isOver ? outcome(buffer) : state("Searching", "idle"),
        h("span.grow", count(buffer.lines.length, "line")),
        buffer.nextAt > 0 && button("Continue after these lines", () => setFilters({ since: next })),
      ),
    ];
  };
  return { controls: () => [], describe, stop: () => stopping.abort() };
}

/** @param {LogBuffer} buffer */
function outcome(buffer) {
  if (buffer.nextAt) return state("The period has more lines", "idle");
  return buffer.missing().length > 0 ? state("Lines may be missing", "warn") : state("Complete", "good");
}
