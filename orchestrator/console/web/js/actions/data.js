// Backs up, restores and promotes volumes. The server chooses the snapshots and words the questions, with ctl's code.

import { h, redraw } from "../core/dom.js";
import { bytes, ctl, dateAndTime, messageOf } from "../core/format.js";
import { call, stream } from "../data/api.js";
import { cluster } from "../data/cluster.js";
import { may } from "../data/session.js";
import { button } from "../ui/controls.js";
import { loading, notice } from "../ui/layout.js";
import { age, prose } from "../ui/text.js";
import { confirmOperation, sentence } from "./operation.js";

/** @typedef {{project: string, volume?: string}} Subject */

/** @param {Subject} subject */
const nameOf = ({ project, volume }) => (volume ? `${project}/${volume}` : project);

/** @param {Api.BackupSnapshot} snapshot */
const shortId = ({ id }) => id.slice(0, 8);

/** @param {Api.Volume} volume Its state is `host-down` if its node is. */
export function volumeActions({ project, name, state, standby, backup }) {
  if (state === "abandoned") return undefined;
  const subject = { project, volume: name };
  const isLost = state === "host-down" || state === "missing";
  const buttons = [
    isLost && standby?.taken_at_unix_ms && may("Console/PlanPromotion") && button("Promote", () => promote(subject)),
    backup && !isLost && backUpButton(subject),
    backup && restoreButton(subject),
  ];
  return buttons.some(Boolean) && h("div.actions", buttons);
}

/** @param {Api.Snapshot} snapshot @param {string} project */
export const projectDataActions = (snapshot, project) =>
  snapshot.volumes.some((volume) => volume.project === project && volume.backup) && [
    backUpButton({ project }),
    restoreButton({ project }),
  ];

/** @param {Subject} subject */
const backUpButton = (subject) => may("Copies/RunBackup", subject.project) && button("Back up", () => backUp(subject));

/** @param {Subject} subject */
const restoreButton = (subject) => may("Console/RestoreBackups") && button("Restore", () => restore(subject));

/** @param {Subject} subject */
function backUp(subject) {
  confirmOperation({
    title: `Back up ${nameOf(subject)}`,
    verb: "Back up",
    body: () => h("p", "A backup is made now, with the same settings as a scheduled one."),
    command: () => ctl("backup", "run", nameOf(subject)),
    start: (signal, receive) => stream("Copies/RunBackup", { ...subject, detach: true }, signal, receive),
  });
}

/** @param {Subject} subject */
function promote(subject) {
  const plan = pending(call("Console/PlanPromotion", subject));
  confirmOperation({
    title: `Promote the standby copy of ${nameOf(subject)}`,
    verb: "Promote",
    isDisruptive: true,
    body: () => (plan.value ? question(plan.value) : placeholder(plan.error)),
    command: () => (plan.value ? ctl("volume", "promote", nameOf(subject)) : ""),
    start: (signal, receive) => stream("Copies/PromoteVolume", { ...subject, detach: true }, signal, receive),
    warningsAfterwards: () => outdatedMigrations(subject),
  });
}

/**
 * The steps name their snapshots, so a backup that is made meanwhile cannot change what is restored.
 * @param {Subject} subject
 */
function restore(subject) {
  /** @type {{snapshot?: string, from?: string}} */
  const options = {};
  const first = pending(call("Console/PlanRestore", subject));
  let plan = first;

  /** @param {string} label @param {keyof typeof options} name @param {string[][]} choices Values and their texts. */
  function select(label, name, choices) {
    /** @type {Props} */
    const props = {
      onchange(event) {
        options[name] = event.currentTarget.value || undefined;
        plan = pending(call("Console/PlanRestore", { ...subject, ...options }));
      },
    };
    return (
      choices.length > 1 &&
      h(
        "label.field.full",
        label,
        h(
          "select",
          props,
          choices.map(([value, text]) => h("option", { value }, text)),
        ),
      )
    );
  }

  const flags = () => Object.entries(options).flatMap(([name, value]) => (value ? [`--${name}`, value] : []));
  confirmOperation({
    title: `Restore ${nameOf(subject)}`,
    verb: "Restore",
    isDisruptive: true,
    body: () => [
      first.value && [
        select("Snapshot", "snapshot", [["", "The newest"], ...first.value.available.map(snapshotChoice)]),
        select("Cluster", "from", [["", "Choose one"], ...first.value.origins.map((origin) => [origin, origin])]),
      ],
      plan.value ? restorePlan(plan.value) : placeholder(plan.error),
    ],
    command: () => (plan.value?.steps.length ? ctl("backup", "restore", nameOf(subject), ...flags()) : ""),
    start: (signal, receive) => stream("Console/RestoreBackups", { steps: plan.value?.steps }, signal, receive),
    warningsAfterwards: () => [plan.value?.warning_afterwards ?? "", ...outdatedMigrations(subject)],
  });
}

/** @param {Api.BackupSnapshot} snapshot */
function snapshotChoice(snapshot) {
  const parts = [shortId(snapshot), dateAndTime(Number(snapshot.at_unix_ms)), Object.keys(snapshot.volumes).join(", ")];
  if (snapshot.provenance === "BACKUP_PROVENANCE_FOREIGN") parts.push(`cluster ${snapshot.origin}`);
  if (snapshot.of_earlier_project) parts.push("earlier project");
  if (!Number(snapshot.bytes)) parts.push("empty");
  return [shortId(snapshot), parts.join(" · ")];
}

/** @param {Api.PlanRestoreResponse} plan */
function restorePlan({ chosen, confirmation, refusal }) {
  if (!confirmation) return notice(refusal.map(sentence).join(" "), "bad", "alert");
  const snapshots = chosen.map((one) =>
    h(
      "div",
      h("strong", Object.keys(one.volumes).join(", ")),
      h("small", `Snapshot ${shortId(one)} in ${one.target} · ${bytes(one.bytes)} · `, age(one.at_unix_ms)),
    ),
  );
  return [snapshots, question(confirmation)];
}

/** @param {Api.Confirmation} confirmation */
const question = (confirmation) => [
  confirmation.notes.map((note) => h("p", prose(sentence(note)))),
  confirmation.warnings.map((warning) => notice(sentence(warning))),
  h("p", confirmation.question),
];

/** @param {string} error */
const placeholder = (error) => (error ? notice(sentence(error), "bad", "alert") : loading());

/**
 * A service that has completed has a reason if the data under it was replaced.
 * @param {Subject} subject
 */
const outdatedMigrations = ({ project }) =>
  (cluster.snapshot?.services ?? [])
    .filter(({ key, state }) => key.project === project && state === "complete")
    .map(({ reason }) => reason);

/**
 * An answer that is drawn when it arrives.
 * @template Value
 * @param {Promise<Value>} answer
 */
function pending(answer) {
  /** @type {{value?: Value, error: string}} */
  const result = { error: "" };
  answer
    .then(
      (value) => Object.assign(result, { value }),
      (error) => Object.assign(result, { error: messageOf(error) }),
    )
    .then(redraw);
  return result;
}
