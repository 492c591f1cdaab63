// Sorts the server's words for states into five tones, and finds things in a snapshot.

/** @type {Record<Tone, string>} The worst comes first. */
const STATES = {
  bad: `critical failed down host-down lost missing unavailable refused unhealthy backing-off silent timed-out`,
  warn: `warning degraded paused rolling-back rolled-back behind skipped missed abandoned unknown overridden
    interrupted rejected`,
  busy: `starting waiting updating pending preparing prepared stopping deleting draining removing locked joining begun
    building rolling-out seeding resetting`,
  good: "running ready done complete succeeded in-use given up-to-date deployed current",
  idle: `sleeping stopped drained idle inactive unmanaged cancelled superseded unchanged waits silenced
    replaced deleted`,
};
const ORDER = /** @type {Tone[]} */ (Object.keys(STATES));
const TONES = new Map(ORDER.flatMap((tone) => STATES[tone].split(/\s+/).map((state) => [state, tone])));

/**
 * A word of a newer server is never taken for good news.
 * @param {string} state
 */
export const toneOf = (state) => TONES.get(state) ?? (state ? "warn" : "idle");

/** @param {string} state */
export const isSettled = (state) => ["good", "idle"].includes(toneOf(state));

/**
 * @template {{state: string}} Thing
 * @param {Thing[]} things
 */
export const worstFirst = (things) =>
  things.toSorted((one, other) => ORDER.indexOf(toneOf(one.state)) - ORDER.indexOf(toneOf(other.state)));

/** @param {Api.ServiceKey} one @param {Api.ServiceKey} other */
export const isSameService = (one, other) => one.project === other.project && one.service === other.service;

/** @param {Api.Snapshot} snapshot @param {Api.ServiceKey} key */
export const findService = (snapshot, key) => snapshot.services.find((service) => isSameService(service.key, key));

/**
 * The long-running services: neither jobs nor their runs.
 * @param {Api.Snapshot} snapshot
 * @param {string} project Empty means all.
 */
export const servicesOf = (snapshot, project = "") =>
  snapshot.services.filter(({ key, job, one_off }) => !job && !one_off && (!project || key.project === project));

/**
 * The previews that are listed under their project. One whose project the caller cannot see stands on its own.
 * @param {Api.Snapshot} snapshot
 */
export function nestedPreviews({ projects }) {
  const names = new Set(projects.map(({ name }) => name));
  return projects.filter((project) => names.has(project.preview_of));
}

/** @param {Api.Snapshot} snapshot */
export function topProjects(snapshot) {
  const nested = new Set(nestedPreviews(snapshot));
  return snapshot.projects.filter((project) => !nested.has(project));
}

/** @param {Api.Snapshot} snapshot */
export const nodesByName = ({ nodes }) =>
  nodes.toSorted((one, other) => one.info.hostname.localeCompare(other.info.hostname));

/** @param {Api.Snapshot} snapshot @param {string} host A node's id or name. */
export const findNode = ({ nodes }, host) =>
  nodes.find(({ info }) => info.id === host) ?? nodes.find(({ info }) => info.hostname === host);

/**
 * A node's name, or its id if another node has the same name.
 * @param {Api.Snapshot} snapshot
 * @param {Api.Node} node
 */
export const uniqueName = ({ nodes }, { info }) =>
  nodes.some((other) => other.info.hostname === info.hostname && other.info.id !== info.id) ? info.id : info.hostname;
