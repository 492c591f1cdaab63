"""From an empty cluster to HTTPS without a terminal. Each test leaves the cluster empty, as the next one needs it."""

import os
import re
from pathlib import Path

import pytest
from cluster import HOSTS, until
from playwright.sync_api import expect
from rest import TLS, is_served, request

GATEWAY = HOSTS["pi"]


@pytest.fixture
def newcomer(empty_cluster, open_tab):
    with empty_cluster.console() as links:
        yield open_tab(next(links)).signed_in()
    for source in empty_cluster.items("source list"):
        empty_cluster.ctl(f"source remove {source['project']}")
        empty_cluster.attempt(f"delete project {source['project']} --yes")


def paste_the_url(ada, project):
    ada.role("link", "Or deploy a Git repository").click()
    ada.role("textbox", "Repository URL").fill(os.environ[f"{project.upper()}_URL"])
    expect(ada.role("textbox", "Project")).to_have_value(project)
    ada.role("textbox", "Token").fill(os.environ["REPOSITORY_TOKEN"])
    ada.dialog.get_by_text("More options").click()
    ada.role("textbox", "CA certificates").fill(Path(os.environ["REPOSITORY_CA"]).read_text())
    ada.role("button", "Continue").click()
    expect(ada.role("heading", f"What {project} needs")).to_be_visible()


def visit(ada, name):
    """Follows the page's link, and trusts only the certificate that the page offers."""
    with ada.page.expect_download() as download:
        ada.role("link", "Download the CA certificate").click()
    TLS.load_verify_locations(download.value.path())
    url = ada.role("region", "Host names").get_by_role("link", name=f"https://{name}").get_attribute("href") + "/"
    until(f"{url} is served", lambda: is_served(url, GATEWAY))
    return request(url, gateway=GATEWAY).text.split(",")[0]


def answer_the_variables(ada):
    """Returns the password."""
    password, url, generate = (
        ada.role("textbox", "DB_PASSWORD"),
        ada.role("textbox", "DATABASE_URL"),
        ada.role("checkbox", "Generate passwords"),
    )
    expect(ada.role("textbox", "TITLE")).to_have_value("Example")
    generated = password.input_value()
    assert generated not in ("", "changeme")
    ada.role("textbox", "TITLE").fill("Typed")
    generate.uncheck()
    expect(url).to_have_value("postgres://blog:changeme@db/blog")
    expect(ada.role("textbox", "TITLE")).to_have_value("Typed")
    generate.check()
    pasted = ada.role("textbox", "Paste KEY=value lines")
    pasted.fill("DB_PASSWORD='my p@ss'\nno assignment")
    expect(url).to_have_value("postgres://blog:my%20p%40ss@db/blog")
    expect(pasted).to_have_accessible_description(re.compile("Line 2 is not"))
    pasted.fill('# From my laptop\nexport TITLE="Pasted"\nEXTRA=extra # not in the example\n')
    expect(pasted).to_have_accessible_description(re.compile(r"Also stored for \.env ?: EXTRA"))
    expect(password).to_have_value(generated)
    return generated


def replace_the_host_name(ada):
    expect(ada.role("region", "Attempt 1")).to_contain_text("deployed ·")
    ada.role("link", "Go to the project").click()
    ada.role("link", "Host names").click()
    ada.role("button", "Remove blog.test").click()
    ada.confirm("Remove", "--replace")
    until("the name is no longer served", lambda: not is_served("https://blog.test/", GATEWAY))
    expect(ada.role("region", "Host names")).to_contain_text("adds no host names")
    ada.role("button", "Add a host name").click()
    expect(ada.role("combobox", "Service")).to_have_value("web")
    ada.role("textbox", "Host name").fill("journal.test")
    ada.role("textbox", "Port").fill("8080")
    ada.confirm("Add", "web:8080=journal.test")


def test_a_compose_repository_with_an_env_example_gets_to_https_and_then_another_host_name(newcomer):
    ada = newcomer
    paste_the_url(ada, "blog")
    password = answer_the_variables(ada)
    ada.page.get_by_role("radiogroup", name="src").get_by_role("radio", name=re.compile("^send")).check()
    expect(ada.role("checkbox", "Serve web:8080 under HTTPS")).to_be_checked()
    ada.role("button", "Deploy").click()
    name = ada.role("textbox", "Host name of web:8080")
    # Without a zone, the name is required.
    expect(name).to_be_focused()
    name.fill("blog.test")
    assert ada.barriers() == []
    assert password not in ada.dialog.locator(".command").inner_text()
    ada.confirm("Deploy", "web:8080=blog.test")
    expect(ada.role("button", "Copy webhook secret")).to_be_visible()
    greeting = f"mounted Pasted extra {password} postgres://blog:{password}@db/blog"
    assert visit(ada, "blog.test") == greeting
    assert ada.barriers() == []
    replace_the_host_name(ada)
    assert visit(ada, "journal.test") == greeting
    # It reads the repository with the stored token and CA.
    ada.role("button", "Check what it needs").click()
    expect(ada.dialog).to_contain_text("web:8080=journal.test")
    expect(ada.role("region", "Variables")).to_have_count(0)


def test_a_bare_dockerfile_gets_to_https(newcomer):
    ada = newcomer
    paste_the_url(ada, "bare")
    ada.page.get_by_role("textbox", name="Host name of").fill("bare.test")
    ada.confirm("Deploy", "=bare.test")
    assert visit(ada, "bare.test") == "bare"
    # It is not confirmed: no test may order from the real Let's Encrypt.
    ada.role("button", "Use Let's Encrypt").click()
    expect(ada.dialog).to_contain_text("gateway settings acme=letsencrypt")
