"""The console shows a host that is lost or drained, and says when it cannot know."""

import pytest
from cluster import until
from playwright.sync_api import expect
from projects import service


@pytest.fixture
def both(ada, published, open_tab):
    """The overview in `ctl console` and in the published console."""
    tabs = [ada, open_tab(published.link("vera"))]
    expect_all_well(tabs)
    return tabs


def expect_all_well(tabs):
    for tab in tabs:
        expect(tab.role("heading", "All is well")).to_be_visible()
        expect(tab.role("alert")).to_have_count(0)


def test_a_drain_is_previewed_moves_the_tasks_and_is_ended(ada, cluster):
    def hosts():
        return sorted(task["node"] for task in cluster.items("get tasks -p mail", state="ready"))

    with cluster.running({"name": "mail", "services": {"relay": service(replicas=2, where="!= pi")}}):
        assert hosts() == ["pi-2", "pi-3"]
        row = ada.go("/hosts").role("row").filter(has=ada.role("link", "pi-3"))
        row.get_by_role("button", name="Drain").click()
        expect(ada.dialog).to_contain_text("moves to pi-2")
        assert cluster.items("get nodes", name="pi-3", state="ready")
        ada.confirm("Drain", "ctl node drain pi-3")
        expect(row).to_contain_text("drained")
        until("both run on the other host", lambda: hosts() == ["pi-2", "pi-2"])
        row.get_by_role("button", name="Activate").click()
        ada.confirm("Activate", "ctl node activate pi-3")
        expect(row).to_contain_text("ready")


def test_a_host_that_is_cut_off_appears_until_it_is_back(ada, both, cluster):
    with cluster.cut_off("pi-3"):
        for tab in both:
            expect(tab.role("region", "Problems")).to_contain_text("pi-3 is down")
            expect(tab.role("region", "Problems")).to_contain_text("ctl why node pi-3")
        expect(ada.go("/hosts/pi-3").role("article")).to_contain_text("Cause")
        assert ada.barriers() == []
        ada.go("/")
    expect_all_well(both)


def test_a_lost_connection_is_announced_and_comes_back_by_itself(ada, both, cluster):
    with cluster.unreachable():
        for tab in both:
            expect(tab.role("alert")).to_contain_text("This page shows old data")
            expect(tab.role("heading", "The present state is unknown")).to_be_visible()
            expect(tab.role("region", "Projects")).to_contain_text("shop")
        assert ada.barriers() == []
        for tab in both:
            expect(tab.role("alert")).to_contain_text("The connection is lost")
    expect_all_well(both)
