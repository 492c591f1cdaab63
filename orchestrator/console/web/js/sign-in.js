// The page for somebody who is not signed in. It says how to get a link, or offers the identity provider.

import { h } from "./core/dom.js";
import { leaveForProvider, session } from "./data/session.js";
import { token } from "./data/token.js";
import { loading, notice } from "./ui/layout.js";
import { command, prose } from "./ui/text.js";

export function signInPage() {
  const { ways, problem, obstacle } = session;
  const title = !token() && (ways || obstacle) ? "Sign in to Wherry" : "Wherry";
  document.title = title;
  if (!ways && !obstacle) return h("main.sign-in", h("h1.unseen", title), loading());
  return h(
    "main.sign-in",
    h(
      "div.card",
      h("img", { src: "icon.svg", alt: "", width: 44, height: 44 }),
      h("h1", title),
      problem && notice(problem, "warn", "alert"),
      obstacle && notice(`The console cannot connect, and keeps trying: ${obstacle}`, "bad", "alert"),
      ways
        ? instructions(ways)
        : !token() && h("p.muted", prose("A one-time link from `ctl console link NAME` may still work.")),
    ),
  );
}

/** @param {Api.BeginSignInResponse} ways */
function instructions({ local, provider_url: provider }) {
  if (local)
    return h("p.muted", prose("Press Enter in the terminal where `ctl console` runs for a new link, or run it again."));
  return [
    provider && h("button.button.primary", { onclick: leaveForProvider }, "Sign in with your identity provider"),
    h("p.muted", provider ? "Or ask" : "Ask", " an admin for a one-time link. They make it with this command:"),
    command("ctl console link NAME"),
  ];
}
