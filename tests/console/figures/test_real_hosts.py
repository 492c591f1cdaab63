"""Figures from three real hosts. Memory comes first: it needs a server whose console nobody has opened."""

import os
import re
import statistics
import time
from pathlib import Path

from measure import main_thread, note, note_delay
from playwright.sync_api import expect
from projects import PAGES, service

IDLE_S = int(os.environ.get("WHERRY_IDLE_SECONDS", 20))
FLOOD_S = int(os.environ.get("WHERRY_FLOOD_SECONDS", 20))
# It goes by the clock, so it catches up after a delay.
FLOOD = """exec awk 'function now() { getline t <"/proc/uptime"; close("/proc/uptime"); split(t, f); return f[1] }
BEGIN { began = now(); while (1) {
  for (due = (now() - began) * 1000; n < due; n++)
    printf "request %d: GET /cart/items?page=2 200 in 12 ms for a customer with an ordinary browser at %s s\\n", n, f[1]
  fflush(); system("usleep 20000")
} }'"""


def note_idle_memory(when):
    samples = []
    for _ in range(IDLE_S):
        time.sleep(1)
        samples.append(Path(f"/proc/{os.environ['SERVER_PID']}/smaps_rollup").read_text())
    pss, anonymous = (
        statistics.median(int(re.search(rf"\n{name}: +(\d+)", sample)[1]) for sample in samples[-5:]) / 1024
        for name in ("Pss", "Anonymous")
    )
    note(f"the server, idle for {IDLE_S} s {when}: PSS {pss:.2f} MiB, anonymous {anonymous:.2f} MiB")


def test_first_page_and_memory(cluster, open_tab):
    note_idle_memory("before the console is used")
    with cluster.console() as links:
        tab = open_tab(next(links), is_observed=False)
        expect(tab.role("heading", "All is well")).to_be_visible()
        note(f"first page: {sum(tab.files().values())} bytes gzipped in {len(tab.files())} files")
        for path, heading in PAGES.items():
            tab.load(path, heading)
        tab.go("/projects/shop/services/db/terminal").role("button", "Connect").click()
        expect(tab.role("group", "Terminal screen")).to_contain_text("#")
        tab.role("button", "Disconnect").click()
        expect(tab.role("button", "Connect")).to_be_visible()
        tab.page.goto("about:blank")
    note_idle_memory("after every page and a terminal")


def test_delay(local_links, published, open_tab):
    for what, link in ("in ctl console", next(local_links)), ("when published", published.link("ada --role admin")):
        tab = open_tab(link, is_observed=False)
        tab.load("/projects/shop/services/web", "web")
        note_delay(tab, what, "shop", "web", [3, 2] * 10)
        tab.page.goto("about:blank")


def test_1000_log_lines_a_second(cluster, local_links, open_tab):
    def newest():
        return re.findall(r"request (\d+):.*? at ([\d.]+) s", tab.role("log").text_content())[-1]

    tab = open_tab(next(local_links), is_observed=False)
    with cluster.running({"name": "flood", "services": {"app": service(FLOOD)}}):
        tab.load("/projects/flood/logs", "flood")
        with main_thread(tab, "following 1 000 log lines a second"):
            time.sleep(FLOOD_S)
        number, written = newest()
        age = time.clock_gettime(time.CLOCK_BOOTTIME) - float(written)
        note(f"the newest line on the page is number {number}, and {age * 1000:.0f} ms old")
        with main_thread(tab, "searching them meanwhile"):
            tab.role("searchbox", "Search logs").press_sequentially("7: GET /cart", delay=200)
            time.sleep(FLOOD_S / 4)
        assert newest()[0].endswith("7")
