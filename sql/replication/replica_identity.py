"""Finds the rows that a subscription's updates and deletes name by their replica identity.

    a unique index has only columns of the identity    one read of its keys, and one of the rows
    no index has                                       one scan of the table; rows are equal if their values print alike
    the table is partitioned                           one of these in the leaf that the identity leads to; else in every leaf

So types without an equality, such as json, can be part of an identity, and NULL equals NULL.
"""

from abc import ABC, abstractmethod
from collections.abc import Collection, Hashable, Mapping, Sequence
from contextlib import aclosing

import pyarrow as pa
import pyarrow.compute as pc

from dsdb.sql.catalog.descriptors import IndexState
from dsdb.sql.execute.writes.routing import Leaves
from dsdb.sql.execute.writes.steps import CompiledWrite
from dsdb.sql.ports.stages import LeafStage
from dsdb.sql.resources.slices import pause, slices
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.table.column_changes import datum_rows
from dsdb.sql.table.table_rows import Row, picker
from dsdb.sql.table.writer import CHECKED_KEYS_MAX, IndexEntries, TableWriter
from dsdb.sql.types.text_format import text_writer
from dsdb.storage.datum import Datum
from dsdb.storage.encoding.row_arrow import arrow_type, datums_to_arrow

_COMPARED_IN_BULK = (pa.types.is_integer, pa.types.is_temporal, pa.types.is_string, pa.types.is_large_string, pa.types.is_fixed_size_binary)
"""Tests for the Arrow types whose values are equal if they print alike."""


class RowFinder(ABC):
    """Finds rows of one table.  Values are those of the columns that the source sends, in its order."""

    numbers: Sequence[int]
    """Of the values that it needs."""
    unique: IndexEntries | None = None
    """The index in which they are unique."""

    @abstractmethod
    def key(self, values: Sequence[Datum]) -> Hashable:
        """Return something that is equal for rows of the same identity."""

    @abstractmethod
    async def find(
        self, wanted: Mapping[Hashable, Sequence[Datum]], counts: Mapping[Hashable, int], execution: Execution
    ) -> dict[Hashable, list[Row]]:
        """Return the stored rows for some keys with their values.  counts: this many rows of each key are enough.  Raises PortError."""


def row_finder(write: CompiledWrite, positions: Sequence[int], identity: Sequence[int]) -> RowFinder:
    """Choose how to find the rows of a write's table.  positions: of the sent columns; identity: the numbers of some of these."""
    writer = write.write.writer
    if write.leaves is not None:
        return _InLeaves(writer, write.leaves, positions, identity)
    columns = writer.table.columns
    known = {columns[positions[number]].column_id: number for number in identity if not columns[positions[number]].nullable}
    for entries in (writer.primary, *writer.secondary):
        index = entries.index
        is_whole = index.state is IndexState.PUBLIC and index.predicate is None and not index.is_deferrable
        if entries.is_unique and is_whole and all(part.column_id in known for part in index.columns):
            return _ByIndex(writer, entries, [known[part.column_id] for part in index.columns])
    return _ByScan(writer, positions, identity)


class _ByIndex(RowFinder):
    def __init__(self, writer: TableWriter, index: IndexEntries, numbers: Sequence[int]) -> None:
        self._rows, self._index, self._pick = writer.rows, index, picker(numbers)
        self.numbers, self.unique = numbers, index

    def key(self, values: Sequence[Datum]) -> bytes:
        return self._index.rows.key_of(self._pick(values))

    async def find(
        self, wanted: Mapping[Hashable, Sequence[Datum]], counts: Mapping[Hashable, int], execution: Execution
    ) -> dict[Hashable, list[Row]]:
        index, found = self._index, dict[Hashable, list[Row]]()
        keys = sorted([key for key in wanted if isinstance(key, bytes)])
        for begin in range(0, len(keys), CHECKED_KEYS_MAX):
            some = keys[begin : begin + CHECKED_KEYS_MAX]
            stored = await execution.txn.get(some)
            if not index.is_primary:
                row_keys = {key: index.row_key(index.rows.decode(value)) for key, value in zip(some, stored) if value is not None}
                some, stored = list(row_keys), await execution.txn.get(list(row_keys.values()))
            for part in slices(list(zip(some, stored)), len(self._rows.table.columns)):
                found.update({key: [self._rows.decode(value)] for key, value in part if value is not None})
                await pause(part)
        return found


class _ByValues(RowFinder):
    def __init__(self, writer: TableWriter, positions: Sequence[int], identity: Sequence[int]) -> None:
        self._rows, self._positions, self._pick = writer.rows, positions, picker(positions)
        self._printers = [(number, text_writer(writer.table.columns[positions[number]].type)) for number in identity]
        self.numbers = identity

    def key(self, values: Sequence[Datum]) -> Hashable:
        return tuple([None if values[number] is None else text_of(values[number]) for number, text_of in self._printers])


class _ByScan(_ByValues):
    async def find(
        self, wanted: Mapping[Hashable, Sequence[Datum]], counts: Mapping[Hashable, int], execution: Execution
    ) -> dict[Hashable, list[Row]]:
        layouts, found = self._rows.layout.columns, dict[Hashable, list[Row]]()
        # Arrow discards most rows, before Python compares the others.
        filters = {
            at: datums_to_arrow(layouts[at], [values[number] for values in wanted.values()])
            for number in self.numbers
            for at in [self._positions[number]]
            if any(is_kind(arrow_type(layouts[at])) for is_kind in _COMPARED_IN_BULK)
        }
        stage = LeafStage(scan=self._rows.scan(range(len(layouts)), [f"c{at}" for at in range(len(layouts))]))
        async with aclosing(execution.services.runner.run(stage, execution.txn)) as batches:  # type: ignore[type-var]
            async for batch in batches:
                for at, values in filters.items():
                    batch = batch.filter(pc.is_in(batch.column(at), value_set=values))
                for part in slices(range(batch.num_rows), len(layouts)):
                    for row in datum_rows(layouts, batch.slice(part.start, len(part))):
                        if (key := self.key(self._pick(row))) in wanted and len(equals := found.setdefault(key, [])) < counts[key]:
                            equals.append(row)
                    await pause(part)
        return found


class _InLeaves(_ByValues):
    def __init__(self, writer: TableWriter, leaves: Leaves[CompiledWrite], positions: Sequence[int], identity: Sequence[int]) -> None:
        super().__init__(writer, positions, identity)
        self._leaves = leaves
        self._is_routed = leaves.keys.positions <= {positions[number] for number in identity}
        sent = {position: number for number, position in enumerate(positions)}
        self._row_of = picker([sent.get(at, len(positions)) for at in range(len(writer.table.columns))])
        """Takes the values, followed by NULL."""

    async def find(
        self, wanted: Mapping[Hashable, Sequence[Datum]], counts: Mapping[Hashable, int], execution: Execution
    ) -> dict[Hashable, list[Row]]:
        found: dict[Hashable, list[Row]] = {}
        for table_id, keys in (await self._by_leaf(wanted)).items():
            leaf = self._leaves.of(self._leaves.keys.tree.by_id[table_id], execution)
            finder = row_finder(leaf.compiled, [leaf.places.index(at) for at in self._positions], self.numbers)
            own_keys = {key: finder.key(wanted[key]) for key in keys}
            own_wanted, own_counts = (
                {own: wanted[key] for key, own in own_keys.items()},
                {own: counts[key] for key, own in own_keys.items()},
            )
            for rows in (await finder.find(own_wanted, own_counts, execution)).values():
                for row in map(leaf.whole_row, rows):
                    found.setdefault(self.key(self._pick(row)), []).append(row)
        return found

    async def _by_leaf(self, wanted: Mapping[Hashable, Sequence[Datum]]) -> Mapping[int, Collection[Hashable]]:
        """Return the keys that each leaf may have."""
        keys = self._leaves.keys
        if not self._is_routed:
            return {leaf.table_id: wanted for leaf in keys.tree.leaves}
        by_leaf: dict[int, list[Hashable]] = {}
        for part in slices(list(wanted), len(self._positions)):
            for key in part:
                table = keys.tree.descend(keys.values(self._row_of((*wanted[key], None)), ()))
                if table.partition_key is None:
                    by_leaf.setdefault(table.table_id, []).append(key)
            await pause(part)
        return by_leaf
