// The list of all projects.

import { projectAddress } from "../core/address.js";
import { servicesOf, worstFirst } from "../data/states.js";
import { noProjects, readiness } from "../parts/projects.js";
import { searched, searchField } from "../ui/controls.js";
import { heading } from "../ui/layout.js";
import { table } from "../ui/table.js";
import { age, link, state } from "../ui/text.js";

/** @returns {View} */
export function open() {
  return (snapshot) => [
    heading("Projects", { summary: "Each project is one Compose file.", actions: searchField("Search projects") }),
    table({
      name: "Projects",
      rows: worstFirst(searched(snapshot.projects, (project) => [project.name, project.state])),
      key: (project) => project.name,
      columns: {
        Project: ({ name }) => link(projectAddress(name), name),
        State: (project) => state(project.state),
        Services: ({ name }) => servicesOf(snapshot, name).length,
        Tasks: ({ name }) => readiness(servicesOf(snapshot, name)),
        Release: (project) => project.release,
        Changed: (project) => age(project.applied_at_unix_ms),
      },
      none: noProjects(),
    }),
  ];
}
