"""Sign-in at an OpenID Connect provider that others have written, over HTTPS with a private CA."""

import re
import subprocess
import threading
from urllib.parse import parse_qs, urlsplit

import oidc_provider_mock
import pytest
from cluster import CONSOLE_HOST, SWITCH
from playwright.sync_api import expect
from publication import ADDRESS
from rest import TLS, Api, request
from werkzeug.serving import make_server

GROUPS = {"olga": ["staff", "ops"], "dev": ["shop-team"], "stan": ["staff"], "guest": ["visitors"]}
ROLES = "--group ops=admin --group shop-team=deployer:shop --group staff=viewer"


def make_certificates(directory):
    new = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 1"
    for words in (
        "-subj /CN=ca -keyout ca.key -out ca.pem -addext keyUsage=keyCertSign",
        "-subj /CN=provider -keyout provider.key -out provider.pem -CA ca.pem -CAkey ca.key"
        f" -addext subjectAltName=IP:{SWITCH} -addext basicConstraints=CA:FALSE",
    ):
        subprocess.run(f"{new} {words}".split(), cwd=directory, check=True, capture_output=True)
    TLS.load_verify_locations(directory / "ca.pem")
    return str(directory / "provider.pem"), str(directory / "provider.key")


@pytest.fixture(scope="module", autouse=True)
def options(cluster, published):
    """Publishes the console with a provider that checks the client's secret and redirect URI."""
    users = [
        oidc_provider_mock.User(
            sub=name, claims={"email": f"{name}@example.com", "email_verified": True, "groups": groups}
        )
        for name, groups in GROUPS.items()
    ]
    users += [
        oidc_provider_mock.User(sub="absent", claims={"email": "ed@example.com"}),
        oidc_provider_mock.User(sub="false", claims={"email": "ed@example.com", "email_verified": False}),
    ]
    app = oidc_provider_mock.app(require_client_registration=True, require_nonce=True, user_claims=users)
    server = make_server(SWITCH, 0, app, threaded=True, ssl_context=make_certificates(cluster.home))
    threading.Thread(target=server.serve_forever, daemon=True).start()
    issuer = f"https://{SWITCH}:{server.port}"
    client = request(f"{issuer}/oauth2/clients", {"redirect_uris": [ADDRESS]}).json()
    (cluster.home / "secret").write_text(client["client_secret"])
    options = f"--issuer {issuer} --client-id {client['client_id']} --client-secret-file secret {ROLES}"
    published.publish(f"{options} --issuer-ca-file ca.pem")
    yield options
    published.publish()
    server.shutdown()


@pytest.fixture
def publish_with(published, options):
    """Publishes the console with other groups, until the end of the test."""
    trusted = f"{options} --issuer-ca-file ca.pem"
    yield lambda words: published.publish(trusted.replace(ROLES, words))
    published.publish(trusted)


def sign_in(tab, name):
    tab.role("button", "Sign in with your identity provider").click()
    tab.role("button", name).click()


def test_the_first_group_that_fits_gives_the_role(open_tab):
    tab = open_tab(f"{ADDRESS}#/projects/shop")
    for name, role, project in ("olga", "admin", ""), ("dev", "deployer", "shop"), ("stan", "viewer", ""):
        sign_in(tab, name)
        caller = tab.signed_in().api().call("Console/GetCaller").json()
        assert (caller["who"], caller["role"], caller["project"]) == (f"console/{name}@example.com", role, project)
        expect(tab.page).to_have_url(f"{ADDRESS}#/projects/shop")
        assert tab.context.cookies(ADDRESS) == []
        tab.role("button", "Sign out").click()


def test_somebody_in_no_group_is_refused_and_told_their_groups(cluster, open_tab):
    tab = open_tab(ADDRESS)
    sign_in(tab, "guest")
    tab.expect_signed_out("visitors")
    assert "guest" not in cluster.ctl("token list")
    assert tab.barriers() == []


def test_a_code_from_somebody_elses_attempt_signs_nobody_in(open_tab):
    api = Api(ADDRESS)
    theirs, own = (api.call("Console/BeginSignIn").json() for _ in range(2))
    tab = open_tab(theirs["provider_url"])
    with tab.page.expect_request(lambda sent: sent.url.startswith(f"{ADDRESS}?")) as returned:
        tab.role("button", "olga").click()
    tab.expect_signed_out("it was not started in this tab")
    [code] = parse_qs(urlsplit(returned.value.url).query)["code"]
    assert api.call("Console/SignIn", {"code": code, "verifier": own["verifier"]}).status == 409


def test_a_provider_whose_certificate_is_not_trusted_is_refused(cluster, options):
    refused = cluster.attempt(f"console publish {CONSOLE_HOST} {options}")
    assert refused.returncode != 0 and "certificate" in refused.stderr


def test_a_group_has_several_roles_and_the_scopes_are_those_chosen(publish_with, open_tab):
    publish_with("--group ops=deployer:shop --group staff=admin --group ops=viewer:payroll --scopes email")
    url = Api(ADDRESS).call("Console/BeginSignIn").json()["provider_url"]
    assert parse_qs(urlsplit(url).query)["scope"] == ["openid email"]
    tab = open_tab(ADDRESS)
    sign_in(tab, "olga")
    expect(tab.page.get_by_text("deployer of shop, viewer of payroll", exact=True)).to_be_visible()


def test_an_unverified_address_is_explained_with_options_that_work(publish_with, open_tab):
    publish_with("--groups-claim email --group ed@example.com=viewer")
    tab = open_tab(ADDRESS)
    for name in "false", "absent":
        sign_in(tab, name)
        tab.expect_signed_out(f"email_verified is {name}")
    publish_with(re.search("(--groups-claim .*=)ROLE", tab.main.inner_text())[1] + "viewer")
    sign_in(tab, "absent")
    tab.signed_in()
