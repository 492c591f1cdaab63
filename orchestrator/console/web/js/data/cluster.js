// Keeps the cluster's snapshot up to date, and notices when the server or its leader is lost.
//
// A stream brings changes at once, but a cut stream can look like a quiet one. So whenever it has been quiet for a
// moment, a snapshot is requested too. That also renews the ages in the server's sentences.

import { redraw } from "../core/dom.js";
import { sleep, whileVisible } from "../core/waiting.js";
import { call, stream } from "./api.js";

const QUIET_MS = 2000;
const PROBE_WITHIN_MS = 3000;
const RETRY_MS = 500;

export const cluster = {
  /** @type {Api.Snapshot | undefined} */
  snapshot: undefined,
  /** Whether the snapshot's tasks are those that the present view has asked for. */
  hasTasks: false,
  /** @type {"connecting" | "live" | "silent" | "leaderless" | "lost"} */
  connection: "connecting",
  /** When a leader last answered, by the server's clock; 0 if none has. */
  confirmedAt: 0,
};

/** Fires `change` after a new revision or a reconnection, and `outage` when answers stop. */
export const clusterEvents = new EventTarget();

/** @type {Sparse<Api.TaskFilter>} */
let tasks = { limit: 0 };
let watching = new AbortController();
let clockOffsetMs = 0;
let receivedAt = 0;

/** The server's time. Ages do not depend on the browser's clock being right. */
export const now = () => Date.now() + clockOffsetMs;

export const isOutage = () => cluster.connection !== "live" && cluster.connection !== "connecting";

/**
 * Has snapshots include these tasks until the signal is aborted. Otherwise they include none.
 * @param {Sparse<Api.TaskFilter>} wanted
 * @param {AbortSignal} [signal]
 */
export function watchTasks(wanted, signal) {
  tasks = wanted;
  cluster.hasTasks = false;
  watching.abort();
  signal?.addEventListener("abort", () => watchTasks({ limit: 0 }));
}

/** @param {AbortSignal} signal */
export function watchCluster(signal) {
  Object.assign(cluster, { snapshot: undefined, connection: "connecting", confirmedAt: 0 });
  whileVisible(signal, (visible) => {
    if (!isOutage()) cluster.connection = "connecting";
    receivedAt = performance.now();
    redraw();
    return Promise.all([keepWatching(visible), keepProbing(visible)]);
  });
}

/** @param {Api.Snapshot} snapshot @param {typeof tasks} asked */
function show(snapshot, asked) {
  clockOffsetMs = Number(snapshot.at_unix_ms) - Date.now();
  Object.assign(cluster, { snapshot, hasTasks: asked === tasks });
}

/** @param {Api.Snapshot} snapshot */
const revisionsAhead = (snapshot) => Number(snapshot.revision) - Number(cluster.snapshot?.revision ?? 0);

/** @param {Api.Snapshot} snapshot @param {typeof tasks} asked */
function accept(snapshot, asked) {
  const isNews = revisionsAhead(snapshot) !== 0 || cluster.connection !== "live";
  show(snapshot, asked);
  receivedAt = performance.now();
  Object.assign(cluster, { connection: "live", confirmedAt: now() });
  if (isNews) clusterEvents.dispatchEvent(new Event("change"));
  redraw();
}

/** @param {AbortSignal} visible */
async function keepWatching(visible) {
  while (!visible.aborted) {
    watching = new AbortController();
    const signal = AbortSignal.any([visible, watching.signal]);
    const asked = tasks;
    // Errors are left to the probe, which can tell their causes apart.
    await stream("Control/WatchSnapshot", { tasks }, signal, (snapshot) => accept(snapshot, asked)).catch(() => {});
    if (!signal.aborted) receivedAt = -QUIET_MS;
    await sleep(2 * RETRY_MS, signal);
  }
}

/** @param {AbortSignal} signal */
async function keepProbing(signal) {
  while (!signal.aborted) {
    if (performance.now() - receivedAt >= QUIET_MS) await probe(signal);
    await sleep(RETRY_MS, signal);
  }
}

/** @param {AbortSignal} signal */
async function probe(signal) {
  const [asked, began] = [tasks, performance.now()];
  const isOvertaken = () => signal.aborted || receivedAt > began;
  /** @param {boolean} stale */
  const ask = (stale) =>
    call("Control/GetSnapshot", { tasks: asked }, { signal, stale, withinMs: PROBE_WITHIN_MS }).catch(() => undefined);

  const fresh = await ask(false);
  if (isOvertaken()) return;
  if (fresh) {
    // The stream should have brought this, so it is opened again.
    if (isOutage() || revisionsAhead(fresh) > 0) watching.abort();
    accept(fresh, asked);
    return;
  }
  if (!isOutage()) cluster.connection = "silent";
  clusterEvents.dispatchEvent(new Event("outage"));
  redraw();
  const stale = await ask(true);
  if (isOvertaken()) return;
  if (stale && revisionsAhead(stale) >= 0) show(stale, asked);
  cluster.connection = stale ? "leaderless" : "lost";
  redraw();
}
