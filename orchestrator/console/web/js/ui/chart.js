// A small chart of one series, with its latest value in words. Pointing at it shows the value at that time.

import { h } from "../core/dom.js";
import { duration, timeOfDay } from "../core/format.js";

/** @import { Period, Values } from "../data/series.js" */

/** The share of the height that the peak reaches, in percent. */
const PEAK_HEIGHT = 88;

/** @type {number | undefined} Where the pointer is, from 0 to 1. All charts of a page follow it. */
let pointed;

/** @type {Props} */
const POINTING = {
  onpointermove({ clientX, currentTarget }) {
    const { left, width } = currentTarget.getBoundingClientRect();
    pointed = Math.min(Math.max((clientX - left) / width, 0), 1);
  },
  onpointerleave() {
    pointed = undefined;
  },
};
addEventListener("hashchange", () => {
  pointed = undefined;
});

/**
 * @param {object} chart
 * @param {string} chart.title
 * @param {string} chart.note What the value means.
 * @param {Values} chart.values
 * @param {Period} chart.period
 * @param {(value: number) => string} chart.format
 * @param {Tone} [chart.tone]
 */
export function chart({ title, note, values, period, format, tone = "busy" }) {
  const last = values.length - 1;
  const step = Math.round((pointed ?? 1) * last);
  const value = values[step];
  const peak = Math.max(...values.map((each) => each ?? 0));
  const points = values.map((each, index) =>
    each === undefined ? undefined : { x: (100 * index) / last, y: 100 - (PEAK_HEIGHT * each) / (peak || 1) },
  );
  const point = points[step];
  const spanMs = period.end - period.start;
  const hasData = points.some(Boolean);
  const label = hasData
    ? `${title} in the last ${duration(spanMs)}, with a peak of ${format(peak)}`
    : `${title}: no data`;
  const when = pointed === undefined ? "now" : timeOfDay(period.start + (spanMs * step) / last);
  return h(
    "figure.card.chart",
    { class: tone },
    h("figcaption", title),
    h("p", h("strong", value === undefined ? "–" : format(value)), h("small", hasData ? note : "no data")),
    h(
      "div.plot",
      POINTING,
      h(
        "svg",
        { viewBox: "0 0 100 100", preserveAspectRatio: "none", role: "img", "aria-label": label },
        curves(points),
      ),
      point && h("span.dot", { style: { left: `${point.x}%`, top: `${point.y}%` } }),
    ),
    hasData && h("div.axis", h("span", `${duration(spanMs)} ago`), h("span", `peak ${format(peak)}`), h("span", when)),
  );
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
