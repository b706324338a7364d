"""Divides the work of a schema change on rows into chunks, and reads and writes these.

    in a block    all chunks belong to the block's transaction
    online        each has its own, under the catalogue's lease, so that it holds up no other statement for long

Invariants:
- An online chunk commits only while its work is due, and no node uses a later version than the next one.  So a chunk that was delayed, or
  that a second node repeats, leaves nothing behind.
- An online chunk never waits for a lock while its columnar block holds up other writers.  It is retried with fewer rows instead.
- Online, each range can be read in a transaction of its own, so no old version is needed for long.  A row that no statement changes
  meanwhile is read once.
"""

from collections.abc import AsyncGenerator, Awaitable, Callable, Collection, Iterable, Iterator, Sequence
from contextlib import aclosing
from functools import cache, partial
from typing import Protocol

import pyarrow as pa
import trio

from dsdb.scheduler import turn
from dsdb.sql.bind.definitions.used_columns import columns_in
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.descriptors import SequenceDescriptor, TableDescriptor
from dsdb.sql.execute.operators import bulk_limits
from dsdb.sql.execute.writes.ordered_rows import Ordered, values_of
from dsdb.sql.ports.stages import LeafStage
from dsdb.sql.ports.transactions import (
    AmbiguousCommitError,
    DeadlineExceededError,
    RangeUnavailableError,
    Transaction,
    TransactionRetryError,
)
from dsdb.sql.resources.slices import pause, slices
from dsdb.sql.session.commands.sequences import draw_values
from dsdb.sql.session.context.counts import note_job_rows
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.context.services import Services
from dsdb.sql.table.column_changes import datum_rows
from dsdb.sql.table.detaching import detached_columns
from dsdb.sql.table.table_rows import Row, TableRows
from dsdb.storage.columnar.blocks.provisional import RowAction
from dsdb.storage.datum import Datum
from dsdb.storage.encoding.row_arrow import arrow_type
from dsdb.storage.keys import Span

CONFLICTS_MAX = 100
"""Conflicts of one chunk with other transactions, after which the change fails."""
UNAVAILABLE_S = 60.0
"""How long a chunk is tried while its rows cannot be reached."""
PAUSE_S = 0.005
PAUSE_MAX_S = 0.5
SLICE_ROWS = 1_024
"""Rows for which an expression is computed between two checkpoints: some milliseconds of work."""
CHUNK_ROWS_MIN = 64


class ChunkRunner(Protocol):
    """Runs chunks of the work."""

    is_txn_block: bool
    """Whether all chunks belong to the open transaction."""
    values: Sequence[Datum]
    """Values of now() and its relatives (`bind.scalars.binder.STATEMENT_VALUES`)."""
    note: Callable[[int], None]
    """Counts rows that were read, for SHOW JOBS."""

    async def run[T](self, chunk: Callable[[Transaction], Awaitable[T]]) -> T:
        """Call a function with a transaction that commits after it.  It may be called several times.  Raises what it raises, PortError."""

    def reader(self) -> Transaction:
        """Return a transaction for reads that need no commit."""

    async def next_values(self, sequence: SequenceDescriptor, count: int) -> Sequence[int]:
        """Take the next values of a sequence."""


class TxnBlockChunks:
    """Implements ChunkRunner in the open transaction."""

    is_txn_block = True

    def __init__(self, execution: Execution) -> None:
        self._execution = execution
        self.values = execution.parameters
        self.next_values = partial(draw_values, execution)
        self.note: Callable[[int], None] = partial(note_job_rows, execution)

    def reader(self) -> Transaction:
        """Return the transaction."""
        return self._execution.txn

    async def run[T](self, chunk: Callable[[Transaction], Awaitable[T]]) -> T:
        """Call a function with the transaction."""
        found = await chunk(self._execution.txn)
        if self._execution.txn.is_full:
            await self._execution.flush()
        return found


class ChangeGoneError(Exception):
    """The work is no longer due: another node has done it, or the change is being undone or has ended."""


class OnlineChunks:
    """Implements ChunkRunner with transactions of their own.

    is_due: whether the work is to be done in a version of the catalogue; now: value of now() in microseconds since the epoch.
    """

    is_txn_block = False

    def __init__(self, services: Services, is_due: Callable[[Catalog], bool], note: Callable[[int], None], now: int) -> None:
        self._services = services
        self.next_values = services.sequences.take
        self.values: Sequence[Datum] = (now, 0)
        self._is_due = is_due
        self.note = note

    def reader(self) -> Transaction:
        """Return a new transaction."""
        return self._services.begin()

    async def run[T](self, chunk: Callable[[Transaction], Awaitable[T]]) -> T:
        """Call a function with a new transaction, and commit.  Raises ChangeGoneError."""
        give_up_at = trio.current_time() + UNAVAILABLE_S
        conflicts = failures = 0
        while True:
            try:
                await turn()
                return await self._attempt(chunk)
            except (TransactionRetryError, DeadlineExceededError) as error:
                conflicts += 1
                if conflicts == CONFLICTS_MAX:
                    raise
                if isinstance(error, DeadlineExceededError):
                    await self._services.catalogs.renew()
            except RangeUnavailableError, AmbiguousCommitError:
                # A chunk can be repeated, whether or not it has committed.
                failures += 1
                if trio.current_time() > give_up_at:
                    raise
            await trio.sleep(min(PAUSE_S * conflicts + PAUSE_MAX_S * failures, PAUSE_MAX_S))

    async def _attempt[T](self, chunk: Callable[[Transaction], Awaitable[T]]) -> T:
        catalogs = self._services.catalogs
        catalog = await catalogs.acquire()
        txn = self._services.begin()
        try:
            if not self._is_due(catalog):
                raise ChangeGoneError
            found = await chunk(txn)
            await txn.commit(deadline=catalog.lease_expiration)
            return found
        finally:
            if txn.has_flushed:
                await txn.rollback()
            catalogs.release(catalog.edition)


def positions_in(table: TableDescriptor, expressions: Iterable[str]) -> list[int]:
    """Return the positions of the columns that stored expressions read; all if one reads the whole row."""
    names = {name for text in expressions for name in columns_in(text)}
    names.update(*[columns_in(each.generated) for each in table.columns if each.generated and each.is_virtual and each.name in names])
    reads_row = not names <= {column.name for column in table.columns}
    return [at for at, column in enumerate(table.columns) if reads_row or column.name in names]


async def ranges_of(rows: TableRows, services: Services, runner: ChunkRunner) -> AsyncGenerator[tuple[Span, Transaction]]:
    """Yield the table's span in each range, and the transaction that is to read it."""
    for info in await services.cluster.ranges(rows.span):
        yield Span(max(info.start_key, rows.span.start), min(info.end_key, rows.span.end)), runner.reader()


async def read_span(
    rows: TableRows,
    positions: Collection[int],
    span: Span,
    services: Services,
    txn: Transaction,
    *,
    ordered: bool = False,
    carried: frozenset[int] = frozenset(),
) -> AsyncGenerator[pa.RecordBatch]:
    """Yield the rows of a span with all columns of the table.  Columns at other positions than the given ones may be NULL."""
    read = sorted(set(positions)) or [0]
    scan = rows.scan(read, [f"c{at}" for at in read], spans=(span,), carried=carried)
    columns = {f"c{at}": arrow_type(column) for at, column in enumerate(rows.layout.columns)}
    stage = LeafStage(scan=scan, ordered=ordered)
    async with aclosing(services.runner.run(stage, txn)) as batches:  # type: ignore[type-var]  # an async generator, always
        async for batch in batches:
            await turn()
            found = dict(zip(scan.names, batch.columns))
            nulls = cache(partial(pa.nulls, len(batch)))
            yield pa.record_batch({name: found[name] if name in found else nulls(type_) for name, type_ in columns.items()})


async def read_rows(rows: TableRows, positions: Collection[int], services: Services, runner: ChunkRunner) -> AsyncGenerator[pa.RecordBatch]:
    """Yield what `read_span` yields, for the whole table."""
    async with aclosing(ranges_of(rows, services, runner)) as ranges:
        async for span, txn in ranges:
            async with aclosing(read_span(rows, positions, span, services, txn)) as batches:
                async for batch in batches:
                    runner.note(batch.num_rows)
                    yield batch


def sliced_rows(rows: TableRows, batch: pa.RecordBatch, positions: Collection[int]) -> Iterator[list[Row]]:
    """Yield the rows of a batch as datums, some at a time.  Columns at other positions than the given ones are NULL."""
    for begin in range(0, batch.num_rows, SLICE_ROWS):
        yield list(datum_rows(rows.layout.columns, batch.slice(begin, SLICE_ROWS), positions))


class ChunkSize:
    """The number of rows in a chunk.  It grows while chunks commit, and shrinks when they conflict with statements."""

    def __init__(self, rows: int, rows_max: int) -> None:
        self.rows = min(rows, rows_max)
        self._rows_max = rows_max
        self._is_tried = False
        """Whether an attempt has begun since the last commit."""

    def begin_attempt(self) -> int:
        """Return the size for an attempt at a chunk."""
        if self._is_tried:
            self.rows = max(min(CHUNK_ROWS_MIN, self.rows), self.rows // 2)
        self._is_tried = True
        return self.rows

    def note_commit(self) -> None:
        """Let the next chunk be larger."""
        self.rows, self._is_tried = min(self.rows + self.rows // 4, self._rows_max), False


async def in_thread[T](txn: Transaction, rows: TableRows, work: Callable[[], T]) -> T:
    """Call a function in the worker thread of bulk writes, if there is one."""
    writer = txn.block_writer(rows.layout)
    return work() if writer is None else await writer.run_in_thread(work)


async def write_chunk(txn: Transaction, rows: TableRows, ordered: Ordered, runner: ChunkRunner) -> None:
    """Put or delete about as many rows as a block takes.  Raises PortError, SqlErrors about values."""
    keys = ordered.keys
    if len(keys) >= bulk_limits.PART_BLOCK_ROWS_MIN and (writer := txn.block_writer(rows.layout)) is not None:
        await writer.begin(keys[0], keys[-1])
        columns = await writer.run_in_thread(partial(detached_columns, rows, keys, ordered.columns))
        ordered = ordered.take(await writer.change(keys, columns, ordered.actions))
        if ordered.keys and not runner.is_txn_block:
            raise TransactionRetryError("another transaction has locked a row of the table", ordered.keys[0])
    await write_singly(txn, rows, ordered)


async def write_singly(txn: Transaction, rows: TableRows, ordered: Ordered) -> None:
    """Write rows through the transaction's buffer, whether or not their keys exist."""
    for places in slices(range(len(ordered.keys)), 1) if ordered.keys else ():
        chunk = ordered.part(places.start, places.stop)
        for key, value, action in zip(chunk.keys, values_of(rows, chunk), chunk.actions.tolist()):
            if action == RowAction.DELETE:
                txn.delete(key)
            else:
                txn.put(key, value)
        if txn.is_full:
            await txn.flush()
        await pause(places)
