// The table of a service's requests by path.

import { filter } from "../core/address.js";
import { h } from "../core/dom.js";
import { dayAndMinute, figure, latency } from "../core/format.js";
import { selectField } from "../ui/controls.js";
import { empty } from "../ui/layout.js";
import { table } from "../ui/table.js";
import { aside, state } from "../ui/text.js";

const ORDERS = [
  ["", "Most errors"],
  ["requests", "Most requests"],
  ["latency", "Slowest"],
];

export const pathOrder = () => selectField("Order of paths", "sort", ORDERS);

/** @param {Api.PathTraffic} row */
function rank({ counts }) {
  const order = filter("sort");
  return Number(order === "latency" ? counts?.p95_us : order === "requests" ? counts?.requests : counts?.errors);
}

/** @param {Api.PathTraffic} row */
function errors({ counts }) {
  const failed = Number(counts?.errors);
  return failed ? state(`${figure(failed)} (${figure((100 * failed) / Number(counts?.requests))}%)`, "bad") : "0";
}

/** @param {Api.PathTraffic} row */
const statuses = ({ counts }) =>
  Object.entries(counts?.statuses ?? {})
    .toReversed()
    .map(([status, times]) => `${status} (${figure(Number(times))})`)
    .join(", ");

/** @param {Api.PathReport} report */
export function pathTable({ rows, since_unix_ms, until_unix_ms }) {
  const period = `from ${dayAndMinute(Number(since_unix_ms))} to ${dayAndMinute(Number(until_unix_ms))}`;
  const hasRoutes = rows.some(({ route }) => route !== rows[0].route);
  const hasStalled = rows.some(({ counts }) => Number(counts?.stalled) > 0);
  return [
    table({
      name: "Paths",
      rows: rows.toSorted((one, other) => rank(other) - rank(one)),
      key: ({ route, path }) => `${route} ${path}`,
      columns: {
        Path: ({ path }) => h("span.mono.url-path", path),
        ...(hasRoutes && { Route: ({ route }) => route }),
        Requests: ({ counts }) => figure(Number(counts?.requests)),
        Errors: errors,
        ...(hasStalled && { Stalled: ({ counts }) => figure(Number(counts?.stalled)) }),
        Statuses: statuses,
        Median: ({ counts }) => latency(counts?.p50_us),
        "95%": ({ counts }) => latency(counts?.p95_us),
        "99%": ({ counts }) => latency(counts?.p99_us),
      },
      none: empty(`No requests ${period}`),
      pageFilter: "paths",
    }),
    rows.length > 0 && aside(`Requests ${period}. Numbers and anything that may be private are shown as \`:id\`.`),
  ];
}
