// Sets and removes a project's stored variables and secrets. A sealed value never appears in the command that is shown.

import { h } from "../core/dom.js";
import { ctl } from "../core/format.js";
import { call } from "../data/api.js";
import { UNASSISTED } from "../ui/controls.js";
import { notice } from "../ui/layout.js";
import { prose } from "../ui/text.js";
import { confirmChange, isOperand } from "./confirm.js";

const EFFECT = "The change takes effect at the next `ctl apply`, or the next deploy from Git.";

/** @param {{name: string, value: string}} entry @param {boolean} isNew */
function fields(entry, isNew) {
  /** @param {"name" | "value"} key @returns {Props} */
  const bound = (key) => ({
    ...UNASSISTED,
    value: entry[key],
    autofocus: true,
    oninput(event) {
      entry[key] = event.currentTarget.value;
    },
  });
  return [
    isNew && h("label.field.full", "Name", h("input", { ...bound("name"), type: "text", required: true })),
    h("label.field.full", "Value", h("textarea", { ...bound("value"), rows: 3 })),
  ];
}

/**
 * Services with an `env_file` get a new variable only if it is stored for that file.
 * @param {Record<string, Api.StoredVariable>} stored
 * @param {{env_file: string}} target
 */
function envFileField(stored, target) {
  const files = [...new Set(Object.values(stored).flatMap((variable) => variable.env_files))];
  const options = ["", ...files].map((value) => h("option", { value }, value || "None"));
  /** @type {Props} */
  const props = {
    onchange(event) {
      target.env_file = event.currentTarget.value;
    },
  };
  return files.length > 0 && h("label.field.full", "Also for services with this env_file", h("select", props, options));
}

/** @param {Api.ChangeResponse} answer @param {string} done */
const outcome = ({ changed }, done) => (changed ? `${done} ${EFFECT}` : "Nothing had to change.");

/** @param {string} project @param {Record<string, Api.StoredVariable>} stored @param {string} [name] */
export function setVariable(project, stored, name = "") {
  const entry = { name, value: stored[name]?.value ?? "", plain: stored[name]?.sealed === false };
  const target = { env_file: "" };
  // As in ctl. A pasted password often ends with a newline, which nobody could see later.
  const value = () => (entry.plain ? entry.value : entry.value.replace(/\n$/, ""));
  const onchange = () => {
    entry.plain = !entry.plain;
  };
  confirmChange({
    title: name ? `Change ${name} in ${project}` : `Set a variable in ${project}`,
    verb: "Save",
    body: () => [
      fields(entry, !name),
      !name && envFileField(stored, target),
      h("label.check", h("input", { type: "checkbox", checked: entry.plain, onchange }), "Plain: it is not a secret"),
      h("p", prose(entry.plain ? EFFECT : `The value is sealed, and is not shown again. ${EFFECT}`)),
      Object.keys(stored).length === 0 &&
        notice("Once a project stores a variable, `ctl apply` ignores its `.env` file, unless Git tracks that file."),
    ],
    command() {
      if (!isOperand(entry.name) || !(entry.plain || value())) return "";
      const options = target.env_file ? [`--for=${target.env_file}`] : [];
      const variable = entry.plain ? ["--plain", `${entry.name}=${entry.value}`] : [entry.name];
      return ctl("env", "set", "-p", project, ...options, ...variable);
    },
    async send(request) {
      const set = [{ ...entry, value: value() }];
      const answer = await call("Projects/ChangeVariables", { request, project, set, ...target });
      return outcome(answer, `Stored ${entry.name}.`);
    },
  });
}

/** @param {string} project @param {string} name @param {boolean} isLast */
export function removeVariable(project, name, isLast) {
  confirmChange({
    title: `Remove ${name} from ${project}`,
    verb: "Remove",
    isDisruptive: true,
    body: () => [h("p", prose(EFFECT)), isLast && notice("Without stored variables, `.env` is read again.")],
    command: () => ctl("env", "unset", "-p", project, name),
    send: async (request) =>
      outcome(await call("Projects/ChangeVariables", { request, project, unset: [name] }), `Removed ${name}.`),
  });
}

/** @param {string} project @param {string} [name] The secret to replace. */
export function setSecret(project, name = "") {
  const entry = { name, value: "" };
  const replace = name !== "";
  confirmChange({
    title: replace ? `Replace ${name} in ${project}` : `Create a secret in ${project}`,
    verb: "Save",
    body: () => [fields(entry, !replace), h("p", prose(`The value is sealed, and is not shown again. ${EFFECT}`))],
    command() {
      if (!isOperand(entry.name) || !entry.value) return "";
      return ctl("secret", "create", "-p", project, ...(replace ? ["--replace"] : []), entry.name, "-");
    },
    async send(request) {
      const content = btoa(
        Array.from(new TextEncoder().encode(entry.value), (byte) => String.fromCharCode(byte)).join(""),
      );
      const answer = await call("Projects/PutSecret", { request, project, name: entry.name, content, replace });
      return outcome(answer, `Stored ${entry.name}.`);
    },
  });
}

/** @param {string} project @param {string} name */
export function removeSecret(project, name) {
  confirmChange({
    title: `Remove ${name} from ${project}`,
    verb: "Remove",
    isDisruptive: true,
    body: () => h("p", prose(EFFECT)),
    command: () => ctl("secret", "remove", "-p", project, name),
    send: async (request) =>
      outcome(await call("Projects/RemoveSecret", { request, project, name }), `Removed ${name}.`),
  });
}
