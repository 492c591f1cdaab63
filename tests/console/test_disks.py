"""Free disk space stands beside CPU and memory, and a project's sums are on its page."""

import re

from playwright.sync_api import expect
from rest import Api

SIZE = r"[\d.,]+ (Ki|Mi|Gi|Ti)B"


def test_hosts_show_their_disks_and_projects_their_sums(ada):
    expect(ada.go("/hosts").role("table", "Hosts")).to_contain_text(re.compile(f"{SIZE} free"))
    disk = ada.go("/hosts/pi").role("region", "Disk")
    expect(disk).to_contain_text(re.compile(f"Free{SIZE} of {SIZE}"))
    expect(disk).to_contain_text(re.compile(f"Images{SIZE}"))
    assert ada.barriers() == []
    usage = ada.go("/projects/shop").role("region", "Usage")
    expect(usage).to_contain_text(re.compile(f"% of a coreMemory{SIZE}Disk(over )?{SIZE}"))


def test_a_disk_that_was_not_measured_is_unknown(ada):
    def of_older_agents(route):
        answer = route.fetch().json()
        for node in answer["disks"]:
            node["disks"] = []
        route.fulfill(json=answer)

    ada.page.route("**/GetUsage", of_older_agents)
    hosts = ada.go("/hosts").role("table", "Hosts")
    expect(hosts).to_contain_text("unknown")
    expect(hosts).not_to_contain_text("free")
    ada.page.unroute_all(behavior="ignoreErrors")


def test_somebody_held_to_one_project_gets_only_its_sums_and_the_free_space(published):
    sam = Api.by_link(published.link("sam --role deployer --project shop"))
    answer = sam.call("History/GetUsage", {"project_sums": True}).json()
    assert [one["project"] for one in answer["projects"]] == ["shop"]
    disks = [disk for node in answer["disks"] for disk in node["disks"]]
    assert disks and all(int(disk["free_bytes"]) > 0 and not disk["path"] and not disk["parts"] for disk in disks)
    assert "payroll" not in str(answer)
