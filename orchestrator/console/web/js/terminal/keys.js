// Translates keys and pasted text into what xterm would send.

/** @typedef {{key: string} & Partial<KeyboardEvent>} KeyPress */

const ESC = "\x1b";

/** @type {Record<string, string>} */
const PLAIN = { Enter: "\r", Backspace: "\x7f", Tab: "\t", Escape: ESC };
/** @type {Record<string, string>} */
const LETTERED = {
  ArrowUp: "A",
  ArrowDown: "B",
  ArrowRight: "C",
  ArrowLeft: "D",
  Home: "H",
  End: "F",
  F1: "P",
  F2: "Q",
  F3: "R",
  F4: "S",
};
/** @type {Record<string, number>} */
const NUMBERED = {
  Insert: 2,
  Delete: 3,
  PageUp: 5,
  PageDown: 6,
  F5: 15,
  F6: 17,
  F7: 18,
  F8: 19,
  F9: 20,
  F10: 21,
  F11: 23,
  F12: 24,
};

/**
 * What a character becomes with Ctrl, if anything.
 * @param {string} character
 */
export const withControl = (character) =>
  /^[ @-_a-z]$/.test(character) ? String.fromCharCode(character.charCodeAt(0) & 0x1f) : undefined;

/**
 * @param {KeyPress} event
 * @param {boolean} isApplicationCursor
 * @returns {string | undefined} Nothing for text, which comes as input, and for the keys that the browser keeps.
 */
export function sequenceOf({ key, shiftKey, altKey, ctrlKey, metaKey }, isApplicationCursor) {
  // Shift+Tab leaves the terminal, and Shift+Insert pastes.
  if (metaKey || (shiftKey && (key === "Tab" || key === "Insert"))) return undefined;
  const modifiers = 1 + (shiftKey ? 1 : 0) + (altKey ? 2 : 0) + (ctrlKey ? 4 : 0);
  if (key in PLAIN) return (altKey ? ESC : "") + PLAIN[key];
  if (key in NUMBERED) return `${ESC}[${NUMBERED[key]}${modifiers > 1 ? `;${modifiers}` : ""}~`;
  if (key in LETTERED) {
    if (modifiers > 1) return `${ESC}[1;${modifiers}${LETTERED[key]}`;
    return ESC + (isApplicationCursor || key.startsWith("F") ? "O" : "[") + LETTERED[key];
  }
  // Ctrl+Alt is AltGr on Windows, and Ctrl+Shift+V pastes.
  if (ctrlKey) return altKey || (shiftKey && /^[a-z]$/i.test(key)) ? undefined : withControl(key);
  return altKey && /^[\w.]$/.test(key) ? ESC + key : undefined;
}

/**
 * Escape characters are dropped, so that pasted text cannot end its own brackets.
 * @param {string} text
 * @param {boolean} isBracketed
 */
export function pasted(text, isBracketed) {
  const safe = text.replaceAll(ESC, "").replace(/\r?\n/g, "\r");
  return isBracketed ? `${ESC}[200~${safe}${ESC}[201~` : safe;
}
