// What several views show of a Git source: its commits, and what the forge must be told.

import { h } from "../core/dom.js";
import { plain } from "../core/format.js";
import { lines } from "../ui/layout.js";
import { aside, command } from "../ui/text.js";

const COMMIT_LENGTH = 7;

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
  const webhook = "The branch is polled every minute. To deploy at once, add a webhook for pushes.";
  const unpublished = `After \`ctl console publish HOST\`, its URL is \`https://HOST/hooks/${project}\`.`;
  return [
    key && step("Deploy key", "Add it to the repository with read access, then sync.", command(key, "deploy key")),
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
