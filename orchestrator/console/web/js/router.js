// Loads and opens the view that the address names, and closes the one before it.

import { currentPath } from "./core/address.js";
import { h, redraw } from "./core/dom.js";
import { may } from "./data/session.js";
import { deadEnd } from "./ui/layout.js";
import { closeDialog } from "./ui/overlay.js";

const PROJECT = "/projects/(?<project>[^/]+)";
const SERVICE = `${PROJECT}/services/(?<service>[^/]+)`;

/** @type {[path: string, needs: Call, load: () => Promise<{open: (page: Page) => View}>][]} */
const ROUTES = [
  ["/", "Control/GetSnapshot", () => import("./views/overview.js")],
  ["/projects", "Control/GetSnapshot", () => import("./views/projects.js")],
  [PROJECT, "Control/GetSnapshot", () => import("./views/project.js")],
  [`${PROJECT}/services`, "Control/GetSnapshot", () => import("./views/services.js")],
  [`${PROJECT}/releases`, "Console/GetReleases", () => import("./views/releases.js")],
  [`${PROJECT}/images`, "Projects/GetImages", () => import("./views/images.js")],
  [`${PROJECT}/logs`, "Control/Logs", () => import("./views/logs.js")],
  [`${PROJECT}/variables`, "Projects/GetSettings", () => import("./views/variables.js")],
  [SERVICE, "Control/GetSnapshot", () => import("./views/service.js")],
  [`${SERVICE}/releases`, "Console/GetReleases", () => import("./views/releases.js")],
  [`${SERVICE}/logs`, "Control/Logs", () => import("./views/logs.js")],
  [`${SERVICE}/terminal`, "Console/OpenTerminal", () => import("./views/terminal.js")],
  ["/sources", "Sources/GetSources", () => import("./views/sources.js")],
  ["/sources/(?<project>[^/]+)", "Sources/GetSources", () => import("./views/source.js")],
  ["/hosts", "Control/GetSnapshot", () => import("./views/hosts.js")],
  ["/hosts/(?<host>[^/]+)", "Control/GetSnapshot", () => import("./views/host.js")],
  ["/routes", "Services/GetGateway", () => import("./views/routes.js")],
  ["/jobs", "Control/GetSnapshot", () => import("./views/jobs.js")],
  ["/volumes", "History/ListVolumes", () => import("./views/volumes.js")],
  ["/events", "Control/WatchEvents", () => import("./views/events.js")],
  ["/audit", "Control/GetAudit", () => import("./views/audit.js")],
];

/** @type {{path: string, view?: View}} */
export let current = { path: "" };

/** @param {string} path */
const routeOf = (path) => ROUTES.find(([pattern]) => new RegExp(`^${pattern}$`).test(path));

/** @param {string} path */
export function mayOpen(path) {
  const route = routeOf(path);
  return route !== undefined && may(route[1]);
}

/** @param {AbortSignal} sessionSignal */
export function startRouter(sessionSignal) {
  let page = new AbortController();
  let wanted = "";
  current = { path: "" };
  const navigate = async () => {
    redraw();
    const path = currentPath();
    if (path === wanted) return;
    wanted = path;
    const open = await load(path);
    if (path !== wanted || sessionSignal.aborted) return;
    closeDialog();
    page.abort();
    page = new AbortController();
    current = { path, view: open(page.signal) };
    redraw();
  };
  addEventListener("hashchange", navigate, { signal: sessionSignal });
  sessionSignal.addEventListener("abort", () => {
    page.abort();
    closeDialog();
  });
  navigate();
}

const notFound = () => deadEnd("Page not found", "The console has no page at this address.");
const notAllowed = () => deadEnd("Not allowed", "Your role does not allow this page. Ask an admin if you need it.");

/** Browsers remember a failed import until the page is reloaded. */
function notLoaded() {
  const reload = h("button.button", { onclick: () => location.reload() }, "Reload");
  return deadEnd("This page could not be loaded", "The server does not answer, or has been upgraded.", reload);
}

/** @param {string} path @returns {Promise<(signal: AbortSignal) => View>} */
async function load(path) {
  const route = routeOf(path);
  if (!route) return () => notFound;
  const [pattern, needs, loadModule] = route;
  if (!may(needs)) return () => notAllowed;
  try {
    const names = path.match(pattern)?.groups ?? {};
    const [project, service, host] = [names.project, names.service, names.host].map((name) =>
      decodeURIComponent(name ?? ""),
    );
    // A project that the caller does not see at all is "not found".
    if (project && may("Control/GetSnapshot", project) && !may(needs, project)) return () => notAllowed;
    const { open } = await loadModule();
    return (signal) => open({ project, service, host, signal });
  } catch (error) {
    return () => (error instanceof URIError ? notFound : notLoaded);
  }
}
