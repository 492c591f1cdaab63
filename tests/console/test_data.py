"""The console backs up, restores and promotes volumes with ctl's questions, and finishes that without its tab."""

import os
import re

import pytest
from cluster import until
from playwright.sync_api import expect
from projects import service
from rest import Api


def with_volume(name, where):
    return service(where=where, user="0", volumes=[f"{name}:/data"])


def write(cluster, task, text):
    cluster.ctl(f"exec {task} -- sh -c 'echo {text} >/data/text'")


def expect_data(cluster, task, text):
    until(f"{task} has {text}", lambda: cluster.attempt(f"exec {task} -- cat /data/text").stdout.strip() == text)


def start(tab, verb, command):
    expect(tab.dialog.locator(".command")).to_have_text(command)
    tab.dialog.get_by_role("button", name=verb, exact=True).click()


def start_and_leave(tab, verb, command):
    """Leaves the page as soon as the server has the request."""
    with tab.page.expect_response(re.compile("/(RunBackup|RestoreBackups)$")):
        start(tab, verb, command)
    tab.page.goto("about:blank")


@pytest.fixture(scope="module")
def vault(cluster):
    """Its two volumes have different schedules, and so a snapshot each."""
    cluster.ctl(f"backup target add far {os.environ['BACKUP_DIRECTORY']} --new-password-file password")
    volumes = {
        name: {"x-wherry": {"max_pause": "5s", "backup": {"schedule": f"0 {hour} 29 2 *", "to": "far"}}}
        for hour, name in enumerate("ab")
    }
    services = {name: with_volume(name, "== pi") for name in volumes}
    with cluster.running({"name": "vault", "services": services, "volumes": volumes}):
        yield


def test_a_backup_and_a_restore_of_two_volumes_finish_after_the_tab_has_gone(vault, cluster, published, open_tab):
    tasks = "vault/a", "vault/b"
    for task in tasks:
        write(cluster, task, "saved")
    bob = open_tab(published.link("bob --role deployer:vault --role viewer:shop")).go("/projects/vault")
    expect(bob.role("button", "Back up")).to_be_visible()
    assert bob.role("button", "Restore").count() == 0
    bob.role("button", "Back up").click()
    before = backup_times(cluster)
    start_and_leave(bob, "Back up", "ctl backup run vault")
    until("both are saved", lambda: not backup_times(cluster) & before)
    for project, is_listed in ("vault", True), ("payroll", False):
        api = Api.by_link(published.link(f"vera --role viewer:shop --role viewer:{project}"))
        assert bool(api.call("Copies/ListBackups").json()["backups"]) == is_listed

    for task in tasks:
        write(cluster, task, "damaged")
    root = open_tab(published.link("root --role admin")).go("/projects/vault")
    root.role("button", "Restore").click()
    expect(root.dialog.get_by_text(re.compile(r"Snapshot \w{8} in far"))).to_have_count(2)
    expect(root.dialog).to_contain_text(re.compile(r"Restore into vault/., vault/.\? Containers are stopped"))
    assert root.barriers() == []
    start_and_leave(root, "Restore", "ctl backup restore vault")
    for task in tasks:
        expect_data(cluster, task, "saved")
    assert cluster.items("get audit", who="console/bob", call="RunBackup")
    assert len(cluster.items("get audit", who="console/root", call="RestoreBackup")) == 2


def backup_times(cluster):
    volumes = cluster.items("get volumes -p vault")
    return {(volume["name"], volume["backup"].get("taken_at")) for volume in volumes if volume.get("backup")}


def test_an_older_snapshot_is_chosen_and_the_result_is_shown(vault, cluster, ada):
    row = ada.go("/volumes").role("row").filter(has_text="vault/a")
    for text in "older", "newer":
        write(cluster, "vault/a", text)
        row.get_by_role("button", name="Back up").click()
        start(ada, "Back up", "ctl backup run vault/a")
        expect(ada.dialog.get_by_role("alert")).to_contain_text("Saved")
        ada.role("button", "Close").click()
    assert ada.barriers() == []
    row.get_by_role("button", name="Restore").click()
    [older] = ada.dialog.get_by_role("combobox").select_option(index=2)
    start(ada, "Restore", f"ctl backup restore vault/a --snapshot {older}")
    expect(ada.dialog.get_by_role("alert")).to_contain_text(f"from snapshot {older}")
    expect(ada.dialog).to_contain_text("The newest snapshot still has the data that you replaced")
    assert ada.barriers() == []
    expect_data(cluster, "vault/a", "older")


def test_a_standby_copy_is_promoted_once_its_host_is_lost(cluster, ada):
    def project(where, volume):
        return {"name": "ledger", "services": {"db": with_volume("data", where)}, "volumes": {"data": volume}}

    with cluster.running(project("== pi-3", {})):
        write(cluster, "ledger/db", "copied")
        cluster.apply(project("!= pi", {"x-wherry": {"max_pause": "5s", "standby": {"every": "1h"}}}))
        row = ada.go("/volumes").role("row").filter(has_text="ledger/data")
        expect(row.get_by_role("time")).to_be_visible()
        assert ada.role("button", "Promote").count() == 0
        with cluster.cut_off("pi-3"):
            ada.role("button", "Promote").click()
            loss = "will be missing. The original volume ledger/data on pi-3 is not deleted"
            expect(ada.dialog).to_contain_text(loss)
            assert ada.barriers() == []
            start(ada, "Promote", "ctl volume promote ledger/data")
            expect(ada.dialog.get_by_role("alert")).to_contain_text("on pi-2 is now the active copy")
            expect_data(cluster, "ledger/db", "copied")
        until("the host is back", lambda: cluster.items("get nodes", name="pi-3", state="ready"))
    assert cluster.items("get audit", who="operator/ada", call="PromoteVolume")


def test_a_deleted_volume_is_shown_with_its_expiry_and_a_command_that_brings_it_back(cluster, ada):
    project = {"name": "attic", "services": {"db": with_volume("data", "== pi-2")}, "volumes": {"data": {}}}
    with cluster.running(project):
        write(cluster, "attic/db", "kept")
        ada.go("/volumes")
        cluster.ctl("delete project attic --volumes --yes")
        row = ada.role("table", "Set aside").get_by_role("row").filter(has_text="attic/data")
        expect(row).to_contain_text("deleted")
        expect(row).not_to_contain_text("You remove it")
        assert ada.barriers() == []
        cluster.ctl("volume recover" + row.locator("code").first.inner_text().partition("volume recover")[2])
        expect(row).to_have_count(0)
        cluster.apply(project)
        expect_data(cluster, "attic/db", "kept")
