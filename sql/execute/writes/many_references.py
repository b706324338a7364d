"""Reads many rows that refer to removed keys as Arrow columns.  Keys that need further checks go to `foreign_keys`, as single keys.

    many removed keys ─▶ join them with one scan of the child ─┬─ NO ACTION, RESTRICT ───────▶ the keys that rows refer to
                                                               └─ CASCADE, SET NULL ─────────▶ these rows
    single keys ─▶ the search of `referring_rows` ─▶ many primary keys ─▶ `read_children` ───▶ these rows

Invariants:
- A scan reads no more of the child's index than the span from the least removed key to the greatest.
- Below SERIALIZABLE a join only proves that no row refers to the keys.  The commit would check its whole span, so an action
  searches for single keys there, and the commit checks only their entries.
"""

from collections.abc import AsyncGenerator, Mapping, Sequence
from contextlib import aclosing, nullcontext
from functools import partial, reduce
from itertools import islice

import numpy as np
import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.scheduler import turn
from dsdb.sql.execute.operators import bulk_limits
from dsdb.sql.execute.writes.referring_rows import UnreadRows, referring_rows
from dsdb.sql.ports.stages import LeafStage
from dsdb.sql.resources.memory_budget import BufferSize, Holding
from dsdb.sql.resources.slices import pause, slices
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.table.column_changes import datum_rows, sparse_batch, table_batch
from dsdb.sql.table.references import Reference, RemovedKey, RemovedRows, is_exact
from dsdb.sql.table.table_rows import TableRows, rows_of
from dsdb.storage.batch_sizes import PROBE_ROWS, BatchRows, pieces
from dsdb.storage.encoding.row_arrow import array_to_datums, datums_to_arrow
from dsdb.storage.errors import ValueRangeError
from dsdb.storage.keys import Span, key_after

with deferrable_imports():
    import pyarrow.compute as pc

SCANNED_ROWS_PER_KEY = 500
"""A scan reads this many rows in the time that the search for one key in an index takes."""
SCANNED_ROWS_PER_ROW = 50
"""The same for whole rows, and for one of them whose key is known."""
JOINED_BYTES = 64 << 20
"""Rows of the child that are joined with the removed keys at a time."""
SINGLE_KEYS_BYTES = 64 << 20
"""Memory for the removed keys that are searched at a time.  Without an index, each search scans the child."""
KEY_BYTES, KEY_TIMES = 600, 4
"""Memory of a single key during its search: a fixed part, and so many times its values."""


def parts_of_removed(reference: Reference, removed: Sequence[RemovedRows], memory: BufferSize) -> list[list[RemovedRows]]:
    """Divide rows into one or more parts, and take the memory for the single keys of one."""
    total = sum([_keys_bytes(reference, rows, range(len(rows.olds))) for rows in removed])
    bytes_max, size = memory.reserve(min(total, SINGLE_KEYS_BYTES)), 0
    parts: list[list[RemovedRows]] = [[]]
    for rows in removed:
        for piece in pieces(range(len(rows.olds)), partial(_keys_bytes, reference, rows), bytes_max):
            more, own = _keys_bytes(reference, rows, piece), slice(piece.start, piece.stop)
            if size and size + more > bytes_max:
                parts.append([])
                size = 0
            parts[-1].append(RemovedRows(rows.olds[own], None if rows.news is None else rows.news[own]))
            size += more
    return parts


def hold_keys(reference: Reference, removed: Sequence[RemovedRows], holding: Holding) -> None:
    """Take more memory, for the single keys of all these rows.  Raises OutOfMemoryError."""
    size = sum([_keys_bytes(reference, rows, range(len(rows.olds))) for rows in removed])
    holding.cover_or_fail(holding.size + size, "the changed keys that rows refer to need")


def _keys_bytes(reference: Reference, rows: RemovedRows, some: range) -> int:
    size: int = sum([rows.olds.column(at)[some.start : some.stop].nbytes for at in reference.parent_positions])
    return KEY_BYTES * len(some) + KEY_TIMES * size


async def single_keys(reference: Reference, removed: Sequence[RemovedRows]) -> dict[bytes, RemovedKey]:
    """Return the keys that rows of the parent no longer have."""
    layouts, positions, keys = rows_of(reference.parent).layout.columns, reference.parent_positions, dict[bytes, RemovedKey]()
    for olds, news in removed:
        for part in slices(range(olds.num_rows), len(layouts)):
            before = list(datum_rows(layouts, olds[part.start : part.stop], positions))
            after = [None] * len(before) if news is None else datum_rows(layouts, news[part.start : part.stop], positions)
            keys |= reference.removed_keys(zip(before, after))
            await pause(part)
    return keys


def is_worth_a_join(reference: Reference, removed: Sequence[RemovedRows], execution: Execution) -> bool:
    """Tell whether a join can find the rows that refer to removed keys, and costs less than a search for each key."""
    count = sum(each.olds.num_rows for each in removed)
    if count <= bulk_limits.ROWS_ONE_BY_ONE_MAX or len({each.news is None for each in removed}) > 1 or not reference.is_alike:
        return False
    types = [reference.child.columns[position].type for position in reference.child_positions]
    if not all(map(is_exact, types)):
        return False
    statistics = None if referring_rows(reference).index is None else execution.services.statistics.of(reference.child)
    return statistics is None or statistics.rows <= count * SCANNED_ROWS_PER_KEY


class RemovedJoin:
    """Joins the child of a foreign key with keys that rows of its parent have lost, all by deletion or all by update."""

    def __init__(self, reference: Reference, removed: Sequence[RemovedRows], execution: Execution) -> None:
        self._reference, self._removed, self._execution = reference, removed, execution
        self.is_deleted = removed[0].news is None
        self.action = reference.foreign_key.on_delete if self.is_deleted else reference.foreign_key.on_update
        self._child = rows_of(reference.child)
        positions = reference.parent_positions
        keys = {f"old_{at}": pa.chunked_array([olds.column(position) for olds, _ in removed]) for at, position in enumerate(positions)}
        if news := [news for _, news in removed if news is not None]:
            keys |= {f"new_{at}": pa.chunked_array([rows.column(position) for rows in news]) for at, position in enumerate(positions)}
        self._keys = pa.table(keys)

    async def referenced(self) -> list[RemovedRows]:
        """Return the removed rows to which the child refers."""
        keys = self._keys.append_column("place", pa.array(np.arange(self._keys.num_rows)))
        places = await self._joined(*await self._index_span(), (), keys, "DISTINCT place")
        if places is None:
            return []
        is_referenced, found, begin = np.zeros(keys.num_rows, np.bool_), list[RemovedRows](), 0
        is_referenced[places.column(0).to_numpy()] = True
        for olds, news in self._removed:
            own = pa.array(is_referenced[begin : begin + olds.num_rows])
            found.append(RemovedRows(olds.filter(own), None if news is None else news.filter(own)))
            begin += olds.num_rows
        return found

    async def children(self, carried: frozenset[int]) -> pa.Table | None:
        """Return the whole rows of the child that refer to the keys, if there are any.  After an update, the new key follows each."""
        index, span = await self._index_span()
        if index is not self._child:
            span = await self._span_of_rows(index, span)
        positions = range(len(self._child.table.columns))
        outputs = [f"c{at}" for at in positions] + [name for name in self._keys.column_names if name.startswith("new")]
        return await self._joined(self._child, span, positions, self._keys, ", ".join(outputs), carried)

    async def _span_of_rows(self, index: TableRows, span: Span | None) -> Span | None:
        """Return the span of the child's primary index with all rows that refer to the keys, given that of a secondary index."""
        positions, ends = self._child.key_positions, list[bytes]()
        joined = await self._joined(index, span, positions, self._keys, ", ".join([f"c{at}" for at in positions]))
        for batch in () if joined is None else joined.to_batches(max_chunksize=bulk_limits.BLOCK_ROWS_MAX):
            keys = self._child.keys_of(batch.columns) + ends
            ends = [min(keys), max(keys)] if keys else []
            await turn()
        return Span(ends[0], key_after(ends[1])) if ends else None

    async def _index_span(self) -> tuple[TableRows, Span | None]:
        """Return the child's index to scan, and its span with all rows that refer to the keys."""
        reference, search = self._reference, referring_rows(self._reference)
        if search.index is None:
            return self._child, self._child.span
        first = search.order[0]
        sql = f"SELECT min(old_{first}), max(old_{first}) FROM removed"
        bounds = await self._execution.services.duckdb.run(sql, {"removed": self._keys}, is_bounded=True)
        layout = rows_of(reference.parent).layout.columns[reference.parent_positions[first]]
        values = [array_to_datums(layout, bound.combine_chunks().cast(self._keys.column(first).type))[0] for bound in bounds.columns]
        if None in values:
            return search.index, None
        try:
            spans = [search.index.key_codec.span_of_prefix([value], search.index.prefix) for value in values]
        except ValueRangeError:
            return search.index, search.index.span
        return search.index, Span(min(span.start for span in spans), max(span.end for span in spans))

    async def _joined(
        self,
        index: TableRows,
        span: Span | None,
        positions: Sequence[int],
        keys: pa.Table,
        outputs: str,
        carried: frozenset[int] = frozenset(),
    ) -> pa.Table | None:
        """Join a span of an index with the keys; None if no row matches.  positions: of the child's columns that `outputs` call c0, …"""
        if span is None:
            return None
        reference, services = self._reference, self._execution.services
        read = sorted({*positions, *reference.child_positions})
        within = {column.column_id: position for position, column in enumerate(index.table.columns)}
        places = [within[reference.child.columns[at].column_id] for at in read]
        scan = index.scan(places, [f"c{at}" for at in read], spans=(span,), carried=carried)
        equal = " AND ".join([f"c{position} = old_{at}" for at, position in enumerate(reference.child_positions)])
        sql = f"SELECT {outputs} FROM child JOIN removed ON {equal}"
        spool, parts, gathered = services.duckdb.spool(), list[pa.Table](), list[pa.RecordBatch]()

        async def join() -> None:
            joined = await services.duckdb.run(sql, {"child": pa.Table.from_batches(gathered), "removed": keys}, is_bounded=True)
            gathered.clear()
            with spool.part(joined.schema) as part:
                for rows in joined.to_batches():
                    await part.add(rows)
                parts.append(await part.finish())

        size = BufferSize(min(JOINED_BYTES, 2 * services.duckdb.long_bytes_max), times=2)
        async with aclosing(services.runner.run(LeafStage(scan=scan), self._execution.txn)) as batches:  # type: ignore[type-var]
            async for batch in batches:
                gathered.append(batch)
                if size.add(batch.nbytes):
                    size.clear()
                    await join()
        if gathered:
            await join()
        return pa.concat_tables(parts) if any(part.num_rows for part in parts) else None


async def read_children(
    reference: Reference, keys: Mapping[bytes, RemovedKey], found: UnreadRows, carried: frozenset[int], execution: Execution
) -> AsyncGenerator[pa.RecordBatch]:
    """Yield the found rows that refer to removed keys, in the order of the search.  After an update, the new key follows each."""
    child, parent, rest = rows_of(reference.child), rows_of(reference.parent), iter(found.keys)
    sizes = BatchRows(PROBE_ROWS, bulk_limits.GATHER_ROWS, bulk_limits.GATHER_BYTES)
    for part in sizes.of(len(found.keys)):
        rows = await _rows_at(child, list(islice(rest, part.stop - part.start)), carried, execution)
        sizes.note(len(rows), rows.nbytes)
        rows = rows.filter(reduce(pc.and_, [rows.column(at).is_valid() for at in reference.child_positions]))
        removed = list(map(keys.get, reference.keys_in_child(rows))) if len(rows) else []
        if not all(removed):
            rows = rows.filter(pa.array([each is not None for each in removed]))
        news = [each.new for each in removed if each is not None and each.new is not None]
        for number, at in enumerate(reference.parent_positions if news else ()):
            rows = rows.append_column(f"new_{number}", datums_to_arrow(parent.layout.columns[at], [row[at] for row in news]))
        if len(rows):
            yield rows
        await turn()


async def _rows_at(table: TableRows, keys: Sequence[bytes], carried: frozenset[int], execution: Execution) -> pa.RecordBatch:
    """Read the newest rows at some primary keys, in their order.

    Below SERIALIZABLE the reads need no check, because the rows will be written (rule 36).  So a scan may pass the rows between them.
    """
    txn, positions, statistics = execution.txn, range(len(table.table.columns)), execution.services.statistics.of(table.table)
    is_dense = execution.is_weak and (statistics is None or statistics.rows <= len(keys) * SCANNED_ROWS_PER_ROW)
    spans = [Span(min(keys), key_after(max(keys)))] if is_dense else [Span(key, key_after(key)) for key in sorted(keys)]
    scan = table.scan(positions, [f"c{at}" for at in positions], spans=tuple(spans), carried=carried)
    wanted, batches, places = pa.array(keys, pa.large_binary()), list[pa.RecordBatch](), list[pa.Array]()
    with txn.checked(), txn.unrecorded() if execution.is_weak else nullcontext():
        async with aclosing(execution.services.runner.run(LeafStage(scan=scan), txn)) as scanned:  # type: ignore[type-var]
            async for batch in scanned:
                own = pc.index_in(table.key_array([batch.column(at) for at in table.key_positions]), value_set=wanted)
                batches.append(table_batch(table, batch.filter(own.is_valid()).columns))
                places.append(own.drop_null())
                await turn()
    return pa.concat_batches(batches).take(pc.sort_indices(pa.concat_arrays(places))) if batches else sparse_batch(table, (), ())
