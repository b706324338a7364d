"""The ASGI application of the HTTP port.

    GET  /health, /metrics      for probes and Prometheus; need no log-in
    GET  /health/ready          the same as /health; /health/live fails only if a restart would help
    GET  /                      the console for browsers, the content of /health for others
    GET  /console/FILE          its files; also alerts.yml for Prometheus, and grafana.json, a dashboard
    POST /console/sql           runs a text (`access` says who may), also for the console's own pages
    POST /console/log-in        gives a token for a password, also as a cookie; an empty user logs out

Invariants:
- /health and /metrics answer while the node's event loop hangs: only POST uses it.
"""

import gzip
import json
from collections.abc import Awaitable, Callable, Collection, Mapping
from functools import partial
from http import HTTPStatus
from importlib import resources
from typing import Any, Protocol

import msgspec
import trio
from prometheus_client import CollectorRegistry, generate_latest
from prometheus_client.exposition import CONTENT_TYPE_LATEST
from prometheus_client.registry import Collector

from dsdb.node.http.access import JSON, Refusal, check_request, client_of, cookie_of
from dsdb.session.console import ConsoleAnswer, ConsoleError, ConsoleRequest
from dsdb.session.web_client import WebClient
from dsdb.tls.identity import Identity

BODY_BYTES_MAX = 4 << 20
BODY_S = 10.0
"""Time limit for a request's body."""
ROWS_MAX = 50_000
"""Maximum of `ConsoleRequest.rows_max`."""
GZIP_BYTES = 16 << 10
"""Answers from this size on are compressed, if the browser allows it."""
_PAGE = "index.html"
_TYPES = {"html": "text/html", "css": "text/css", "js": "text/javascript", "svg": "image/svg+xml", "json": JSON, "yml": "text/plain"}
_SECURITY = (
    (b"content-security-policy", b"default-src 'self'; img-src 'self' data:; frame-ancestors 'none'; base-uri 'none'; form-action 'none'"),
    (b"x-content-type-options", b"nosniff"),
    (b"referrer-policy", b"no-referrer"),
    (b"cache-control", b"no-cache"),
)

Scope = Mapping[str, Any]
Receive = Callable[[], Awaitable[Mapping[str, Any]]]
Send = Callable[[Mapping[str, Any]], Awaitable[None]]


class StatementRunner(Protocol):
    """Runs texts on the node."""

    async def run(self, request: ConsoleRequest, client: WebClient) -> ConsoleAnswer:
        """Run a text.  *Cancellation* stops it."""

    async def log_in(self, client: WebClient) -> str | ConsoleAnswer:
        """Return a token for a client with a password, or why it gets none."""


class LogInRequest(msgspec.Struct, frozen=True):
    """A user and the password, both empty to log out."""

    user: str
    password: str


class HttpApplication:
    """Answers all requests.

    host_names: names of the node, by which browsers may reach it; origins: of proxies in front of it; runner: None while no node
    runs behind the port.
    """

    def __init__(
        self,
        health: Callable[[], tuple[bool, dict[str, Any]]],
        metrics: Collector,
        *,
        liveness: Callable[[], str | None] = lambda: None,
        runner: StatementRunner | None = None,
        host_names: Collection[str] = (),
        origins: Collection[str] = (),
    ) -> None:
        self._health = health
        self._liveness = liveness
        self._registry = CollectorRegistry()
        self._registry.register(metrics)
        self._runner = runner
        self._origins = origins
        self._host_names = {name.lower() for name in host_names}
        pages = resources.files("dsdb.node.http") / "pages"
        self._files = {file.name: file.read_bytes() for file in pages.iterdir() if file.name.rpartition(".")[2] in _TYPES}

    async def __call__(self, identity: Identity | None, scope: Scope, receive: Receive, send: Send) -> None:
        """Answer a request.  identity: the holder of the client's certificate; None on a node without certificates."""
        if scope["type"] != "http":
            return
        headers = {name.decode("latin-1").lower(): value.decode("latin-1") for name, value in scope["headers"]}
        answer = partial(_answer, scope, headers, send)
        path, method = scope["path"], scope["method"]
        host = str((scope.get("client") or ("",))[0])
        if method == "POST" and path in ("/console/sql", "/console/log-in"):
            refusal = check_request(headers, is_encrypted=identity is not None, names=self._host_names, origins=self._origins)
            client = client_of(identity, headers, host)
            if self._runner is None:
                await answer(HTTPStatus.SERVICE_UNAVAILABLE, JSON, _encoded_error(self._health()[1]["reason"]))
            elif refusal is not None:
                await answer(refusal.status, JSON, _encoded_error(refusal.message, refusal.hint))
            elif path == "/console/log-in":
                await self._log_in(host, receive, answer)
            elif isinstance(client, Refusal):
                await answer(client.status, JSON, _encoded_error(client.message, client.hint))
            else:
                await self._run(client, receive, answer)
        elif method not in ("GET", "HEAD"):
            await answer(HTTPStatus.METHOD_NOT_ALLOWED, "text/plain", b"This needs GET.\n")
        elif path == "/metrics":
            await answer(HTTPStatus.OK, CONTENT_TYPE_LATEST, await trio.to_thread.run_sync(generate_latest, self._registry))
        elif path == "/" and "text/html" in headers.get("accept", "") and self._runner is not None:
            await answer(HTTPStatus.OK, _TYPES["html"], self._files[_PAGE])
        elif path in ("/", "/health", "/health/ready", "/health/live"):
            is_healthy, body = await trio.to_thread.run_sync(self._live if path == "/health/live" else self._health)
            status = HTTPStatus.OK if is_healthy else HTTPStatus.SERVICE_UNAVAILABLE
            await answer(status, JSON, json.dumps(body, indent=2).encode() + b"\n")
        elif path.startswith("/console/") and (name := path.removeprefix("/console/")) in self._files:
            await answer(HTTPStatus.OK, _TYPES[name.rpartition(".")[2]], self._files[name])
        else:
            await answer(HTTPStatus.NOT_FOUND, "text/plain", b"There is /health and /metrics, and the console for browsers at / itself.\n")

    def _live(self) -> tuple[bool, dict[str, Any]]:
        problem = self._liveness()
        return problem is None, {"status": "ok" if problem is None else "unavailable", "reason": problem}

    async def _log_in(self, host: str, receive: Receive, answer: "_Answer") -> None:
        request = await _read_request(receive, answer, LogInRequest)
        if request is None:
            return
        assert self._runner is not None
        client = WebClient(user=request.user, password=request.password, host=host)
        token = await self._runner.log_in(client) if request.user else ""
        if isinstance(token, str):
            await answer(HTTPStatus.OK, JSON, msgspec.json.encode({"token": token}), cookie=cookie_of(token))
        else:
            await answer(HTTPStatus.UNAUTHORIZED, JSON, msgspec.json.encode(token))

    async def _run(self, client: WebClient, receive: Receive, answer: "_Answer") -> None:
        request = await _read_request(receive, answer, ConsoleRequest)
        if request is None:
            return
        request = msgspec.structs.replace(request, rows_max=min(max(request.rows_max, 0), ROWS_MAX))
        found = await self._run_while_connected(request, client, receive)
        if found is not None:
            is_refused = found.error is not None and found.error.sqlstate.startswith("28") and not found.results
            await answer(
                HTTPStatus.UNAUTHORIZED if is_refused else HTTPStatus.OK, JSON, await trio.to_thread.run_sync(msgspec.json.encode, found)
            )

    async def _run_while_connected(self, request: ConsoleRequest, client: WebClient, receive: Receive) -> ConsoleAnswer | None:
        """Run a text; None if the browser has gone, which stops the text."""
        found: ConsoleAnswer | None = None
        async with trio.open_nursery() as nursery:

            async def watch() -> None:
                while (await receive())["type"] != "http.disconnect":
                    pass
                nursery.cancel_scope.cancel()

            nursery.start_soon(watch)
            assert self._runner is not None
            found = await self._runner.run(request, client)
            nursery.cancel_scope.cancel()
        return found


class _Answer(Protocol):
    async def __call__(self, status: HTTPStatus, kind: str, body: bytes, *, cookie: str = "") -> None: ...


async def _answer(
    scope: Scope, headers: Mapping[str, str], send: Send, status: HTTPStatus, kind: str, body: bytes, *, cookie: str = ""
) -> None:
    own = [(b"content-type", (kind if "charset" in kind or kind == JSON else f"{kind}; charset=utf-8").encode()), *_SECURITY]
    if len(body) >= GZIP_BYTES and "gzip" in headers.get("accept-encoding", ""):
        body = await trio.to_thread.run_sync(partial(gzip.compress, body, 1))
        own.append((b"content-encoding", b"gzip"))
    if cookie:
        own.append((b"set-cookie", cookie.encode()))
    own.append((b"content-length", str(len(body)).encode()))
    await send({"type": "http.response.start", "status": int(status), "headers": own})
    await send({"type": "http.response.body", "body": b"" if scope["method"] == "HEAD" else body})


def _encoded_error(message: str, hint: str = "") -> bytes:
    return msgspec.json.encode(ConsoleAnswer(results=[], error=ConsoleError(message=message, hint=hint or None)))


async def _read_request[T](receive: Receive, answer: _Answer, kind: type[T]) -> T | None:
    """Return the request in a body.  If it cannot be read, answer that, and return None."""
    body = await _read_body(receive)
    if body is None:
        await answer(HTTPStatus.REQUEST_ENTITY_TOO_LARGE, JSON, _encoded_error(f"a request has at most {BODY_BYTES_MAX} bytes"))
        return None
    try:
        return msgspec.json.decode(body, type=kind)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        await answer(HTTPStatus.BAD_REQUEST, JSON, _encoded_error(f"the request cannot be read: {error}"))
        return None


async def _read_body(receive: Receive) -> bytes | None:
    """Return the body of a request; None if it is too large, or does not arrive in time."""
    body = b""
    with trio.move_on_after(BODY_S):
        while True:
            message = await receive()
            body += bytes(message.get("body", b""))
            if len(body) > BODY_BYTES_MAX:
                return None
            if not message.get("more_body", False):
                return body
    return None
