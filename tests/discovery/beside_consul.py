"""Makes the same calls to Wherry and to a real Consul, and fails if they answer differently.

Run in a task: beside_consul.py OWN_ADDRESS ADDRESS_OF_CONSUL
"""

import http.client
import json
import socket
import sys
from typing import Any

import dns.message
import dns.query

OWN, REAL = sys.argv[1:]
SERVICE = {"Name": "same", "Address": OWN, "Meta": {"k": "v"}}
TTL = {"TTL": "10m"}
WRITES: list[tuple[str, object]] = [
    ("service/register", {**SERVICE, "ID": "same-1", "Port": 1, "Tags": ["a", "b"], "Check": TTL}),
    ("check/pass/service:same-1", None),
    ("service/register", {**SERVICE, "ID": "same-2", "Port": 2, "Tags": ["b"], "Checks": [TTL, TTL]}),
    ("check/update/service:same-2:1", {"Status": "passing"}),
    ("check/warn/service:same-2:2", None),
    ("check/fail/service:same-2:1", None),
    ("check/deregister/service:same-2:1", None),
    ("service/maintenance/same-1?enable=true", None),
    ("service/register", {**SERVICE, "ID": "same-1", "Port": 1, "Tags": ["a", "b"], "Check": TTL}),
    ("service/maintenance/same-1?enable=false", None),
    ("service/maintenance/unknown?enable=true", None),
    ("check/pass/unknown", None),
    ("service/register", {"Port": 1}),
    ("service/deregister/same-1", None),
    ("service/deregister/same-2", None),
]
READS = """catalog/datacenters catalog/services catalog/service/same catalog/service/same?tag=a health/service/same
    health/service/SAME?passing health/service/same?tag=A&tag=b health/service/same?passing=maybe health/checks/same
    health/service/unknown health/state/critical health/state/warning agent/services agent/checks agent/service/same-1
    kv/missing catalog/services?index=x catalog/services?wait=x""".split()
NAMES = ["same.service", "a.same.service.dc1", "_same._tcp.service", "_same._a.service", "unknown.service"]
# What describes Consul's own node or log, free text, and the parts of Connect.
IGNORED = """CreateIndex ModifyIndex ContentHash TaggedAddresses ServiceTaggedAddresses NodeMeta Node Notes Output Type
    Definition Proxy Connect ServiceProxy ServiceConnect""".split()


def comparable(value: Any) -> Any:
    if isinstance(value, list):
        # Consul has a check for the node, and Wherry one for the task.
        kept = [one for one in value if not (isinstance(one, dict) and is_built_in(one.get("CheckID", "")))]
        return sorted(map(comparable, kept), key=lambda one: json.dumps(one, sort_keys=True))
    if isinstance(value, dict):
        of_node = ["ID", "Address"] if "ServiceAddress" in value else []
        return {key: comparable(one) for key, one in value.items() if key not in IGNORED + of_node}
    return value


def is_built_in(check: str) -> bool:
    return check.startswith(("serfHealth", "task:"))


def call(host: str, method: str, path: str, body: object = None) -> object:
    connection = http.client.HTTPConnection(host, 8500, timeout=30)
    connection.request(method, f"/v1/{path}", json.dumps(body) if body else None)
    response = connection.getresponse()
    if response.status == 404:
        return response.status, bool(response.read()), "Content-Type" in response.headers
    if response.status != 200 or method == "PUT":
        return response.status
    value = json.load(response)
    if path in ("catalog/services", "agent/services", "agent/checks"):
        value = {key: one for key, one in value.items() if "same" in key}
    return comparable(value)


def resolve(host: str, name: str, kind: str) -> object:
    reply = dns.query.udp(dns.message.make_query(f"{name}.consul.", kind), host, timeout=30, port=8600)
    lines = [line for records in reply.answer + reply.additional for line in records.to_text().splitlines()]
    return reply.rcode(), sorted(line for line in lines if " TXT " not in line)


def transcript(host: str) -> dict[str, object]:
    answers = {}
    for step, (write, body) in enumerate(WRITES):
        answers[f"{step} {write}"] = call(host, "PUT", f"agent/{write}", body)
        answers |= {f"{step} {path}": call(host, "GET", path) for path in READS}
        answers |= {f"{step} {name} {kind}": resolve(host, name, kind) for name in NAMES for kind in ("A", "SRV")}
    return answers


wherry = socket.gethostbyname("consul")
assert wherry != REAL
ours, theirs = transcript(wherry), transcript(REAL)
for asked in ("4 health/service/SAME?passing", "4 _same._a.service SRV", "4 agent/services"):
    assert OWN in str(theirs[asked]), f"{asked}: nothing is left to compare"
differences = [f"{key}\n  Wherry: {ours[key]}\n  Consul: {theirs[key]}" for key in ours if ours[key] != theirs[key]]
print(f"{len(ours) - len(differences)} of {len(ours)} answers are the same")
sys.exit("\n".join(differences) or 0)
