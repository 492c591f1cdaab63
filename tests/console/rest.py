"""Requests without a browser: what somebody can send who does not keep to the page."""

import http.client
import json
import secrets
import socket
import ssl
from dataclasses import dataclass
from typing import Any
from urllib.parse import urlsplit

from cluster import GATEWAY, PATIENCE_S

# Trusts only the CAs that a test has loaded into it.
TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)


@dataclass
class Answer:
    status: int
    text: str

    def json(self) -> Any:
        assert self.status < 300, self
        return json.loads(self.text)


def request(url: str, body: object = None, headers: dict[str, str] | None = None, gateway: str = GATEWAY) -> Answer:
    """A POST if it has a body. Names under .test lead to the gateway."""
    parts = urlsplit(url)
    name, is_secure = parts.hostname or "", parts.scheme == "https"
    address = (gateway if name.endswith(".test") else name, parts.port or (443 if is_secure else 80))
    connection = http.client.HTTPConnection(parts.netloc)
    try:
        connection.sock = socket.create_connection(address, PATIENCE_S)
        if is_secure:
            connection.sock = TLS.wrap_socket(connection.sock, server_hostname=name)
        method, data = ("GET", None) if body is None else ("POST", json.dumps(body))
        target = f"{parts.path}?{parts.query}" if parts.query else parts.path
        connection.request(method, target, data, {"content-type": "application/json", **(headers or {})})
        response = connection.getresponse()
        return Answer(response.status, response.read().decode(errors="replace"))
    finally:
        connection.close()


def is_served(url: str, gateway: str = GATEWAY) -> bool:
    try:
        return request(url, gateway=gateway).status == 200
    except OSError:
        return False


def request_id() -> dict[str, str]:
    return {"client": str(secrets.randbits(64)), "sequence": "1"}


@dataclass
class Api:
    """The API below a console's address."""

    address: str
    token: str = ""

    @staticmethod
    def by_link(link: str) -> "Api":
        address, code = link.split("#code=")
        return Api(address, Api(address).call("Console/SignIn", {"code": code}).json()["token"])

    def call(self, name: str, body: object = None, **headers: str) -> Answer:
        if self.token:
            headers["authorization"] = f"Bearer {self.token}"
        return request(f"{self.address}v1/{name}", body or {}, headers)
