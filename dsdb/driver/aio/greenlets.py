"""Runs the blocking driver within an event loop, by greenlets: functions that can pause although they are not coroutines.

    task      await in_greenlet(connection.commit) ─▶ Connection ▸ Wire ▸ AsyncSocket.recv: no data yet
                     ▲                                                             │
                     └──────── await anyio.wait_readable(socket) ◀─────────────────┘   then the greenlet goes on

Invariants:
- If the task is cancelled, the driver's function receives the exception where it waits, as it receives a KeyboardInterrupt.  It then
  cancels the statement.  Its further waits are shielded, and have a time limit.
"""

import errno
import os
import socket
from collections.abc import Awaitable, Callable
from typing import Any, TypeAlias

import anyio
from greenlet import getcurrent, greenlet

from dsdb.driver.wire import ABANDON_S

Wait: TypeAlias = Callable[[], Awaitable[Any]]


async def in_greenlet[T](work: Callable[..., T], *arguments: Any, **options: Any) -> T:
    """Call a function of the blocking driver, and await whatever it waits for."""
    worker = greenlet(work)
    found = worker.switch(*arguments, **options)
    interruption: BaseException | None = None
    while not worker.dead:
        try:
            result = await (found() if interruption is None else _wait_after(interruption, found))
        except BaseException as error:  # the greenlet is a task, and this is its root: it raises the error, or handles it
            interruption = interruption if isinstance(error, Exception) else error
            found = worker.throw(error)
        else:
            found = worker.switch(result)
    answer: T = found
    return answer


async def _wait_after(interruption: BaseException, wait: Wait) -> Any:
    """Wait for the clean-up after an interruption.  Raises TimeoutError."""
    if isinstance(interruption, GeneratorExit):
        raise TimeoutError("a coroutine that is being closed cannot wait")
    with anyio.fail_after(ABANDON_S, shield=True):
        return await wait()


def _awaited(wait: Wait) -> Any:
    """Pause the current greenlet until the event loop has awaited something."""
    return getcurrent().parent.switch(wait)


class AsyncSocket(socket.socket):
    """A socket whose methods look blocking to the driver.  It has the methods that `Wire` and `EncryptedSocket` use."""

    timeout_s: float | None = None

    def _wait(self, condition: Callable[[socket.socket], Awaitable[None]]) -> None:
        async def wait() -> None:
            with anyio.fail_after(self.timeout_s):
                await condition(self)

        _awaited(wait)

    def _when_ready[T](self, condition: Callable[[socket.socket], Awaitable[None]], call: Callable[..., T], *arguments: Any) -> T:
        while True:
            try:
                return call(*arguments)
            except BlockingIOError:
                pass
            except KeyboardInterrupt:
                self.close()  # the result of the call may be lost
                raise
            self._wait(condition)

    def settimeout(self, value: float | None) -> None:
        """Set the time after which waiting raises TimeoutError."""
        self.timeout_s = value

    def send(self, data: Any, flags: int = 0) -> int:
        """Send at least one byte, and return their number."""
        return self._when_ready(anyio.wait_writable, super().send, data, flags)

    def recv(self, bufsize: int, flags: int = 0) -> bytes:
        """Receive at least one byte, or b"" at the end.  With flags, which are used for peeking, this does not wait."""
        return super().recv(bufsize, flags) if flags else self._when_ready(anyio.wait_readable, super().recv, bufsize)

    def recv_into(self, buffer: Any, nbytes: int = 0, flags: int = 0) -> int:
        """Receive at least one byte into a buffer, or return 0 at the end."""
        return self._when_ready(anyio.wait_readable, super().recv_into, buffer, nbytes)

    def finish_connecting(self, address: Any) -> None:
        """Connect.  Raises OSError."""
        failure = self.connect_ex(address)
        if failure in (errno.EINPROGRESS, errno.EWOULDBLOCK):
            self._wait(anyio.wait_writable)
            failure = self.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
        if failure:
            raise OSError(failure, os.strerror(failure))


class AsyncIo:
    """Lets an event loop run other tasks while the driver waits."""

    def connect(self, host: str, port: int, timeout_s: float) -> socket.socket:
        """Open a TCP connection.  Raises OSError."""
        failure: OSError | None = None
        for family, kind, protocol, _, address in _awaited(lambda: anyio.getaddrinfo(host, port, type=socket.SOCK_STREAM)):
            sock = AsyncSocket(family, kind, protocol)
            sock.setblocking(False)
            sock.settimeout(timeout_s)
            try:
                sock.finish_connecting(address)
            except BaseException as error:
                sock.close()
                if not isinstance(error, OSError):
                    raise
                failure = error
            else:
                return sock
        raise failure or OSError(f"{host} has no address")

    def sleep(self, seconds: float) -> None:
        """Pause."""
        _awaited(lambda: anyio.sleep(seconds))
