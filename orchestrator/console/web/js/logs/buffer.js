// Keeps the newest log lines, and how far each container was read, so that a stream can resume without a gap.

import { redraw } from "../core/dom.js";
import { plain } from "../core/format.js";

export const LINES_MAX = 10_000;
const LINE_BYTES_MAX = 2000;
/** New lines are drawn together, at most this often. */
const DRAW_EVERY_MS = 200;
const NEWLINE = 10;

/** @typedef {{id: number, at: number, source: string, text: string, isStderr: boolean, isRemoved: boolean}} Line */
/** @typedef {{ns: bigint, lines: number, isInCutLine: boolean}} Mark How far stdout or stderr was read. */

const decoder = new TextDecoder();
let linesMade = 0;

export class LogBuffer {
  /** @type {Line[]} Oldest first. It is replaced, never changed. */
  lines = [];
  /** @type {Map<string, string>} Why output is missing, by slot. */
  problems = new Map();
  /** The latest harmless reason for a lack of output, such as a container that has not started yet. */
  note = "";
  /** @type {Set<string>} Which parts of a period are missing, and why. */
  gaps = new Set();
  /** After `keepFirst`: the time of the first line that had no room, or 0. */
  nextAt = 0;
  /** @type {((at: number, whole: string) => boolean) | undefined} */
  #isWanted;
  #isDue = false;
  /** @type {Line[]} */
  #arrived = [];
  /** @type {Map<string, Mark[]>} By task. */
  #marks = new Map();

  /**
   * Makes it keep the first lines that pass a test, instead of the newest.
   * @param {(at: number, whole: string) => boolean} isWanted
   */
  keepFirst(isWanted) {
    this.#isWanted = isWanted;
  }

  missing() {
    return [...this.gaps, ...[...this.problems].map(([source, problem]) => `${source}: ${problem}`)];
  }

  drawSoon() {
    if (this.#isDue) return;
    this.#isDue = true;
    setTimeout(() => {
      this.#isDue = false;
      this.flush();
      redraw();
    }, DRAW_EVERY_MS);
  }

  /** @param {number} at @param {Uint8Array} part */
  #takes(at, part) {
    if (!this.#isWanted) return true;
    if (!this.#isWanted(at, plain(decoder.decode(part)))) return false;
    if (this.lines.length + this.#arrived.length >= LINES_MAX) this.nextAt ||= at;
    return !this.nextAt;
  }

  /** @param {Api.LogLines} batch */
  addLive(batch) {
    if (batch.problem && !batch.failure) this.note = `${batch.source}: ${batch.problem}`;
    if (batch.failure) this.problems.set(batch.source, batch.problem);
    else if (!this.#isWanted) this.problems.delete(batch.source);
    const marks = this.#marks.get(batch.task) ?? [];
    this.#marks.set(batch.task, marks);
    this.#decode(batch, marks, false);
  }

  /** @param {Api.PreviousLog} log */
  addRemoved({ task, service, slot, lines }) {
    if (!lines || this.#marks.get(task)?.length) return;
    this.#decode({ ...lines, source: `${service.project}/${service.service}.${slot}` }, [], true);
  }

  /** Merges what has arrived into `lines`. */
  flush() {
    if (this.#arrived.length === 0) return;
    this.lines = this.lines
      .concat(this.#arrived.splice(0))
      .sort((one, other) => one.at - other.at)
      .slice(-LINES_MAX);
  }

  /** @returns {Sparse<Api.LogPosition>[]} */
  positions() {
    return [...this.#marks].map(([task, [stdout, stderr]]) => {
      if (!stdout) return { task };
      return {
        task,
        known: true,
        stdout_unix_ns: String(stdout.ns),
        stdout_lines: String(stdout.lines),
        stderr_unix_ns: String(stderr.ns),
        stderr_lines: String(stderr.lines),
      };
    });
  }

  /** @param {Api.LogLines} batch @param {Mark[]} marks @param {boolean} isRemoved */
  #decode(batch, marks, isRemoved) {
    const data = fromBase64(batch.data);
    const source = batch.source.slice(batch.source.indexOf("/") + 1);
    let offset = 0;
    for (const [index, length] of batch.lengths.entries()) {
      const part = data.subarray(offset, offset + length);
      offset += length;
      const [ns, isStderr] = [BigInt(batch.at_unix_ns[index]), Boolean(batch.stderr[index])];
      const mark = advance(marks, ns, isStderr);
      const at = Number(ns / 1_000_000n);
      const isCut = length > LINE_BYTES_MAX;
      // A long line comes in parts, of which only the first is shown.
      if (!mark.isInCutLine && this.#takes(at, part)) {
        const text = plain(decoder.decode(part.subarray(0, LINE_BYTES_MAX))) + (isCut ? " … (line cut)" : "");
        this.#arrived.push({ id: ++linesMade, at, source, text, isStderr, isRemoved });
      }
      mark.isInCutLine = isCut && part.at(-1) !== NEWLINE;
    }
    if (this.#arrived.length > LINES_MAX) this.flush();
  }
}

/**
 * Counts a line as `LogPosition` in the API defines it.
 * @param {Mark[]} marks
 * @param {bigint} ns
 * @param {boolean} isStderr
 */
function advance(marks, ns, isStderr) {
  while (marks.length < 2) marks.push({ ns, lines: 0, isInCutLine: false });
  const mark = marks[Number(isStderr)];
  if (ns > mark.ns) Object.assign(mark, { ns, lines: 0 });
  mark.lines++;
  return mark;
}

/** @param {string} text */
function fromBase64(text) {
  const binary = atob(text);
  const data = new Uint8Array(binary.length);
  for (let index = 0; index < binary.length; index++) data[index] = binary.charCodeAt(index);
  return data;
}
