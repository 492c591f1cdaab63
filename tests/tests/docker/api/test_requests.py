"""What a request means: defaults, refusals and request ids."""

import os
import random
import time
import unittest
from pathlib import Path

import grpc
from client import Program, project, sh
from wherry.v1 import control_pb2 as pb, control_pb2_grpc

WEB = "project.services.web."


def apply_file(name, keys=""):
    Path("compose.yaml").write_text(f"name: {name}\nservices:\n  web: {{image: 'img:1', {keys}}}\n")
    return sh("ctl apply --no-wait").stdout


class Requests(unittest.TestCase):
    def setUp(self):
        self.api = Program()

    def assert_invalid(self, request, *paths):
        for call in "PlanProject", "ApplyProject":
            self.assertEqual(self.api.refused(call, request), (400, "invalid-argument", sorted(paths)))

    def test_defaults_and_zeros_are_those_of_a_manifest(self):
        for at, (keys, container, service) in enumerate([
            ("", {}, {}),
            ("healthcheck: {test: [CMD, ok]}", {}, {"health": {"check": {"exec": {"items": ["ok"]}}}}),
            ("deploy: {update_config: {failure_action: pause}}", {}, {"update": {"on_failure": "FAILURE_ACTION_PAUSE"}}),
            ("deploy: {update_config: {parallelism: 0, monitor: 0s}}", {}, {"update": {"parallelism": 0, "monitorMs": 0}}),
            ("stop_grace_period: 0s, ports: [80]", {"stop_grace_ms": 0}, {"ports": [{"target": 80}]}),
        ]):
            apply_file(f"same{at}", keys)
            request = project(f"same{at}", container, connectivity={}, networks=["default"], **service)
            self.assertEqual(self.api.ok("ApplyProject", request)["services"][0]["change"], "unchanged", keys)

    def test_no_replicas_are_noticed_unless_asked_for(self):
        for count, noticed in (None, True), (0, False):
            notices = self.api.ok("ApplyProject", project("none", replica_count=count))["notices"]
            self.assertEqual("0 replicas" in str(notices), noticed)

    def test_all_problems_come_at_once(self):
        container = {"image": "A B", "stop_signal": "SIGFOO", "limits": {"pids": -5}, "environment": {"A=B": ""}}
        paths = ["container." + p for p in ("image", "stop_signal", "limits.pids", "environment")]
        paths += ["networks[0]", "replicas", "depends_on", "reservations"]
        service = dict(networks=["back"], replica_count=10_001, depends_on={"db": {"required": True}})
        service["reservations"] = {"memory_bytes": 1 << 48}
        self.assert_invalid(project("bad", container, **service), *(WEB + p for p in paths))
        paths += ["ports[0].target", "ports[1].target", "ports[1].host_ip"]
        ports = [{"target": 70_000}, {"host_ip": "here"}]
        self.assert_invalid(project("bad", container, ports=ports, **service), *(WEB + p for p in paths))
        wrong = self.api.refused("SteerRollout", {"service": {"project": "A", "service": " "}})
        self.assertEqual(wrong[2], ["action", "service.project", "service.service"])

    def test_json_is_never_half_read(self):
        request = project("bad", {"imgae": "x", "tty": "yes"}, replicas=-1, ports={}, restart={"always": {}, "no": {}})
        paths = "container.imgae", "container.tty", "replicas", "ports", "restart.no"
        self.assert_invalid(request, *(WEB + p for p in paths))
        for status, *call in [
            (400, "PUT", "/v1/projects/one", project("another")),
            (400, "GET", "/v1/snapshot?projet=one"),
            (400, "POST", "/v1/blobs", b"[" * 10_000),
            (404, "GET", "/"),
            (405, "GET", "/v1/Control/DeleteProject"),
            (413, "POST", "/v1/blobs", b" " * (3 << 20)),
        ]:
            self.assertEqual(self.api.call(*call)[0], status, call[1])

    def test_plan_and_apply_agree_on_size_capacity_and_files(self):
        for call in "PlanProject", "ApplyProject":
            self.assertEqual(self.api.refused(call, project("big", {"labels": {"a": "x" * (1 << 20)}}))[:2], (413, "too-large"))
            self.api.ok(call, {**project("big", reservations={"memory_bytes": 1 << 48}), "wait_for_capacity": True})
        crowd = project("crowd", replica_count=10_000)
        crowd["project"]["services"] = dict.fromkeys("abc", crowd["project"]["services"]["web"])
        self.assert_invalid(crowd, "project.services")
        file = {"kind": "BLOB_KIND_CONFIG", "name": "f", "target": "/f", "digest": "0" * 64}
        self.assert_invalid(project("files", {"files": [file]}), WEB + "container.files")
        file |= self.api.ok("PutBlob", {"kind": file["kind"], "content": "YQ==", "digest_only": True})
        self.api.ok("PlanProject", project("files", {"files": [file]}))

    def test_an_id_stands_for_one_request_of_one_caller(self):
        id = {"request": {"client": 1, "sequence": 1}}
        first = self.api.ok("ApplyProject", project("once") | id)
        self.assertEqual(self.api.ok("ApplyProject", project("once") | id), first)
        for call, request in ("ApplyProject", project("once", replica_count=2)), ("DeleteProject", {"project": "once"}):
            self.assertEqual(self.api.refused(call, request | id), (409, "request-id-reused", []))
        self.assertTrue(Program().ok("DeleteProject", {"project": "once"} | id)["changed"])

    def test_ten_thousand_wrong_ids_stop_nobody(self):
        mine = project("flood") | {"request": {"client": 7, "sequence": 1}}
        first = self.api.ok("ApplyProject", mine)
        # Through the socket, so that the flood and ctl are one caller.
        channel = grpc.insecure_channel("unix:" + os.environ["WHERRY_SOCKET"])
        seconds = [0, int(time.time()), int(time.time()) + 1_800, 2**32 - 1]
        ids = [{"client": random.choice([*seconds, random.getrandbits(32)]) << 32 | n} for n in range(10_200)]
        scale = {"service": {"project": "flood", "service": "web"}, "replicas": 1}
        changes = [pb.Change(scale_service=scale | {"request": id}) for id in [*ids, ids[0]]]
        make = control_pb2_grpc.ControlStub(channel).MakeChanges
        codes = [a.refused.code for at in range(0, len(changes), 1_000) for a in make(iter(changes[at : at + 1_000]))]
        self.assertEqual((set(codes[:-1]), codes[-1]), ({0}, grpc.StatusCode.DATA_LOSS.value[0]))
        self.assertIn("created", apply_file("after"))
        # The server closes a connection that has been idle as long as the flood may take.
        self.api.connection.close()
        self.assertEqual(self.api.ok("ApplyProject", mine), first)


unittest.main(warnings="ignore")
