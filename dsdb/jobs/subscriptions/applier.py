"""Applies the stream of a source: gathers its transactions, and commits many of them as one.

    messages ─▶ the open transaction ─ Commit ─▶ waiting ones ─ every PAUSE_S, or BATCH_BYTES ─▶ one transaction here ─▶ confirm
                  └ larger than BATCH_BYTES: written part by part, in a transaction of its own

Invariants:
- The source's transactions are applied whole, in order and once.  The source is told only positions that are committed here.
- If several transactions fail together, they are halved.  So all before the wrong one are applied, and the error names that one.
- At most twice BATCH_BYTES are in memory.  The rest waits at the source.
"""

import logging
from collections.abc import Awaitable, Callable, Collection, Sequence
from typing import Protocol, TypeAlias, assert_never

import msgspec
import trio

from dsdb.jobs.subscriptions.relations import Relations, UnknownTableError
from dsdb.jobs.subscriptions.target import SubscriberSession
from dsdb.postgres_client import pgoutput
from dsdb.sql.catalog.jobs.subscriptions import SubscribedTable
from dsdb.sql.errors import ProtocolViolationError, SerializationError, SqlError
from dsdb.sql.ports.publishers import SourceError
from dsdb.sql.replication.apply import RowChange
from dsdb.sql.text.names import quoted_name
from dsdb.sql.types.builtin.pg_lsn import lsn_text

log = logging.getLogger("dsdb.jobs")

BATCH_BYTES = 4 << 20
MESSAGE_BYTES = 400
"""Size of the changes that are written together, and what each message adds to its own length: about 9,000 small changes."""
PAUSE_S = 0.1
"""Time between two commits while little waits.  A commit costs as much as some hundred changes."""
IDLE_PAUSE_S = 0.2
"""The same, if only the position has moved."""
CONFLICTS_MAX = 10
"""Attempts at a transaction while others change its rows or tables."""
_PASSING = ("08", "3D", "40", "53", "55P03", "57", "58")
"""Beginnings of the SQLSTATEs that say nothing about the changes."""


def is_transient(error: SqlError) -> bool:
    """Tell whether a failure may end without an operator's action."""
    return isinstance(error, SourceError) or error.sqlstate.startswith(_PASSING)


class Stream(Protocol):
    """The copy mode of replication.  Its methods raise SourceError."""

    async def read(self, wait_s: float = ...) -> list[bytes] | None:
        """Return the next messages; none after `wait_s` at the latest, and None at the end."""

    async def write(self, message: bytes) -> None:
        """Send a message."""


class _Truncation(msgspec.Struct, frozen=True):
    table_ids: list[int]
    restarts_identity: bool


_Item: TypeAlias = RowChange | _Truncation


class _Transaction(msgspec.Struct):
    """A transaction of the source.  lsn: of its commit; end_lsn: the position after it, once that has come."""

    lsn: int
    is_wanted: bool
    end_lsn: int = 0
    committed_us: int = 0
    items: list[_Item] = []
    size: int = 0
    tables: list[SubscribedTable] = []
    """The rows of the tables whose columns it changes."""
    is_begun: bool = False
    """Whether earlier items are written already, in the target's open transaction."""


class Applier:
    """Applies one stream, which begins at the target's position.  computed: finds the columns that both servers generate."""

    def __init__(
        self,
        stream: Stream,
        target: SubscriberSession,
        tables: Sequence[SubscribedTable],
        now_us: Callable[[], int],
        computed: Callable[[pgoutput.Relation], Awaitable[Collection[str]]] | None = None,
    ) -> None:
        self._stream, self._target, self._now_us, self._computed = stream, target, now_us, computed
        self._relations = Relations(tables, target.subscription.refreshed_lsn)
        self.tables = tables
        self.wanted: pgoutput.Relation | None = None
        """A table that it lacks.  It stops between two transactions then, as it would at a change of that table."""
        self._open: _Transaction | None = None
        self._waiting: list[_Transaction] = []
        self._waiting_bytes = 0
        self._committed_at = trio.current_time()
        """Of the last commit, by trio's clock."""
        self.received_lsn = target.origin.lsn
        """All transactions below this position are applied, or wait."""
        self.sent_us = self.received_us = 0
        """When the last message left the source, and arrived."""
        self.applied_us = 0
        """When the last applied transaction committed, by the source's clock."""

    async def run(self) -> None:
        """Apply changes until something fails.  Raises SqlErrors."""
        while (messages := await self._stream.read(self._wait_s())) is not None:
            for data in messages:
                await self._take(pgoutput.decode(data), len(data) + MESSAGE_BYTES)
            if messages:
                self.sent_us, self.received_us = pgoutput.sent_at(messages[-1]), self._now_us()
            if (wanted := self.wanted) is not None and self._open is None:
                await self._commit_waiting()
                raise UnknownTableError(wanted)
            if self._waiting_bytes >= BATCH_BYTES or not self._wait_s():
                await self._commit_waiting()
        await self._commit_waiting()
        raise SourceError("the publisher has ended the stream")

    async def confirm(self, *, wants_reply: bool = False) -> None:
        """Tell the source the position.  It also needs this as a heartbeat.  Raises SourceError."""
        await self._stream.write(
            pgoutput.status_update(self.received_lsn, self._target.origin.lsn, self._now_us(), wants_reply=wants_reply)
        )

    def _wait_s(self) -> float:
        """Return the time until the next commit is due."""
        if self.received_lsn == self._target.origin.lsn:
            return float("inf")
        return max(self._committed_at + (PAUSE_S if self._waiting else IDLE_PAUSE_S) - trio.current_time(), 0)

    async def _take(self, message: pgoutput.Message | None, size: int) -> None:
        txn = self._open
        match message:
            case pgoutput.Change() | pgoutput.Truncate() if txn is not None:
                if txn.is_wanted:
                    await self._add(txn, message, size)
            case pgoutput.Begin() if txn is None:
                row = self._target.subscription
                self._open = _Transaction(message.lsn, is_wanted=message.lsn >= self.received_lsn and message.lsn != row.skip_lsn)
                if message.lsn == row.skip_lsn:
                    log.warning("subscription %s skips the transaction at %s, as it was told to", row.name, lsn_text(message.lsn))
            case pgoutput.Commit() if txn is not None:
                txn.end_lsn, txn.committed_us, self._open = message.end_lsn, message.committed_us, None
                self.received_lsn = max(self.received_lsn, message.end_lsn)
                if txn.is_begun:
                    await self._write_part(txn)
                elif txn.items:
                    self._waiting.append(txn)
                    self._waiting_bytes += txn.size
            case pgoutput.OriginMessage() if txn is not None:
                txn.is_wanted = txn.is_wanted and self._target.subscription.takes_any_origin
            case pgoutput.Keepalive():
                self.received_lsn = max(self.received_lsn, message.lsn if txn is None else 0)
            case pgoutput.Relation():
                self._relations.describe(message, () if self._computed is None else await self._computed(message))
            case pgoutput.Change() | pgoutput.Truncate() | pgoutput.Begin() | pgoutput.Commit() | pgoutput.OriginMessage():
                raise ProtocolViolationError(f"the publisher sent a message out of order: {type(message).__name__}")
            case None:
                pass
            case _:
                assert_never(message)

    async def _add(self, txn: _Transaction, message: pgoutput.Change | pgoutput.Truncate, size: int) -> None:
        try:
            item = self._change(txn, message) if isinstance(message, pgoutput.Change) else self._truncation(txn, message)
        except SqlError:
            await self._commit_waiting()
            raise
        if item is not None:
            txn.items.append(item)
            txn.size += size
        if txn.size >= BATCH_BYTES:
            await self._commit_waiting()
            await self._write_part(txn)

    def _change(self, txn: _Transaction, change: pgoutput.Change) -> RowChange | None:
        table = self._relations.table(change.oid, txn.lsn)
        if table is None:
            return None
        change = self._relations.narrowed(change)
        sent, changed = self._relations.sent(change.oid, table)
        if changed is not None:
            txn.tables.append(changed)
        if any(row is not None and len(row) != len(sent.columns) for row in (change.old, change.new)):
            raise ProtocolViolationError(f'the publisher sent a row of table "{table.name}" with the wrong number of columns')
        return RowChange(sent, change.old, change.new)

    def _truncation(self, txn: _Transaction, truncate: pgoutput.Truncate) -> _Truncation | None:
        ids = [table.table_id for oid in truncate.oids if (table := self._relations.table(oid, txn.lsn)) is not None]
        return _Truncation(ids, truncate.restarts_identity) if ids else None

    async def _write_part(self, txn: _Transaction) -> None:
        """Write what has come of a large transaction, and commit it if that is all.  After a failure the source must send it again."""
        try:
            if not txn.is_begun:
                await self._target.begin()
            items, txn.items, txn.size, txn.is_begun = txn.items, [], 0, True
            await self._write(items)
            await self._target.flush()
            if txn.end_lsn:
                await self._commit([txn], txn.end_lsn)
        except SqlError as error:
            raise self._with_culprit(error, txn) from None

    async def _commit_waiting(self) -> None:
        waiting, self._waiting, self._waiting_bytes = self._waiting, [], 0
        if self.received_lsn > self._target.origin.lsn:
            await self._apply(waiting, self.received_lsn)

    async def _apply(self, txns: Sequence[_Transaction], lsn: int) -> None:
        """Commit some transactions, which are all below a position."""
        for left in reversed(range(CONFLICTS_MAX)):
            try:
                await self._target.begin()
                await self._write([item for txn in txns for item in txn.items])
                await self._commit(txns, lsn)
                return
            except SqlError as error:
                await self._target.run("ROLLBACK")
                if isinstance(error, SerializationError) and left:
                    continue
                if is_transient(error) or not txns:
                    raise
                if len(txns) == 1:
                    raise self._with_culprit(error, txns[0]) from None
                break
        half = len(txns) // 2
        await self._apply(txns[:half], txns[half - 1].end_lsn)
        await self._apply(txns[half:], lsn)

    async def _write(self, items: Sequence[_Item]) -> None:
        changes: list[RowChange] = []
        for item in items:
            if isinstance(item, RowChange):
                changes.append(item)
                continue
            await self._target.write(changes)
            await self._target.truncate(item.table_ids, restarts_identity=item.restarts_identity)
            changes = []
        await self._target.write(changes)

    async def _commit(self, txns: Sequence[_Transaction], lsn: int) -> None:
        await self._target.commit(lsn, [table for txn in txns for table in txn.tables])
        self._committed_at = trio.current_time()
        self.applied_us = txns[-1].committed_us if txns else self.applied_us
        await self.confirm()

    def _with_culprit(self, error: SqlError, txn: _Transaction) -> SqlError:
        """Add to an error which transaction has caused it, and how to go on."""
        if not is_transient(error):
            lsn, name = lsn_text(txn.lsn), quoted_name(self._target.subscription.name)
            error.add_context(f"the source's transaction at {lsn}")
            hint = error.hint or "Delete or change the row here that is in the way, or change the table."
            error.hint = f"{hint} To leave out the whole transaction instead, run ALTER SUBSCRIPTION {name} SKIP (lsn = '{lsn}')."
        return error
