"""Measures a tab, and prints figures as tests/blackbox/src/docker/figures.rs does. It judges nothing."""

import os
import statistics
from collections.abc import Iterator
from contextlib import contextmanager

from cluster import PATIENCE_S
from rest import request_id
from tab import Tab

# Browsers report only tasks from 50 ms on.
WATCH = """() => {
  const work = { tasks: [], elements: 0 };
  const observer = new PerformanceObserver((all) => work.tasks.push(...all.getEntries().map((task) => task.duration)));
  observer.observe({ type: "longtask" });
  const count = () => { work.elements = Math.max(work.elements, document.getElementsByTagName("*").length) };
  const timer = setInterval(count, 100);
  return () => { count(); clearInterval(timer); observer.disconnect(); return work };
}"""
WHEN_SHOWN = """([text, patienceMs]) => ({
  time: new Promise((resolve, reject) => {
    setTimeout(reject, patienceMs, new Error(`the page does not show "${text}"`));
    new MutationObserver((_, observer) => {
      if (!document.body.textContent.includes(text)) return;
      observer.disconnect();
      requestAnimationFrame(() => resolve(Date.now()));
    }).observe(document.body, { subtree: true, childList: true, characterData: true });
  }),
})"""


def note(line: str) -> None:
    print(f"\nfigure: console: {line}")
    if path := os.environ.get("WHERRY_FIGURES"):
        with open(path, "a") as file:
            print(f"console: {line}", file=file)


@contextmanager
def main_thread(tab: Tab, what: str) -> Iterator[None]:
    devtools = tab.context.new_cdp_session(tab.page)
    devtools.send("Performance.enable")

    def metrics() -> dict[str, float]:
        return {metric["name"]: metric["value"] for metric in devtools.send("Performance.getMetrics")["metrics"]}

    stop, before = tab.page.evaluate_handle(WATCH), metrics()
    yield
    work, after = stop.evaluate("(stop) => stop()"), metrics()
    busy, seconds = (after[name] - before[name] for name in ("TaskDuration", "Timestamp"))
    longest = f"{max(work['tasks']):.0f}" if work["tasks"] else "under 50"
    note(
        f"{what}: longest task {longest} ms, main thread busy for {busy / seconds:.0%} of {seconds:.0f} s,"
        f" at most {work['elements']} elements"
    )


def note_delay(tab: Tab, what: str, project: str, service: str, sizes: list[int]) -> None:
    """From before another client's request to scale, to the frame after the page has the new number."""
    api, key, delays = tab.api(), {"project": project, "service": service}, []
    for size in sizes:
        shown = tab.page.evaluate_handle(WHEN_SHOWN, [f" of {size:,} ready", PATIENCE_S * 1000])
        began = tab.page.evaluate("Date.now()")
        api.call("Control/ScaleService", {"request": request_id(), "service": key, "replicas": size}).json()
        delays.append(shown.evaluate("({ time }) => time") - began)
    note(f"a change shows {what}: median {statistics.median(delays):.0f} ms, at most {max(delays)} ms, of {len(sizes)}")
