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

Not here: which of them a plan uses (`tree.scans`).
"""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

import msgspec

from dsdb.sql.bind.queries.scope import QueryScope, Relation, RelationColumn
from dsdb.sql.bind.scalars.binder import BindContext
from dsdb.sql.bind.scalars.coerce import coerce_condition
from dsdb.sql.bind.scalars.collations import in_locale
from dsdb.sql.bind.scalars.scalar import bind_scalar
from dsdb.sql.bind.stored.reading import stored_tree
from dsdb.sql.catalog.descriptors import ColumnDescriptor, IndexDescriptor, IndexExpression, IndexState, TableDescriptor
from dsdb.sql.catalog.postgres_versions import POSTGRES_15, POSTGRES_18, PostgresVersion
from dsdb.sql.catalog.released.corrected_functions import is_outdated
from dsdb.sql.catalog.search_path import Names
from dsdb.sql.catalog.stored.collation_versions import has_other_version
from dsdb.sql.catalog.stored.texts import Use
from dsdb.sql.errors import UndefinedObjectError
from dsdb.sql.functions.formats import in_formats
from dsdb.sql.ir.implication import follows
from dsdb.sql.ir.properties import is_effect, is_same
from dsdb.sql.ir.relational import own_nodes
from dsdb.sql.ir.rewriting import column_names, find_nodes, nodes_in, rewritten, substitute_parameters, with_names
from dsdb.sql.ir.scalars import Cast, ColumnRef, Parameter, Scalar, column, conjuncts_of
from dsdb.sql.plan.access.constraints import ConstraintReader, EntryReader
from dsdb.sql.plan.access.spans import KeyAccess, primary_access
from dsdb.sql.plan.assumptions import Assumptions, is_variable
from dsdb.sql.plan.rewrites.conditions import normal_form
from dsdb.sql.table.index_table import index_table
from dsdb.sql.table.table_rows import rows_of
from dsdb.sql.types.styles.formats import DEFAULT_FORMATS
from dsdb.storage.datum import Datum

_PROOFS_MAX = 64
"""Values of parameters for which a plan remembers whether they imply a predicate."""


class IndexPath(msgspec.Struct, frozen=True, kw_only=True):
    """A way to the rows that satisfy some conditions.

    index: its descriptor; access: of its table, from the conditions; constraints: on its entries;
    row_key: positions in an entry of the row's primary key; expressions: those of the index, each with its column;
    predicate: conditions that all its rows satisfy; of_rows: the constraints on the table's rows; conditions: each in terms of
    the index, and of the table.
    """

    index: IndexDescriptor
    access: KeyAccess
    constraints: ConstraintReader
    row_key: tuple[int, ...]
    expressions: tuple[tuple[Scalar, ColumnRef], ...]
    predicate: tuple[Scalar, ...]
    of_rows: ConstraintReader
    conditions: tuple[tuple[Scalar, Scalar], ...]

    @property
    def columns(self) -> Mapping[str, int]:
        """The position in an entry by DuckDB name, of the columns that entries have."""
        return self.constraints.columns

    @property
    def inputs(self) -> Mapping[str, ColumnDescriptor]:
        """The table's columns by DuckDB name."""
        return {name: self.of_rows.table.columns[position] for name, position in self.of_rows.columns.items()}

    @property
    def row_conditions(self) -> tuple[Scalar, ...]:
        """Those that the row of an entry may not satisfy, in terms of the table."""
        left = set(map(id, self.access.residual))
        return tuple([original for translated, original in self.conditions if id(translated) in left])

    @property
    def is_narrowed(self) -> bool:
        """Whether it has fewer entries for the conditions than the table has rows."""
        return self.access.is_narrowed or bool(self.predicate)

    @property
    def awaits(self) -> bool:
        """Whether its expressions or its predicate call a user's function that is not inlined."""
        return not all(map(_is_immediate, [*self.predicate, *[expression for expression, _ in self.expressions]]))

    def of_table(self, passed: Sequence[Scalar]) -> list[Scalar]:
        """Return what holds for the rows of the entries that have passed some of its conditions, in terms of the table."""
        ids = set(map(id, passed))
        return [*self.predicate, *[original for translated, original in self.conditions if id(translated) in ids]]

    def translated(self, node: Scalar) -> Scalar:
        """Return a bound expression with columns of the index in place of its expressions."""
        return _with_columns(node, self.expressions) if self.expressions else node


def index_paths(
    constraints: ConstraintReader,
    conjuncts: Sequence[Scalar],
    names: Names | None = None,
    assumptions: Assumptions | None = None,
    order: Sequence[Scalar] = (),
    residual: Sequence[Scalar] | None = None,
) -> list[IndexPath]:
    """Return the paths by those indexes of a table that may narrow bound conditions, or give an order.

    names: see `BaseSource.names`.  assumptions: let the values of parameters imply the predicate of a partial index.
    residual: the conditions that the primary key leaves.  Skipping through an index for the others alone would read no fewer rows.
    """
    table, positions = constraints.table, constraints.columns
    named = set(map(positions.get, column_names([*conjuncts, *order])))
    undecided = named if residual is None else set(map(positions.get, column_names([*residual, *order])))
    paths = []
    for at, each in enumerate(rows_of(table).memo(_ordered_definitions) if names is None else _ordered_definitions(table, names)):
        may_skip = not each.second.isdisjoint(named) and not each.later.isdisjoint(undecided)
        if each.first is None or may_skip or not each.first.isdisjoint(named):
            if (key := (index_paths, at, *map(id, conjuncts))) not in constraints.derived:
                bound = _for_query(each, conjuncts, positions, assumptions)
                # The entry keeps the conditions, so that no others get their ids.
                constraints.derived[key] = bound and _path(constraints, each, bound, conjuncts, names), tuple(conjuncts)
            paths.append(constraints.derived[key][0])
    return list(filter(None, paths))


def _bound(text: str, use: Use, table: TableDescriptor, scope: QueryScope, names: Names | None, postgres: PostgresVersion) -> Scalar:
    """Bind an expression of an index in UTC, in which its entries are computed.

    Released versions allowed expressions that depend on the time zone.  In another zone, no condition of a query equals such a one.
    """
    context = BindContext(clause="INDEX", names=names, postgres=postgres)
    context.is_fixed = True
    with in_formats(DEFAULT_FORMATS):
        return bind_scalar(stored_tree(text, use, table, names), scope, context)


class BoundIndex(NamedTuple):
    """An index in terms of a query.  keys: its expressions; predicate: conditions that all its rows satisfy."""

    keys: Sequence[Scalar] = ()
    predicate: Sequence[Scalar] = ()


class _Definition(msgspec.Struct, frozen=True):
    """A usable index.  Its scalars name each column by its position in the table."""

    index: IndexDescriptor
    bound: BoundIndex
    first: frozenset[int] | None = None
    """The columns of which a query must name one to gain from the index, unless it skips the first key; None if it need not."""
    second: frozenset[int] = frozenset()
    later: frozenset[int] = frozenset()
    """The columns of the second key, and those of all keys but the first."""
    places: Mapping[int, int] = {}
    """The position in an entry of each column that entries have."""
    computed: Mapping[str, int] = {}
    """The same of its expressions, by their DuckDB names."""
    row_key: tuple[int, ...] = ()
    is_plain: bool = False
    """Whether entries have only columns of the table, in their types."""


def _definitions(table: TableDescriptor, indexes: Sequence[IndexDescriptor], names: Names | None) -> list[_Definition]:
    """Return the usable ones of some indexes.  They are cached with the table, unless it has users' objects, which change on their own."""
    known = rows_of(table).memo(_all_definitions) if names is None else {each.index_id: _definition(table, each, names) for each in indexes}
    return [found for index in indexes for found in known[index.index_id]]


def _ordered_definitions(table: TableDescriptor, names: Names | None = None) -> list[_Definition]:
    return _definitions(table, [index for index in table.indexes if not index.method], names)


def _all_definitions(table: TableDescriptor) -> Mapping[int, list[_Definition]]:
    return {index.index_id: _definition(table, index, None) for index in table.indexes}


def _definition(table: TableDescriptor, index: IndexDescriptor, names: Names | None) -> list[_Definition]:
    if index.state is not IndexState.PUBLIC or is_outdated(table, index, names) or has_other_version(index):
        return []
    try:
        forms = [_bind_index(table, index, names, POSTGRES_15)]
    except UndefinedObjectError:
        return []  # it names a type that no column has
    # The versions bind a cast of JSON differently.  It has the same value for all rows that the index has admitted.
    if (parts := [*forms[0].keys, *forms[0].predicate]) and any(
        type(node) is Cast and node.operands[0].type.is_json for node in own_nodes(*parts)
    ):
        forms.append(_bind_index(table, index, names, POSTGRES_18))
    return [_Definition(index, bound) if index.method else _ordered_index(table, index, bound) for bound in forms]


def _bind_index(table: TableDescriptor, index: IndexDescriptor, names: Names | None, postgres: PostgresVersion) -> BoundIndex:
    if index.predicate is None and not index.expressions:
        return BoundIndex()
    scope = _scope(table)
    with in_locale(index.locale):
        predicate = None if index.predicate is None else _bound(index.predicate, Use.INDEX_PREDICATE, table, scope, names, postgres)
        keys = [_bound(found.text, Use.INDEX_KEY, table, scope, names, postgres) for found in index.expressions]
    return BoundIndex(keys, [] if predicate is None else conjuncts_of(normal_form(coerce_condition(predicate, "WHERE"))))


def _ordered_index(table: TableDescriptor, index: IndexDescriptor, bound: BoundIndex) -> _Definition:
    """Define an index whose entries are the rows of a table."""
    entries = index_table(table, index)
    ids = {found.column_id: place for place, found in enumerate(entries.columns)}
    places = {position: ids[found.column_id] for position, found in enumerate(table.columns) if found.column_id in ids}
    inputs = {found.column_id: frozenset([position]) for position, found in enumerate(table.columns)}
    inputs |= {found.column_id: frozenset(map(int, column_names([key]))) for key, found in zip(bound.keys, index.expressions)}
    keys = [inputs.get(part.column_id, frozenset()) for part in entries.primary.columns]
    # The conditions must imply a predicate, so they name its columns.
    first = frozenset(map(int, column_names(bound.predicate))) if bound.predicate else keys[0] if all(keys[:2]) else None
    return _Definition(
        index,
        bound,
        first=first or None,
        second=keys[1] if len(keys) > 1 and not bound.predicate else frozenset(),
        later=frozenset[int]().union(*keys[1:]),
        places=places,
        computed={_name(found): ids[found.column_id] for found in index.expressions},
        row_key=tuple([ids[part.column_id] for part in table.primary.columns]),
        is_plain=not index.expressions
        and all(table.columns[position].type == entries.columns[place].type for position, place in places.items()),
    )


def bound_index(
    table: TableDescriptor, index: IndexDescriptor, conjuncts: Sequence[Scalar], positions: Mapping[str, int], names: Names | None
) -> BoundIndex | None:
    """Return an index in terms of a query; None if it may lack rows that satisfy some conditions."""
    return next(filter(None, (_for_query(each, conjuncts, positions, None) for each in _definitions(table, [index], names))), None)


def _for_query(
    definition: _Definition, conjuncts: Sequence[Scalar], positions: Mapping[str, int], assumptions: Assumptions | None
) -> BoundIndex | None:
    keys, predicate = definition.bound
    if not keys and not predicate:
        return definition.bound
    duckdb_names = dict(zip(map(str, positions.values()), positions))
    implied = [with_names(part, duckdb_names) for part in predicate]
    unproved = [part for part in implied if not follows(part, conjuncts)]
    if unproved and not (assumptions and follow_now(unproved, conjuncts, assumptions)):
        return None
    return BoundIndex([with_names(key, duckdb_names) for key in keys], implied)


def follow_now(predicate: Sequence[Scalar], conjuncts: Sequence[Scalar], assumptions: Assumptions) -> bool:
    """Tell whether some conditions follow from others with the values of this run, and assume the same of later runs."""
    names = column_names(predicate)
    given = [each for each in conjuncts if is_variable(each) and column_names([each]) <= names and assumptions.may_evaluate(each)]
    if not given or not names <= column_names(conjuncts):
        return False
    places = sorted({node.number - 1 for each in given for node in find_nodes(each, Parameter)})
    known: dict[tuple[Datum, ...], bool] = {}

    def follow(parameters: Sequence[Datum]) -> bool:
        if (key := tuple([parameters[place] for place in places])) not in known:
            if len(known) >= _PROOFS_MAX:
                known.clear()
            known[key] = all(follows(part, [substitute_parameters(each, parameters) for each in given]) for part in predicate)
        return known[key]

    return bool(assumptions.observe(follow))


def _path(
    of_rows: ConstraintReader, definition: _Definition, bound: BoundIndex, conjuncts: Sequence[Scalar], names: Names | None
) -> IndexPath:
    index, places, implied = definition.index, definition.places, bound.predicate
    entries = index_table(of_rows.table, index)
    columns = {name: places[position] for name, position in of_rows.columns.items() if position in places}
    conditions = translated = [condition for condition in conjuncts if not follows(condition, implied)] if implied else conjuncts
    expressions: tuple[tuple[Scalar, ColumnRef], ...] = ()
    if index.expressions:
        columns |= definition.computed
        expressions = tuple([(key, column(_name(found), found.type, nullable=True)) for key, found in zip(bound.keys, index.expressions)])
        translated = [_with_columns(condition, expressions) for condition in conditions]
    constraints = EntryReader(entries, columns, of_rows, places) if definition.is_plain else ConstraintReader(entries, columns)
    access, pairs = primary_access(constraints, translated), tuple(zip(translated, conditions))
    if names is not None:
        # The caller tests the conditions that must be awaited.
        access = msgspec.structs.replace(access, residual=tuple(filter(_is_immediate, access.residual)))
        pairs = tuple([pair for pair in pairs if _is_immediate(pair[1])])
    return IndexPath(
        index=index,
        access=access,
        constraints=constraints,
        row_key=definition.row_key,
        expressions=expressions,
        predicate=tuple(implied),
        of_rows=of_rows,
        conditions=pairs,
    )


def _is_immediate(node: Scalar) -> bool:
    return not any(map(is_effect, nodes_in(node)))


def _with_columns(node: Scalar, expressions: Sequence[tuple[Scalar, Scalar]]) -> Scalar:
    """Return a bound condition with columns in place of expressions.  expressions: each with its column."""

    def replace(current: Scalar) -> Scalar | None:
        return next((found for expression, found in expressions if is_same(expression, current)), None)

    return rewritten(node, replace)


def _name(expression: IndexExpression) -> str:
    """Name the column of an expression.  Columns of queries are called c1, c2, …"""
    return f"x{expression.column_id}"


def _scope(table: TableDescriptor) -> QueryScope:
    """Return the table's columns, with their positions as DuckDB names."""
    columns = tuple(
        RelationColumn(name=each.name, duckdb_name=str(position), type=each.type, nullable=each.nullable, ordinal=position)
        for position, each in enumerate(table.columns)
    )
    return QueryScope((Relation(alias=table.name, columns=columns),), columns)
