"""Finds and locks the rows of a foreign key's child that refer to some keys.

    keys ─▶ their spans in an index of the child, or else a scan of the table ─▶ primary keys ─▶ lock and read ─▶ test each row

An action that has column forms gets many rows as their primary keys, and reads them as Arrow columns (`many_references.read_children`).

Invariants:
- The commit checks the last search at every level.  Below SERIALIZABLE, a search whose rows had to be waited for is undone and repeated.

Not here: what becomes of these rows (`foreign_keys`), and the search for many keys (`many_references`).
"""

import math
from collections.abc import AsyncGenerator, Awaitable, Container, Iterable, Iterator, Mapping, Sequence
from contextlib import aclosing
from itertools import chain, islice, takewhile
from typing import Any, NamedTuple

import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.sql.catalog.descriptors import ColumnDescriptor, IndexState, TableDescriptor
from dsdb.sql.catalog.lock_modes import LockMode
from dsdb.sql.catalog.row_layouts import layout_column
from dsdb.sql.execute.operators import bulk_limits
from dsdb.sql.execute.operators.locks import in_parts
from dsdb.sql.execute.writes.late_writes import LateWrites
from dsdb.sql.execute.writes.source_rows import SEARCHES_MAX, lock_in_order
from dsdb.sql.execute.writes.touched_keys import TouchedKeys
from dsdb.sql.locks.lock_rows import Lock, table_lock
from dsdb.sql.ports.stages import LeafStage
from dsdb.sql.ports.transactions import Isolation, LockStrength, SpanScan, StatementRetryError, Transaction
from dsdb.sql.resources.slices import SLICE_ROWS_MAX, pause, slices
from dsdb.sql.session.context.counts import ScanCounter
from dsdb.sql.session.context.execution import LOCKED_ROWS_MAX, Execution
from dsdb.sql.table.index_table import index_table, row_key_bytes
from dsdb.sql.table.kept_columns import KeptBatch, KeptColumns
from dsdb.sql.table.references import Reference, RemovedKey, is_exact
from dsdb.sql.table.table_rows import Row, RowReading, TableRows, picker, rows_of
from dsdb.storage.batch_sizes import PROBE_ROWS, BatchRows, cut
from dsdb.storage.datum import Datum
from dsdb.storage.encoding.row_arrow import datums_to_arrow
from dsdb.storage.errors import ValueRangeError
from dsdb.storage.keys import Span, joined_spans
from dsdb.storage.wanted_columns import WantedColumns

with deferrable_imports():
    import pyarrow.compute as pc

SPANS_SCANNED_MAX = 512
"""Up to this many spans are read by the transaction itself.  More, and those with many rows, are read by a stage."""
CHILDREN_LOCKED_MAX = 64
"""A serializable action locks up to this many rows before it changes them."""
KEYS_READ_MAX = 4_096
"""Keys that are read together."""


class KeptKeys:
    """Primary keys, in the order in which they were added.  All but the latest can wait in a file.  Its methods raise DiskFullError."""

    def __init__(self) -> None:
        self._kept: KeptColumns | None = None
        self._batches, self._latest, self._count = list[KeptBatch](), list[bytes](), 0

    def __len__(self) -> int:
        return self._count + len(self._latest)

    def __iter__(self) -> Iterator[bytes]:
        for batch in self._batches:
            yield from batch()["key"].to_pylist()
        yield from self._latest

    def add(self, keys: Iterable[bytes]) -> None:
        """Add some keys."""
        self._latest += keys
        if len(self._latest) > KEYS_READ_MAX:
            self._kept = self._kept or KeptColumns()
            self._batches.append(self._kept.keep(pa.record_batch([pa.array(self._latest, pa.large_binary())], names=["key"]), (0,)))
            self._count, self._latest = len(self), []

    def listed_if_few(self) -> "list[bytes] | KeptKeys":
        """Return up to KEYS_READ_MAX keys as a list."""
        return self if self._batches else self._latest

    async def parts(self) -> AsyncGenerator[list[bytes]]:
        """Yield the keys in lists, and let other tasks run between them."""
        rest = iter(self)
        while part := list(islice(rest, KEYS_READ_MAX)):
            yield part
            await pause(part)


class KeptRows:
    """Many rows that a search has found.  Their stored values can wait in a file.  Its methods raise DiskFullError."""

    def __init__(self, reading: RowReading) -> None:
        self._decode, self._kept, self._batches = reading.decode, KeptColumns(), list[KeptBatch]()
        self._count = 0

    def __len__(self) -> int:
        return self._count

    def __iter__(self) -> Iterator[Row]:
        return chain.from_iterable(self.parts())

    def add(self, stored: Mapping[bytes, bytes]) -> None:
        """Add values by their primary keys."""
        if stored:
            arrays = [pa.array(list(stored), pa.large_binary()), pa.array(list(stored.values()), pa.large_binary())]
            self._batches.append(self._kept.keep(pa.record_batch(arrays, names=["key", "value"]), (0, 1)))
            self._count += len(stored)

    async def keys_besides(self, known: TouchedKeys) -> KeptKeys:
        """Return the primary keys that are not in a set."""
        found = KeptKeys()
        for batch in self._batches:
            for part in slices(batch()["key"].to_pylist(), 1):
                found.add([key for key in part if key not in known and key not in known.spilled])
                await pause(part)
        return found

    def parts(self) -> Iterator[list[Row]]:
        """Yield the rows, as they were added."""
        for batch in self._batches:
            yield [self._decode(value) for value in batch()["value"].to_pylist()]


class UnreadRows(NamedTuple):
    """The primary keys of many rows, among which are all that refer to some keys.  Below SERIALIZABLE they are locked."""

    keys: list[bytes] | KeptKeys


def checking_lock(table: TableDescriptor) -> Lock:
    """Return the lock on a table that the checks of foreign keys read.  The statement takes it at its end."""
    return table_lock(table, LockMode.ROW_SHARE, is_implicit=True)


def referring_rows(reference: Reference) -> "ReferringRows":
    """Return the compiled search of a foreign key."""
    search: ReferringRows = reference.search or ReferringRows(reference)
    reference.search = search
    return search


class ReferringRows:
    """The search for one version of both tables."""

    def __init__(self, reference: Reference) -> None:
        child = reference.child
        self._reference, self._rows, self.lock = reference, rows_of(child), checking_lock(child)
        self.index, self.order = _best_index(reference)
        """The child's index that finds the rows, as a table, and the places of its first columns in the parent's index."""
        self._is_exact = len(self.order) == len(reference.child_positions)
        """Whether all rows in a span of it refer to its values."""
        types = [child.columns[at].type for at in reference.child_positions]
        self._is_narrow = self._is_exact or (self.index is None and reference.is_alike and len(types) == 1 and is_exact(types[0]))
        """Whether the same holds for its candidates, which a scan of the table filters by one column."""
        self._in_order, self._counter = picker(self.order), ScanCounter(child, () if self.index is None else [self.index.table.primary])
        within = {column.column_id: at for at, column in enumerate((self.index or self._rows).table.columns)}
        self._key_positions = [within[part.column_id] for part in child.primary.columns]
        self._key_values = picker(self._key_positions)
        is_secondary = self.index is not None and self.index.prefix != self._rows.prefix
        self._key_bytes = row_key_bytes(self._rows, self.index, self._key_positions) if self.index and is_secondary else 0
        """If this is set, the search reads only the keys of entries."""
        self._for_checks = self._rows.carrying(self._rows.detachable.difference(reference.child_positions))
        self.actions = LateWrites[Any]()
        """The compiled actions of the cascades that begin with this foreign key."""

    def of_removed(
        self,
        keys: Mapping[bytes, RemovedKey],
        execution: Execution,
        rows_max: int | None = None,
        strength: LockStrength = LockStrength.KEY_SHARE,
        reading: RowReading | None = None,
        candidates: list[bytes] | None = None,
    ) -> Awaitable[list[Row] | KeptRows]:
        """Do what `find` does for keys that rows of the parent have lost."""
        values = [self._reference.parent_values(removed.old) for removed in keys.values()]
        return self.find(keys, values, execution, rows_max, strength, reading, candidates)

    async def to_change(
        self,
        keys: Mapping[bytes, RemovedKey],
        execution: Execution,
        strength: LockStrength,
        reading: RowReading,
        candidates: list[bytes] | None,
    ) -> list[Row] | KeptRows | UnreadRows:
        """Do the same, but leave many rows unread, unless the search also finds many that refer to other keys."""
        values = [self._reference.parent_values(removed.old) for removed in keys.values()]
        return await self._find(keys, values, execution, None, strength, reading, candidates, may_leave_unread=self._is_narrow)

    async def find(
        self,
        keys: Container[object],
        values: Sequence[Row],
        execution: Execution,
        rows_max: int | None = None,
        strength: LockStrength = LockStrength.KEY_SHARE,
        reading: RowReading | None = None,
        candidates: list[bytes] | None = None,
    ) -> list[Row] | KeptRows:
        """Return the newest rows that refer to some keys, at most `rows_max`.

        values: of each key, as in the parent's index; strength: of the locks on these rows, which is higher if they will be changed;
        reading: by default, the rows have placeholders for all large values but those of the foreign key; candidates: of `search_together`.
        """
        found = await self._find(keys, values, execution, rows_max, strength, reading or self._for_checks, candidates)
        assert not isinstance(found, UnreadRows), "it has not allowed that"
        return found

    async def _find(
        self,
        keys: Container[object],
        values: Sequence[Row],
        execution: Execution,
        rows_max: int | None,
        strength: LockStrength,
        reading: RowReading,
        candidates: list[bytes] | None,
        *,
        may_leave_unread: bool = False,
    ) -> list[Row] | KeptRows | UnreadRows:
        if not values:
            return []
        txn, changes = execution.txn, strength is not LockStrength.KEY_SHARE
        read_max = bulk_limits.ROWS_ONE_BY_ONE_MAX if may_leave_unread else math.inf
        if not execution.is_weak:
            row_keys, stored = (
                await self._candidates(values, execution, rows_max, reading.wanted) if candidates is None else (candidates, [])
            )
            if len(row_keys) > read_max:
                return UnreadRows(row_keys)
            if changes and 0 < len(row_keys) <= CHILDREN_LOCKED_MAX:
                stored = await execution.get_for_update([*row_keys], reading.wanted)
            return await self._rows_referring_to(keys, row_keys, stored, txn, rows_max, reading)
        locked, mark = TouchedKeys(), txn.savepoint()
        try:
            for _ in range(SEARCHES_MAX):
                # Under READ COMMITTED, a lock on a row that is newer than the statement's timestamp moves that timestamp.
                read_ts = txn.read_ts if changes and txn.isolation is Isolation.READ_COMMITTED else None
                with txn.checked():
                    row_keys, stored = await self._candidates(values, execution, rows_max, reading.wanted)
                    is_read_by_locks = read_ts is not None and self._is_exact and not locked and 0 < len(row_keys) <= KEYS_READ_MAX
                    is_read_later = is_read_by_locks or len(row_keys) > read_max
                    rows = [] if is_read_later else await self._rows_referring_to(keys, row_keys, stored, txn, rows_max, reading)
                if len(row_keys) > read_max:
                    if await _lock_unchanged(row_keys, strength, execution):
                        return UnreadRows(row_keys)
                    txn.rollback_to(mark)
                    continue
                if is_read_by_locks:
                    new = row_keys
                else:
                    new = sorted(set(map(self._rows.key, rows)) - locked) if isinstance(rows, list) else await rows.keys_besides(locked)
                if not new or (len(rows) > LOCKED_ROWS_MAX and not changes):
                    return rows
                if len(new) > KEYS_READ_MAX and changes and isinstance(new, KeptKeys):
                    await lock_in_order(new.parts(), strength, execution)
                else:
                    new = [*new] if is_read_by_locks else sorted(new)
                    for begin in range(0, len(new), KEYS_READ_MAX):
                        stored = await execution.get_unique(new[begin : begin + KEYS_READ_MAX], strength, reading.wanted)
                if read_ts is not None and txn.read_ts == read_ts:
                    return await self._rows_referring_to(keys, new, stored, txn, rows_max, reading) if is_read_by_locks else rows
                # The holders of their locks may have changed these rows, so the commit must not check this search.
                txn.rollback_to(mark)
                await _note_locked(new, locked)
        finally:
            txn.release(mark)
        raise StatementRetryError("other transactions changed the referring rows too often")

    async def _rows_referring_to(
        self,
        keys: Container[object],
        row_keys: list[bytes] | KeptKeys,
        stored: Sequence[bytes | None],
        txn: Transaction,
        rows_max: int | None,
        reading: RowReading,
    ) -> list[Row] | KeptRows:
        """Return those of some candidates that refer to some keys.  stored: their values; empty if they have yet to be read."""
        if not row_keys:
            return []
        if len(row_keys) > KEYS_READ_MAX:
            return await self._many_referring_to(keys, row_keys, txn, rows_max, reading)
        stored = stored or await txn.get([*row_keys], reading.wanted)
        found = [row for row in map(reading.decode, filter(None, stored)) if self._reference.key_in_child(row) in keys]
        if len(stored) > SLICE_ROWS_MAX:
            await pause(stored)
        return found[:rows_max]

    async def _many_referring_to(
        self, keys: Container[object], row_keys: list[bytes] | KeptKeys, txn: Transaction, rows_max: int | None, reading: RowReading
    ) -> list[Row] | KeptRows:
        found, sizes = KeptRows(reading), BatchRows(min(PROBE_ROWS, KEYS_READ_MAX), KEYS_READ_MAX)
        rest = iter(row_keys)
        for part in sizes.of(len(row_keys)):
            some = list(islice(rest, part.stop - part.start))
            stored = {key: value for key, value in zip(some, await txn.get(some, reading.wanted)) if value}
            sizes.note(len(stored), sum(map(len, stored.values())))
            found.add({key: value for key, value in stored.items() if self._reference.key_in_child(reading.decode(value)) in keys})
            if rows_max is not None and len(found) >= rows_max:
                return list(islice(found, rows_max))
            await pause(some)
        return found

    async def _candidates(
        self, values: Sequence[Row], execution: Execution, rows_max: int | None, wanted: WantedColumns
    ) -> tuple[list[bytes] | KeptKeys, list[bytes | None]]:
        """Return the primary keys of the rows that may refer to some values.  Also return these rows, if the search has read them."""
        index, limit = self.index, rows_max if self._is_exact else None
        spans = None if index is None else joined_spans(filter(None, map(self._span, values)))
        pairs: list[tuple[bytes, bytes]] | None = None
        if spans is not None and len(spans) <= SPANS_SCANNED_MAX:
            share = limit or KEYS_READ_MAX // (len(spans) or 1)
            scanned = await execution.txn.scan_many([SpanScan(span, share, False, self._key_bytes > 0, wanted) for span in spans])
            pairs = [*chain.from_iterable(scanned)] if limit or share not in map(len, scanned) else None
        stored: list[bytes | None] = []
        if index is None or pairs is None:
            row_keys = await self._by_stage(values, spans, limit, execution)
        elif index.prefix == self._rows.prefix:
            row_keys, stored = [key for key, _ in pairs], [value for _, value in pairs]
        else:
            row_keys = self._row_keys(index, pairs)
        self._counter.note(execution, 1, len(row_keys))
        return row_keys, stored

    def short_scans(self, keys: Mapping[bytes, RemovedKey]) -> list[SpanScan]:
        """Return the scans for the first candidates of each removed key; none without an index."""
        values = () if self.index is None else [self._reference.parent_values(each.old) for each in keys.values()]
        only_keys = self._key_bytes > 0 or (self.index is not None and self.index.prefix == self._rows.prefix)
        return [SpanScan(span, CHILDREN_LOCKED_MAX, False, only_keys) for span in joined_spans(filter(None, map(self._span, values)))]

    def candidates_in(self, pairs: Sequence[tuple[bytes, bytes]], execution: Execution) -> list[bytes]:
        """Return the primary keys for all that these scans have read."""
        self._counter.note(execution, 1, len(pairs))
        if self.index is None or self.index.prefix == self._rows.prefix:
            return [key for key, _ in pairs]
        return self._row_keys(self.index, pairs)

    def _row_keys(self, index: TableRows, entries: Sequence[tuple[bytes, bytes]]) -> list[bytes]:
        if self._key_bytes:
            return [self._rows.prefix + key[-self._key_bytes :] for key, _ in entries]
        return [self._rows.key_of(self._key_values(index.decode(value))) for _, value in entries]

    def _span(self, values: Row) -> Span | None:
        assert self.index is not None, "only with an index"
        try:
            return self.index.key_codec.span_of_prefix(self._in_order(values), self.index.prefix)
        except ValueRangeError:
            return None  # the child's column is too narrow for this value

    async def _by_stage(
        self, values: Sequence[Row], spans: Sequence[Span] | None, limit: int | None, execution: Execution
    ) -> list[bytes] | KeptKeys:
        """Return the primary keys in some spans of the index.  Without one, return those of the rows that may have some values."""
        index, tested = self.index or self._rows, self._reference.child_positions if spans is None and self._reference.is_alike else ()
        positions = [*self._key_positions, *tested]
        columns, width = [index.table.columns[at] for at in positions], len(self._key_positions)
        wanted = [_arrow_values(column, some) for column, some in zip(columns[width:], zip(*values))]
        scan = index.scan(positions, [f"c{at}" for at in range(len(columns))], spans=None if spans is None else tuple(spans), limit=limit)
        found = KeptKeys()
        async with aclosing(execution.services.runner.run(LeafStage(scan=scan), execution.txn)) as batches:  # type: ignore[type-var]
            async for batch in batches:
                for at, some in enumerate(wanted, width):
                    batch = batch if some is None else batch.filter(pc.is_in(batch.column(at), value_set=some))
                for piece in cut(batch.select(range(width)), rows_max=KEYS_READ_MAX):
                    found.add(self._rows.keys_of(piece.columns))
                    await pause(range(len(piece)))
        return found.listed_if_few()


async def _lock_unchanged(keys: list[bytes] | KeptKeys, strength: LockStrength, execution: Execution) -> bool:
    """Lock many rows.  Tell whether all are as the statement sees them, and so as any later search has found them."""
    read_ts = execution.txn.read_ts
    await lock_in_order(keys.parts() if isinstance(keys, KeptKeys) else in_parts(keys), strength, execution)
    return read_ts is not None and execution.txn.read_ts == read_ts


async def _note_locked(keys: list[bytes] | KeptKeys, locked: TouchedKeys) -> None:
    """Add keys to a set.  Those of a list stay in memory, because a search that finds few rows does not look in the file."""
    if isinstance(keys, list):
        locked.update(keys)
        return
    async with aclosing(keys.parts()) as parts:
        async for part in parts:
            locked.update(part)
            await locked.limit()


async def search_together(lost: Mapping[Reference, Mapping[bytes, RemovedKey]], execution: Execution) -> dict[Reference, list[bytes]]:
    """Find the candidates of several foreign keys with one read, for those that have few.  Only at SERIALIZABLE.

    They stay complete while the statement only deletes rows.  So they end before the first child whose triggers or rules may write.
    """
    if sum(map(len, lost.values())) * CHILDREN_LOCKED_MAX > KEYS_READ_MAX:
        return {}
    plain = takewhile(lambda each: not (each.child.triggers or each.child.rules or each.foreign_key.parent_key), lost)
    scans = {each: own for each in plain if (own := referring_rows(each).short_scans(lost[each]))}
    if len(scans) < 2:
        return {}
    scanned, found = iter(await execution.txn.scan_many([*chain(*scans.values())])), dict[Reference, list[bytes]]()
    for reference, own in scans.items():
        if CHILDREN_LOCKED_MAX not in map(len, parts := [next(scanned) for _ in own]):
            found[reference] = referring_rows(reference).candidates_in([*chain(*parts)], execution)
    return found


def _best_index(reference: Reference) -> tuple[TableRows | None, Sequence[int]]:
    """Return the child's index whose key begins with most columns of a foreign key, and the places of these in the parent's index."""
    child, best, best_order = reference.child, None, list[int]()
    column_ids = [child.columns[at].column_id for at in reference.child_positions]
    for index in (child.primary, *child.indexes) if reference.is_alike else ():
        if index.state is IndexState.PUBLIC and index.predicate is None and not (index.buckets or index.method):
            order = [*map(column_ids.index, takewhile(lambda each: each in column_ids, [part.column_id for part in index.columns]))]
            if len(order) > len(best_order):
                best, best_order = rows_of(child if index is child.primary else index_table(child, index)), order
    return best, best_order


def _arrow_values(column: ColumnDescriptor, values: Sequence[Datum]) -> pa.Array | None:
    """Return values as Arrow compares them with a column; None if it cannot tell whether they are equal."""
    if not is_exact(column.type):
        return None
    try:
        return datums_to_arrow(layout_column(column.column_id, column.type), values)
    except ValueRangeError:
        return None
