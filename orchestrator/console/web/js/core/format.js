// Writes numbers, times, names and commands for people.

/** @param {number} value */
export const figure = (value) =>
  value.toLocaleString("en", { maximumFractionDigits: value < 1 ? 2 : Number(value < 100) });

/** @param {number} number @param {string} noun */
export const count = (number, noun) => `${figure(number)} ${noun}${number === 1 ? "" : "s"}`;

/** @param {number | string} size */
export function bytes(size) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  const power = Math.min(Math.floor(Math.log2(Math.max(Number(size), 1)) / 10), units.length - 1);
  return `${figure(Number(size) / 1024 ** power)} ${units[power]}`;
}

/** @param {number} ms */
export function duration(ms) {
  const seconds = Math.max(0, Math.floor(ms / 1000));
  if (seconds < 60) return `${seconds} s`;
  if (seconds < 3600) return `${Math.floor(seconds / 60)} min`;
  if (seconds < 2 * 86400) return `${Math.floor(seconds / 3600)} h`;
  return count(Math.floor(seconds / 86400), "day");
}

/**
 * With two digits, since the histogram knows no more.
 * @param {number | string} microseconds
 */
export function latency(microseconds = 0) {
  const ms = Number((Number(microseconds) / 1000).toPrecision(2));
  return ms < 1000 ? `${figure(ms)} ms` : `${figure(ms / 1000)} s`;
}

const DAY_AND_MINUTE = new Intl.DateTimeFormat("en-GB", {
  day: "numeric",
  month: "short",
  hour: "2-digit",
  minute: "2-digit",
});
const TIME = new Intl.DateTimeFormat("en-GB", { timeStyle: "medium" });
const DATE_AND_TIME = new Intl.DateTimeFormat("en-GB", { dateStyle: "medium", timeStyle: "long" });

/** @param {number} unixMs */
export const timeOfDay = (unixMs) => TIME.format(unixMs);

/** @param {number} unixMs */
export const dayAndMinute = (unixMs) => DAY_AND_MINUTE.format(unixMs);

/** @param {number} unixMs */
export const dateAndTime = (unixMs) => DATE_AND_TIME.format(unixMs);

/** @param {Api.ServiceKey} key */
export const fullName = (key) => `${key.project}/${key.service}`;

/** @param {string} text @param {number} length */
export const shorten = (text, length) => (text.length > length ? `${text.slice(0, length)}…` : text);

/** @param {unknown} error */
export const messageOf = (error) => (error instanceof Error ? error.message : String(error));

/**
 * A container's command, as one would type it.
 * @param {string[]} words
 */
export function shellLine(words) {
  const quoted = words.map((word) => (/^[\w./=:@-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`));
  return quoted.join(" ");
}

/** How to call ctl for this cluster. `ctl console` adds the `--context` that it was started with. */
export const invocation = { ctl: "ctl" };

/**
 * Text as one word for sh, bash, zsh and fish, by the rules of `quote` in proto/model/src/hint.rs.
 * @param {string} text
 */
function quote(text) {
  if (/^(?![=%])[\p{Alphabetic}\p{N}_./:@=,+%-]+$/u.test(text)) return text;
  if (!/[^\p{Alphabetic}\p{N} -~]|[`']|\\\\|\\$| {2}/u.test(text)) return `'${text}'`;
  const body = text.replace(/\n+$/, "");
  const escaped = Array.from(new TextEncoder().encode(body.replaceAll("\0", "\ufffd")), (byte) => {
    const character = String.fromCharCode(byte);
    return /[\w./:]/.test(character) ? character : `\\${byte.toString(8).padStart(3, "0")}`;
  });
  return `"$(printf '${escaped.join("")}')"${"$'\\n'".repeat(text.length - body.length)}`;
}

/**
 * A ctl command that is safe to paste into a shell.
 * @param {string[]} words
 */
export const ctl = (...words) => `${invocation.ctl} ${words.map(quote).join(" ")}`;

// biome-ignore lint/suspicious/noControlCharactersInRegex: these are what it removes
const ESCAPES = /\x1b(?:\[[0-?]*[ -/]*[@-~]|\][^\x07\x1b]*(?:\x07|\x1b\\)|(?![[\]])[ -/]*[0-~])/g;
// biome-ignore lint/suspicious/noControlCharactersInRegex: these are what it removes
const CONTROLS = /[\x00-\x08\x0a-\x1f\x7f\u202a-\u202e]/g;

/**
 * A log line without escape sequences, control characters and overrides of the writing direction.
 * @param {string} line
 */
export const plain = (line) => line.replace(ESCAPES, "").replace(CONTROLS, "");
