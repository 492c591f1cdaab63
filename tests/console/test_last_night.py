"""When users get errors, the team is told. Three deploys later, one command or one page still shows what happened."""

import itertools
import json
import queue
import re
import threading
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, HTTPServer

from cluster import HOSTS, PATIENCE_S, SWITCH, until
from playwright.sync_api import expect
from projects import IDLE, service
from rest import request

ERROR = "ERROR column total does not exist"
# The first failure logs its cause, which 1 200 other lines then bury.
BROKEN = rf"""mkdir /www/told 2>/dev/null && {{ echo {ERROR}; seq 1200; }} >/www/log
printf 'Status: 500 Broken\r\n\r\n'"""
WORKING = r"printf 'Content-Type: text/plain\r\n\r\nok'"
SERVER = """mkdir -p /www/cgi-bin; cd /www; touch healthz; mkfifo log; cat <>log &
printf '#!/bin/sh\\n%s\\n' "$PAGE" >cgi-bin/orders; chmod +x cgi-bin/orders; httpd -p 8080"""
PATH = "/cgi-bin/orders/:id"
TOKEN = "s3cret-token"


def site(version, page, **update):
    web = service(f"{SERVER}; {IDLE}", replicas=3, where="!= none", environment={"PAGE": page, "VERSION": version})
    web["x-wherry"] |= {
        "http": {"host": "night.test", "scheme": "http", "port": 8080},
        "health": {"http": {"port": 8080, "path": "/healthz"}},
        "update": update,
    }
    return {"name": "night", "services": {"web": web}}


def apply(cluster, project):
    (cluster.home / "compose.yaml").write_text(json.dumps(project).replace("$", "$$"))
    return cluster.attempt("apply")


@contextmanager
def visitors():
    """About two requests a second, at each host in turn."""
    done = threading.Event()

    def visit():
        for number, address in enumerate(itertools.cycle(HOSTS.values()), 1000):
            with suppress(OSError):
                request(f"http://{address}/cgi-bin/orders/{number}?key={TOKEN}", headers={"Host": "night.test"})
            if done.wait(0.5):
                return

    thread = threading.Thread(target=visit)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()


@contextmanager
def channel(cluster):
    """Yields a function that waits for the next message to a webhook."""
    received = queue.Queue()

    class Webhook(BaseHTTPRequestHandler):
        def do_POST(self):
            for alert in json.loads(self.rfile.read(int(self.headers["Content-Length"])))["alerts"]:
                received.put(alert)
            self.send_response_only(204)
            self.end_headers()

    with HTTPServer((SWITCH, 0), Webhook) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        cluster.ctl(f"alert add night http://{SWITCH}:{server.server_port}/ -p night")
        try:
            yield lambda: received.get(timeout=2 * PATIENCE_S)
        finally:
            cluster.ctl("alert remove night")
            server.shutdown()


def the_team_is_told(cluster, ada, next_message):
    """Returns the command in the message."""
    until("the gateways count requests", lambda: len(cluster.items("top paths night/web", path=PATH)) > 0)
    done = apply(cluster, site(2, BROKEN))
    assert done.returncode == 0 and "warning: the errors of night/web rose" in done.stderr, done.stderr
    alert = next_message()
    assert (alert["status"], alert["labels"]["alertname"]) == ("firing", "requests-failing")
    message = alert["annotations"]["description"]
    for text in message, cluster.ctl("why night/web"), cluster.ctl("get alerts -o wide"):
        assert re.search(rf"\d+% of requests .* status 500.* for {PATH}; .* with release 2", text), text
        assert TOKEN not in text
    assert cluster.items("get services -p night", state="degraded")
    expect(ada.go("/").role("region", "Problems")).to_contain_text(PATH)
    expect(ada.go("/projects/night/services/web").role("article").first).to_contain_text("night/web is degraded")
    expect(ada.main.get_by_text("running", exact=True)).to_have_count(0)
    ada.go("/hosts")
    return re.search(r"more: ctl (.*)", message)[1]


def one_command_shows_it(cluster, hint):
    for words in "why night --since 12h", hint:
        text = cluster.ctl(words)
        assert "requests to night/web failed for" in text and "with release 2" in text, text
        assert re.search(rf"night/web +{PATH} .* 500 \(", text) and ERROR in text and TOKEN not in text, text
    whole_minute = cluster.ctl(re.search(r"more: ctl (.*)", text)[1])
    assert ERROR in whole_minute and "1200" in whole_minute
    [incident] = json.loads(cluster.ctl(f"{hint} -o json"))["past"]["incidents"]
    assert (incident["release"], incident["paths"][0]["path"], incident["log"][0]["message"]) == (2, PATH, ERROR)
    assert hint in cluster.ctl("why night/web") and hint in cluster.attempt("get alerts").stderr


def one_page_shows_it(ada):
    ada.go("/").role("region", "Recent incidents").get_by_role("link", name="night/web").click()
    for text in "with release 2", re.compile(rf"{PATH} \d+ of \d+ failed"), ERROR:
        expect(ada.role("region", "Incidents")).to_contain_text(text)
    assert ada.barriers() == []
    ada.role("link", "Read all logs of that minute").click()
    ada.role("searchbox", "Search logs").fill("ERROR")
    expect(ada.role("log")).to_contain_text(ERROR)


def test_errors_are_told_and_can_be_explained_three_deploys_later(cluster, ada):
    with cluster.running(site(1, WORKING)), channel(cluster) as next_message, visitors():
        hint = the_team_is_told(cluster, ada, next_message)
        for version in 3, 4, 5:
            done = apply(cluster, site(version, WORKING))
            assert done.returncode == 0 and "warning" not in done.stderr, done.stderr
        assert next_message()["status"] == "resolved"
        assert cluster.items("get services -p night", state="running")
        one_command_shows_it(cluster, hint)
        one_page_shows_it(ada)

        done = apply(cluster, site(6, BROKEN, on_errors="rollback"))
        assert done.returncode != 0 and "rolled back" in done.stderr and "errors rose" in done.stderr, done.stderr
        assert "ctl logs night/web" in done.stderr or "  | " in done.stderr, done.stderr

    until("the project is gone", lambda: not cluster.items("get projects", name="night"))
    assert cluster.items("top paths --since 1h", service="night/web") == []
    with cluster.running(site(1, WORKING)):
        past = json.loads(cluster.ctl("why night --since 12h -o json"))["past"]
        assert (past["alerts"], past["incidents"], past["paths"]) == ([], [], [])
