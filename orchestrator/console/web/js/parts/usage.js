// The charts of a service or a host: CPU and memory, and for a routed service its requests, errors and latency.

import { filter } from "../core/address.js";
import { h } from "../core/dom.js";
import { bytes, count, figure } from "../core/format.js";
import { call } from "../data/api.js";
import { now } from "../data/cluster.js";
import { keepLoading } from "../data/query.js";
import { levels, periodOf, rates } from "../data/series.js";
import { chart } from "../ui/chart.js";
import { selectField } from "../ui/controls.js";
import { empty, gaps, loaded, section } from "../ui/layout.js";
import { aside } from "../ui/text.js";

/** @typedef {Parameters<typeof chart>[0]} Chart */

const REFRESH_MS = 10_000;
const DEFAULT_SPAN_MS = 15 * 60_000;
const SPANS = [
  ["", "Last 15 minutes"],
  ["1", "Last hour"],
  ["6", "Last 6 hours"],
  ["24", "Last day"],
];
/** The bounds of `TrafficSample.within`. */
const LATENCY_BOUNDS_MS = [5, 25, 100, 300, 1200, 5000];

const chosenSpanMs = () =>
  Math.min(Math.max(Number.parseInt(filter("hours"), 10), 0), 24) * 3_600_000 || DEFAULT_SPAN_MS;

/** @param {Api.ServiceKey} key @param {() => boolean} isRouted @param {AbortSignal} signal */
export function serviceUsage(key, isRouted, signal) {
  return usageSection({ ...key, traffic: true }, signal, ({ series, traffic }, spanMs) => {
    const tasks = series.filter(({ service }) => service?.service === key.service);
    return [
      ...resourceCharts(tasks, spanMs),
      ...(isRouted() || traffic.length > 0 ? trafficCharts(traffic, spanMs) : []),
    ];
  });
}

/** @param {Api.NodeInfo} host @param {AbortSignal} signal */
export function hostUsage(host, signal) {
  return usageSection({ nodes_only: true }, signal, ({ series }, spanMs) =>
    resourceCharts(
      series.filter(({ node }) => node === host.id),
      spanMs,
      host,
    ),
  );
}

/**
 * @param {Sparse<Api.GetUsageRequest>} request
 * @param {AbortSignal} pageSignal
 * @param {(answer: Api.GetUsageResponse, spanMs: number) => Chart[]} chartsOf
 */
function usageSection(request, pageSignal, chartsOf) {
  let askedSpanMs = 0;
  /** @param {AbortSignal} signal */
  async function load(signal) {
    askedSpanMs = chosenSpanMs();
    const answer = await call("History/GetUsage", { ...request, span_ms: String(askedSpanMs), rate: true }, { signal });
    return { charts: chartsOf(answer, askedSpanMs), problems: answer.problems, notes: answer.notes };
  }
  const usage = keepLoading(load, pageSignal, { everyMs: REFRESH_MS, followsChanges: false });
  return () => {
    if (askedSpanMs !== chosenSpanMs()) usage.refresh();
    const content = loaded(usage, ({ charts, problems, notes }) => [
      charts.some(({ values }) => values.some((value) => value !== undefined))
        ? h("div.charts", charts.map(chart))
        : empty("No measurements for this period"),
      gaps(problems.map((problem) => `Measurements may be missing: ${problem}`)),
      aside(notes[0]),
    ]);
    return section("Usage", h("div.stack.usage", content), selectField("Period", "hours", SPANS));
  };
}

/** @param {Api.UsageSeries[]} series @param {number} spanMs @param {Api.NodeInfo} [host] @returns {Chart[]} */
function resourceCharts(series, spanMs, host) {
  const period = periodOf(series, spanMs, now());
  const cores = host ? Number(host.cpu_millis) / 1000 : 1;
  const limits = series
    .filter(({ running }) => running)
    .map(({ samples }) => Number(samples.at(-1)?.memory_limit_bytes));
  const limit = limits.every(Boolean) ? limits.reduce((sum, each) => sum + each, 0) : 0;
  return [
    {
      title: "CPU",
      note: `of ${count(cores, "core")}`,
      period,
      values: rates(series, period, (sample) => sample.cpu_us),
      format: (microseconds) => `${figure(microseconds / 10_000 / cores)}%`,
    },
    {
      title: "Memory",
      note: limit ? `of ${bytes(limit)}` : "in all tasks",
      period,
      values: levels(series, period, (sample) => Number(sample.memory_bytes)),
      format: bytes,
    },
  ];
}

/** @param {Api.TrafficSeries[]} series @param {number} spanMs @returns {Chart[]} */
function trafficCharts(series, spanMs) {
  const period = periodOf(series, spanMs, now());
  const requests = rates(series, period, (sample) => sample.requests);
  const errors = rates(series, period, (sample) => sample.errors);
  const durations = rates(series, period, (sample) => sample.duration_us);
  /** @param {(number | undefined)[]} values */
  const total = (values) => values.map((value) => value ?? 0).reduce((sum, value) => sum + value);
  const bound = LATENCY_BOUNDS_MS.find(
    (_, index) => total(rates(series, period, ({ within }) => within[index] ?? 0)) >= 0.95 * total(requests),
  );
  /** @param {number} rate */
  const perMinute = (rate) => figure(rate * 60);
  return [
    { title: "Requests", note: "a minute", period, values: requests, format: perMinute },
    {
      title: "Errors",
      note: "a minute, status 5xx",
      period,
      values: errors,
      format: perMinute,
      tone: total(errors) > 0 ? "bad" : "idle",
    },
    {
      title: "Latency",
      note: bound ? `mean · 95% within ${figure(bound)} ms` : "mean",
      period,
      values: requests.map((rate, step) => (rate ? (durations[step] ?? 0) / rate / 1000 : undefined)),
      format: (ms) => `${figure(ms)} ms`,
    },
  ];
}
