// Lists what is wrong: the server's alerts, and whatever else it reports as unsettled. All causes are the server's.

import { hostAddress, projectAddress, serviceAddress, sourceAddress, withFilters } from "../core/address.js";
import { ctl, fullName } from "../core/format.js";
import { query } from "./query.js";
import { findNode, findService, isSettled, nestedPreviews, servicesOf, uniqueName, worstFirst } from "./states.js";

/**
 * @typedef {object} Problem
 * @property {string} id
 * @property {string} state An alert's severity, or the state of the thing.
 * @property {string} summary
 * @property {string} cause
 * @property {string} [next]
 * @property {string} command
 * @property {string} [address]
 * @property {string} [project]
 * @property {Api.Service} [service]
 * @property {Api.Alert} [alert]
 */

/** How long the overview lists an incident that has ended. */
export const RECENT_MS = 86_400_000;

/** @type {Query<Api.GetAlertsResponse>} */
export let alerts;
/** @type {Query<Api.GetGatewayResponse>} */
export let gateway;

/** @param {AbortSignal} signal */
export function watchProblems(signal) {
  alerts = query("Alerts/GetAlerts", { incidents_since_unix_ms: String(Date.now() - RECENT_MS) }, signal);
  gateway = query("Services/GetGateway", {}, signal);
}

const openAlerts = () => alerts.value?.alerts.filter(({ state }) => state !== "ending") ?? [];

/**
 * Those of the whole cluster. Previews raise no alerts, so what concerns one is only on its own pages.
 * @param {Api.Snapshot} snapshot
 */
export function clusterProblems(snapshot) {
  const previews = new Set(nestedPreviews(snapshot).map(({ name }) => name));
  return problemsOf(snapshot).filter(({ project = "" }) => !previews.has(project));
}

/**
 * The worst comes first. Things that are only starting or stopping come last, with the tone `busy`.
 * @param {Api.Snapshot} snapshot
 * @returns {Problem[]}
 */
export function problemsOf(snapshot) {
  const open = openAlerts();
  const named = new Set(
    open.flatMap((alert) => [alert.subject, ...alert.affected.map((line) => line.split(/[ :]/)[0])]),
  );
  const services = servicesOf(snapshot).filter(({ state }) => !isSettled(state));
  const unsettled = new Set(services.map(({ key }) => fullName(key)));
  const routes = gateway.value?.routes.filter(({ service }) => !unsettled.has(fullName(service))) ?? [];
  const byName = new Map(snapshot.services.map((service) => [fullName(service.key), service]));
  const others = [
    ...snapshot.nodes.filter(({ state }) => !isSettled(state)).map((node) => ofNode(snapshot, node)),
    ...snapshot.servers.filter(({ state }) => state !== "unknown").map(ofServer),
    ...services.map(ofService),
    ...servicesOf(snapshot).flatMap(ofReplacedData),
    ...routes.map(ofRoute),
    ...snapshot.volumes.flatMap(ofVolume),
    ...(alerts.value?.failing_channels.map(ofChannel) ?? []),
  ];
  return worstFirst([
    ...open.map((alert) => ofAlert(snapshot, alert, byName.get(alert.subject))),
    ...others.filter(({ id, state }) => !isSettled(state) && !named.has(id)),
  ]);
}

/** @param {Api.Snapshot} snapshot @param {Api.Alert} alert @param {Api.Service} [subject] @returns {Problem} */
function ofAlert(snapshot, alert, subject) {
  const isOfData = /^(standby|backup|restore-test|wal)-/.test(alert.kind);
  // Servers up to 0.4.0 name the service only as the subject.
  const service = alert.service ? findService(snapshot, alert.service) : isOfData ? undefined : subject;
  let address = "#/hosts";
  if (service) address = serviceAddress(service.key);
  else if (alert.kind.startsWith("source-")) address = sourceAddress(alert.subject);
  else if (isOfData) address = withFilters("#/volumes", { q: alert.project });
  else if (!alert.project && findNode(snapshot, alert.subject)) address = hostAddress(alert.subject);
  else if (alert.kind.startsWith("certificate-")) address = "#/routes";
  else if (alert.project) address = projectAddress(alert.project);
  return { ...alert, id: `${alert.kind} ${alert.subject}`, state: alert.severity, address, service, alert };
}

/** @param {Api.Snapshot} snapshot @param {Api.Node} node @returns {Problem} */
function ofNode(snapshot, node) {
  const [id, name, { state }] = [node.info.hostname, uniqueName(snapshot, node), node];
  const command = ctl("why", "node", name);
  return { id, state, summary: `host ${id} is ${state}`, cause: node.reason, command, address: hostAddress(name) };
}

/** @param {Api.Server} server @returns {Problem} */
function ofServer({ hostname: id, state, safety: cause }) {
  return { id, state, summary: `server ${id} is ${state}`, cause, command: "ctl get servers", address: "#/hosts" };
}

/** @param {Api.Service} service @returns {Problem} */
function ofService(service) {
  const { key, state, reason: cause } = service;
  const id = fullName(key);
  const summary = `${id} ${state === "failed" ? "has" : "is"} ${state.replace("-", " ")}`;
  return {
    id,
    state,
    summary,
    cause,
    command: ctl("why", id),
    address: serviceAddress(key),
    project: key.project,
    service,
  };
}

/**
 * A completed service has a reason only if its data has been replaced since.
 * @param {Api.Service} service
 * @returns {Problem[]}
 */
function ofReplacedData(service) {
  if (service.state !== "complete" || !service.reason) return [];
  return [{ ...ofService(service), state: "warning", summary: `${fullName(service.key)} may need to run again` }];
}

/** @param {Api.RouteStatus} route @returns {Problem} */
function ofRoute({ name, urls, service, state, cause, next }) {
  const [id, summary] = [fullName(service), `route ${urls[0] ?? name} is ${state}`];
  return { id, state, summary, cause, next, command: "ctl get routes", address: "#/routes", project: service.project };
}

/** @param {Api.Volume} volume @returns {Problem[]} */
function ofVolume({ project, name, state, standby, backup, restore_test: test, wal }) {
  const id = `${project}/${name}`;
  const cause = standby?.problem || backup?.problem || test?.problem || wal?.problem || "";
  const shared = { id, cause, project, command: "ctl volume list", address: "#/volumes" };
  if (state === "missing") return [{ ...shared, state, summary: `volume ${id} is missing` }];
  return cause ? [{ ...shared, state: "warning", summary: `a copy of volume ${id} has a problem` }] : [];
}

/** @param {Api.AlertChannel} channel @returns {Problem} */
function ofChannel({ name, last_error: cause }) {
  const summary = `alerts do not reach the channel ${name}`;
  return { id: `channel ${name}`, state: "warning", summary, cause, command: "ctl alert list" };
}
