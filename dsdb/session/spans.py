"""Exports statements as OpenTelemetry spans, which continue the trace that a comment names (`dsdb.sql.text.comments`).

    a statement ends ─▶ span, with its times ─▶ the SDK's queue ─▶ the SDK's thread ── OTLP over HTTP ──▶ the operator's receiver

Invariants:
- A span has no value of a parameter or literal: only the form of its statement, and of an error only its code.
- The event loop never waits for the receiver.  If the queue is full, the oldest spans are dropped.
- The queue outlives an outage of any length, for which the log has one line.
- Without an endpoint nothing of this runs, and OpenTelemetry is not imported.  Of the SDK's global state only its logger changes.
"""

import importlib.util
import logging
import math
import re
import threading
import time
from collections.abc import Sequence
from typing import Any
from urllib.parse import urlsplit

import trio

from dsdb import __version__
from dsdb.session.statement_statistics import form_of
from dsdb.sql.condition_names import CONDITION_NAMES
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.text.comments import TracedText
from dsdb.timeline import Times

log = logging.getLogger("dsdb.session")

QUEUED_MAX = 2_048
"""Spans that wait for the receiver, some megabytes."""
BATCH_MAX = 128
"""Spans of one request.  Encoding them takes the interpreter for some milliseconds."""
DELAY_MS = 1_000
"""Longest time that a span waits for others."""
RETRY_S = 1.0
"""Pause after the SDK has given up a request."""
CLOSE_S = 1.0
"""Time that a stopping node gives the last spans."""
COMPLAINT_S = 60.0
"""Least time between two entries in the log about the export."""
_MODULES = ("opentelemetry.sdk.trace", "opentelemetry.exporter.otlp.proto.http")
_BOOLEANS = re.compile(r"""("[^"]*")|(?<![\w$])(?:true|false)\b""", re.IGNORECASE)
"""A form keeps these literals.  Quoted names are matched to be skipped."""
_SET_VALUE = re.compile(r"\A((?:ALTER\b.*?\b)?SET\b.*?(?:=|\bTO\b)).*", re.IGNORECASE)
"""The value of a setting needs no quotes."""
_MISQUOTED = ("42601", "42703")
"""After a syntax error or an unknown column, any word may be a value without its quotes."""


def checked_endpoint(url: str) -> str:
    """Return the URL to which spans go: a bare address gets OTLP's path.  Raises ValueError, also if the extra is missing."""
    parts = urlsplit(url)
    if parts.scheme not in ("http", "https") or not parts.hostname or parts.port == 0:
        raise ValueError("--otlp-endpoint needs the URL of a receiver of OTLP over HTTP, such as http://127.0.0.1:4318")
    try:
        is_installed = all(map(importlib.util.find_spec, _MODULES))
    except ImportError:
        is_installed = False
    if not is_installed:
        raise ValueError("--otlp-endpoint needs OpenTelemetry: pip install 'dsdb[opentelemetry]'")
    return url if parts.path.strip("/") else parts._replace(path="/v1/traces").geturl()


class _Complaints(logging.Handler):
    """Passes the first of the SDK's warnings in an outage on to the node's log.  The SDK repeats them for each try."""

    _told_at = -math.inf
    has_told = False
    """Whether the log has a line since the last successful request."""

    def emit(self, record: logging.LogRecord) -> None:
        if record.levelno >= logging.WARNING and not self.has_told and time.monotonic() - self._told_at >= COMPLAINT_S:
            self._told_at, self.has_told = time.monotonic(), True
            log.warning("spans may be lost, because only the newest %d wait for the receiver: %s", QUEUED_MAX, record.getMessage())


class _RetryingExporter:
    """Holds the SDK's thread while the receiver is down, so that the queue keeps its spans.  The SDK gives up after some seconds."""

    def __init__(self, exporter: Any, complaints: _Complaints) -> None:
        self._exporter, self._complaints = exporter, complaints
        self.closing = threading.Event()
        """Once it is set, a request gets one more try at most."""

    def export(self, spans: Sequence[object]) -> Any:
        from opentelemetry.sdk.trace.export import SpanExportResult

        is_up = False
        while (result := self._exporter.export(spans)) is not SpanExportResult.SUCCESS:
            if is_up or self.closing.is_set():
                return result
            self.closing.wait(RETRY_S)
            # The SDK does not say why it failed.  An empty request tells an outage from a refusal, which would block the queue forever.
            is_up = self._exporter.export([]) is SpanExportResult.SUCCESS
        self._complaints.has_told = False
        return result

    def shutdown(self) -> None:
        self._exporter.shutdown()


class Spans:
    """Exports the statements of one node.  endpoint: from `checked_endpoint`."""

    def __init__(self, endpoint: str, node_id: int) -> None:
        from opentelemetry.context import Context
        from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
        from opentelemetry.sdk.resources import OTELResourceDetector, Resource
        from opentelemetry.sdk.trace import TracerProvider
        from opentelemetry.sdk.trace.export import BatchSpanProcessor
        from opentelemetry.trace import SpanKind, StatusCode
        from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

        self._complaints = _Complaints()
        logging.getLogger("opentelemetry").addHandler(self._complaints)
        logging.getLogger("opentelemetry").propagate = False
        own = Resource.create({"service.name": "dsdb", "service.version": __version__, "dsdb.node_id": node_id})
        # OTEL_SERVICE_NAME and OTEL_RESOURCE_ATTRIBUTES have the last word.
        self._provider = TracerProvider(resource=own.merge(OTELResourceDetector().detect()), shutdown_on_exit=False)
        self._exporter = _RetryingExporter(OTLPSpanExporter(endpoint), self._complaints)
        self._provider.add_span_processor(BatchSpanProcessor(self._exporter, QUEUED_MAX, DELAY_MS, BATCH_MAX))
        self._tracer = self._provider.get_tracer("dsdb", __version__)
        self._propagator, self._no_parent = TraceContextTextMapPropagator(), Context()
        self._server, self._error = SpanKind.SERVER, StatusCode.ERROR

    def record(self, state: SessionState, traced: TracedText, times: Times, sqlstate: str | None) -> None:
        """Queue the span of a statement that ends now, if the sampler wants it.  sqlstate: of its error."""
        parts, ended_ns = times.parts(), time.time_ns()
        form = "" if sqlstate in _MISQUOTED else _BOOLEANS.sub(lambda found: found[1] or "?", form_of(traced.text))
        form = _SET_VALUE.sub(r"\1 ?", form)
        verb = re.match(r"[( ]*([A-Za-z]{1,12})\b", form)
        name = "SQL" if verb is None else verb[1].upper()
        parent = self._propagator.extract(traced.headers(), self._no_parent)
        span = self._tracer.start_span(name, parent, self._server, start_time=ended_ns - int(sum(parts.values()) * 1e9))
        if not span.is_recording():
            return
        span.set_attributes({"db.system.name": "dsdb", "db.namespace": state.database, "db.operation.name": name, "db.query.text": form})
        span.set_attributes({"dsdb.user": state.login_user, "dsdb.pid": state.pid, "dsdb.round_trips": times.round_trips})
        span.set_attributes({f"dsdb.{part}_ms": seconds * 1000 for part, seconds in parts.items()})
        if pids := [blocker.pid for blocker, _ in times.blockers if blocker.pid is not None]:
            span.set_attribute("dsdb.blocker_pids", pids)
        if sqlstate is not None:
            span.set_attributes({"db.response.status_code": sqlstate, "error.type": sqlstate})
            span.set_status(self._error, CONDITION_NAMES.get(sqlstate, sqlstate))
        span.end(ended_ns)

    async def close(self) -> None:
        """Send the queued spans, for CLOSE_S at most."""
        self._exporter.closing.set()
        with trio.move_on_after(CLOSE_S, shield=True) as waiting:
            await trio.to_thread.run_sync(self._provider.shutdown, abandon_on_cancel=True)
        if waiting.cancelled_caught:
            self._exporter.shutdown()  # the SDK would keep trying for half a minute
            self._complaints.setLevel(logging.CRITICAL)
        else:
            # An abandoned thread still needs the handler, because it complains of each request that is left.
            logging.getLogger("opentelemetry").removeHandler(self._complaints)
