// Makes calls of the public REST API, and reads its streams.

import { invocation } from "../core/format.js";
import { sleep } from "../core/waiting.js";
import { forgetToken, token } from "./token.js";

const ANSWER_WITHIN_MS = 30_000;
/** A quiet stream has a comment every 15 s. */
const STREAM_SILENCE_MAX_MS = 35_000;
/** A follower may not have heard of a new session yet, so a refused token is tried once more after this time. */
const CATCH_UP_MS = 700;
const ANONYMOUS_CALLS = ["Console/BeginSignIn", "Console/SignIn"];

/** Codes of gRPC. */
const UNAVAILABLE = 14;
const UNAUTHENTICATED = 16;
/** CANCELLED, UNKNOWN, DEADLINE_EXCEEDED, INTERNAL, UNAVAILABLE and DATA_LOSS. */
const INCONCLUSIVE = [1, 2, 4, 13, UNAVAILABLE, 15];

export class ApiError extends Error {
  /** @param {string} message @param {number} code @param {Api.FieldProblem[]} problems */
  constructor(message, code = UNAVAILABLE, problems = []) {
    super(message);
    this.code = code;
    this.problems = problems;
  }
}

/**
 * Whether the server has said no. After any other error, a change may or may not have been made.
 * @param {unknown} error
 */
export const isRefusal = (error) => error instanceof ApiError && !INCONCLUSIVE.includes(error.code);

/** @returns {never} */
function noAnswer() {
  throw new ApiError("the server does not answer");
}

/** @param {Partial<Api.Refused>} refused @param {string} bearer */
function errorOf({ message = "", code, refusal }, bearer) {
  if (code === UNAUTHENTICATED && bearer) forgetToken(bearer);
  return new ApiError(message, code, refusal?.problems);
}

/**
 * @typedef {object} CallOptions
 * @property {AbortSignal} [signal]
 * @property {number} [withinMs] How long the answer may take to begin.
 * @property {boolean} [stale] Lets a server answer without a leader.
 */

/** @param {Call} name @param {unknown} request @param {CallOptions} options */
async function post(name, request, { signal, withinMs = ANSWER_WITHIN_MS, stale }) {
  const bearer = ANONYMOUS_CALLS.includes(name) ? "" : token();
  const headers = new Headers({ "content-type": "application/json" });
  if (bearer) headers.set("authorization", `Bearer ${bearer}`);
  if (stale) headers.set("wherry-stale", "1");
  const late = new AbortController();
  const timer = setTimeout(() => late.abort(), withinMs);
  const either = signal ? AbortSignal.any([signal, late.signal]) : late.signal;
  const send = () => fetch(`v1/${name}`, { method: "POST", headers, body: JSON.stringify(request), signal: either });
  const response = await send()
    .then((first) => (first.status === 401 && bearer ? sleep(CATCH_UP_MS).then(send) : first))
    .catch(noAnswer)
    .finally(() => clearTimeout(timer));
  invocation.ctl = response.headers.get("wherry-ctl") ?? invocation.ctl;
  if (response.ok) return { response, bearer, cancel: () => late.abort() };
  // An answer that is not JSON comes from a proxy.
  const refused = await response.json().catch(() => ({}));
  const code = response.status === 401 ? UNAUTHENTICATED : UNAVAILABLE;
  throw errorOf({ message: `the server answers with HTTP status ${response.status}`, code, ...refused }, bearer);
}

/**
 * @template {Call} Name
 * @param {Name} name
 * @param {RequestOf<Name>} request
 * @param {CallOptions} options
 * @returns {Promise<ResponseOf<Name>>}
 */
export async function call(name, request, options = {}) {
  const { response, cancel } = await post(name, request, options);
  const timer = setTimeout(cancel, ANSWER_WITHIN_MS);
  return response
    .json()
    .catch(noAnswer)
    .finally(() => clearTimeout(timer));
}

/**
 * Reads server-sent events until the stream ends, and throws if it is cut. `EventSource` cannot send a token.
 * @template {Call} Name
 * @param {Name} name
 * @param {RequestOf<Name>} request
 * @param {AbortSignal} signal
 * @param {(message: ResponseOf<Name>) => void} receive
 * @param {() => void} [opened]
 */
export async function stream(name, request, signal, receive, opened) {
  const { response, bearer, cancel } = await post(name, request, { signal });
  const reader = (response.body ?? noAnswer()).pipeThrough(new TextDecoderStream()).getReader();
  opened?.();
  let rest = "";
  try {
    for (;;) {
      const timer = setTimeout(cancel, STREAM_SILENCE_MAX_MS);
      const { value } = await reader
        .read()
        .catch(noAnswer)
        .finally(() => clearTimeout(timer));
      signal.throwIfAborted();
      const events = (rest + (value ?? noAnswer())).split("\n\n");
      rest = events.pop() ?? "";
      for (const event of events.filter((text) => !text.startsWith(":"))) {
        const message = JSON.parse(event.slice(event.indexOf("{")));
        if (event.startsWith("event: end")) return;
        if (event.startsWith("event: error")) throw errorOf(message, bearer);
        receive(message);
      }
    }
  } finally {
    cancel();
  }
}
