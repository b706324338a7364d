"""The indexes by which a leaf can find its rows: those whose key begins with a column of a condition.

    WHERE email = $1 AND age > 30          index (email)              email = $1 pins its key
    WHERE lower(name) = 'x'                index (lower(name))        the expression is a column of the index
    WHERE city = 'Rome' AND is_open        index (city) WHERE is_open a partial index has all rows that can match

An index is a table (`dsdb.sql.table.index_table`), so `key_access` reads its spans from the conditions as it does for tables.

    covering    the index has all columns that the leaf reads: the leaf reads the index in place of the table
    look-up     the entries give the primary keys, and the leaf reads these rows

Invariants:
- A leaf gives the same rows, by whichever index it finds them.
- Only public indexes are used: others may lack entries.

Not here: which of them a run uses (`index_choice`).
"""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

import msgspec

from dsdb.sql.bind.bound import Scalar, column, conjuncts_of
from dsdb.sql.bind.implication import follows
from dsdb.sql.bind.queries.group_by import is_same
from dsdb.sql.bind.queries.scope import QueryScope, Relation, RelationColumn
from dsdb.sql.bind.rewriting import is_effect, rewritten
from dsdb.sql.bind.scalars.binder import BindContext
from dsdb.sql.bind.scalars.coerce import coerce_condition
from dsdb.sql.bind.scalars.scalar import bind_scalar
from dsdb.sql.bind.scalars.session_formats import in_formats
from dsdb.sql.bind.stored.reading import stored_tree
from dsdb.sql.catalog.descriptors import ColumnDescriptor, IndexDescriptor, IndexExpression, IndexState, TableDescriptor
from dsdb.sql.catalog.released.corrected_functions import is_outdated
from dsdb.sql.catalog.search_path import Names
from dsdb.sql.catalog.stored.collation_versions import has_other_version
from dsdb.sql.catalog.stored.texts import Use
from dsdb.sql.errors import UndefinedObjectError
from dsdb.sql.parse.trees import copy_of, walk
from dsdb.sql.plan.access.spans import KeyAccess, key_access
from dsdb.sql.table.index_table import index_table
from dsdb.sql.types.styles.formats import DEFAULT_FORMATS


class IndexPath(msgspec.Struct, frozen=True, kw_only=True):
    """A way to the rows that satisfy some conditions.

    index: its descriptor; access: of its table, from the conditions; columns: position in an entry by engine name, of the columns that
    entries have; row_key: positions in an entry of the row's primary key; expressions: those of the index, each with its column;
    predicate: conditions that all its rows satisfy; inputs: the table's columns by engine name; row_conditions: those that the row of an
    entry may not satisfy, in terms of the table.
    """

    index: IndexDescriptor
    access: KeyAccess
    columns: Mapping[str, int]
    row_key: tuple[int, ...]
    expressions: tuple[tuple[Scalar, Scalar], ...]
    predicate: tuple[Scalar, ...]
    inputs: Mapping[str, ColumnDescriptor]
    row_conditions: tuple[Scalar, ...]

    @property
    def is_narrowed(self) -> bool:
        """Whether it has fewer entries for the conditions than the table has rows."""
        return bool(self.access.equal or self.access.lower or self.access.upper or self.predicate)

    @property
    def awaits(self) -> bool:
        """Whether its expressions or its predicate call a user's function that is not inlined."""
        return not all(map(_is_immediate, [*self.predicate, *[expression for expression, _ in self.expressions]]))

    def translated(self, node: Scalar) -> Scalar:
        """Return a bound expression with columns of the index in place of its expressions."""
        return _with_columns(node, self.expressions) if self.expressions else node


def index_paths(
    table: TableDescriptor, conjuncts: Sequence[Scalar], positions: Mapping[str, int], names: Names | None = None
) -> list[IndexPath]:
    """Return the paths by a table's indexes for bound conditions, also those that the conditions do not narrow.

    positions: of the table's columns, by engine name.  names: see `BaseSource.names`.
    """
    return [path for index in table.indexes if (path := _path(table, index, conjuncts, positions, names)) is not None]


def _bound(text: str, use: Use, table: TableDescriptor, scope: QueryScope, names: Names | None) -> Scalar:
    """Bind an expression of an index in UTC, in which its entries are computed.

    Released versions allowed expressions that depend on the time zone.  In another zone, no condition of a query equals such a one.
    """
    context = BindContext(clause="INDEX", names=names)
    context.is_fixed = True
    with in_formats(DEFAULT_FORMATS):
        return bind_scalar(stored_tree(text, use, table, names), scope, context)


class BoundIndex(NamedTuple):
    """An index in terms of a query.  keys: its expressions; predicate: conditions that all its rows satisfy."""

    keys: Sequence[Scalar] = ()
    predicate: Sequence[Scalar] = ()


def bound_index(
    table: TableDescriptor, index: IndexDescriptor, conjuncts: Sequence[Scalar], positions: Mapping[str, int], names: Names | None
) -> BoundIndex | None:
    """Bind the expressions of an index.  Return None if it may lack rows that satisfy some conditions."""
    if index.state is not IndexState.PUBLIC or is_outdated(index, names) or has_other_version(index):
        return None
    if index.predicate is None and not index.expressions:
        return BoundIndex()
    scope = _scope(table, positions)
    try:
        predicate = None if index.predicate is None else _bound(index.predicate, Use.INDEX_PREDICATE, table, scope, names)
        keys = [_bound(found.text, Use.INDEX_KEY, table, scope, names) for found in index.expressions]
    except UndefinedObjectError:
        return None  # it names a type that no column has
    implied = [] if predicate is None else conjuncts_of(coerce_condition(predicate, "WHERE"))
    return BoundIndex(keys, implied) if all(follows(part, conjuncts) for part in implied) else None


def _path(
    table: TableDescriptor, index: IndexDescriptor, conjuncts: Sequence[Scalar], positions: Mapping[str, int], names: Names | None
) -> IndexPath | None:
    if index.method or (bound := bound_index(table, index, conjuncts, positions, names)) is None:
        return None
    entries, implied = index_table(table, index), bound.predicate
    ids = {found.column_id: position for position, found in enumerate(entries.columns)}
    columns = {
        name: ids[table.columns[position].column_id] for name, position in positions.items() if table.columns[position].column_id in ids
    }
    columns |= {_name(found): ids[found.column_id] for found in index.expressions}
    conditions = [condition for condition in conjuncts if not follows(condition, implied)] if implied else conjuncts
    expressions = tuple([(key, column(_name(found), found.type, nullable=True)) for key, found in zip(bound.keys, index.expressions)])
    access = key_access(
        entries, [_with_columns(condition, expressions) for condition in conditions] if expressions else conditions, columns
    )
    if names is not None:
        # The caller tests the conditions that must be awaited.
        access = msgspec.structs.replace(access, residual=tuple(filter(_is_immediate, access.residual)))
        conjuncts = list(filter(_is_immediate, conjuncts))
    return IndexPath(
        index=index,
        access=access,
        columns=columns,
        row_key=tuple([ids[part.column_id] for part in table.primary.columns]),
        expressions=expressions,
        predicate=tuple(implied),
        inputs={name: table.columns[position] for name, position in positions.items()},
        # What is left of translated conditions names columns that the table has not.
        row_conditions=tuple(conjuncts) if expressions else access.residual,
    )


def _is_immediate(node: Scalar) -> bool:
    return not any(map(is_effect, walk(node)))


def _with_columns(node: Scalar, expressions: Sequence[tuple[Scalar, Scalar]]) -> Scalar:
    """Return a bound condition with columns in place of expressions.  expressions: each with its column."""

    def replace(current: Scalar) -> Scalar | None:
        return next((copy_of(found) for expression, found in expressions if is_same(expression, current)), None)

    return rewritten(node, replace)


def _name(expression: IndexExpression) -> str:
    """Name the column of an expression.  Columns of queries are called c1, c2, …"""
    return f"x{expression.column_id}"


def _scope(table: TableDescriptor, positions: Mapping[str, int]) -> QueryScope:
    """Return the table's columns under the query's engine names."""
    columns = tuple(
        [
            RelationColumn(
                name=table.columns[position].name,
                engine_name=name,
                type=table.columns[position].type,
                nullable=table.columns[position].nullable,
                ordinal=position,
            )
            for name, position in positions.items()
        ]
    )
    return QueryScope((Relation(alias=table.name, columns=columns),), columns)
