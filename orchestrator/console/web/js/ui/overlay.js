// What lies above the page: one modal dialog, and one short message.

import { h, redraw } from "../core/dom.js";
import { prose } from "./text.js";

const TOAST_FOR_MS = 8000;

/** @type {{key: number, title: string, content: () => Child, closed: AbortController} | undefined} */
let dialog;
let dialogsOpened = 0;
let message = { text: "", until: 0 };

/**
 * @param {string} title
 * @param {() => Child} content
 * @returns {AbortSignal} Aborted when the dialog is closed.
 */
export function openDialog(title, content) {
  closeDialog();
  dialog = { key: ++dialogsOpened, title, content, closed: new AbortController() };
  return dialog.closed.signal;
}

export function closeDialog() {
  // Unlike removing the element, this returns the focus to the button that opened it.
  document.querySelector("dialog")?.close();
  dialog?.closed.abort();
  dialog = undefined;
  redraw();
}

/** @param {string} text */
export function toast(text) {
  message = { text, until: Date.now() + Math.min(text.split("\n").length, 3) * TOAST_FOR_MS };
  redraw();
}

/** @param {HTMLElement} element */
function showModal(element) {
  if (element instanceof HTMLDialogElement && !element.open) element.showModal();
}

export function overlays() {
  return [
    dialog &&
      h(
        "dialog",
        { key: dialog.key, "aria-labelledby": "dialog-title", drawn: showModal, oncancel: closeDialog },
        h("h2", { id: "dialog-title" }, dialog.title),
        dialog.content(),
      ),
    h("div.toasts", { role: "status" }, Date.now() < message.until && h("p", prose(message.text))),
  ];
}
