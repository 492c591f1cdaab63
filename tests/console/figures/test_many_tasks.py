"""Figures from a real server with 5 000 tasks on simulated nodes."""

import os
import time
from functools import partial
from pathlib import Path

from cluster import until
from measure import main_thread, note, note_delay
from playwright.sync_api import expect
from projects import service
from rest import Api

# One project has a large service, and the other has many.
PROJECTS = {"large": {"web": 1000}, "wide": {f"part-{number}": 40 for number in range(100)}}
PAGES = {
    "/projects/wide": "wide",
    "/projects/wide/services": "wide",
    "/": "Overview",
    "/hosts": "Hosts",
    "/events": "Events",
    "/projects/large/services/web": "web",
}
# Long enough for the page to renew its snapshot.
STAY_S = 3
WITHOUT_TASKS = {"tasks": {"limit": 0}}


def server_cpu_ms():
    pid = Path(os.environ["SERVER_SOCKET"]).with_name("orchestrator.pid").read_text().strip()
    user, system = Path(f"/proc/{pid}/stat").read_text().split(") ")[1].split()[11:13]
    return (int(user) + int(system)) * 1000 / os.sysconf("SC_CLK_TCK")


def note_server_cpu(what, act):
    before = server_cpu_ms()
    act()
    note(f"5 000 tasks, the server's CPU time for {what}: {server_cpu_ms() - before:.0f} ms")


def start_tasks(cluster, api):
    def are_ready(project):
        answer = api.call("Control/GetSnapshot", {"project": project, **WITHOUT_TASKS})
        # Asking all the time would slow the start down.
        time.sleep(1)
        return answer.status == 200 and all(each["ready"] == each["replicas"] for each in answer.json()["services"])

    until("all have joined the server's own node", lambda: len(cluster.items("get nodes")) > int(os.environ["NODES"]))
    for project, sizes in PROJECTS.items():
        services = {name: service(replicas=size, where="!= pi") for name, size in sizes.items()}
        cluster.apply({"name": project, "services": services}, "--no-wait")
        until(f"the tasks of {project} are ready", partial(are_ready, project))


def test_5000_tasks(empty_cluster, open_tab):
    stay = partial(time.sleep, STAY_S)
    with empty_cluster.console() as links:
        api = Api.by_link(next(links))
        start_tasks(empty_cluster, api)
        note_server_cpu(f"{STAY_S} s without a page", stay)
        note_server_cpu("one GetSnapshot", lambda: api.call("Control/GetSnapshot", WITHOUT_TASKS).json())
        note_server_cpu("one GetAlerts", lambda: api.call("Alerts/GetAlerts").json())
        tab = open_tab(next(links), is_observed=False)
        expect(tab.main).to_contain_text("5,000 of 5,000 tasks ready")
        note_server_cpu(f"{STAY_S} s with the overview open", stay)
        for path, heading in PAGES.items():
            with main_thread(tab, f"5 000 tasks, {path}"):
                tab.load(path, heading)
                stay()
        with main_thread(tab, "5 000 tasks, scaling a service of 1 000"):
            note_delay(tab, "among 5 000 tasks", "large", "web", [1001, 1000] * 3)
