"""Sends WHERRY_REQUESTS requests made from the server's OpenAPI description, valid and not, drawn from WHERRY_SEED.

Every answer must come, be no 5xx and fit the description, and a bystander's project must stay as it is.
"""

import collections
import json
import os
import random
import time
from urllib.parse import quote, urlencode

import openapi_spec_validator
from client import Program, project, sh, until

COUNT = int(os.environ.get("WHERRY_REQUESTS", 1_000))
rng = random.Random(os.environ.get("WHERRY_SEED", "1"))
TEXTS = ["", "web", "db", "/data", "default", "1", "127.0.0.1", "0" * 16, "0" * 64, "A B", "a=b", "..", "\0", "é\n", "x" * 3_000]
NUMBERS = [0, 1, 1, 2, 3, 80, 5_000, 65_536, 2**31 - 1, 2**32 - 1, 2**63 - 1, 2**64 - 1, -1, -(2**31)]
MISFITS = [None, True, -1, 1.5, 2**70, "text", [], [[]], {}, {"nonesuch": 1}]
# Fields that are mostly set, and mostly to these values: else few requests would get past the first check.
LIKELY = {"project": ["own"], "name": ["own"], "service": ["web"], "image": ["img:1"], "replicas": [0, 1, 2]}
LIKELY |= {"services": [], "container": [], "action": [], "kind": []}


def resolved(schema):
    schema = schema.get("allOf", [schema])[0]
    return description["components"]["schemas"][schema["$ref"].rsplit("/", 1)[1]] if "$ref" in schema else schema


def draw(schema, name, texts, misfits):
    schema = resolved(schema)
    kind, form = schema["type"], schema.get("format")
    if rng.random() < misfits:
        return rng.choice(MISFITS)
    if "properties" in schema:
        fields = schema["properties"]
        share = min(0.6, rng.choice([0.3, 1, 3]) / max(1, len(fields)))
        chosen = [f for f in fields if rng.random() < (0.98 if f in LIKELY else share)]
        return {field: draw(fields[field], field, texts, misfits) for field in chosen}
    if kind == "object":
        keys = ["web", rng.choice(texts)][: rng.choice([1, 1, 1, 2])]
        return {key: draw(schema["additionalProperties"], "", texts, misfits) for key in keys}
    if kind == "array":
        return [draw(schema["items"], "", texts, misfits) for _ in range(rng.randrange(3))]
    if LIKELY.get(name) and rng.random() < 0.95:
        return rng.choice(LIKELY[name])
    if name == "client":
        return str(rng.getrandbits(rng.choice([3, 64, 64])))
    if form in ("int32", "int64", "uint64"):
        low, high = {"int32": (-(2**31), 2**31 - 1), "int64": (-(2**63), 2**63 - 1), "uint64": (0, 2**64 - 1)}[form]
        numbers = [n for n in NUMBERS if schema.get("minimum", low) <= n <= schema.get("maximum", high)]
        # Thousands of replicas are valid, and would rightly take the node's addresses.
        number = rng.choice([n for n in numbers if not (name.startswith("replica") and 3 < n <= 10_000)])
        return number if kind == "integer" else str(number)
    return rng.choice([True, False] if kind == "boolean" else ["", "YQ=="] if form == "byte" else schema.get("enum", texts))


def check(value, schema):
    schema = resolved(schema)
    kinds = {"object": dict, "array": list, "string": str, "integer": int, "boolean": bool, "number": float}
    assert type(value) is kinds[schema["type"]] and value in schema.get("enum", [value]), (value, schema)
    if isinstance(value, dict):
        for key, inner in value.items():
            check(inner, schema.get("additionalProperties") or schema["properties"][key])
    if isinstance(value, list):
        for inner in value[:3]:
            check(inner, schema["items"])


def request(path, operation, texts):
    misfits, query, body = rng.choice([0, 0, 0.2]), {}, None
    for parameter in operation["parameters"]:
        name = parameter["name"]
        value = draw(parameter["schema"], name.rsplit(".", 1)[-1], texts, misfits)
        text = value if isinstance(value, str) else json.dumps(value)
        if parameter["in"] == "path":
            path = path.replace(f"{{{name}}}", quote(text, safe=""))
        elif rng.random() < 0.4:
            query[name] = text
    if "requestBody" in operation:
        body = json.dumps(draw(operation["requestBody"]["content"]["application/json"]["schema"], "", texts, misfits))
        body = body[: rng.randrange(len(body)) if rng.random() < misfits / 2 else None].encode()
    return f"{path}?{urlencode(query)}", body


def send(program, method, url, body, operation):
    response = program.open(method.upper(), url, body)
    assert response.status < 500, response.read()
    content = operation["responses"]["200" if response.status == 200 else "default"]["content"]
    content = content[response.getheader("content-type")]
    if "x-event-data" not in content:
        answer = json.load(response)
        check(answer, content["schema"])
        assert response.status == 200 or answer["refusal"]["reason"], answer
        return response.status
    # Events and a log that is followed may rightly be silent.
    is_endless = "follow" in f"{url}{body}" or (operation["summary"] == "WatchEvents" and "once=true" not in url)
    line = b"" if is_endless else response.readline()
    if line.startswith(b"data: "):
        check(json.loads(line[6:]), content["x-event-data"])
    assert not (line.startswith(b"event: error") and b'"internal"' in response.readline())
    program.connection.close()
    return response.status


def bystander():
    snapshot = admin.ok("GetSnapshot", {"project": "bystander"})
    tasks = [(task["state"], task["id"], task["status"]["incarnation"]) for task in snapshot["tasks"]]
    return snapshot["projects"][0]["state"], snapshot["projects"][0]["release"], tasks


admin = Program("--role admin")
description = admin.call("GET", "/v1/openapi.json")[1]
admin.connection.close()
openapi_spec_validator.validate(description)
operations = [(method, path, o) for path, methods in description["paths"].items() for method, o in methods.items()]
operations += [o for o in operations if o[2]["summary"] == "ApplyProject"] * 6
admin.ok("ApplyProject", project("bystander"))
until(lambda: bystander()[0] == "running")
before = bystander()
statuses, succeeded, longest = collections.Counter(), collections.Counter(), 0
for number in range(COUNT):
    if number % 300 == 0:
        # A fresh project now and then, in case a long drain keeps the last one from being deleted.
        admin.call("DELETE", f"/v1/projects/{LIKELY['name'][0]}")
        LIKELY["project"] = LIKELY["name"] = [f"own{number}"]
        deployer = Program(f"--role deployer --project own{number}")
    method, path, operation = rng.choice(operations)
    # An admin may change the bystander, so only the deployer names it.
    program, texts = (admin, TEXTS) if rng.random() < 0.3 else (deployer, TEXTS + ["bystander"] * 5)
    url, body = request(path, operation, texts)
    began = time.monotonic()
    try:
        status = send(program, method, url, body, operation)
    except Exception as error:
        raise AssertionError(f"request {number}: {method} {url} {body}") from error
    longest = max(longest, time.monotonic() - began)
    statuses[status] += 1
    succeeded[operation["summary"]] += status == 200
assert bystander() == before, (before, bystander())
assert succeeded["ApplyProject"] > COUNT / 500, succeeded
sh("echo 'services: {web: {image: \"img:1\"}}' | ctl apply -p after -f -")
print(f"{COUNT} requests: {sorted(statuses.items())}; the longest took {longest:.1f} s; succeeded: {+succeeded}")
