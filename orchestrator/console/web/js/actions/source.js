// Syncs, redeploys, pauses, resumes and removes a project's Git source.

import { setFilters } from "../core/address.js";
import { h } from "../core/dom.js";
import { ctl } from "../core/format.js";
import { call } from "../data/api.js";
import { may } from "../data/session.js";
import { button } from "../ui/controls.js";
import { confirmChange } from "./confirm.js";
import { changeSource } from "./source-form.js";
import { checkNeeds } from "./source-needs.js";

const STEERING = /** @type {const} */ ({
  Sync: {
    action: "STEER_SOURCE_ACTION_SYNC",
    picture: "restart",
    effect: "The branch's newest commit is deployed now, even if it has been deployed before or has failed.",
    done: "The newest commit will be deployed.",
  },
  Redeploy: {
    action: "STEER_SOURCE_ACTION_REDEPLOY",
    picture: "restart",
    effect: "The commit that runs is deployed again, with the variables that are stored now.",
    done: "The commit that runs will be deployed again.",
  },
  Pause: {
    action: "STEER_SOURCE_ACTION_PAUSE",
    picture: "pause",
    effect: "No commit is deployed until you resume the source. A running build is cancelled.",
    done: "Paused the source.",
  },
  Resume: {
    action: "STEER_SOURCE_ACTION_RESUME",
    picture: "start",
    effect: "If the branch has a new commit, it is deployed now.",
    done: "Resumed the source.",
  },
});

/** @param {Api.SourceSummary} source */
export function sourceActions(source) {
  const { project } = source;
  /** @type {(keyof typeof STEERING)[]} */
  const verbs = source.state === "paused" ? ["Resume"] : ["Sync", "Pause"];
  if (source.running_commit) verbs.splice(-1, 0, "Redeploy");
  return [
    may("Sources/SteerSource", project) &&
      verbs.map((verb) => button(verb, () => steer(project, verb), STEERING[verb].picture)),
    may("Sources/InspectSource", project) && button("Check what it needs", () => checkNeeds(source)),
    may("Sources/PutSource", project) && button("Change", () => changeSource(source)),
    may("Sources/RemoveSource", project) && button("Remove", () => remove(project)),
  ];
}

/** @param {string} project @param {keyof typeof STEERING} verb */
function steer(project, verb) {
  const { action, effect, done } = STEERING[verb];
  const words = verb === "Redeploy" ? ["sync", project, "--keep-commit"] : [verb.toLowerCase(), project];
  const closed = confirmChange({
    title: `${verb} the source of ${project}`,
    verb,
    body: () => h("p", effect),
    command: () => ctl("source", ...words),
    async send(request) {
      await call("Sources/SteerSource", { request, project, action });
      if (!closed.aborted) setFilters({ attempt: "" });
      return done;
    },
  });
}

/** @param {string} project */
function remove(project) {
  const closed = confirmChange({
    title: `Remove the source of ${project}`,
    verb: "Remove",
    isDisruptive: true,
    body: () => h("p", "The project keeps running, but pushes no longer deploy it."),
    command: () => ctl("source", "remove", project),
    async send(request) {
      await call("Sources/RemoveSource", { request, project });
      if (!closed.aborted) location.hash = "#/sources";
      return `Removed the source of ${project}.`;
    },
  });
}
