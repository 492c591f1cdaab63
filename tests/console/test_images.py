"""A project's page says which images are behind their tags in a real registry, and a deployer updates them there."""

import os
import re
import subprocess

import pytest
from cluster import until
from playwright.sync_api import expect
from projects import service

REGISTRY, PASSWORD = os.environ["REGISTRY"], os.environ["REGISTRY_PASSWORD"]
WEB, NOTES = f"{REGISTRY}/web:2", f"{REGISTRY}/notes:1.9.0"
PAGE = "/projects/wiki/images"


def push(cluster, image, mark):
    script = f"""printf 'FROM {os.environ["IMAGE"]}\\nENV MARK={mark}\\n' | docker build -q -t {image} -
        docker login {REGISTRY} -u ci --password-stdin <<<'{PASSWORD}'; docker push -q {image}; docker rmi {image}"""
    environment = {"PATH": os.environ["PATH"], "HOME": str(cluster.home / "ci")}
    subprocess.run(["bash", "-ec", script], env=environment | {"DOCKER_HOST": os.environ["SERVER_ENGINE"]}, check=True)


def log_in(cluster):
    cluster.ctl(f"registry login {REGISTRY} -p wiki --username ci --password-stdin", PASSWORD)


def row(tab, image):
    return tab.role("table", "Images").get_by_role("row").filter(has_text=image)


def expect_state(tab, image, word):
    expect(row(tab, image).locator(".state")).to_have_text(word)


def expect_mark(cluster, name, mark):
    until(f"{name} runs {mark}", lambda: cluster.attempt(f"exec wiki/{name} -- env").stdout.count(f"MARK={mark}"))


@pytest.fixture
def wiki(cluster):
    for image in WEB, NOTES:
        push(cluster, image, "old")
    log_in(cluster)
    services = {
        "web": service(image=WEB, pull_policy="missing", where="== pi-2"),
        "notes": service(image=NOTES, pull_policy="missing", where="== pi-2", volumes=["notes:/data"]),
        "local": service(),
    }
    services["web"]["deploy"]["update_config"]["failure_action"] = "rollback"
    services["web"]["x-wherry"]["auto_update"] = True
    with cluster.running({"name": "wiki", "services": services, "volumes": {"notes": {}}}):
        yield


def test_a_deployer_updates_an_image_that_is_behind_and_an_undo_rejects_it(wiki, cluster, published, open_tab):
    bob = open_tab(published.link("bob --role deployer:wiki")).go("/projects/wiki")
    bob.role("link", "Images").click()
    for image, word in (WEB, "current"), (NOTES, "current"), (os.environ["IMAGE"], "skipped"):
        expect_state(bob, image, word)
    expect(row(bob, NOTES)).to_contain_text("Newer version tags are not looked for")
    expect(row(bob, WEB)).not_to_contain_text("Newer version tags")
    assert bob.role("button", "Update").count() == 0

    for image in WEB, NOTES:
        push(cluster, image, "new")
    bob.role("button", "Check now").click()
    for image in WEB, NOTES:
        expect_state(bob, image, "behind")
    expect(row(bob, WEB)).to_contain_text(re.compile(r"first noticed.*automaticdue in \d days"))
    assert bob.barriers() == []

    vera = open_tab(published.link("vera"))
    vera.role("link", "2 images behind").click()
    expect_state(vera, WEB, "behind")
    assert vera.main.get_by_role("button").count() == 0

    bob.role("button", "Update all").click()
    expect(bob.dialog).to_contain_text("backed up first")
    expect(bob.dialog).to_contain_text("writes to volume notes, which has no backup")
    assert bob.barriers() == []
    bob.role("button", "Cancel").click()

    row(bob, WEB).get_by_role("button", name="Update").click()
    expect(bob.dialog.locator(".command")).to_have_text("ctl update-images wiki/web")
    expect(bob.dialog).not_to_contain_text("no backup")
    bob.dialog.get_by_role("button", name="Update").click()
    expect(bob.role("alert")).to_contain_text("Created release 2 of wiki")
    bob.role("button", "Close").click()
    expect_state(bob, WEB, "current")
    expect_state(bob, NOTES, "behind")
    expect_mark(cluster, "web", "new")
    expect(bob.go("/projects/wiki/releases").main).to_contain_text("images updated by console/bob")

    bob.go(PAGE).role("button", "Undo").click()
    bob.confirm("Undo", "--to-release 1")
    expect_state(bob, WEB, "rejected")
    assert row(bob, WEB).get_by_role("button").count() == 0
    expect_mark(cluster, "web", "old")


def test_a_failed_check_reads_as_unknown_and_checks_that_are_off_are_named(wiki, cluster, ada):
    # The node may have another image under the tag, which an apply prefers.
    cluster.ctl("update-images wiki/web")
    expect_state(ada.go(PAGE), WEB, "current")
    cluster.ctl(f"registry logout {REGISTRY} -p wiki")
    ada.role("button", "Check now").click()
    expect(row(ada, WEB)).to_contain_text(re.compile("unknown.*check.*failed"))
    expect_state(ada, WEB, "unknown")
    cluster.ctl("cluster settings --image-checks false")
    try:
        expect(ada.main).to_contain_text("ctl cluster settings --image-checks true")
    finally:
        cluster.ctl("cluster settings --image-checks true")
    expect(ada.main).not_to_contain_text("--image-checks")


def test_a_leader_without_the_call_leaves_the_overview_as_it_was(ada):
    refusal = {"code": 12, "message": "the server is too old"}
    ada.page.route("**/GetImages", lambda route: route.fulfill(status=501, json=refusal))
    expect(ada.go("/projects/shop/images").main).to_contain_text("This could not be loaded: the server is too old")
    with ada.page.expect_response("**/GetImages"):
        ada.go("/")
    expect(ada.role("heading", "All is well")).to_be_visible()
    expect(ada.main).not_to_contain_text("too old")
