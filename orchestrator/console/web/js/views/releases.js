// The releases of a project, or those that changed one service.

import { query } from "../data/query.js";
import { frame } from "../parts/frame.js";
import { releaseHistory } from "../parts/releases.js";
import { loaded } from "../ui/layout.js";

/** @param {Page} page @returns {View} */
export function open(page) {
  const history = query("Console/GetReleases", { project: page.project }, page.signal, { everyMs: 30_000 });
  return (snapshot) =>
    frame(snapshot, page, () =>
      loaded(history, ({ releases }) => releaseHistory(page.service ? narrow(releases, page.service) : releases)),
    );
}

/** @param {Api.ProjectRelease[]} releases @param {string} name */
function narrow(releases, name) {
  return releases
    .map((release) => ({ ...release, services: release.services.filter(({ service }) => service === name) }))
    .filter((release) => release.services.length > 0 || release.changes_unknown);
}
