"""An OTLP/HTTP receiver for tests, which decodes with OpenTelemetry's own message classes.

It appends each record to logs.jsonl, metrics.jsonl or spans.jsonl in its directory. Log lines that start with
"line NUMBER" are only counted, in numbered.json. While the file "status" exists, it answers with the status in it.
"""

import argparse
import base64
import gzip
import json
import ssl
import threading
import time
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import ThreadingTCPServer
from typing import Any

from google.protobuf.json_format import ParseDict
from opentelemetry.proto.collector.logs.v1.logs_service_pb2 import ExportLogsServiceRequest
from opentelemetry.proto.collector.metrics.v1.metrics_service_pb2 import ExportMetricsServiceRequest
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest

Record = dict[str, Any]

# CloudWatch's limit, the lowest among the receivers in the guide.
BODY_MAX_BYTES = 1 << 20
NUMBERED = Path("numbered.json")

options = argparse.Namespace()
lock = threading.Lock()
numbered: dict[str, Record] = json.loads(NUMBERED.read_text()) if NUMBERED.exists() else {}


def attributes(owner: Any) -> Record:
    return {pair.key: getattr(pair.value, pair.value.WhichOneof("value")) for pair in owner.attributes}


def count(resource: Record, numbers: list[int]) -> None:
    """A line that comes too early makes those before it count as skipped."""
    new = {"service": resource["service.name"], "last": 0, "skipped": 0, "repeated": 0, "first_at": time.time()}
    tally = numbered.setdefault(resource["container.id"], new)
    for number in numbers:
        if number <= tally["last"]:
            tally["repeated"] += 1
        else:
            tally["skipped"] += number - tally["last"] - 1
            tally["last"] = number
    tally["last_at"] = time.time()
    Path("numbered.new").write_text(json.dumps(numbered))
    Path("numbered.new").replace(NUMBERED)


def logs(body: bytes) -> Iterator[Record]:
    for group in ExportLogsServiceRequest.FromString(body).resource_logs:
        resource, numbers = attributes(group.resource), []
        for record in (record for scope in group.scope_logs for record in scope.log_records):
            text = record.body.string_value
            if text.startswith("line "):
                numbers.append(int(text.split(" ", 2)[1]))
            else:
                yield {
                    "resource": resource,
                    "attributes": attributes(record),
                    "body": text,
                    "time": record.time_unix_nano,
                }
        if numbers:
            count(resource, numbers)


def metrics(body: bytes) -> Iterator[Record]:
    for group in ExportMetricsServiceRequest.FromString(body).resource_metrics:
        for metric in (metric for scope in group.scope_metrics for metric in scope.metrics):
            for point in getattr(metric, metric.WhichOneof("data")).data_points:
                yield {
                    "resource": attributes(group.resource),
                    "attributes": attributes(point),
                    "name": metric.name,
                    "unit": metric.unit,
                    "counter": metric.sum.is_monotonic,
                    "start": point.start_time_unix_nano,
                    "time": point.time_unix_nano,
                    "value": getattr(point, point.WhichOneof("value")),
                }


def spans(body: bytes) -> Iterator[Record]:
    for group in ExportTraceServiceRequest.FromString(body).resource_spans:
        for span in (span for scope in group.scope_spans for span in scope.spans):
            yield {
                "resource": attributes(group.resource),
                "attributes": attributes(span),
                "name": span.name,
                "kind": span.kind,
                "trace_id": span.trace_id.hex(),
                "span_id": span.span_id.hex(),
                "parent_span_id": span.parent_span_id.hex(),
                "trace_state": span.trace_state,
                "start": span.start_time_unix_nano,
                "end": span.end_time_unix_nano,
                "status": span.status.code,
            }


def spans_from_json(body: bytes) -> bytes:
    """OTLP writes ids in hex, where Protobuf's JSON has base64."""

    def convert_ids(fields: Record) -> Record:
        ids = fields.keys() & {"traceId", "spanId", "parentSpanId"}
        return fields | {key: base64.b64encode(bytes.fromhex(fields[key])).decode() for key in ids}

    return bytes(ParseDict(json.loads(body, object_hook=convert_ids), ExportTraceServiceRequest()).SerializeToString())


class Request(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self) -> None:
        self.send_response(self.receive(self.read_body()))
        self.send_header("Content-Type", "application/x-protobuf")
        self.send_header("Content-Length", "0")
        self.end_headers()

    def read_body(self) -> bytes:
        if self.headers["Transfer-Encoding"] != "chunked":
            return self.rfile.read(int(self.headers["Content-Length"]))
        body = b""
        while size := int(self.rfile.readline(), 16):
            body += self.rfile.read(size + 2)[:-2]
        self.rfile.readline()
        return body

    def receive(self, body: bytes) -> int:
        decode = {"logs": logs, "metrics": metrics, "traces": spans}.get(self.path.rpartition("/v1/")[2])
        if Path("status").exists():
            return int(Path("status").read_text())
        if decode is None:
            return 404
        if options.token and self.headers["Authorization"] != f"Bearer {options.token}":
            return 401
        if options.aws and not self.is_signed(body):
            return 403
        if self.headers["Content-Encoding"] == "gzip":
            body = gzip.decompress(body)
        if decode is spans and self.headers.get_content_type() == "application/json":
            body = spans_from_json(body)
        elif self.headers.get_content_type() != "application/x-protobuf":
            return 415
        if options.fail_on and options.fail_on.encode() in body:
            return 500
        if len(body) > BODY_MAX_BYTES:
            return 413
        with lock, Path(f"{decode.__name__}.jsonl").open("a") as file:
            file.writelines(json.dumps({**record, "path": self.path}) + "\n" for record in decode(body))
        return 200

    def is_signed(self, body: bytes) -> bool:
        """Whether botocore gives this request, at its time, the same Authorization header."""
        # Slow to import, and few tests need it.
        from botocore.auth import SigV4Auth
        from botocore.awsrequest import AWSRequest
        from botocore.credentials import Credentials

        region, service, key_id, secret, *token = options.aws
        signer = SigV4Auth(Credentials(key_id, secret, *token), service, region)
        headers = {name: value for name, value in self.headers.items() if name.lower() != "content-length"}
        request = AWSRequest("POST", f"http://{self.headers['Host']}{self.path}", headers, body)
        request.context["timestamp"] = self.headers["X-Amz-Date"]
        # The steps of add_auth, which would take the time from the clock.
        signer._modify_request_before_signing(request)
        text = signer.string_to_sign(request, signer.canonical_request(request))
        signer._inject_signature_to_request(request, signer.signature(text, request))
        return bool(request.headers["Authorization"] == self.headers["Authorization"])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("address")
    parser.add_argument("port", type=int)
    parser.add_argument("--token", help="require this bearer token")
    parser.add_argument("--aws", nargs="+", help="require a signature: REGION SERVICE KEY_ID SECRET [TOKEN]")
    parser.add_argument("--fail-on", metavar="WORD", help="answer 500 to requests that contain this word")
    parser.add_argument("--tls", nargs=2, metavar=("CERTIFICATE", "KEY"))
    parser.parse_args(namespace=options)
    ThreadingTCPServer.allow_reuse_address = True
    ThreadingTCPServer.request_queue_size = 64
    server = ThreadingTCPServer((options.address, options.port), Request)
    if options.tls:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(*options.tls)
        server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
    Path("ready").touch()
    server.serve_forever()


if __name__ == "__main__":
    main()
