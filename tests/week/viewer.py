"""Requests all that a viewer can: each call that the table of rights allows, the metrics, and the screens of ctl."""

import json
import shlex
from collections.abc import Iterator

from office import ADA, BOB, HOSTS, ROOT

SERVICES = ["web", "migrate", "db"]
# They need a published console, and answer nothing about a project.
SESSION_CALLS = {"Enrolment/Renew", "Console/BeginSignIn", "Console/SignIn", "Console/SignOut"}
# They are for deployers, or need a webhook's signature, so the refusal is searched.
REFUSED_CALLS = ["Projects/GetSettings", "Projects/GetDeployment", "Sources/NotifySource"]


def allowed_calls() -> set[str]:
    lines = (ROOT / "tests/tests/cluster/rights.expected").read_text().splitlines()
    column = next(int(line.split()[0]) for line in lines if line.endswith(" viewer of shop: shop"))
    rows = (line.split() for line in lines if line.startswith("/wherry.v1."))
    return {row[0].removeprefix("/wherry.v1.") for row in rows if row[column] == "yes"} - SESSION_CALLS


def bodies() -> list[object]:
    """Each call is tried with all of these, and refuses those with a field that it lacks."""
    keys = [{"project": "shop", "service": name} for name in SERVICES]
    options: list[dict[str, object]] = [{}, {"events": 1000}, {"tail": 1000, "once": True}]
    of_project = [{"project": "shop", **more} for more in options]
    return [{}, {"targets": keys}, *of_project, *({"service": key} for key in keys)]


def answers() -> Iterator[tuple[str, bytes]]:
    """Each request with its answer."""
    ADA.run(f"ctl token create program --name reader --role viewer --ca-file {BOB.home}/ca.pem >{BOB.home}/reader")

    def request(path: str, options: str = "") -> str:
        curl = 'curl -sN --cacert ~/ca.pem -H "authorization: Bearer $(cat ~/reader)" -w " %{http_code}"'
        # A watch never ends, and begins with what there is.
        cut = "--max-time 5" if "Watch" in path else ""
        return BOB.attempt(f"{curl} {cut} {options} https://{HOSTS[0].address}:7420{path}").stdout

    for call in sorted(allowed_calls()) + REFUSED_CALLS:
        replies = [request(f"/v1/{call}", f"-d {shlex.quote(json.dumps(body))}") for body in bodies()]
        assert any(reply.endswith(" 200") for reply in replies) != (call in REFUSED_CALLS), f"{call}: {replies}"
        yield call, "\n".join(replies).encode()
    targets = json.loads(request("/metrics/targets").removesuffix(" 200"))
    for page in {target["labels"]["__metrics_path__"] for target in targets}:
        reply = request(page)
        assert reply.endswith(" 200"), f"{page}: {reply}"
        yield page, reply.encode()
    for verb in ("describe", "why", "logs", "logs --since 1h", "rollout history"):
        for name in SERVICES:
            yield f"ctl {verb} {name}", BOB.run(f"ctl {verb} shop/{name}").encode()
