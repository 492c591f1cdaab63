// Asks before a change, shows the ctl command that does the same, and sends the change so that it happens at most once.

import { h, redraw } from "../core/dom.js";
import { messageOf } from "../core/format.js";
import { sleep } from "../core/waiting.js";
import { isRefusal } from "../data/api.js";
import { token } from "../data/token.js";
import { notice } from "../ui/layout.js";
import { closeDialog, openDialog, toast } from "../ui/overlay.js";
import { command } from "../ui/text.js";

const ATTEMPTS_MAX = 4;
const RESEND_FOR_MS = 15_000;
const RESEND_AFTER_MS = 1000;

const client = String(crypto.getRandomValues(new BigUint64Array(1))[0]);
let sequence = 0;

/** @returns {Api.RequestId} */
export const newRequestId = () => ({ client, sequence: String(++sequence) });

/**
 * ctl would take a name that begins with `-` for an option.
 * @param {string} name
 */
export const isOperand = (name) => /^[^-]/.test(name);

/** @param {string} line */
export const sameInTerminal = (line) =>
  line && h("div", h("small", "The same from a terminal, in this cluster's context"), command(line));

/**
 * @typedef {object} Change
 * @property {string} title
 * @property {string} verb The text of the button.
 * @property {boolean} [isDisruptive]
 * @property {() => Child} body
 * @property {() => void} [back] Returns to the dialog before this one.
 * @property {() => string} command Empty while the change cannot be sent.
 * @property {(request: Api.RequestId) => Promise<string>} send Returns what to tell the user.
 */

/**
 * @param {Change} change
 * @returns {AbortSignal} Aborted when the dialog is closed.
 */
export function confirmChange(change) {
  /** @type {Api.RequestId | undefined} Kept until the outcome is known. Meanwhile the fields cannot be edited. */
  let request;
  let isSending = false;
  let isInDoubt = false;
  let problem = "";

  /** @param {Api.RequestId} id */
  async function deliver(id) {
    const [began, sender] = [Date.now(), token()];
    for (let attempt = 1; ; attempt++) {
      try {
        return await change.send(id);
      } catch (error) {
        if (isRefusal(error)) throw error;
        isInDoubt = true;
        if (attempt === ATTEMPTS_MAX || Date.now() - began > RESEND_FOR_MS) throw error;
        await sleep(RESEND_AFTER_MS, closed);
        // Each caller has its own request ids, so another session must not resend it.
        if (closed.aborted || token() !== sender) throw error;
      }
    }
  }

  /** @param {Event} event */
  async function submit(event) {
    event.preventDefault();
    if (isSending || !change.command()) return;
    request ??= newRequestId();
    [isSending, problem] = [true, ""];
    try {
      toast(await deliver(request));
      if (!closed.aborted) closeDialog();
    } catch (error) {
      // A refusal of a resent change does not prove that the first attempt has failed.
      problem = isInDoubt
        ? `The outcome is unknown: ${messageOf(error)}. The change may have been made.`
        : `Refused: ${messageOf(error)}`;
      if (!isInDoubt) request = undefined;
      if (closed.aborted) toast(problem);
    }
    isSending = false;
    redraw();
  }

  const closed = openDialog(change.title, () => {
    const line = change.command();
    const verb = isInDoubt ? "Send again" : change.verb;
    const look = change.isDisruptive ? "danger" : "primary";
    return h(
      "form",
      { onsubmit: submit },
      h("fieldset", { disabled: request !== undefined }, change.body()),
      sameInTerminal(line),
      problem && notice(problem, isInDoubt ? "warn" : "bad", "alert"),
      problem && isInDoubt && h("small", "It is safe to send it again from here: it happens at most once."),
      h(
        "div.actions",
        change.back && !request && h("button.button", { type: "button", onclick: change.back }, "Back"),
        h("button.button", { type: "button", autofocus: true, onclick: closeDialog }, request ? "Close" : "Cancel"),
        h(
          "button.button",
          { class: look, disabled: !line, "aria-disabled": String(isSending) },
          isSending ? "Sending…" : verb,
        ),
      ),
    );
  });
  return closed;
}
