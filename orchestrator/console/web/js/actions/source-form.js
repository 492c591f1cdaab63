// Asks for a repository and has it inspected, or stores a source as it is and then says what to set up at the forge.

import { sourceAddress } from "../core/address.js";
import { h, redraw } from "../core/dom.js";
import { messageOf } from "../core/format.js";
import { call } from "../data/api.js";
import { may } from "../data/session.js";
import { forgeSetUp, notesOf } from "../parts/sources.js";
import { button } from "../ui/controls.js";
import { notice } from "../ui/layout.js";
import { closeDialog, openDialog } from "../ui/overlay.js";
import { confirmChange } from "./confirm.js";
import { commandOf, fieldsOf, formOf, markProblems, settingsOf, storeSource } from "./source-fields.js";
import { askForNeeds, inspect } from "./source-needs.js";

/** @typedef {import("./source-fields.js").Form} Form */

const UNCHECKED = "The cluster builds and deploys the branch now, and after each push.";
const SSH =
  "With SSH, the source is stored first, which generates its deploy key. When the repository has that key, choose " +
  "“Check what it needs” on the source's page.";

export function addSource() {
  const form = formOf();
  if (may("Sources/InspectSource")) {
    askForRepository(form);
  } else {
    // Such a server does not look for the default branch either.
    form.texts.branch = "main";
    confirmForm(form, UNCHECKED);
  }
}

/** @param {Api.SourceSummary} source */
export const changeSource = (source) =>
  confirmForm(
    formOf(source),
    "If the host stays the same, its tokens, keys and CA certificates are kept unless you enter new ones.",
  );

/** @param {string} url */
const isSsh = (url) => /^(ssh:\/\/|[^/:]+@[^/:]+:)/.test(url);

/** @param {Form} form */
function askForRepository(form) {
  let isReading = false;
  let problem = "";

  async function read() {
    const settings = settingsOf(form);
    // Otherwise the answers would change that project's variables before the source is refused.
    const { sources } = await call("Sources/GetSources", {}, { signal: closed });
    if (sources.some(({ project }) => project === settings.project)) {
      form.problems = { project: "This project already has a source. Choose another name, or change that source." };
      document.getElementById("source-project")?.focus();
    } else if (isSsh(settings.options.url)) {
      confirmForm(form, SSH);
    } else {
      const inspection = await inspect(settings, closed);
      if (!closed.aborted) askForNeeds(settings, inspection, () => askForRepository(form));
    }
  }

  /** @param {Event} event */
  async function submit(event) {
    event.preventDefault();
    if (isReading) return;
    [isReading, problem, form.problems] = [true, "", {}];
    await read().catch((error) => {
      if (closed.aborted) return;
      markProblems(form, error);
      problem = `The repository could not be read: ${messageOf(error)}`;
    });
    isReading = false;
    redraw();
  }

  const closed = openDialog("Add a source", () =>
    h(
      "form",
      { onsubmit: submit },
      h("p", "The cluster first reads the repository, and then asks for what it needs."),
      h("fieldset", fieldsOf(form)),
      problem && notice(problem, "bad", "alert"),
      h(
        "div.actions",
        button("Cancel", closeDialog),
        problem && button("Add without checking", () => confirmForm(form, UNCHECKED)),
        h(
          "button.button.primary",
          { disabled: !commandOf(settingsOf(form)), "aria-disabled": String(isReading) },
          isReading ? "Reading…" : "Continue",
        ),
      ),
    ),
  );
}

/** @param {Form} form @param {string} introduction */
function confirmForm(form, introduction) {
  const closed = confirmChange({
    title: form.replace ? `Change the source of ${form.texts.project}` : "Add a source",
    verb: form.replace ? "Save" : "Add",
    body: () => [h("p", introduction), fieldsOf(form)],
    command: () => commandOf(settingsOf(form)),
    async send(request) {
      form.problems = {};
      const answer = await storeSource(settingsOf(form), request).catch((error) => {
        markProblems(form, error);
        throw error;
      });
      if (answer.source && !closed.aborted) showSetUp(answer.source, answer);
      return "Stored the source.";
    },
  });
}

/** @param {Api.SourceSummary} source @param {Api.PutSourceResponse} answer */
function showSetUp(source, answer) {
  const onward = { href: sourceAddress(source.project), autofocus: true, onclick: closeDialog };
  openDialog(`Set up the repository of ${source.project}`, () =>
    h(
      "div.stack",
      notesOf(answer),
      forgeSetUp(source, answer.webhook_secret),
      h("div.actions", h("a.button.primary", onward, "Go to the source")),
    ),
  );
}
