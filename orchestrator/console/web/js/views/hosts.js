// The list of hosts, and of the servers that keep the cluster's state.

import { hostAction } from "../actions/host.js";
import { may } from "../data/session.js";
import { nodesByName, worstFirst } from "../data/states.js";
import { hostMeters } from "../parts/meters.js";
import { searched, searchField } from "../ui/controls.js";
import { empty, heading, section } from "../ui/layout.js";
import { table } from "../ui/table.js";
import { aside, hostLink, prose, state } from "../ui/text.js";

/** @param {Page} page @returns {View} */
export function open({ signal }) {
  const meters = hostMeters(signal);
  return (snapshot) => [
    heading("Hosts", { summary: "The machines that run your containers.", actions: searchField("Search hosts") }),
    table({
      name: "Hosts",
      rows: worstFirst(
        searched(nodesByName(snapshot), (node) => [node.info.hostname, node.state, ...node.info.addresses]),
      ),
      key: ({ info }) => info.id,
      columns: {
        Host: ({ info }) => [hostLink(snapshot, info.id), aside(info.addresses[0])],
        State: (node) => state(node.state),
        Reason: (node) => prose(node.reason),
        Tasks: (node) => node.tasks,
        CPU: (node) => meters.cpu(node),
        Memory: (node) => meters.memory(node),
        Disk: (node) => meters.disk(node),
        ...(may("Control/DrainNode") && { Action: (node) => hostAction(snapshot, node) }),
      },
      wide: ["Reason"],
      none: empty("No hosts to show", "An admin adds one over SSH.", "ctl cluster add USER@HOST"),
    }),
    snapshot.servers.length > 0 && section("Servers", serverTable(snapshot.servers)),
  ];
}

/** @param {Api.Server[]} servers */
function serverTable(servers) {
  return [
    table({
      name: "Servers",
      rows: servers.toSorted((one, other) => one.hostname.localeCompare(other.hostname)),
      key: (server) => server.id,
      columns: {
        Server: (server) => [server.hostname || server.id, aside(server.address)],
        State: (server) => state(server.state),
        Role: (server) => server.role,
        Version: (server) => server.version,
      },
      none: undefined,
      pageFilter: "servers",
    }),
    [...new Set(servers.map(({ safety }) => safety))].map(aside),
  ];
}
