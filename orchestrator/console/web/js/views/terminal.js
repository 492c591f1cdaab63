// A terminal into a container. It opens only on request, so that following a link never starts a shell.

import { h, redraw } from "../core/dom.js";
import { ctl, fullName } from "../core/format.js";
import { watchTasks } from "../data/cluster.js";
import { serviceFrame } from "../parts/frame.js";
import { chosenSlot, slotField, TASKS_MAX } from "../parts/tasks.js";
import { TerminalConnection } from "../terminal/connection.js";
import { terminalInput } from "../terminal/input.js";
import { button } from "../ui/controls.js";
import { notice } from "../ui/layout.js";
import { command, state } from "../ui/text.js";

const COLUMNS_MAX = 400;
const ROWS_MAX = 150;
/** The size of `.ruler` in cells, each way. */
const RULER_CELLS = 10;

/** @param {Page} page @returns {View} */
export function open(page) {
  const { signal } = page;
  const key = { project: page.project, service: page.service };
  /** @type {TerminalConnection | undefined} */
  let connection;
  /** @type {ReturnType<typeof terminalInput> | undefined} */
  let input;
  let size = { columns: 80, rows: 24 };
  watchTasks({ service: key, limit: TASKS_MAX }, signal);
  signal.addEventListener("abort", () => connection?.close());
  addEventListener("resize", redraw, { signal });

  function connect() {
    connection?.close();
    connection = new TerminalConnection(key, chosenSlot(), size);
    input = terminalInput(connection);
  }

  /** @type {Props} */
  const screen = {
    role: "group",
    "aria-label": "Terminal screen",
    tabindex: 0,
    onclick: ({ currentTarget }) =>
      getSelection()?.type === "Range" || currentTarget.querySelector("textarea")?.focus({ preventScroll: true }),
    onscroll({ currentTarget: { scrollHeight, scrollTop, clientHeight } }) {
      if (connection) connection.isAtEnd = scrollHeight - scrollTop - clientHeight < 2;
    },
    drawn(element) {
      size = measure(element);
      connection?.resize(size);
      if (connection?.isAtEnd) element.scrollTop = element.scrollHeight;
    },
  };

  return (snapshot) =>
    serviceFrame(snapshot, page, () => {
      const live = connection?.ending ? undefined : connection;
      const slot = live?.frame?.slot ?? chosenSlot();
      const task = fullName(key) + (slot === undefined ? "" : `.${slot}`);
      return h(
        "div.stack.filling",
        h(
          "div.actions.toolbar",
          live
            ? h("span", live.frame ? [state("Connected", "good"), ` to ${task}`] : state("Connecting", "busy"))
            : slotField(snapshot, "Any ready task"),
          live ? button("Disconnect", () => live.close()) : h("button.button.primary", { onclick: connect }, "Connect"),
          h("div.desktop", command(ctl("exec", task))),
        ),
        connection?.ending && notice(connection.ending, "idle", "status"),
        live?.problem && notice(live.problem, "warn", "alert"),
        h(
          "div.terminal",
          h(
            "div.screen",
            screen,
            h("div.ruler"),
            connection
              ? content(connection, live && input?.field())
              : h("p.invitation", "Connect to start a shell in the container. The audit records that you did."),
          ),
        ),
        live && input?.keys(),
        h(
          "p.footnote.desktop",
          { id: "terminal-help" },
          "Shift+Tab leaves the terminal. Ctrl+Shift+V or ⌘V pastes. Leaving this page ends the shell.",
        ),
      );
    });
}

/** @param {TerminalConnection} connection @param {Child} field */
function content({ scrollback, rows, frame }, field) {
  const style = { "--row": frame?.cursor_row ?? 0, "--column": frame?.cursor_column ?? 0 };
  return [
    h("div", scrollback),
    h("div.cells", rows, field && h("div.cursor", { style, class: frame?.cursor_hidden && "off" }, field)),
  ];
}

/**
 * How many cells fit.
 * @param {HTMLElement} screen
 */
function measure(screen) {
  const { width, height } = screen.children[0].getBoundingClientRect();
  /** @param {number} rulers @param {number} most */
  const cells = (rulers, most) => Math.min(Math.max(Math.floor(rulers * RULER_CELLS), 2), most);
  return {
    columns: cells(screen.clientWidth / width, COLUMNS_MAX),
    rows: cells(screen.clientHeight / height, ROWS_MAX),
  };
}
