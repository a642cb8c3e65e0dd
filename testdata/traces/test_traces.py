"""Tests examples/traces with two nodes, a fold, HTTP tools, and a receiver of OTLP. TEST_BINARY names the binary."""

from __future__ import annotations

import json
import os
import re
import secrets
import shlex
import socket
import sqlite3
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import pytest
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest
from opentelemetry.proto.trace.v1.trace_pb2 import Status

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "examples/traces"))

from spans import Spans  # noqa: E402

CALLER = "b7ad6b7169203331"
TOOL_SECONDS = 0.05


def eventually[T](what: str, condition: Callable[[], T | None]) -> T:
    deadline = time.monotonic() + 60
    while not (result := condition()):
        assert time.monotonic() < deadline, f"timed out: {what}"
        time.sleep(0.05)
    return result


def new_trace(flags: str = "01") -> str:
    return f"00-{secrets.token_hex(16)}-{CALLER}-{flags}"


@dataclass(frozen=True)
class Span:
    trace: str
    id: str
    parent: str
    label: str
    start: int
    end: int


class Service(ThreadingHTTPServer):
    """The HTTP tools, and the collector."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.headers: dict[str, str | None] = {}  # the traceparent of each tool's request, by "TOOL ORDER"
        self.spans: list[Span] = []
        self.is_down, self.refused = False, 0

    def receive(self, body: bytes) -> None:
        for resource in ExportTraceServiceRequest.FromString(body).resource_spans:
            node = next(a.value.string_value for a in resource.resource.attributes if a.key == "service.name")
            for span in (span for scope in resource.scope_spans for span in scope.spans):
                outcome = next(a.value.string_value for a in span.attributes if a.key == "postrider.outcome")
                label = f"{node} {span.name}: {outcome}" + "!" * (span.status.code == Status.STATUS_CODE_ERROR)
                ids = span.trace_id.hex(), span.span_id.hex(), span.parent_span_id.hex()
                self.spans.append(Span(*ids, label, span.start_time_unix_nano, span.end_time_unix_nano))

    def trace(self, traceparent: str, count: int) -> list[Span]:
        def spans() -> list[Span]:
            return [span for span in self.spans if span.trace == traceparent[3:35]]

        eventually(f"{count} spans", lambda: len(spans()) >= count)
        return spans()


class Handler(BaseHTTPRequestHandler):
    server: Service

    def do_POST(self) -> None:
        body, status = self.rfile.read(int(self.headers["Content-Length"])), 200
        if self.path != "/v1/traces":
            arguments = json.loads(body)
            self.server.headers[f"{self.path[1:]} {arguments['order']}"] = self.headers["traceparent"]
            time.sleep(TOOL_SECONDS)  # its work
            status = 402 if arguments.get("cents") == 0 else 200
        elif self.server.is_down:
            self.server.refused, status = self.server.refused + 1, 503
        else:
            self.server.receive(body)

        self.send_response(status)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_: object) -> None:
        pass


class Fleet:
    def __init__(self, directory: Path, service: Service) -> None:
        self.directory, self.service = directory, service
        self.env = {
            **os.environ,
            "PATH": os.pathsep.join([str(directory), str(Path(sys.executable).parent), os.environ["PATH"]]),
            "PYTHONPATH": str(ROOT / "sdk/python"),
            "PYTHONDONTWRITEBYTECODE": "1",
            "OTEL_EXPORTER_OTLP_ENDPOINT": service.url,
            "OTEL_EXPORTER_OTLP_TIMEOUT": "2",
        }
        (directory / "postrider").symlink_to(Path(os.environ["TEST_BINARY"]).resolve())
        (directory / "examples").symlink_to(ROOT / "examples")

    @contextmanager
    def running(self, name: str, *command: str) -> Iterator[None]:
        with (self.directory / f"{name}.log").open("a") as log:
            process = subprocess.Popen(command, cwd=self.directory, env=self.env, stdout=log, stderr=log)
        try:
            yield
        finally:
            process.kill() if name == "exporter" else process.terminate()
            process.wait()

    def exporting(self, *flags: str) -> Any:
        """Runs the README's command, and kills it at the end."""
        (command,) = re.findall(r"```sh\n(.*)\n```", (ROOT / "examples/traces/README.md").read_text())
        return self.running("exporter", *shlex.split(command), *flags)

    def log(self, name: str) -> str:
        return (self.directory / f"{name}.log").read_text()

    def cli(self, *args: str, trace: str = "") -> str:
        env = {**self.env, "TRACEPARENT": trace}
        return subprocess.check_output(["postrider", *args], cwd=self.directory, env=env, text=True)

    def send(self, agent: str, run: str, kind: str, data: object, trace: str = "") -> None:
        self.cli("send", agent, run, "--db", "shop.db", "--type", kind, "--data", json.dumps(data), trace=trace)

    def order(self, run: str, cents: int, trace: str) -> None:
        self.send("order", run, "start", cents, trace)
        self.send("order", run, "address", None)

    def feed(self) -> list[dict[str, Any]]:
        return [json.loads(line) for line in self.cli("fold", "events", "--after", "", "-o", "jsonl").splitlines()]

    def event(self, run: str, kind: str) -> dict[str, Any]:
        return eventually(
            f"{kind} of {run}", lambda: next((c for c in self.feed() if (c["run"], c.get("type")) == (run, kind)), None)
        )

    def cursor(self) -> str:
        with closing(sqlite3.connect(self.directory / "traces.db")) as db:
            return str(db.execute("SELECT cursor FROM position").fetchone()[0])

    def await_export(self) -> None:
        eventually("the exporter has started", (self.directory / "traces.db").exists)
        eventually("the exporter has read a page", lambda: "changes" in self.log("exporter"))
        eventually("the exporter has caught up", lambda: self.cursor() == self.feed()[-1]["cursor"])


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with socket.create_server(("127.0.0.1", 0)) as free:
        broker = f"127.0.0.1:{free.getsockname()[1]}"

    with Service() as service, ExitStack() as stack:
        thread = threading.Thread(target=service.serve_forever)
        thread.start()
        stack.callback(thread.join)
        stack.callback(service.shutdown)
        fleet = Fleet(tmp_path_factory.mktemp("fleet"), service)

        tools = [f"--tool={name}={service.url}/{name}" for name in ("reserve", "charge", "refund")]
        for node, command in {
            "hq": ["dev", "--mqtt", broker, "--approve", "refund"],
            "shop": ["serve", "--db", "shop.db", "--broker", f"tcp://{broker}"],
        }.items():
            app = f"python3 {shlex.quote(str(ROOT / 'testdata/traces/shop.py'))} {node}"
            flags = ["--node", node, "--listen", "127.0.0.1:0", "--app", app, *tools]
            stack.enter_context(fleet.running(node, "postrider", *command, *flags, "--log-format", "json"))
            eventually(f"{node} has subscribed", lambda: "subscribed to inputs" in fleet.log(node))  # noqa: B023
        yield fleet


def tree(spans: list[Span], parent: str = CALLER, depth: int = 0) -> list[str]:
    """Lists the spans below a parent by their start."""
    children = sorted((span for span in spans if span.parent == parent), key=lambda span: span.start)
    return [line for span in children for line in ["  " * depth + span.label, *tree(spans, span.id, depth + 1)]]


ORDER = [
    "shop run order: ok",
    "  shop call reserve: ok",
    "  hq run billing: ok",
    "    hq call charge: ok",
    "    hq call note: ok",
]


def test_an_order_across_two_nodes_is_one_trace(fleet: Fleet) -> None:
    traces = {"first": new_trace(), "untraced": "", "unsampled": new_trace("00"), "second": new_trace()}
    before = time.time_ns()
    with fleet.exporting():
        for run, trace in traces.items():
            fleet.order(run, 100, trace)
        for run, trace in traces.items():
            fleet.event(run, "postrider.run.done")
            assert fleet.event(run, "workflow.done")["data"] == (trace or None)
            assert (
                fleet.service.headers[f"reserve {run}"]
                == fleet.service.headers[f"charge bill-{run}"]
                == (trace or None)
            )
        fleet.await_export()

    assert {span.trace for span in fleet.service.spans} == {traces["first"][3:35], traces["second"][3:35]}
    for run in "first", "second":
        spans = fleet.service.trace(traces[run], 5)
        assert tree(spans) == ORDER

        by_id = {span.id: span for span in spans}
        for span in spans:
            parent = by_id.get(span.parent, Span("", "", "", "", before, time.time_ns()))
            assert parent.start <= span.start <= span.end <= parent.end
        assert all(span.end - span.start > (TOOL_SECONDS - 0.002) * 1e9 for span in spans if "note" not in span.label)


def test_declined_and_denied_calls_are_errors_even_across_a_kill(fleet: Fleet) -> None:
    declined, denied = new_trace(), new_trace()
    with fleet.exporting():
        fleet.order("declined", 0, declined)
        fleet.order("denied", -1, denied)
        call = fleet.event("bill-denied", "postrider.call.awaiting_approval")["subject"]
        fleet.event("declined", "postrider.run.failed")
        fleet.service.trace(denied, 1)
        fleet.await_export()

    fleet.cli("calls", "reject", call, "--reason", "no")
    with fleet.exporting():
        for trace, call in (declined, "charge: error!"), (denied, "refund: rejected!"):
            assert tree(fleet.service.trace(trace, 4)) == [
                "shop run order: failed!",
                "  shop call reserve: ok",
                "  hq run billing: failed!",
                f"    hq call {call}",
            ]
        fleet.await_export()


def test_the_cursor_waits_for_the_collector(fleet: Fleet) -> None:
    trace = new_trace()
    fleet.order("outage", 100, trace)
    fleet.event("outage", "postrider.run.done")

    fleet.service.is_down = True
    with fleet.exporting():
        eventually("the export has failed", lambda: "will retry" in fleet.log("exporter"))
    assert fleet.service.refused
    assert fleet.cursor() not in [change["cursor"] for change in fleet.feed() if change["run"] == "outage"]

    fleet.service.is_down = False
    with fleet.exporting():
        assert tree(fleet.service.trace(trace, 5)) == ORDER
        fleet.await_export()


def test_a_run_that_never_ends_has_a_span_in_each_trace(fleet: Fleet) -> None:
    traces = {"desk-1": new_trace(), "desk-2": new_trace()}
    for name, trace in traces.items():
        fleet.send("desk", "desk", "bill", name, trace)
        fleet.event(name, "postrider.run.done")

    with fleet.exporting("--max-wait", "0"):
        for trace in traces.values():
            assert tree(fleet.service.trace(trace, 4)) == ["shop run desk: unfinished", *ORDER[2:]]
        fleet.await_export()


def test_a_slow_run_continues_and_a_rewind_is_marked(fleet: Fleet) -> None:
    trace = new_trace()
    with fleet.exporting("--max-wait", "0"):
        fleet.send("order", "slow", "start", 100, trace)
        fleet.service.trace(trace, 1)
        fleet.await_export()

    with fleet.exporting():
        fleet.send("order", "slow", "address", None)
        spans = fleet.service.trace(trace, 6)
        assert tree(spans) == ["shop run order: unfinished", "  shop run order: ok", *ORDER[1:]]

        fleet.cli("rewind", "slow", "--to", "1", "--db", "shop.db")
        assert tree(fleet.service.trace(trace, 7))[-1] == "  shop retraction: ok"
        fleet.await_export()


def test_the_order_of_the_nodes_in_the_feed_does_not_matter(fleet: Fleet) -> None:
    trace = new_trace()
    fleet.order("any-order", 100, trace)
    fleet.send("desk", "other-desk", "bill", "any-bill", trace)
    for run in "any-order", "any-bill":
        fleet.event(run, "postrider.run.done")
    changes = [{**c, "data": json.dumps(c["data"])} for c in fleet.feed() if c.get("traceparent") == trace]

    def export(first: str) -> set[tuple[Any, ...]]:
        spans, exported = Spans(":memory:"), []
        for change in sorted(changes, key=lambda change: change["node"] != first):
            spans.apply(change)
            exported += spans.take_due(0)
        exported += spans.take_due(time.time() + 1)
        return {(s["id"], s["parent"], s["name"], s["start_us"], s["end_us"], s["outcome"]) for s in exported}

    assert len(export("shop")) == 9
    assert export("hq") == export("shop")
