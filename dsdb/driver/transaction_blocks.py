"""Transactions as blocks of code, and their retries after conflicts and overload.  A nested block is a savepoint.

    with connection.transaction():        begins with the first statement; COMMIT at the end, ROLLBACK on an exception
        with connection.transaction():    SAVEPOINT; RELEASE at the end, ROLLBACK TO on an exception

If a transaction is open already, the outermost block is a savepoint too.
"""

import contextlib
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from types import TracebackType
from typing import Any, Protocol

from dsdb.driver.io import Backoff, is_overload
from dsdb.driver.results import Answer
from dsdb.errors import Error, SerializationFailure, error_of


class BlockConnection(Protocol):
    """The methods of a connection that a block uses."""

    def enter_block(self) -> str | None:
        """Begin a block.  Returns the name of its savepoint, or None if the block is the transaction itself."""

    def leave_block(self) -> None:
        """Leave a block.  Its transaction or savepoint is ended afterwards."""

    def end_transaction(self, *, commit: bool) -> None:
        """Commit or roll back the open transaction."""

    def run_statement(self, sql: str, parameters: Sequence[Any]) -> Answer:
        """Run a statement."""


class TransactionBlock:
    """The context manager that `Connection.transaction` returns."""

    def __init__(self, host: BlockConnection) -> None:
        self._host = host
        self._savepoint: str | None = None

    def __enter__(self) -> "TransactionBlock":
        self._savepoint = self._host.enter_block()
        return self

    def __exit__(self, kind: type[BaseException] | None, value: BaseException | None, traceback: TracebackType | None) -> None:
        host, savepoint = self._host, self._savepoint
        if kind is None:
            try:
                if savepoint is not None:
                    host.run_statement(f"RELEASE SAVEPOINT {savepoint}", ())
            finally:
                host.leave_block()
            if savepoint is None:
                self._commit()
            return
        # Raise only the block's own exception.  If the rollback fails, the connection broke, and the transaction is lost anyway.
        try:
            if savepoint is not None:
                host.run_statement(f"ROLLBACK TO SAVEPOINT {savepoint}", ())
                host.run_statement(f"RELEASE SAVEPOINT {savepoint}", ())
        except Error:
            pass
        finally:
            host.leave_block()
        if savepoint is None:
            with contextlib.suppress(Error):
                host.end_transaction(commit=False)

    def _commit(self) -> None:
        try:
            self._host.end_transaction(commit=True)
        except BaseException:
            # Ctrl-C may cancel the COMMIT before it begins, and the transaction must not outlast its block.
            with contextlib.suppress(Error):
                self._host.end_transaction(commit=False)
            raise


class Transactional(Protocol):
    """The methods of a connection that retries use."""

    @property
    def in_transaction(self) -> bool:
        """Whether a transaction is open."""

    def transaction(self) -> AbstractContextManager[Any]:
        """Return a context manager for a transaction."""

    def pause(self, seconds: float) -> None:
        """Wait before another attempt."""


RUN_ATTEMPTS_MAX = 20
CONFLICT_PAUSE_S = 0.005
"""The longest pause after a first conflict, which is over much sooner than an overload."""


class Retries:
    """Decides whether a transaction that was rolled back runs again, and when."""

    def __init__(self, attempts_max: int, conflict_pause_s: float = CONFLICT_PAUSE_S) -> None:
        if attempts_max < 1:
            raise ValueError(f"attempts_max is {attempts_max}")
        self._left = attempts_max
        self._conflicts, self._overloads = Backoff(conflict_pause_s), Backoff()

    def pause_after(self, error: BaseException | None) -> float | None:
        """Return the seconds until the next attempt; None if the error is final."""
        self._left -= 1
        if not self._left or not isinstance(error, Error):
            return None
        if isinstance(error, SerializationFailure):
            return self._conflicts.fail()
        return self._overloads.fail() if is_overload(error) else None


def run_with_retries[C: Transactional, T](connection: C, work: Callable[[C], T], attempts_max: int) -> T:
    """Run `work` in a transaction, as `Connection.run` describes."""
    if connection.in_transaction:
        raise error_of("25001", "run() begins a transaction of its own, and one is open", hint="Commit or roll back first.")
    retries = Retries(attempts_max)
    while True:
        try:
            with connection.transaction():
                return work(connection)
        except Error as error:
            if (pause_s := retries.pause_after(error)) is None:
                raise
        connection.pause(pause_s)
