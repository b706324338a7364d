"""The supervisor's handle of one member: its process, its channel, and what it has reported."""

import os
import signal
import socket
import subprocess
import sys
from collections.abc import Callable
from contextlib import suppress

import msgspec
import trio

from dsdb.cli.machine.messages import SHARED_CONNECTION, Accepts, Closed, Drained, ProcessSettings, Refuses, Report, Serves, encode_settings

READ_BYTES = 4096
_DECODE = msgspec.json.Decoder(Report).decode


class MemberProcess:
    """One process of a machine.  It imports dsdb at once, and starts its node when it gets its settings."""

    def __init__(self, number: int, on_change: Callable[[], None]) -> None:
        """Start the process.  Call this in the main thread: Linux kills a member when the thread that started it ends.  Raises OSError."""
        self.number = number
        self.has_begun = False
        """Whether it has got its settings."""
        self.accepts = False
        """Whether it takes connections."""
        self.serves: Serves | None = None
        self.is_refusing = False
        """Whether its node refuses new sessions."""
        self.is_drained = False
        self.connections = 0
        """Its open connections of the shared port."""
        self.exit_code: int | None = None
        """None while it runs; negative for a signal."""
        self._on_change = on_change
        self._sending = trio.Lock()
        self._channel, theirs = socket.socketpair()
        self._http_channel, theirs_http = socket.socketpair()
        self._channel.setblocking(False)
        self._http_channel.setblocking(False)
        with theirs, theirs_http:
            files = [theirs.fileno(), theirs_http.fileno()]
            # In a process group of its own, so that signals from the terminal reach only the supervisor.
            self._process = subprocess.Popen(
                [sys.executable, "-P", "-m", "dsdb.cli.machine", *map(str, files)],
                stdin=subprocess.PIPE,
                pass_fds=files,
                process_group=0,
                env={**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)},
            )

    def begin(self, settings: ProcessSettings) -> None:
        """Have it start its node."""
        self.has_begun = True
        self._on_change()
        assert self._process.stdin is not None
        with suppress(BrokenPipeError, ValueError):  # it has ended or is told to, which `watch` finds out
            self._process.stdin.write(encode_settings(settings))
            self._process.stdin.flush()

    async def watch(self) -> None:
        """Take its reports until it has ended."""
        rest = b""
        while data := await self._receive():
            *lines, rest = (rest + data).split(b"\n")
            for line in lines:
                self._note(_DECODE(line))
            self._on_change()
        self.accepts = False
        self.exit_code = await trio.to_thread.run_sync(self._process.wait, abandon_on_cancel=True)
        self._on_change()

    async def _receive(self) -> bytes:
        while True:
            await trio.lowlevel.wait_readable(self._channel)
            try:
                return self._channel.recv(READ_BYTES)
            except BlockingIOError:
                continue
            except ConnectionError:
                return b""

    def _note(self, report: Report) -> None:
        match report:
            case Accepts():
                self.accepts = True
            case Serves():
                self.serves = report
            case Refuses():
                self.is_refusing = report.is_refusing
            case Closed():
                self.connections -= 1
            case Drained():
                self.is_drained = True

    async def order(self, order: bytes, connection: socket.socket | None = None) -> None:
        """Send an order, with a connection that the caller then closes.  Does nothing if the process has ended."""
        self.connections += order == SHARED_CONNECTION
        async with self._sending:
            while True:
                try:
                    if connection is None:
                        self._channel.send(order)
                    else:
                        socket.send_fds(self._channel, [order], [connection.fileno()])
                except BlockingIOError:
                    await trio.lowlevel.wait_writable(self._channel)
                    continue
                except OSError:
                    self.connections -= order == SHARED_CONNECTION
                return

    def hand_http(self, connection: socket.socket) -> bool:
        """Send a connection of the HTTP port, which the caller then closes.  Return False if the process no longer serves HTTP."""
        try:
            socket.send_fds(self._http_channel, [b"h"], [connection.fileno()])
        except BlockingIOError:
            pass  # the whole process stands still, and probes must notice that
        except OSError:
            return False
        return True

    def send_signal(self, number: signal.Signals) -> None:
        """Send it a signal, unless it has ended."""
        self._process.send_signal(number)

    def end_at_once(self) -> None:
        """Have it end without waiting for its sessions."""
        assert self._process.stdin is not None
        with suppress(BrokenPipeError):
            self._process.stdin.close()

    def close(self) -> None:
        """Kill it if it still runs, and wait for its end."""
        self._process.kill()
        self._process.wait()
        self.end_at_once()
        self._channel.close()
        self._http_channel.close()
