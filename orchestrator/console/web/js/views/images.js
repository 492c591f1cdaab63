// A project's images, and whether their tags point to newer ones. The states and their causes are the server's.

import { checkAction, updateAction } from "../actions/images.js";
import { h } from "../core/dom.js";
import { ctl, duration } from "../core/format.js";
import { query } from "../data/query.js";
import { projectFrame } from "../parts/frame.js";
import { empty, loaded, notice, section } from "../ui/layout.js";
import { table } from "../ui/table.js";
import { age, aside, prose, state } from "../ui/text.js";

/** @param {Page} page @returns {View} */
export function open(page) {
  const { project, signal } = page;
  const answer = query("Projects/GetImages", { project }, signal, { everyMs: 30_000 });
  const check = checkAction(project, answer.refresh);
  return (snapshot) =>
    projectFrame(snapshot, page, () =>
      loaded(answer, ({ images, image_checks: hasChecks }) => [
        !hasChecks && checksAreOff(),
        section("Images", imageTable(project, images), h("div.actions", check(), updateAll(project, images))),
      ]),
    );
}

function checksAreOff() {
  const line = ctl("cluster", "settings", "--image-checks", "true");
  const advice = `An admin can switch them on with \`${line}\`.`;
  return notice(`Daily checks are off, except for images with \`auto_update\`. ${advice}`, "idle");
}

/** @param {string} project @param {Api.ImageStatus[]} images */
const updateAll = (project, images) =>
  images.filter((image) => image.state === "behind").length > 1 && updateAction("Update all", project, images);

/** @param {string} project @param {Api.ImageStatus[]} images */
function imageTable(project, images) {
  /** @param {Api.ImageStatus} image */
  const action = (image) => updateAction("Update", project, [image]);
  return table({
    name: "Images",
    rows: images,
    key: ({ image }) => image,
    columns: {
      Image: ({ image, services }) => [image, aside(services.join(", "))],
      State: ({ state: word, behind_since_unix_ms: since }) => [
        state(word, word === "skipped" ? "idle" : undefined),
        age(since) && h("small", "first noticed ", age(since)),
      ],
      Checked: (image) => age(image.checked_at_unix_ms) ?? "never",
      Updates: updates,
      Detail: ({ detail, has_exact_version: isExact }) => [
        detail && prose(detail),
        isExact && aside("The tag names an exact version. Newer version tags are not looked for."),
      ],
      ...(images.some(action) && { Action: action }),
    },
    wide: ["Detail"],
    none: empty("No images to show"),
  });
}

/** @param {Api.ImageStatus} image */
function updates({ auto_update: setting, update_at_unix_ms: at }) {
  if (!setting) return "manual";
  const wait = Number(setting.min_age_ms);
  return ["automatic", age(at) ? h("small", "due ", age(at)) : wait > 0 && aside(`minimum age ${duration(wait)}`)];
}
