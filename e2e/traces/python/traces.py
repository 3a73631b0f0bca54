"""A collector of OTLP and a loader with OpenTelemetry's SDK, in one process: traces.py HTTP GRPC [CERTIFICATE KEY].

Both addresses serve both. The collector decodes the official messages, and prints each span as a line of JSON. With a
certificate the addresses use TLS.

The value of a key is the traceparent that the loader was sent. The key `fail` fails, and keys that begin with `held`
wait for a GET of /release.
"""
import json
import ssl
import sys
import threading
from collections.abc import Iterable, Mapping
from concurrent import futures
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import grpc
from google.protobuf.wrappers_pb2 import BytesValue
from opentelemetry import propagate, trace
from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.proto.collector.trace.v1 import trace_service_pb2 as otlp
from opentelemetry.proto.common.v1.common_pb2 import KeyValue
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor

RELEASED, PRINTING = threading.Event(), threading.Lock()


def attributes(pairs: Iterable[KeyValue]) -> dict[str, object]:
    """Attributes by their names."""
    return {pair.key: getattr(pair.value, pair.value.WhichOneof("value") or "string_value") for pair in pairs}


def collect(message: bytes) -> bytes:
    """Prints the spans of a request, and returns the response."""
    lines = [
        json.dumps({
            "trace": span.trace_id.hex(),
            "id": span.span_id.hex(),
            "parent": span.parent_span_id.hex(),
            "state": span.trace_state,
            "name": span.name,
            "start": span.start_time_unix_nano,
            "end": span.end_time_unix_nano,
            "error": span.status.message,
            "links": [link.span_id.hex() for link in span.links],
            "events": [event.name for event in span.events],
            "attributes": attributes(process.resource.attributes) | attributes(span.attributes),
        })
        for process in otlp.ExportTraceServiceRequest.FromString(message).resource_spans
        for scope in process.scope_spans
        for span in scope.spans
    ]
    with PRINTING:
        print("\n".join(lines), flush=True)
    return bytes(otlp.ExportTraceServiceResponse().SerializeToString())


def load(key: str, headers: Mapping[str, str]) -> bytes:
    """Loads a key within the caller's trace."""
    with trace.get_tracer("loader").start_as_current_span("query", propagate.extract(headers), trace.SpanKind.SERVER):
        if key.startswith("held"):
            RELEASED.wait()
        return headers.get("traceparent", "none").encode()


class Handler(BaseHTTPRequestHandler):
    """The collector and the loader over HTTP."""

    protocol_version = "HTTP/1.1"

    def do_POST(self) -> None:
        message = self.rfile.read(int(self.headers["Content-Length"]))
        if self.path == "/v1/traces":
            self.answer(200, collect(message))
        else:
            self.answer(404, b"")

    def do_GET(self) -> None:
        key = self.path.removeprefix("/")
        if key == "release":
            RELEASED.set()
        value = load(key, {name.lower(): value for name, value in self.headers.items()})
        self.answer(*((503, b"the database is down") if key == "fail" else (200, value)))

    def answer(self, status: int, body: bytes) -> None:
        """Sends a complete response."""
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_request(self, code: int | str = "-", size: int | str = "-") -> None:
        """Logs nothing: the output is the spans."""


def load_over_grpc(_: bytes, call: grpc.ServicerContext) -> bytes:
    """A LoadResponse with a value is the same on the wire as a BytesValue."""
    return bytes(BytesValue(value=load("", dict(call.invocation_metadata()))).SerializeToString())


def main(http_address: str, grpc_address: str, certificate: str = "", key: str = "") -> None:
    """Serves until the process ends."""
    provider = TracerProvider()
    exporter = OTLPSpanExporter(f"http://{http_address}/v1/traces")
    provider.add_span_processor(BatchSpanProcessor(exporter, schedule_delay_millis=100))
    trace.set_tracer_provider(provider)

    server = grpc.server(futures.ThreadPoolExecutor(8))
    for service, method, handler in [
        ("opentelemetry.proto.collector.trace.v1.TraceService", "Export", lambda message, _: collect(message)),
        ("groupcache.loader.v1.LoaderService", "Load", load_over_grpc),
    ]:
        methods = {method: grpc.unary_unary_rpc_method_handler(handler)}
        server.add_generic_rpc_handlers((grpc.method_handlers_generic_handler(service, methods),))
    if certificate:
        files = (Path(key).read_bytes(), Path(certificate).read_bytes())
        server.add_secure_port(grpc_address, grpc.ssl_server_credentials([files]))
    else:
        server.add_insecure_port(grpc_address)
    server.start()

    host, port = http_address.split(":")
    http_server = ThreadingHTTPServer((host, int(port)), Handler)
    if certificate:
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(certificate, key)
        http_server.socket = tls.wrap_socket(http_server.socket, server_side=True)
    http_server.serve_forever()


if __name__ == "__main__":
    main(*sys.argv[1:])
