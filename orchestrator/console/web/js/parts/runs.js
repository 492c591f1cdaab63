// The schedules of jobs, and the table of their runs.

import { projectAddress, withFilters } from "../core/address.js";
import { h } from "../core/dom.js";
import { duration } from "../core/format.js";
import { now } from "../data/cluster.js";
import { empty, lines } from "../ui/layout.js";
import { table } from "../ui/table.js";
import { age, hostLink, prose, state } from "../ui/text.js";

/** @param {Api.Job | undefined} job */
export function scheduleOf(job) {
  const crons = job?.spec?.schedules.map(({ cron }) => [
    h("code", cron?.expression),
    " ",
    h("span.muted", cron?.timezone || "UTC"),
  ]);
  return lines(crons ?? []) || "on request";
}

/** @param {Api.Job | undefined} job */
export const lastRun = (job) => job?.runs.findLast((run) => !run.other_command);

/** @param {Api.JobRun | undefined} run */
export const runState = (run) => run && state(run.state, run.state === "running" ? "busy" : undefined);

/** @param {Api.Snapshot} snapshot @param {Api.Service[]} jobs */
export function runTable(snapshot, jobs) {
  const runs = jobs.flatMap(({ key, job }) => job?.runs.map((run) => ({ ...run, project: key.project })) ?? []);
  return table({
    name: "Runs",
    rows: runs.sort((one, other) => Number(other.created_at_unix_ms) - Number(one.created_at_unix_ms)),
    key: (run) => `${run.project}/${run.name}`,
    columns: {
      Run: (run) => [
        `${run.project}/${run.name}`,
        run.retry > 0 && h("small", `retry ${run.retry}`),
        run.other_command && h("small", "another command"),
      ],
      State: runState,
      Reason: (run) => prose(run.reason),
      Host: (run) => hostLink(snapshot, run.node),
      Created: (run) => age(run.created_at_unix_ms),
      Duration: ({ started_at_unix_ms: start, finished_at_unix_ms: end }) =>
        start && duration(Number(end ?? now()) - Number(start)),
      Open({ project, name, node }) {
        const href = withFilters(`${projectAddress(project)}/logs`, { service: name, removed: "1" });
        return node && h("div.shortcuts", h("a", { href, "aria-label": `Logs of ${name}` }, "Logs"));
      },
    },
    wide: ["Reason"],
    none: empty("No runs yet", "`ctl run JOB` starts one now."),
    pageFilter: "runs",
  });
}
