// Keeps a stream open while the tab is visible, and opens it again after it was cut.

import { redraw } from "../core/dom.js";
import { messageOf } from "../core/format.js";
import { sleep, whileVisible } from "../core/waiting.js";
import { isRefusal, stream } from "./api.js";
import { clusterEvents } from "./cluster.js";

const RETRY_MS = 1000;
const RETRY_REFUSED_MS = 15_000;

/**
 * @template {Call} Name
 * @param {Name} name
 * @param {() => RequestOf<Name>} request Called for each attempt, so that it can say where to resume.
 * @param {AbortSignal} signal
 * @param {(message: ResponseOf<Name>) => void} receive
 */
export function follow(name, request, signal, receive) {
  const status = { isOpen: false, error: "" };
  const opened = () => {
    Object.assign(status, { isOpen: true, error: "" });
    redraw();
  };
  let attempt = new AbortController();
  clusterEvents.addEventListener("outage", () => attempt.abort(), { signal });
  whileVisible(signal, async (visible) => {
    while (!visible.aborted) {
      attempt = new AbortController();
      const either = AbortSignal.any([visible, attempt.signal]);
      const error = await stream(name, request(), either, receive, opened).catch((cause) => cause);
      Object.assign(status, { isOpen: false, error: error && !visible.aborted ? messageOf(error) : "" });
      redraw();
      await sleep(isRefusal(error) ? RETRY_REFUSED_MS : RETRY_MS, visible);
    }
  });
  return status;
}
