// The periods in which a service's requests failed. One of them shows the paths and log lines of its first minute.

import { filter, serviceAddress, setFilters, withFilters } from "../core/address.js";
import { h } from "../core/dom.js";
import { dateAndTime, duration, figure, timeOfDay } from "../core/format.js";
import { stream } from "../data/api.js";
import { keepLoading, query } from "../data/query.js";
import { may } from "../data/session.js";
import { isSameService } from "../data/states.js";
import { LogBuffer } from "../logs/buffer.js";
import { button } from "../ui/controls.js";
import { icon } from "../ui/icons.js";
import { facts, gaps, lines, loaded, section } from "../ui/layout.js";
import { command, excerpt, prose } from "../ui/text.js";

const SHOWN_FOR_MS = 14 * 86_400_000;
const INCIDENTS_MAX = 10;
const PATHS_MAX = 10;
// These are the same as in `ctl why --since`.
const LINES_MAX = 15;
const ALIKE_MAX = 3;
const LINES_READ_MAX = 2_000;
const LEAD_MS = 15_000;
const MINUTE_MS = 60_000;
const ERROR_WORDS = "(?i)error|exception|fatal|panic|fail|critical";

/** @param {Api.ServiceKey} key @param {AbortSignal} signal @returns {() => Child} */
export function serviceIncidents(key, signal) {
  const request = { project: key.project, incidents_since_unix_ms: String(Date.now() - SHOWN_FOR_MS) };
  const answer = query("Alerts/GetAlerts", request, signal, { everyMs: 60_000 });
  /** @type {ReturnType<typeof firstMinute> | undefined} */
  let minute;
  return () => {
    const own = answer.value?.incidents?.items.filter(({ service }) => isSameService(service, key)).toReversed() ?? [];
    if (own.length === 0) return undefined;
    const chosen = own.find((incident) => incident.began_unix_ms === filter("incident")) ?? own[0];
    if (minute?.began !== chosen.began_unix_ms) {
      minute?.stop();
      minute = firstMinute(chosen, signal);
    }
    const shown = own.filter((incident, index) => index < INCIDENTS_MAX || incident === chosen);
    return section(
      "Incidents",
      shown.map((incident) => card(incident, incident === chosen ? minute : undefined)),
    );
  };
}

/** @param {Api.Incident} incident @param {ReturnType<typeof firstMinute>} [minute] */
function card(incident, minute) {
  const [began, ended] = [Number(incident.began_unix_ms), Number(incident.ended_unix_ms)];
  return h(
    "div.card.problem",
    { key: incident.began_unix_ms, class: ended ? "idle" : "bad" },
    h(
      "div.problem-title",
      icon(ended ? "idle" : "bad"),
      h("h3", `${dateAndTime(began)}: requests ${ended ? `failed for ${duration(ended - began)}` : "are failing"}`),
    ),
    facts({
      Cause: prose(incident.cause),
      Paths: minute && loaded(minute.usage, failingPaths),
      Log: minute?.log && loaded(minute.log, logLines),
    }),
    h(
      "div.actions",
      !minute && button("Show its first minute", () => setFilters({ incident: incident.began_unix_ms })),
      minute?.log && h("a.button", { href: minute.logAddress }, "Read all logs of that minute"),
      command(incident.command),
    ),
  );
}

/** @param {Api.Incident} incident @param {AbortSignal} pageSignal */
function firstMinute({ service, began_unix_ms: began, ended_unix_ms: ended }, pageSignal) {
  const stopping = new AbortController();
  const signal = AbortSignal.any([pageSignal, stopping.signal]);
  const [since, until] = [0, MINUTE_MS].map((ms) => String(Number(began) - LEAD_MS + ms));
  const pace = { everyMs: Number(ended) ? 600_000 : 30_000, followsChanges: false };
  /** @param {AbortSignal} asking */
  async function read(asking) {
    const errors = await search(service, since, { until_unix_ms: until, pattern: ERROR_WORDS }, asking);
    return errors.lines.length > 0 ? errors : search(service, since, { until_unix_ms: until }, asking);
  }
  const paths = { ...service, paths: true, since_unix_ms: since, until_unix_ms: until };
  return {
    began,
    usage: query("History/GetUsage", paths, signal, pace),
    log: may("Control/Logs") ? keepLoading(read, signal, pace) : undefined,
    logAddress: withFilters(`${serviceAddress(service)}/logs`, { since, until }),
    stop: () => stopping.abort(),
  };
}

/**
 * The first lines that the nodes find.
 * @param {Api.ServiceKey} key
 * @param {string} since
 * @param {Sparse<Api.LogSearch>} wanted
 * @param {AbortSignal} signal
 */
async function search(key, since, wanted, signal) {
  const [buffer, enough] = [new LogBuffer(), new AbortController()];
  const request = { targets: [key], query: { since_unix_ms: since, batched: true }, search: wanted };
  /** @type {string[]} */
  const problems = [];
  try {
    await stream("Control/Logs", request, AbortSignal.any([signal, enough.signal]), (chunk) => {
      for (const batch of chunk.lines) buffer.addLive(batch);
      problems.push(...chunk.lines.map(({ problem }) => problem).filter(Boolean));
      buffer.flush();
      if (chunk.complete || buffer.lines.length >= LINES_READ_MAX) enough.abort();
    });
  } catch (error) {
    if (!enough.signal.aborted) throw error;
  }
  /** @type {Map<string, number>} Lines that differ only in their digits must not hide the others. */
  const seen = new Map();
  const varied = buffer.lines.filter(({ at, text }) => {
    const kind = text.replace(/\d/g, "");
    const count = (seen.get(kind) ?? 0) + 1;
    seen.set(kind, count);
    // An older node also sends later lines.
    return count <= ALIKE_MAX && at <= Number(wanted.until_unix_ms);
  });
  return { lines: varied.slice(0, LINES_MAX), problems };
}

/** @param {Awaited<ReturnType<typeof search>>} found */
const logLines = (found) => [
  excerpt(found.lines.map(({ at, source, text }) => `${timeOfDay(at)} ${source} | ${text}`)) || "No lines were found.",
  gaps(found.problems),
];

/** @param {Api.GetUsageResponse} usage */
function failingPaths({ paths, problems }) {
  const rows = paths?.rows.filter(({ counts }) => Number(counts?.errors) + Number(counts?.stalled) > 0) ?? [];
  const shown = rows.map(({ path, counts }) => [
    h("span.mono", path),
    Number(counts?.stalled) > Number(counts?.errors)
      ? ` ${figure(Number(counts?.stalled))} got no answer in time`
      : ` ${figure(Number(counts?.errors))} of ${figure(Number(counts?.requests))} failed`,
  ]);
  return [lines(shown, PATHS_MAX) || "No counts were found.", gaps(problems)];
}
