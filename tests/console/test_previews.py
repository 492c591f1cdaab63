"""A project's page lists its previews, with their links and ages."""

import json
import re

from playwright.sync_api import expect
from projects import service

LINK = "https://app--wiki-pr-7.apps.test"


def test_a_project_lists_its_previews(cluster, ada):
    route = {"x-wherry": {"drain": "100ms", "http": {"host": "wiki.test", "port": 8080}}}
    project = {"name": "wiki", "services": {"app": service("httpd -f -p 8080", **route)}}
    (cluster.home / "preview.json").write_text(json.dumps(project))
    with cluster.running(project):
        cluster.ctl("preview enable wiki --domain apps.test")
        try:
            expect(ada.go("/projects/wiki").main).to_contain_text("No previews")
            cluster.ctl("apply -f preview.json --preview pr-7")
            previews = ada.role("table", "Previews")
            expect(previews).to_contain_text(re.compile(r"pr-7.*running.* agoin 6 days"))
            expect(previews.get_by_role("link", name=LINK)).to_have_attribute("href", re.compile(LINK))
            assert ada.barriers() == []
            previews.get_by_role("link", name="pr-7", exact=True).click()
            expect(ada.role("region", "Preview of wiki")).to_contain_text(LINK)
            cluster.ctl("preview remove pr-7 -p wiki")
        finally:
            cluster.ctl("preview disable wiki --yes")
