"""The console shows whether a follower is in sync, and to which times a database can be restored."""

import os
import re

from playwright.sync_api import expect


def project(where, volume):
    db = {
        "image": os.environ["POSTGRES_IMAGE"],
        "environment": {"POSTGRES_PASSWORD": "p"},
        "volumes": ["data:/var/lib/postgresql/data"],
        "healthcheck": {"test": "pg_isready -h 127.0.0.1", "interval": "2s", "start_period": "2m"},
        "deploy": {"placement": {"constraints": [f"node.hostname {where}"]}},
    }
    return {"name": "orders", "services": {"db": db}, "volumes": {"data": volume}}


def test_a_follower_and_a_span_are_shown(cluster, ada):
    cluster.ctl(f"backup target add far {os.environ['BACKUP_DIRECTORY']} --new-password-file password")
    backup = {"schedule": "0 3 29 2 *", "to": "far", "wal": "1h"}
    with cluster.running(project("== pi", {})):
        keys = {"max_pause": "10s", "standby": {"sync": "postgres"}, "backup": backup}
        cluster.apply(project("!= pi-3", {"x-wherry": keys}))
        cluster.ctl("backup run orders")
        volume = ada.go("/volumes").role("table", "Volumes").get_by_role("row").filter(has_text="orders/data")
        expect(volume.get_by_text("in sync", exact=True)).to_be_visible()
        span = ada.role("table", "Times that can be restored").get_by_role("row").filter(has_text="orders/data")
        expect(span.get_by_role("cell", name=re.compile(r"\d:\d\d"))).to_have_count(2)
        expect(span).to_contain_text("far")
        assert ada.barriers() == []
        with cluster.cut_off("pi-2"):
            expect(volume.get_by_text("not in sync", exact=True)).to_be_visible()
