// Adds or changes a Git source, and then says what to set up at the forge. A token never appears in the command.

import { sourceAddress } from "../core/address.js";
import { h } from "../core/dom.js";
import { ctl } from "../core/format.js";
import { ApiError, call } from "../data/api.js";
import { forgeSetUp } from "../parts/sources.js";
import { UNASSISTED } from "../ui/controls.js";
import { closeDialog, openDialog } from "../ui/overlay.js";
import { prose } from "../ui/text.js";
import { confirmChange, isOperand } from "./confirm.js";

/**
 * @typedef {object} Field
 * @property {string} label
 * @property {string} hint
 * @property {string} [flag] Its option of `ctl source add`.
 * @property {string} [file] The file that the command names instead of the value.
 * @property {boolean} [isList] It has one item on each line.
 * @property {boolean} [isLong]
 * @property {string[]} [choices]
 */

/** @type {Record<string, Field>} By their names in the request. */
const FIELDS = {
  project: { label: "Project", hint: "It need not exist yet. `name` in the Compose file is ignored." },
  url: { label: "Repository URL", hint: "`https://HOST/PATH`, or `git@HOST:PATH` for SSH with a deploy key." },
  branch: { label: "Branch", hint: "", flag: "branch" },
  token: { label: "Token", hint: "For a private repository over HTTPS.", flag: "token-file", file: "token.txt" },
  directory: { label: "Path", hint: "The directory with the Compose file, if it is not the root.", flag: "path" },
  files: { label: "Compose files", hint: "One on each line, relative to the path.", flag: "file", isList: true },
  profiles: { label: "Profiles", hint: "One on each line.", flag: "profile", isList: true },
  directory_modes: {
    label: "Directory modes",
    hint: "For writable directories, one `[PATH=]MODE` on each line. The modes are `send`, `fill` and `empty`.",
    flag: "directory",
    isList: true,
  },
  submodules: {
    label: "Submodules",
    hint: "The URLs of the repositories that may be fetched as submodules, one on each line.",
    flag: "submodule",
    isList: true,
  },
  ignored_paths: {
    label: "Ignored paths",
    hint: "Submodules and Git LFS files at or below these paths are not fetched. One on each line.",
    flag: "ignore",
    isList: true,
  },
  ca: { label: "CA certificates", hint: "In PEM, for a private CA.", flag: "ca", file: "ca.pem", isLong: true },
  host_keys: {
    label: "SSH host keys",
    hint: "By default, the keys that the host presents now are trusted.",
    flag: "host-key-file",
    file: "host-keys.txt",
    isLong: true,
  },
  status_token: {
    label: "Status token",
    hint: "A token that may post commit statuses and read checks.",
    flag: "status-token-file",
    file: "status-token.txt",
  },
  forge: {
    label: "Forge",
    hint: "It gets the statuses. Wherry knows github.com, gitlab.com and codeberg.org.",
    flag: "forge",
    choices: ["", "github", "gitlab", "gitea"],
  },
  api_url: { label: "API URL", hint: "By default, the usual one on the repository's host.", flag: "api-url" },
  checks: {
    label: "Checks",
    hint: "A commit is deployed only after these have passed. One name on each line.",
    flag: "wait-for",
    isList: true,
  },
};
const UP_FRONT = ["project", "url", "branch", "token"];
const FOLDED = Object.keys(FIELDS).filter((name) => !UP_FRONT.includes(name));

/**
 * @typedef {object} Form
 * @property {Record<string, string>} texts
 * @property {boolean} prunes
 * @property {boolean} allowsHttp
 * @property {Record<string, string>} problems
 */

/** @param {Api.SourceSummary} [source] The source to change. */
export function putSource(source) {
  const replace = source !== undefined;
  const form = formOf(source);
  const closed = confirmChange({
    title: replace ? `Change the source of ${source.project}` : "Add a source",
    verb: replace ? "Save" : "Add",
    body: () => [
      h(
        "p",
        replace
          ? "If the host stays the same, its tokens, keys and CA certificates are kept unless you enter new ones."
          : "The cluster builds and deploys the branch now, and after each push.",
      ),
      UP_FRONT.slice(replace ? 1 : 0).map((name) => field(form, name)),
      checkbox(form, "prunes", "Remove a service when a commit drops it. Volumes are never deleted."),
      h(
        "details.folded",
        h("summary", "More options"),
        FOLDED.map((name) => field(form, name)),
        checkbox(form, "allowsHttp", "Allow unencrypted HTTP"),
      ),
    ],
    command: () => commandOf(form, replace),
    async send(request) {
      form.problems = {};
      const answer = await call("Sources/PutSource", { ...requestOf(form), request, replace }).catch((error) => {
        const problems = error instanceof ApiError ? error.problems : [];
        for (const { field, message } of problems) form.problems[field.replace("options.", "")] = message;
        if (FOLDED.some((name) => form.problems[name])) document.querySelector(".folded")?.setAttribute("open", "");
        throw error;
      });
      if (answer.source && !closed.aborted) showSetUp(answer.source, answer.webhook_secret);
      return "Stored the source.";
    },
  });
}

/** @param {Api.SourceSummary} [source] @returns {Form} */
function formOf(source) {
  const { prune = false, ...options } = source?.options ?? {};
  /** @type {Record<string, string | string[] | undefined>} */
  const given = { project: source?.project, branch: "main", ...options };
  const texts = Object.fromEntries(Object.keys(FIELDS).map((name) => [name, [given[name] ?? ""].flat().join("\n")]));
  const urls = [texts.url, texts.api_url, ...itemsOf(texts.submodules)];
  return { texts, prunes: prune, allowsHttp: urls.some((url) => url.startsWith("http://")), problems: {} };
}

/** @param {Form} form @param {"prunes" | "allowsHttp"} name @param {string} label */
function checkbox(form, name, label) {
  const onchange = () => {
    form[name] = !form[name];
  };
  return h("label.check", h("input", { type: "checkbox", checked: form[name], onchange }), label);
}

/** @param {Form} form @param {string} name */
function field({ texts, problems }, name) {
  const { label, hint, isList, isLong, choices } = FIELDS[name];
  const [id, problem] = [`source-${name}`, problems[name]];
  /** @type {Props} */
  const props = {
    ...UNASSISTED,
    id,
    value: texts[name],
    autofocus: true,
    "aria-describedby": `${id}-note`,
    "aria-invalid": String(Boolean(problem)),
    oninput(event) {
      texts[name] = event.currentTarget.value;
    },
  };
  const options = choices?.map((value) => h("option", { value }, value || "Automatic"));
  let control = h("input", { ...props, type: "text" });
  if (options) control = h("select", props, options);
  else if (isList || isLong) control = h("textarea", { ...props, rows: 2 });
  return h(
    "div.field.full",
    h("label", { for: id }, label),
    control,
    h("small", { id: `${id}-note`, class: problem && "bad" }, prose(problem || hint)),
  );
}

/** @param {string} text */
const itemsOf = (text) => text.split("\n").flatMap((line) => line.trim() || []);

/** @param {Form} form @returns {RequestOf<"Sources/PutSource">} */
function requestOf({ texts, prunes, allowsHttp }) {
  const values = Object.entries(texts).map(([name, text]) => [name, FIELDS[name].isList ? itemsOf(text) : text.trim()]);
  const { project, token, status_token, ca, host_keys, ...options } = Object.fromEntries(values);
  options.prune = prunes;
  return { project, options, token, status_token, ca, host_keys, allow_http: allowsHttp };
}

/** @param {Form} form @param {boolean} replace */
function commandOf({ texts, prunes, allowsHttp }, replace) {
  const operands = [texts.project.trim(), texts.url.trim()];
  if (!operands.every(isOperand)) return "";
  const options = Object.entries(FIELDS).flatMap(([name, { flag, file }]) => {
    const items = flag ? itemsOf(texts[name]) : [];
    return (file && items.length > 0 ? [file] : items).map((item) => `--${flag}=${item}`);
  });
  if (prunes) options.push("--prune");
  if (allowsHttp) options.push("--allow-http");
  if (replace) options.push("--replace");
  return ctl("source", "add", ...operands, ...options);
}

/** @param {Api.SourceSummary} source @param {string} secret */
function showSetUp(source, secret) {
  const onward = { href: sourceAddress(source.project), autofocus: true, onclick: closeDialog };
  openDialog(`Set up the repository of ${source.project}`, () =>
    h("div.stack", forgeSetUp(source, secret), h("div.actions", h("a.button.primary", onward, "Go to the source"))),
  );
}
