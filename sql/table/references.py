"""Foreign keys between rows: the key that a row refers to, and the keys that a statement adds and removes.

    child (id, order_id) ── FOREIGN KEY (order_id) ──▶ parent's unique index on (id)

Keys of the parent's index identify what is referred to, so equal values of different types (INT, BIGINT) or spellings (1.0, 1.00) match.

Invariants:
- A row with a NULL in its foreign key refers to nothing.
- A referenced key that only changes its spelling counts as updated, as in PostgreSQL.  So CASCADE copies the spelling.
"""

from collections.abc import Callable, Collection, Iterable, Sequence, Set
from decimal import Decimal
from functools import cached_property, partial, reduce
from itertools import repeat
from typing import Any, NamedTuple, Protocol, TypeAlias

import msgspec
import numpy as np
import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.sql.catalog.descriptors import ForeignKeyAction, ForeignKeyDescriptor, IndexDescriptor, TableDescriptor
from dsdb.sql.errors import ForeignKeyViolationError, concerning
from dsdb.sql.ports.transactions import Transaction
from dsdb.sql.resources.memory_budget import Holding
from dsdb.sql.resources.slices import pause, slices
from dsdb.sql.table.column_changes import datum_rows, differing, first_of_each, only_columns, sparse_batch
from dsdb.sql.table.exclusion.rule import ExclusionRule, NewRows
from dsdb.sql.table.index_table import index_table
from dsdb.sql.table.partitions.tree import Families, PartitionTree, partition_tree
from dsdb.sql.table.table_rows import Row, TableRows, picker, rows_of
from dsdb.sql.types.key_forms import compare_alike, key_form, unpadded
from dsdb.sql.types.sql_type import SqlType
from dsdb.storage.datum import Datum, Kind
from dsdb.storage.encoding.row_codec import encode_datum
from dsdb.storage.keys import Span

with deferrable_imports():
    import pyarrow.compute as pc

    from dsdb.sql.table.kept_columns import KeptBatch, KeptColumns

UNIQUE_VALUES_MAX = 50_000
"""New values of a deferrable index that a statement keeps for its check: some 15 MB."""
LATEST_KEYS_MAX = 4_096
"""Keys that stay Python values: some 2 MB."""
UNDO_BYTES = 200
"""Memory that a transaction keeps for each statement that defers keys."""
NULL: Row = (None,)
"""Follows a row that is to be narrowed."""
_EXACT_KINDS = frozenset({Kind.INT, Kind.TEXT, Kind.BYTES, Kind.UUID, Kind.DATE, Kind.TIMESTAMP})


class TableLookup(Families, Protocol):
    """A catalogue."""

    def table_by_id(self, table_id: int) -> TableDescriptor | None:
        """Return a table; None if there is none of this id."""


class Reference:
    """A foreign key, compiled for one version of both tables.

    tree: of the referenced table, if that is partitioned.  Then `parent` may be one of its partitions, whose rows lose keys.
    """

    def __init__(
        self, child: TableDescriptor, foreign_key: ForeignKeyDescriptor, parent: TableDescriptor, tree: PartitionTree | None
    ) -> None:
        self.child = child
        self.foreign_key = foreign_key
        self.parent = parent
        self.tree = tree
        self.search: Any = None
        """Cache of the compiled search for the rows that refer to keys (`dsdb.sql.execute.writes.referring_rows`)."""
        referenced = parent if tree is None else tree.table
        index = referenced.referenced_index(foreign_key.parent_columns)
        assert index is not None, f"foreign key {foreign_key.name} refers to a unique index"
        self._names = [referenced.column_by_id(part.column_id).name for part in index.columns]
        self._parent_rows = rows_of(referenced) if index is referenced.primary else rows_of(index_table(referenced, index))
        self._of_leaves: dict[int, tuple[TableRows, list[int]]] = {}
        """Cache of each leaf's unique index, with the places of its columns in that of the referenced table."""
        child_positions = {column.column_id: position for position, column in enumerate(child.columns)}
        own_ids = [found.column_id for name in self._names if (found := parent.column(name)) is not None] if tree else None
        parent_positions = {column.column_id: position for position, column in enumerate(parent.columns)}
        pairs = dict(zip(foreign_key.parent_columns, foreign_key.columns))
        ids = [part.column_id for part in index.columns]
        self.child_positions = tuple([child_positions[pairs[column_id]] for column_id in ids])
        """Positions of the foreign key's columns in the child's rows, in the order of the parent's index."""
        self.parent_positions = tuple([parent_positions[column_id] for column_id in own_ids or ids])
        """Positions of the parent's columns in its rows, in the same order."""
        self.child_values, self.parent_values = picker(self.child_positions), picker(self.parent_positions)
        """Return these values of a row."""
        kinds = [
            (child.columns[ours].type, parent.columns[theirs].type) for ours, theirs in zip(self.child_positions, self.parent_positions)
        ]
        self.is_alike = all(_are_alike(ours, theirs) for ours, theirs in kinds)
        """Whether equal values of child and parent are stored alike."""
        has_action = foreign_key.on_update is not ForeignKeyAction.NO_ACTION
        self._spelled = [at for at in self.parent_positions if has_action and not is_exact(parent.columns[at].type)]
        """Positions of the parent's columns in which another spelling of an equal value starts ON UPDATE."""
        self._converters = None if self.is_alike else [_converter(ours, theirs) for ours, theirs in kinds]

    @cached_property
    def identity(self) -> tuple[int | str, ...]:
        """Equal for the objects that different plans have for one foreign key, if they share the descriptors of its tables."""
        return id(self.child), self.foreign_key.name, id(self.parent)

    @cached_property
    def checked_positions(self) -> Set[int]:
        """Positions of the child's columns that a check needs: the foreign key and the primary key."""
        return {*self.child_positions, *rows_of(self.child).key_positions}

    @cached_property
    def narrow_child(self) -> Callable[[Row], Row]:
        """Takes `row + NULL`, and returns the row with only these values, so that a queue keeps no large ones."""
        return picker([at if at in self.checked_positions else -1 for at in range(len(self.child.columns))])

    @cached_property
    def _narrow_parent(self) -> Callable[[Row], Row]:
        return picker([at if at in self.parent_positions else -1 for at in range(max(self.parent_positions) + 1)])

    @cached_property
    def key_in_child(self) -> Callable[[Sequence[Datum]], bytes | None]:
        """Returns the key that a row of the child refers to; None if it refers to nothing."""
        return self._key_maker(self.child_positions, self._define_key_in_child) if self.is_alike else self._define_key_in_child

    @cached_property
    def key_of_new(self) -> Callable[[Sequence[Datum]], bytes | None]:
        """Does the same for a new row.  Raises ForeignKeyViolationError for MATCH FULL."""
        return self._key_of_full if self.foreign_key.is_full else self.key_in_child

    @cached_property
    def key_in_parent(self) -> Callable[[Sequence[Datum]], bytes | None]:
        """Returns the key of a row of the parent; None if no row can refer to it, because of a NULL."""
        return self._key_maker(self.parent_positions, lambda row: self._key(self.parent_values(row)))

    def _key_maker(self, positions: Sequence[int], define: Callable[[Sequence[Datum]], bytes | None]) -> Callable[..., bytes | None]:
        return self._parent_rows.key_maker(positions, define) if self.tree is None else define

    def _define_key_in_child(self, row: Sequence[Datum]) -> bytes | None:
        values = self.child_values(row)
        if self._converters is not None:
            values = tuple([None if value is None else convert(value) for convert, value in zip(self._converters, values)])
        return self._key(values)

    def _key_of_full(self, row: Sequence[Datum]) -> bytes | None:
        if 0 < self.child_values(row).count(None) < len(self.child_positions):
            name = self.foreign_key.name
            error = ForeignKeyViolationError(
                f'insert or update on table "{self.child.name}" violates foreign key constraint "{name}"',
                detail="MATCH FULL does not allow mixing of null and nonnull key values.",
            )
            raise concerning(error, self.child, constraint=name)
        return self.key_in_child(row)

    def removed_keys(self, changes: Iterable[tuple[Row, Row | None]]) -> "dict[bytes, RemovedKey]":
        """Return the keys that rows of the parent lose.  changes: (old, new), with None for a deleted row."""
        return {
            key: RemovedKey(self._narrow_parent(old + NULL), new and self._narrow_parent(new + NULL))
            for old, new in changes
            if (key := self.key_in_parent(old)) is not None
            and (new is None or key != self.key_in_parent(new) or (self._spelled and self._is_respelled(old, new)))
        }

    def _is_respelled(self, old: Row, new: Row) -> bool:
        layouts = rows_of(self.parent).layout.columns
        return any(encode_datum(layouts[at], old[at]) != encode_datum(layouts[at], new[at]) for at in self._spelled)

    def _key(self, values: Sequence[Datum]) -> bytes | None:
        if None in values:
            return None
        if self.tree is None:
            return self._parent_rows.key_of(values)
        # A unique index has all operands.  Without a leaf, the key is one of the partitioned table itself, where no row is.
        leaf = self.tree.descend([values[self._names.index(operand.text)] for operand in self.tree.operands])
        if leaf.partition_key is not None:
            return self._parent_rows.key_of(values)
        if leaf.table_id not in self._of_leaves:
            index = leaf.referenced_index([column.column_id for column in leaf.columns if column.name in self._names and not column.hidden])
            assert index is not None, f"partition {leaf.name} has the valid indexes of its parent"
            places = [self._names.index(leaf.column_by_id(part.column_id).name) for part in index.columns]
            self._of_leaves[leaf.table_id] = rows_of(leaf if index is leaf.primary else index_table(leaf, index)), places
        rows, places = self._of_leaves[leaf.table_id]
        return rows.key_of([values[at] for at in places])

    def keys_in_child(self, rows: pa.RecordBatch) -> list[bytes]:
        """Return the keys that rows of the child refer to.  They have no NULL there, and the foreign key `is_alike`."""
        if self.tree is None:
            return self._parent_rows.keys_of([rows.column(position) for position in self.child_positions])
        return [self.key_in_child(row) or b"" for row in datum_rows(rows_of(self.child).layout.columns, rows, self.child_positions)]


def is_exact(type_: SqlType) -> bool:
    """Tell whether equal values of a type have one form, so that Arrow can compare them."""
    return type_.kind in _EXACT_KINDS and key_form(type_).convert is None


def _are_alike(one: SqlType, other: SqlType) -> bool:
    is_stored_alike = one.base.plain == other.base.plain if one.is_array else one.definition.is_padded == other.definition.is_padded
    return is_stored_alike and compare_alike(one, other, only_equality=True)


def _converter(child_type: SqlType, parent_type: SqlType) -> Callable[[Any], Datum]:
    """Return the function that converts values of a foreign key to the type of the parent's column."""
    if child_type.kind is not parent_type.kind:
        return Decimal if parent_type.kind is Kind.DECIMAL else float
    return unpadded if child_type.definition.is_padded else (lambda value: value)


class RemovedKey(msgspec.Struct, frozen=True):
    """A referenced key that a row of the parent no longer has.

    old, new: versions of the row, with only the referenced values; new is None if it was deleted.
    """

    old: Row
    new: Row | None


class RemovedRows(NamedTuple):
    """Rows of the parent whose referenced columns are changed, or deleted without `news`.  The other columns are NULL."""

    olds: pa.RecordBatch
    news: pa.RecordBatch | None


Keys: TypeAlias = dict[tuple[Reference, bytes], Row]


class LoggedBatch(msgspec.Struct):
    """Rows of one foreign key."""

    reference: Reference
    kept: "KeptBatch"
    """The rows, with their ascending numbers as a last column."""
    first: int
    """The number of the first row."""
    end: int
    """Rows from this number on were rolled back."""

    def rows(self) -> pa.RecordBatch:
        """Return the rows.  Raises DiskFullError."""
        rows = self.kept()
        last = rows.num_columns - 1
        return rows.remove_column(last)[: int(np.searchsorted(rows.column(last).to_numpy(), self.end))]


class KeyLog(msgspec.Struct, eq=False):
    """Keys that wait for their checks, each with a row.  All but the latest are columns, which can wait in a file.

    Entries are numbered as they come, so a rollback drops exactly its own, wherever they are by then.  A key may come again once it has
    left `latest`, which only repeats its check.  The methods raise DiskFullError.
    """

    is_removed: bool = False
    """Whether the rows are of the parents, which have lost the keys, and not of the children."""
    latest: Keys = {}
    batches: list[LoggedBatch] = []
    """The earlier entries."""
    _begin: int = 0
    """The number of the first entry in `latest`."""
    _kept: "KeptColumns | None" = None
    undos: int = 0
    """Functions that the transaction keeps for rollbacks.  With none, no key is deferred."""
    _holding: Holding | None = None
    """Has their memory."""

    def defer(self, keys: Keys, txn: Transaction) -> None:
        """Add keys, until their writes are rolled back.  Also raises OutOfMemoryError."""
        count = len(self.latest)
        self.latest.update(keys)
        if len(self.latest) > count:
            txn.on_rollback(_Undo(self, self._begin + count))
            self.undos += 1
            if len(self.latest) > LATEST_KEYS_MAX:
                self.spill()
                self._holding = self._holding or Holding()
                self._holding.cover_or_fail(self.undos * UNDO_BYTES, "the deferred foreign keys need")

    def defer_batch(self, reference: Reference, rows: pa.RecordBatch, txn: Transaction) -> None:
        """Do the same for Arrow rows."""
        txn.on_rollback(_Undo(self, self._begin + len(self.latest)))
        self.undos += 1
        self.add_batch(reference, rows)

    def add_batch(self, reference: Reference, rows: pa.RecordBatch) -> None:
        """Add at least one Arrow row."""
        self.spill()
        end = self._begin + len(rows)
        self.batches.append(self._logged(reference, rows, pa.array(np.arange(self._begin, end)), end))
        self._begin = end

    def spill(self) -> None:
        """Turn the latest entries into batches."""
        groups: dict[object, tuple[Reference, dict[int, Row]]] = {}
        for number, ((reference, _), row) in enumerate(self.latest.items(), self._begin):
            groups.setdefault(reference.identity, (reference, {}))[1][number] = row
        end, batches = self._begin + len(self.latest), []
        for reference, rows in groups.values():
            table = rows_of(reference.parent if self.is_removed else reference.child)
            batch = sparse_batch(table, rows.values(), self._positions(reference))
            batches.append(self._logged(reference, batch, pa.array(list(rows), pa.int64()), end))
        self.batches += batches
        self.latest, self._begin = {}, end

    def _positions(self, reference: Reference) -> Collection[int]:
        return reference.parent_positions if self.is_removed else reference.checked_positions

    def _logged(self, reference: Reference, rows: pa.RecordBatch, numbers: pa.Array, end: int) -> LoggedBatch:
        self._kept = self._kept or KeptColumns()
        kept = self._kept.keep(rows.append_column("number", numbers), [*self._positions(reference), rows.num_columns])
        return LoggedBatch(reference, kept, numbers[0].as_py(), end)

    def roll_back(self, end: int) -> None:
        """Forget the entries from a number on.  Each later check would else search for the rows that had them."""
        self.undos -= 1
        if end < self._begin:
            self._begin, self.batches = end, [batch for batch in self.batches if batch.first < end]
            for batch in self.batches:
                batch.end = min(batch.end, end)
        while self._begin + len(self.latest) > end:
            self.latest.popitem()


class _Undo(msgspec.Struct):
    """Takes a fifth of the memory of a `partial`."""

    log: KeyLog
    end: int

    def __call__(self) -> None:
        self.log.roll_back(self.end)


class ChangedKeys(msgspec.Struct, eq=False):
    """What a statement has changed about foreign keys, deferrable unique keys and EXCLUDE constraints.

    added: rows that refer to a key, one for each; removed: keys that rows had, of each foreign key that may refer to them.
    """

    added: KeyLog = msgspec.field(default_factory=KeyLog)
    removed: dict[Reference, dict[bytes, RemovedKey]] = {}
    removed_rows: "dict[Reference, list[tuple[KeptBatch, KeptBatch | None]]]" = {}
    """Instead of many entries in `removed`, which has these foreign keys too: the fields of `RemovedRows`."""
    kept: "KeptColumns | None" = None
    """Has these batches."""
    has_unknown_children: bool = False
    """Whether keys were removed that a table may refer to which this version of the catalogue does not have yet."""
    unique: dict[TableRows, dict[Span, None] | None] = {}
    """For deferrable indexes the spans of the added values; None if these are so many that all of the index is checked."""
    exclusive: dict[ExclusionRule, NewRows] = {}

    def __bool__(self) -> bool:
        """Whether there are foreign keys to check."""
        return bool(self.removed or self.added.latest or self.added.batches)

    def keep(self, rows: pa.RecordBatch, positions: Collection[int]) -> KeptBatch:
        """Keep some columns of a batch until they are checked.  Raises DiskFullError."""
        self.kept = self.kept or KeptColumns()
        return self.kept.keep(rows, positions)

    def spill_removed(self, reference: Reference) -> None:
        """Move the keys of a foreign key from `removed` to `removed_rows`.  Raises DiskFullError."""
        keys, positions = self.removed[reference], reference.parent_positions
        batches = self.removed_rows.setdefault(reference, [])

        def keep(rows: Sequence[Row]) -> KeptBatch:
            return self.keep(sparse_batch(rows_of(reference.parent), rows, positions), positions)

        if deleted := [each.old for each in keys.values() if each.new is None]:
            batches.append((keep(deleted), None))
        if updated := [(each.old, each.new) for each in keys.values() if each.new is not None]:
            batches.append((keep([old for old, _ in updated]), keep([new for _, new in updated])))
        keys.clear()

    def take_removed_rows(self) -> dict[Reference, list[RemovedRows]]:
        """Return and forget `removed_rows`.  Raises DiskFullError."""
        taken, self.removed_rows = self.removed_rows, {}
        return {each: [RemovedRows(olds(), None if news is None else news()) for olds, news in kept] for each, kept in taken.items()}

    def note_unique(self, index: TableRows, spans: Iterable[Span]) -> None:
        """Note values that were added to a deferrable index."""
        known = self.unique.setdefault(index, {})
        if known is not None:
            known.update(dict.fromkeys(spans))
            if len(known) > UNIQUE_VALUES_MAX:
                self.unique[index] = None


class DeferredKeys(msgspec.Struct, eq=False):
    """The checks of foreign keys and EXCLUDE constraints that wait for COMMIT."""

    added: KeyLog = msgspec.field(default_factory=KeyLog)
    removed: KeyLog = msgspec.field(default_factory=partial(KeyLog, is_removed=True))
    exclusive: dict[ExclusionRule, NewRows] = {}


class TableReferences:
    """The foreign keys of a table, and those that refer to it, for one version of the catalogue."""

    def __init__(self, table: TableDescriptor, tables: TableLookup) -> None:
        self.parents = [reference_of_key(table, key, tables) for key in table.foreign_keys if key.is_enforced and table.can_enforce(key)]
        """The table's own foreign keys."""
        above = {each.table_id: each for each in (table, *(tables.ancestors(table.table_id) if table.partition_of else ()))}
        children = [tables.table_by_id(table_id) for table_id in table.referenced_by if table_id != table.table_id]
        self._has_unknown_children = None in children
        self._children = [
            Reference(child, key, table, partition_tree(above[key.parent_id], tables))
            for child in (table, *children)
            # The partitions of a child have its foreign keys, and its rows.
            if child is not None and child.partition_key is None
            for key in child.foreign_keys
            if key.parent_id in above and key.is_enforced and child.can_enforce(key)
        ]
        self.has_children = bool(self._children) or self._has_unknown_children

    def within(self, index: IndexDescriptor) -> list[Reference]:
        """Return the table's foreign keys that hold after every statement, and whose columns are all in the key of an index."""
        ids = {part.column_id for part in index.columns}
        holding = [each for each in self.parents if each.foreign_key.is_valid and not each.foreign_key.is_deferrable]
        return [each for each in holding if each.is_alike and ids.issuperset(each.foreign_key.columns)]

    def may_lose_keys(self, positions: Collection[int]) -> bool:
        """Tell whether a change of the columns at some positions may remove keys that rows refer to."""
        return self._has_unknown_children or any(at in positions for each in self._children for at in each.parent_positions)

    def note_removed(self, olds: Sequence[Row], news: Sequence[Row] | None, changed: ChangedKeys, *, is_move: bool = False) -> None:
        """Note the keys that rows no longer have.  news: None if they are deleted.

        is_move: they leave this partition for another.  To a foreign key to the partition itself, they are deleted.
        """
        changed.has_unknown_children |= self._has_unknown_children
        for reference in self._children:
            is_deleted = news is None or (is_move and reference.tree is None)
            keys = reference.removed_keys(zip(olds, repeat(None) if news is None or is_deleted else news))
            if keys or news is None or is_move:
                known = changed.removed.setdefault(reference, keys)
                if known is not keys and keys:
                    # Some keys always stay, which rules out a join.  It would find a child twice if a key were removed twice.
                    if len(known) >= LATEST_KEYS_MAX:
                        changed.spill_removed(reference)
                    known.update(keys)

    async def note_referred(self, reference: Reference, olds: pa.RecordBatch | None, news: pa.RecordBatch, changed: ChangedKeys) -> bool:
        """Note the keys that Arrow rows newly refer to by a foreign key.  Return whether there are any."""
        positions = reference.child_positions
        rows = only_columns(news, reference.checked_positions)
        rows = rows if olds is None else rows.filter(differing(olds, news, positions))
        rows = rows.take(first_of_each([rows.column(position) for position in positions]))
        is_whole = reduce(pc.and_, [rows.column(position).is_valid() for position in positions])
        if is_whole.true_count:
            changed.added.add_batch(reference, rows.filter(is_whole))
        # Rows with a NULL refer to nothing, but MATCH FULL may refuse them.
        await referred_keys(reference, rows.filter(pc.invert(is_whole)) if reference.foreign_key.is_full else rows[:0])
        return bool(is_whole.true_count)

    def note_removed_rows(
        self, olds: pa.RecordBatch, news: pa.RecordBatch | None, positions: Set[int], changed: ChangedKeys, *, is_move: bool = False
    ) -> None:
        """Note the keys that Arrow rows lose.  positions: of the columns that may differ; is_move: as for `note_removed`."""
        changed.has_unknown_children |= self._has_unknown_children
        for reference in self._children:
            referenced = reference.parent_positions
            if news is None or (is_move and reference.tree is None):
                before, after = changed.keep(olds, referenced), None
            elif not positions.isdisjoint(referenced) and (moves := differing(olds, news, referenced)).true_count:
                before, after = (changed.keep(only_columns(rows, referenced).filter(moves), referenced) for rows in (olds, news))
            else:
                continue
            changed.removed.setdefault(reference, {})
            changed.removed_rows.setdefault(reference, []).append((before, after))


async def referred_keys(reference: Reference, rows: pa.RecordBatch) -> Keys:
    """Return the keys that Arrow rows of the child refer to.  Raises ForeignKeyViolationError for MATCH FULL."""
    child = rows_of(reference.child)
    added: Keys = {}
    for part in slices(range(rows.num_rows), len(child.layout.columns)):
        for row in datum_rows(child.layout.columns, rows[part.start : part.stop], reference.checked_positions):
            if (key := reference.key_of_new(row)) is not None:
                added.setdefault((reference, key), row)
        await pause(part)
    return added


def reference_of_key(table: TableDescriptor, key: ForeignKeyDescriptor, tables: TableLookup) -> Reference:
    """Compile one of a table's foreign keys."""
    parent = table if key.parent_id == table.table_id else tables.table_by_id(key.parent_id)
    assert parent is not None, f"the other table of a foreign key of {table.name} exists"
    return Reference(table, key, parent, partition_tree(parent, tables))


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
                    if (parent := tables.table_by_id(key.parent_id)) is not None:
                        partition_tree(parent, tables)
    return TableReferences(table, tables)
