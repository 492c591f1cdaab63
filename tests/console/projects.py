"""The projects that run during all tests, and the addresses of their pages."""

import os
from typing import Any

IDLE = "trap exit TERM; sleep 9000 & wait"
WEB_SERVER = r"""mkdir -p /www/cgi-bin; cd /www; touch healthz
printf '#!/bin/sh\nprintf "Status: 500 Broken\r\n\r\n"' >cgi-bin/fail; chmod +x cgi-bin/fail; httpd -p 8080"""
MARKUP = "<img id=injected src=x onerror=alert(1)><script>alert(2)</script>"
# Not called a password, whose value would be hidden from everybody.
MOTTO = "correct-horse"

# Each view of the router, with its heading.
PAGES = {
    "/": "Overview",
    "/projects": "Projects",
    "/projects/shop": "shop",
    "/projects/shop/services": "shop",
    "/projects/shop/releases": "shop",
    "/projects/shop/images": "shop",
    "/projects/shop/logs": "shop",
    "/projects/shop/variables": "shop",
    "/projects/shop/services/web": "web",
    "/projects/shop/services/web/releases": "web",
    "/projects/shop/services/web/logs": "web",
    "/projects/shop/services/web/terminal": "web",
    "/projects/shop/services/report": "report",
    "/sources": "Sources",
    # This cluster has no forge. The folder `sources` tests the page of a source that exists.
    "/sources/shop": "Source not found",
    "/hosts": "Hosts",
    "/hosts/pi": "pi",
    "/routes": "Routes",
    "/jobs": "Jobs",
    "/volumes": "Volumes",
    "/events": "Events",
    "/audit": "Audit",
    "/nowhere": "Page not found",
}


def container(script: str) -> dict[str, Any]:
    return {
        "image": os.environ["IMAGE"],
        "pull_policy": "never",
        "entrypoint": ["/bin/sh", "-c", script],
        "stop_grace_period": "1s",
    }


def service(script: str = IDLE, replicas: int = 1, where: str = "!= pi-3", **keys: object) -> dict[str, Any]:
    """By default it keeps off the host that tests cut off and drain."""
    deploy = {
        "replicas": replicas,
        "placement": {"constraints": [f"node.hostname {where}"]},
        "update_config": {"monitor": "100ms", "parallelism": 0},
    }
    return {**container(script), "deploy": deploy, "x-wherry": {"drain": "100ms"}, **keys}


def application(name: str, release: int = 1) -> dict[str, Any]:
    """It has something for every page. All of it carries `name`, by which a leak is recognised."""
    web = service(
        f"echo '{name} web is at release {release}'; {WEB_SERVER}; {IDLE}",
        replicas=2,
        environment={"MOTTO": f"{MOTTO}-{release}"},
    )
    web["deploy"]["labels"] = {"note": MARKUP, "long": name * 40}
    web["x-wherry"] |= {
        "http": {"host": f"{name}.test", "scheme": "http"},
        "health": {"http": {"port": 8080, "path": "/healthz"}},
    }
    db = service(f"echo '{name} db is open'; echo '{MARKUP}'; {IDLE}", where="== pi", volumes=["data:/data"])
    report = container("true") | {"triggers": {"schedule": [{"cron": "0 3 29 2 *"}]}}
    return {"name": name, "services": {"web": web, "db": db}, "jobs": {"report": report}, "volumes": {"data": {}}}
