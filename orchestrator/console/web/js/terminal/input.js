// Takes a terminal's input: a text field at the cursor, which input methods and phone keyboards can work with, and
// buttons for the keys that phones lack.

import { h } from "../core/dom.js";
import { pasted, sequenceOf, withControl } from "./keys.js";

/** Phone keyboards report Backspace only by deleting something, so the field always holds this. */
const FILLER = "\u200b";
const EXTRA_KEYS = { Escape: "Esc", Tab: "Tab", ArrowLeft: "←", ArrowDown: "↓", ArrowUp: "↑", ArrowRight: "→" };

/** @param {import("./connection.js").TerminalConnection} connection */
export function terminalInput(connection) {
  let isComposing = false;
  let isControlHeld = false;
  let isNew = true;

  /** @param {import("./keys.js").KeyPress} event */
  function press(event) {
    const sequence = sequenceOf(event, connection.frame?.application_cursor ?? false);
    if (sequence === undefined) return;
    event.preventDefault?.();
    connection.type(sequence);
  }

  /** @param {HTMLInputElement} element */
  function take(element) {
    const text = element.value === "" ? "\x7f" : element.value.replace(FILLER, "").replaceAll("\n", "\r");
    element.value = FILLER;
    if (!text) return;
    connection.type((isControlHeld && withControl(text)) || text);
    isControlHeld = false;
  }

  /** @type {Props} */
  const field = {
    "aria-label": "Terminal input",
    "aria-describedby": "terminal-help",
    autocapitalize: "off",
    autocomplete: "off",
    autocorrect: "off",
    spellcheck: "false",
    // Safari ends a composition before the key that ended it, and marks that key only by this code.
    onkeydown: (event) => event.isComposing || event.keyCode === 229 || press(event),
    oninput: (event) => isComposing || take(event.currentTarget),
    onfocus(event) {
      event.currentTarget.value = FILLER;
    },
    oncompositionstart() {
      isComposing = true;
    },
    oncompositionend(event) {
      isComposing = false;
      take(event.currentTarget);
    },
    onpaste(event) {
      event.preventDefault();
      connection.type(
        pasted(event.clipboardData?.getData("text/plain") ?? "", connection.frame?.bracketed_paste ?? false),
      );
    },
    drawn(element) {
      if (isNew) element.focus();
      isNew = false;
    },
  };

  function toggleControl() {
    isControlHeld = !isControlHeld;
  }

  return {
    field: () => h("textarea", { ...field, class: isComposing && "composing" }),
    // The field keeps the focus, so that the phone's keyboard stays open.
    keys: () =>
      h(
        "div.keys",
        { onmousedown: (event) => event.preventDefault() },
        h("button.button", { "aria-pressed": String(isControlHeld), onclick: toggleControl }, "Ctrl"),
        Object.entries(EXTRA_KEYS).map(([key, text]) => h("button.button", { onclick: () => press({ key }) }, text)),
      ),
  };
}
