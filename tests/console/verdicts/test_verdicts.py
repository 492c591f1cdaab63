"""Green means that users are served, the named cause is the real one, and ctl says the same as the console.

The tests share the times for which they would each have to wait, so their order matters.
"""

import json
import re
import threading
import time
from contextlib import ExitStack, contextmanager, suppress

import pytest
from cluster import GATEWAY, PATIENCE_S, until
from playwright.sync_api import expect
from projects import IDLE, service
from rest import request

OK = r"printf 'Content-Type: text/plain\r\n\r\nok'"
ERROR = r"printf 'Status: 500 Broken\r\n\r\n'"
SERVER = """mkdir -p /www/cgi-bin; cd /www; touch healthz
page() { printf '#!/bin/sh\\n%s\\n' "$2" >cgi-bin/$1; chmod +x cgi-bin/$1; }
page home "$HOME_PAGE"; page checkout "$CHECKOUT_PAGE"; httpd -p 8080"""
NEVER_HEALTHY = {"test": "exit 1", "interval": "1s", "start_period": "10m"}
SIDEBAR_PROJECTS = 8
# An incident takes a minute to begin, and a crash loop to end.
SLOW_S = 60 + PATIENCE_S


def web(host, home=OK, checkout=OK, then=IDLE, version=1, **keys):
    pages = {"HOME_PAGE": home, "CHECKOUT_PAGE": checkout, "VERSION": version}
    app = service(f"{SERVER}; {then}", environment=pages, **keys)
    app["x-wherry"]["http"] = {"host": host, "scheme": "http", "port": 8080}
    if "healthcheck" not in keys:
        app["x-wherry"]["health"] = {"http": {"port": 8080, "path": "/healthz"}}
    return app


def store(name, checkout=OK, **update):
    app = web(f"{name}.test", checkout=checkout)
    app["x-wherry"]["update"] = update
    return {"name": name, "services": {"web": app}}


def orders(version=1):
    page = f"if busybox timeout 1 busybox wget -qO /dev/null http://db:8080/healthz; then {OK}; else {ERROR}; fi"
    db = service(f"{SERVER}; {IDLE}", where="== pi-3", volumes=["data:/data"])
    app = web("orders.test", page, page, version=version, depends_on=["db"])
    return {"name": "orders", "services": {"web": app, "db": db}, "volumes": {"data": {}}}


def attempt_apply(cluster, project):
    (cluster.home / "compose.yaml").write_text(json.dumps(project).replace("$", "$$"))
    return cluster.attempt("apply")


@contextmanager
def visitors(host, page):
    """Up to two requests a second."""
    done = threading.Event()

    def visit():
        while not done.wait(0.5):
            with suppress(OSError):
                request(f"http://{GATEWAY}/cgi-bin/{page}", headers={"Host": host})

    thread = threading.Thread(target=visit)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()


@contextmanager
def with_data(cluster, project, options=""):
    try:
        cluster.apply(project, options)
        yield
    finally:
        cluster.ctl(f"delete project {project['name']} --volumes --yes")


@pytest.fixture(scope="session")
def cluster(empty_cluster):
    """Three sites get visitors from the start, so that their paths are known to work."""
    with ExitStack() as stack:
        for project in store("store"), store("outlet", on_errors="rollback"), orders():
            empty_cluster.apply(project)
            for page in "home", "checkout":
                stack.enter_context(visitors(f"{project['name']}.test", page))
        yield empty_cluster


@pytest.fixture(scope="module")
def worker(cluster):
    """It crashes three times, and then runs."""
    script = f"echo >>/data/runs; [ $(busybox wc -l </data/runs) -gt 3 ] || {{ echo redis is away; exit 1; }}; {IDLE}"
    app = service(script, where="== pi", volumes=["data:/data"])
    cluster.apply({"name": "queue", "services": {"worker": app}, "volumes": {"data": {}}}, "--no-wait")


def card(tab, project):
    projects = tab.role("region", "Projects").get_by_role("listitem")
    return projects.filter(has=tab.page.get_by_role("heading", name=project, exact=True))


def problem(tab, summary):
    return tab.role("article").filter(has=tab.page.get_by_role("heading", name=summary))


def alert_of(cluster, subject, has=lambda alert: True):
    def find():
        # The hosts need the CPU more than ctl does.
        time.sleep(0.5)
        return [alert for alert in cluster.items("get alerts", subject=subject) if has(alert)]

    try:
        return until(f"{subject} has its alert", find, SLOW_S)[0]
    except AssertionError:
        print(cluster.ctl("get alerts -o wide"), cluster.ctl("get services"), sep="\n")
        raise


def test_a_stopped_project_and_a_preview_that_starts_are_no_problem(cluster, ada):
    hosts = ["staging.test", "customer.test"]
    with cluster.running({"name": "staging", "services": {"web": web(hosts)}}):
        for path in "/projects/staging", "/projects/staging/services/web":
            ada.go(path)
            for host in hosts:
                expect(ada.main.get_by_role("link", name=host)).to_have_count(1)

        preview = {"name": "staging", "services": {"web": web(hosts[0], healthcheck=NEVER_HEALTHY)}}
        (cluster.home / "preview.json").write_text(json.dumps(preview).replace("$", "$$"))
        cluster.ctl("preview enable staging --domain apps.test")
        cluster.ctl("apply -f preview.json --preview pr-7 --no-wait")
        cluster.ctl("stop staging")

        assert cluster.items("get routes -p staging", state="stopped")
        assert "ctl start staging/web" in cluster.ctl("why staging.test")
        assert cluster.items("get projects", name="staging", state="stopped")
        assert cluster.items("get projects", name="staging-pr-7", state="starting")
        assert cluster.items("get alerts") == []
        expect(ada.go("/routes").role("row").filter(has_text=hosts[1])).to_contain_text("stopped")
        expect(card(ada.go("/"), "staging")).to_contain_text(re.compile("stopped.*1 preview: 1 starting"))
        expect(ada.role("heading", "All is well")).to_be_visible()
        expect(ada.role("region", "Problems").or_(card(ada, "staging-pr-7"))).to_have_count(0)
        assert ada.barriers() == []
        cluster.ctl("preview remove pr-7 -p staging")
        cluster.ctl("preview disable staging --yes")


def test_between_two_crashes_a_worker_is_degraded_for_ctl_and_the_console(cluster, ada, worker):
    alert_of(cluster, "queue/worker", lambda alert: alert["kind"] == "crash-loop")
    until("it runs", lambda: cluster.items("get tasks -p queue", state="ready"))
    assert cluster.items("get services -p queue", state="degraded")
    assert cluster.items("get projects", name="queue", state="degraded")
    for subject in "queue", "queue/worker":
        assert f"{subject} is degraded" in cluster.ctl(f"why {subject}")
    expect(card(ada, "queue")).to_contain_text("degraded")
    expect(problem(ada, "queue/worker keeps crashing").locator("pre")).to_contain_text("redis is away")


def test_the_alerts_of_a_paused_rollback_have_the_log_of_each_version(cluster, ada):
    def ledger(script):
        db = service(script, where="== pi", volumes=["data:/data"], restart="no")
        db["deploy"]["update_config"] |= {"failure_action": "rollback", "monitor": "30s"}
        db["deploy"]["rollback_config"] = {"failure_action": "pause", "monitor": "30s"}
        return {"name": "ledger", "services": {"db": db}, "volumes": {"data": {}}}

    old, new = "the schema is too new", "the migration broke off"
    with with_data(cluster, ledger(f"[ -e /data/migrated ] && {{ echo {old}; exit 4; }}; {IDLE}")):
        cluster.apply(ledger(f"touch /data/migrated; echo {new}; exit 3"), "--no-wait")
        assert alert_of(cluster, "ledger/db", lambda alert: old in alert["log"])["log"] == [old]
        assert alert_of(cluster, "ledger", lambda alert: alert["log"])["log"] == [new]
        until("the rollback is paused", lambda: cluster.items("get services -p ledger", state="paused"))
        for words in "why ledger/db", "get alerts -p ledger -o wide":
            assert re.search(f"log.* {old}", cluster.ctl(words))
        expect(problem(ada, "ledger/db").locator("pre")).to_have_text(old)
        rollback = problem(ada, "was rolled back")
        expect(rollback.locator("pre")).to_have_text(new)
        logs = rollback.get_by_role("link", name="Read logs")
        expect(logs).to_have_attribute("href", "#/projects/ledger/services/db/logs?removed=1")


def test_the_alert_of_a_crash_during_an_update_has_its_log(cluster, ada):
    def till(**keys):
        return {"name": "till", "services": {"web": web("till.test", restart="no", **keys)}}

    words = "too many open files"
    crashes = f"until [ -e /www/crash ]; do sleep 0.2; done; echo {words}; exit 5"
    with cluster.running(till(checkout=f"touch /www/crash; {OK}", then=crashes)):
        cluster.apply(till(healthcheck=NEVER_HEALTHY), "--no-wait")
        until("the new task starts", lambda: cluster.items("get tasks -p till", state="starting"))
        # Only the old task is ready, so it gets the request.
        request("http://till.test/cgi-bin/checkout")
        assert alert_of(cluster, "till/web", lambda alert: alert["log"])["log"] == [words]
        assert f"log | {words}" in cluster.ctl("why till/web")
        expect(problem(ada, "till/web has no ready task").locator("pre")).to_have_text(words)


def test_the_crash_alert_ends_once_the_worker_is_healthy(cluster, ada, worker):
    until("the alert ends", lambda: not cluster.items("get alerts -p queue"), SLOW_S)
    assert cluster.items("get services -p queue", state="running")
    assert cluster.items("get projects", name="queue", state="running")
    assert "keeps crashing" not in cluster.ctl("why queue/worker")
    expect(card(ada, "queue")).to_contain_text("running")
    expect(ada.role("heading", "All is well")).to_be_visible()


def test_a_release_that_breaks_one_path_is_an_incident_or_is_rolled_back(cluster, ada):
    def has_worked(name):
        paths = cluster.items(f"top paths {name}/web", path="/cgi-bin/checkout")
        return paths and paths[0]["requests"] >= 60

    until("the path has worked for a while", lambda: has_worked("store") and has_worked("outlet"))
    figures = "/cgi-bin/checkout worked before"
    done = attempt_apply(cluster, store("store", ERROR))
    assert done.returncode == 0 and "the errors of store/web rose" in done.stderr, done.stderr
    assert figures in done.stderr, done.stderr
    assert figures in cluster.ctl("why project store")
    expect(problem(ada, "store/web")).to_contain_text(figures)

    done = attempt_apply(cluster, store("outlet", ERROR, on_errors="rollback"))
    assert done.returncode != 0 and "rolled back" in done.stderr and figures in done.stderr, done.stderr
    expect(problem(ada, "of outlet failed and was rolled back")).to_contain_text(figures)

    assert figures in alert_of(cluster, "store/web", lambda alert: alert["severity"] == "critical")["cause"]
    assert cluster.items("get projects", name="store", state="degraded")
    expect(problem(ada, "store/web fails")).to_contain_text(re.compile(f"{figures}.*with release 2"))
    expect(card(ada, "store")).to_contain_text("degraded")
    cluster.apply(store("store"), "--no-wait")
    cluster.apply(store("outlet", on_errors="rollback"), "--no-wait")


def test_a_host_that_is_lost_just_after_a_release_is_named_and_no_undo_is_offered(cluster, ada):
    def has_web(alert):
        return any(line.startswith("orders/web fails") for line in alert["affected"])

    cause = re.compile("`?db`? lost its host pi-3")
    cluster.apply(orders(version=2))
    with cluster.cut_off("pi-3"):
        alert_of(cluster, "pi-3", has_web)
        assert cluster.items("get alerts", subject="orders/web") == []
        why = cluster.ctl("why orders/web")
        assert cause.search(why) and "undo" not in why + cluster.ctl("get alerts -p orders -o wide"), why

        expect(problem(ada, "host pi-3 is down")).to_contain_text(re.compile("orders/db.*orders/web"))
        expect(problem(ada, "orders/")).to_have_count(0)
        ada.go("/projects/orders/services/web")
        for place in ada.role("article").first, ada.role("region", "Incidents"):
            expect(place).to_contain_text(cause)
            expect(place).not_to_contain_text("undo")


def test_the_sidebar_says_that_there_are_more_projects(cluster, ada):
    for number in range(SIDEBAR_PROJECTS):
        cluster.apply({"name": f"idle-{number}", "services": {"app": service(replicas=0)}}, "--no-wait")
    more = len(cluster.items("get projects")) - SIDEBAR_PROJECTS
    ada.role("navigation", "Main").get_by_role("link", name=f"and {more} more").click()
    expect(ada.role("table", "Projects")).to_contain_text("store")
