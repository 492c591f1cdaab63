"""Receivers of alerts: a webhook, which writes a line of JSON for each alert, and an SMTP server with STARTTLS and a login."""

import email
import email.policy
import json
import ssl
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from aiosmtpd.controller import Controller
from aiosmtpd.smtp import AuthResult


def note(name: str, item: object) -> None:
    with Path(f"{name}.jsonl").open("a") as file:
        file.write(json.dumps(item) + "\n")


class Webhook(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        note(self.path[1:], {})
        self.answer(200)

    def do_POST(self) -> None:
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if self.path == "/limited":
            self.answer(429)
            return
        for alert in body["alerts"]:
            note(self.path[1:], alert)
        self.answer(200)

    def answer(self, status: int) -> None:
        self.send_response(status)
        self.send_header("Content-Length", "0")
        self.end_headers()


class Mailbox:
    async def handle_DATA(self, _server: object, _session: object, envelope: Any) -> str:
        message = email.message_from_bytes(envelope.content, policy=email.policy.default)
        note("mail", {"to": envelope.rcpt_tos, "subject": message["Subject"], "text": message.get_content()})
        return "250 OK"


def log_in(_server: object, _session: object, _envelope: object, _mechanism: str, login: Any) -> Any:
    return AuthResult(success=(login.login, login.password) == (b"ada", b"p@ssword"), handled=False)


def main(address: str) -> None:
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain("mail.pem", "mail.key")
    options = {"require_starttls": True, "auth_required": True, "authenticator": log_in}
    Controller(Mailbox(), hostname=address, port=587, server_hostname="mail", tls_context=tls, **options).start()
    ThreadingHTTPServer((address, 8080), Webhook).serve_forever()


main(sys.argv[1])
