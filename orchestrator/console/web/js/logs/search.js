// Has the nodes search their logs for a period, including those of removed containers.

import { messageOf } from "../core/format.js";
import { stream } from "../data/api.js";

/** @import { LogBuffer } from "./buffer.js" */

/**
 * Fills the buffer from the start of the period, until it is full. Calls `changed` whenever there is more to show.
 * @param {Api.LogTarget} target
 * @param {{since: number, until?: number, text: string}} wanted The times are in Unix milliseconds.
 * @param {LogBuffer} buffer
 * @param {AbortSignal} signal
 * @param {() => void} changed
 */
export async function searchLogs(target, { since, until, text }, buffer, signal, changed) {
  const full = new AbortController();
  const request = {
    targets: [target],
    query: { batched: true, since_unix_ms: String(since) },
    search: { until_unix_ms: until === undefined ? undefined : String(until), pattern: patternOf(text) },
  };
  // Lines that only Docker can read arrive unfiltered.
  buffer.keepFirst((at, whole) => at <= (until ?? at) && whole.toLowerCase().includes(text.toLowerCase()));
  let isSearched = false;
  try {
    await stream("Control/Logs", request, AbortSignal.any([signal, full.signal]), (chunk) => {
      isSearched ||= Boolean(chunk.search);
      for (const batch of chunk.lines) {
        if (batch.source) buffer.addLive(batch);
        else buffer.gaps.add(batch.problem);
      }
      if (buffer.nextAt) full.abort();
      changed();
    });
    if (!isSearched) buffer.gaps.add("The leading server is too old to search the logs of removed containers.");
  } catch (error) {
    if (!buffer.nextAt) buffer.gaps.add(messageOf(error));
  }
  buffer.flush();
}

/**
 * A regular expression for the text in upper or lower case. On the nodes, `(?i)` covers only ASCII.
 * @param {string} text
 */
function patternOf(text) {
  const escaped = text.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&");
  const cased = escaped.replace(/\P{ASCII}/gu, (one) => `(?:${one}|${one.toLowerCase()}|${one.toUpperCase()})`);
  return text && `(?i)${cased}`;
}
