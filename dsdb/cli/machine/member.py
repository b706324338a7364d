"""A node's side of its machine: it gets connections from the supervisor instead of a port, and reports its state.

Invariants:
- The process does not outlive the supervisor.
- Each connection of the shared port is reported as closed exactly once, because the supervisor balances by their number.
"""

import ctypes
import errno
import os
import select
import signal
import socket
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from typing import NoReturn

import msgspec
import trio

from dsdb.cli.machine.messages import ALL_DRAINED, SHARED_CONNECTION, Accepts, Closed, Drained, Refuses, Report, Serves
from dsdb.coordinator.view import NodeState
from dsdb.env import Address
from dsdb.env.beats import sleep_to_beat
from dsdb.env.network import TcpStream
from dsdb.node.node import Node
from dsdb.node.node_config import DRAIN_S, NodeConfig

STATE_CHECK_S = 0.5
"""Time between two looks whether the node takes new sessions."""
OTHERS_DRAIN_S = DRAIN_S + 3.0
"""How long a stopping node goes on serving its ranges for the sessions of the other processes."""
_PR_SET_PDEATHSIG = 1


def end_with_supervisor(end: Callable[[], NoReturn]) -> None:
    """Call `end` when standard input ends.  Linux also kills the process with its parent, even if it is stopped or hangs."""
    if sys.platform == "linux":
        ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, int(signal.SIGKILL))

    def wait() -> None:
        while os.read(0, 1):
            pass
        end()

    threading.Thread(target=wait, name="dsdb-supervisor", daemon=True).start()


class _SharedStream(TcpStream):
    """A connection of the shared port."""

    def __init__(self, sock: socket.socket, on_close: Callable[[], None]) -> None:
        super().__init__(sock)
        self._on_close = on_close

    def close(self) -> None:
        """Close the connection, and report that the first time."""
        if self.sock.fileno() != -1:
            self._on_close()
        super().close()


class HttpPort:
    """The connections of the machine's HTTP port.  They have a channel of their own, so that they arrive while the node's loop hangs."""

    def __init__(self, channel: socket.socket, address: Address) -> None:
        self._channel = channel
        self.address = address

    async def accept(self) -> TcpStream:
        """Wait for the next connection.  Raises OSError if too many files are open."""
        _, files = await _receive_order(self._channel)
        return TcpStream(_connection_in(files))

    async def aclose(self) -> None:
        """Close the channel.  The supervisor then answers itself."""
        self._channel.close()
        await trio.lowlevel.checkpoint()


async def _receive_order(channel: socket.socket) -> tuple[bytes, list[int]]:
    # A wait for each order would let a busy loop take only one connection in an iteration.
    ready = select.poll()
    ready.register(channel, select.POLLIN)
    if not ready.poll(0):
        await trio.lowlevel.wait_readable(channel)
    order, files = b"", list[int]()
    with suppress(ConnectionError):
        order, files, _, _ = socket.recv_fds(channel, 1, 1)
    if not order:
        await trio.sleep_forever()  # the supervisor is gone, so the process is about to end
    return order, files


def _connection_in(files: list[int]) -> socket.socket:
    """Return the connection of an order.  Raises OSError if too many files are open."""
    if not files:
        raise OSError(errno.EMFILE, "too many open files")
    sock = socket.socket(fileno=files[0])
    sock.set_inheritable(False)
    return sock


class Member:
    """The link to the supervisor.  It is the node's NodeListener."""

    def __init__(self, channel: socket.socket, http_channel: socket.socket, config: NodeConfig) -> None:
        """channel: blocks when it writes, which is brief, because the supervisor only relays."""
        self._channel = channel
        self._address = config.listen
        self.http = None if config.http is None else HttpPort(http_channel, config.http)
        self._has_accepted = False
        self._all_drained = trio.Event()

    @property
    def address(self) -> Address:
        """The address of the node's own port."""
        return self._address

    async def accept(self) -> TcpStream:
        """Wait for the next connection.  Raises OSError if too many files are open."""
        if not self._has_accepted:
            self._has_accepted = True
            self._report(Accepts())
        while True:
            order, files = await _receive_order(self._channel)
            if order != ALL_DRAINED:
                return self._stream(files, is_shared=order == SHARED_CONNECTION)
            self._all_drained.set()

    def _stream(self, files: list[int], *, is_shared: bool) -> TcpStream:
        sock = None
        try:
            sock = _connection_in(files)
            return _SharedStream(sock, lambda: self._report(Closed())) if is_shared else TcpStream(sock)
        except OSError:
            if sock is not None:
                sock.close()
            if is_shared:
                self._report(Closed())
            raise

    async def aclose(self) -> None:
        """Leave the channel open: its end tells the supervisor that the process has ended."""
        await trio.lowlevel.checkpoint()

    async def report_state(self, node: Node) -> NoReturn:
        """Report that a node serves, and from then on whether it takes new sessions."""
        assert node.parts is not None
        self._report(Serves(node.node_id, node.has_founded, node.replaces))
        was_refusing = False
        while True:
            await sleep_to_beat(STATE_CHECK_S)
            is_refusing = node.parts.administration.state in (NodeState.DRAINING, NodeState.DECOMMISSIONED)
            if is_refusing != was_refusing:
                was_refusing = is_refusing
                self._report(Refuses(is_refusing))

    async def wait_others_drained(self) -> None:
        """Wait until the other processes have ended their sessions, too, which may need the ranges or the oracle of this one."""
        self._report(Drained())
        with trio.move_on_after(OTHERS_DRAIN_S):
            await self._all_drained.wait()

    def _report(self, report: Report) -> None:
        with suppress(ConnectionError):  # the supervisor is gone, so the process is about to end
            self._channel.sendall(msgspec.json.encode(report) + b"\n")
