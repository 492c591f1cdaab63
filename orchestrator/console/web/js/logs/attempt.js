// Reads the log of a source's attempt page by page until it is complete, and follows its end.

import { h } from "../core/dom.js";
import { plain } from "../core/format.js";
import { call } from "../data/api.js";
import { keepLoading } from "../data/query.js";
import { loaded } from "../ui/layout.js";

const POLL_MS = 600;
/** This close to the end counts as the end. */
const END_SLACK_PX = 24;

/** @param {string} project @param {string} attempt @param {AbortSignal} signal @returns {() => Child} */
export function attemptLog(project, attempt, signal) {
  /** @type {Tag[]} A block for each page, so that the browser lays out only what is new. */
  const pages = [];
  let [offset, isComplete, isAtEnd, pagesDrawn] = ["0", false, true, 0];

  /** @param {AbortSignal} asking */
  async function readPage(asking) {
    if (isComplete) return pages;
    const page = await call("Sources/GetSourceLog", { project, attempt, offset }, { signal: asking });
    asking.throwIfAborted();
    [offset, isComplete] = [page.next_offset, page.complete];
    if (page.text) {
      pages.push(h("div", page.text.split("\n").map(plain).join("\n")));
      log.refresh();
    }
    return pages;
  }
  const log = keepLoading(readPage, signal, { everyMs: POLL_MS, followsChanges: false });

  /** @type {Props} */
  const props = {
    key: attempt,
    role: "log",
    "aria-label": "Build log",
    "aria-live": "off",
    tabindex: 0,
    onscroll({ currentTarget: { scrollTop, scrollHeight, clientHeight } }) {
      isAtEnd = scrollHeight - scrollTop - clientHeight <= END_SLACK_PX;
    },
    drawn(element) {
      if (isAtEnd && pagesDrawn < pages.length) element.scrollTop = element.scrollHeight;
      pagesDrawn = pages.length;
    },
  };
  const none = () => h("span.muted", isComplete ? "The log is empty." : "There is no output yet.");
  return () => loaded(log, () => h("div.card.build-log", props, pages.length > 0 ? pages : none()));
}
