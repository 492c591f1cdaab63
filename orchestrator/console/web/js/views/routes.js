// The gateway's routes, and the certificates that they are served with.

import { fullName } from "../core/format.js";
import { gateway } from "../data/problems.js";
import { worstFirst } from "../data/states.js";
import { certificateAdvice } from "../parts/certificates.js";
import { searched, searchField } from "../ui/controls.js";
import { empty, heading, lines, loaded, section } from "../ui/layout.js";
import { table } from "../ui/table.js";
import { age, aside, externalLink, prose, serviceLink, state } from "../ui/text.js";

/** @type {Record<string, string>} */
const ISSUERS = {
  acme: "ACME",
  local: "The cluster's local CA",
  secret: "Your own, from a secret",
  none: "Not issued",
};

/** @returns {View} */
export function open() {
  return (snapshot) => [
    heading("Routes", { summary: "How requests reach your services.", actions: searchField("Search routes") }),
    loaded(gateway, (answer) => {
      const routes = searched(answer.routes, (route) => [
        route.name,
        route.state,
        fullName(route.service),
        ...route.urls,
      ]);
      return [
        routeTable(snapshot, routes),
        routes.length > 0 && section("Certificates", [certificateTable(routes), certificateAdvice(answer, routes)]),
      ];
    }),
  ];
}

/** @param {Api.Snapshot} snapshot @param {Api.RouteStatus[]} routes */
function routeTable(snapshot, routes) {
  return table({
    name: "Routes",
    rows: worstFirst(routes),
    key: (route) => `${fullName(route.service)} ${route.name}`,
    columns: {
      Route: (route) => lines(route.urls.map(externalLink), 5) || route.rule || route.name,
      State: (route) => state(route.state),
      Reason: (route) => route.state !== "ready" && [prose(route.cause), aside(route.next)],
      Service: (route) => serviceLink(snapshot, route.service),
      Port: (route) => route.port || undefined,
      "Ready tasks": (route) => route.ready_tasks,
      Middlewares: (route) => route.middlewares.join(", "),
    },
    wide: ["Reason", "Middlewares"],
    none: empty(
      "No routes yet",
      "For HTTPS, add `x-wherry: {http: {host: example.com}}` to a service, or add a host name to its source.",
    ),
  });
}

/** @param {Api.RouteStatus[]} routes */
function certificateTable(routes) {
  /** @param {Api.CertificateStatus} certificate */
  const key = ({ name, issuer }) => `${name} ${issuer}`;
  const distinct = new Map(routes.flatMap((route) => route.certificates).map((each) => [key(each), each]));
  return table({
    name: "Certificates",
    rows: [...distinct.values()],
    key,
    columns: {
      Name: ({ name }) => name,
      Issuer: ({ issuer }) => ISSUERS[issuer] ?? issuer,
      Expires: (each) => age(each.expires_at_unix_ms) ?? "unknown",
    },
    none: empty("These routes have no certificates"),
    pageFilter: "certificates",
  });
}
