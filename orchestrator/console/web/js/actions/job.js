// Starts a run of a job.

import { h } from "../core/dom.js";
import { ctl, fullName } from "../core/format.js";
import { call } from "../data/api.js";
import { may } from "../data/session.js";
import { button } from "../ui/controls.js";
import { confirmChange } from "./confirm.js";

/** Leaves room for the suffix in the name of a run. */
const STEM_LENGTH_MAX = 40;

/** @param {Api.Service} service */
export const jobAction = ({ key, job, state }) =>
  job && state !== "deleting" && may("Services/Run", key.project) && button("Run", () => run(key), "start");

/** @param {Api.ServiceKey} key */
function run(key) {
  // It is drawn once, because a request that is sent again must have the same content.
  const name = `${key.service.slice(0, STEM_LENGTH_MAX).replaceAll(".", "-")}-run-${crypto.randomUUID().slice(0, 6)}`;
  confirmChange({
    title: `Run ${fullName(key)}`,
    verb: "Run",
    body: () => h("p", "The job runs once, now. Its schedule does not change."),
    command: () => ctl("run", "--detach", fullName(key)),
    async send(request) {
      await call("Services/Run", { request, service: key, name });
      return `Created run ${key.project}/${name}.`;
    },
  });
}
