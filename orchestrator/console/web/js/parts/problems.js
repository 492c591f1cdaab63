// Shows problems with the lines of `ctl why`: what is wrong, its cause, and what happens next.

import { currentPath, filter, serviceAddress, setFilters, withFilters } from "../core/address.js";
import { h } from "../core/dom.js";
import { toneOf } from "../data/states.js";
import { button } from "../ui/controls.js";
import { icon } from "../ui/icons.js";
import { facts, lines } from "../ui/layout.js";
import { age, command, excerpt, link, prose } from "../ui/text.js";

/** @import { Problem } from "../data/problems.js" */

const SHOWN_AT_FIRST = 5;
const SHOWN_MAX = 100;
const AFFECTED_MAX = 5;

/** @param {Problem[]} problems */
export function problemList(problems) {
  const shown = problems.slice(0, filter("problems") ? SHOWN_MAX : SHOWN_AT_FIRST);
  const more = problems.length - shown.length;
  const rest = filter("problems")
    ? h("p.muted", prose(`There are ${more} more. \`ctl get alerts\` lists all alerts.`))
    : h(
        "div",
        button(`Show ${more} more`, () => setFilters({ problems: "all" })),
      );
  return (
    shown.length > 0 &&
    h(
      "section",
      { "aria-label": "Problems" },
      shown.map((problem) => problemCard(problem)),
      more > 0 && rest,
    )
  );
}

/**
 * The answer of `Why` about the thing whose page this is.
 * @param {Api.WhyResponse} why
 * @param {string} state
 * @param {string} commandLine
 */
export const whyCard = (why, state, commandLine) =>
  problemCard(
    { id: "why", state, summary: why.now, cause: why.cause, next: why.next, command: commandLine },
    why.detail,
  );

/** @param {Problem} problem @param {string[]} detail */
function problemCard(problem, detail = []) {
  const { alert, service, address } = problem;
  const tone = toneOf(problem.state);
  const removed = alert?.log_is_of_update ? "1" : "";
  const summary = prose(problem.summary);
  const logs = service && !service.job && withFilters(`${serviceAddress(service.key)}/logs`, { removed });
  const elsewhere = address !== `#${currentPath()}` && address;
  return h(
    "article.card.problem",
    { key: problem.id, class: tone },
    h(
      "div.problem-title",
      icon(tone),
      h("h2", elsewhere ? link(elsewhere, summary) : summary),
      alert && h("span.severity", alert.severity, alert.state === "silenced" && ", silenced", age(alert.since_unix_ms)),
    ),
    facts({
      Cause: prose(problem.cause),
      Next: prose(problem.next ?? ""),
      Affects: lines(alert?.affected.map(prose) ?? [], AFFECTED_MAX),
      Output: excerpt(alert?.log ?? []),
      Detail: excerpt(detail),
    }),
    h(
      "div.actions",
      elsewhere && h("a.button", { href: elsewhere }, "Inspect"),
      logs && h("a.button", { href: logs }, "Read logs"),
      problem.command && command(problem.command),
    ),
  );
}
