// The map of a project: routes and ports lead to services, which make calls and use volumes and networks. It never
// draws tasks.
//
// Boxes are links in a grid with rows of equal height, so the lines between them need no measuring.

import { serviceAddress, withFilters } from "../core/address.js";
import { h } from "../core/dom.js";
import { count, fullName } from "../core/format.js";
import { findNode, toneOf, worstFirst } from "../data/states.js";
import { icon } from "../ui/icons.js";
import { aside, state } from "../ui/text.js";
import { callBoxes } from "./calls.js";
import { lastRun } from "./runs.js";

const BOXES_IN_COLUMN_MAX = 24;

/**
 * @typedef {object} Box
 * @property {import("../ui/icons.js").IconName} kind
 * @property {string} name
 * @property {string} note
 * @property {string} state Empty if it has none.
 * @property {string} [href]
 * @property {string} [id] If its name is not unique.
 * @property {string} [title]
 * @property {number[]} links The rows of the services that it is connected to.
 */
/** @typedef {Box & {row: number}} PlacedBox */

/**
 * @param {Api.Snapshot} snapshot
 * @param {string} project
 * @param {Api.RouteStatus[]} allRoutes
 * @param {Api.CallEdge[]} calls
 */
export function projectMap(snapshot, project, allRoutes, calls) {
  const routes = allRoutes.filter(({ service }) => service.project === project);
  const all = snapshot.services.filter(({ key, one_off }) => key.project === project && !one_off);
  const routed = new Set(routes.map(({ service }) => service.service));
  /** @param {Api.Service} service */
  const rank = ({ key, ports, job }) => (routed.has(key.service) || ports.length > 0 ? 0 : job ? 2 : 1);
  const chosen = new Set(worstFirst(all).slice(0, BOXES_IN_COLUMN_MAX));
  const services = all.filter((service) => chosen.has(service)).sort((one, other) => rank(one) - rank(other));

  const entrances = [...routeBoxes(routes, services), ...services.flatMap(portBoxes)];
  // Where the column is cut, the many destinations of a crawler go first.
  const called = Object.groupBy(callBoxes(calls, services), ({ kind }) => kind);
  const stored = [...volumeBoxes(snapshot, project, services), ...networkBoxes(services)];
  const resources = [...(called.service ?? []), ...stored, ...(called.external ?? [])];
  const [left, right] = [place(entrances), place(resources)];
  const rows = Math.max(services.length, ...[...left, ...right].map(({ row }) => row + 1), 1);
  const isCut = [all, entrances, resources].some(({ length }) => length > BOXES_IN_COLUMN_MAX);
  return [
    h(
      "div.card.map",
      { style: { "--rows": rows } },
      column("Routes and ports", left),
      wires(left, rows, 0),
      column("Services", services.map(serviceBox)),
      wires(right, rows, 1),
      column("Calls, volumes and networks", right),
    ),
    isCut && aside(`A column shows at most ${BOXES_IN_COLUMN_MAX} items, and prefers those with problems.`),
  ];
}

/** @param {Api.Service[]} services @param {(service: Api.Service) => boolean} isLinked */
const rowsOf = (services, isLinked) => services.flatMap((service, row) => (isLinked(service) ? [row] : []));

/** @param {Api.Service} service @param {number} row @returns {PlacedBox} */
function serviceBox(service, row) {
  const { key, job, ready, replicas } = service;
  const box = { name: key.service, href: serviceAddress(key), links: [], row };
  return job
    ? { ...box, kind: "job", note: "job", state: lastRun(job)?.state ?? "idle" }
    : { ...box, kind: "service", note: `${ready} of ${replicas} ready`, state: service.state };
}

/** @param {Api.RouteStatus} route */
const namesOf = ({ urls, name }) =>
  urls.length > 0 ? [...new Set(urls.map((url) => url.replace(/^https?:\/\/|\/$/g, "")))] : [name];

/** @param {Api.RouteStatus[]} routes @param {Api.Service[]} services @returns {Box[]} */
function routeBoxes(routes, services) {
  return routes.flatMap((route) =>
    namesOf(route).map((name) => ({
      kind: "route",
      name,
      note: `to ${route.service.service}:${route.port}`,
      state: route.state,
      href: withFilters("#/routes", { q: fullName(route.service) }),
      links: rowsOf(services, ({ key }) => key.service === route.service.service),
    })),
  );
}

/** @param {Api.Service} service @param {number} row @returns {Box[]} */
function portBoxes({ key, ports }, row) {
  const byName = Map.groupBy(
    ports,
    ({ port, bound }) => `Port ${bound || port.published}${port.protocol === "PROTOCOL_UDP" ? "/udp" : ""}`,
  );
  return [...byName].map(([name, onHosts]) => ({
    kind: "host",
    name,
    note: `to ${key.service}:${onHosts[0].port.target}`,
    state: onHosts.some(({ problem }) => problem) ? "degraded" : "",
    links: [row],
  }));
}

/** @param {Api.Snapshot} snapshot @param {string} project @param {Api.Service[]} services @returns {Box[]} */
function volumeBoxes(snapshot, project, services) {
  return snapshot.volumes
    .filter((volume) => volume.project === project)
    .map((volume) => {
      const node = findNode(snapshot, volume.node);
      return {
        kind: "volume",
        name: volume.path || volume.name,
        note: `on ${node?.info.hostname ?? volume.node}`,
        state: node?.state === "down" ? "host-down" : volume.state,
        href: withFilters("#/volumes", { q: `${project}/${volume.name}` }),
        links: rowsOf(services, ({ key }) => volume.services.includes(fullName(key))),
      };
    });
}

/** @param {Api.Service[]} services @returns {Box[]} */
function networkBoxes(services) {
  return [...new Set(services.flatMap(({ networks }) => networks))].map((name) => {
    const links = rowsOf(services, ({ networks }) => networks.includes(name));
    return { kind: "network", name, note: `network · ${count(links.length, "member")}`, state: "", links };
  });
}

/**
 * Gives each box the first free row from the middle of its services on, so that few lines cross.
 * @param {Box[]} boxes
 * @returns {PlacedBox[]}
 */
function place(boxes) {
  const kept = boxes.length > BOXES_IN_COLUMN_MAX ? worstFirst(boxes).slice(0, BOXES_IN_COLUMN_MAX) : boxes;
  const placed = kept.map((box) => ({ ...box, row: box.links[(box.links.length - 1) >> 1] ?? 0 }));
  let free = 0;
  for (const box of placed.sort((one, other) => one.row - other.row)) {
    box.row = Math.max(box.row, free);
    free = box.row + 1;
  }
  return placed;
}

/** @param {string} title @param {PlacedBox[]} boxes */
function column(title, boxes) {
  const items = boxes.map((box) =>
    h(
      "li",
      { key: `${box.kind} ${box.id ?? box.name}`, style: { "--row": box.row + 1 } },
      h(
        box.href ? "a.box" : "div.box",
        { href: box.href, class: box.state && toneOf(box.state), title: box.title ?? box.name },
        icon(box.kind),
        h("strong.clip", box.name),
        h("small.clip", box.note),
        box.state && state(box.state),
      ),
    ),
  );
  return h("div", h("h3", title), items.length > 0 ? h("ul", items) : h("p.vacant", "None"));
}

/** @param {PlacedBox[]} boxes @param {number} rows @param {0 | 1} side Where the boxes are: left or right. */
function wires(boxes, rows, side) {
  return h(
    "svg.wires",
    { viewBox: `0 -0.5 1 ${rows}`, preserveAspectRatio: "none", "aria-hidden": "true" },
    boxes.map(({ row, links, kind, state: word }) =>
      h("path", {
        class: word ? toneOf(word) : kind,
        d: links.map((to) => `M${side} ${row}C.5 ${row} .5 ${to} ${1 - side} ${to}`).join(""),
      }),
    ),
  );
}
