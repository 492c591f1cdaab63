// Asks before a long operation, and shows its progress. It has no request id, so it is never sent twice.

import { h, redraw } from "../core/dom.js";
import { ctl, messageOf } from "../core/format.js";
import { isRefusal } from "../data/api.js";
import { token } from "../data/token.js";
import { notice } from "../ui/layout.js";
import { closeDialog, openDialog, toast } from "../ui/overlay.js";
import { aside, prose } from "../ui/text.js";
import { sameInTerminal } from "./confirm.js";

const STEPS_SHOWN = 6;
const FINISHES_ALONE = "The cluster finishes this even if you close the tab.";

/** @typedef {Partial<Api.CopyProgress> & {message: string}} Progress */

/**
 * @typedef {object} Operation
 * @property {string} title
 * @property {string} verb The text of the button.
 * @property {boolean} [isDisruptive]
 * @property {() => Child} body
 * @property {() => string} command Empty while the operation cannot be started.
 * @property {(signal: AbortSignal, receive: (progress: Progress) => void) => Promise<void>} start
 * @property {string} [meanwhile] Shown while it runs, instead of the promise that the cluster finishes it alone.
 * @property {() => string[]} [warningsAfterwards]
 */

/** @typedef {{messages: Progress[], end?: {text: string, tone: Tone}}} Course */

/**
 * The server's messages begin in lower case and have no full stop, as ctl prints them.
 * @param {string} text
 */
export const sentence = (text) =>
  text.replace(/^[a-z](?=[a-z]* )/, (first) => first.toUpperCase()).replace(/[^.?]$/, "$&.");

/** @param {Operation} operation */
export function confirmOperation(operation) {
  /** @type {Course | undefined} */
  let course;

  /** @param {Event} event */
  async function submit(event) {
    event.preventDefault();
    if (course || !operation.command()) return;
    course = { messages: [] };
    course.end = await follow(operation, course.messages);
    if (closed.aborted) toast([course.end.text, ...warningsOf(operation, course)].join("\n"));
    redraw();
  }

  const closed = openDialog(operation.title, () => {
    const line = operation.command();
    const look = operation.isDisruptive ? "danger" : "primary";
    return h(
      "form",
      { onsubmit: submit },
      course ? report(operation, course) : h("fieldset", operation.body()),
      sameInTerminal(line),
      h(
        "div.actions",
        h("button.button", { type: "button", autofocus: true, onclick: closeDialog }, course ? "Close" : "Cancel"),
        !course && h("button.button", { class: look, disabled: !line }, operation.verb),
      ),
    );
  });
}

/** @param {Operation} operation @param {Progress[]} messages @returns {Promise<{text: string, tone: Tone}>} */
async function follow(operation, messages) {
  try {
    await operation.start(new AbortController().signal, (progress) => {
      messages.push(progress);
      redraw();
    });
    const last = messages.at(-1);
    if (!last?.done) throw new Error("the answer is incomplete");
    return { text: sentence(last.message), tone: "good" };
  } catch (error) {
    // The end of the session also ends the stream, but not the operation.
    if (isRefusal(error) && token()) return { text: sentence(messageOf(error)), tone: "bad" };
    const advice = "The operation may still finish. Look at Volumes and Events before you start it again.";
    return { text: `The outcome is unknown: ${messageOf(error)}. ${advice}`, tone: "warn" };
  }
}

/** @param {Operation} operation @param {Course} course */
function warningsOf({ warningsAfterwards }, { messages, end }) {
  const during = messages.filter(({ warning }) => warning).map(({ message }) => message);
  return [...during, ...((end?.tone === "good" && warningsAfterwards?.()) || [])].filter(Boolean).map(sentence);
}

/** @param {Operation} operation @param {Course} course */
function report(operation, course) {
  const { messages, end } = course;
  const steps = messages.filter(({ done, warning }) => !done && !warning).slice(-STEPS_SHOWN);
  const kept = [...new Set(messages.flatMap(({ previous }) => previous ?? []))];
  return [
    h(
      "div",
      { role: "log", "aria-label": "Progress" },
      steps.map(({ message }) => aside(sentence(message))),
    ),
    end ? notice(end.text, end.tone, "alert") : notice(operation.meanwhile ?? FINISHES_ALONE, "busy"),
    warningsOf(operation, course).map((text) => notice(text)),
    kept.map((name) => h("p", prose(`The replaced data is kept until you run \`${ctl("volume", "remove", name)}\`.`))),
  ];
}
