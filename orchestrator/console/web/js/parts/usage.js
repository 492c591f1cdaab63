// The charts of a service or a host: CPU and memory, and for a routed service its requests, errors, latency and paths.

import { filter, serviceAddress, withFilters } from "../core/address.js";
import { h } from "../core/dom.js";
import { bytes, count, dayAndMinute, duration, figure, latency } from "../core/format.js";
import { call } from "../data/api.js";
import { now } from "../data/cluster.js";
import { keepLoading } from "../data/query.js";
import { axisOf, columnsOf } from "../data/series.js";
import { chart, chooseMoment, chosenMoment, forgetMoment, MARK_TONES, markText } from "../ui/chart.js";
import { button, selectField } from "../ui/controls.js";
import { empty, gaps, loaded, section } from "../ui/layout.js";
import { aside } from "../ui/text.js";
import { pathOrder, pathTable } from "./paths.js";

/** @import { Axis } from "../data/series.js" */
/** @import { Series } from "../ui/chart.js" */

const REFRESH_MS = 10_000;
/** A long period is loaded again only when this part of it has passed. */
const REFRESH_SHARE = 1 / 2000;
/** A minute's counts can include the requests of the next few seconds. */
const LOGS_AFTER_MS = 10_000;
const DEFAULT_SPAN_MS = 15 * 60_000;
const HOURS_MAX = 336;
const SPANS = [
  ["", "Last 15 minutes"],
  ["1", "Last hour"],
  ["6", "Last 6 hours"],
  ["24", "Last day"],
  ["72", "Last 3 days"],
  ["168", "Last week"],
  ["336", "Last 2 weeks"],
];

const chosenSpanMs = () =>
  Math.min(Math.max(Number.parseInt(filter("hours"), 10), 0), HOURS_MAX) * 3_600_000 || DEFAULT_SPAN_MS;

/** @param {Api.ServiceKey} key @param {() => boolean} isRouted @param {AbortSignal} signal */
export function serviceUsage(key, isRouted, signal) {
  const usage = usageQuery({ ...key, chart: true }, signal, (answer) => chartsOf(answer));
  /** @type {(() => Pick<Query<Api.GetUsageResponse>, "value" | "error">) | undefined} */
  let paths;
  return () => {
    const hasTraffic = isRouted() || Number(usage().value?.total?.requests) > 0;
    if (hasTraffic) paths ??= usageQuery({ ...key, paths: true }, signal, (answer) => answer);
    const table =
      paths && loaded(paths(), (answer) => [answer.paths && pathTable(answer.paths), missing(answer.problems)]);
    return [usageSection(usage(), hasTraffic, key), table && section("Paths", h("div.stack", table), pathOrder())];
  };
}

/** @param {Api.NodeInfo} host @param {AbortSignal} signal */
export function hostUsage(host, signal) {
  const usage = usageQuery({ nodes_only: true, node: host.id, chart: true }, signal, (answer) =>
    chartsOf(answer, host),
  );
  return () => usageSection(usage(), false);
}

/**
 * Follows the chosen period, or for paths the chosen moment. An answer for an earlier choice is not shown.
 * @template Value
 * @param {Sparse<Api.GetUsageRequest>} request
 * @param {AbortSignal} pageSignal
 * @param {(answer: Api.GetUsageResponse) => Value} prepare
 */
function usageQuery(request, pageSignal, prepare) {
  const moment = () => (request.paths ? chosenMoment() : undefined);
  const choice = () => JSON.stringify(moment() ?? chosenSpanMs());
  let asked = "";
  /** @type {{choice: string, freshUntil: number, value: Value} | undefined} */
  let known;
  /** @param {AbortSignal} signal */
  async function load(signal) {
    asked = choice();
    if (known?.choice === asked && now() < known.freshUntil) return;
    const { from, to } = moment() ?? { from: Math.round(now()) - chosenSpanMs(), to: 0 };
    const period = { since_unix_ms: String(from), until_unix_ms: String(to) };
    const answer = await call("History/GetUsage", { ...request, ...period }, { signal });
    const freshUntil = answer.problems.length > 0 ? 0 : now() + (now() - from) * REFRESH_SHARE;
    known = { choice: asked, freshUntil, value: prepare(answer) };
  }
  const query = keepLoading(load, pageSignal, { everyMs: REFRESH_MS, followsChanges: false });
  return () => {
    if (asked !== choice()) query.refresh();
    return { value: known?.choice === choice() ? known.value : undefined, error: query.error };
  };
}

/** @param {string[]} problems */
const missing = (problems) => gaps(problems.map((problem) => `Measurements may be missing: ${problem}`));

/**
 * @param {Pick<Query<ReturnType<typeof chartsOf>>, "value" | "error">} usage
 * @param {boolean} hasTraffic
 * @param {Api.ServiceKey} [key]
 */
function usageSection(usage, hasTraffic, key) {
  const content = loaded(usage, ({ points, resources, traffic, axis, marks, problems, notes }) => [
    points.length > 0
      ? [
          h(
            "div.charts",
            [...resources, ...(hasTraffic ? traffic : [])].map((series) => chart(series, axis, marks)),
          ),
          marks.length > 0 && markList(marks, axis),
          momentBar(axis, key),
        ]
      : empty("No measurements for this period"),
    missing(problems),
    aside(notes[0]),
  ]);
  return section("Usage", h("div.stack.usage", content), selectField("Period", "hours", SPANS));
}

/** @param {Api.ChartMark[]} marks @param {Axis} axis */
function markList(marks, axis) {
  const legend = Object.entries(MARK_TONES).map(([kind, tone]) => {
    const times = marks.reduce((sum, mark) => sum + (mark.kind === kind ? mark.count : 0), 0);
    return times > 0 && [h("span.mark", { class: tone }), count(times, kind), " "];
  });
  const items = marks.toReversed().map((mark) => {
    const at = Number(mark.at_unix_ms);
    const time = h("button.plain", { type: "button", onclick: () => chooseMoment(at, axis) }, dayAndMinute(at));
    return h("li", time, h("span.mark", { class: MARK_TONES[mark.kind] }), markText(mark));
  });
  return h("details.marks", h("summary", legend), h("ul", { "aria-label": "Marks" }, items));
}

/** @param {Axis} axis @param {Api.ServiceKey} [key] */
function momentBar({ stepMs, columnMs }, key) {
  const moment = chosenMoment();
  if (!moment) {
    const scale = columnMs > stepMs ? `Each point is the highest ${duration(stepMs)} in its part of the period. ` : "";
    return aside(scale + (key ? "Choose a moment for its logs: click a chart, or use the arrow keys and Enter." : ""));
  }
  const period = { since: String(moment.from), until: String(moment.to + LOGS_AFTER_MS) };
  return h(
    "div.moment",
    h("strong", `${dayAndMinute(moment.from)}, for ${duration(moment.to - moment.from)}`),
    key && h("a.button", { href: withFilters(`${serviceAddress(key)}/logs`, period) }, "Show the logs of this moment"),
    button("Show the whole period", forgetMoment),
  );
}

/** @param {Api.GetUsageResponse} answer @param {Api.NodeInfo} [host] */
function chartsOf({ chart: data, series, problems, notes }, host) {
  if (!data) throw new Error("the cluster's version is too old for these charts; upgrade its servers");
  const axis = axisOf(data);
  const running = series.filter(({ service }) => host || service);
  const [resources, traffic] = [resourceCharts(data, axis, running, host), trafficCharts(data, axis)];
  return { ...data, axis, resources, traffic, problems, notes };
}

/**
 * @param {Api.Chart} data
 * @param {Axis} axis
 * @param {Api.UsageSeries[]} running
 * @param {Api.NodeInfo} [host]
 * @returns {Series[]}
 */
function resourceCharts({ points }, axis, running, host) {
  const cores = host ? Number(host.cpu_millis) / 1000 : 1;
  const limits = running.map(({ samples }) => Number(samples.at(-1)?.memory_limit_bytes));
  const limit = limits.every(Boolean) ? limits.reduce((sum, each) => sum + each, 0) : 0;
  return [
    {
      title: "CPU",
      note: `of ${count(cores, "core")}`,
      columns: columnsOf(points, axis, (point) => point.cpu_us_per_second),
      format: (microseconds) => `${figure(microseconds / 10_000 / cores)}%`,
    },
    {
      title: "Memory",
      note: limit ? `of ${bytes(limit)}` : "in all tasks",
      columns: columnsOf(points, axis, (point) => point.memory_bytes),
      format: bytes,
    },
  ];
}

/** @param {Api.Chart} data @param {Axis} axis @returns {Series[]} */
function trafficCharts({ points, total, until_unix_ms }, axis) {
  // The last step is still being counted, and would look like a loss of traffic until it has caught up.
  const [before, last] = points.slice(-2).map(({ counts }) => Number(counts?.requests ?? 0));
  const isOpen = Number(points.at(-1)?.at_unix_ms) + axis.stepMs > Number(until_unix_ms);
  const counted = isOpen && Number(last) < Number(before) ? points.slice(0, -1) : points;
  /** @param {number} inStep */
  const perMinute = (inStep) => `${figure((inStep * 60_000) / axis.stepMs)}/min`;
  return [
    {
      title: "Requests",
      note: "through the gateway",
      summary: [figure(Number(total?.requests)), "in this period"],
      columns: columnsOf(counted, axis, ({ counts }) => counts?.requests ?? 0),
      format: perMinute,
    },
    {
      title: "Errors",
      note: "with status 5xx",
      summary: [figure(Number(total?.errors)), "in this period, with status 5xx"],
      columns: columnsOf(points, axis, ({ counts }) => counts?.errors ?? 0),
      format: perMinute,
      tone: Number(total?.errors) > 0 ? "bad" : "idle",
    },
    {
      title: "Latency",
      note: "for 95% of requests",
      summary: [latency(total?.p95_us), `for 95% · median ${latency(total?.p50_us)} · 99% ${latency(total?.p99_us)}`],
      columns: columnsOf(points, axis, ({ counts }) => counts?.p95_us),
      format: latency,
    },
  ];
}
