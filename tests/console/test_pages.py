"""Every page is accessible, fits a phone, and treats what containers and manifests say as text."""

from pathlib import Path
from urllib.parse import quote

import pytest
from cluster import until
from playwright.sync_api import Error, expect
from projects import MARKUP, PAGES, service


def test_the_first_page_says_that_all_is_well_in_under_100_kb_of_its_own_files(ada):
    expect(ada.role("heading", "All is well")).to_be_visible()
    expect(ada.role("region", "Hosts").get_by_role("link")).to_have_text(["pi", "pi-2", "pi-3"])
    files = ada.files()
    assert f"{ada.address}js/views/overview.js" in files
    assert all(url.startswith(ada.address) for url in files)
    assert sum(files.values()) < 100_000


def test_every_page_passes_axe_in_both_themes_and_fits_a_phone(ada):
    barriers = []
    for path, heading in PAGES.items():
        ada.load(path, heading)
        barriers += ada.barriers()
    assert not barriers, "\n".join(barriers)
    views = {file.name for file in (Path(__file__).parents[2] / "orchestrator/console/web/js/views").iterdir()}
    assert views <= {url.split("/js/views/")[-1] for url in ada.files()}, "add the new view to PAGES"


def test_markup_in_a_log_line_a_label_an_address_and_an_error_stays_text(ada, cluster):
    def expect_text(place):
        expect(place).to_contain_text(MARKUP)
        assert ada.page.locator("#injected, body script").count() == 0

    expect_text(ada.go("/projects/shop/logs").role("log"))
    ada.role("searchbox", "Search logs").fill("<img")
    expect(ada.role("log").get_by_role("mark")).to_have_text("<img")
    expect_text(ada.role("log"))
    expect_text(ada.go("/projects/shop/services/web").role("region", "Definition"))
    expect_text(ada.go(f"/projects/{quote(MARKUP, safe='')}").main)
    # Docker's error quotes the program that it cannot find.
    with cluster.running({"name": "broken", "services": {"app": service(entrypoint=[MARKUP])}}, "--no-wait"):
        expect_text(ada.go("/").role("region", "Problems"))
        expect_text(ada.go("/projects/broken/services/app").role("article").first)
        expect_text(ada.go("/events?q=broken").main)


def test_the_policy_stops_markup_and_these_tests_notice_faults(ada):
    with pytest.raises(Error, match="TrustedHTML"):
        ada.page.evaluate("(markup) => { document.body.innerHTML = markup }", MARKUP)
    # Playwright delivers events only during a call.
    until("the violation is reported", lambda: ada.page.title() and ada.faults)
    assert "require-trusted-types-for" in ada.faults.pop()
    ada.go("/nowhere").page.evaluate(
        "document.body.appendChild(document.createElement('input')).style.minWidth = '40em'"
    )
    barriers = "\n".join(ada.barriers())
    assert "label: <input" in barriers and "px wide" in barriers
