// A card for each project, with the state of each of its services.

import { projectAddress, serviceAddress } from "../core/address.js";
import { h } from "../core/dom.js";
import { count, figure } from "../core/format.js";
import { may } from "../data/session.js";
import { servicesOf, toneOf, worstFirst } from "../data/states.js";
import { icon } from "../ui/icons.js";
import { empty } from "../ui/layout.js";
import { age, link, state } from "../ui/text.js";

const SERVICES_MAX = 8;

export const noProjects = () =>
  empty(
    "No projects yet",
    "Run this in a directory with a Compose file. The project appears here at once.",
    "ctl apply",
    may("Sources/PutSource") && h("a.button.primary", { href: "#/sources?add=1" }, "Or deploy a Git repository"),
  );

/** @param {Api.Service[]} services */
export function readiness(services) {
  const wanted = services.filter((service) => !["complete", "stopped"].includes(service.state));
  const ready = wanted.reduce((sum, service) => sum + Math.min(service.ready, service.replicas), 0);
  const replicas = wanted.reduce((sum, service) => sum + service.replicas, 0);
  return `${figure(ready)} of ${count(replicas, "task")} ready`;
}

/** @param {Api.Snapshot} snapshot @param {Api.Project} project @param {Api.ImageStatus[]} images Of all projects. */
export function projectCard(snapshot, project, images) {
  const services = worstFirst(servicesOf(snapshot, project.name));
  const more = services.length - SERVICES_MAX;
  const behind = images.filter((image) => image.project === project.name && image.state === "behind").length;
  return h(
    "li.card.project",
    { key: project.name },
    h("div.title", h("h3.grow", link(projectAddress(project.name), project.name)), state(project.state)),
    h("div.chips", services.slice(0, SERVICES_MAX).map(serviceChip), more > 0 && h("small", `and ${more} more`)),
    h("small", readiness(services), ` · release ${project.release}, `, age(project.applied_at_unix_ms)),
    previewSummary(snapshot, project),
    behind > 0 && h("small", link(`${projectAddress(project.name)}/images`, `${count(behind, "image")} behind`)),
  );
}

/**
 * Such as `3 previews: 1 degraded, 2 running`.
 * @param {Api.Snapshot} snapshot
 * @param {Api.Project} project
 */
function previewSummary({ projects }, { name }) {
  const previews = worstFirst(projects.filter((project) => project.preview_of === name));
  const states = [...Map.groupBy(previews, (preview) => preview.state)].map(([word, all]) => `${all.length} ${word}`);
  return previews.length > 0 && h("small", `${count(previews.length, "preview")}: ${states.join(", ")}`);
}

/** @param {Api.Service} service */
function serviceChip({ key, state: word }) {
  const tone = toneOf(word);
  return h(
    "a.chip",
    { key: key.service, href: serviceAddress(key), class: tone, title: word },
    icon(tone),
    h("span.clip", key.service),
  );
}
