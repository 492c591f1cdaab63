// The changes to a service or job: scale, restart, stop, start, and steering its update.

import { h } from "../core/dom.js";
import { count, ctl, fullName } from "../core/format.js";
import { call } from "../data/api.js";
import { may } from "../data/session.js";
import { button } from "../ui/controls.js";
import { prose } from "../ui/text.js";
import { confirmChange } from "./confirm.js";
import { jobAction } from "./job.js";
import { undoService } from "./undo.js";

const REPLICAS_MAX = 10_000;

const STEERING = /** @type {const} */ ({
  Pause: ["ROLLOUT_ACTION_PAUSE", "No further slots are updated.", "The update is paused."],
  Resume: ["ROLLOUT_ACTION_RESUME", "The update continues, and ignores the failures so far.", "The update continues."],
  Promote: ["ROLLOUT_ACTION_PROMOTE", "This step ends, and the new version gets more requests.", "The step has ended."],
  Abort: ["ROLLOUT_ACTION_ABORT", "All services of this release are rolled back.", "The update is aborted."],
});
const LIFECYCLE = /** @type {const} */ ({
  Restart: {
    action: "LIFECYCLE_ACTION_RESTART",
    progress: "Restarting",
    effect: "Its containers are replaced as in an update, in a new release. Stopped services that it needs start too.",
  },
  Stop: {
    action: "LIFECYCLE_ACTION_STOP",
    progress: "Stopping",
    effect: "Its containers are removed, and none runs until you start it again. Its volumes and releases stay.",
  },
  Start: {
    action: "LIFECYCLE_ACTION_START",
    progress: "Starting",
    effect: "The stopped services that it depends on start too.",
  },
});

/**
 * The buttons that the caller may use.
 * @param {Api.Service} service
 */
export function serviceActions(service) {
  const { key, job, state } = service;
  if (service.one_off || state === "deleting") return undefined;
  const isStopped = state === "stopped" || state === "stopping";
  const toggle = isStopped ? "Start" : "Stop";
  return [
    jobAction(service),
    may("Control/ScaleService", key.project) &&
      !job &&
      !service.global &&
      button("Scale", () => scale(service), "scale"),
    may("Services/ChangeLifecycle", key.project) && [
      !job && !isStopped && button("Restart", () => changeLifecycle(key, "Restart"), "restart"),
      button(toggle, () => changeLifecycle(key, toggle), isStopped ? "start" : "stop"),
    ],
    may("Control/SteerRollout", key.project) && button("Undo", () => undoService(key), "undo"),
  ];
}

/** @param {Api.Service} service */
function scale({ key, replicas, scaling }) {
  const name = fullName(key);
  const later = scaling
    ? "Autoscaling goes on from the new number."
    : "The next `ctl apply` sets the Compose file's number again.";
  let text = String(replicas);
  /** @type {Props} */
  const field = {
    type: "number",
    inputmode: "numeric",
    min: scaling?.min ?? 0,
    max: scaling?.max ?? REPLICAS_MAX,
    required: true,
    autofocus: true,
    onfocus: (event) => event.currentTarget.select(),
    oninput(event) {
      text = event.currentTarget.value;
    },
  };
  confirmChange({
    title: `Scale ${name}`,
    verb: "Scale",
    body: () => [
      h("p", prose(`It has ${count(replicas, "replica")}. ${later}`)),
      h("label.field", "Replicas", h("input", { ...field, value: text })),
    ],
    command: () => (/^\d+$/.test(text) ? ctl("scale", `${name}=${Number(text)}`) : ""),
    async send(request) {
      const { changed } = await call("Control/ScaleService", { request, service: key, replicas: Number(text) });
      return changed ? `Scaling ${name} to ${count(Number(text), "replica")}.` : "Nothing had to change.";
    },
  });
}

/** @param {Api.ServiceKey} key @param {keyof typeof LIFECYCLE} verb */
function changeLifecycle(key, verb) {
  const { action, progress, effect } = LIFECYCLE[verb];
  confirmChange({
    title: `${verb} ${fullName(key)}`,
    verb,
    isDisruptive: verb === "Stop",
    body: () => h("p", effect),
    command: () => ctl(verb.toLowerCase(), fullName(key)),
    async send(request) {
      const answer = await call("Services/ChangeLifecycle", {
        request,
        project: key.project,
        services: [key.service],
        action,
      });
      return [answer.changed ? `${progress} ${fullName(key)}.` : "Nothing had to change.", ...answer.notices].join(
        "\n",
      );
    },
  });
}

/** @param {Api.ServiceKey} key @param {keyof typeof STEERING} verb */
export function steerUpdate(key, verb) {
  const [action, effect, result] = STEERING[verb];
  confirmChange({
    title: `${verb} the update of ${fullName(key)}`,
    verb,
    body: () => h("p", effect),
    command: () => ctl("rollout", verb.toLowerCase(), fullName(key)),
    async send(request) {
      await call("Control/SteerRollout", { request, service: key, action });
      return result;
    },
  });
}
