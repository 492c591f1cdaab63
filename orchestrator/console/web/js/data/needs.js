// The answers to what a commit needs, with their defaults, and the variables and options that follow from them.

import { parseDotenv } from "../core/dotenv.js";

/** A shorter generated value could be part of another one by chance. */
const PASSWORD_LENGTH_MIN = 8;

/**
 * Only what the user has entered, so it stays valid when another Compose file is chosen.
 * @typedef {ReturnType<typeof noAnswers>} Answers
 */
export const noAnswers = () => ({
  generates: true,
  /** @type {Map<string, string>} */
  typed: new Map(),
  pastedText: "",
  pasted: parseDotenv(""),
  /** The `env_file` for the pasted variables that were not asked for. */
  pastedFor: "",
  /** @type {Map<string, string>} By path. */
  modes: new Map(),
  /** @type {Set<string>} */
  granted: new Set(),
  /** @type {Map<string, boolean>} By `SERVICE[:PORT]`, as are the names. */
  routed: new Map(),
  /** @type {Map<string, string>} */
  hostNames: new Map(),
  /** @type {Map<string, string>} For the offers that have none. */
  ports: new Map(),
});

/**
 * Of a typed and a pasted value, the later one counts.
 * @param {Answers} answers
 * @param {string} text
 */
export function paste(answers, text) {
  const pasted = parseDotenv(text);
  for (const [name, value] of pasted.variables) {
    if (answers.pasted.variables.get(name) !== value) answers.typed.delete(name);
  }
  Object.assign(answers, { pastedText: text, pasted });
}

/** @param {Answers} answers @param {string} name */
const entered = (answers, name) => answers.typed.get(name) ?? answers.pasted.variables.get(name);

/**
 * If the user replaces a generated password, the values that contain it get the new one.
 * @param {Api.SourceNeeds} needs
 * @param {Answers} answers
 * @param {Api.MissingVariable} variable
 */
export function answeredValue({ variables }, answers, { name, example, generated }) {
  const own = entered(answers, name);
  if (own !== undefined || !answers.generates || !generated) return own ?? example ?? "";
  return variables.reduce((value, { name: other, generated: password = "" }) => {
    const replacement = entered(answers, other);
    if (replacement === undefined || password.length < PASSWORD_LENGTH_MIN) return value;
    const isInUrl = value !== password && value.includes("://");
    return value.replaceAll(password, () => (isInUrl ? encodeURIComponent(replacement.toWellFormed()) : replacement));
  }, generated);
}

/** @param {Api.SourceNeeds} needs */
export const missingEnvFiles = ({ files }) => [...new Set(files.flatMap((file) => file.env_file || []))];

/** @param {Api.SourceNeeds} needs @param {Answers} answers */
export function otherPasted(needs, { pasted, pastedFor }) {
  const files = missingEnvFiles(needs);
  const names = [...pasted.variables.keys()].filter((name) => !needs.variables.some((one) => one.name === name));
  return { names, envFile: files.includes(pastedFor) ? pastedFor : (files[0] ?? "") };
}

/**
 * @param {Api.SourceNeeds} needs
 * @param {Answers} answers
 * @returns {Map<string, Api.NewVariable[]>} By `env_file`, which is empty for the variables that belong to none.
 */
export function variablesToStore(needs, answers) {
  /** @type {Map<string, Api.NewVariable[]>} */
  const byFile = new Map();
  /** @param {string} file @param {Api.NewVariable} variable */
  const add = (file, variable) => byFile.set(file, [...(byFile.get(file) ?? []), variable]);
  for (const variable of needs.variables) {
    const { name, plain_because: why, env_files: files } = variable;
    const value = answeredValue(needs, answers, variable);
    for (const file of files.length > 0 ? files : [""]) add(file, { name, value, plain: why !== "" });
  }
  const { names, envFile } = otherPasted(needs, answers);
  for (const name of names) {
    add(envFile, { name, value: answers.pasted.variables.get(name) ?? "", plain: needs.plain_if_given.includes(name) });
  }
  return byFile;
}

/** @param {Api.SourceNeeds} needs @param {Answers} answers */
export function filesLeftOut(needs, answers) {
  const stored = variablesToStore(needs, answers);
  return needs.files.filter((file) => !(file.env_file && stored.has(file.env_file))).map(({ path }) => path);
}

/** @param {Answers} answers @param {Api.WritableDirectory} directory */
export const modeOf = (answers, { path, modes }) => modes.find((mode) => mode === answers.modes.get(path)) ?? modes[0];

/** @param {{service: string, port: number | string}} offer */
export const targetOf = ({ service, port }) => (port ? `${service}:${port}` : service);

/** @param {Answers} answers @param {Api.HostOffer} offer */
export const isRouted = (answers, offer) => answers.routed.get(targetOf(offer)) ?? offer.is_suggested;

/**
 * An item of a source's `hosts`. The name may have been copied from a browser.
 * @param {string} target
 * @param {string} name
 */
export function hostEntry(target, name) {
  const host = name
    .trim()
    .toLowerCase()
    .replace(/^https?:\/\/|\/$/g, "");
  return host ? `${target}=${host}` : target;
}

/** @param {Api.SourceOptions} options @param {Api.SourceNeeds} needs @param {Answers} answers */
export function answeredOptions(options, needs, answers) {
  const modes = needs.directories.map((directory) => `${directory.path}=${modeOf(answers, directory)}`);
  const targets = needs.hosts.filter((offer) => isRouted(answers, offer)).map(targetOf);
  const hosts = targets.map((service) =>
    hostEntry(targetOf({ service, port: answers.ports.get(service) ?? "" }), answers.hostNames.get(service) ?? ""),
  );
  return {
    ...options,
    directory_modes: [...new Set([...options.directory_modes, ...modes])],
    ignored_paths: [...new Set([...options.ignored_paths, ...filesLeftOut(needs, answers)])],
    hosts: [...new Set([...options.hosts, ...hosts])],
  };
}
