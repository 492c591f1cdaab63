"""One cluster and one Chromium serve all tests. A test leaves the cluster as healthy as it has found it."""

# The linters' environment has no pytest.
# mypy: allow-untyped-decorators

import os
from collections.abc import Callable, Iterator

import pytest
from cluster import CONSOLE_HOST, GATEWAY, PATIENCE_S, SWITCH, Cluster
from playwright.sync_api import Browser, expect, sync_playwright
from projects import application
from publication import Publication
from tab import Tab

# The full browser would also render its own toolbar for every test.
CHROMIUM = "/usr/bin/chromium-headless-shell"
CHROMIUM_OPTIONS = [
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-gpu",
    "--no-proxy-server",
    f"--host-resolver-rules=MAP {CONSOLE_HOST} {GATEWAY}, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE {SWITCH}",
]


def pytest_sessionfinish(session: pytest.Session) -> None:
    """A test that was skipped fails the run."""
    reporter = session.config.pluginmanager.get_plugin("terminalreporter")
    if reporter and reporter.stats.keys() & {"skipped", "xfailed"}:
        session.exitstatus = pytest.ExitCode.TESTS_FAILED


@pytest.fixture(scope="session")
def empty_cluster(tmp_path_factory: pytest.TempPathFactory) -> Cluster:
    return Cluster(tmp_path_factory.mktemp("laptop"))


@pytest.fixture(scope="session")
def cluster(empty_cluster: Cluster) -> Cluster:
    """It runs `shop`, in its second release, and `payroll`."""
    empty_cluster.apply(application("payroll"), "--no-wait")
    for project in application("shop"), application("shop", release=2), application("payroll"):
        empty_cluster.apply(project)
    return empty_cluster


@pytest.fixture(scope="session")
def local_links(cluster: Cluster) -> Iterator[Iterator[str]]:
    with cluster.console() as links:
        yield links


@pytest.fixture(scope="session")
def published(cluster: Cluster) -> Publication:
    publication = Publication(cluster)
    publication.publish()
    return publication


@pytest.fixture(scope="session")
def browser(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Browser]:
    expect.set_options(timeout=PATIENCE_S * 1000)
    home = str(tmp_path_factory.mktemp("browser"))
    with sync_playwright() as playwright:
        chromium = playwright.chromium.launch(
            executable_path=CHROMIUM, args=CHROMIUM_OPTIONS, env={"HOME": home, "PATH": os.defpath}
        )
        yield chromium
        chromium.close()


@pytest.fixture
def open_tab(browser: Browser, request: pytest.FixtureRequest) -> Iterator[Callable[..., Tab]]:
    tabs: list[Tab] = []
    failed_before = request.session.testsfailed

    def open_one(link: str, is_observed: bool = True) -> Tab:
        tabs.append(Tab(browser, link, is_observed))
        return tabs[-1]

    yield open_one
    for tab in tabs:
        if request.session.testsfailed > failed_before:
            print(f"\n{tab.page.url} shows:", *tab.page.inner_text("body").split())
        tab.context.close()
    assert not (faults := [fault for tab in tabs for fault in tab.faults]), faults


@pytest.fixture
def ada(open_tab: Callable[..., Tab], local_links: Iterator[str]) -> Tab:
    """The admin, in `ctl console`."""
    return open_tab(next(local_links)).signed_in()
