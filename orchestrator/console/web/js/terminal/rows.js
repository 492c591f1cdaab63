// Draws a row of the screen that the server has emulated.

import { h } from "../core/dom.js";

const NORMAL = ["#1c232b", "#f47b74", "#62c98a", "#e0b84f", "#6cb0f5", "#cf9bf5", "#56c7d1", "#c9d1d9"];
const BRIGHT = ["#8793a0", "#ffa39d", "#8be3ab", "#f5d680", "#9ccbff", "#e3bfff", "#8ce3ea", "#ffffff"];
const PALETTE = [...NORMAL, ...BRIGHT];
const FIRST_GREY = 232;
const TRUE_COLOUR = 0x1000000;

let rowsMade = 0;

/** @param {number | undefined} code As in `TerminalSpan`. */
function colourOf(code) {
  if (code === undefined) return undefined;
  if (code < PALETTE.length) return PALETTE[code];
  if (code >= TRUE_COLOUR) return `#${code.toString(16).slice(1)}`;
  if (code >= FIRST_GREY) return `rgb(${Array(3).fill(8 + 10 * (code - FIRST_GREY))})`;
  const cube = [36, 6, 1].map((weight) => Math.floor((code - PALETTE.length) / weight) % 6);
  return `rgb(${cube.map((level) => level && 55 + 40 * level)})`;
}

/** @param {Api.TerminalSpan} span */
function describeSpan(span) {
  const [front, back] = [colourOf(span.foreground), colourOf(span.background)];
  const style = span.inverse
    ? { color: back ?? "var(--screen)", background: front ?? "var(--screen-text)" }
    : { color: front ?? "", background: back ?? "" };
  const looks = /** @type {const} */ (["bold", "italic", "underline", "wide"]).filter((look) => span[look]);
  return h("span", { style, class: looks.join(" ") }, span.text);
}

/** @param {Api.TerminalSpan[]} spans */
export const screenRow = (spans) => h("div.row", spans.map(describeSpan));

/** @param {Api.TerminalRow} row */
export const scrolledRow = ({ spans }) => h("div.row", { key: ++rowsMade }, spans.map(describeSpan));
