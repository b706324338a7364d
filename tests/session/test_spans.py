"""Statements as OpenTelemetry spans, with the real SDK and a receiver on loopback; and comments that name a trace."""

import http.server
import importlib.util
import logging
import queue
import socket
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import psycopg
import pytest
import trio
from click.testing import CliRunner
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest

import dsdb
from dsdb.cli.start import start_command
from dsdb.env import Address
from dsdb.node.node import Node
from dsdb.node.node_config import NodeConfig
from dsdb.session import spans
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.statements import planning
from dsdb.sql.text.comments import split_trace
from dsdb.timeline import PARTS, Times

TRACE = "5bd66ef5095369c7b0d1f8f4bd33716a"


def comment(parent: int, flags: str = "01") -> str:
    return f"/*route='%2Fcart',traceparent='00-{TRACE}-{parent:016x}-{flags}',tracestate='shop%3D{parent}'*/"


@contextmanager
def receiver(bodies: list[bytes], status_of: Callable[[bytes], int | None] = lambda _: 200) -> Iterator[str]:
    """status_of: None closes the connection without an answer."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers["Content-Length"]))
            bodies.extend([body] if self.path == "/v1/traces" else [])
            if (status := status_of(body)) is not None:
                self.send_response(status)
                self.end_headers()

        def log_message(self, *_: object) -> None:
            pass

    with http.server.HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


@pytest.fixture(autouse=True)
def without_proxies(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("no_proxy", "127.0.0.1")


def test_spans_continue_the_trace_and_have_no_values(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(spans, "CLOSE_S", 120)
    literals = r"'secret', E'secret\'', $$secret$$, U&'secret', 987654, 9.87654e3, 0x987654, 987_654, X'987654', true /* secret */"
    failing = ("SELECT 'secret'::int", "SELECT secret secret secret", "SELECT 'secret", "DO $$ BEGIN RAISE 'secret'; END $$")

    def application(port: int) -> None:
        with psycopg.connect(host="127.0.0.1", port=port, user="root", dbname="defaultdb", autocommit=True) as connection:
            connection.execute("CREATE TABLE t (id int PRIMARY KEY, v text)")
            connection.execute(f"INSERT INTO t VALUES (%s, %s) {comment(1).replace('%', '%%')}", (987654, "secret"))
            connection.execute(f"{comment(2)} SELECT {literals}")
            connection.execute(f"SELECT 'not sampled' {comment(3, '00')}")
            for parent, text in enumerate(failing, 4):
                with pytest.raises(psycopg.Error):
                    connection.execute(f"{comment(parent)} {text}")
            for parent, text in enumerate(("SELEC %s", 'SELECT "secret", %s'), 10):
                with pytest.raises(psycopg.Error):
                    connection.execute(f"{text} {comment(parent).replace('%', '%%')}", (1,))
            connection.execute("SET app.tenant = secret")
            connection.execute("VALUES (1) /*traceparent='00-nonsense'*/")
        with dsdb.connect(f"dsdb://127.0.0.1:{port}", autocommit=True) as own:
            own.execute(f"DELETE FROM t WHERE v = $1 {comment(9)};", ("secret",))

    async def main(url: str) -> None:
        node = Node(NodeConfig(listen=Address("127.0.0.1", 0), otlp_endpoint=spans.checked_endpoint(url)))
        async with trio.open_nursery() as nursery:
            await nursery.start(node.run)
            await trio.to_thread.run_sync(application, node.address.port)
            node.stop()

    with receiver(bodies := []) as url:
        trio.run(main, url)
    requests = [ExportTraceServiceRequest.FromString(body) for body in bodies]
    found = [span for request in requests for resource in request.resource_spans for scope in resource.scope_spans for span in scope.spans]
    assert b"secret" not in b"".join(bodies)
    children = {int.from_bytes(span.parent_span_id): span for span in found if span.trace_id.hex() == TRACE}
    assert sorted(children) == [1, 2, 4, 5, 6, 7, 9, 10, 11]
    assert {"CREATE", "VALUES"} <= {span.name for span in found if not span.parent_span_id}
    facts = {at: {each.key: getattr(each.value, each.value.WhichOneof("value")) for each in children[at].attributes} for at in children}
    assert (children[1].name, children[1].trace_state) == ("INSERT", "shop=1")
    assert facts[1]["db.query.text"] == "INSERT INTO t VALUES ($1, $2)"
    assert set(facts[2]["db.query.text"]) <= set("SELECT ?,…")
    whole_ms = (children[1].end_time_unix_nano - children[1].start_time_unix_nano) / 1e6
    assert sum(facts[1][f"dsdb.{part}_ms"] for part in PARTS) == pytest.approx(whole_ms, abs=0.001)
    assert min(facts[1]["dsdb.planning_ms"], facts[1]["dsdb.commit_ms"]) > 0
    assert (children[4].status.message, facts[4]["error.type"]) == ("invalid_text_representation", "22P02")


def test_a_receiver_that_never_answers_holds_up_nothing(monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture) -> None:
    monkeypatch.setattr(spans, "QUEUED_MAX", spans.BATCH_MAX)
    monkeypatch.setattr(spans, "CLOSE_S", 0.01)
    monkeypatch.setenv("OTEL_EXPORTER_OTLP_TIMEOUT", "1")
    with socket.create_server(("127.0.0.1", 0)) as silent:
        exported, state = spans.Spans(f"http://127.0.0.1:{silent.getsockname()[1]}/v1/traces", 1), SessionState(database="d")
        for _ in range(5 * spans.BATCH_MAX):
            exported.record(state, split_trace("SELECT 1"), Times(), None)
        trio.run(exported.close)
        # The SDK's thread would go on in later tests, and its random backoff makes Hypothesis fail.
        for thread in [each for each in threading.enumerate() if each.name.startswith("Otel")]:
            thread.join(60)
            assert not thread.is_alive()
    assert len([record for record in caplog.records if "spans may be lost" in record.getMessage()]) == 1


def names_in(body: bytes) -> list[str]:
    resources = ExportTraceServiceRequest.FromString(body).resource_spans
    return [span.name for resource in resources for scope in resource.scope_spans for span in scope.spans]


@pytest.mark.parametrize("failure", [None, 503, 404, "refusal"])
def test_spans_outlive_an_outage_and_a_refused_request(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture, failure: int | str | None
) -> None:
    for name, value in {"RETRY_S": 0.001, "COMPLAINT_S": 0, "CLOSE_S": 120, "BATCH_MAX": 100, "DELAY_MS": 120_000}.items():
        monkeypatch.setattr(spans, name, value)
    monkeypatch.setenv("OTEL_EXPORTER_OTLP_TIMEOUT", "0.75")  # less than the SDK's first pause, so it gives up without one
    bodies, accepted = list[bytes](), queue.Queue[list[str]]()

    def status_of(body: bytes) -> int | None:
        if not isinstance(failure, str) and len(bodies) <= 12:
            return failure
        if failure == "refusal" and "SELECT" in names_in(body):
            return 413
        accepted.put(names_in(body))
        return 200

    with receiver(bodies, status_of) as url:
        exported, state, names = spans.Spans(spans.checked_endpoint(url), 1), SessionState(database="d"), list[str]()
        try:
            for text in ["SELECT 1"] * 100 + ["VALUES (1)"] * 100:
                exported.record(state, split_trace(text), Times(), None)
            while "VALUES" not in names:
                names += accepted.get(timeout=60)
        finally:
            trio.run(exported.close)
    assert names.count("SELECT") == 0 if failure == "refusal" else names.count("SELECT") >= 100
    assert len([record for record in caplog.records if record.name == "dsdb.session"]) == 1
    assert not logging.getLogger("opentelemetry").propagate


def test_a_wrong_endpoint_and_a_missing_extra_are_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    assert "needs the URL of a receiver" in CliRunner().invoke(start_command, ["--memory", "--otlp-endpoint", "127.0.0.1:1"]).output
    monkeypatch.setattr(importlib.util, "find_spec", lambda _: None)
    with pytest.raises(ValueError, match=r"pip install 'dsdb\[opentelemetry\]'"):
        spans.checked_endpoint("http://127.0.0.1:1")


def test_comments_about_traces_defeat_no_cache(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    parsed, parse = [], planning.parse_text
    monkeypatch.setattr(planning, "parse_text", lambda text: parsed.append(text) or parse(text))
    with dsdb.connect(tmp_path, autocommit=True) as connection:
        for parent in range(1, 6):
            assert connection.execute(f"SELECT $1::int AS traced {comment(parent)}", (parent,)).fetchall() == [(parent,)]
            assert connection.execute(f"{comment(parent)} SELECT {parent} AS traced").fetchall() == [(parent,)]
        assert len([text for text in parsed if "traced" in text]) == 2
        assert connection.execute("SELECT calls FROM pg_stat_statements WHERE query LIKE '%AS traced'").fetchall() == [(5,), (5,)]
        assert connection.execute(f"SELECT $x${comment(1)}$x$").fetchall() == [(comment(1),)]
        with pytest.raises(dsdb.Error) as caught:
            connection.execute(text := f"{comment(1)} SELECT 1 + FROM")
        assert caught.value.position == text.index("FROM") + 1
