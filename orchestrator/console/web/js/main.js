// Starts the console: signs in, and then connects the cluster's data, the router and the shell.

import { mount, redraw } from "./core/dom.js";
import { watchCluster } from "./data/cluster.js";
import { watchProblems } from "./data/problems.js";
import { identify, isSignInLink, redeemLink, returnFromProvider, session } from "./data/session.js";
import { askOtherTabs, token, tokenEvents } from "./data/token.js";
import { startRouter } from "./router.js";
import { shell } from "./shell.js";
import { signInPage } from "./sign-in.js";
import { toast } from "./ui/overlay.js";

/** Ages are drawn again this often. */
const TICK_MS = 1000;

let running = new AbortController();

/** Drops all that belongs to the last session, and begins with the present token. */
async function restart() {
  running.abort();
  running = new AbortController();
  const { signal } = running;
  await identify(signal);
  if (signal.aborted || !session.caller) return;
  watchCluster(signal);
  watchProblems(signal);
  startRouter(signal);
}

/** A link that does not work leaves an existing session as it is. */
function reportFailedLink() {
  if (session.caller && session.problem) toast(session.problem);
}

addEventListener("hashchange", async ({ oldURL }) => {
  if (!isSignInLink()) return;
  await redeemLink(new URL(oldURL).hash);
  reportFailedLink();
});

mount(document.getElementById("console") ?? document.body, () =>
  session.caller ? shell(session.caller) : signInPage(),
);
setInterval(redraw, TICK_MS);

await (isSignInLink() ? redeemLink("") : returnFromProvider());
if (!token()) await askOtherTabs();
tokenEvents.addEventListener("change", restart);
await restart();
reportFailedLink();
