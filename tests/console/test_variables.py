"""The console sets variables and secrets without ever showing a sealed value again."""

import subprocess

from playwright.sync_api import expect
from projects import MARKUP, service

PASSWORD = "grüße-4711"
AWKWARD = f"it's `a` $B; {MARKUP}"


def fill(tab, button, name, value):
    tab.role("button", button).click()
    tab.role("textbox", "Name").fill(name)
    tab.role("textbox", "Value").fill(value)


def test_what_is_set_reaches_the_container_at_the_next_apply(cluster, published, open_tab):
    with cluster.running({"name": "wiki", "services": {"app": service()}}):
        bob = open_tab(published.link("bob --role deployer:shop --role deployer:wiki")).go("/projects/wiki/variables")
        cluster.ctl("env set -p wiki --for app.env --plain MODE=fast")
        expect(bob.main).to_contain_text("for app.env")
        fill(bob, "Set variable", "PASSWORD", f"{PASSWORD}\n")
        bob.role("combobox").select_option("app.env")
        expect(bob.dialog.locator(".command")).to_have_text("ctl env set -p wiki --for=app.env PASSWORD")
        assert bob.barriers() == []
        bob.confirm("Save", "PASSWORD")
        fill(bob, "Create secret", "pin", PASSWORD)
        bob.confirm("Save", "ctl secret create -p wiki pin -")

        fill(bob, "Set variable", "NOTE", AWKWARD)
        bob.role("checkbox").check()
        expect(bob.dialog).to_contain_text("--plain")
        script = "ctl() { printf '%s\\n' \"$@\"; }; " + bob.dialog.locator(".command").text_content()
        words = subprocess.run(["sh", "-c", script], cwd=cluster.home, capture_output=True, text=True).stdout
        assert words.splitlines() == ["env", "set", "-p", "wiki", "--plain", f"NOTE={AWKWARD}"]
        bob.confirm("Save", "--plain")
        expect(bob.role("table", "Variables")).to_contain_text(AWKWARD)
        assert bob.barriers() == []
        assert PASSWORD not in f"{bob.page.content()} {bob.answers()} {cluster.items('get audit')}"
        assert cluster.items("get audit", who="console/bob", call="ChangeVariables")

        app = service(env_file="app.env", secrets=["pin"])
        cluster.apply({"name": "wiki", "services": {"app": app}, "secrets": {"pin": {"external": True}}})
        assert cluster.ctl("exec wiki/app -- sh -c 'echo $PASSWORD; cat /run/secrets/pin'").split() == [PASSWORD] * 2
        assert cluster.ctl("""exec wiki/app -- sh -c 'echo "$PASSWORD."'""") == f"{PASSWORD}."

        for name, command in ("NOTE", "env unset"), ("pin", "secret remove"):
            row = bob.role("row").filter(has_text=name)
            row.get_by_role("button", name="Remove").click()
            bob.confirm("Remove", f"ctl {command} -p wiki {name}")
            expect(row).to_have_count(0)
