"""Writes the rows of a table: each row, and its entry in every index, from the old and the new row.

    insert(new) │ update(old ▸ new) │ delete(old)  ─▶  for each index:  old key removed, new key and value added  ─▶  transaction's buffer

A statement checks unique indexes at its end, over all its rows: `UPDATE t SET id = id + 1` works.  Outside a transaction block, the commit
checks that new keys are new.  Within one, the keys are read first, because the block goes on after the statement.  Below
SERIALIZABLE, these keys and removed ones are also locked, so that a second writer of a key waits for the outcome of the first.  Keys that
cannot exist are left to the commit in a block too: a hidden row id, and a key that refers to a parent which the transaction has created.

Invariants:
- After every commit, each index that is at least WRITE_ONLY has exactly the entries of each row that was written since it became so, and
  none for a deleted row or an old value.
- Two rows of one call with the same unique key raise 23505.

Not here: the other steps of a write (`dsdb.sql.execute.writes`), and writes of Arrow columns (`bulk_changes` there).
"""

from collections.abc import AsyncGenerator, Awaitable, Callable, Collection, Sequence
from typing import Protocol, TypeAlias

import pyarrow as pa
import trio

from dsdb.sql.catalog.descriptors import IndexDescriptor, IndexState, TableDescriptor
from dsdb.sql.ports.transactions import LockStrength, Transaction
from dsdb.sql.resources.slices import pause, slice_rows, slices
from dsdb.sql.table.column_changes import datum_rows
from dsdb.sql.table.index_table import index_table
from dsdb.sql.table.references import ChangedKeys, TableReferences
from dsdb.sql.table.skipped_rows import check_not_missed
from dsdb.sql.table.table_rows import Row, TableRows, picker, rows_of
from dsdb.sql.table.violations import unique_violation
from dsdb.storage.datum import Datum
from dsdb.storage.encoding.row_arrow import datums_to_arrow
from dsdb.storage.keys import Span

RowFunction: TypeAlias = Callable[[Sequence[Datum], Sequence[Datum]], Datum]
"""A compiled expression: (row, parameters) → datum."""

CHECKED_KEYS_MAX = 4_096
"""Keys that are read together before rows are written."""
COMPARED_ROWS_MAX = 256
"""An update of more rows does not look for the columns that keep their values."""
_PLAIN_TYPES = frozenset({int, str, bytes, bool, type(None)})


class WritingStatement(Protocol):
    """The statement that writes."""

    @property
    def txn(self) -> Transaction:
        """Its transaction."""

    @property
    def is_in_block(self) -> bool:
        """Whether the transaction goes on after the statement."""

    @property
    def changed_keys(self) -> ChangedKeys:
        """Its changes that concern foreign keys."""

    @property
    def is_weak(self) -> bool:
        """Whether its level is below SERIALIZABLE."""

    def get_unique(self, keys: Sequence[bytes], strength: LockStrength = ...) -> Awaitable[list[bytes | None]]:
        """Read keys of unique indexes.  Below SERIALIZABLE, lock them first."""

    def flush(self) -> Awaitable[None]:
        """Store the buffered writes as intents."""


_Entry: TypeAlias = tuple[TableRows, Row]
"""A unique index to which a statement adds a key, and its row there."""


class IndexEntries:
    """The entries of one index, computed from the rows of its table.

    expressions: compiled, in the order of the descriptor's; predicate: compiled WHERE of a partial index; operands: positions of the
    columns that these read.
    """

    extra_width = 0
    """About how many more values than of one entry are written for a row, for `slices`."""

    def __init__(
        self,
        table: TableDescriptor,
        index: IndexDescriptor,
        expressions: Sequence[RowFunction] = (),
        predicate: RowFunction | None = None,
        operands: Collection[int] = (),
    ) -> None:
        self.index = index
        self.rows = rows_of(index_table(table, index)) if index is not table.primary else rows_of(table)
        self.is_primary = index is table.primary
        self.is_kept = index.state >= IndexState.WRITE_ONLY
        """Whether new rows get entries."""
        self.is_unique = index.unique and index.state >= IndexState.ENFORCED
        """Whether duplicates are refused."""
        self.is_deferrable = index.is_deferrable and not index.exclusion and index.state >= IndexState.ENFORCED
        """Whether they are looked for at the end of the statement."""
        self.is_exclusive = bool(index.exclusion) and index.state >= IndexState.ENFORCED
        """Whether it enforces an EXCLUDE constraint."""
        self._predicate = predicate
        positions = {column.column_id: position for position, column in enumerate(table.columns)}
        computed = {found.column_id: value for found, value in zip(index.expressions, expressions)}
        self._sources: tuple[int | RowFunction, ...] = tuple(
            [positions.get(column.column_id, computed.get(column.column_id, -1)) for column in self.rows.table.columns]
        )
        self.positions = tuple(source for source in self._sources if isinstance(source, int))
        """Positions, in the table's rows, of the columns that entries have without a change."""
        self._operands = frozenset(operands)
        self.inputs = self._operands.union(self.rows.key_positions if self.is_primary else self.positions)
        """Positions of the table's columns that decide an entry; of the primary index, its key."""
        self._table_rows = rows_of(table)
        within = {column.column_id: position for position, column in enumerate(self.rows.table.columns)}
        self._row_key_positions = tuple([within[part.column_id] for part in table.primary.columns])
        self._is_plain = len(self.positions) == len(self._sources) and predicate is None
        self._picked = picker(self.positions) if self._is_plain and not self.is_primary else None

    def moved_by(self, positions: Collection[int]) -> list[int]:
        """Return those of some positions whose columns decide an entry."""
        return sorted(self.inputs.intersection(positions))

    def row(self, row: Row) -> Row | None:
        """Return the index's row for a row of the table; None if a partial index leaves it out."""
        if self._picked is not None:
            return self._picked(row)
        if self.is_primary:
            return row
        if self._predicate is not None and self._predicate(row, ()) is not True:
            return None
        return tuple([row[source] if isinstance(source, int) else source(row, ()) for source in self._sources])

    def entries(self, row: Row) -> Sequence[Row]:
        """Return all entries of a row of the table."""
        entry = self.row(row)
        return () if entry is None else (entry,)

    def replace(self, old: Row, new: Row, txn: Transaction) -> None:
        """Replace the entries of a row in an index whose keys are distinct, because they contain the row's own."""
        old_entry, entry = self.row(old), self.row(new) if self.is_kept else None
        old_key = None if old_entry is None else self.rows.key(old_entry)
        key = None if entry is None else self.rows.key(entry)
        if old_key is not None and old_key != key:
            txn.delete(old_key)
        if key is not None and entry is not None:
            txn.put(key, self.rows.value(entry))

    def spans_of_equals(self, rows: Sequence[Row]) -> list[Span]:
        """Return the spans in which a deferrable index has the entries of some rows of the table, with their duplicates."""
        return [span for row in rows if (entry := self.row(row)) is not None and (span := self.rows.span_of_equals(entry)) is not None]

    def row_key(self, entry: Row) -> bytes:
        """Return the primary key of the table's row that an entry belongs to."""
        return self._table_rows.key_of([entry[position] for position in self._row_key_positions])

    def row_keys(self, entries: pa.RecordBatch) -> list[bytes]:
        """Return what `row_key` returns for each of many entries."""
        return self._table_rows.keys_of(entries.select(self._row_key_positions).columns)

    @property
    def plain_positions(self) -> tuple[int, ...] | None:
        """Positions of the entries' columns in the table's rows; None if entries must be computed row by row."""
        return self.positions if self._is_plain else None

    async def batches(self, rows: pa.RecordBatch) -> AsyncGenerator[pa.RecordBatch, None]:
        """Yield the entries of many rows.  Pause if they must be computed."""
        is_included = await self.includes(rows)
        yield await self.of_included(rows if is_included is None else rows.filter(is_included))

    async def includes(self, rows: pa.RecordBatch) -> pa.BooleanArray | None:
        """Tell which rows a partial index has; None for other indexes."""
        if self._predicate is None:
            return None
        return pa.array([truth is True for truth in await self._computed(self._predicate, rows)], pa.bool_())

    async def of_included(self, rows: pa.RecordBatch) -> pa.RecordBatch:
        """Return an entry for each of some rows that the index has."""
        columns = [
            rows.column(source) if isinstance(source, int) else datums_to_arrow(layout, await self._computed(source, rows))
            for source, layout in zip(self._sources, self.rows.layout.columns)
        ]
        return pa.RecordBatch.from_arrays(columns, names=[f"c{at}" for at in range(len(columns))])

    async def _computed(self, function: RowFunction, rows: pa.RecordBatch) -> list[Datum]:
        """Evaluate an expression for each row.  The engine might round or spell a value differently, which would lose its entry."""
        values: list[Datum] = []
        for part in slices(range(rows.num_rows), len(self._operands) + 1):
            operands = datum_rows(self._table_rows.layout.columns, rows.slice(part.start, len(part)), self._operands)
            values += [function(row, ()) for row in operands]
            await pause(part)
        return values


class TableWriter:
    """Writes rows of one table."""

    def __init__(self, table: TableDescriptor, secondary: Sequence[IndexEntries] = (), references: TableReferences | None = None) -> None:
        """secondary: of all indexes that are not ABSENT."""
        self.table = table
        self.rows = rows_of(table)
        self.primary = IndexEntries(table, table.primary)
        self.secondary = tuple(secondary)
        self._kept = (self.primary, *[index for index in self.secondary if index.is_kept])
        """The indexes that get entries for new rows."""
        self._unique = [index for index in self._kept if index.is_unique]
        self.references = references
        self._references_in = {index: () if references is None else references.within(index.index) for index in self._kept}
        """The foreign keys that are a part of each index's key."""
        self._has_row_id = any(column.hidden and column.identity is not None for column in self.rows.key_columns())
        self._width = len(table.columns) * (1 + len(self.secondary)) + sum(index.extra_width for index in self.secondary)
        self._slice_rows = slice_rows(self._width)
        unique = [index for index in self.secondary if index.index.unique]
        self._unique_positions = frozenset(self.rows.key_positions).union(*[index.inputs for index in unique])
        """Positions of the columns that decide unique keys."""
        self._indexed_positions = self._unique_positions.union(*[index.inputs for index in self.secondary])
        """Positions of the columns that decide the entries of any index."""
        self._is_public = all(index.index.state is IndexState.PUBLIC for index in self.secondary)
        """Whether all rows have their entries."""
        self._hides_values = any(index.rows.hides_values for index in self._unique)
        """Whether new unique keys are read first, because a commit that finds a duplicate knows only its key."""

    # ---- Insert ----

    async def insert(
        self,
        rows: Sequence[Row],
        statement: WritingStatement,
        seen: set[bytes],
        *,
        reads_first: bool = False,
        known: Collection[IndexEntries] = (),
    ) -> None:
        """Insert rows.  seen: unique keys that earlier calls of the statement have added.  Raises UniqueViolationError.

        reads_first: read the keys as in a block, so that a concurrent insert of one is a conflict, and no duplicate.  known: indexes that
        the statement has read already, without finding the keys.
        """
        txn = statement.txn
        reads_first = reads_first or statement.is_in_block or self._hides_values
        unread = await self._check_absent(rows, statement, seen, known) if reads_first else ()
        encode_key, encode_value = self.rows.key, self.rows.value
        secondary = self._kept[1:]
        for number, row in enumerate(rows):
            if number and not number % self._slice_rows:
                await trio.lowlevel.checkpoint()
            key = encode_key(row)
            if reads_first:
                (txn.insert if key in unread else txn.put)(key, encode_value(row))
            elif key in seen:
                raise _duplicate(self.rows, row)
            else:
                seen.add(key)
                txn.insert(key, encode_value(row))
            for index in secondary:
                _insert_entries(index, row, txn, None if reads_first else seen, unread)
            if txn.is_full:
                await statement.flush()

    async def _check_absent(
        self, rows: Sequence[Row], statement: WritingStatement, seen: set[bytes], known: Collection[IndexEntries]
    ) -> Collection[bytes]:
        """Read the unique keys of new rows before any of them is written, because a read would also find flushed rows of this statement.

        Return the keys that need no read.
        """
        added: dict[bytes, _Entry] = {}
        new, txn = set(), statement.txn
        indexes = [index for index in self._unique if index not in known] if known else self._unique
        for number, row in enumerate(rows):
            if number and not number % self._slice_rows:
                await trio.lowlevel.checkpoint()
            for index in indexes:
                entry = index.row(row)
                if entry is not None and index.rows.is_checked(entry):
                    key = _add(added, index, entry, seen)
                    if key not in txn.buffered_writes and self._is_new(index, row, txn):
                        new.add(key)
        if len(new) < len(added):
            await _check_free({key: entry for key, entry in added.items() if key not in new} if new else added, statement)
        seen.update(added)
        return new

    def _is_new(self, index: IndexEntries, row: Row, txn: Transaction) -> bool:
        """Tell whether no stored row can have a row's key in a unique index, unless foreign keys were switched off."""
        if index.is_primary and self._has_row_id:
            return not txn.has_flushed
        for reference in () if self._hides_values else self._references_in[index]:
            if (parent := reference.key_in_child(row)) is not None and txn.has_created(parent):
                return True
        return False

    # ---- Update ----

    def moves_keys(self, positions: Collection[int]) -> bool:
        """Tell whether a change of the columns at some positions can change unique keys, so that all rows must be updated in one call."""
        return not self._unique_positions.isdisjoint(positions)

    async def update(self, changes: Sequence[tuple[Row, Row]], positions: Collection[int], statement: WritingStatement) -> None:
        """Replace rows, each given as (old, new).  positions: of the columns that may differ.  Raises UniqueViolationError."""
        txn = statement.txn
        moving: Sequence[IndexEntries] = ()
        moves_keys = self.moves_keys(positions)
        if self.secondary or moves_keys:
            if self._is_public:
                # ORMs assign all columns, mostly their old values.  Then fewer indexes are written, and no unique key is checked.
                positions = [at for at in positions if at in self._indexed_positions and not _are_kept(changes, at)]
            moving, moves_keys = self._indexes_of(positions), self.moves_keys(positions)
        if not moves_keys:
            for part in slices(changes, self._width):
                for old, new in part:
                    txn.put(self.rows.key(old), self.rows.value(new))
                    for index in moving:
                        index.replace(old, new, txn)
                    if txn.is_full:
                        await statement.flush()
                await pause(part)
            return
        await self._update_keys(changes, [self.primary, *moving], statement)

    def _indexes_of(self, positions: Collection[int]) -> list[IndexEntries]:
        """Return the secondary indexes whose entries can change with the columns at some positions."""
        return [index for index in self.secondary if not index.inputs.isdisjoint(positions)]

    async def _update_keys(self, changes: Sequence[tuple[Row, Row]], indexes: Sequence[IndexEntries], statement: WritingStatement) -> None:
        """Update rows whose unique keys may change: check all new keys against the rows that remain, remove old keys, then add new ones."""
        txn = statement.txn
        removed: dict[bytes, None] = {}
        checked: dict[bytes, _Entry] = {}
        added: list[tuple[bytes, bytes]] = []
        for part in slices(changes, self._width):
            for old, new in part:
                for index in indexes:
                    for entry in index.entries(old):
                        removed[index.rows.key(entry)] = None
                    for entry in index.entries(new) if index.is_kept else ():
                        is_checked = index.is_unique and index.rows.is_checked(entry)
                        added.append((_add(checked, index, entry, ()) if is_checked else index.rows.key(entry), index.rows.value(entry)))
            await pause(part)
        if statement.is_weak:
            await self._lock_removed(changes, statement)
        await _check_free({key: entry for key, entry in checked.items() if key not in removed}, statement)
        for key, _ in added:
            removed.pop(key, None)
        for keys in slices(list(removed), 1):
            for key in keys:
                txn.delete(key)
                if txn.is_full:
                    await statement.flush()
            await pause(keys)
        for some in slices(added, self._width):
            for key, value in some:
                txn.put(key, value)
                if txn.is_full:
                    await statement.flush()
            await pause(some)

    async def _lock_removed(self, changes: Sequence[tuple[Row, Row | None]], statement: WritingStatement) -> None:
        """Lock the unique keys that rows lose, against all others: foreign keys have KEY SHARE on them, and inserts wait for them.

        changes: (old, new), with None for a deleted row, which is locked so already.
        """
        indexes, keys = self._unique, list[bytes]()
        for part in slices(changes, self._width):
            for old, new in part:
                lost = _unique_keys(old, indexes[1:]) if new is None else _unique_keys(old, indexes) - _unique_keys(new, indexes)
                keys += lost | {self.rows.key(old)} if lost and new is not None else lost
            await pause(part)
        keys.sort()
        for begin in range(0, len(keys), CHECKED_KEYS_MAX):
            await statement.get_unique(keys[begin : begin + CHECKED_KEYS_MAX], LockStrength.UPDATE)

    # ---- Delete ----

    async def delete(self, rows: Sequence[Row], statement: WritingStatement) -> None:
        """Delete rows."""
        if self.secondary and statement.is_weak:
            await self._lock_removed([(row, None) for row in rows], statement)
        txn = statement.txn
        for part in slices(rows, self._width):
            for row in part:
                txn.delete(self.rows.key(row))
                for index in self.secondary:
                    for entry in index.entries(row):
                        txn.delete(index.rows.key(entry))
                if txn.is_full:
                    await statement.flush()
            await pause(part)


def _unique_keys(row: Row, indexes: Sequence[IndexEntries]) -> set[bytes]:
    """Return the keys of a row in some unique indexes that no other row may have."""
    return {index.rows.key(entry) for index in indexes if (entry := index.row(row)) is not None and index.rows.is_checked(entry)}


def _are_kept(changes: Sequence[tuple[Row, Row]], position: int) -> bool:
    """Tell whether few changes all leave a column as it is stored.  Equality is not enough for 1.0 and 1.00, or for 0.0 and -0.0."""
    if len(changes) > COMPARED_ROWS_MAX:
        return False
    for old, new in changes:
        one, other = old[position], new[position]
        if one != other or (type(one) not in _PLAIN_TYPES and repr(one) != repr(other)):
            return False
    return True


def _insert_entries(index: IndexEntries, row: Row, txn: Transaction, seen: set[bytes] | None, unread: Collection[bytes]) -> None:
    """Add the entries of a new row to an index.  seen: unique keys of the statement; None if all but `unread` were checked.

    Raises UniqueViolationError.
    """
    rows = index.rows
    for entry in index.entries(row):
        key = rows.key(entry)
        if seen is None or not index.is_unique or not rows.is_checked(entry):
            (txn.insert if key in unread else txn.put)(key, rows.value(entry))
        elif key in seen:
            raise _duplicate(rows, entry)
        else:
            seen.add(key)
            txn.insert(key, rows.value(entry))


def _add(added: dict[bytes, _Entry], index: IndexEntries, entry: Row, seen: Collection[bytes]) -> bytes:
    key = index.rows.key(entry)
    if key in added or key in seen:
        raise _duplicate(index.rows, entry)
    added[key] = index.rows, entry
    return key


async def _check_free(added: dict[bytes, _Entry], statement: WritingStatement) -> None:
    """Read unique keys, and raise UniqueViolationError if one exists.  The reads are recorded: a concurrent insert of one is a conflict."""
    keys = list(added)
    for begin in range(0, len(keys), CHECKED_KEYS_MAX):
        some = keys[begin : begin + CHECKED_KEYS_MAX]
        for key, stored in zip(some, await statement.get_unique(some)):
            if stored is not None:
                await check_not_missed([key], statement.txn)
                raise _duplicate(*added[key])


def _duplicate(rows: TableRows, entry: Row) -> Exception:
    return unique_violation(rows, [entry[position] for position in rows.key_positions])
