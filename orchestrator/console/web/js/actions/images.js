// Asks the registries for newer images of a project, and installs them.

import { h, redraw } from "../core/dom.js";
import { ctl, fullName, messageOf } from "../core/format.js";
import { call } from "../data/api.js";
import { may } from "../data/session.js";
import { button } from "../ui/controls.js";
import { lines, notice } from "../ui/layout.js";
import { toast } from "../ui/overlay.js";
import { prose } from "../ui/text.js";
import { confirmOperation, sentence } from "./operation.js";

const CHECK_WITHIN_MS = 10 * 60_000;
/** An update answers only after its pulls and backups. ctl waits as long. */
const UPDATE_WITHIN_MS = 4 * 3_600_000;

/**
 * A check changes no service, so it needs no confirmation.
 * @param {string} project
 * @param {() => void} refresh
 */
export function checkAction(project, refresh) {
  let isChecking = false;
  async function check() {
    if (isChecking) return;
    isChecking = true;
    await call("Projects/CheckImages", { project }, { withinMs: CHECK_WITHIN_MS }).catch((error) =>
      toast(`The images could not be checked: ${messageOf(error)}`),
    );
    isChecking = false;
    refresh();
    redraw();
  }
  return () => may("Projects/CheckImages", project) && button(isChecking ? "Checking…" : "Check now", check, "restart");
}

/**
 * A button for those of the images that are behind. Only `ctl update-images --retry` installs a rejected one.
 * @param {string} text
 * @param {string} project
 * @param {Api.ImageStatus[]} images
 */
export function updateAction(text, project, images) {
  const behind = images.filter(({ state }) => state === "behind");
  return behind.length > 0 && may("Projects/UpdateImages", project) && button(text, () => update(project, behind));
}

/** @param {string} project @param {Api.ImageStatus[]} behind */
function update(project, behind) {
  const risky = behind.filter(({ risk }) => risk);
  const images = Object.fromEntries(behind.map(({ image, latest_digest: digest }) => [image, digest]));
  confirmOperation({
    title: `Update images of ${project}`,
    verb: "Update",
    isDisruptive: risky.length > 0,
    meanwhile: "The images are pulled, and the volumes are backed up. This can take some minutes. Keep the tab open.",
    body: () => [
      h("div", lines(behind.map(({ image, services }) => [h("strong", image), ` for ${services.join(", ")}`]))),
      h("p", prose("The project's volumes with `backup` are backed up first. Then a release installs the images.")),
      risky.map(({ image, risk }) => notice(`\`${image}\`: ${sentence(risk)}`)),
    ],
    command: () => ctl("update-images", ...behind.map(({ services }) => fullName({ project, service: services[0] }))),
    async start(signal, receive) {
      const options = { signal, withinMs: UPDATE_WITHIN_MS };
      const { changed, release, notices } = await call("Projects/UpdateImages", { project, images }, options);
      for (const message of notices) receive({ message, warning: true });
      const message = changed
        ? `Created release ${release} of ${project}, with the newer images.`
        : "Nothing had to change: only the images of other platforms were newer.";
      receive({ message, done: true });
    },
  });
}
