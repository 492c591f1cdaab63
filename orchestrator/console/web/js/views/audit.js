// The audit: who changed what, who was given which secret, and what was refused.

import { filter } from "../core/address.js";
import { figure } from "../core/format.js";
import { query } from "../data/query.js";
import { searched, searchField, selectField } from "../ui/controls.js";
import { empty, heading, loaded } from "../ui/layout.js";
import { table } from "../ui/table.js";
import { age, aside, state } from "../ui/text.js";

const RECORDS_MAX = 1000;
const OUTCOMES = [
  ["", "All records"],
  ["done", "Changes"],
  ["given", "Access"],
  ["refused", "Refusals"],
];

/** @param {Page} page @returns {View} */
export function open({ signal }) {
  const audit = query("Control/GetAudit", { limit: RECORDS_MAX }, signal, { everyMs: 30_000 });
  return () => [
    heading("Audit", {
      summary: "Who changed what, and what was refused.",
      actions: [searchField("Search the audit"), selectField("Outcome", "outcome", OUTCOMES)],
    }),
    loaded(audit, ({ records, made }) => [
      recordTable(records.filter(({ outcome }) => ["", outcome].includes(filter("outcome"))).reverse()),
      Number(made) > records.length &&
        aside(`This page has the newest ${figure(records.length)} records. \`ctl get audit\` reads older ones.`),
    ]),
  ];
}

/** @param {Api.AuditRecord[]} records */
function recordTable(records) {
  return table({
    name: "Audit",
    rows: searched(records, ({ who, call, project, object, detail, outcome }) => [
      who,
      call,
      project,
      object,
      detail,
      outcome,
    ]),
    key: (record) => record.number,
    columns: {
      Call: (record) => record.call,
      Outcome: (record) => state(record.outcome),
      Object: ({ project, object, detail }) => [[project, object].filter(Boolean).join(" · "), aside(detail)],
      Who: (record) => [record.who, aside(record.from)],
      Time: (record) => age(record.at_unix_ms),
    },
    wide: ["Object", "Who"],
    none: empty("No records to show"),
  });
}
