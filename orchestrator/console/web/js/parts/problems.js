// Shows problems with the lines of `ctl why`: what is wrong, its cause, and what happens next.

import { currentPath, filter, serviceAddress, setFilters, withFilters } from "../core/address.js";
import { h } from "../core/dom.js";
import { isReasonRolloutCause } from "../data/compat.js";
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

/**
 * A service has one alert at a time, so a stuck update may be reported as a crash loop or as missing replicas.
 * @param {Problem} problem
 */
function isAboutFailedUpdate({ alert, service }) {
  if (!alert || alert.kind === "requests-failing") return false;
  if (alert.kind === "rolled-back" || alert.kind === "rollout-stuck") return true;
  // The log of a rollback is that of the release before it.
  if (!service?.rollout?.cause || Number(service.rollout.failed_release) > 0) return false;
  return isReasonRolloutCause(service);
}

/** @param {Problem} problem @param {string[]} detail */
function problemCard(problem, detail = []) {
  const { alert, service, address } = problem;
  const tone = toneOf(problem.state);
  const isOfUpdate = isAboutFailedUpdate(problem);
  const summary = prose(problem.summary);
  const logs =
    service && !service.job && withFilters(`${serviceAddress(service.key)}/logs`, { removed: isOfUpdate ? "1" : "" });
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
      Output: isOfUpdate && excerpt(service?.rollout?.log ?? []),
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
