// Has a repository inspected, asks at once for all that its commit needs, and stores the answers with the source.

import { sourceAddress } from "../core/address.js";
import { h, redraw } from "../core/dom.js";
import { messageOf } from "../core/format.js";
import { call, isRefusal } from "../data/api.js";
import { cluster } from "../data/cluster.js";
import { answeredOptions, noAnswers, variablesToStore } from "../data/needs.js";
import { questions } from "../parts/questions.js";
import { commitId, followedRef, justStored } from "../parts/sources.js";
import { button } from "../ui/controls.js";
import { notice } from "../ui/layout.js";
import { closeDialog, openDialog } from "../ui/overlay.js";
import { confirmChange, newRequestId } from "./confirm.js";
import { commandOf, formOf, settingsOf, storeSource, withOptions } from "./source-fields.js";

/** @typedef {import("./source-fields.js").Settings} Settings */
/** @typedef {{options: Api.SourceOptions, commit: string, needs: Api.SourceNeeds}} Inspection */

/** Longer than the server waits for the repository, so that its message arrives. */
const INSPECT_WITHIN_MS = 50_000;
const OLD_PASSWORDS = "A database that has data keeps its password. Enter that one in place of a generated one.";

/** @param {Settings} settings @param {AbortSignal} signal @returns {Promise<Inspection>} */
export async function inspect({ project, options: given, token, ca, allow_http }, signal) {
  const request = { project, options: given, token, ca, allow_http };
  const { options, commit, needs } = await call("Sources/InspectSource", request, {
    signal,
    withinMs: INSPECT_WITHIN_MS,
  });
  if (!options || !needs) throw new Error("the server's answer is incomplete");
  return { options, commit, needs };
}

/** @param {Api.SourceSummary} source */
export async function checkNeeds(source) {
  const settings = settingsOf(formOf(source));
  let problem = "";
  const closed = openDialog(`What ${source.project} needs`, () =>
    h(
      "div.stack",
      problem ? notice(problem, "bad", "alert") : h("p", "Reading the repository…"),
      h("div.actions", button(problem ? "Close" : "Cancel", closeDialog)),
    ),
  );
  try {
    const inspection = await inspect(settings, closed);
    if (!closed.aborted) askForNeeds(settings, inspection);
  } catch (error) {
    problem = `The repository could not be read: ${messageOf(error)}`;
  }
  redraw();
}

/** @param {Settings} settings @param {Inspection} first @param {() => void} [back] */
export function askForNeeds(settings, first, back) {
  const { project, replace } = settings;
  const answers = noAnswers();
  let inspection = first;
  /** The path of the Compose file that is being inspected. */
  let reading = "";
  let problem = "";
  /** @type {WeakMap<Api.RequestId, Api.RequestId[]>} Each call of a change that is sent again keeps its id. */
  const idsOfCalls = new WeakMap();
  const answered = () => withOptions(settings, answeredOptions(inspection.options, inspection.needs, answers));

  /** @param {Api.ComposeChoice} choice */
  async function choose({ path, directory, files }) {
    [reading, problem] = [path, ""];
    const outcome = await inspect(withOptions(settings, { ...inspection.options, directory, files }), closed).catch(
      messageOf,
    );
    if (reading !== path) return;
    if (typeof outcome === "string") problem = `\`${path}\` could not be read: ${outcome}`;
    else inspection = outcome;
    reading = "";
    redraw();
  }

  function body() {
    const { options, commit, needs } = inspection;
    const asked = questions(needs, answers);
    const exists = cluster.snapshot?.projects.some(({ name }) => name === project);
    const hasNewPasswords = answers.generates && needs.variables.some(({ generated }) => generated);
    return h(
      "div.questions",
      h(
        "p",
        { tabindex: -1, autofocus: true },
        `${followedRef(options)} of ${options.url}, at `,
        commitId(commit),
        ".",
      ),
      exists &&
        !replace &&
        notice(`The project \`${project}\` exists already. This repository will be deployed into it.`),
      exists && hasNewPasswords && notice(OLD_PASSWORDS),
      composeFile(needs.choices, reading, choose),
      problem && notice(problem, "bad", "alert"),
      reading
        ? h("p", "Reading the repository…")
        : [
            needs.problems.map((text) => notice(text, "bad")),
            asked,
            needs.problems.length === 0 && !asked.some(Boolean) && h("p", "This commit needs nothing else."),
          ],
    );
  }

  const closed = confirmChange({
    title: `What ${project} needs`,
    verb: replace ? "Save" : "Deploy",
    body,
    back,
    command: () => (reading ? "" : commandOf(answered())),
    async send(request) {
      const ids = idsOfCalls.get(request) ?? [];
      idsOfCalls.set(request, ids);
      const answer = await store(answered(), inspection.needs, answers, (index) => (ids[index] ??= newRequestId()));
      if (!closed.aborted) {
        justStored.answer = answer;
        location.hash = sourceAddress(project);
      }
      return "Stored the source.";
    },
  });
}

/** @param {Api.ComposeChoice[]} choices @param {string} reading @param {(choice: Api.ComposeChoice) => void} choose */
function composeFile(choices, reading, choose) {
  const value = reading || (choices.find((choice) => choice.is_chosen)?.path ?? "");
  /** @type {Props} */
  const props = {
    id: "compose-file",
    value,
    onchange(event) {
      const choice = choices.find(({ path }) => path === event.currentTarget.value);
      if (choice) choose(choice);
    },
  };
  const options = choices.map(({ path }) => h("option", { key: path, value: path }, path));
  return (
    choices.length > 0 &&
    h(
      "div.field.full",
      h("label", { for: "compose-file" }, "File to deploy"),
      h("select", props, !value && h("option", { value: "" }, "Choose one"), options),
    )
  );
}

/**
 * The source comes last, because storing it starts the first attempt.
 * @param {Settings} settings
 * @param {Api.SourceNeeds} needs
 * @param {import("../data/needs.js").Answers} answers
 * @param {(index: number) => Api.RequestId} idOf
 */
async function store(settings, needs, answers, idOf) {
  const { project } = settings;
  const grant = needs.permissions.map(({ name }) => name).filter((name) => answers.granted.has(name));
  /** @type {string[]} */
  const done = [];
  try {
    for (const [file, set] of variablesToStore(needs, answers)) {
      await call("Projects/ChangeVariables", { request: idOf(done.length), project, set, env_file: file });
      done.push(file ? `the variables for \`${file}\`` : "the variables");
    }
    if (grant.length > 0) {
      await call("Projects/SetPermissions", { request: idOf(done.length), project, grant });
      done.push("the permissions");
    }
    return await storeSource(settings, idOf(done.length));
  } catch (error) {
    if (error instanceof Error && isRefusal(error) && done.length > 0) {
      error.message += `. Stored before that, and kept: ${done.join(", ")}.`;
    }
    throw error;
  }
}
