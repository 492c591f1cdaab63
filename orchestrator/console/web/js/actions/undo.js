// Returns a service or a project to an earlier release. The release is always chosen, shown and sent by its number, so
// that a deployment which happens meanwhile cannot change where the undo goes.

import { h, redraw } from "../core/dom.js";
import { count, ctl, fullName, messageOf, shorten } from "../core/format.js";
import { call } from "../data/api.js";
import { isRestart, isRollback } from "../data/compat.js";
import { toneOf } from "../data/states.js";
import { icon } from "../ui/icons.js";
import { empty, loaded } from "../ui/layout.js";
import { age, prose, state } from "../ui/text.js";
import { confirmChange } from "./confirm.js";

const NAMES_LENGTH_MAX = 200;

/** @typedef {(Api.Release | Api.ProjectRelease) & {detail: string, outcomes: string[]}} Candidate */

/** @param {Api.ServiceKey} service */
export function undoService(service) {
  return undo({
    name: fullName(service),
    effect: "The service gets the definition of an earlier release, in a rolling update.",
    target: [fullName(service)],
    scope: service,
    async load() {
      const { releases } = await call("Control/GetHistory", { service });
      return releases.toReversed().map((release) => {
        const size = release.global ? "on every host" : count(release.replicas, "replica");
        return { ...release, detail: `${release.image} · ${size}`, outcomes: [release.outcome] };
      });
    },
    send: (fields) => call("Control/SteerRollout", { ...fields, service, action: "ROLLOUT_ACTION_UNDO" }),
  });
}

/** @param {string} project */
export function undoProject(project) {
  return undo({
    name: project,
    effect: "All services get the definitions of an earlier release. Those added or deleted since stay as they are.",
    target: ["-p", project],
    scope: { project },
    async load() {
      const { releases } = await call("Console/GetReleases", { project });
      return releases.map((release, index) => ({
        ...release,
        detail: changedIn(releases.slice(0, index)),
        outcomes: release.services.map(({ outcome }) => outcome),
      }));
    },
    send: (fields) => call("Control/UndoProject", { ...fields, project }),
  });
}

/** @param {Api.ProjectRelease[]} later */
function changedIn(later) {
  const changed = later.flatMap(({ services }) => services.filter(({ change }) => change === "changed"));
  const names = [...new Set(changed.map(({ service }) => service))].join(", ");
  return names && `Changed since: ${shorten(names, NAMES_LENGTH_MAX)}`;
}

/**
 * The outcome that speaks against a release. The release that a rollback makes has the outcome of the one that failed.
 * @param {Candidate} candidate
 */
function flawOf(candidate) {
  const own = candidate.outcomes.filter((outcome) => outcome && !(outcome === "rolled-back" && isRollback(candidate)));
  return own.find((outcome) => toneOf(outcome) !== "good");
}

/**
 * A release without an outcome, such as a change of scale, has the containers of the one before it.
 * @param {Candidate[]} candidates A release, and those before it.
 */
function isSafeDefault(candidates) {
  const judged = candidates.find(({ outcomes }) => outcomes.some(Boolean));
  return !judged || !flawOf(judged);
}

/**
 * @param {object} subject
 * @param {string} subject.name
 * @param {string} subject.effect
 * @param {string[]} subject.target How ctl names it.
 * @param {{project: string, service?: string}} subject.scope
 * @param {() => Promise<Candidate[]>} subject.load The newest comes first.
 * @param {(fields: {request: Api.RequestId, to_release: string}) => Promise<Api.ApplyProjectResponse>} subject.send
 */
async function undo({ name, effect, target, scope, load, send }) {
  /** @type {{value: Candidate[] | undefined, error: string}} */
  const earlier = { value: undefined, error: "" };
  let chosen = "";
  /** @type {Api.UndoEffect[]} */
  let effects = [];

  /** @param {Candidate} candidate */
  function choice(candidate) {
    const { number, what, detail } = candidate;
    const flaw = flawOf(candidate);
    const onchange = () => {
      chosen = number;
    };
    return h(
      "label",
      h("input", { type: "radio", name: "release", checked: chosen === number, onchange }),
      h(
        "span.grow",
        h("strong", `Release ${number}`),
        " ",
        h("span.muted", prose(what), ", ", age(candidate.at_unix_ms)),
        h("small", detail),
        effects
          .find(({ release }) => release === number)
          ?.other_data.map((sentence) => h("small", h("span.state.warn", icon("warn")), " ", prose(sentence))),
      ),
      flaw && state(flaw),
    );
  }

  confirmChange({
    title: `Undo ${name}`,
    verb: "Undo",
    body: () => [
      h("p", effect, prose(" Change the Compose file too, or the next `ctl apply` deploys it again.")),
      loaded(earlier, (candidates) =>
        candidates.length === 0
          ? empty("No earlier release is kept")
          : h(
              "div.card.choices",
              { role: "radiogroup", "aria-label": "Release to go back to" },
              candidates.map(choice),
            ),
      ),
    ],
    command: () => chosen && ctl("rollout", "undo", ...target, "--to-release", chosen),
    async send(request) {
      const { changed, release, notices } = await send({ request, to_release: chosen });
      const outcome = changed
        ? `${name} goes back to release ${chosen}, as release ${release}.`
        : `Nothing had to change: ${name} is already as in release ${chosen}.`;
      return [outcome, ...notices].join("\n");
    },
  });
  try {
    const [[newest, ...others], preview] = await Promise.all([load(), call("History/PreviewUndo", scope)]);
    effects = preview.effects;
    earlier.value = others;
    // After a rollback or a restart, the last good release is the one that runs. The person must choose then.
    const repeatsEarlier = newest && (isRollback(newest) || isRestart(newest));
    if (!repeatsEarlier) chosen = others.find((_, index) => isSafeDefault(others.slice(index)))?.number ?? "";
  } catch (error) {
    earlier.error = messageOf(error);
  }
  redraw();
}
