"""The keys that the rows of a table have: each row, and its entry in every index.

    old and new row ─▶ generated code of each index ─▶ the keys to write, and the unique keys that the row claims and frees

Invariants:
- After every commit, each index that is at least WRITE_ONLY has exactly the entries of each row that was written since it became so, and
  none for a deleted row or an old value.
- If unique keys may change, the order of the rows does not matter: a key that one row frees and another takes is written, not deleted.

Not here: the checks of unique keys, and the other steps of a write (`dsdb.sql.execute.writes`).
"""

from collections.abc import AsyncGenerator, Callable, Collection, Sequence
from contextlib import AbstractContextManager, nullcontext
from typing import TypeAlias

import pyarrow as pa

from dsdb.sql.catalog.descriptors import IndexDescriptor, IndexState, TableDescriptor
from dsdb.sql.ports.transactions import Transaction
from dsdb.sql.resources.slices import pause, slices
from dsdb.sql.table.column_changes import datum_rows
from dsdb.sql.table.index_table import index_table
from dsdb.sql.table.references import TableReferences
from dsdb.sql.table.table_rows import Row, picker, rows_of
from dsdb.sql.table.violations import unique_violation
from dsdb.storage.datum import Datum, Kind
from dsdb.storage.encoding.row_arrow import LayoutColumn, datums_to_arrow
from dsdb.storage.keys import Span
from dsdb.storage.python_source import Source

RowFunction: TypeAlias = Callable[[Sequence[Datum], Sequence[Datum]], Datum]
"""A compiled expression: (row, parameters) → datum."""

CHECKED_KEYS_MAX = 4_096
"""Keys that are read together before rows are written."""
_TRUTH = LayoutColumn(column_id=0, kind=Kind.BOOL)
_PLAIN_KINDS = frozenset(Kind) - {Kind.FLOAT, Kind.DECIMAL, Kind.ARRAY, Kind.ROW}
"""Kinds whose equal values are stored alike, unlike 1.0 and 1.00, or 0.0 and -0.0."""


class IndexEntries:
    """The entries of one index, computed from the rows of its table.

    expressions: compiled, in the order of the descriptor's; predicate: compiled WHERE of a partial index; operands: positions of the
    columns that these read.

    The methods `emit_…` write the statements that put a row's entries into the dictionaries `writes`, `writing.claimed` and
    `writing.freed`.  These read the variables `old` and `row`, which have the old and the new row.
    """

    extra_width = 0
    """About how many more values than of one entry are written for a row."""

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

    def emit_insert(self, source: Source) -> None:
        """Add the entries of a new row."""
        if self.is_kept:
            with self._each_entry(source, "row"):
                self._emit_addition(source, inserted="row")

    def emit_delete(self, source: Source) -> None:
        """Remove the entries of a deleted row, which is locked already."""
        with self._each_entry(source, "old"):
            self._emit_removal(source, "()" if self.is_primary else "(old_key,)", moves_keys=True)

    def emit_update(self, source: Source, assigned: Collection[int], changeable: Collection[int], *, moves_keys: bool) -> None:
        """Replace the entries of a row, if they change.  ORMs assign all columns, mostly their old values.

        changeable: positions of the assigned columns, and of those that triggers may change; moves_keys: whether these decide unique keys.
        """
        if moving := self.moved_by(changeable):
            # The row may still lack its entry in an unfinished index.
            is_due = self.index.state is not IndexState.PUBLIC and self.moved_by(assigned)
            with source.block(f"if {'True' if is_due else ' or '.join([self._differs(source, at) for at in moving])}"):
                self._emit_replacement(source, moves_keys=moves_keys)
        if self.is_primary:
            with source.block("else") if moving else nullcontext():
                source.line(f"writes[{source.bind(self.rows.key, 'key')}(old)] = value = {source.bind(self.rows.value, 'value')}(row)")

    def emit_conflicting(self, source: Source) -> None:
        """Add the key of a row to the dictionary `keys`, with this index, if it conflicts with an equal one."""
        with self._each_entry(source, "row"), self._if_checked(source):
            source.line(f"keys[{source.bind(self.rows.key, 'key')}(entry)] = {source.bind(self, 'index')}")

    def _differs(self, source: Source, position: int) -> str:
        at = source.bind(position, "at")
        if self._table_rows.layout.columns[position].kind in _PLAIN_KINDS:
            return f"old[{at}] != row[{at}]"
        return f"(old[{at}] is not row[{at}] and (old[{at}] != row[{at}] or repr(old[{at}]) != repr(row[{at}])))"

    def _emit_replacement(self, source: Source, *, moves_keys: bool) -> None:
        if self.is_unique:
            source.line("old_key = None")
        with self._each_entry(source, "old"):
            self._emit_removal(source, f"old_key, {source.bind(self._table_rows.key, 'key')}(old)", moves_keys=moves_keys)
        if self.is_kept:
            with self._each_entry(source, "row"):
                self._emit_addition(source)
                if self.is_unique:
                    source.line("if key == old_key: writing.freed[key] = ()")

    def _each_entry(self, source: Source, row: str) -> AbstractContextManager[None]:
        """Begin the statements for each `entry` of a row."""
        source.line(f"entry = {row}" if self.is_primary else f"entry = {source.bind(self._picked or self.row, 'entry_of')}({row})")
        return nullcontext() if self._predicate is None else source.block("if entry is not None")

    def _if_checked(self, source: Source) -> AbstractContextManager[None]:
        """Begin the statements for an entry whose key no other row may have."""
        is_always = not self.rows.table.primary.null_suffix
        return nullcontext() if is_always else source.block(f"if {source.bind(self.rows.is_checked, 'is_checked')}(entry)")

    def _emit_removal(self, source: Source, locked: str, *, moves_keys: bool) -> None:
        source.line(f"old_key = {source.bind(self.rows.key, 'key')}(entry)")
        # If keys move, an earlier row may have taken this one.  If not, an earlier run of a batch may have given it to this very row.
        source.line("writes.setdefault(old_key, None)" if moves_keys else "writes[old_key] = None")
        if self.is_unique:
            with self._if_checked(source):
                source.line(f"writing.freed[old_key] = {locked}")

    def _emit_addition(self, source: Source, inserted: str = "None") -> None:
        source.line(f"key = {source.bind(self.rows.key, 'key')}(entry)")
        if self.is_unique:
            with self._if_checked(source):
                index = source.bind(self, "index")
                source.line(f"if key in writing.claimed: raise {index}.duplicate(entry)")
                source.line(f"writing.claimed[key] = {index}, entry, {inserted}")
        source.line(f"writes[key] = value = {source.bind(self.rows.value, 'value')}(entry)")

    def duplicate(self, entry: Row) -> Exception:
        """Return the error for an entry whose key another row has."""
        return unique_violation(self.rows, [entry[position] for position in self.rows.key_positions])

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

    async def batches(self, rows: pa.RecordBatch) -> AsyncGenerator[pa.RecordBatch]:
        """Yield the entries of many rows.  Pause if they must be computed."""
        is_included = await self.includes(rows)
        yield await self.of_included(rows if is_included is None else rows.filter(is_included))

    async def includes(self, rows: pa.RecordBatch) -> pa.BooleanArray | None:
        """Tell which rows a partial index has; None for other indexes."""
        if self._predicate is None:
            return None
        return (await self._computed(self._predicate, _TRUTH, rows)).fill_null(False)

    async def of_included(self, rows: pa.RecordBatch) -> pa.RecordBatch:
        """Return an entry for each of some rows that the index has."""
        columns = [
            rows.column(source) if isinstance(source, int) else await self._computed(source, layout, rows)
            for source, layout in zip(self._sources, self.rows.layout.columns)
        ]
        return pa.RecordBatch.from_arrays(columns, names=[f"c{at}" for at in range(len(columns))])

    async def _computed(self, function: RowFunction, layout: LayoutColumn, rows: pa.RecordBatch) -> pa.Array:
        """Evaluate an expression for each row.  DuckDB might round or spell a value differently, which would lose its entry."""
        values: list[pa.Array] = []
        for part in slices(range(rows.num_rows), len(self._operands) + 1):
            operands = datum_rows(self._table_rows.layout.columns, rows.slice(part.start, len(part)), self._operands)
            values.append(datums_to_arrow(layout, [function(row, ()) for row in operands]))
            await pause(part)
        return pa.concat_arrays(values)


def _primary_entries(table: TableDescriptor) -> IndexEntries:
    return IndexEntries(table, table.primary)


class TableWriter:
    """The indexes and foreign keys that a write to a table maintains."""

    def __init__(self, table: TableDescriptor, secondary: Sequence[IndexEntries] = (), references: TableReferences | None = None) -> None:
        """secondary: of all indexes that are not ABSENT."""
        self.table = table
        self.rows = rows_of(table)
        self.primary = self.rows.memo(_primary_entries)
        self.secondary = tuple(secondary)
        self.references = references
        unique = [index for index in (self.primary, *self.secondary) if index.is_unique]
        self.hides_values = any(index.rows.hides_values for index in unique)
        """Whether new unique keys are read first, because a commit that finds a duplicate knows only its key."""
        self._parents_in = {index: () if references is None or self.hides_values else references.within(index.index) for index in unique}
        """The foreign keys that are a part of each unique index's key."""
        self._has_row_id = any(column.hidden and column.identity is not None for column in self.rows.key_columns())
        self._unique_positions = frozenset(self.rows.key_positions).union(*[index.inputs for index in secondary if index.index.unique])
        """Positions of the columns that decide unique keys."""

    def moves_keys(self, positions: Collection[int]) -> bool:
        """Tell whether a change of the columns at some positions can change unique keys, so that all rows must be stored together."""
        return not self._unique_positions.isdisjoint(positions)

    def is_new(self, index: IndexEntries, row: Row, txn: Transaction) -> bool:
        """Tell whether no stored row can have a row's key in a unique index, unless foreign keys were switched off."""
        if index.is_primary and self._has_row_id:
            return not txn.has_flushed
        for reference in self._parents_in[index]:
            parent = reference.key_in_child(row)
            if parent is not None and txn.has_created(parent):
                return True
        return False
