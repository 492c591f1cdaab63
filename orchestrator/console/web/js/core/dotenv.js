// Reads pasted `KEY=value` lines, with the comments, `export` and quotes of a `.env` file.

const BLANK = /\s*(?:#.*|$)|\s*\n/y;
const NAME = /[ \t]*(?:export[ \t]+)?([\p{L}\p{N}_.[\]-]+)[ \t]*=/u;
const VALUE = /(?:[ \t]*'([^']*)'|[ \t]*"((?:[^"\\]|\\[\s\S])*)")[ \t]*(?:#.*)?(?:\n|$)|(?![ \t]*['"])(.*)\n?/;
const STATEMENT = new RegExp(`${NAME.source}(?:${VALUE.source})`, "uy");
/** @type {Record<string, string>} */
const ESCAPES = { n: "\n", r: "\r", t: "\t", '"': '"', "\\": "\\", $: "$" };

/**
 * Outside single quotes, `${KEY}` is filled from an earlier line. Any other `$` stays, as it may be part of a password.
 * @param {string} text
 * @returns {{variables: Map<string, string>, badLine: number}} It stops at the first bad line; 0 if there is none.
 */
export function parseDotenv(text) {
  /** @type {Map<string, string>} */
  const variables = new Map();
  /** @type {(whole: string, name?: string, escaped?: string) => string} */
  const fill = (whole, name, escaped) => (name ? variables.get(name) : ESCAPES[escaped ?? ""]) ?? whole;
  for (let at = 0; at < text.length; ) {
    BLANK.lastIndex = STATEMENT.lastIndex = at;
    const [whole, name, literal, quoted, bare] = BLANK.exec(text) ?? STATEMENT.exec(text) ?? [];
    if (!whole) return { variables, badLine: text.slice(0, at).split("\n").length };
    at += whole.length;
    if (!name) continue;
    const unquoted = () =>
      bare
        .replace(/\s#.*/, "")
        .trim()
        .replace(/\$\{(\w+)\}/g, (all, key) => fill(all, key));
    variables.set(name, literal ?? quoted?.replace(/\$\{(\w+)\}|\\(.)/g, fill) ?? unquoted());
  }
  return { variables, badLine: 0 };
}
