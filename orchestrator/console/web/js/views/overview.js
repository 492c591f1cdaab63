// The first page: whether all is well, and if not, why. Below that are projects, hosts and recent releases.

import { serviceAddress, withFilters } from "../core/address.js";
import { h } from "../core/dom.js";
import { count, fullName } from "../core/format.js";
import { cluster, isOutage, now } from "../data/cluster.js";
import { alerts, clusterProblems, gateway, RECENT_MS } from "../data/problems.js";
import { query } from "../data/query.js";
import { may } from "../data/session.js";
import { isSettled, nodesByName, servicesOf, toneOf, topProjects, worstFirst } from "../data/states.js";
import { hostMeters } from "../parts/meters.js";
import { problemList } from "../parts/problems.js";
import { noProjects, projectCard, readiness } from "../parts/projects.js";
import { recentReleases } from "../parts/releases.js";
import { icon } from "../ui/icons.js";
import { empty, loaded, notice, section } from "../ui/layout.js";
import { age, aside, hostLink, link, state } from "../ui/text.js";

const PROJECTS_MAX = 9;
const HOSTS_MAX = 6;
const RELEASES_MAX = 5;
const INCIDENTS_MAX = 5;

/** @param {Page} page @returns {View} */
export function open({ signal }) {
  const releases = query("Console/GetReleases", { limit: RELEASES_MAX }, signal, { everyMs: 30_000 });
  // An older server does not list this call. Its failure is not shown, because the cards only hint at the images.
  const images = may("Projects/GetImages")
    ? query("Projects/GetImages", {}, signal, { everyMs: 60_000, followsChanges: false })
    : undefined;
  const meters = hostMeters(signal);
  return (snapshot) => {
    const [projects, { nodes }] = [topProjects(snapshot), snapshot];
    const names = new Set(projects.map(({ name }) => name));
    const services = servicesOf(snapshot).filter(({ key }) => names.has(key.project));
    const problems = clusterProblems(snapshot);
    const [tone, words] = verdict({ ...snapshot, projects }, problems);
    const error = !isOutage() && (alerts.error || gateway.error);
    const sizes = [count(projects.length, "project"), count(nodes.length, "host"), readiness(services)];
    const cards = worstFirst(projects)
      .slice(0, PROJECTS_MAX)
      .map((project) => projectCard(snapshot, project, images?.value?.images ?? []));
    return [
      h("h1.unseen", "Overview"),
      h(
        "div.verdict",
        { class: tone },
        icon(tone),
        h(
          "div",
          h("h2", { "aria-live": "polite" }, words),
          h("p.muted", isOutage() && "Last known: ", sizes.join(" · ")),
        ),
      ),
      error && notice(`Problems may be missing from this page: ${error}`),
      problemList(problems),
      recentIncidents(),
      section(
        "Projects",
        cards.length > 0 ? h("ul.projects", cards) : noProjects(),
        projects.length > PROJECTS_MAX && link("#/projects", `All ${snapshot.projects.length} projects`),
      ),
      h(
        "div.halves",
        section(
          "Hosts",
          hostList(snapshot, meters),
          nodes.length > HOSTS_MAX && link("#/hosts", `All ${nodes.length} hosts`),
        ),
        section("Recent releases", loaded(releases, recentReleases)),
      ),
    ];
  };
}

/** The open ones are among the problems. */
function recentIncidents() {
  const ended = alerts.value?.incidents?.items.filter((one) => Number(one.ended_unix_ms) > now() - RECENT_MS) ?? [];
  const rows = ended.slice(-INCIDENTS_MAX).map(({ service, began_unix_ms: incident, cause }) => {
    const address = withFilters(serviceAddress(service), { incident });
    const what = h("div.grow", link(address, fullName(service)), aside(cause));
    return h("li", { key: address }, what, h("div.end", age(incident)));
  });
  return rows.length > 0 && section("Recent incidents", h("ul.card.rows", rows.toReversed()));
}

/**
 * All is well only if every source has answered, is current, and reports nothing.
 * @param {Api.Snapshot} snapshot
 * @param {{state: string}[]} problems
 * @returns {[Tone, string]}
 */
function verdict({ projects, nodes }, problems) {
  const serious = problems.filter((problem) => toneOf(problem.state) !== "busy").length;
  if (isOutage()) return ["idle", "The present state is unknown"];
  if (serious > 0)
    return [toneOf(problems[0].state), `${count(serious, "problem")} ${serious === 1 ? "needs" : "need"} attention`];
  if (alerts.error || gateway.error) return ["idle", "The present state is unknown"];
  if (cluster.connection !== "live" || !alerts.isCurrent || !gateway.isCurrent) return ["idle", "Checking…"];
  if (projects.some((project) => project.state === "degraded")) return ["warn", "A project is degraded"];
  if (problems.length > 0 || !projects.every((project) => isSettled(project.state)))
    return ["busy", "Changes are under way"];
  if (gateway.value?.routes.some((route) => route.state === "inactive")) return ["idle", "Some routes are inactive"];
  return nodes.length + projects.length === 0 ? ["idle", "Nothing runs yet"] : ["good", "All is well"];
}

/** @param {Api.Snapshot} snapshot @param {ReturnType<typeof hostMeters>} meters */
function hostList(snapshot, meters) {
  if (snapshot.nodes.length === 0) return empty("No hosts to show");
  return h(
    "ul.card.rows",
    worstFirst(nodesByName(snapshot))
      .slice(0, HOSTS_MAX)
      .map((node) =>
        h(
          "li",
          { key: node.info.id },
          h(
            "div.grow",
            hostLink(snapshot, node.info.id),
            h("small", count(node.tasks, "task")),
            h("div.meters", meters.cpu(node, "CPU"), meters.memory(node, "RAM"), meters.disk(node, "Disk")),
          ),
          h("div.end", state(node.state)),
        ),
      ),
  );
}
