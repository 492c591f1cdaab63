// The host names that a source gives to its services, with the states of their routes.

import { addHostName, removeHostName } from "../actions/host-names.js";
import { h } from "../core/dom.js";
import { gateway } from "../data/problems.js";
import { may } from "../data/session.js";
import { servicesOf } from "../data/states.js";
import { button } from "../ui/controls.js";
import { section } from "../ui/layout.js";
import { aside, externalLink, state } from "../ui/text.js";
import { certificateAdvice } from "./certificates.js";

const NO_ROUTE = "It is served once a commit has been deployed with it, unless the service has routes of its own.";

/** @param {Api.Snapshot} snapshot @param {Api.SourceSummary} source */
export function hostNames(snapshot, source) {
  const { project } = source;
  const entries = source.options?.hosts ?? [];
  // An older server has neither that call nor host names.
  const mayChange = may("Sources/PutSource", project) && may("Sources/InspectSource", project);
  const routes = gateway.value?.routes.filter(({ service }) => service.project === project) ?? [];
  const services = servicesOf(snapshot, project).flatMap(({ key, job }) => (job ? [] : key.service));
  const rows = entries.map((entry) => row(source, entry, routes, mayChange));
  return section(
    "Host names",
    [
      rows.length > 0
        ? h("ul.card.rows.wrapping", rows)
        : aside("The source adds no host names. Those of the Compose file are under Routes."),
      gateway.value && certificateAdvice(gateway.value, routes),
    ],
    mayChange && button("Add a host name", () => addHostName(source, services)),
  );
}

/** @param {string} url */
const hostOf = (url) => url.split(/[/:]+/)[1] ?? "";

/**
 * @param {Api.SourceSummary} source
 * @param {string} entry
 * @param {Api.RouteStatus[]} routes
 * @param {boolean} mayChange
 */
function row(source, entry, routes, mayChange) {
  const [target, host] = entry.split("=");
  const [service] = target.split(":");
  const zone = gateway.value?.zone?.name;
  /** @param {string} url */
  const isOwn = (url) =>
    host ? hostOf(url) === host.toLowerCase() : hostOf(url).includes("--") && hostOf(url).endsWith(`.${zone}`);
  const route = routes.find((one) => one.service.service === service && one.urls.some(isOwn));
  const url = route?.urls.find(isOwn) ?? (host && `https://${host}`);
  const name = url ? hostOf(url) : `the automatic name of ${target}`;
  const why = route
    ? route.state !== "ready" && [aside(route.cause), aside(route.next)]
    : gateway.value && aside(NO_ROUTE);
  const remove = { type: "button", "aria-label": `Remove ${name}`, onclick: () => removeHostName(source, entry, name) };
  return h(
    "li",
    { key: entry },
    h("div.grow", url ? externalLink(url) : "A name in the cluster's zone", aside(`to ${target}`), why),
    route && state(route.state),
    mayChange && h("button.button", remove, "Remove"),
  );
}
