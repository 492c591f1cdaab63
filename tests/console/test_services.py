"""A service is watched and changed in the console: releases, replicas, logs and traffic."""

import re

from cluster import HOSTS, until
from playwright.sync_api import expect
from projects import IDLE, service
from rest import request


def test_a_bad_release_is_seen_explained_and_undone(cluster, published, open_tab):
    def blog(script, is_healthy):
        check = {"test": f"exit {int(not is_healthy)}", "interval": "300ms"}
        app = service(script, healthcheck=check)
        # By default, the cluster would roll it back before anybody could.
        app["deploy"]["update_config"]["failure_action"] = "pause"
        return {"name": "blog", "services": {"app": app}}

    with cluster.running(blog(IDLE, is_healthy=True)):
        bob = open_tab(published.link("bob --role deployer"))
        expect(bob.role("heading", "All is well")).to_be_visible()
        cluster.apply(blog("echo no table named posts; exit 3", is_healthy=False), "--no-wait -m '<b>posts</b>'")
        problem = bob.role("article").filter(has_text="blog/app").filter(has_text="paused").first
        # The third exit turns the alert `rollout-stuck` into `crash-loop`, which stays.
        expect(problem).to_contain_text("keeps crashing")
        expect(problem).to_contain_text(re.compile(r"exit\D*3"))
        expect(problem).to_contain_text("no table named posts")
        assert bob.barriers() == []

        problem.get_by_role("link", name="Inspect").click()
        expect(bob.role("list", "Slots of app")).to_contain_text("Slot 1")
        assert bob.barriers() == []
        bob.role("link", "Releases").click()
        newest = bob.role("list", "Releases").get_by_role("listitem").first
        expect(newest).to_contain_text(re.compile("Release 2.*by operator/ada · <b>posts</b>.*exit 3"))

        bob.role("button", "Undo").click()
        expect(bob.dialog.get_by_role("radio", name="Release 1")).to_be_checked()
        assert bob.barriers() == []
        bob.confirm("Undo", "ctl rollout undo blog/app --to-release 1")
        expect(newest).to_contain_text(re.compile("Release 3.*by console/bob"))
        expect(bob.go("/").role("heading", "All is well")).to_be_visible()
        assert re.search("console/bob.*blog", cluster.ctl("get audit"))


def test_the_output_of_an_update_is_shown_when_it_has_left_no_ready_task(ada, cluster):
    def wallet(script):
        db = service(script, where="== pi", volumes=["data:/data"], restart="no")
        db["deploy"]["update_config"] |= {"failure_action": "pause", "monitor": "5s"}
        return {"name": "wallet", "services": {"db": db}, "volumes": {"data": {}}}

    cluster.apply(wallet(IDLE))
    try:
        cluster.apply(wallet("echo no table named coins; exit 3"), "--no-wait")
        problem = ada.role("article").filter(has_text="wallet/db has no ready task")
        expect(problem).to_contain_text("no table named coins")
    finally:
        cluster.ctl("delete project wallet --volumes --yes")


def test_an_undo_says_which_other_data_the_service_gets(ada, cluster):
    def bank(volume):
        db = service(where="== pi", volumes=[f"{volume}:/data"])
        return {"name": "bank", "services": {"db": db}, "volumes": {"pg16": {}, "pg17": {}}}

    cluster.apply(bank("pg16"))
    try:
        cluster.apply(bank("pg17"))
        ada.go("/projects/bank/services/db/releases").role("button", "Undo").click()
        expect(ada.dialog).to_contain_text("db gets other data: volume bank_pg16 instead of volume bank_pg17")
        assert ada.barriers() == []
    finally:
        cluster.ctl("delete project bank --volumes --yes")


def test_scale_works_by_keyboard_and_does_what_the_shown_command_does(ada, cluster):
    def replicas():
        return len(cluster.items("get tasks -p queue", state="ready"))

    def ask_for(number):
        ada.role("button", "Scale").press("Enter")
        expect(ada.role("spinbutton", "Replicas")).to_be_focused()
        ada.page.keyboard.type(str(number))
        shown = ada.dialog.get_by_role("code").filter(has_text="ctl scale")
        expect(shown).to_have_text(f"ctl scale queue/worker={number}")
        return shown.inner_text()

    with cluster.running({"name": "queue", "services": {"worker": service()}}):
        ada.go("/projects/queue/services/worker")
        command = ask_for(2)
        ada.page.keyboard.press("Escape")
        expect(ada.role("button", "Scale")).to_be_focused()
        assert replicas() == 1
        cluster.ctl(command.removeprefix("ctl "))
        expect(ada.main).to_contain_text("2 of 2 ready")

        ask_for(3)
        ada.page.keyboard.press("Enter")
        expect(ada.main).to_contain_text("3 of 3 ready")
        assert replicas() == 3

        ada.role("button", "Stop").click()
        ada.confirm("Stop", "ctl stop queue/worker")
        until("it has stopped", lambda: replicas() == 0)
        ada.role("button", "Start").click()
        ada.confirm("Start", "ctl start queue/worker")
        until("it has started", lambda: replicas() == 3)


def test_logs_are_merged_live_and_searched_also_those_of_removed_containers(ada, cluster):
    log = ada.go("/projects/shop/logs").role("log")
    for line in "web.1 shop web is at release 2", "web.2 shop web is at release 2", "db.1 shop db is open":
        expect(log).to_contain_text(line)
    expect(log).not_to_contain_text("release 1")
    cluster.ctl("exec shop/db -- sh -c 'echo written just now >/proc/1/fd/1'")
    expect(log).to_contain_text("written just now")

    ada.role("searchbox", "Search logs").fill("AT RELEASE")
    expect(log.get_by_role("mark")).to_have_count(2)
    expect(log).not_to_contain_text("db is open")
    until("the old logs are kept", lambda: cluster.ctl("logs shop/web --previous").count("release 1") == 2)
    ada.role("checkbox", "Removed containers").check()
    in_order = re.compile("(removed.*release 1.*){2}(release 2.*){2}")
    expect(log).to_contain_text(in_order)

    # The address holds the whole view.
    ada.page.reload()
    expect(log.get_by_role("mark")).to_have_count(4)


def test_the_nodes_search_the_logs_of_a_period(ada, cluster):
    cluster.ctl("exec shop/db -- sh -c 'printf \"\\033[31mÄrger\\033(B\\033[m (1+1)\\n\" >/proc/1/fd/1'")
    log = ada.go("/projects/shop/logs").role("log")
    ada.role("searchbox", "Search logs").fill("AT RELEASE")
    ada.role("button", "Search the last 14 days").click()
    expect(log).to_contain_text(re.compile("(release 1.*){2}(release 2.*){2}"))
    expect(ada.main).to_contain_text("Complete")
    expect(log).not_to_contain_text("db is open")
    ada.role("searchbox", "Search logs").fill("ärger (1+")
    expect(log.get_by_role("mark")).to_have_text(["Ärger (1+"])

    ada.go("/projects/shop/logs?since=1000&until=2000")
    expect(log).to_contain_text("No output in this period")
    ada.role("combobox", "Period").select_option("Last day")
    expect(log).to_contain_text("db is open")


def test_requests_and_errors_at_every_gateway_are_counted(ada):
    def counted():
        usage = ada.api().call("History/GetUsage", {"project": "shop", "service": "web", "traffic": True}).json()
        assert all(series["service"] == {"project": "shop", "service": "web"} for series in usage["traffic"])
        newest = [series["samples"][-1] for series in usage["traffic"]]
        return [sum(int(sample[counter]) for sample in newest) for counter in ("requests", "errors")]

    expect(ada.role("heading", "All is well")).to_be_visible()
    requests, errors = counted()
    for address in HOSTS.values():
        request(f"http://{address}/cgi-bin/fail", headers={"Host": "payroll.test"})
        for path, status in ("healthz", 200), ("healthz", 200), ("nothing", 404), ("cgi-bin/fail", 500):
            assert request(f"http://{address}/{path}", headers={"Host": "shop.test"}).status == status
    until("12 requests and 3 errors are counted", lambda: counted() == [requests + 12, errors + 3])
    ada.go("/projects/shop/services/web")
    for title in "CPU", "Memory", "Requests", "Errors":
        expect(ada.page.get_by_role("img", name=f"{title} in the last")).to_be_visible()


def test_a_job_is_run_on_request(ada, cluster):
    ada.go("/projects/payroll/services/report").role("button", "Run").click()
    ada.confirm("Run", "ctl run --detach payroll/report")
    expect(ada.role("table", "Runs")).to_contain_text("succeeded")
    assert cluster.items("get audit", who="operator/ada", call="Run")
