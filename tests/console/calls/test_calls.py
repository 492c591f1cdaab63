"""The map has exactly the calls of examples/shop, and ctl and the browser name each kind of call that fails.

It prints how long each took to be named. With `WHERRY_MAP_PICTURE`, it saves the README's picture there.
"""

import json
import os
import shutil
import subprocess
import time
from contextlib import contextmanager
from pathlib import Path

import pytest
from cluster import HOSTS, until
from playwright.sync_api import expect
from projects import IDLE, service

SHOP = Path(__file__).parents[3] / "examples/shop"
CALLS = {"user:8080": "front", "product:8080": "cart, front", "cart:8080": "front", "payment:8080": "front"}
SERVER = "exec /shop hello"


@pytest.fixture(scope="session")
def cluster(empty_cluster):
    shutil.copytree(SHOP, empty_cluster.home / "shop")
    empty_cluster.ctl("apply -f shop/compose.yaml")
    return empty_cluster


@contextmanager
def visitors():
    visit = f"curl -s -m 3 -o /dev/null --noproxy '*' http://{HOSTS['pi']}:8080/"
    with subprocess.Popen(["sh", "-c", f"while :; do {visit}; sleep 0.5; done"]) as process:
        try:
            yield
        finally:
            process.terminate()


def change_shop(cluster, **services):
    """The first change updates `product` and `user`, and later ones leave them as they are."""
    user = {"environment": {"V": 2}, "deploy": {"update_config": {"order": "stop-first"}}}
    updated = {"product": {"environment": {"V": 2}}, "user": user}
    (cluster.home / "change.yaml").write_text(json.dumps({"services": updated | services}))
    cluster.ctl("apply -f shop/compose.yaml -f change.yaml --no-wait")


def failures(cluster, project):
    return [row for row in cluster.items(f"top calls -p {project}") if row["problem"]]


def expect_named(what, ada, cluster, caller, by_ctl, in_browser=None):
    began = time.monotonic()
    until(by_ctl, lambda: by_ctl in " ".join(cluster.ctl(f"why {caller}").split()))
    told = time.monotonic()
    expect(ada.role("list", "Failing calls")).to_contain_text((in_browser or by_ctl).replace("`", ""))
    expect(ada.page.locator(".wires path.bad").first).to_be_attached()
    print(f"figure: {what} is named by ctl after {told - began:.0f} s, in Chromium {time.monotonic() - began:.0f} s")


def expect_well(ada, cluster):
    until("no call fails", lambda: not failures(cluster, "shop"))
    expect(ada.role("list", "Failing calls")).to_have_count(0)
    cluster.ctl("rollout status shop/cart")


def test_the_map_has_the_calls_and_an_update_shows_no_failure(ada, cluster):
    ada.go("/projects/shop")
    boxes = ada.page.locator('.map [title*="called by"]')
    with visitors():
        expected = sorted(f"{to}, called by {callers}" for to, callers in CALLS.items())
        until("the calls are drawn", lambda: sorted(box.get_attribute("title") for box in boxes.all()) == expected)
        assert ada.barriers() == []
        change_shop(cluster)

        def is_over():
            assert not failures(cluster, "shop")
            return len(cluster.items("get services -p shop", state="running")) == 5

        until("the update is over", is_over)
        for _ in range(12):
            time.sleep(1)
            is_over()
    assert len(cluster.items("top calls -p shop")) == 5


def test_each_mistake_in_the_shop_is_named(ada, cluster):
    ada.go("/projects/shop")
    with visitors():
        change_shop(cluster, cart={"environment": {"PRODUCT_URL": "http://product:8081"}})
        cause = "it calls `product:8081`, where nothing listens; `product` listens on 8080"
        expect_named("a wrong port", ada, cluster, "shop/cart", cause)
        assert ada.barriers() == []
        if picture := os.environ.get("WHERRY_MAP_PICTURE"):
            ada.page.locator("section", has=ada.page.locator(".map")).screenshot(path=picture)

        change_shop(cluster, cart={"environment": {"PRODUCT_URL": "http://prodcut:8080"}})
        cause = "it keeps asking for `prodcut`, but there is no such service; did you mean `product`?"
        expect_named("a misspelt name", ada, cluster, "shop/cart", cause)

        change_shop(cluster)
        expect_well(ada, cluster)
        cluster.ctl("stop shop/user")
        expect_named("a stopped callee", ada, cluster, "shop/front", "`user` is stopped")
        cluster.ctl("start shop/user")
        expect_well(ada, cluster)


def test_a_missing_network_is_named_and_a_sleeping_service_is_no_failure(ada, cluster):
    sleeper = service(SERVER, networks=["front"])
    sleeper["x-wherry"] |= {"scale": {"min": 0, "max": 1, "idle": "10s"}}
    del sleeper["deploy"]["replicas"]
    web = service(f"while :; do wget -qO- db:8080; sleep 1; done & {IDLE}", networks=["front"])
    services = {"web": web, "db": service(SERVER, networks=["back"]), "reports": sleeper}
    with cluster.running({"name": "wiki", "services": services, "networks": {"front": {}, "back": {}}}):
        ada.go("/projects/wiki")
        expect_named("a missing network", ada, cluster, "wiki/web", "`db` is on another network")
        until("it sleeps", lambda: cluster.items("get services -p wiki", state="sleeping"))
        cluster.ctl("exec wiki/web -- wget -qO- reports:8080")

        def has_answered():
            assert [row["destination"] for row in failures(cluster, "wiki")] == ["db"]
            return cluster.items("top calls -p wiki", destination="reports:8080", answered=1)

        until("the call is counted", has_answered)


def test_a_lost_host_under_a_connection_pool_is_named(ada, cluster):
    db = service("exec nc -ll -p 5432 -e cat", where="== pi-3", volumes=["data:/data"])
    web = service(f"while :; do while echo query; do sleep 0.5; done | nc db 5432; sleep 1; done & {IDLE}")
    with cluster.running({"name": "books", "services": {"web": web, "db": db}, "volumes": {"data": {}}}):
        ada.go("/projects/books")
        until("the pool works", lambda: cluster.items("top calls -p books", destination="db:5432", answered=1))
        with cluster.cut_off("pi-3"):
            expect_named("a lost host", ada, cluster, "books/web", "pi-3", "it calls `db:5432`")
        until("the pool works again", lambda: not failures(cluster, "books"))
