// One Git source: why it is in its state, its host names, its attempts with the log of one, and its repository.

import { sourceActions } from "../actions/source.js";
import { filter, projectAddress, sourceAddress, withFilters } from "../core/address.js";
import { h } from "../core/dom.js";
import { duration, plain } from "../core/format.js";
import { now } from "../data/cluster.js";
import { query } from "../data/query.js";
import { may } from "../data/session.js";
import { attemptLog } from "../logs/attempt.js";
import { hostNames } from "../parts/host-names.js";
import {
  commitId,
  commitWithSubject,
  followedRef,
  forgeSetUp,
  justStored,
  newestCommit,
  notesOf,
} from "../parts/sources.js";
import { deadEnd, empty, facts, heading, loaded, notice, section } from "../ui/layout.js";
import { table } from "../ui/table.js";
import { age, aside, externalLink, hostLink, link, prose, state } from "../ui/text.js";

/** @type {[href: string, text: string][]} */
const TRAIL = [["#/sources", "Sources"]];

/** @param {Page} page @returns {View} */
export function open({ project, signal }) {
  const notFound = () => deadEnd("Source not found", `\`${project}\` has no source, or you may not see it.`);
  if (!may("Sources/GetSources", project)) return notFound;
  const answer = query("Sources/GetSources", { project }, signal);
  const logOf = logs(project, signal);
  signal.addEventListener("abort", () => {
    justStored.answer = undefined;
  });
  return (snapshot) => {
    if (!answer.value) return [heading(project, { trail: TRAIL }), loaded(answer, () => undefined)];
    const [source] = answer.value.sources;
    if (!source) return notFound();
    const stored = justStored.answer?.source?.project === project ? justStored.answer : undefined;
    return [
      heading(project, { trail: TRAIL, badge: state(source.state), actions: sourceActions(source) }),
      loaded(answer, () => status(snapshot, source)),
      notesOf(stored),
      source.warnings.map((warning) => notice(warning)),
      source.status_problem && notice(`The commit status could not be posted: ${source.status_problem}`),
      hostNames(snapshot, source),
      chosenAttempt(source, logOf),
      section("Attempts", attemptTable(snapshot, source)),
      section("Repository", h("div.card.padded.stack", repository(source), forgeSetUp(source, stored?.webhook_secret))),
    ];
  };
}

/**
 * Reads one log at a time: that of the attempt that was last asked for.
 * @param {string} project
 * @param {AbortSignal} signal
 * @returns {(attempt: Api.SourceAttempt) => Child}
 */
function logs(project, signal) {
  /** @type {{id: string, reading: AbortController, describe: () => Child} | undefined} */
  let shown;
  return ({ number, began_at_unix_ms: began }) => {
    // A source that is removed and added again reuses the numbers.
    const id = `${number} ${began}`;
    if (shown?.id !== id) {
      shown?.reading.abort();
      const reading = new AbortController();
      shown = { id, reading, describe: attemptLog(project, number, AbortSignal.any([signal, reading.signal])) };
    }
    return shown.describe();
  };
}

/** @param {Api.Snapshot} snapshot @param {Api.SourceSummary} source */
function status(snapshot, source) {
  const { project, cause } = source;
  const address = projectAddress(project);
  return h(
    "section.card.padded",
    { "aria-label": "Status" },
    facts({ Cause: prose(cause), Next: prose(nextStep(source)) }),
    h(
      "div.actions",
      snapshot.projects.some(({ name }) => name === project) && h("a.button", { href: address }, "Go to the project"),
      may("Projects/GetSettings", project) && h("a.button", { href: `${address}/variables` }, "Variables"),
    ),
  );
}

/**
 * The server's words name commands for what this page has itself: the log, and a button.
 * @param {Api.SourceSummary} source
 */
function nextStep({ project, next, awaits_fix: awaitsFix }) {
  const hasBoth = may("Sources/GetSourceLog", project) && may("Sources/SteerSource", project);
  return awaitsFix && hasBoth ? "read the log below; then push a fix, or choose Sync to try the commit again" : next;
}

/** @param {Api.SourceSummary} source @param {ReturnType<typeof logs>} logOf */
function chosenAttempt({ project, attempts }, logOf) {
  const wanted = filter("attempt");
  const attempt = wanted ? attempts.find(({ number }) => number === wanted) : attempts[0];
  if (!attempt) return wanted && notice("The source has no such attempt, or no longer keeps it.");
  const isLatest = attempt === attempts[0];
  return section(
    `Attempt ${attempt.number}`,
    [
      h("p", state(attempt.state), " · ", commitId(attempt.commit), " ", plain(attempt.subject)),
      !isLatest && attempt.cause && h("p", prose(attempt.cause)),
      may("Sources/GetSourceLog", project) ? logOf(attempt) : aside("Only deployers and admins can read the log."),
    ],
    !isLatest && link(sourceAddress(project), "Show the latest"),
  );
}

/** @param {Api.Snapshot} snapshot @param {Api.SourceSummary} source */
function attemptTable(snapshot, { project, attempts }) {
  return table({
    name: "Attempts",
    rows: attempts,
    key: ({ number }) => number,
    columns: {
      Attempt({ number }) {
        const href = withFilters(sourceAddress(project), { attempt: number });
        return h("a", { href, "aria-label": `Attempt ${number}`, onclick: () => scrollTo(0, 0) }, `#${number}`);
      },
      State: (attempt) => state(attempt.state),
      Commit: ({ commit, subject }) => commitWithSubject(commit, subject),
      Cause: ({ cause }) => prose(cause),
      Release: ({ release }) => release,
      Host: ({ node }) => hostLink(snapshot, node),
      Began: (attempt) => age(attempt.began_at_unix_ms),
      Duration: ({ began_at_unix_ms: began, ended_at_unix_ms: ended }) =>
        duration(Number(ended ?? now()) - Number(began)),
    },
    wide: ["Commit", "Cause"],
    none: empty("No attempts yet"),
  });
}

/** @param {Api.SourceSummary} source */
function repository(source) {
  const { options } = source;
  return (
    options &&
    facts({
      URL: externalLink(options.url),
      Follows: followedRef(options),
      "Newest commit": newestCommit(source),
      Path: options.directory,
      "Compose files": options.files.join(", "),
      Profiles: options.profiles.join(", "),
      "Directory modes": options.directory_modes.join(", "),
      "Dropped services": options.prune ? "are removed" : "keep running",
      Submodules: options.submodules.join(", "),
      "Ignored paths": options.ignored_paths.join(", "),
      Statuses: source.posts_statuses ? `posted to ${options.api_url}` : "not posted",
      Checks: options.checks.join(", "),
    })
  );
}
