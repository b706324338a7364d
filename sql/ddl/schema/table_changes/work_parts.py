"""The transactions in which a schema change reads and writes rows.

    in a block    the block's own transaction
    online        one for each part of the work, under the catalogue's lease, so that it holds up no other statement for long

Invariants:
- An online part commits only while its work is due, and no node uses a later version than the next one.  So a part that was delayed, or
  that a second node does again, leaves nothing behind.
"""

from collections.abc import Awaitable, Callable, Sequence
from typing import Protocol, TypeVar

import trio

from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.descriptors import SequenceDescriptor
from dsdb.sql.ports.transactions import (
    AmbiguousCommitError,
    DeadlineExceededError,
    RangeUnavailableError,
    Transaction,
    TransactionRetryError,
)
from dsdb.sql.session.context.services import Execution, Services
from dsdb.storage.datum import Datum

CONFLICTS_MAX = 100
"""Conflicts of one part with other transactions, after which the change fails."""
UNAVAILABLE_S = 60.0
"""How long a part is tried while its rows cannot be reached."""
PAUSE_S = 0.005
PAUSE_MAX_S = 0.5

T = TypeVar("T")


class WorkParts(Protocol):
    """Runs parts of the work."""

    is_block: bool
    """Whether all parts belong to the open transaction."""
    values: Sequence[Datum]
    """Values of now() and its relatives (`bind.scalars.binder.STATEMENT_VALUES`)."""
    note: Callable[[int], None]
    """Counts rows that were read, for SHOW JOBS."""

    async def run(self, part: Callable[[Transaction], Awaitable[T]]) -> T:
        """Call a function with a transaction that commits after it.  It may be called several times.  Raises what it raises, PortError."""

    def reader(self) -> Transaction:
        """Return a transaction for reads that need no commit."""

    async def next_values(self, sequence: SequenceDescriptor, count: int) -> list[int]:
        """Take the next values of a sequence."""


class BlockParts:
    """Implements WorkParts in the open transaction."""

    is_block = True

    def __init__(self, execution: Execution) -> None:
        self._execution = execution
        self.values = execution.parameters
        self.next_values = execution.next_values
        self.note: Callable[[int], None] = execution.note_job_rows

    def reader(self) -> Transaction:
        """Return the transaction."""
        return self._execution.txn

    async def run(self, part: Callable[[Transaction], Awaitable[T]]) -> T:
        """Call a function with the transaction."""
        found = await part(self._execution.txn)
        if self._execution.txn.is_full:
            await self._execution.flush()
        return found


class ChangeGoneError(Exception):
    """The work is no longer due: another node has done it, or the change is being undone or has ended."""


class OnlineParts:
    """Implements WorkParts with transactions of their own.

    is_due: whether the work is to be done in a version of the catalogue; now: value of now() in microseconds since the epoch.
    """

    is_block = False

    def __init__(self, services: Services, is_due: Callable[[Catalog], bool], note: Callable[[int], None], now: int) -> None:
        self._services = services
        self.next_values = services.sequences.take
        self.values: Sequence[Datum] = (now, 0)
        self._is_due = is_due
        self._pace = services.pacer.pace()
        self.note = note

    def reader(self) -> Transaction:
        """Return a new transaction."""
        return self._services.begin()

    async def run(self, part: Callable[[Transaction], Awaitable[T]]) -> T:
        """Call a function with a new transaction, and commit.  Raises ChangeGoneError."""
        give_up_at = trio.current_time() + UNAVAILABLE_S
        conflicts = failures = 0
        while True:
            try:
                async with self._pace.step():
                    return await self._attempt(part)
            except (TransactionRetryError, DeadlineExceededError) as error:
                conflicts += 1
                if conflicts == CONFLICTS_MAX:
                    raise
                if isinstance(error, DeadlineExceededError):
                    await self._services.catalogs.renew()
            except (RangeUnavailableError, AmbiguousCommitError):
                # A part can be repeated, whether or not it has committed.
                failures += 1
                if trio.current_time() > give_up_at:
                    raise
            await trio.sleep(min(PAUSE_S * conflicts + PAUSE_MAX_S * failures, PAUSE_MAX_S))

    async def _attempt(self, part: Callable[[Transaction], Awaitable[T]]) -> T:
        catalogs = self._services.catalogs
        catalog = await catalogs.acquire()
        txn = self._services.begin()
        try:
            if not self._is_due(catalog):
                raise ChangeGoneError
            found = await part(txn)
            await txn.commit(deadline=catalog.lease_expiration)
            return found
        finally:
            if txn.has_flushed:
                await txn.rollback()
            catalogs.release(catalog)
