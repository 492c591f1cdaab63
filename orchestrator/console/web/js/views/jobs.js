// The jobs of all projects, and their recent runs.

import { jobAction } from "../actions/job.js";
import { fullName } from "../core/format.js";
import { lastRun, runState, runTable, scheduleOf } from "../parts/runs.js";
import { searched, searchField } from "../ui/controls.js";
import { empty, heading, section } from "../ui/layout.js";
import { table } from "../ui/table.js";
import { age, serviceLink, state } from "../ui/text.js";

/** @returns {View} */
export function open() {
  return (snapshot) => {
    const all = snapshot.services.filter(({ job }) => job);
    const jobs = searched(all, ({ key }) => [fullName(key)]);
    return [
      heading("Jobs", {
        summary: "Containers that run on a schedule, or on request.",
        actions: searchField("Search jobs"),
      }),
      table({
        name: "Jobs",
        rows: jobs,
        key: ({ key }) => fullName(key),
        columns: {
          Job: ({ key }) => serviceLink(snapshot, key),
          "Last run": ({ job }) => runState(lastRun(job)) ?? "none yet",
          "Next run": (service) =>
            service.state === "running" ? age(service.job?.next_unix_ms) : state(service.state),
          Schedule: ({ job }) => scheduleOf(job),
          ...(jobs.some(jobAction) && { Action: jobAction }),
        },
        wide: ["Schedule"],
        none: empty("No jobs yet", "Define one under `jobs:` in a Compose file, with its schedule under `triggers:`."),
      }),
      jobs.length > 0 && section("Runs", runTable(snapshot, jobs)),
    ];
  };
}
