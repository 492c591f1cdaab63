"""From an empty cluster to a deployed repository. tests/blackbox/tests/docker/sources/console.rs makes the host and Gitea."""

import copy
import os
import re
import subprocess
from pathlib import Path

from playwright.sync_api import expect
from projects import MARKUP, MOTTO

TOKEN = os.environ["REPOSITORY_TOKEN"]
CA = Path(os.environ["REPOSITORY_CA"])
CLONE = Path(os.environ["REPOSITORY_CLONE"])


def push(word, subject):
    """The word decides how the build ends."""
    (CLONE / "word").write_text(f"{word}\n")
    environment = {"PATH": os.defpath, "GIT_CONFIG_GLOBAL": os.devnull, "GIT_SSL_CAINFO": str(CA)}
    for words in ["commit", "-qam", subject], ["push", "-q", "origin", "main"]:
        subprocess.run(["git", *words], cwd=CLONE, env=environment, check=True)


def steer(tab, verb):
    tab.role("button", verb).click()
    tab.confirm(verb, f"source {verb.lower()} shop")


def add_the_source(ada):
    ada.role("link", "Or deploy a Git repository").click()
    for name, text in ("Project", "shop"), ("Repository URL", os.environ["REPOSITORY_URL"]), ("Token", TOKEN):
        ada.role("textbox", name).fill(text)
    ada.dialog.get_by_text("Remove a service when a commit drops it").click()
    ada.dialog.get_by_text("More options").click()
    ada.role("textbox", "CA certificates").fill(CA.read_text())
    ada.role("textbox", "Path").fill("../other")
    ada.dialog.get_by_text("More options").click()
    ada.role("button", "Continue").click()
    expect(ada.role("textbox", "Path")).to_have_accessible_description(re.compile("must be a relative path"))
    assert ada.barriers() == []
    ada.role("textbox", "Path").fill("")
    # The way out if a repository cannot be inspected.
    ada.role("button", "Add without checking").click()
    expect(ada.dialog.locator(".command")).to_contain_text("--prune")
    assert TOKEN not in ada.dialog.locator(".command").inner_text()
    ada.role("button", "Add").click()
    expect(ada.role("button", "Copy webhook secret")).to_be_visible()
    ada.role("link", "Go to the source").click()


def watch_the_build(ada):
    log = ada.role("log", "Build log")
    expect(log).to_contain_text("tick 1.")
    seen = len(re.findall(r"tick \d+\.", log.inner_text()))
    expect(log).to_contain_text(f"tick {seen + 2}.")
    ticks = [int(tick) for tick in re.findall(r"tick (\d+)\.", log.inner_text())]
    assert ticks == list(range(1, len(ticks) + 1))
    expect(ada.role("region", "Status")).to_contain_text("is being built on pi")


def read_why_a_commit_has_failed(ada):
    push(MARKUP, MARKUP)
    steer(ada, "Sync")
    expect(ada.role("region", "Status")).to_contain_text(re.compile("was not deployed: .*exit code: 1"))
    expect(ada.role("region", "Status")).to_contain_text("read the log below; then push a fix, or choose Sync")
    ada.go("/").role("link", "the source of shop cannot deploy its newest commit").click()
    for place in ada.role("log"), ada.role("table", "Attempts"):
        expect(place).to_contain_text(MARKUP)
    assert ada.page.locator("#injected, body script").count() == 0
    assert ada.barriers() == []
    ada.go("/sources/shop?attempt=1")
    expect(ada.role("region", "Attempt 1")).to_contain_text("superseded")
    expect(ada.role("log")).to_contain_text("tick 1.")


def deploy_with_a_variable(ada):
    ada.role("link", "Variables").click()
    expect(ada.main).to_contain_text("not deployed yet")
    ada.role("button", "Set variable").click()
    ada.role("textbox", "Name").fill("MOTTO")
    ada.role("textbox", "Value").fill(MOTTO)
    ada.confirm("Save", "env set -p shop MOTTO")
    with (CLONE / "compose.yaml").open("a") as compose:
        compose.write("    environment: {MOTTO: '${MOTTO:?}'}\n")
    push("good", "Fix the build")
    ada.page.go_back()
    steer(ada, "Sync")
    expect(ada.role("region", "Attempt 3")).to_contain_text(re.compile("deployed · .* Fix the build"))
    ada.role("link", "Go to the project").click()
    ada.role("region", "Source").get_by_role("link", name="Branch main of").click()
    expect(ada.role("region", "Status")).to_contain_text("was deployed as release 1")


def roll_a_variable_out(ada, cluster):
    cluster.ctl("env set -p shop --plain UNUSED=1")
    expect(ada.main).to_contain_text("not deployed yet (UNUSED)")
    ada.role("button", "Redeploy").click()
    ada.confirm("Redeploy", "source sync shop --keep-commit")
    expect(ada.role("region", "Attempt 4")).to_contain_text("deployed ·")
    expect(ada.main).not_to_contain_text("not deployed yet")
    expect(ada.role("region", "Repository")).to_contain_text("are removed")


def look_as_a_viewer(cluster, open_tab):
    (cluster.home / "vera").write_text(cluster.ctl("token create operator --name vera --role viewer"))
    cluster.ctl(f"context add vera --server {os.environ['SERVER_ADDRESS']} --token-file vera")
    laptop = copy.copy(cluster)
    laptop.environment = cluster.environment | {"WHERRY_CONTEXT": "vera"}
    with laptop.console() as links:
        vera = open_tab(next(links)).go("/sources")
        expect(vera.role("table", "Sources")).to_contain_text(re.compile("shop.*up to date.*main.*Fix the build"))
        expect(vera.main.get_by_role("button")).to_have_count(0)
        assert vera.barriers() == []
        expect(vera.go("/sources/shop?attempt=2").role("region", "Attempt 2")).to_contain_text("failed")
        expect(vera.main.get_by_role("button").or_(vera.role("log")).or_(vera.role("link", "Variables"))).to_have_count(0)
        assert "Sources/GetSourceLog" not in dict(vera.answers())


def change_to_ssh_and_remove(ada):
    for verb in "Pause", "Resume":
        steer(ada, verb)
    ada.role("button", "Change").click()
    expect(ada.role("textbox", "Repository URL")).to_have_value(os.environ["REPOSITORY_URL"])
    ada.role("textbox", "Repository URL").fill(os.environ["REPOSITORY_SSH_URL"])
    ada.role("button", "Save").click()
    keys = re.compile("ssh-ed25519 AAAA.*SHA256:")
    expect(ada.dialog).to_contain_text(keys)
    assert ada.barriers() == []
    ada.role("link", "Go to the source").click()
    expect(ada.role("region", "Repository")).to_contain_text(keys)
    steer(ada, "Remove")
    expect(ada.main).to_contain_text("No sources yet")


def test_a_new_user_gets_from_an_empty_cluster_to_a_deployed_repository(empty_cluster, open_tab):
    with empty_cluster.console() as links:
        ada = open_tab(next(links)).signed_in()
        add_the_source(ada)
        watch_the_build(ada)
        read_why_a_commit_has_failed(ada)
        deploy_with_a_variable(ada)
        assert empty_cluster.ctl("exec shop/web -- sh -c 'echo $MOTTO'") == MOTTO
        roll_a_variable_out(ada, empty_cluster)
        look_as_a_viewer(empty_cluster, open_tab)
        change_to_ssh_and_remove(ada)
        assert TOKEN not in str(ada.answers())
