// Small pieces of text: states, ages, links, commands, and the server's sentences.

import { hostAddress, serviceAddress } from "../core/address.js";
import { h, redraw } from "../core/dom.js";
import { dateAndTime, duration, fullName, plain, shorten } from "../core/format.js";
import { now } from "../data/cluster.js";
import { findNode, findService, toneOf, uniqueName } from "../data/states.js";
import { icon } from "./icons.js";

const SENTENCE_LENGTH_MAX = 2000;
const EXCERPT_LINES_MAX = 20;
const EXCERPT_LINE_LENGTH_MAX = 400;
const COPIED_FOR_MS = 1500;

let copied = { text: "", at: 0 };

/** @param {string} word @param {Tone} tone */
export const state = (word, tone = toneOf(word)) =>
  h("span.state", { class: tone }, icon(tone), word.replaceAll("-", " "));

/**
 * A sentence, with what is between backticks as code.
 * @param {string} text
 * @returns {Child}
 */
export const prose = (text) =>
  shorten(text, SENTENCE_LENGTH_MAX)
    .split(/`([^`]+)`/)
    .map((part, index) => (index % 2 ? h("code", part) : part));

/**
 * A second, smaller line; nothing if the text is empty.
 * @param {string | undefined} text
 */
export const aside = (text) => text && h("small", prose(text));

/**
 * How long ago a time was, or how far ahead it is; nothing if it is absent or 0.
 * @param {string | number | undefined} unixMs
 */
export function age(unixMs) {
  const at = Number(unixMs);
  if (!at) return undefined;
  const ms = now() - at;
  const words = ms <= -1000 ? `in ${duration(-ms)}` : `${duration(ms)} ago`;
  return h(
    "time",
    { datetime: new Date(at).toISOString(), title: dateAndTime(at) },
    Math.abs(ms) < 1000 ? "now" : words,
  );
}

/** @param {string} href An address within the console. @param {Child} text */
export const link = (href, text) => h("a", { href }, text);

/**
 * Only an HTTP or HTTPS URL becomes a link.
 * @param {string} url
 */
export function externalLink(url) {
  if (!/^https?:\/\/[^*]+$/i.test(url) || !URL.canParse(url)) return url;
  return h("a", { href: url, target: "_blank", rel: "noopener noreferrer" }, url, icon("external"));
}

/**
 * Only a service of the snapshot has a page. The console's own pseudo service, for one, has none.
 * @param {Api.Snapshot} snapshot
 * @param {Api.ServiceKey} key
 */
export const serviceLink = (snapshot, key, text = fullName(key)) =>
  findService(snapshot, key) ? link(serviceAddress(key), text) : text;

/** @param {Api.Snapshot} snapshot @param {string} host A node's id or name. */
export function hostLink(snapshot, host) {
  const node = findNode(snapshot, host);
  return node ? link(hostAddress(uniqueName(snapshot, node)), node.info.hostname) : host;
}

/**
 * A command line or another value, with a button that copies it.
 * @param {string} text
 */
export function command(text, what = "command") {
  const isCopied = copied.text === text && Date.now() - copied.at < COPIED_FOR_MS;
  const label = isCopied ? "Copied" : `Copy ${what}`;
  return h(
    "div.command",
    { class: what !== "command" && "value" },
    h("code", text),
    h(
      "button.button.quiet",
      { type: "button", "aria-label": label, title: label, onclick: (event) => copy(text, event.currentTarget) },
      icon(isCopied ? "check" : "copy"),
    ),
  );
}

/** @param {string} text @param {Element} button */
async function copy(text, button) {
  try {
    await navigator.clipboard.writeText(text);
    copied = { text, at: Date.now() };
    redraw();
  } catch {
    getSelection()?.selectAllChildren(button.previousElementSibling ?? button);
  }
}

/**
 * A few lines of a log or an explanation.
 * @param {string[]} lines
 */
export function excerpt(lines) {
  const shown = lines.slice(0, EXCERPT_LINES_MAX).map((line) => plain(shorten(line, EXCERPT_LINE_LENGTH_MAX)));
  if (lines.length > shown.length) shown.push(`… and ${lines.length - shown.length} more`);
  return shown.length > 0 && h("pre.excerpt", shown.join("\n"));
}
