// A project's stored variables and secrets. The server never sends a sealed value.

import { removeSecret, removeVariable, setSecret, setVariable } from "../actions/variables.js";
import { h } from "../core/dom.js";
import { shorten } from "../core/format.js";
import { query } from "../data/query.js";
import { may } from "../data/session.js";
import { projectFrame } from "../parts/frame.js";
import { button } from "../ui/controls.js";
import { empty, heading, loaded, notice, section } from "../ui/layout.js";
import { table } from "../ui/table.js";
import { age, aside } from "../ui/text.js";

const VALUE_LENGTH_MAX = 200;

/** @param {Page} page @returns {View} */
export function open(page) {
  const { project, signal } = page;
  const answer = query("Projects/GetSettings", { project }, signal);
  const content = () =>
    loaded(answer, ({ settings }) => {
      const own = settings.find((one) => one.project === project);
      const undeployed = own?.undeployed_variables ?? [];
      return [
        undeployed.length > 0 && notice(`These changes are not deployed yet: ${undeployed.join(", ")}.`),
        variables(project, own?.variables ?? {}),
        secrets(project, own?.secrets ?? {}),
      ];
    });
  return (snapshot) => {
    const isToCome = may("Projects/GetSettings", project) && !snapshot.projects.some(({ name }) => name === project);
    if (!isToCome) return projectFrame(snapshot, page, content);
    const summary = "This project is not deployed yet. Its first release can use what you store here.";
    return [heading(project, { trail: [["#/sources", "Sources"]], summary }), content()];
  };
}

/** @param {string} project @param {Record<string, Api.StoredVariable>} stored */
function variables(project, stored) {
  const list = table({
    name: "Variables",
    rows: Object.entries(stored),
    key: ([name]) => name,
    columns: {
      Name: ([name, { env_files: files }]) => [name, files.length > 0 && aside(`for ${files.join(", ")}`)],
      Changed: ([, variable]) => age(variable.changed_at_unix_ms),
      Value: ([, { sealed, digest, value }]) =>
        sealed ? h("span.muted", digest ? "sealed" : "lost") : shorten(value, VALUE_LENGTH_MAX),
      Actions: ([name]) =>
        h(
          "div.actions",
          button("Change", () => setVariable(project, stored, name)),
          button("Remove", () => removeVariable(project, name, Object.keys(stored).length === 1)),
        ),
    },
    wide: ["Value"],
    none: empty(
      "No stored variables",
      "They take the place of a `.env` file that is not in Git. `ctl env import FILE` stores a whole file.",
    ),
  });
  return section(
    "Variables",
    list,
    button("Set variable", () => setVariable(project, stored)),
  );
}

/** @param {string} project @param {Record<string, Api.StoredSecret>} stored */
function secrets(project, stored) {
  const list = table({
    name: "Secrets",
    rows: Object.entries(stored),
    key: ([name]) => name,
    columns: {
      Name: ([name]) => name,
      Created: ([, secret]) => age(secret.created_at_unix_ms),
      Actions: ([name]) =>
        h(
          "div.actions",
          button("Replace", () => setSecret(project, name)),
          button("Remove", () => removeSecret(project, name)),
        ),
    },
    none: empty("No stored secrets", "A Compose file uses one as a secret with `external: true`."),
    pageFilter: "secrets",
  });
  return section(
    "Secrets",
    list,
    button("Create secret", () => setSecret(project)),
  );
}
