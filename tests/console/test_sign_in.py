"""Links, sessions and their end, in `ctl console` and in the published console."""

import subprocess

import pytest
from cluster import CONSOLE_HOST, GATEWAY, HOSTS, until
from playwright.sync_api import expect
from projects import service
from publication import ADDRESS
from rest import TLS, Api, is_served, request


@pytest.mark.parametrize("who", ["operator/ada", "console/lin@example.com"])
def test_a_link_works_once_without_a_cookie_until_sign_out(who, local_links, published, open_tab):
    link = next(local_links) if who == "operator/ada" else published.link("lin@example.com")
    tab = open_tab(link)
    expect(tab.role("banner")).to_contain_text(who)
    assert "code=" not in tab.page.url
    assert tab.context.storage_state() == {"cookies": [], "origins": []}

    late = open_tab(link)
    late.expect_signed_out("this link has already been used")
    assert late.barriers() == []

    api = tab.api()
    assert api.call("Console/GetCaller").json()["who"] == who
    tab.role("button", "Sign out").click()
    tab.expect_signed_out()
    assert api.call("Console/GetCaller").status == 401


def test_ctl_console_refuses_calls_without_its_token_or_from_another_site(local_links):
    api = Api.by_link(next(local_links))
    assert api.call("Control/GetSnapshot", Origin=api.address.rstrip("/")).status == 200
    for token in "", "0" * len(api.token):
        assert Api(api.address, token).call("Control/GetSnapshot").status == 401
    for header in {"Host": "other.test"}, {"Origin": "http://other.test"}, {"Origin": "http://127.0.0.1:1"}:
        assert api.call("Control/GetSnapshot", **header).status == 403, header
        assert request(api.address, headers=header).status == 403, header


def test_the_published_console_accepts_only_its_own_sessions(cluster, published):
    program = cluster.ctl("token create program --role admin --ca-file api.pem")
    TLS.load_verify_locations(cluster.home / "api.pem")
    assert Api(f"https://{HOSTS['pi']}:7420/", program).call("Control/GetSnapshot").status == 200
    code = published.link("lin").split("#code=")[1]
    for token in "", program, code:
        assert Api(ADDRESS, token).call("Control/GetSnapshot").status == 401
    wrong = code[:-1] + ("1" if code.endswith("0") else "0")
    assert Api(ADDRESS).call("Console/SignIn", {"code": wrong}).status == 409


def test_more_requests_at_once_than_servers_take_anonymous_connections(cluster, published):
    ca = cluster.home / "gateway.pem"
    ca.write_text(cluster.ctl("gateway root"))
    curl = ["curl", "--silent", "--parallel", "--parallel-max", "250", "--cacert", ca, "--output", "/dev/null"]
    curl += ["--resolve", f"{CONSOLE_HOST}:443:{GATEWAY}", "--write-out", "%{http_code} ", f"{ADDRESS}?[1-250]"]
    assert subprocess.check_output([*curl, "--noproxy", "*"], text=True).split() == ["200"] * 250


def test_a_project_cannot_take_the_host_of_the_console(cluster, published):
    for route in {"host": CONSOLE_HOST}, {"host": CONSOLE_HOST.upper(), "path": "/js"}:
        app = service(expose=[8080]) | {"x-wherry": {"http": route}}
        with pytest.raises(AssertionError, match="belongs to the console"):
            cluster.apply({"name": "squatter", "services": {"app": app}})


def test_unpublish_ends_all_links_and_sessions(cluster, published):
    api, unused = Api.by_link(published.link("lin")), published.link("lin")
    cluster.ctl("console unpublish")
    try:
        until("the address is gone", lambda: not is_served(ADDRESS))
        assert "not published" in cluster.attempt("console link lin").stderr
    finally:
        published.publish()
    assert api.call("Console/GetCaller").status == 401
    with pytest.raises(AssertionError, match="this link has already been used"):
        Api.by_link(unused)
