// Reads facts that servers up to 0.4.0 give only in sentences. During an upgrade, such a leader answers this console.

/** @param {Api.Release | Api.ProjectRelease} release */
export const isRollback = (release) => Number(release.rollback_of) > 0 || release.what.includes("rolled back");

/** @param {Api.Release | Api.ProjectRelease} release */
export const isRestart = (release) => release.restart || release.what === "restarted";
