// Reads and builds the addresses of views. They are in the URL's fragment, with filters as its query.

import { redraw } from "./dom.js";

/** The present view's path, such as `/projects/shop`. */
export const currentPath = () => location.hash.slice(1).split("?")[0].replace(/\/$/, "") || "/";

const filters = () => new URLSearchParams(location.hash.match(/\?.*/)?.[0]);

/** @param {string} name */
export const filter = (name) => filters().get(name) ?? "";

/**
 * Changes filters without adding to the browser's history, and returns to a table's first page.
 * @param {Record<string, string>} changes An empty value removes a filter.
 */
export function setFilters(changes) {
  const all = { ...Object.fromEntries(filters()), page: "", ...changes };
  history.replaceState(null, "", withFilters(`#${currentPath()}`, all));
  redraw();
}

/** @param {string} address @param {Record<string, string>} values */
export function withFilters(address, values) {
  const query = String(new URLSearchParams(Object.entries(values).filter(([, value]) => value)));
  return query ? `${address}?${query}` : address;
}

/** @param {string} project */
export const projectAddress = (project) => `#/projects/${encodeURIComponent(project)}`;

/** @param {string} project */
export const sourceAddress = (project) => `#/sources/${encodeURIComponent(project)}`;

/** @param {Api.ServiceKey} key */
export const serviceAddress = (key) => `${projectAddress(key.project)}/services/${encodeURIComponent(key.service)}`;

/** @param {string} host A node's name or id. */
export const hostAddress = (host) => `#/hosts/${encodeURIComponent(host)}`;
