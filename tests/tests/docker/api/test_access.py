"""Who gets in: certificates that other TLS libraries accept, and tokens."""

import unittest
from pathlib import Path

import grpc
from client import ADDRESS, Program, project, sh
from wherry.v1 import control_pb2 as pb

PORT = ADDRESS.rsplit(":", 1)[1]
VERSION = "/wherry.v1.Control/GetVersion"


def by_grpc(token, method, message=b"", address=ADDRESS, files=()):
    """The code of a call, and its typed refusal."""
    credentials = grpc.ssl_channel_credentials(*(Path(file).read_bytes() for file in ("ca.pem", *files)))
    with grpc.secure_channel(address, credentials) as channel:
        try:
            metadata = [("authorization", f"Bearer {token}")] if token else []
            channel.unary_unary(method)(message, metadata=metadata, timeout=60)
            return "OK", None
        except grpc.RpcError as error:
            return error.code().name, pb.Refusal.FromString(dict(error.trailing_metadata())["wherry-refusal-bin"])


class Tls(unittest.TestCase):
    def test_the_server_is_verified_by_address_and_by_name(self):
        token = Program().token
        for host in "127.0.0.1", "localhost":
            self.assertEqual(by_grpc(token, VERSION, address=f"{host}:{PORT}")[0], "OK")
        curl = f"curl -f --cacert ca.pem --connect-to ::{ADDRESS}"
        sh(f"{curl} https://api.test/v1/openapi.json; ! {curl} https://other.test/v1/openapi.json")
        sh(f"""NODE_EXTRA_CA_CERTS=ca.pem node -e 'fetch("https://{ADDRESS}/")'""")

    def test_the_key_of_a_context_serves_other_clients(self):
        sh(f"ctl token create operator --ca-file ca.pem | ctl context add prod --server {ADDRESS} --token-file -")
        sh(f". ./certificate.sh; curl -f --cacert ca.pem --key client.key --cert client.pem https://{ADDRESS}/v1/version")
        self.assertEqual(by_grpc(None, VERSION, files=["client.key", "client.pem"])[0], "OK")

    def test_the_socket_needs_no_token(self):
        sh("curl -f --unix-socket $WHERRY_SOCKET http://localhost/v1/version")


class Tokens(unittest.TestCase):
    def test_rights_and_audit_are_those_of_operators(self):
        deployer = Program("--name ci --role deployer --project mine")
        viewer, scraper = Program("--role viewer"), Program("")
        deployer.ok("ApplyProject", project("mine", {"command": {"items": ["sesame"]}}))
        for program, call, body in [
            (deployer, "ApplyProject", project("theirs")),
            (deployer, "GetSnapshot", {"project": "theirs"}),
            (deployer, "CreateToken", {}),
            (viewer, "DeleteProject", {"project": "mine"}),
            (scraper, "GetSnapshot", {}),
        ]:
            self.assertEqual(program.refused(call, body), (403, "permission-denied", []))
        web = {"service": {"project": "mine", "service": "web"}}
        self.assertEqual(viewer.call("POST", "/v1/Services/GetContainer", web)[1]["command"], ["(hidden)"])
        self.assertEqual([p.open("GET", "/metrics/cluster").status for p in (scraper, deployer)], [200, 403])
        records = Program("--role admin").ok("GetAudit", {"who": "program/ci"})["records"]
        self.assertEqual((records[0]["call"], records[0]["outcome"]), ("ApplyProject", "done"))

    def test_revocation_ends_calls_and_streams(self):
        program = Program()
        stream = program.open("GET", "/v1/snapshot/watch")
        sh(f"ctl token revoke {program.id}")
        self.assertRegex(stream.read().decode(), "event: error\ndata: .*revoked")
        self.assertEqual(program.refused("GetVersion", {}), (401, "unauthenticated", []))

    def test_every_error_is_typed_and_reaches_grpcio(self):
        token, apply = Program().token, "/wherry.v1.Control/ApplyProject"
        long = pb.ApplyProjectRequest(project={"name": "é" * 500_000, "services": {f"{n} ": {} for n in range(400)}})
        for code, *call in [
            ("UNAUTHENTICATED", None, VERSION),
            ("UNAUTHENTICATED", token[:-1], VERSION),
            ("UNAUTHENTICATED", sh("ctl token create operator").stdout.strip(), VERSION),
            ("UNIMPLEMENTED", token, "/wherry.v1.Control/Nonesuch"),
            ("UNIMPLEMENTED", token, "/no.Such/Service"),
            ("NOT_FOUND", token, "/wherry.v1.Control/Why", pb.WhyRequest(project="none").SerializeToString()),
            ("INVALID_ARGUMENT", token, apply, b"\xff"),
            ("INVALID_ARGUMENT", token, apply, long.SerializeToString()),
        ]:
            got, refusal = by_grpc(*call)
            self.assertEqual((got, refusal.reason), (code, code.lower().replace("_", "-")))
        self.assertTrue(refusal.truncated)

    def test_reflection_has_both_forms(self):
        token, list_services = Program().token, b"\x3a\x00"
        for form in "v1", "v1alpha":
            method = f"/grpc.reflection.{form}.ServerReflection/ServerReflectionInfo"
            self.assertEqual(by_grpc(token, method, list_services)[0], "OK")


class Expiry(unittest.TestCase):
    def test_a_quiet_stream_outlasts_the_idle_time_of_strangers_and_ends_with_its_token(self):
        program = Program("--role viewer --expires 10s")
        self.assertIn(b"expired", program.open("GET", "/v1/events?project=quiet").read())
        self.assertEqual(program.refused("GetVersion", {})[0], 401)


unittest.main(warnings="ignore")
