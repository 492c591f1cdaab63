// A table that draws one page of rows at a time. On a phone, each row becomes a block with labelled cells.

import { filter, setFilters } from "../core/address.js";
import { h } from "../core/dom.js";
import { figure } from "../core/format.js";
import { empty } from "./layout.js";

const PAGE_ROWS = 25;

/**
 * @template Row
 * @param {object} table
 * @param {string} table.name
 * @param {Row[]} table.rows
 * @param {(row: Row) => string} table.key
 * @param {Record<string, (row: Row) => Child>} table.columns By their titles. The first one names the row.
 * @param {string[]} [table.wide] The columns with sentences. They are left out while they are empty.
 * @param {Child} table.none Shown if there are no rows.
 * @param {string} [table.pageFilter] Needed by the second table of a view.
 */
export function table({ name, rows, key, columns, wide = [], none, pageFilter = "page" }) {
  if (rows.length === 0) return filter("q") ? empty("Nothing matches this search") : none;
  const pages = Math.ceil(rows.length / PAGE_ROWS);
  const page = Math.min(Math.max(Number.parseInt(filter(pageFilter), 10) || 1, 1), pages);
  const skipped = (page - 1) * PAGE_ROWS;
  const shown = rows.slice(skipped, skipped + PAGE_ROWS);
  const filled = Object.entries(columns)
    .map(([title, cell]) => ({ title, cells: shown.map(cell), isWide: wide.includes(title) }))
    .filter(({ cells, isWide }) => !isWide || cells.some(hasContent));
  /** @param {number} row */
  const cellsOf = (row) =>
    filled.map(({ title, cells, isWide }) =>
      h("td", { key: title, "data-title": title, class: isWide && "wide" }, cells[row]),
    );
  /** @param {string} text @param {number} to */
  const turn = (text, to) =>
    h(
      "button.button",
      { disabled: to < 1 || to > pages, onclick: () => setFilters({ [pageFilter]: String(to) }) },
      text,
    );
  return h(
    "div.card.table",
    h(
      "table",
      { "aria-label": name },
      h(
        "thead",
        h(
          "tr",
          filled.map(({ title }) => h("th", { key: title, scope: "col" }, title)),
        ),
      ),
      h(
        "tbody",
        shown.map((row, index) => h("tr", { key: key(row) }, cellsOf(index))),
      ),
    ),
    pages > 1 &&
      h(
        "div.pager",
        h("span.muted", `${figure(skipped + 1)}–${figure(skipped + shown.length)} of ${figure(rows.length)}`),
        turn("Previous", page - 1),
        turn("Next", page + 1),
      ),
  );
}

/** @param {Child} child @returns {boolean} */
const hasContent = (child) => (Array.isArray(child) ? child.some(hasContent) : Boolean(child));
