// A project's summary: its problems, the updates under way, its previews, its map, its usage and its latest releases.

import { sourceAddress } from "../core/address.js";
import { h } from "../core/dom.js";
import { gateway, problemsOf } from "../data/problems.js";
import { query } from "../data/query.js";
import { servicesOf, worstFirst } from "../data/states.js";
import { callLimits, failingCalls } from "../parts/calls.js";
import { projectUsage } from "../parts/disks.js";
import { projectFrame } from "../parts/frame.js";
import { projectMap } from "../parts/map.js";
import { previewsOf } from "../parts/previews.js";
import { problemList } from "../parts/problems.js";
import { recentReleases } from "../parts/releases.js";
import { hasUpdate, rolloutCard } from "../parts/rollout.js";
import { followedRef } from "../parts/sources.js";
import { loaded, section } from "../ui/layout.js";
import { aside, link, state } from "../ui/text.js";

const UPDATES_MAX = 6;
const RELEASES_MAX = 3;

/** @param {Page} page @returns {View} */
export function open(page) {
  const { project, signal } = page;
  const releases = query("Console/GetReleases", { project, limit: RELEASES_MAX }, signal, { everyMs: 30_000 });
  const sources = query("Sources/GetSources", { project }, signal, { everyMs: 30_000 });
  const previews = query("Previews/GetPreviews", { project }, signal, { everyMs: 30_000 });
  const calls = query("History/GetCalls", { project }, signal, { everyMs: 3000 });
  const usage = projectUsage(project, signal);
  return (snapshot) =>
    projectFrame(snapshot, page, () => {
      const updates = worstFirst(servicesOf(snapshot, project).filter(hasUpdate));
      const more = updates.length - UPDATES_MAX;
      const problems = problemsOf(snapshot).filter(
        (problem) =>
          problem.project === project || problem.alert?.affected.some((line) => line.startsWith(`${project}/`)),
      );
      return [
        problemList(problems.filter((problem) => problem.state !== "updating")),
        updates.length > 0 &&
          section("Updates", [updates.slice(0, UPDATES_MAX).map(rolloutCard), more > 0 && aside(`and ${more} more`)]),
        sources.value?.sources.map(sourceSection),
        previews.value && previewsOf(project, previews.value),
        section("Map", [
          loaded(gateway, () => undefined),
          calls.value && failingCalls(calls.value),
          projectMap(snapshot, project, gateway.value?.routes ?? [], calls.value?.calls ?? []),
          loaded(calls, callLimits),
        ]),
        usage(),
        section("Recent releases", loaded(releases, recentReleases)),
      ];
    });
}

/** @param {Api.SourceSummary} source */
function sourceSection({ project, options, cause, state: word }) {
  const what = h(
    "div.grow",
    link(sourceAddress(project), options && `${followedRef(options)} of ${options.url}`),
    aside(cause),
  );
  return section("Source", h("ul.card.rows", h("li", what, state(word))), link(sourceAddress(project), "Host names"));
}
