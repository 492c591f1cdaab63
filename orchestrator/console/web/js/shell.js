// What surrounds every view: the navigation, the caller, and the state of the connection.

import { projectAddress } from "./core/address.js";
import { h } from "./core/dom.js";
import { count, timeOfDay } from "./core/format.js";
import { cluster, isOutage } from "./data/cluster.js";
import { clusterProblems } from "./data/problems.js";
import { rolesOf, signOut } from "./data/session.js";
import { toneOf, topProjects } from "./data/states.js";
import { current, mayOpen } from "./router.js";
import { icon } from "./ui/icons.js";
import { loading } from "./ui/layout.js";
import { overlays } from "./ui/overlay.js";
import { state } from "./ui/text.js";

const PROJECTS_MAX = 8;

const SECTIONS = /** @type {const} */ ([
  ["/", "Overview", "overview"],
  ["/projects", "Projects", "project"],
  ["/sources", "Sources", "source"],
  ["/hosts", "Hosts", "host"],
  ["/routes", "Routes", "route"],
  ["/jobs", "Jobs", "job"],
  ["/volumes", "Volumes", "volume"],
  ["/events", "Events", "event"],
  ["/audit", "Audit", "audit"],
]);

/** @type {Record<typeof cluster.connection, [tone: Tone, word: string, warning?: string]>} */
const CONNECTIONS = {
  connecting: ["busy", "Connecting"],
  live: ["good", "Live"],
  silent: ["warn", "No answer", "The cluster does not answer."],
  leaderless: ["warn", "No leader", "No leader answers, so nothing can be changed."],
  lost: ["bad", "Offline", "The connection is lost."],
};

let isMenuOpen = false;
let drawnPath = "";

/** @param {boolean} isOpen */
function setMenu(isOpen) {
  isMenuOpen = isOpen;
}

/** @param {Api.GetCallerResponse} caller */
export function shell(caller) {
  const { snapshot } = cluster;
  const isInTabs = Boolean(document.activeElement?.closest(".tabs"));
  const problems = snapshot ? clusterProblems(snapshot).filter((one) => toneOf(one.state) !== "busy").length : 0;
  const content = snapshot && current.view ? current.view(snapshot) : [h("h1.unseen", "Console"), loading()];
  return h(
    "div.shell",
    { class: isOutage() && "outdated" },
    sidebar(caller, problems),
    h(
      "main",
      { tabindex: -1, drawn: (main) => arrive(main, isInTabs) },
      outageBanner(),
      h("div.page", { key: current.path }, content),
      overlays(),
    ),
  );
}

/**
 * Does what a browser does for a new page: sets the title, scrolls to the top and moves the focus.
 * @param {HTMLElement} main
 * @param {boolean} staysInTabs
 */
function arrive(main, staysInTabs) {
  const title = `${main.querySelector("h1")?.textContent} · Wherry`;
  if (document.title !== title) document.title = title;
  if (drawnPath && drawnPath !== current.path) {
    scrollTo(0, 0);
    const tab = staysInTabs && main.querySelector(".tabs [aria-current]");
    (tab instanceof HTMLElement ? tab : main).focus({ preventScroll: true });
  }
  drawnPath = current.path;
}

/** @param {Api.GetCallerResponse} caller @param {number} problems */
function sidebar(caller, problems) {
  const [tone, word] = CONNECTIONS[cluster.connection];
  const toggle = { "aria-label": "Menu", "aria-expanded": String(isMenuOpen), onclick: () => setMenu(!isMenuOpen) };
  return h(
    "header.sidebar",
    { class: isMenuOpen && "open", onkeydown: ({ key }) => key === "Escape" && setMenu(false) },
    h("button.button.skip", { onclick: () => document.querySelector("main")?.focus() }, "Skip to content"),
    h(
      "div.masthead",
      h("a.brand", { href: "#/" }, h("img", { src: "icon.svg", alt: "", width: 26, height: 26 }), "Wherry"),
      state(word, tone),
      h("button.button.quiet.menu", toggle, icon("menu")),
    ),
    navigation(problems),
    h(
      "div.caller",
      h("div", h("strong", caller.who), h("small", rolesInWords(caller))),
      h("button.button.quiet", { onclick: signOut, "aria-label": "Sign out", title: "Sign out" }, icon("leave")),
    ),
  );
}

/** @param {number} problems */
function navigation(problems) {
  /** @param {string} href */
  const isWithin = (href) => `#${current.path}/`.startsWith(`${href}/`);
  const all = cluster.snapshot ? topProjects(cluster.snapshot) : [];
  const projects = all.slice(0, PROJECTS_MAX).map(({ name }) => name);
  const more = all.length - projects.length;
  const addresses = [...projects.map(projectAddress), ...SECTIONS.map(([path]) => `#${path}`)];
  const here = addresses.find(isWithin);
  /** @param {string} href @param {Child[]} content */
  const entry = (href, ...content) => h("a", { key: href, href, "aria-current": href === here && "page" }, content);
  const counter =
    problems > 0 && h("span.counter", { "aria-hidden": "true", title: count(problems, "problem") }, problems);
  return h(
    "nav",
    { "aria-label": "Main", onclick: () => setMenu(false) },
    SECTIONS.filter(([path]) => mayOpen(path)).map(([path, title, picture]) => [
      entry(`#${path}`, icon(picture), title, path === "/" && counter),
      path === "/projects" &&
        h(
          "div.nested",
          projects.map((name) => entry(projectAddress(name), h("span.clip", name))),
          more > 0 && h("a", { key: "more", href: "#/projects" }, `and ${more} more`),
        ),
    ]),
  );
}

function outageBanner() {
  const [tone, , warning] = CONNECTIONS[cluster.connection];
  const since = cluster.confirmedAt ? `, last confirmed at ${timeOfDay(cluster.confirmedAt)}` : "";
  const age = cluster.snapshot && ` This page shows old data${since}.`;
  return (
    warning &&
    h("div.outage", { role: "alert", class: tone }, icon(tone), h("p", h("strong", warning), age, " Trying again…"))
  );
}

/** @param {Api.GetCallerResponse} caller */
const rolesInWords = (caller) =>
  rolesOf(caller)
    .map(({ role, project }) => (project ? `${role} of ${project}` : role))
    .join(", ");
