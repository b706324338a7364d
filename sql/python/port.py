"""The interface to worker processes, which `dsdb.node` implements."""

from collections.abc import Callable
from typing import NamedTuple, Protocol


class WorkerLostError(Exception):
    """The worker has ended, or must be ended.  The message says how, as in "was ended by SIGSEGV"."""


class WorkerProcess(Protocol):
    """A worker.  It answers each message with one."""

    async def exchange(self, message: bytes) -> bytearray:
        """Send a message, and return the answer.  Raises WorkerLostError.  After a *cancellation* the worker must be killed."""

    def exchange_sync(self, message: bytes, timeout_s: float) -> bytearray:
        """Do the same in a thread.  Raises WorkerLostError, also if another thread kills the worker; TimeoutError."""

    def has_ended(self) -> bool:
        """Tell whether an idle worker has ended by itself."""

    def kill(self) -> None:
        """End the worker and the processes that it has started, without waiting.  May be repeated."""


class TrustedCode(Protocol):
    """The functions that a node may run, by `code_digest`."""

    def __contains__(self, digest: str) -> bool:
        """Tell whether the node may run a function."""

    async def add(self, digest: str) -> None:
        """Trust a function from now on, also after a restart.  Raises OSError."""


class Workers(NamedTuple):
    """How a node runs functions in Python.

    start: starts a worker, and may raise OSError; count_max: of workers for plpython3u, and as many for plpyarrow; timeout_s: for one
    call without its queries, and for the wait for a worker; memory_bytes: of one worker; trusted: None if all functions are.
    """

    start: Callable[[], WorkerProcess]
    count_max: int
    timeout_s: float
    memory_bytes: int
    trusted: TrustedCode | None = None
