"""Transactions as blocks of code.  A nested block is a savepoint.

    with connection.transaction():        begins with the first statement; COMMIT at the end, ROLLBACK on an exception
        with connection.transaction():    SAVEPOINT; RELEASE at the end, ROLLBACK TO on an exception

If a transaction is open already, the outermost block is a savepoint too.
"""

import contextlib
from collections.abc import Sequence
from types import TracebackType
from typing import Any, Protocol

from dsdb.driver.results import Answer
from dsdb.errors import Error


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
                host.end_transaction(commit=True)
            return
        # Raise only the block's own exception.  If the rollback fails, the connection broke, and the transaction is lost anyway.
        with contextlib.suppress(Error):
            if savepoint is not None:
                host.run_statement(f"ROLLBACK TO SAVEPOINT {savepoint}", ())
                host.run_statement(f"RELEASE SAVEPOINT {savepoint}", ())
        host.leave_block()
        if savepoint is None:
            with contextlib.suppress(Error):
                host.end_transaction(commit=False)
