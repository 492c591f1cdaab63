// The building blocks of a page: its heading, sections, lists of facts, notices and empty states.

import { h } from "../core/dom.js";
import { isOutage } from "../data/cluster.js";
import { icon } from "./icons.js";
import { command, link, prose } from "./text.js";

/**
 * @param {string} title
 * @param {{trail?: [href: string, text: string][], badge?: Child, summary?: Child, actions?: Child}} parts
 */
export function heading(title, { trail, badge, summary, actions } = {}) {
  return h(
    "div.heading",
    trail &&
      h(
        "nav.trail",
        { "aria-label": "Breadcrumb" },
        trail.map(([href, text]) => h("span", link(href, text))),
      ),
    h("div.titles", h("div.title", h("h1", title), badge), summary && h("p.muted", summary)),
    actions && h("div.actions", actions),
  );
}

/** @param {string} title @param {Child} content @param {Child} [controls] */
export const section = (title, content, controls) =>
  h("section", { "aria-label": title }, h("div.section-title", h("h2", title), controls), content);

/**
 * Names with their values. Those without a value are left out.
 * @param {Record<string, Child>} values
 */
export function facts(values) {
  const known = Object.entries(values).filter(([, value]) => (Array.isArray(value) ? value.some(Boolean) : value));
  return (
    known.length > 0 &&
    h(
      "dl.facts",
      known.map(([name, value]) => h("div", { key: name }, h("dt", name), h("dd", value))),
    )
  );
}

/**
 * One line for each of the first items, and the number of the others.
 * @param {Child[]} items
 * @returns {Child}
 */
export const lines = (items, most = 20) =>
  items.length > 0 && [
    items.slice(0, most).map((item) => h("div", item)),
    items.length > most && h("small", `and ${items.length - most} more`),
  ];

/** @param {string} text @param {Tone} tone @param {"alert" | "status"} [role] */
export const notice = (text, tone = "warn", role = undefined) =>
  h("div.notice", { class: tone, role }, icon(tone), h("p", prose(text)));

/**
 * What is missing from an answer, in the server's words.
 * @param {string[]} problems
 */
export const gaps = (problems = []) =>
  problems.length > 0 && h("div.notice.warn", icon("warn"), h("div", lines(problems.map(prose), 3)));

/** @param {string} title @param {string} [advice] @param {string} [commandLine] @param {Child} [way] */
export const empty = (title, advice, commandLine, way) =>
  h("div.empty", h("strong", title), advice && h("p.muted", prose(advice)), commandLine && command(commandLine), way);

export const loading = () => h("p.loading", "Loading…");

/** @param {string} title @param {string} why @param {Child} way */
export const deadEnd = (title, why, way = h("a.button", { href: "#/" }, "Go to the overview")) =>
  h("div.empty.dead-end", h("h1", title), h("p.muted", prose(why)), way);

/**
 * Shows a query's answer, and says so if it is missing or old. In an outage the shell says that all data is old.
 * @template Value
 * @param {Pick<Query<Value>, "value" | "error">} query
 * @param {(value: Value) => Child} show
 * @returns {Child}
 */
export function loaded({ value, error }, show) {
  if (value === undefined) return error ? notice(`This could not be loaded: ${error}`) : loading();
  return [error && !isOutage() && notice(`This is old data: ${error}`), show(value)];
}
