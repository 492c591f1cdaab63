"""A program as the schema of d8e0ddc asks for it: by the socket, with dated request ids and every part that was required."""

import os
import time

import grpc
from wherry.v1 import common_pb2, control_pb2 as pb, control_pb2_grpc

assert "replica_count" not in common_pb2.ServiceSpec.DESCRIPTOR.fields_by_name, "these are today's stubs"
channel = grpc.insecure_channel("unix:" + os.environ["WHERRY_SOCKET"])
control = control_pb2_grpc.ControlStub(channel)
ids = ({"client": int(time.time()) << 32 | 7, "sequence": n} for n in range(1, 99))
key = {"project": "old", "service": "web"}


def project(**more):
    container = {"image": "img:1", "pull": "PULL_POLICY_MISSING", "limits": {}}
    web = dict(container=container, replicas=1, restart={"always": {}}, health={"disabled": {}}, reservations={}, **more)
    return pb.ApplyProjectRequest(request=next(ids), project={"name": "old", "services": {"web": web}})


def wait(ready):
    snapshots = control.WatchSnapshot(pb.GetSnapshotRequest(project="old"), timeout=60)
    next(s for s in snapshots if [service.ready for service in s.services] == ready)


def changes(request):
    return {field.field.rsplit(".", 1)[-1]: field.after for field in control.PlanProject(request).differences[0].fields}


request = project()
assert control.ApplyProject(request) == control.ApplyProject(request)
wait([1])
list(control.Logs(pb.LogsRequest(service=key)))

update = {"parallelism": 0, "on_failure": "FAILURE_ACTION_ROLLBACK", "deadline_ms": 120_000}
assert list(changes(project(update=update))) == ["parallelism"], "0 still means all"
as_ctl = project(update=update, rollback=update, mode="SERVICE_MODE_REPLICATED", placement={}, drain_ms=2_000)
assert {"stop_grace_period", "monitor"} <= set(changes(as_ctl)), "the zeros of its ctl stay zeros"
try:
    control.ApplyProject(project(depends_on={"db": {"condition": 1, "required": True}}))
    raise AssertionError("it was accepted")
except grpc.RpcError as error:
    refusal = pb.Refusal.FromString(dict(error.trailing_metadata())["wherry-refusal-bin"])
    assert [problem.field for problem in refusal.problems] == ["services.web.depends_on"], refusal

control.ScaleService(pb.ScaleServiceRequest(request=next(ids), service=key, replicas=2))
wait([2])
control.SteerRollout(pb.SteerRolloutRequest(request=next(ids), service=key, action="ROLLOUT_ACTION_UNDO"))
wait([1])
assert len(control.GetHistory(pb.GetHistoryRequest(service=key)).releases) == 3
assert control.Why(pb.WhyRequest(service=key)).now
control.DeleteProject(pb.DeleteProjectRequest(request=next(ids), project="old"))
wait([])
