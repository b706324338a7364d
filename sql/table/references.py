"""Foreign keys between rows: the key that a row refers to, and the spans that hold the rows which refer to it.

    child (id, order_id) ── FOREIGN KEY (order_id) ──▶ parent's unique index on (id)

Keys of the parent's index identify what is referred to, so equal values of different types (INT, BIGINT) or spellings (1.0, 1.00) match.

Invariants:
- A row with a NULL in its foreign key refers to nothing.
"""

from collections.abc import Callable, Collection, Iterable, Sequence
from decimal import Decimal
from typing import Any, NamedTuple, Protocol

import pyarrow as pa

from dsdb.sql.catalog.descriptors import ForeignKeyDescriptor, IndexState, TableDescriptor
from dsdb.sql.errors import ForeignKeyViolationError, concerning
from dsdb.sql.table.column_changes import datum_rows, first_of_each
from dsdb.sql.table.index_table import index_table
from dsdb.sql.table.table_rows import Row, TableRows, rows_of
from dsdb.sql.types.sql_type import SqlType
from dsdb.storage.datum import Datum, Kind
from dsdb.storage.errors import ValueRangeError
from dsdb.storage.keys import Span

UNIQUE_VALUES_MAX = 50_000
"""New values of a deferrable index that a statement keeps for its check: some 15 MB."""


class TableLookup(Protocol):
    """A catalogue."""

    def table_by_id(self, table_id: int) -> TableDescriptor | None:
        """Return a table; None if there is none of this id."""


class Reference:
    """A foreign key, compiled for one version of both tables.  parent_rows: of the parent's index that it refers to."""

    def __init__(self, child: TableDescriptor, foreign_key: ForeignKeyDescriptor, parent: TableDescriptor) -> None:
        self.child = child
        self.foreign_key = foreign_key
        self.parent = parent
        index = parent.referenced_index(foreign_key.parent_columns)
        assert index is not None, f"foreign key {foreign_key.name} refers to a unique index"
        self.parent_rows = rows_of(parent) if index is parent.primary else rows_of(index_table(parent, index))
        child_positions = {column.column_id: position for position, column in enumerate(child.columns)}
        parent_positions = {column.column_id: position for position, column in enumerate(parent.columns)}
        pairs = dict(zip(foreign_key.parent_columns, foreign_key.columns))
        ids = [part.column_id for part in index.columns]
        self.child_positions = tuple([child_positions[pairs[column_id]] for column_id in ids])
        """Positions of the foreign key's columns in the child's rows, in the order of the parent's index."""
        self.parent_positions = tuple([parent_positions[column_id] for column_id in ids])
        """Positions of the parent's columns in its rows, in the same order."""
        kinds = [
            (child.columns[ours].type, parent.columns[theirs].type) for ours, theirs in zip(self.child_positions, self.parent_positions)
        ]
        self.is_alike = all(ours.kind is theirs.kind and _is_padded(ours) == _is_padded(theirs) for ours, theirs in kinds)
        """Whether equal values of child and parent are stored alike."""
        self._converters = None if self.is_alike else [_converter(ours, theirs) for ours, theirs in kinds]
        self._access = _access(child, [pairs[column_id] for column_id in ids]) if self.is_alike else None

    def key_in_child(self, row: Sequence[Datum]) -> bytes | None:
        """Return the key that a row of the child refers to; None if it refers to nothing."""
        values = self.child_values(row)
        if self._converters is not None:
            values = [None if value is None else convert(value) for convert, value in zip(self._converters, values)]
        return self._key(values)

    def key_of_new(self, row: Sequence[Datum]) -> bytes | None:
        """Return the key that a new row of the child refers to, if any.  Raises ForeignKeyViolationError for MATCH FULL."""
        if self.foreign_key.is_full and 0 < self.child_values(row).count(None) < len(self.child_positions):
            name = self.foreign_key.name
            error = ForeignKeyViolationError(
                f'insert or update on table "{self.child.name}" violates foreign key constraint "{name}"',
                detail="MATCH FULL does not allow mixing of null and nonnull key values.",
            )
            raise concerning(error, self.child, constraint=name)
        return self.key_in_child(row)

    def key_in_parent(self, row: Sequence[Datum]) -> bytes | None:
        """Return the key of a row of the parent; None if no row can refer to it, because of a NULL."""
        return self._key(self.parent_values(row))

    def child_values(self, row: Sequence[Datum]) -> list[Datum]:
        """Return the values of the foreign key in a row of the child, in the order of the parent's index."""
        return [row[position] for position in self.child_positions]

    def parent_values(self, row: Sequence[Datum]) -> list[Datum]:
        """Return the referenced values of a row of the parent, in the order of its index."""
        return [row[position] for position in self.parent_positions]

    def _key(self, values: Sequence[Datum]) -> bytes | None:
        return None if None in values else self.parent_rows.key_of(values)

    @property
    def child_rows(self) -> TableRows | None:
        """The child's index that finds rows by the foreign key, as a table; None if it has none."""
        return None if self._access is None else self._access[0]

    @property
    def is_exact(self) -> bool:
        """Whether all rows in a span of `child_rows` refer to its values."""
        return self._access is not None and len(self._access[1]) == len(self.child_positions)

    def span(self, values: Sequence[Datum]) -> Span | None:
        """Return the span of `child_rows` with the rows that may refer to some values, given in the order of the parent's index."""
        assert self._access is not None, "only with an index"
        rows, order = self._access
        try:
            return rows.key_codec.span_of_prefix([values[position] for position in order], rows.prefix)
        except ValueRangeError:
            # The child's column is too narrow for this value.
            return None


def _is_padded(column_type: SqlType) -> bool:
    return column_type.definition.is_padded


def _converter(child_type: SqlType, parent_type: SqlType) -> Callable[[Any], Datum]:
    """Return the function that converts values of a foreign key to the type of the parent's column."""
    if child_type.kind is not parent_type.kind:
        return Decimal if parent_type.kind is Kind.DECIMAL else float
    return (lambda text: text.rstrip(" ")) if _is_padded(child_type) else (lambda value: value)


def _access(child: TableDescriptor, column_ids: Sequence[int]) -> tuple[TableRows, tuple[int, ...]] | None:
    """Return the child's index whose key begins with most of some columns, and the positions of these columns in the list."""
    best: tuple[TableRows, tuple[int, ...]] | None = None
    for index in (child.primary, *child.indexes):
        if index.state is not IndexState.PUBLIC or index.predicate is not None or index.buckets:
            continue
        rows = rows_of(child) if index is child.primary else rows_of(index_table(child, index))
        order: list[int] = []
        for part in index.columns:
            if part.column_id not in column_ids:
                break
            order.append(column_ids.index(part.column_id))
        if order and not rows.has_padded_key and (best is None or len(order) > len(best[1])):
            best = rows, tuple(order)
    return best


class RemovedKey(NamedTuple):
    """A referenced key that a row of the parent no longer has.  old, new: versions of the row; new is None if it was deleted."""

    old: Row
    new: Row | None


class ChangedKeys:
    """What a statement has changed about foreign keys and deferrable unique keys.

    added: rows that refer to a key, one for each; removed: keys that rows had, of each foreign key that may refer to them.
    """

    def __init__(self) -> None:
        self.added: dict[tuple[Reference, bytes], Row] = {}
        self.removed: dict[Reference, dict[bytes, RemovedKey]] = {}
        self.has_unknown_children = False
        """Whether keys were removed that a table may refer to which this version of the catalogue does not have yet."""
        self.unique: dict[TableRows, dict[Span, None] | None] = {}
        """For deferrable indexes the spans of the added values; None if these are so many that all of the index is checked."""

    def __bool__(self) -> bool:
        """Whether there are foreign keys to check."""
        return bool(self.added or self.removed)

    def note_unique(self, index: TableRows, spans: Iterable[Span]) -> None:
        """Note values that were added to a deferrable index."""
        known = self.unique.setdefault(index, {})
        if known is not None:
            known.update(dict.fromkeys(spans))
            if len(known) > UNIQUE_VALUES_MAX:
                self.unique[index] = None


class TableReferences:
    """The foreign keys of a table, and those that refer to it, for one version of the catalogue."""

    def __init__(self, table: TableDescriptor, tables: TableLookup) -> None:
        self._rows = rows_of(table)
        self._parents = [
            Reference(table, key, _found(key.parent_id, table, tables)) for key in table.foreign_keys if table.can_enforce(key)
        ]
        children = [tables.table_by_id(table_id) for table_id in table.referenced_by if table_id != table.table_id]
        self._has_unknown_children = None in children
        self._children = [
            Reference(child, key, table)
            for child in (table, *children)
            if child is not None
            for key in child.foreign_keys
            if key.parent_id == table.table_id and child.can_enforce(key)
        ]

    def note_inserted(self, rows: Sequence[Row], changed: ChangedKeys) -> None:
        """Note the keys that new rows refer to."""
        for reference in self._parents:
            for row in rows:
                key = reference.key_of_new(row)
                if key is not None:
                    changed.added.setdefault((reference, key), row)

    def note_updated(self, changes: Sequence[tuple[Row, Row]], changed: ChangedKeys) -> None:
        """Note the keys that changed rows newly refer to, and those that they no longer have."""
        for reference in self._parents:
            for old, new in changes:
                key = reference.key_of_new(new)
                if key is not None and key != reference.key_in_child(old):
                    changed.added.setdefault((reference, key), new)
        changed.has_unknown_children |= self._has_unknown_children
        for reference in self._children:
            for old, new in changes:
                key = reference.key_in_parent(old)
                if key is not None and key != reference.key_in_parent(new):
                    changed.removed.setdefault(reference, {})[key] = RemovedKey(old, new)

    def note_deleted(self, rows: Sequence[Row], changed: ChangedKeys) -> None:
        """Note the keys that deleted rows had."""
        changed.has_unknown_children |= self._has_unknown_children
        for reference in self._children:
            removed = changed.removed.setdefault(reference, {})
            for row in rows:
                key = reference.key_in_parent(row)
                if key is not None:
                    removed[key] = RemovedKey(row, None)

    async def note_columns(
        self, olds: pa.RecordBatch | None, news: pa.RecordBatch | None, positions: Collection[int], changed: ChangedKeys
    ) -> None:
        """Do the same as the other notes for Arrow rows.  positions: of the columns that may differ between old and new rows."""
        every = range(len(self._rows.table.columns))
        if olds is None:
            assert news is not None, "old or new rows"
            for reference in self._parents:
                chosen = news.take(first_of_each([news.column(position) for position in reference.child_positions]))
                self.note_inserted(list(datum_rows(self._rows, chosen, every)), changed)
        elif news is None:
            self.note_deleted(list(datum_rows(self._rows, olds, every)), changed)
        else:
            self.note_updated(list(zip(datum_rows(self._rows, olds, every), datum_rows(self._rows, news, every))), changed)


def _found(table_id: int, table: TableDescriptor, tables: TableLookup) -> TableDescriptor:
    found = table if table_id == table.table_id else tables.table_by_id(table_id)
    assert found is not None, f"the other table of a foreign key of {table.name} exists"
    return found


def references_of(table: TableDescriptor, tables: TableLookup, *, is_replica: bool) -> TableReferences | None:
    """Return the foreign keys that concern a table; None if there are none, or they are switched off for the table or the session.

    It looks up all tables that actions like ON DELETE CASCADE may change, so that a plan depends on them.
    """
    if not (table.foreign_keys or table.referenced_by) or not table.key_firing.holds(is_replica=is_replica):
        return None
    seen, rest = {table.table_id}, list(table.referenced_by)
    while rest:
        table_id = rest.pop()
        if table_id not in seen:
            seen.add(table_id)
            child = tables.table_by_id(table_id)
            if child is not None:
                rest += child.referenced_by
                for key in child.foreign_keys:
                    tables.table_by_id(key.parent_id)
    return TableReferences(table, tables)
