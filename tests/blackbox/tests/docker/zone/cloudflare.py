"""A mock of the four calls of Cloudflare's API v4 that Wherry makes, written from the API's reference.

Its records go into the Knot at the address in the first argument. It answers with short pages, and fails the first
creation and the first deletion. Each call is printed with its status.
"""

import json
import ssl
import subprocess
import sys
import uuid
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl, urlsplit

Json = dict[str, Any]

ZONE_ID = "a" * 32
PER_PAGE = 2
# A domain can be pending in other accounts that the token can see.
ZONES: list[Json] = [
    {"id": letter * 32, "name": "example.test", "status": status, "name_servers": ["ns.example.test"]}
    for letter, status in [("b", "pending"), ("c", "pending"), ("a", "active")]
]
records: list[Json] = []
failed_once: set[str] = set()


def update_knot(verb: str, record: Json) -> None:
    lines = f"server {sys.argv[1]}\nzone example.test.\nttl 1\n{verb} {record['name']}. TXT {record['content']}\nsend\n"
    subprocess.run(["knsupdate"], input=lines, text=True, check=True)


def add(record: Json) -> Json:
    records.append({"id": uuid.uuid4().hex, "comment": None, **record})
    update_knot("add", record)
    return records[-1]


def success(result: object) -> Json:
    return {"success": True, "errors": [], "messages": [], "result": result}


def error(code: int, message: str) -> Json:
    return {"success": False, "errors": [{"code": code, "message": message}], "messages": [], "result": None}


def page_of(items: list[Json], query: dict[str, str]) -> Json:
    page = int(query.get("page", "1"))
    shown = items[(page - 1) * PER_PAGE : page * PER_PAGE]
    counts = {"count": len(shown), "total_count": len(items), "total_pages": -(-len(items) // PER_PAGE)}
    return {**success(shown), "result_info": {"page": page, "per_page": PER_PAGE, **counts}}


def create(record: Json) -> tuple[int, Json]:
    if record["type"] != "TXT" or not 60 <= record["ttl"] <= 86400 or record["content"][0] != '"':
        return 400, error(1004, "DNS Validation Error")
    if any((known["name"], known["content"]) == (record["name"], record["content"]) for known in records):
        return 400, error(81058, "An identical record already exists.")
    return 200, success(add(record))


def delete(record_id: str) -> tuple[int, Json]:
    for record in records:
        if record["id"] == record_id:
            records.remove(record)
            update_knot("del", record)
            return 200, {"result": {"id": record_id}}
    return 404, error(81044, "Record does not exist.")


def answer(method: str, url: str, body: bytes) -> tuple[int, Json | str]:
    parts = urlsplit(url)
    query = dict(parse_qsl(parts.query))
    is_first = method not in failed_once
    failed_once.add(method)
    match method, parts.path.removeprefix("/client/v4/").split("/"):
        case "GET", ["zones"]:
            return 200, page_of([zone for zone in ZONES if zone["name"] == query["name"]], query)
        case "POST", _ if is_first:
            return 429, error(971, "Please wait and consider throttling your request speed")
        case "DELETE", _ if is_first:
            return 502, "<html>Bad gateway</html>"
        case "GET", ["zones", zone, "dns_records"] if zone == ZONE_ID:
            return 200, page_of([record for record in records if record["name"] == query["name.exact"]], query)
        case "POST", ["zones", zone, "dns_records"] if zone == ZONE_ID:
            return create(json.loads(body))
        case "DELETE", ["zones", zone, "dns_records", record_id] if zone == ZONE_ID:
            return delete(record_id)
        case _:
            return 404, error(7003, "Could not route to that path")


class Api(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", "0")))
        is_known = self.headers.get("Authorization") == f"Bearer {Path('token').read_text().strip()}"
        status, content = answer(self.command, self.path, body) if is_known else (403, error(9109, "Invalid access token"))
        print(self.command, status, flush=True)
        text = (content if isinstance(content, str) else json.dumps(content)).encode()
        self.send_response_only(status)
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text)

    do_POST = do_GET
    do_DELETE = do_GET


def main() -> None:
    # Those of somebody else, and of another cluster.
    for content, comment in [("one", None), ("two", "by hand"), ("three", "ACME challenge of Wherry")]:
        add({"name": "_acme-challenge.example.test", "type": "TXT", "content": f'"{content}"', "comment": comment})
    server = HTTPServer(("", 443), Api)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain("api.pem", "api.key")
    server.socket = tls.wrap_socket(server.socket, server_side=True)
    print("listening", flush=True)
    server.serve_forever()


if __name__ == "__main__":
    main()
