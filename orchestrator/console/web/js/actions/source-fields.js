// The settings of a Git source as fields, as a request and as a command. A token never appears in the command.

import { h } from "../core/dom.js";
import { ctl } from "../core/format.js";
import { ApiError, call } from "../data/api.js";
import { checkbox, UNASSISTED } from "../ui/controls.js";
import { prose } from "../ui/text.js";
import { isOperand } from "./confirm.js";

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
  url: { label: "Repository URL", hint: "Its address in your browser, or `git@HOST:PATH` for SSH with a deploy key." },
  branch: {
    label: "Branch",
    hint: "If empty, `main` or else the default branch. `refs/tags/v*` follows the tag with the highest version.",
    flag: "branch",
  },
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
  hosts: {
    label: "Host names",
    hint: "HTTPS routes in place of published ports, one `SERVICE[:PORT][=HOST]` on each line.",
    flag: "host",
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
    hint: "Submodules, Git LFS files and missing files at or below these paths are left out. One on each line.",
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
const UP_FRONT = ["url", "project", "branch", "token"];
const FOLDED = Object.keys(FIELDS).filter((name) => !UP_FRONT.includes(name));
const PROJECT_LENGTH_MAX = 63;

/**
 * @typedef {object} Form
 * @property {Record<string, string>} texts
 * @property {boolean} replace It changes a source that exists.
 * @property {boolean} prunes
 * @property {boolean} allowsHttp
 * @property {Record<string, string>} problems
 */

/**
 * A `PutSource` request without its id.
 * @typedef {object} Settings
 * @property {string} project
 * @property {Api.SourceOptions} options
 * @property {string} token
 * @property {string} status_token
 * @property {string} ca
 * @property {string} host_keys
 * @property {boolean} allow_http
 * @property {boolean} replace
 */

/** @param {Api.SourceSummary} [source] @returns {Form} */
export function formOf(source) {
  const { prune = false, ...options } = source?.options ?? {};
  /** @type {Record<string, string | string[] | undefined>} */
  const given = { project: source?.project, ...options };
  const texts = Object.fromEntries(Object.keys(FIELDS).map((name) => [name, [given[name] ?? ""].flat().join("\n")]));
  if (texts.branch === "HEAD") texts.branch = "";
  const allowsHttp = [texts.url, texts.api_url, ...itemsOf(texts.submodules)].some((url) => url.startsWith("http://"));
  return { texts, replace: source !== undefined, prunes: prune, allowsHttp, problems: {} };
}

/** @param {Form} form */
export const fieldsOf = (form) => [
  UP_FRONT.map((name) => !(form.replace && name === "project") && field(form, name)),
  checkbox("Remove a service when a commit drops it. Volumes are never deleted.", form.prunes, (isOn) => {
    form.prunes = isOn;
  }),
  h(
    "details.folded",
    h("summary", "More options"),
    FOLDED.map((name) => field(form, name)),
    checkbox("Allow unencrypted HTTP", form.allowsHttp, (isOn) => {
      form.allowsHttp = isOn;
    }),
  ),
];

/** @param {Form} form @param {string} name */
function field({ texts, problems, replace }, name) {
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
      const isProposed = name === "url" && !replace && texts.project === projectFor(texts.url);
      if (isProposed) texts.project = projectFor(event.currentTarget.value);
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

/**
 * The repository's name, also from the address of one of its pages.
 * @param {string} url
 */
function projectFor(url) {
  const path = url.trim().replace(/^(\w+:\/\/[^/]*|[^/:]*:)|[?#].*/g, "");
  const [, repository = path] = path.match(/^(\/[^/]+\/.+?)\/(-|tree|blob|src)\//) ?? [];
  const name = repository.split("/").findLast(Boolean) ?? "";
  const allowed = name
    .toLowerCase()
    .replace(/\.git$/, "")
    .replace(/[^a-z0-9_-]+/g, "-");
  return allowed.slice(0, PROJECT_LENGTH_MAX).replace(/^[_-]+|[_-]+$/g, "");
}

/**
 * Shows below each field what the server has said about it.
 * @param {Form} form
 * @param {unknown} error
 */
export function markProblems(form, error) {
  const problems = error instanceof ApiError ? error.problems : [];
  form.problems = Object.fromEntries(problems.map(({ field, message }) => [field.replace("options.", ""), message]));
  if (FOLDED.some((name) => form.problems[name])) document.querySelector(".folded")?.setAttribute("open", "");
}

/** @param {Form} form @returns {Settings} */
export function settingsOf({ texts, replace, prunes, allowsHttp }) {
  const values = Object.entries(texts).map(([name, text]) => [name, FIELDS[name].isList ? itemsOf(text) : text.trim()]);
  const { project, token, status_token, ca, host_keys, ...options } = Object.fromEntries(values);
  options.prune = prunes;
  return { project, options, token, status_token, ca, host_keys, allow_http: allowsHttp, replace };
}

/** @param {Settings} settings @param {Partial<Api.SourceOptions>} changes @returns {Settings} */
export const withOptions = (settings, changes) => ({ ...settings, options: { ...settings.options, ...changes } });

/** @param {Settings} settings @param {Api.RequestId} request */
export function storeSource(settings, request) {
  // An older leader refuses a field that it does not know, even an empty one.
  const { hosts, ...others } = settings.options;
  return call("Sources/PutSource", { ...settings, options: hosts.length > 0 ? settings.options : others, request });
}

/** @param {Settings} settings */
export function commandOf({ options: { prune, ...options }, allow_http: allowsHttp, replace, ...others }) {
  const operands = [others.project, options.url];
  if (!operands.every(isOperand)) return "";
  /** @type {Record<string, string | string[]>} */
  const values = { ...others, ...options };
  const flags = Object.entries(FIELDS).flatMap(([name, { flag, file }]) => {
    const items = flag ? [values[name]].flat().filter(Boolean) : [];
    return (file && items.length > 0 ? [file] : items).map((item) => `--${flag}=${item}`);
  });
  if (prune) flags.push("--prune");
  if (allowsHttp) flags.push("--allow-http");
  if (replace) flags.push("--replace");
  return ctl("source", "add", ...operands, ...flags.map((flag) => flag.replace(/^--branch=refs\/tags\//, "--tag=")));
}
