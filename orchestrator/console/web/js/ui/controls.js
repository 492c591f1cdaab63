// Buttons, and the fields that filter a view. A filter's value lives in the address.

import { filter, setFilters } from "../core/address.js";
import { h } from "../core/dom.js";
import { icon } from "./icons.js";
import { prose } from "./text.js";

/** Browsers must not remember the text, or send it to a spelling service. */
export const UNASSISTED = { autocomplete: "off", autocapitalize: "off", spellcheck: "false" };

/** @param {string} text @param {() => unknown} onclick @param {import("./icons.js").IconName} [picture] */
export const button = (text, onclick, picture) =>
  h("button.button", { type: "button", onclick }, picture && icon(picture), text);

/** @param {Child} label @param {boolean} checked @param {(isOn: boolean) => void} set */
export const checkbox = (label, checked, set) =>
  h(
    "label.check",
    h("input", { type: "checkbox", checked, onchange: (event) => set(event.currentTarget.checked) }),
    h("span", label),
  );

/**
 * @param {string} id
 * @param {string} label
 * @param {Props & {value: string, set: (text: string) => void, hint?: string}} field With `rows`, it has several lines.
 */
export function textField(id, label, { set, hint, ...given }) {
  /** @type {Props} */
  const props = {
    ...UNASSISTED,
    ...given,
    id,
    "aria-describedby": hint ? `${id}-note` : undefined,
    oninput: (event) => set(event.currentTarget.value),
  };
  return h(
    "div.field.full",
    { key: id },
    h("label", { for: id }, label),
    given.rows ? h("textarea", props) : h("input", { ...props, type: "text" }),
    hint && h("small", { id: `${id}-note` }, prose(hint)),
  );
}

/** @param {string} label */
export function searchField(label) {
  return h(
    "div.search",
    icon("search"),
    h("input", {
      type: "search",
      "aria-label": label,
      placeholder: label,
      autocapitalize: "off",
      spellcheck: "false",
      value: filter("q"),
      oninput: (event) => setFilters({ q: event.currentTarget.value }),
    }),
  );
}

/**
 * The items that have every word of the search field.
 * @template Item
 * @param {Item[]} items
 * @param {(item: Item) => string[]} textsOf
 */
export function searched(items, textsOf) {
  const words = filter("q").toLowerCase().split(" ").filter(Boolean);
  return items.filter((item) => words.every((word) => textsOf(item).some((text) => text.toLowerCase().includes(word))));
}

/**
 * @param {string} label
 * @param {string} name The filter's name in the address.
 * @param {string[][]} options Each is a value and its text.
 * @param {Record<string, string>} [others] Filters that a choice also sets.
 */
export function selectField(label, name, options, others) {
  const value = filter(name);
  const all = options.some(([known]) => known === value) ? options : [...options, [value, value]];
  const select = h(
    "select",
    { "aria-label": label, value, onchange: (event) => setFilters({ ...others, [name]: event.currentTarget.value }) },
    all.map(([key, text]) => h("option", { key, value: key }, text)),
  );
  return h("div.select", select, icon("down"));
}

/** @param {string} label @param {string} name The filter's name in the address. */
export function checkField(label, name) {
  return h(
    "label.check",
    h("input", {
      type: "checkbox",
      checked: filter(name) !== "",
      onchange: (event) => setFilters({ [name]: event.currentTarget.checked ? "1" : "" }),
    }),
    label,
  );
}
