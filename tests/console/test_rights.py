"""People see and do only what their role and project allow, whether they keep to the page or not."""

import re
from contextlib import contextmanager

from cluster import until
from playwright.sync_api import expect
from projects import MOTTO, PAGES, service
from rest import Api, request, request_id

ACTIONS = re.compile("^(Scale|Restart|Stop|Start|Undo|Drain|Activate|Connect|Run|Back up|Restore|Promote|Check|Update)")


def changes_to(project):
    """What each button sends."""
    key = {"project": project, "service": "web"}
    changes = {
        "Control/ScaleService": {"service": key, "replicas": 1},
        "Control/SteerRollout": {"service": key, "action": "ROLLOUT_ACTION_UNDO"},
        "Services/Run": {"service": key, "name": "once"},
        "Projects/PutSecret": {"project": project, "name": "pin", "content": "MTIz"},
        "Projects/ChangeVariables": {"project": project, "unset": ["TAG"]},
        "Control/UndoProject": {"project": project},
        "Services/ChangeLifecycle": {"project": project, "services": ["web"], "action": "LIFECYCLE_ACTION_STOP"},
    }
    terminal = {"service": key, "command": ["true"], "size": {"columns": 80, "rows": 24}}
    return {call: body | {"request": request_id()} for call, body in changes.items()} | {
        "Console/OpenTerminal": terminal,
        "Copies/RunBackup": {"project": project, "detach": True},
    }


def for_admins():
    return {
        "Control/DrainNode": {"request": request_id(), "node": "pi-3"},
        "Copies/PromoteVolume": {"project": "shop", "volume": "data"},
        "Copies/RestoreBackup": {"project": "payroll", "as_project": "shop"},
        "Console/RestoreBackups": {"steps": [{"project": "payroll", "as_project": "shop"}]},
        "Control/GetAudit": {},
        "Console/CreateLink": {"name": "eve", "role": "admin"},
        "Console/Publish": {"request": request_id()},
    }


def assert_refused(api, calls):
    answers = {call: api.call(call, body) for call, body in calls.items()}
    assert {call: answer for call, answer in answers.items() if answer.status != 403} == {}


@contextmanager
def crash_loop(cluster, admin, project):
    """A project with an alert that stays. Until its third crash, the alert goes whenever the container runs."""

    def is_looping():
        alerts = admin.call("Alerts/GetAlerts", {"project": project}).json()["alerts"]
        return any(alert["kind"] == "crash-loop" for alert in alerts)

    with cluster.running({"name": project, "services": {"app": service("exit 1")}}, "--no-wait"):
        until(f"{project} keeps crashing", is_looping)
        yield


def test_a_viewer_gets_no_buttons_and_no_values_of_variables(published, open_tab):
    vera = open_tab(published.link("vera"))
    for path, heading in PAGES.items():
        vera.load(path, "Not allowed" if path.endswith(("/terminal", "/audit", "/variables")) else heading)
        assert vera.page.get_by_role("button", name=ACTIONS).count() == 0, path
        assert vera.role("link", "Terminal").or_(vera.role("link", "Audit")).count() == 0, path
    expect(vera.go("/projects/shop/releases").main).to_contain_text(re.compile(r"MOTTO\s*value hidden"))
    assert any(call == "Console/GetReleases" and "MOTTO" in text for call, text in vera.answers())
    assert [call for call, text in vera.answers() if MOTTO in text] == []
    assert MOTTO in Api.by_link(published.link("bob --role deployer")).call("Console/GetReleases").text


def test_the_api_refuses_a_viewer_every_change(published):
    assert_refused(Api.by_link(published.link("vera")), changes_to("shop") | for_admins())


def test_somebody_held_to_one_project_sees_no_other_on_a_page_or_in_an_answer(cluster, published, open_tab):
    sam = open_tab(published.link("sam --role deployer --project shop")).signed_in()
    admin = Api.by_link(published.link("root --role admin"))
    # The others have traffic, new events and an alert while sam looks.
    request("http://payroll.test/healthz")
    with crash_loop(cluster, admin, "payroll-next"):
        for path, heading in PAGES.items():
            sam.load(path, "Not allowed" if path == "/audit" else heading)
            assert "payroll" not in sam.page.content(), path
        assert {"Control/WatchSnapshot", "Control/WatchEvents"} <= {
            call for call, text in sam.answers() if "shop" in text
        }
        assert [answer for answer in sam.answers() if "payroll" in answer[1]] == []

        lists = ["Alerts/GetAlerts", "Console/GetReleases", "History/ListVolumes", "Services/GetGateway"]
        usage = {"traffic": True, "paths": True, "span_ms": 600_000}
        wide = {"Control/GetSnapshot": {"events": 1000}, "History/GetUsage": usage}
        for call, body in (dict.fromkeys(lists) | wide).items():
            assert "payroll" in admin.call(call, body).text, call
            assert "payroll" not in str(sam.api().call(call, body).json()), call
    sam.load("/projects/payroll", "Project not found")
    sam.load("/projects/payroll/services/web", "Service not found")


def test_the_api_refuses_them_another_project_by_name(published):
    project, key = {"project": "payroll"}, {"project": "payroll", "service": "web"}
    reads = (
        dict.fromkeys(["Console/GetReleases", "Control/GetSnapshot", "History/GetUsage"], project)
        | dict.fromkeys(["Control/Why", "Control/GetHistory", "Services/GetContainer"], {"service": key})
        | dict.fromkeys(["Control/Logs", "History/GetPreviousLogs"], {"targets": [key]})
    )
    sam = Api.by_link(published.link("sam --role deployer --project shop"))
    assert_refused(sam, reads | changes_to("payroll") | for_admins())


def test_somebody_with_two_roles_changes_one_project_and_views_the_other(cluster, published, open_tab):
    bob = open_tab(published.link("bob --role viewer:payroll --role deployer:shop")).signed_in()
    expect(bob.page.get_by_text("viewer of payroll, deployer of shop")).to_be_visible()
    assert "viewer:payroll, deployer:shop" in cluster.ctl("token list")
    expect(bob.go("/projects/shop/services/web").role("button", "Scale")).to_be_visible()
    for path, heading in ("", "payroll"), ("/services/web", "web"), ("/variables", "Not allowed"):
        bob.load(f"/projects/payroll{path}", heading)
        assert bob.page.get_by_role("button", name=ACTIONS).or_(bob.role("link", "Terminal")).count() == 0, path
    expect(bob.go("/jobs").role("button", "Run")).to_have_count(1)
    assert_refused(bob.api(), changes_to("payroll") | for_admins())


def test_the_lists_of_somebody_with_two_roles_have_no_third_project(cluster, published):
    def expect_split(call, body, seen, unseen):
        until(f"{call} has both", lambda: all(name in admin.call(call, body).text for name in (seen, unseen)))
        text = str(bob.call(call, body).json())
        assert seen in text and unseen not in text, call

    admin = Api.by_link(published.link("root --role admin"))
    bob = Api.by_link(published.link("bob --role deployer:staging --role viewer:shop"))
    request("http://payroll.test/healthz")
    for call, body in ("History/ListVolumes", {}), ("Services/GetGateway", {}), ("History/GetUsage", {"traffic": True}):
        expect_split(call, body, "shop", "payroll")
    with crash_loop(cluster, admin, "staging"), crash_loop(cluster, admin, "bank"):
        expect_split("Alerts/GetAlerts", {}, "staging", "bank")
