// The summary of a service or job: what is wrong with it, its update, tasks or runs, charts and definition.

import { withFilters } from "../core/address.js";
import { h } from "../core/dom.js";
import { ctl, fullName, shellLine, shorten } from "../core/format.js";
import { watchTasks } from "../data/cluster.js";
import { gateway, problemsOf } from "../data/problems.js";
import { query } from "../data/query.js";
import { isSameService, isSettled } from "../data/states.js";
import { serviceFrame } from "../parts/frame.js";
import { serviceIncidents } from "../parts/incidents.js";
import { problemList, whyCard } from "../parts/problems.js";
import { hasUpdate, rolloutCard } from "../parts/rollout.js";
import { runTable, scheduleOf } from "../parts/runs.js";
import { TASKS_MAX, taskSection } from "../parts/tasks.js";
import { serviceUsage } from "../parts/usage.js";
import { facts, lines, loaded, section } from "../ui/layout.js";
import { age, externalLink, link, state } from "../ui/text.js";

const VALUE_LENGTH_MAX = 1000;

/** @param {Api.ServiceKey} key */
const routesOf = (key) => gateway.value?.routes.filter(({ service }) => isSameService(service, key)) ?? [];

/** @param {Page} page @returns {View} */
export function open(page) {
  const { signal } = page;
  const key = { project: page.project, service: page.service };
  const name = fullName(key);
  watchTasks({ service: key, limit: TASKS_MAX }, signal);
  const why = query("Control/Why", { service: key }, signal);
  const container = query("Services/GetContainer", { service: key }, signal, { everyMs: 60_000 });
  const usage = serviceUsage(key, () => routesOf(key).length > 0, signal);
  const incidents = serviceIncidents(key, signal);
  return (snapshot) =>
    serviceFrame(snapshot, page, (service) => [
      isSettled(service.state)
        ? problemList(problemsOf(snapshot).filter((problem) => problem.service === service || problem.id === name))
        : loaded(why, (answer) => whyCard(answer, service.state, ctl("why", name))),
      hasUpdate(service) && section("Update", rolloutCard(service)),
      service.job
        ? section("Runs", runTable(snapshot, [service]))
        : [taskSection(snapshot, "service"), incidents(), usage()],
      section(
        "Definition",
        definition(service, container.value),
        link(withFilters("#/events", { q: name }), "Show its events"),
      ),
    ]);
}

/** @param {string} text */
const literal = (text) => text && h("span.mono", shorten(text, VALUE_LENGTH_MAX));

/** @param {Api.Service} service @param {Api.GetContainerResponse} [container] */
function definition(service, container) {
  const { entrypoint = [], command = [], environment = [], mounts = {}, user = "" } = container ?? {};
  const ports = service.ports.map(
    ({ port, bound, problem }) => `${bound || port.published} → ${port.target} ${problem}`,
  );
  return h(
    "div.card.padded",
    facts({
      Schedule: service.job && scheduleOf(service.job),
      "Next run": age(service.job?.next_unix_ms),
      Scaling: service.scaling && `${service.scaling.min} to ${service.scaling.max} replicas`,
      "Last scaled": service.scaling?.last_change,
      Image: literal(service.image),
      Source: service.source?.summary,
      Command: literal(shellLine([...entrypoint, ...command])),
      User: literal(user),
      Routes: lines(
        routesOf(service.key).flatMap(({ urls, rule, state: word }) =>
          (urls.length > 0 ? urls : [rule]).map((url) => h("div.title", externalLink(url), state(word))),
        ),
      ),
      Ports: lines([...new Set(ports)]),
      Address: service.address,
      Networks: service.networks.join(", "),
      Mounts: lines(Object.entries(mounts).map(([path, source]) => [literal(path), " ", h("span.muted", source)])),
      Variables: literal(environment.join(", ")),
      Labels: lines(Object.entries(service.labels).map(([label, value]) => literal(`${label}=${value}`))),
      Created: age(service.created_at_unix_ms),
    }),
  );
}
