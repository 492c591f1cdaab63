// Draws a window of log lines. It follows the newest, and holds still while somebody scrolls back or selects text.

import { h } from "../core/dom.js";
import { dateAndTime, timeOfDay } from "../core/format.js";
import { button } from "../ui/controls.js";

/** @import { Line } from "./buffer.js" */

const WINDOW_LINES = 300;
/** While following, little more than a screenful is drawn: in a flood, every draw replaces all of it. */
const LINE_HEIGHT_MIN_PX = 16;
const MARKS_IN_LINE_MAX = 10;
const SOURCE_COLOURS = 6;
const SOURCE_WIDTH_MAX = 28;
/** This close to the end counts as the end. */
const END_SLACK_PX = 24;

export class LogPane {
  /** @type {Line[] | undefined} All lines as they were when it was paused. */
  held;
  /** @type {Line[]} */
  matches = [];
  /** @type {Line[]} */
  #lines = [];
  #search = "";
  /** How many matches come after the window. */
  #later = 0;
  /** @type {WeakMap<Line, Tag>} An unchanged description costs nothing to draw. */
  #rows = new WeakMap();
  /** @type {Map<string, number>} */
  #colours = new Map();
  /** @type {"start" | "end" | undefined} */
  #jump;
  /** @type {Line[] | undefined} The matches when it last scrolled by itself, and where it scrolled to. */
  #followed;
  #scrollTop = 0;
  /** The height of the lines at the last draw, if it was following then. */
  #followedHeight = 0;
  /** In a period: how many lines come before the window. */
  #earlier = 0;
  #isPeriod;

  /** @param {boolean} isPeriod The lines are a search's result, which is read from its start. */
  constructor(isPeriod = false) {
    this.#isPeriod = isPeriod;
  }

  toggle() {
    this.held = this.held ? undefined : this.#lines;
    if (this.held) return;
    [this.#later, this.#jump] = [0, "end"];
    getSelection()?.removeAllRanges();
  }

  /** @param {Line[]} newest @param {string} search @param {Child} none Shown if no line matches. */
  describe(newest, search, none) {
    const selection = getSelection();
    if (selection?.type === "Range" && selection.anchorNode?.parentElement?.closest(".log")) this.held ??= this.#lines;
    const pattern = new RegExp(search.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&"), "gi");
    if (this.#isPeriod) this.#hold(newest, search);
    else this.#choose(this.held ?? newest, search, pattern);
    const end = this.matches.length - this.#later;
    const size = this.held ? WINDOW_LINES : Math.ceil(innerHeight / LINE_HEIGHT_MIN_PX);
    const start = this.#isPeriod ? this.#earlier : Math.max(0, end - size);
    const shown = this.matches.slice(start, end);
    const width = Math.min(Math.max(0, ...shown.map(({ source }) => source.length)), SOURCE_WIDTH_MAX);
    return h(
      "div.card.log",
      {
        role: "log",
        "aria-label": "Log lines",
        "aria-live": "off",
        tabindex: 0,
        style: { "--source": `${width}ch` },
        onscroll: (event) => this.#noticeScroll(event.currentTarget),
        drawn: (element) => this.#scroll(element),
      },
      start > 0 && button("Show earlier lines", () => this.#turn(size)),
      shown.length > 0
        ? shown.flatMap((line, index) => [...this.#day(line, shown[index - 1]), this.#row(line, pattern)])
        : none,
      this.#later > 0 && button("Show later lines", () => this.#turn(-WINDOW_LINES)),
    );
  }

  /** @param {Line[]} lines @param {string} search @param {RegExp} pattern */
  #choose(lines, search, pattern) {
    if (lines === this.#lines && search === this.#search) return;
    if (search !== this.#search) [this.#rows, this.#later, this.#jump] = [new WeakMap(), 0, "end"];
    [this.#lines, this.#search] = [lines, search];
    this.matches = search ? lines.filter(({ text }) => text.search(pattern) >= 0) : lines;
  }

  /** @param {Line[]} lines @param {string} search */
  #hold(lines, search) {
    [this.held, this.matches, this.#search] = [lines, lines, search];
    this.#later = Math.max(0, lines.length - this.#earlier - WINDOW_LINES);
  }

  /** @param {number} back */
  #turn(back) {
    this.held ??= this.#lines;
    this.#later = Math.max(0, Math.min(this.#later + back, this.matches.length - 1));
    this.#earlier = Math.max(0, this.#earlier - back);
    this.#jump = back > 0 ? "end" : "start";
  }

  /** @param {HTMLElement} element */
  #noticeScroll({ scrollTop, scrollHeight, clientHeight }) {
    if (scrollTop < this.#scrollTop && scrollHeight - scrollTop - clientHeight > END_SLACK_PX)
      this.held ??= this.#lines;
  }

  /** @param {HTMLElement} element */
  #scroll(element) {
    // Pausing adds lines above those in view.
    if (this.held && this.#followedHeight) element.scrollTop += element.scrollHeight - this.#followedHeight;
    this.#followedHeight = this.held ? 0 : element.scrollHeight;
    const isNew = this.#followed !== this.matches;
    if (this.#jump || (!this.held && isNew)) {
      element.scrollTop = this.#jump === "start" ? 0 : element.scrollHeight;
      [this.#scrollTop, this.#followed, this.#jump] = [element.scrollTop, this.matches, undefined];
    }
  }

  /**
   * In a period, the date stands above the first line of each day.
   * @param {Line} line
   * @param {Line} [before]
   */
  #day({ id, at }, before) {
    if (!this.#isPeriod) return [];
    const day = new Date(at).toDateString();
    return before && new Date(before.at).toDateString() === day ? [] : [h("div.log-day.muted", { key: -id }, day)];
  }

  /** @param {Line} line @param {RegExp} pattern */
  #row(line, pattern) {
    const { id, at, source, text } = line;
    if (!this.#colours.has(source)) this.#colours.set(source, this.#colours.size % SOURCE_COLOURS);
    const row =
      this.#rows.get(line) ??
      h(
        "div.log-line",
        { key: id },
        h("time", { title: dateAndTime(at) }, timeOfDay(at)),
        " ",
        h("span.source.clip", { style: { "--turn": this.#colours.get(source) ?? 0 } }, source),
        " ",
        h(
          "span.message",
          line.isRemoved && h("span.flag", "removed"),
          line.isStderr && h("span.flag", "stderr"),
          this.#search ? marked(text, pattern) : text,
        ),
      );
    this.#rows.set(line, row);
    return row;
  }
}

/** @param {string} text @param {RegExp} pattern */
function marked(text, pattern) {
  /** @type {Child[]} */
  const parts = [];
  let from = 0;
  for (const match of text.matchAll(pattern)) {
    parts.push([text.slice(from, match.index), h("mark", match[0])]);
    from = match.index + match[0].length;
    if (parts.length === MARKS_IN_LINE_MAX) break;
  }
  return [parts, text.slice(from)];
}
