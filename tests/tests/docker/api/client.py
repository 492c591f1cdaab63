"""A REST client over HTTP/1.1, and ctl as the cluster's admin."""

import http.client
import json
import os
import re
import ssl
import subprocess
import time

ADDRESS = os.environ["WHERRY_API"]


def sh(script):
    done = subprocess.run(["bash", "-eo", "pipefail", "-c", script], capture_output=True, text=True)
    assert done.returncode == 0, (script, done.stdout, done.stderr)
    return done


def until(holds):
    end = time.monotonic() + 60
    while not holds():
        assert time.monotonic() < end, "it did not happen"
        time.sleep(0.05)


def project(name, container=(), **service):
    web = {"container": {"image": "img:1", **dict(container)}, "replica_count": 1, **service}
    return {"project": {"name": name, "services": {"web": web}}}


class Program:
    def __init__(self, flags="--role deployer"):
        made = sh(f"ctl token create program --ca-file ca.pem {flags}")
        self.token, self.id = made.stdout.strip(), re.search("token (\\w+):", made.stderr)[1]
        context = ssl.create_default_context(cafile="ca.pem")
        context.verify_flags |= ssl.VERIFY_X509_STRICT
        self.connection = http.client.HTTPSConnection(ADDRESS, context=context, timeout=60)
        # A follower learns of the token a moment after the leader.
        until(lambda: "unknown" not in self.call("GET", "/v1/version")[1].get("message", ""))

    def open(self, method, path, body=None):
        body = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
        self.connection.request(method, path, body, {"authorization": f"Bearer {self.token}"})
        return self.connection.getresponse()

    def call(self, method, path, body=None):
        response = self.open(method, path, body)
        return response.status, json.load(response)

    def ok(self, call, body):
        status, answer = self.call("POST", f"/v1/Control/{call}", body)
        assert status == 200, answer
        return answer

    def refused(self, call, body):
        """The HTTP status, the reason, and the paths of the problems."""
        status, answer = self.call("POST", f"/v1/Control/{call}", body)
        assert status != 200, answer
        return status, answer["refusal"]["reason"], sorted(p["path"] for p in answer["refusal"]["problems"])
