"""The terminal runs full-screen programs, and belongs to the session that has opened it."""

import re

from cluster import until
from playwright.sync_api import expect
from rest import Api


def connect(tab):
    tab.go("/projects/shop/services/db/terminal").role("button", "Connect").click()
    screen = tab.role("group", "Terminal screen")
    expect(screen).to_contain_text(re.compile("[#$]"))
    expect(tab.role("textbox", "Terminal input")).to_be_focused()
    return screen


def test_vi_edits_a_file_and_top_runs(ada, cluster):
    screen, keyboard = connect(ada), ada.page.keyboard
    keyboard.type("vi /dev/shm/note\n")
    expect(screen).to_contain_text("- /dev/shm/note")
    keyboard.type("ione\ntwo")
    keyboard.press("ArrowUp")
    keyboard.press("Home")
    keyboard.type("line ")
    expect(screen).to_contain_text("line one")
    keyboard.press("Escape")
    expect(screen).to_contain_text("- /dev/shm/note [Modified]")
    keyboard.type(":wq\n")
    # The screen from before vi comes back.
    expect(screen).to_contain_text("vi /dev/shm/note")
    expect(screen).not_to_contain_text("line one")
    assert cluster.ctl("exec shop/db -- cat /dev/shm/note") == "line one\ntwo"

    keyboard.type("exec top\n")
    expect(screen).to_contain_text(re.compile("Load average.*PID.*sleep 9000"))
    assert ada.barriers() == []
    keyboard.press("Control+c")
    expect(ada.role("button", "Connect")).to_be_visible()


def test_only_its_session_types_into_a_terminal_and_a_revocation_closes_it(cluster, published, open_tab):
    tom = open_tab(published.link("tom --role deployer"))
    screen = connect(tom)
    [session] = cluster.items("token list", kind="console-session", operator="tom")
    terminal = re.search(r'"terminal": ?"(\w+)"', dict(tom.answers())["Console/OpenTerminal"])[1]

    def write(api, text):
        return api.call("Console/WriteTerminal", {"terminal": terminal, "text": text}).status

    for other in "root --role admin", "tom --role deployer":
        assert write(Api.by_link(published.link(other)), "echo intruder\r") == 404
    api = tom.api()
    assert write(api, "exec sleep 4242\r") == 200
    expect(screen).to_contain_text("sleep 4242")
    expect(screen).not_to_contain_text("intruder")
    until("the command runs", lambda: "sleep 4242" in cluster.ctl("exec shop/db -- ps"))

    cluster.ctl(f"token revoke {session['name']}")
    tom.expect_signed_out("Your session has ended")
    assert write(api, "\r") == 401
    until("the command has ended", lambda: "sleep 4242" not in cluster.ctl("exec shop/db -- ps"))
