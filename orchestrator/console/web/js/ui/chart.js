// A small chart of one series. The pointer or the arrow keys show the value at a time; a click or Enter chooses it.

import { filter, setFilters } from "../core/address.js";
import { h } from "../core/dom.js";
import { dayAndMinute, duration } from "../core/format.js";
import { columnAt } from "../data/series.js";

/** @import { Axis, Column } from "../data/series.js" */

/**
 * @typedef {object} Series
 * @property {string} title
 * @property {string} note What a value means.
 * @property {Column[]} columns
 * @property {(value: number) => string} format
 * @property {string[]} [summary] A figure for the whole period and its meaning. The default is the latest value.
 * @property {Tone} [tone]
 */

/** The share of the height that the peak reaches, in percent. */
const PEAK_HEIGHT = 84;
const PAGE_COLUMNS = 10;
/** @type {Record<string, string>} */
export const MARK_TONES = { release: "idle", restart: "warn", alert: "bad" };

/** @type {number | undefined} The column that is pointed at. All charts of a page follow it. */
let pointed;

function stopPointing() {
  pointed = undefined;
}
addEventListener("hashchange", stopPointing);

/** The moment is kept in the address. */
export function chosenMoment() {
  const [from, to] = [filter("from"), filter("to")].map((text) => (/^\d{1,13}$/.test(text) ? Number(text) : 0));
  return from > 0 && to > from ? { from, to } : undefined;
}

/** @param {number} at @param {Axis} axis */
export function chooseMoment(at, { stepMs }) {
  const from = at - (at % stepMs);
  setFilters({ from: String(from), to: String(from + stepMs), paths: "" });
}

export const forgetMoment = () => setFilters({ from: "", to: "", paths: "" });

/** @param {Api.ChartMark} mark */
export const markText = ({ text, count }) => (count > 1 ? `${text}, and ${count - 1} more` : text);

/** @param {Series} series @param {Axis} axis @param {Api.ChartMark[]} marks */
export function chart({ title, note, columns, format, summary, tone = "busy" }, axis, marks) {
  const last = columns.length - 1;
  const chosen = columnAt(axis, chosenMoment()?.from ?? 0);
  // The present minute may have no sample yet.
  const latest = columns[last].value === undefined ? last - 1 : last;
  const index = Math.min(pointed ?? latest, last);
  const { at } = columns[index];
  const value = pointed === undefined ? columns[index].last : columns[index].value;
  const peak = Math.max(...columns.map((column) => column.value ?? 0));
  const highest = columns.findIndex((column) => column.value === peak);
  /** @param {number} column */
  const x = (column) => (100 * column) / last;
  const points = columns.map((each, column) =>
    each.value === undefined ? undefined : { x: x(column), y: 100 - (PEAK_HEIGHT * each.value) / (peak || 1) },
  );
  const [point, hasData, span] = [points[index], highest >= 0, duration(axis.end - axis.start)];
  const label = hasData ? `${title} in the last ${span}, with a peak of ${format(peak)}` : `${title}: no data`;
  const reading = value === undefined ? ["–", "no data"] : [format(value), note];
  const [headline, meaning] = (pointed === undefined && hasData && summary) || reading;
  /** @param {number} column */
  const choose = (column) => chooseMoment(columns[column].at, axis);
  const placed = marks.map((mark) => ({ mark, column: columnAt(axis, Number(mark.at_unix_ms)) }));
  const events = placed.filter(({ column }) => column === index).map(({ mark }) => markText(mark));
  return h(
    "figure.card.chart",
    { class: tone },
    h("figcaption", title),
    h("p", h("strong", headline), h("small", meaning)),
    h(
      "div.plot",
      columns[chosen] && h("span.chosen", { style: { left: `${x(chosen)}%` } }),
      placed.map(({ mark: { kind }, column }) =>
        h("span.mark", { class: MARK_TONES[kind], style: { left: `${x(column)}%` } }),
      ),
      h(
        "svg",
        { viewBox: "0 0 100 100", preserveAspectRatio: "none", role: "img", "aria-label": label },
        curves(points),
      ),
      point && h("span.dot", { style: { left: `${point.x}%`, top: `${point.y}%` } }),
      h("div.slider", {
        ...slider({ index, last, highest, chosen }, choose),
        "aria-label": title,
        "aria-valuetext": [dayAndMinute(at), reading.join(" "), ...events].join("; "),
        title: events.join("\n") || undefined,
      }),
    ),
    hasData &&
      h(
        "div.axis",
        h("span", `${span} ago`),
        h("button.plain", { type: "button", onclick: () => choose(highest) }, `peak ${format(peak)}`),
        h("span", pointed === undefined ? "now" : dayAndMinute(at)),
      ),
  );
}

/**
 * @param {{index: number, last: number, highest: number, chosen: number}} columns
 * @param {(column: number) => void} choose
 * @returns {Props}
 */
function slider({ index, last, highest, chosen }, choose) {
  /** @param {number} column */
  const within = (column) => Math.min(Math.max(column, 0), last);
  /** @param {MouseEvent & {currentTarget: Element}} event */
  function under({ clientX, currentTarget }) {
    const { left, width } = currentTarget.getBoundingClientRect();
    return within(Math.round(((clientX - left) / width) * last));
  }
  return {
    role: "slider",
    tabindex: 0,
    "aria-valuemin": 0,
    "aria-valuemax": last,
    "aria-valuenow": index,
    onpointermove(event) {
      pointed = under(event);
    },
    onpointerleave: stopPointing,
    onblur: stopPointing,
    onclick: (event) => choose(under(event)),
    onkeydown(event) {
      if (event.altKey || event.ctrlKey || event.metaKey) return;
      const from = within(pointed ?? (chosen < 0 ? index : chosen));
      /** @type {Record<string, number>} */
      const moves = {
        ArrowLeft: -1,
        ArrowDown: -1,
        ArrowRight: 1,
        ArrowUp: 1,
        PageDown: -PAGE_COLUMNS,
        PageUp: PAGE_COLUMNS,
        Home: -last,
        End: last,
        p: highest - from,
      };
      if (event.key in moves) pointed = within(from + moves[event.key]);
      else if (event.key === "Enter" || event.key === " ") choose(from);
      else if (event.key === "Escape") forgetMoment();
      else return;
      event.preventDefault();
    },
  };
}

/**
 * The line and the area below it, both interrupted where nothing was measured.
 * @param {({x: number, y: number} | undefined)[]} points
 */
function curves(points) {
  let [line, area] = ["", ""];
  for (const [index, point] of points.entries()) {
    if (!point) continue;
    const place = `${point.x.toFixed(1)} ${point.y.toFixed(1)}`;
    line += points[index - 1] ? `L${place}` : `M${place}h0`;
    area += points[index - 1] ? `L${place}` : `M${point.x} 100L${place}`;
    if (!points[index + 1]) area += "V100z";
  }
  return [h("path.area", { d: area }), h("path.line", { d: line })];
}
