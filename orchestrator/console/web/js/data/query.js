// Keeps the answer of a call up to date: it asks again when the cluster changes, and after some time.

import { redraw } from "../core/dom.js";
import { messageOf } from "../core/format.js";
import { sleep, whileVisible } from "../core/waiting.js";
import { call } from "./api.js";
import { clusterEvents, isOutage } from "./cluster.js";

/** The least time between two requests of one query. */
const PAUSE_MS = 400;

/** @typedef {{everyMs?: number, followsChanges?: boolean}} Pace */

/**
 * @template {Call} Name
 * @param {Name} name
 * @param {RequestOf<Name>} request
 * @param {AbortSignal} signal
 * @param {Pace} [pace]
 */
export const query = (name, request, signal, pace) =>
  keepLoading((asking) => call(name, request, { signal: asking }), signal, pace);

/**
 * @template Value
 * @param {(signal: AbortSignal) => Promise<Value>} load
 * @param {AbortSignal} signal
 * @param {Pace} pace
 * @returns {Query<Value>}
 */
export function keepLoading(load, signal, { everyMs = 5000, followsChanges = true } = {}) {
  let resting = new AbortController();
  let asking = new AbortController();
  /** @type {Query<Value>} */
  const result = { value: undefined, error: "", isCurrent: false, refresh: () => resting.abort() };
  clusterEvents.addEventListener("change", () => (followsChanges || result.error) && result.refresh(), { signal });
  // Calls that wait for a leader would take all of the browser's connections.
  clusterEvents.addEventListener("outage", () => asking.abort(), { signal });

  whileVisible(signal, async (visible) => {
    result.isCurrent = false;
    while (!visible.aborted) {
      [resting, asking] = [new AbortController(), new AbortController()];
      try {
        if (isOutage()) throw new Error("the cluster does not answer");
        result.value = await load(AbortSignal.any([visible, asking.signal]));
        result.error = "";
        result.isCurrent = true;
      } catch (error) {
        if (!visible.aborted) result.error = messageOf(error);
      }
      redraw();
      await sleep(PAUSE_MS, visible);
      await sleep(everyMs, AbortSignal.any([visible, resting.signal]));
    }
  });
  return result;
}
