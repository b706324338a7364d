"""Hundreds of clients of PostgreSQL's protocol in one thread, which time out and retry at once.

They share the cores with the servers, so they use bare sockets, and read no more of an answer than its end and its SQLSTATE.
A request takes a free connection, or is dropped if there is none.  It keeps the connection for up to ATTEMPTS_MAX attempts.
"""

import heapq
import itertools
import math
import random
import re
import selectors
import socket
import struct
import time
from collections import deque
from collections.abc import Callable, Generator, Sequence
from contextlib import suppress
from typing import NamedTuple, TypeAlias
from urllib.parse import urlsplit

COMMITTED, TIMED_OUT, CLOSED = "committed", "timed out", "closed"
ATTEMPTS_MAX, CONNECTS_PER_S = 3, 300
WAYS = ("reconnect", "cancel", "statement_timeout", "never")
"""How a client gives up."""
_KEPT_BYTES = 4096
_READY, _KEY = b"Z\0\0\0\5", b"K\0\0\0\x0c"
_ERROR = re.compile(rb"\0V(ERROR|FATAL)\0C(\w{5})\0")

Steps: TypeAlias = Generator[None, None, str]
"""Yields to wait for its socket, and returns an outcome."""


class Attempt(NamedTuple):
    """One try of a request.  outcome: a constant of this module, or a SQLSTATE."""

    began: float
    ended: float
    outcome: str
    is_first: bool


class _Connection:
    def __init__(self, url: str, settings: str, selector: selectors.BaseSelector) -> None:
        parts = urlsplit(url)
        self._address, self._selector = (parts.hostname, parts.port), selector
        fields = f"user\0{parts.username}\0database\0{parts.path[1:]}\0{settings}\0".encode()
        self._startup = struct.pack("!ii", len(fields) + 8, 3 << 16) + fields
        self._socket: socket.socket | None = None
        self._answer = self.key = b""
        self.steps: Steps | None = None
        self.began, self.attempts = 0.0, 0
        self.slowest_s = 0.0
        """The longest wait for an answer."""

    def attempt(self, statements: Sequence[str]) -> Steps:
        if self._socket is None:
            self._socket = socket.socket()
            self._socket.setblocking(False)
            self._socket.connect_ex(self._address)
            self._selector.register(self._socket, selectors.EVENT_WRITE, self)
            yield
            self._selector.modify(self._socket, selectors.EVENT_READ, self)
            if error := (yield from self._ask(self._startup)):
                return error
            self.key = self._answer.partition(_KEY)[2][:8]
        for text in statements:
            if error := (yield from self._ask(_query(text))):
                while self.key and not self._answer.endswith(b"I"):
                    yield from self._ask(_query("ROLLBACK"))
                return error
        return COMMITTED

    def _ask(self, message: bytes) -> Steps:
        assert self._socket is not None
        self._answer, sent_at = b"", time.monotonic()
        try:
            self._socket.send(message)
            while self._answer[-6:-1] != _READY:
                yield
                if not (data := self._socket.recv(65536)):
                    raise ConnectionResetError
                self._answer = self._answer[-_KEPT_BYTES:] + data
        except OSError:
            self.close()
        self.slowest_s = max(self.slowest_s, time.monotonic() - sent_at)
        return found[2].decode() if (found := _ERROR.search(self._answer)) else "" if self._socket else CLOSED

    def cancel(self) -> None:
        with suppress(OSError), socket.socket() as other:
            other.setblocking(False)
            other.connect_ex(self._address)
            other.send(struct.pack("!ii", 16, 80877102) + self.key)

    def close(self) -> None:
        if self._socket is not None:
            self._selector.unregister(self._socket)
            self._socket.close()
            self._socket, self.key = None, b""


def _query(text: str) -> bytes:
    return b"Q" + struct.pack("!i", len(text) + 5) + text.encode() + b"\0"


class Clients:
    """Connections that are spread over some servers."""

    def __init__(self, urls: Sequence[str], count: int, transaction: Callable[[], Sequence[str]], way: str, timeout_s: float) -> None:
        self._selector, self._transaction, self._way, self._timeout_s = selectors.DefaultSelector(), transaction, way, timeout_s
        settings = f"statement_timeout\0{timeout_s * 1000:.0f}\0" if way == "statement_timeout" else ""
        self._all = [_Connection(urls[number % len(urls)], settings, self._selector) for number in range(count)]
        self._free = deque(self._all)
        self._deadlines: list[tuple[float, int, _Connection, Steps]] = []
        self._numbers = itertools.count()
        self._attempts: list[Attempt] = []

    def connect(self) -> None:
        """Open all connections, a few at a time."""
        transaction, self._transaction = self._transaction, lambda: ["SELECT 1"]
        self.offer(CONNECTS_PER_S, len(self._all) / CONNECTS_PER_S)
        self._transaction = transaction
        while len(self._free) < len(self._all):
            self.offer(0, 0.1)

    def offer(self, rate: float, seconds: float) -> list[Attempt]:
        """Make so many requests a second, and return the attempts that end meanwhile.  With an infinite rate no connection rests."""
        self._attempts, until = [], time.monotonic() + seconds
        due = until - seconds if rate else math.inf
        while (now := time.monotonic()) < until:
            while due <= now and self._free:
                self._begin(self._free.popleft())
                due += random.expovariate(rate) if rate < math.inf else 0.0
            due = max(due, now)
            for key, _ in self._selector.select(min(due - now, 0.01) if self._free else 0.01):
                self._continue(key.data)
            while self._deadlines and self._deadlines[0][0] <= now:
                _, _, connection, steps = heapq.heappop(self._deadlines)
                if connection.steps is steps:
                    self._give_up(connection)
        return self._attempts

    def take_slowest_s(self) -> float:
        """Return the time of the slowest statement that has ended since the last call."""
        slowest_s = max(connection.slowest_s for connection in self._all)
        for connection in self._all:
            connection.slowest_s = 0.0
        return slowest_s

    def close(self) -> None:
        """Close all connections."""
        for connection in self._all:
            connection.close()
        self._selector.close()

    def _begin(self, connection: _Connection) -> None:
        connection.steps, connection.began = connection.attempt(self._transaction()), time.monotonic()
        connection.attempts += 1
        if self._way in ("reconnect", "cancel"):
            heapq.heappush(self._deadlines, (connection.began + self._timeout_s, next(self._numbers), connection, connection.steps))
        self._continue(connection)

    def _continue(self, connection: _Connection) -> None:
        if connection.steps is None:
            connection.close()  # the server has ended an idle session
            return
        try:
            next(connection.steps)
        except StopIteration as end:
            self._end(connection, end.value)

    def _give_up(self, connection: _Connection) -> None:
        if self._way == "cancel" and connection.key:
            connection.cancel()
        else:
            connection.close()
            self._end(connection, TIMED_OUT)

    def _end(self, connection: _Connection, outcome: str) -> None:
        self._attempts.append(Attempt(connection.began, time.monotonic(), outcome, connection.attempts == 1))
        if outcome == COMMITTED or connection.attempts == ATTEMPTS_MAX:
            connection.steps, connection.attempts = None, 0
            self._free.append(connection)
        else:
            self._begin(connection)
