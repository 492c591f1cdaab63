// Keeps the session's bearer token, and shares it with this origin's other tabs. It is not a cookie, because cookies
// ignore ports, and containers publish ports on the same hosts.

import { sleep } from "../core/waiting.js";

const STORAGE_KEY = "wherry-token";
const OTHER_TABS_WITHIN_MS = 200;

const tabs = new BroadcastChannel("wherry-session");

/** Fires `change` when a session begins or ends. */
export const tokenEvents = new EventTarget();

export const token = () => sessionStorage.getItem(STORAGE_KEY) ?? "";

/** @param {string} value */
function store(value) {
  if (value) sessionStorage.setItem(STORAGE_KEY, value);
  else sessionStorage.removeItem(STORAGE_KEY);
  tokenEvents.dispatchEvent(new Event("change"));
}

/** @param {string} value */
export function keepToken(value) {
  store(value);
  tabs.postMessage({ offered: value });
}

/**
 * Forgets a token in all tabs. A late refusal of an earlier token does not end the present session.
 * @param {string} value
 */
export function forgetToken(value) {
  if (value !== token()) return;
  store("");
  tabs.postMessage({ ended: value });
}

/** Asks the other tabs for their token. An answer that comes late still counts. */
export async function askOtherTabs() {
  tabs.postMessage({ wanted: true });
  await sleep(OTHER_TABS_WITHIN_MS);
}

tabs.addEventListener("message", ({ data }) => {
  if (data.wanted && token()) tabs.postMessage({ offered: token() });
  if (data.offered && !token()) store(data.offered);
  if (data.ended === token()) store("");
});
