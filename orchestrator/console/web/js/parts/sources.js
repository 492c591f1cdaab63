// What several views show of a Git source: its commits, and what the forge must be told.

import { h } from "../core/dom.js";
import { plain } from "../core/format.js";
import { lines, notice } from "../ui/layout.js";
import { aside, command } from "../ui/text.js";

const COMMIT_LENGTH = 7;
const TAGS = "refs/tags/";

/** The answer to the form that has just stored a source. The source's page shows it until the user leaves. */
export const justStored = {
  /** @type {Api.PutSourceResponse | undefined} */
  answer: undefined,
};

/** @param {Api.SourceOptions} options */
export function followedRef({ branch }) {
  if (branch.startsWith(TAGS)) return `${branch.includes("*") ? "Newest tag" : "Tag"} ${branch.slice(TAGS.length)}`;
  return branch === "HEAD" ? "Default branch" : `Branch ${branch}`;
}

/**
 * An older leader sends none.
 * @param {Api.PutSourceResponse} [answer]
 */
export const notesOf = (answer) => answer?.notes?.map((note) => notice(note));

/** @param {string} commit */
export const commitId = (commit) => commit && h("span.mono", { title: commit }, commit.slice(0, COMMIT_LENGTH));

/** @param {string} commit @param {string} [subject] */
export const commitWithSubject = (commit, subject) => [commitId(commit), subject && h("small", plain(subject))];

/** @param {Api.SourceSummary} source */
export const newestCommit = ({ head, attempts }) =>
  commitWithSubject(head, attempts.find(({ commit }) => commit === head)?.subject);

/** @param {string} title @param {string} advice @param {Child} value */
const step = (title, advice, value) => h("div", h("h3", title), aside(advice), value);

/** @param {Api.SourceSummary} source @param {string} [secret] Only the answer to a change has it. */
export function forgeSetUp({ project, deploy_key: key, host_keys: hostKeys, webhook_url: url }, secret) {
  const webhook = "The repository is polled every minute. To deploy at once, add a webhook for pushes.";
  const unpublished = `After \`ctl console publish HOST\`, its URL is \`https://HOST/hooks/${project}\`.`;
  return [
    key &&
      step(
        "Deploy key",
        "Add it to the repository with read access, then check what the source needs, or sync.",
        command(key, "deploy key"),
      ),
    hostKeys.length > 0 &&
      step(
        "Host keys",
        "Compare these fingerprints with those that your forge publishes.",
        lines(hostKeys.map((fingerprint) => h("span.mono", fingerprint))),
      ),
    step("Webhook", url ? webhook : `${webhook} ${unpublished}`, url && command(url, "webhook URL")),
    secret && step("Webhook secret", "To see it again, choose Change, then Save.", command(secret, "webhook secret")),
  ];
}
