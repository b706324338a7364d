"""Copies the rows and index entries of tables, as they were at one timestamp, to the keys of other tables.

    each index, cut at the borders of ranges ─▶ Arrow batches in key order ─▶ keys with the new ids ─▶ blocks, PART_BYTES to a transaction
                                             └▶ or, if it has few rows, as they are stored ─▶ the transaction's buffer

Invariants:
- Entries are copied, not computed.  So no function of a user runs, and only keys with new oids (`new_oids`) are sorted.
- A transaction can be repeated, also if its outcome is unknown, because it writes the same rows again.
- Each transaction reads the list of the new indexes.  So none commits after the list has turned into garbage.
- Memory does not grow with the tables.
"""

from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import aclosing, asynccontextmanager
from typing import NamedTuple

import msgspec
import trio

from dsdb.backup.definitions import settled
from dsdb.backup.new_oids import NewOids, object_columns
from dsdb.scheduler import turn
from dsdb.sql.bind.definitions.used_columns import columns_in
from dsdb.sql.catalog.catalog import IndexGarbage
from dsdb.sql.catalog.descriptors import IndexState, TableDescriptor
from dsdb.sql.catalog.temporary import TemporaryRows, is_listed, list_rows, unlist
from dsdb.sql.errors import CannotConnectNowError, FeatureNotSupportedError, ObjectNotInStateError
from dsdb.sql.execute.operators import bulk_limits
from dsdb.sql.execute.writes.block_ingest import BlockIngest
from dsdb.sql.execute.writes.ordered_rows import Ordered, values_of
from dsdb.sql.ports.cluster import ImportJob
from dsdb.sql.ports.stages import LeafStage
from dsdb.sql.ports.transactions import AmbiguousCommitError, RangeUnavailableError, SpanScan, Transaction, TransactionRetryError
from dsdb.sql.session.context.services import Services
from dsdb.sql.statements.discard import discard_rows
from dsdb.sql.table.detaching import detach_writes
from dsdb.sql.table.index_table import index_tables, is_inverted
from dsdb.sql.table.table_rows import TableRows
from dsdb.storage.keys import Span, index_prefix, prefix_span

PART_BYTES = 32 << 20
"""Arrow data after which a transaction takes no further piece.  A piece is at most a range."""
PROBED_MAX = 32
"""Tables whose first rows are read with one request, to find the empty ones."""
FEW_ROWS = 512
"""A piece with fewer rows is read without a stage, which takes some milliseconds to start.  Wide rows lower this limit."""
TRIES = 10
"""Attempts at a transaction while its ranges cannot be reached."""
PAUSE_S = 0.2
"""Times the number of the attempt.  A node that died gives its ranges to others within seconds."""


class _Piece(NamedTuple):
    """The part of an index that lies in one range; or all of it, if new oids may change the order of its keys."""

    source: TableRows
    target: TableRows
    span: Span


def has_whole_indexes(table: TableDescriptor) -> bool:
    """Tell whether all indexes of the `settled` table have all their entries: not in the last steps of a change of its primary key."""
    stored = [table.index(index.index_id) for index in settled(table).indexes] if table.pending else []
    return all(index is not None and index.state is IndexState.PUBLIC for index in stored)


def _check_entries(table: TableDescriptor) -> None:
    """Check that no entries of a table's indexes are computed from oids that change.  Raises FeatureNotSupportedError."""
    for column in object_columns(table):
        for index in table.indexes:
            texts = filter(None, [index.predicate, *(each.text for each in index.expressions)])
            is_key = any(part.column_id == column.column_id for part in index.columns)
            if (is_key and is_inverted(index)) or any(column.name in columns_in(text) for text in texts):
                raise FeatureNotSupportedError(
                    f'cannot copy index "{index.name}", which is computed from column "{column.name}" of type {column.type}',
                    detail="The objects that the column names get new oids in the copy.",
                    hint="Use BACKUP and RESTORE ... INTO, or drop the index and create it again in both databases.",
                )


class IndexCopies:
    """The copies of all indexes of a database, the primary ones too."""

    def __init__(
        self, services: Services, past: Transaction, tables: Sequence[TableDescriptor], ids: Mapping[int, int], database_id: int
    ) -> None:
        """past: reads the tables; ids: the new ones by the old ones; database_id: the old one."""
        self._services = services
        self._past = past
        self._tables = tables
        self._ids = ids
        self._oids = NewOids(ids)
        self._new_id = ids[database_id]
        self._row_bytes: dict[int, int] = {}
        """Size of the first row of each table that has rows, by its id."""
        self._list: TemporaryRows | None = None
        """Names the new indexes while no descriptor does; None if all tables are empty."""

    @asynccontextmanager
    async def listed(self) -> AsyncIterator[None]:
        """Turn the rows that the block writes into garbage at its end, unless a transaction with `keep` has committed."""
        self._tables = await self._with_rows()
        for table in self._tables:
            _check_entries(table)
        tables = [each for table in self._tables for each in index_tables(table)]
        indexes = [IndexGarbage(self._new_id, self._ids[each.table_id], each.primary.index_id) for each in tables]
        if not indexes:
            yield
            return
        services = self._services
        self._list = TemporaryRows(self._new_id, services.catalogs.node_id, tuple(indexes), (), await self._past.read_timestamp())
        services.temporary_schemas.add(self._new_id)
        try:
            txn = services.begin()
            list_rows(txn, self._list)
            await txn.commit()
            yield
        finally:
            await discard_rows(self._new_id, self._list, services)

    async def keep(self, txn: Transaction) -> None:
        """Keep the rows if a transaction commits, which adds their descriptors.  Raises ObjectNotInStateError."""
        if self._list is not None:
            await self._check_listed(txn)
            unlist(txn, self._new_id)

    async def _check_listed(self, txn: Transaction) -> None:
        if not await is_listed(txn, self._new_id):
            raise ObjectNotInStateError("the unfinished copy was removed while this node was cut off", hint="Run the statement again.")

    async def _with_rows(self) -> list[TableDescriptor]:
        """Return the tables that are not empty."""
        for begin in range(0, len(self._tables), PROBED_MAX):
            tables = self._tables[begin : begin + PROBED_MAX]
            firsts = await self._past.scan_many([SpanScan(_span_of(table), 1) for table in tables])
            self._row_bytes |= {table.table_id: len(first[0][1]) for table, first in zip(tables, firsts) if first}
        return [table for table in self._tables if table.table_id in self._row_bytes]

    async def write(self, job: ImportJob) -> None:
        """Copy all indexes.  Raises SqlErrors, PortError."""
        pieces, done, failures = await self._pieces(), 0, 0
        while done < len(pieces):
            try:
                done, failures = done + await self._write_part(pieces[done:], job), 0
            except (AmbiguousCommitError, RangeUnavailableError, TransactionRetryError) as error:
                failures += 1
                if failures == TRIES:
                    raise CannotConnectNowError(f'rows of "{pieces[done].source.table.name}" cannot be copied now: {error}') from error
                await trio.sleep(PAUSE_S * failures)

    async def _pieces(self) -> list[_Piece]:
        pairs = [(TableRows(each), TableRows(self._copy_of(each))) for table in self._tables for each in index_tables(table)]
        if not pairs:
            return []
        whole = Span(min(source.span.start for source, _ in pairs), max(source.span.end for source, _ in pairs))
        borders = [info.start_key for info in await self._services.cluster.ranges(whole)]
        pieces: list[_Piece] = []
        for source, target in pairs:
            changing = {column.column_id for column in object_columns(source.table)}
            key = (*source.table.primary.columns, *source.table.primary.null_suffix)
            cuts = [] if any(part.column_id in changing for part in key) else borders
            starts = [source.span.start, *(cut for cut in cuts if source.span.start < cut < source.span.end)]
            pieces += [_Piece(source, target, Span(start, end)) for start, end in zip(starts, [*starts[1:], source.span.end])]
        return pieces

    def _copy_of(self, table: TableDescriptor) -> TableDescriptor:
        return msgspec.structs.replace(table, database_id=self._new_id, table_id=self._ids[table.table_id], layouts=())

    async def _write_part(self, pieces: Sequence[_Piece], job: ImportJob) -> int:
        """Copy the first pieces in one transaction, and return their number."""
        txn, count, size, rows = self._services.begin(), 0, 0, 0
        try:
            while count < len(pieces) and size < PART_BYTES:
                piece = pieces[count]
                piece_rows, piece_bytes = await self._write_few(piece, txn) or await self._write_many(piece, txn)
                count, size, rows = count + 1, size + piece_bytes, rows + (0 if piece.source.table.primary.rows_id else piece_rows)
            await self._check_listed(txn)
            await txn.commit()
        except BaseException:
            txn.give_up()
            raise
        job.note(rows)
        return count

    async def _write_few(self, piece: _Piece, txn: Transaction) -> tuple[int, int] | None:
        """Copy a piece if it has few rows.  Return their number and their bytes; None if it has more, or has oids."""
        source, target, span = piece
        if object_columns(source.table):
            return None
        limit = min(FEW_ROWS, 1 + bulk_limits.BLOCK_BYTES_MIN // self._row_bytes[source.table.table_id])
        found = await self._past.scan(span, limit=limit)
        if len(found) == limit:
            return None
        keys = [target.prefix + key[len(source.prefix) :] for key, _ in found]
        # The copy knows only the present layout.
        values = [target.value(source.decode(value)) if source.table.layouts else value for _, value in found]
        writes: dict[bytes, bytes | None] = dict(zip(keys, values))
        await detach_writes(target, writes)
        await _put(txn, keys, [*filter(None, writes.values())])
        await turn()
        return len(found), sum(map(len, values))

    async def _write_many(self, piece: _Piece, txn: Transaction) -> tuple[int, int]:
        """Copy a piece as blocks.  Return the number of its rows, and their bytes."""
        source, target, span = piece
        places, services, rows, size = range(len(source.table.columns)), self._services, 0, 0
        stage = LeafStage(scan=source.scan(places, [f"c{at}" for at in places], spans=(span,)), ordered=True)

        async def singles(few: Ordered) -> None:
            await _put(txn, few.keys, values_of(target, few))

        out = BlockIngest(target, txn.block_writer(target.layout), singles, trio.lowlevel.checkpoint, services.duckdb.spill_directory)
        async with (
            out.opened(),
            aclosing(services.runner.run(stage, self._past)) as batches,  # type: ignore[type-var]  # an async generator, always
        ):
            async for batch in batches:
                await out.write(self._oids.batch(source.table, batch.columns) if object_columns(source.table) else batch)
                rows, size = rows + batch.num_rows, size + batch.nbytes
            await out.finish()
        return rows, size


def _span_of(table: TableDescriptor) -> Span:
    return prefix_span(index_prefix(table.database_id, table.table_id, table.primary.index_id))


async def _put(txn: Transaction, keys: Sequence[bytes], values: Sequence[bytes]) -> None:
    """Write rows that are too few for a block.  They stay in the buffer, so that small tables share one commit."""
    for key, value in zip(keys, values):
        txn.put(key, value)
        if txn.is_full:
            await txn.flush()
