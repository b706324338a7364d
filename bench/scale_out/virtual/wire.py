"""A client of a virtual node.  It sends the same messages of PostgreSQL's protocol as libpq, and takes no node's time."""

import struct
from collections.abc import Callable
from functools import partial

from bench.scale_out.load import Rows, StatementError
from bench.scale_out.virtual import meter
from bench.scale_out.virtual.machine import Machine, Socket


def _message(kind: bytes, body: bytes = b"") -> bytes:
    return kind + struct.pack("!i", len(body) + 4) + body


_START = _message(b"", struct.pack("!hh", 3, 0) + b"user\0root\0database\0defaultdb\0\0")
_DESCRIBE_EXECUTE_SYNC = _message(b"D", b"P\0") + _message(b"E", bytes(5)) + _message(b"S")


def _row(body: bytes) -> list[str]:
    values, at = [], 2
    while at < len(body):
        end = at + 4 + max(struct.unpack_from("!i", body, at)[0], 0)
        values.append(body[at + 4 : end].decode())
        at = end
    return values


class VirtualConnection:
    """Implements `clients.Connection`."""

    def __init__(self, machine: Machine, on_answer: Callable[["VirtualConnection"], None]) -> None:
        self.socket = Socket(machine, meter.LINK_S, is_of_client=True)
        """The node's end."""
        self.socket.deliver = self._arrive
        self._events, self._on_answer = machine.events, on_answer
        self._received = b""
        self._rows: list[list[str]] = []
        self._error: StatementError | None = None
        self._held: list[bytes] | None = None
        """The messages that wait for the end of the handshake; None afterwards."""
        self._send(_START)
        self._held = []

    def query(self, text: bytes) -> None:
        self._send(_message(b"Q", text + b"\0"))

    def prepare(self, name: bytes, text: bytes) -> None:
        self._send(_message(b"P", b"%s\0%s\0\0\0" % (name, text)) + _message(b"S"))

    def execute(self, name: bytes, values: list[bytes]) -> None:
        parameters = struct.pack("!hh", 0, len(values)) + b"".join([struct.pack("!i", len(value)) + value for value in values])
        self._send(_message(b"B", b"\0%s\0%s\0\1\0\0" % (name, parameters)) + _DESCRIBE_EXECUTE_SYNC)

    def receive(self) -> Rows | StatementError:
        answer, self._rows, self._error = self._error or self._rows, [], None
        return answer

    def close(self) -> None:
        self._send(_message(b"X"))
        self._send(b"")

    def _send(self, data: bytes) -> None:
        if self._held is None:
            self._events.at(self._events.now + meter.CLIENT_S + meter.LINK_S, partial(self.socket.arrive, data))
        else:
            self._held.append(data)

    def _arrive(self, data: bytes) -> None:
        data, at = self._received + data, 0
        while at + 5 <= len(data) and (end := at + 1 + struct.unpack_from("!i", data, at + 1)[0]) <= len(data):
            self._handle(data[at : at + 1], data[at + 5 : end])
            at = end
        self._received = data[at:]

    def _handle(self, kind: bytes, body: bytes) -> None:
        if kind == b"D":
            self._rows.append(_row(body))
        elif kind == b"E":
            fields = {field[:1]: field[1:] for field in body.decode().split("\0")}
            self._error = StatementError(fields["C"], fields["M"])
            if fields["S"] == "FATAL":
                raise self._error
        elif kind == b"Z" and self._held is None:
            self._on_answer(self)
        elif kind == b"Z":
            held, self._held = self._held, None
            for data in held:
                self._send(data)
