"""The column form of ON CONFLICT.

    source ─▶ proposed rows ─▶ grouped by their keys in an arbiter ─▶ the stored rows at these keys ─▶ decided ─▶ stored
                                (`key_groups`)                        (`stored_rows`)

The outcome is that of `on_conflict`, which takes one row after the other:

    proposed rows with one key    no row has the key           a row has it
    DO NOTHING                    the first is inserted        all are skipped
    DO UPDATE                     the only one is inserted     the last updates the row if WHERE holds; 21000 if it holds for another

Invariants:
- All rows are decided before the first is written.  Until then they wait in a spool.
- If DO UPDATE changes a primary key or one of the arbiter, the order of the rows matters.  Then the caller writes all rows instead.
- Below SERIALIZABLE, keys and rows are locked as by `on_conflict`, in key order.  So writers of the same keys wait for each other.
"""

from collections.abc import AsyncGenerator, Sequence, Set
from contextlib import aclosing, closing
from functools import reduce
from itertools import compress, repeat
from typing import NamedTuple

import numpy as np
import numpy.typing as npt
import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.scheduler import turn
from dsdb.sql.duckdb.runtime.spool import SpoolPart
from dsdb.sql.execute.operators import bulk_limits
from dsdb.sql.execute.operators.duckdb_runs import WRITTEN_SHARE, row_parts
from dsdb.sql.execute.writes.bulk_changes import batches_of
from dsdb.sql.execute.writes.key_groups import KeyGroups, KeySorter, Places, keys_in_pieces
from dsdb.sql.execute.writes.source_rows import SEARCHES_MAX, lock_in_order
from dsdb.sql.execute.writes.step_forms import Phase, WriteSteps
from dsdb.sql.execute.writes.writing import Writing
from dsdb.sql.ports.stages import LeafStage
from dsdb.sql.ports.transactions import LockStrength, StageRunner, StatementRetryError, Transaction
from dsdb.sql.resources.memory_budget import HeldRows
from dsdb.sql.resources.slices import pause, slices
from dsdb.sql.rows.result_columns import ResultColumn, arrow_schema, rows_of_batch
from dsdb.sql.table.column_changes import differing, table_batch
from dsdb.sql.table.table_rows import Row, TableRows
from dsdb.sql.table.writer import CHECKED_KEYS_MAX, IndexEntries
from dsdb.storage.batch_sizes import PROBE_ROWS, BatchRows
from dsdb.storage.encoding.row_arrow import arrow_type
from dsdb.storage.keys import Span, key_after

with deferrable_imports():
    import pyarrow.compute as pc

    from dsdb.sql.execute.writes.on_conflict import OnConflict, RepeatedKeyError

SCANNED_ROWS_PER_KEY = 16
"""A lookup costs about as much as scanning this many rows, and making their keys."""
MATCHED_ROWS_MAX = 16_384
"""Scanned rows whose keys are made between two checkpoints."""


class StoredRows(NamedTuple):
    """Some rows.  places: of their keys, among the wanted ones."""

    places: npt.NDArray[np.int64]
    rows: pa.RecordBatch


async def stored_rows(
    table: TableRows,
    keys: Sequence[bytes],
    runner: StageRunner,
    txn: Transaction,
    *,
    keys_only: bool = False,
    carried: Set[int] = frozenset(),
) -> AsyncGenerator[StoredRows]:
    """Yield the rows at some distinct, ascending keys, in any order.  keys_only: only the columns of the key.  Raises PortError.

    If the keys are many, and their span has not many more rows, it scans the span and keeps the rows at the keys.  Otherwise it looks up
    each key.  The transaction records the read of each key, also if it has no row.  A scan records its whole span.
    """
    if not keys:
        return
    span, positions = Span(keys[0], key_after(keys[-1])), table.key_positions if keys_only else range(len(table.layout.columns))
    if len(keys) <= bulk_limits.LOOKED_UP_KEYS_MAX or await _has_more_rows(table, span, SCANNED_ROWS_PER_KEY * len(keys), runner, txn):
        carried = table.in_arrow(carried)
        sizes = BatchRows(PROBE_ROWS if table.detachable else CHECKED_KEYS_MAX, CHECKED_KEYS_MAX)
        for part in sizes.of(len(keys)):
            values = await txn.get(keys[part], table.wanted_ids(frozenset(positions) - carried))
            found = {at: value for at, value in enumerate(values, part.start) if value is not None}
            sizes.note(len(found), sum(map(len, found.values())))
            if found:
                yield StoredRows(np.array(list(found), np.int64), table.decode_batch(list(found.values()), carried).select(positions))
        return
    schema = pa.schema([pa.field(f"c{at}", arrow_type(table.layout.columns[at])) for at in positions])
    place_of, stage = dict(zip(keys, range(len(keys)))), LeafStage(scan=table.scan(positions, schema.names, spans=(span,), carried=carried))
    async with aclosing(runner.run(stage, txn)) as batches:  # type: ignore[type-var]
        async for batch in batches:
            for begin in range(0, batch.num_rows, MATCHED_ROWS_MAX):
                rows = batch.slice(begin, MATCHED_ROWS_MAX).cast(schema)
                scanned = table.keys_of([rows.column(f"c{at}") for at in table.key_positions])
                places = np.fromiter(map(place_of.get, scanned, repeat(-1)), np.int64, len(scanned))
                if (is_wanted := places >= 0).any():
                    yield StoredRows(places[is_wanted], rows.filter(is_wanted))
                await turn()


async def _has_more_rows(table: TableRows, span: Span, count: int, runner: StageRunner, txn: Transaction) -> bool:
    scan = table.scan(table.key_positions[:1], ("key",), spans=(span,), limit=count + 1)
    with txn.unrecorded():
        async with aclosing(runner.run(LeafStage(scan=scan), txn)) as batches:  # type: ignore[type-var]
            return sum([batch.num_rows async for batch in batches]) > count


class MovedKeyError(Exception):
    """DO UPDATE changes a key that finds rows.  parts: all proposed rows, complete and checked, in the order of the source."""

    def __init__(self, parts: AsyncGenerator[list[Row]]) -> None:
        super().__init__()
        self.parts = parts


class _Updates:
    """The decided updates of one run.  Its spool has the old row, the new one, and the number of the proposed one."""

    def __init__(self, proposed: pa.Table, spool: SpoolPart) -> None:
        self.proposed, self.spool = proposed, spool
        self.is_inserted = np.ones(proposed.num_rows, np.bool_)
        """For each proposed row."""


class ManyUpserts:
    """One run of an INSERT … ON CONFLICT over Arrow batches."""

    def __init__(self, conflict: OnConflict, writing: Writing) -> None:
        self._conflict, self._writing, self._execution = conflict, writing, writing.run.execution
        self._write, self._columns, self._rows = conflict.compiled.write, conflict.compiled.columns, writing.writer.rows
        self._arbiters = conflict.arbiters
        self._sought = [each for each in self._arbiters if not (each.is_primary and self._rows.key_columns()[0].hidden)]
        """Without the index of row ids, which are always new."""
        self._update = conflict.update
        self._make_update, self._store_update = (conflict.update or WriteSteps(())).cut(Phase.STORE)
        self._schema = arrow_schema([ResultColumn(f"c{at}", column.type) for at, column in enumerate(self._columns)])

    async def write(self, found: pa.Table) -> None:
        """Write the rows of the source.  Raises MovedKeyError, SqlErrors, PortError."""
        spool = self._execution.services.duckdb.spool(share=2 * WRITTEN_SHARE)
        with spool.part(self._schema) as part:
            async for batch in batches_of(found):
                await part.add(await self._conflict.propose.columns(None, batch, self._writing))
            proposed = await part.finish()
        if self._execution.is_weak:
            await self._lock(proposed)
        with spool.part(pa.schema([*self._schema, *self._schema, pa.field("number", pa.int64())])) as part:
            updates = _Updates(proposed, part)
            await (self._skip_conflicts(updates) if self._update is None else self._update_conflicts(updates))
            await self._store(updates)

    # ---- Locking ----

    async def _lock(self, proposed: pa.Table) -> None:
        """Lock the keys that will be inserted and the rows that will be updated, as they are at the resulting read timestamp."""
        txn = self._execution.txn.unmarked
        for _ in range(SEARCHES_MAX):
            read_ts = await txn.read_timestamp()
            await lock_in_order(self._keys_to_lock(proposed), LockStrength.NO_KEY_UPDATE, self._execution)
            if txn.read_ts == read_ts or self._locks_all_keys:
                return
        raise StatementRetryError("other transactions changed the conflicting rows too often")

    @property
    def _locks_all_keys(self) -> bool:
        return self._update is not None and self._arbiters[0].is_primary

    async def _keys_to_lock(self, proposed: pa.Table) -> AsyncGenerator[list[bytes]]:
        txn, runner = self._execution.txn.unmarked, self._execution.services.runner
        for arbiter in self._sought:
            async with aclosing(self._groups(proposed, arbiter)) as parts:
                async for groups in parts:
                    is_wanted, row_keys = np.ones(len(groups.keys), np.bool_), list[bytes]()
                    sought = [] if self._locks_all_keys else groups.keys
                    with txn.unrecorded():
                        async with aclosing(stored_rows(arbiter.rows, sought, runner, txn, keys_only=self._update is None)) as found:
                            async for stored in found:
                                is_wanted[stored.places] = False
                                row_keys += [] if self._update is None else arbiter.row_keys(stored.rows)
                    yield [*compress(groups.keys, is_wanted.tolist()), *row_keys]

    # ---- Finding conflicts ----

    async def _groups(self, proposed: pa.Table, arbiter: IndexEntries) -> AsyncGenerator[KeyGroups]:
        """Yield the proposed rows that can conflict, by their keys.  They have their numbers, and for DO UPDATE then all columns."""
        with closing(KeySorter(self._execution.services.duckdb.spill_directory)) as sorter:
            begin = 0
            async for batch in batches_of(proposed):
                places, keys = await _checked_keys(arbiter, batch)
                rows = () if self._update is None else (batch if len(keys) == batch.num_rows else batch.take(places)).columns
                await sorter.add(keys, [pa.array(places + begin), *rows])
                begin += batch.num_rows
            async with aclosing(sorter.groups(bulk_limits.GATHER_ROWS)) as parts:
                async for groups in parts:
                    yield groups

    async def _existing(self, arbiter: IndexEntries, keys: list[bytes]) -> AsyncGenerator[StoredRows]:
        """Yield the rows that have some keys of an arbiter.  For DO NOTHING, only their places count."""
        txn, runner = self._execution.txn.unmarked, self._execution.services.runner
        carried = self._write.carried if arbiter.is_primary else frozenset()
        async with aclosing(stored_rows(arbiter.rows, keys, runner, txn, keys_only=self._update is None, carried=carried)) as parts:
            if arbiter.is_primary or self._update is None:
                async for stored in parts:
                    yield stored
                return
            places = {key: place async for stored in parts for key, place in zip(arbiter.row_keys(stored.rows), stored.places.tolist())}
        row_keys = sorted(places)
        in_order = np.array([places[key] for key in row_keys], np.int64)
        async with aclosing(stored_rows(self._rows, row_keys, runner, txn, carried=self._write.carried)) as parts:
            async for stored in parts:
                yield StoredRows(in_order[stored.places], stored.rows)

    # ---- DO NOTHING ----

    async def _skip_conflicts(self, updates: _Updates) -> None:
        is_inserted, repeated = updates.is_inserted, list[Places]()
        for arbiter in self._sought:
            # For each row that shares its key with others, the number of the first of them.
            firsts = np.full(len(is_inserted), -1)
            async with aclosing(self._groups(updates.proposed, arbiter)) as parts:
                async for groups in parts:
                    numbers = groups.columns[0].to_numpy()
                    firsts[numbers] = np.repeat(np.where(groups.sizes > 1, numbers[groups.starts[:-1]], -1), groups.sizes)
                    async with aclosing(self._existing(arbiter, groups.keys)) as found:
                        async for stored in found:
                            is_inserted[numbers[groups.rows_of(stored.places)[0]]] = False
            if (firsts >= 0).any():
                repeated.append(firsts)
        if not repeated:
            return
        # A row that one arbiter skips takes no key in the others, so these rows need their order.
        contested = np.flatnonzero(is_inserted & reduce(np.logical_or, [firsts >= 0 for firsts in repeated]))
        is_taken = [bytearray(len(is_inserted)) for _ in repeated]
        for part in slices(range(len(contested)), len(repeated)):
            numbers = contested[part.start : part.stop]
            for number, *own in zip(numbers.tolist(), *[firsts[numbers].tolist() for firsts in repeated]):
                shared = [(taken, first) for taken, first in zip(is_taken, own) if first >= 0]
                if any(taken[first] for taken, first in shared):
                    is_inserted[number] = False
                    continue
                for taken, first in shared:
                    taken[first] = True
            await pause(part)

    # ---- DO UPDATE ----

    async def _update_conflicts(self, updates: _Updates) -> None:
        repeated: RepeatedKeyError | None = None
        async with aclosing(self._groups(updates.proposed, self._arbiters[0])) as parts:
            async for groups in parts:
                is_new, repeats = np.ones(len(groups.keys), np.bool_), list[int]()
                async with aclosing(self._existing(self._arbiters[0], groups.keys)) as found:
                    async for stored in found:
                        is_new[stored.places] = False
                        repeats += await self._update_rows(groups, stored, updates)
                repeats += groups.starts[:-1][is_new & (groups.sizes > 1)][:1].tolist()
                if repeats and repeated is None:
                    row = table_batch(self._rows, groups.columns[1:]).slice(repeats[0], 1)
                    repeated = RepeatedKeyError(self._rows, rows_of_batch(row, self._columns)[0])
        # Only now, because a row that a later one moves to its key, or away from it, may change the outcome.
        if repeated is not None:
            raise repeated

    async def _update_rows(self, groups: KeyGroups, stored: StoredRows, updates: _Updates) -> list[int]:
        """Decide on the proposed rows that meet some stored ones.  Return the place of an updating one that another follows, if any."""
        places, owners = groups.rows_of(stored.places)
        numbers, *excluded = [column.take(places) for column in groups.columns]
        updates.is_inserted[numbers.to_numpy()] = False
        both = pa.RecordBatch.from_arrays([*stored.rows.take(owners).columns, *excluded], names=self._schema.names * 2)
        updating = np.flatnonzero(await self._conflict.condition.holds(both, self._writing))
        if not len(updating):
            return []
        # Only the first of them can update a row.
        updating = updating[np.diff(owners[updating], prepend=-1) > 0]
        both, numbers, places, owners = both.take(updating), numbers.take(updating), places[updating], owners[updating]
        olds = table_batch(self._rows, both.columns[: len(self._columns)])
        news = await self._make_update.columns(olds, both, self._writing)
        if await self._moves_keys(self._arbiters[0], olds, news) or await self._moves_keys(self._write.writer.primary, olds, news):
            raise MovedKeyError(row_parts(updates.proposed, self._columns))
        names = [*self._schema.names * 2, "number"]
        await updates.spool.add(pa.RecordBatch.from_arrays([*olds.columns, *news.columns, numbers], names=names))
        return [int(place) for place in places[places + 1 < groups.starts[stored.places[owners] + 1]][:1]]

    async def _moves_keys(self, index: IndexEntries, olds: pa.RecordBatch, news: pa.RecordBatch) -> bool:
        moving = index.moved_by(self._writing.positions)
        if not moving or not (differs := differing(olds, news, moving)).true_count:
            return False
        return (await _checked_keys(index, olds.filter(differs)))[1] != (await _checked_keys(index, news.filter(differs)))[1]

    # ---- Writing ----

    async def _store(self, updates: _Updates) -> None:
        proposed, is_inserted, updated = updates.proposed, updates.is_inserted, await updates.spool.finish()
        write, width, returned = self._write, len(self._columns), HeldRows[Row]("the written rows need")

        async def written(news: pa.RecordBatch) -> None:
            if write.is_returning:
                async with aclosing(row_parts(pa.table(news), self._columns)) as parts:
                    async for rows in parts:
                        returned.take(rows)

        async with self._writing.by_columns():
            async for batch in batches_of(updated):
                olds, news = (table_batch(self._rows, batch.columns[begin : begin + width]) for begin in (0, width))
                await written(await self._store_update.columns(olds, news, self._writing))
            begin = 0
            async for batch in batches_of(proposed):
                if (own := is_inserted[begin : begin + batch.num_rows]).any():
                    await written(await self._conflict.insert.columns(None, batch.filter(own), self._writing))
                begin += batch.num_rows
        if write.is_returning:
            order = np.argsort(np.concatenate([updated.column("number").to_numpy(), np.flatnonzero(is_inserted)]))
            for part in slices(range(len(order)), 1):
                self._writing.give_back([returned[at] for at in order[part.start : part.stop].tolist()])
                await pause(part)


async def _checked_keys(arbiter: IndexEntries, rows: pa.RecordBatch) -> tuple[Places, list[bytes]]:
    """Return the places and the keys of the rows that conflict with equal ones: not those outside a partial index, or distinct by NULL."""
    places = np.arange(rows.num_rows)
    if (is_included := await arbiter.includes(rows)) is not None:
        places, rows = places[is_included.to_numpy(zero_copy_only=False)], rows.filter(is_included)
    entries = rows if arbiter.is_primary else await arbiter.of_included(rows)
    key = entries.select(arbiter.rows.key_positions)
    if arbiter.rows.table.primary.null_suffix:
        is_checked = reduce(pc.and_, [column.is_valid() for column in key.columns])
        places, key = places[is_checked.to_numpy(zero_copy_only=False)], key.filter(is_checked)
    return places, await keys_in_pieces(arbiter.rows, key)
