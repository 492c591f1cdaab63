// The heading and the tabs that all pages of a project, or of a service, have in common.

import { projectDataActions } from "../actions/data.js";
import { serviceActions } from "../actions/service.js";
import { undoProject } from "../actions/undo.js";
import { currentPath, projectAddress, serviceAddress } from "../core/address.js";
import { h } from "../core/dom.js";
import { count, figure, fullName } from "../core/format.js";
import { may } from "../data/session.js";
import { findService, servicesOf } from "../data/states.js";
import { button } from "../ui/controls.js";
import { deadEnd, heading } from "../ui/layout.js";
import { age, state } from "../ui/text.js";

/** @param {string} label @param {string} base @param {Record<string, boolean>} pages Whether each is offered. */
function tabs(label, base, pages) {
  /** @param {string} title @param {string} href */
  const tab = (title, href) => h("a", { href, "aria-current": href === `#${currentPath()}` && "page" }, title);
  return h(
    "nav.tabs",
    { "aria-label": label },
    tab("Summary", base),
    Object.entries(pages).map(([title, isOffered]) => isOffered && tab(title, `${base}/${title.toLowerCase()}`)),
  );
}

/** @param {Api.Snapshot} snapshot @param {Page} page @param {() => Child} content */
export function projectFrame(snapshot, page, content) {
  const project = snapshot.projects.find(({ name }) => name === page.project);
  if (!project) return deadEnd("Project not found", `\`${page.project}\` does not exist, or you may not see it.`);
  const { name, release } = project;
  return [
    heading(name, {
      trail: [["#/projects", "Projects"]],
      badge: state(project.state),
      summary: [
        `${count(servicesOf(snapshot, name).length, "service")} · release ${release}, `,
        age(project.applied_at_unix_ms),
        project.source && ` · ${project.mixed_sources ? "in part " : ""}${project.source.summary}`,
      ],
      actions: [
        projectDataActions(snapshot, name),
        may("Control/UndoProject", name) && button("Undo", () => undoProject(name), "undo"),
      ],
    }),
    tabs("Project", projectAddress(name), {
      Services: true,
      Releases: may("Console/GetReleases"),
      Images: may("Projects/GetImages", name) && !project.preview_of,
      Logs: may("Control/Logs"),
      Variables: may("Projects/GetSettings", name),
    }),
    content(),
  ];
}

/** @param {Api.Snapshot} snapshot @param {Page} page @param {(service: Api.Service) => Child} content */
export function serviceFrame(snapshot, page, content) {
  const service = findService(snapshot, page);
  if (!service) return deadEnd("Service not found", `\`${fullName(page)}\` does not exist, or you may not see it.`);
  const { key, job } = service;
  return [
    heading(key.service, {
      trail: [
        ["#/projects", "Projects"],
        [projectAddress(key.project), key.project],
      ],
      badge: job && service.state === "running" ? state("enabled", "idle") : state(service.state),
      summary: `${job ? "Job" : `${figure(service.ready)} of ${figure(service.replicas)} ready`} · ${service.image}`,
      actions: serviceActions(service),
    }),
    tabs("Service", serviceAddress(key), {
      Releases: may("Console/GetReleases") && !service.one_off,
      Logs: may("Control/Logs") && !job,
      Terminal: may("Console/OpenTerminal", key.project) && !job,
    }),
    content(service),
  ];
}

/**
 * For the pages that both projects and services have.
 * @param {Api.Snapshot} snapshot
 * @param {Page} page
 * @param {() => Child} content
 */
export const frame = (snapshot, page, content) => (page.service ? serviceFrame : projectFrame)(snapshot, page, content);
