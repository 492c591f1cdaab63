"""A failing path is found with ctl and in the charts, and a moment leads to its paths and logs."""

import re
import time

from cluster import HOSTS, until
from playwright.sync_api import expect
from projects import IDLE, WEB_SERVER, service
from rest import request

STEP_MS = 300_000
STEPS = 14 * 24 * 12
# It logs each failure.
TILL = f"{WEB_SERVER}; echo '; echo ERROR the till is empty >/proc/1/fd/1' >>cgi-bin/fail; {IDLE}"


def till():
    web = service(TILL, restart="always")
    web["x-wherry"] |= {"http": {"host": "till.test", "scheme": "http", "port": 8080}}
    return {"name": "till", "services": {"web": web}}


def get(path, address=HOSTS["pi"]):
    return request(f"http://{address}{path}", headers={"Host": "till.test"}).status


def test_a_failing_path_is_found_and_stays_with_its_project(cluster, ada):
    def statuses(options=""):
        rows = cluster.items(f"top paths till/web {options}")
        return {row["path"]: row["statuses"] for row in rows if row["path"] != "/healthz"}

    with cluster.running(till()):
        for address in HOSTS.values():
            until("the route is served", lambda address=address: get("/healthz", address) == 200)
            assert get("/cgi-bin/fail/x7Kq2LmP9?token=hunter", address) == 500
            assert get("/users/ada%40example.test", address) == 404
        counted = {"/cgi-bin/fail/:id": {"500": 3}, "/users/:id": {"404": 3}}
        until("all gateways have counted", lambda: statuses() == counted)
        assert statuses("--since 14d") == counted
        assert statuses("--since 9h --until 8h") == {}
        assert re.search(r"till/web +/cgi-bin/fail/:id +3 +3 .*s +500 \(3\)", cluster.ctl("top paths"))
        assert cluster.items("top till/web --since 14d")
        for wrong in "paths --since 15d", "paths --since 1h --until 2h", "nodes --sort errors":
            assert cluster.attempt(f"top {wrong}").returncode == 2

        # A request cannot do this: if the container exits before it answers, the gateway repeats the request.
        cluster.attempt("exec till/web -- sh -c 'kill 1'")
        until("the container restarts", lambda: "task-restarted" in cluster.ctl("events till"))
        ada.go("/projects/till/services/web")
        expect(ada.main).to_contain_text("1 release 1 restart")
        for key in "Home", "Enter":
            ada.role("slider", "Errors").press(key)
        expect(ada.role("region", "Paths")).to_contain_text("No requests from")
        for key in "p", "Enter":
            ada.role("slider", "Errors").press(key)
        expect(ada.role("table", "Paths")).to_contain_text("/cgi-bin/fail/:id")
        assert not re.search("x7Kq2LmP9|hunter|example.test", str(ada.answers()))
        assert ada.barriers() == []
        ada.role("link", "Show the logs of this moment").click()
        expect(ada.role("log")).to_contain_text("ERROR the till is empty")

    with cluster.running(till()):
        assert statuses("--since 1h") == {}
        assert len(cluster.items("top till/web --since 5m")) == 1
        asked = {"project": "till", "service": "web", "chart": True, "span_ms": 3_600_000}
        chart = ada.api().call("History/GetUsage", asked).json()["chart"]
        assert (chart["total"]["errors"], [mark["count"] for mark in chart["marks"]]) == ("0", [1])


def test_five_bad_minutes_can_be_seen_and_clicked_in_two_weeks(ada):
    end = int(time.time() * 1000) // STEP_MS * STEP_MS
    times = range(end - STEPS * STEP_MS, end, STEP_MS)
    spike = times[STEPS // 3 + 7]

    def with_two_weeks(route):
        answer = route.fetch().json()
        if "chart" in answer:
            counts = {at: {"requests": 310, "errors": 310 * (at == spike)} for at in times}
            points = [{"at_unix_ms": at, "span_ms": STEP_MS, "counts": counts[at]} for at in times]
            answer["chart"] |= {"points": points, "until_unix_ms": end, "marks": []}
        route.fulfill(json=answer)

    ada.page.route("**/GetUsage", with_two_weeks)
    ada.go("/projects/shop/services/web?hours=336")
    expect(ada.role("img", "Errors in the last 14 days, with a peak of 62/min")).to_be_visible()
    chart = ada.role("slider", "Errors")
    chart.click(position={"x": chart.bounding_box()["width"] * 28 / 83, "y": 20})
    expect(ada.role("link", "Show the logs of this moment")).to_have_attribute("href", re.compile(f"since={spike}&"))
    ada.page.unroute_all(behavior="ignoreErrors")
