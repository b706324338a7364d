"""Reads which entries of a table's inverted indexes the rows need that satisfy some conditions.

    WHERE tags @> $1 AND (title LIKE $2 OR body LIKE $2)     all of: the items of $1, any of: all trigrams of $2 in one index, or in another

All entries end with the primary key of their row, so one search combines all inverted indexes of a table.

Invariants:
- A row that satisfies the conditions satisfies the search.  The scan tests the conditions again.
- Only public indexes are used, and partial ones only if they have all rows that can match.

Not here: running a search (`dsdb.sql.execute.operators.inverted_search`).
"""

from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple, TypeAlias

import msgspec

from dsdb.sql.catalog.descriptors import IndexDescriptor, TableDescriptor
from dsdb.sql.catalog.search_path import Names
from dsdb.sql.functions import OVERLOADS
from dsdb.sql.ir.evaluate import compile_scalar
from dsdb.sql.ir.properties import is_same
from dsdb.sql.ir.rewriting import find_nodes
from dsdb.sql.ir.scalars import MIRRORED, And, Call, Cast, ColumnRef, Comparison, InList, Or, Scalar
from dsdb.sql.plan.access.constraints import is_value
from dsdb.sql.plan.access.index_paths import bound_index
from dsdb.sql.table.index_table import index_table, is_inverted
from dsdb.sql.table.inverted.operator_class import EVERYTHING, NOTHING, AtLeast, Between, InvertedClass, Need, all_of, any_of
from dsdb.sql.table.inverted.stored_entries import classes_of, stored_bounds
from dsdb.sql.table.table_rows import TableRows, rows_of
from dsdb.sql.types.key_forms import compare_alike, keeps_order
from dsdb.storage.datum import Datum
from dsdb.storage.errors import ValueRangeError
from dsdb.storage.keys import prefix_end

Finder: TypeAlias = Callable[[Sequence[Datum]], Need]
"""Parameters → the need of a condition, with the beginnings of keys in place of entries."""


class InvertedPath(msgspec.Struct, frozen=True, kw_only=True):
    """A search of inverted indexes.  conditions: those that it narrows the rows for."""

    indexes: tuple[IndexDescriptor, ...]
    conditions: tuple[Scalar, ...]
    need: Finder

    @property
    def is_slow_in_duckdb(self) -> bool:
        """Whether DuckDB calls Python for each row to test the conditions."""
        return any(node.overload.is_udf for each in self.conditions for node in find_nodes(each, Call))


class _IndexedValue(NamedTuple):
    """A column of an inverted index.  place: in its key; value: the bound column or expression."""

    descriptor: IndexDescriptor
    rows: TableRows
    place: int
    value: str | Scalar
    operator_class: InvertedClass

    def is_operand(self, node: Scalar) -> bool:
        """Tell whether an operand is this value, also through casts that change no datum."""
        while not (isinstance(node, ColumnRef) and node.name == self.value if isinstance(self.value, str) else is_same(self.value, node)):
            if not isinstance(node, Cast):
                return False
            source, target = node.operands[0].type, node.type
            if not keeps_order(source.element or source, target.element or target) or source.is_array != target.is_array:
                return False
            node = node.operands[0]
        return True

    def located(self, need: Need) -> Need:
        """Return a need of its class with keys in place of entries."""
        if isinstance(need, AtLeast):
            return AtLeast(need.least, tuple(map(self.located, need.parts)))
        place = [b""] if self.descriptor.exclusion else []
        first, last = [self.rows.key_codec.encode_prefix([each, *place], self.rows.prefix) for each in stored_bounds(self.place, need)]
        return first if first == last else Between(first, prefix_end(last))


def inverted_path(
    table: TableDescriptor, conjuncts: Sequence[Scalar], positions: Mapping[str, int], names: Names | None
) -> InvertedPath | None:
    """Return the search for bound conditions; None if no inverted index serves any.  Arguments as of `bound_index`."""
    values: list[_IndexedValue] = []
    for index in rows_of(table).memo(_inverted_indexes):
        if (bound := bound_index(table, index, conjuncts, positions, names)) is not None:
            known: dict[int, str | Scalar] = {table.columns[position].column_id: name for name, position in positions.items()}
            known |= {found.column_id: key for found, key in zip(index.expressions, bound.keys)}
            rows = rows_of(index_table(table, index))
            values += [
                _IndexedValue(index, rows, place, known[part.column_id], operator_class)
                for place, (part, operator_class) in enumerate(zip(index.columns, classes_of(table, index)))
                if part.column_id in known
            ]
    # A partial index has fewer entries.
    values.sort(key=lambda value: value.descriptor.predicate is None)
    found = [(each, search) for each in conjuncts if values and (search := _search(each, values)) is not None]
    if not found:
        return None
    whole = _joined(all_of, [search for _, search in found])
    return InvertedPath(indexes=whole.indexes, conditions=tuple([each for each, _ in found]), need=whole.need)


def _inverted_indexes(table: TableDescriptor) -> list[IndexDescriptor]:
    return list(filter(is_inverted, table.indexes))


class _Search(NamedTuple):
    indexes: tuple[IndexDescriptor, ...]
    need: Finder


def _joined(join: Callable[[list[Need]], Need], parts: Sequence[_Search]) -> _Search:
    indexes = {index.index_id: index for part in parts for index in part.indexes}
    finders = [part.need for part in parts]
    return _Search(tuple(indexes.values()), lambda parameters: join([find(parameters) for find in finders]))


def _search(condition: Scalar, values: Sequence[_IndexedValue]) -> _Search | None:
    if isinstance(condition, And | Or):
        parts = [_search(side, values) for side in condition.operands]
    elif isinstance(condition, InList):
        parts = [_of_operator("=", [condition.operands[0], item], values) for item in condition.operands[1:]]
    elif isinstance(condition, Call) and condition.overload.key in OVERLOADS:
        return _of_operator(condition.name, condition.arguments, values)
    elif isinstance(condition, Comparison) and condition.operator in MIRRORED:
        return _of_operator(condition.operator.value, condition.operands, values)
    else:
        return None
    found = [part for part in parts if part is not None]
    if isinstance(condition, And):
        return _joined(all_of, found) if found else None
    return _joined(any_of, found) if len(found) == len(parts) else None


def _of_operator(name: str, operands: Sequence[Scalar], values: Sequence[_IndexedValue]) -> _Search | None:
    for place, operand in enumerate(operands):
        others = [*operands[:place], *operands[place + 1 :]]
        if not all(map(is_value, others)):
            continue
        if name in MIRRORED and not compare_alike(operand.type, others[0].type):
            continue
        for value in values:
            if (name, place) in value.operator_class.searches and value.is_operand(operand):
                return _Search((value.descriptor,), _finder(value, value.operator_class.searches[name, place], others))
    return None


def _finder(value: _IndexedValue, search: Callable[..., Need], operands: Sequence[Scalar]) -> Finder:
    compiled = [compile_scalar(operand, {}) for operand in operands]

    def find(parameters: Sequence[Datum]) -> Need:
        arguments = [each((), parameters) for each in compiled]
        try:
            return NOTHING if None in arguments else value.located(search(*arguments))
        except ValueRangeError:
            return EVERYTHING  # no key can hold the value

    return find
