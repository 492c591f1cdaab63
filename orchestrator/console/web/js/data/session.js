// Signs in by a link or an OpenID Connect provider, signs out, and knows what the caller may do.

import { redraw } from "../core/dom.js";
import { messageOf } from "../core/format.js";
import { sleep } from "../core/waiting.js";
import { call } from "./api.js";
import { forgetToken, keepToken, token } from "./token.js";

const ATTEMPT_KEY = "wherry-sign-in";
const RETRY_MS = 2000;
const SCOPES_ADVICE =
  ". An admin can publish the console again with other scopes, such as `--scopes openid,profile,email`.";

export const session = {
  /** @type {Api.GetCallerResponse | undefined} */
  caller: undefined,
  /** @type {Api.BeginSignInResponse | undefined} */
  ways: undefined,
  /** Why the last sign-in has failed, or the session has ended. */
  problem: "",
  /** Why neither `caller` nor `ways` is known yet. */
  obstacle: "",
};

/**
 * An older server lists no roles, because a caller has only one.
 * @param {Api.GetCallerResponse} caller
 * @returns {Api.CallerRole[]}
 */
export const rolesOf = (caller) => (caller.roles?.length ? caller.roles : [caller]);

/**
 * Whether the caller may make a call: in a project, in all of them if that is empty, or in any if it is left out.
 * @param {Call} name
 * @param {string} [project]
 */
export function may(name, project) {
  const roles = session.caller ? rolesOf(session.caller) : [];
  return roles.some((role) => role.calls.includes(name) && ["", project ?? role.project].includes(role.project));
}

/**
 * Finds out who is signed in, or else how to sign in. It keeps trying.
 * @param {AbortSignal} signal
 */
export async function identify(signal) {
  if (session.caller && !token()) session.problem = "Your session has ended.";
  Object.assign(session, { caller: undefined, ways: undefined, obstacle: "" });
  while (!signal.aborted && !session.caller && !session.ways) {
    redraw();
    try {
      if (token()) session.caller = await call("Console/GetCaller", {}, { signal });
      else session.ways = await call("Console/BeginSignIn", {}, { signal });
      session.obstacle = "";
    } catch (error) {
      if (!signal.aborted) session.obstacle = messageOf(error);
      redraw();
      await sleep(RETRY_MS, signal);
    }
  }
  redraw();
}

/** @param {string} why */
function fail(why) {
  session.problem = `Sign-in failed: ${why}`;
  redraw();
}

/** @param {string} code @param {string} verifier */
async function signIn(code, verifier) {
  session.problem = "";
  try {
    keepToken((await call("Console/SignIn", { code, verifier })).token);
  } catch (error) {
    fail(messageOf(error));
  }
}

export const isSignInLink = () => location.hash.startsWith("#code=");

/**
 * Takes a link's code out of the address, and signs in with it.
 * @param {string} view The address to show instead.
 */
export async function redeemLink(view) {
  const code = new URLSearchParams(location.hash.slice(1)).get("code") ?? "";
  history.replaceState(null, "", location.pathname + (view || "#/"));
  await signIn(code, "");
}

/** Sends the browser to the provider, and notes the view to return to. */
export async function leaveForProvider() {
  try {
    const { provider_url: url, state, verifier } = await call("Console/BeginSignIn", {});
    if (!/^https?:\/\//i.test(url)) throw new Error("there is no identity provider");
    sessionStorage.setItem(ATTEMPT_KEY, JSON.stringify({ state, verifier, view: location.hash }));
    location.assign(url);
  } catch (error) {
    fail(messageOf(error));
  }
}

/** Finishes the sign-in if the provider has just sent the browser back. */
export async function returnFromProvider() {
  const answer = new URLSearchParams(location.search);
  if (!answer.has("code") && !answer.has("error")) return;
  /** @type {{state: string, verifier: string, view: string} | null} */
  const attempt = JSON.parse(sessionStorage.getItem(ATTEMPT_KEY) ?? "null");
  sessionStorage.removeItem(ATTEMPT_KEY);
  history.replaceState(null, "", location.pathname + (attempt?.view || "#/"));
  if (attempt && answer.has("error")) {
    const advice = answer.get("error") === "invalid_scope" ? SCOPES_ADVICE : "";
    fail(`the provider answered "${answer.get("error_description") ?? answer.get("error")}"${advice}`);
  } else if (attempt?.state === answer.get("state")) {
    await signIn(answer.get("code") ?? "", attempt.verifier);
  } else {
    fail("it was not started in this tab. Try again.");
  }
}

export async function signOut() {
  const ending = token();
  const problem = await call("Console/SignOut", {}, { withinMs: 5000 }).then(
    () => "",
    (error) => `This browser is signed out, but the server has not confirmed it: ${messageOf(error)}`,
  );
  forgetToken(ending);
  session.problem = problem;
  redraw();
}
