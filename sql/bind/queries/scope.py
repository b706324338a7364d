"""Resolves the names in a query to columns of its FROM, or of the queries around it.

    SELECT … FROM a JOIN b USING (id), c      relations  a(id, x) b(id, y) c(id, z)
                                              visible    id x y id z            the columns of `*`; a USING column appears once

Invariants:
- Each column of each relation has a DuckDB name that is unique in the statement.  So a bound column needs no qualifier, even in a
  sub-query that refers to an outer query.
- Names are resolved from the innermost query outwards.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import cached_property
from typing import Any

import msgspec

from dsdb.sql.bind.queries.row_security import guarded
from dsdb.sql.bind.scalars.binder import ScopeColumn, TableRow, WholeRow
from dsdb.sql.bind.scalars.meant_types import MEANT_COLUMNS
from dsdb.sql.bind.stored.notes import current_notes
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.policies import POLICY_ROW
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.search_path import Names
from dsdb.sql.catalog.stored.row_types import row_type_of
from dsdb.sql.catalog.virtual.system_tables import is_virtual
from dsdb.sql.errors import (
    AmbiguousAliasError,
    AmbiguousColumnError,
    DuplicateAliasError,
    SqlError,
    UndefinedColumnError,
    UndefinedTableError,
)
from dsdb.sql.ir.relational import Item, Join, Output, Query, Select, TableInput
from dsdb.sql.ir.rewriting import with_names
from dsdb.sql.ir.scalars import Scalar, column
from dsdb.sql.resources.planning_work import expect_tokens
from dsdb.sql.rows.client_tables import is_given
from dsdb.sql.rows.result_columns import Origin, origins_of
from dsdb.sql.table.partitions.tree import PartitionTree
from dsdb.sql.table.table_rows import rows_of
from dsdb.sql.text.names import hint_of_like
from dsdb.sql.types.collation import C_COLLATION
from dsdb.sql.types.modifiers import exposed_type, is_limited, shared_type, without_modifiers
from dsdb.sql.types.sql_type import SqlType

STAR_COLUMNS_FREE = 128
"""A `*` with more columns is as much work as their list, which the event loop would not plan."""


class RelationColumn(msgspec.Struct, frozen=True, kw_only=True):
    """A column of a relation.

    ordinal: its position in the relation.  hidden: neither in `*` nor accessible by name.  is_system: accessible by name, but not in `*`.
    """

    name: str
    duckdb_name: str
    type: SqlType
    nullable: bool = True
    ordinal: int = 0
    hidden: bool = False
    is_system: bool = False
    row_name: str | None = None
    """Its name in a whole row of a table or view, which has the current columns whatever an alias or a stored query calls them."""
    declared: SqlType | None = None
    """Its declared type, if that has a domain or a modifier.  `type` then lacks these."""
    exposed: SqlType | None = None
    """See `Scalar.exposed`."""
    origin: Origin | None = None
    """The column of a table or view whose values it has.  Clients look up its comment and NOT NULL, and update rows by it."""
    arrow_decimal: SqlType | None = None
    """See `arrow_decimals`.  It counts only while the column has plain decimals."""

    def __post_init__(self) -> None:
        if (base := self.type.evaluated) is not self.type:
            if (declared := self.type.unkeyed) != base:
                msgspec.structs.force_setattr(self, "declared", declared)
            msgspec.structs.force_setattr(self, "type", base)

    @property
    def declared_type(self) -> SqlType:
        """Its type with the domain or the modifier, unless it has been converted since."""
        return self.declared if self.declared is not None and self.declared.evaluated == self.type else self.type

    @property
    def exposed_type(self) -> SqlType:
        """See `Scalar.exposed_type`."""
        return exposed_type(self.declared_type, self.exposed)

    def scope_column(self) -> ScopeColumn:
        """Return the column in the form that the scalar binder uses."""
        meant = MEANT_COLUMNS.get(self.origin)
        return ScopeColumn(
            duckdb_name=self.duckdb_name, type=self.declared_type, nullable=self.nullable, meant_type=meant, exposed=self.exposed
        )


def exposed_by_both(one: RelationColumn, other: RelationColumn) -> SqlType | None:
    """Return `exposed` for the column that a set operation or USING makes of two."""
    if not (one.exposed or other.exposed or one.declared or other.declared):
        return None
    return shared_type([one.exposed_type, other.exposed_type]) or without_modifiers(one.type)


def columns_of(table: TableDescriptor, columns: Sequence[RelationColumn]) -> tuple[RelationColumn, ...]:
    """Return some columns as those of a table or view that the statement names: with their origins, and their names in a whole row."""
    origins = [None] * len(columns) if is_given(table) else origins_of(table)
    pairs = zip(columns, origins, strict=True)
    return tuple([each if each.hidden else msgspec.structs.replace(each, row_name=each.name, origin=origin) for each, origin in pairs])


def table_columns(table: TableDescriptor, *, is_in_c: bool = False) -> tuple[RelationColumn, ...]:
    """Return the columns of a table as `columns_of` does, without DuckDB names.  is_in_c: its texts have the collation "C"."""
    columns = [
        RelationColumn(
            name=each.name,
            duckdb_name="",
            type=each.type.with_collation(C_COLLATION) if is_in_c and not each.type.is_name else each.type,
            exposed=each.type.unkeyed if is_limited(each.type) else None,
            arrow_decimal=each.arrow_decimal,
            nullable=each.nullable,
            ordinal=position,
            hidden=each.hidden and not is_virtual(table),
            is_system=each.hidden and is_virtual(table),
        )
        for position, each in enumerate(table.columns)
    ]
    return columns_of(table, columns)


def outputs_for(columns: Iterable[RelationColumn], values: Iterable[Scalar]) -> tuple[Output, ...]:
    """Return the outputs that give some columns their values."""
    return tuple([Output(column.duckdb_name, value) for column, value in zip(columns, values)])


class Relation(msgspec.Struct, frozen=True, kw_only=True):
    """A table, sub-query or function in FROM.  qualifier: (database, schema) of a table without an alias, else ()."""

    alias: str
    columns: tuple[RelationColumn, ...]
    qualifier: tuple[str, ...] = ()
    is_extended: bool = False
    """Whether it is on the nullable side of an outer join."""
    is_scalar: bool = False
    """Whether it is a function with one column.  Then its own name stands for that column too."""
    is_cte: bool = False
    """Whether it is a query of WITH."""
    is_join: bool = False
    """Whether it has the merged columns of a join with USING."""
    row_type: SqlType | TableDescriptor | None = None
    """The named type of its rows, or the table or view that has it."""
    table: TableDescriptor | None = None
    """The table whose system columns it has.  Its columns are then those of that table, in their order."""
    operands: Sequence[Scalar] | None = None
    """Of a partitioned table: the scalars that decide the partition of a row."""
    returned: str = ""
    """If the statement writes it: NEW or OLD, the row that RETURNING sees."""
    tree: PartitionTree | None = None
    """Its partitions or children."""
    is_version: bool = False
    """Whether it is the row `old` or `new` of RETURNING, whose system columns need its name."""
    action: RelationColumn | None = None
    """In RETURNING of an INSERT, the column that tells whether a row was inserted or updated."""

    def whole_row(self) -> WholeRow:
        """Return its columns as the fields of a row."""
        shown = [each for each in self.columns if (each.row_name or not each.hidden) and not each.is_system]
        type_ = self.row_type
        if isinstance(type_, TableDescriptor):
            type_ = None if is_virtual(type_) or is_given(type_) else row_type_of(type_)
        is_named = type_ is not None and type_.fields is not None and _have_types(shown, type_.fields.types)
        return WholeRow(
            names=[each.row_name or each.name for each in shown],
            aliases=[each.name for each in shown],
            columns=[each.scope_column() for each in shown],
            type=type_ if is_named else None,
            presence=[each.scope_column() for each in self.columns] if self.is_extended else (),
        )

    def is_named(self, qualifiers: Sequence[str]) -> bool:
        """Return whether the name `[[database.]schema.]table` refers to this relation."""
        if not qualifiers or qualifiers[-1] != self.alias:
            return False
        prefix = tuple(qualifiers[:-1])
        return not prefix or (bool(self.qualifier) and prefix == self.qualifier[len(self.qualifier) - len(prefix) :])


def _have_types(columns: Sequence[RelationColumn], types: Sequence[SqlType]) -> bool:
    """Tell whether columns are the fields of a row type.  A view of a released version declares the inferred types."""
    return len(columns) == len(types) and all(own in (each.declared_type, each.exposed_type) for each, own in zip(columns, types))


def _have_column(relations: Sequence[Relation], name: str) -> bool:
    return any(each.name == name and not each.hidden for relation in relations for each in relation.columns)


def _row_of_table(relation: Relation, table: TableDescriptor, *, is_returning: bool) -> TableRow:
    """Return the values from which the system columns of a relation are computed."""
    key = [relation.columns[at].scope_column() for at in rows_of(table).key_positions]
    returned = relation.returned if is_returning else ""
    action = None if relation.action is None else relation.action.scope_column()
    row = TableRow(table_id=table.table_id, key=key, returned=returned, action=action, operands=relation.operands)
    return row if relation.tree is None else _with_leaves(row, relation, relation.tree)


def _with_leaves(row: TableRow, relation: Relation, tree: PartitionTree) -> TableRow:
    keys = [([relation.columns[at].scope_column() for at in places], ids) for places, ids in tree.memo(_leaves_by_key).items()]
    return msgspec.structs.replace(row, leaf_keys=keys, is_parent=tree.oid_position is not None)


def _leaves_by_key(tree: PartitionTree) -> dict[tuple[int, ...], list[int]]:
    found: dict[tuple[int, ...], list[int]] = {}
    for leaf in tree.leaves:
        found.setdefault(tree.key_places(leaf), []).append(leaf.table_id)
    return found


def function_relation(alias: str, columns: Sequence[RelationColumn]) -> Relation:
    """Return the relation of a function in FROM."""
    return Relation(alias=alias, columns=tuple(columns), is_scalar=len(columns) == 1)


class BaseSource:
    """One use of a base table in the query, which a leaf stage will read.

    input_name: its name in the gateway's query.  positions: the index in `table.columns` of each DuckDB name.  filters: conditions that
    were pushed down to it.  The query does not contain them.  columns: those of the table.  access: the rights that it is read with.
    """

    virtual: Mapping[str, int] = {}
    """The DuckDB names that the statement has for the values of virtual columns, and the positions of these."""

    carried: frozenset[int] = frozenset()
    """Of the table that a write changes: positions of the columns that may have placeholders in place of large values."""

    has_unique_key = True
    """Whether the primary key of `table` identifies its rows."""

    def __init__(self, input_name: str, table: TableDescriptor, positions: dict[str, int]) -> None:
        self.input_name = input_name
        self.table = table
        self.positions = positions
        self.filters: list[Scalar] = []
        self.policy: Scalar | None = None
        """Condition of row-level security."""
        self.columns: tuple[RelationColumn, ...] = ()
        self.access: Access | None = None
        self.is_in_policy = False
        """Whether a policy's sub-query reads it, which reads the present also in a statement about the past."""
        self.names: Names | None = None
        """Finds the users' objects in its indexes, if they have any."""
        self.index_id: int | None = None
        """The covering index that the optimiser has chosen for DuckDB's scan."""
        self.tree: PartitionTree | None = None
        """The partitions whose rows it has."""
        self.operands: Sequence[Scalar] = ()
        """The bound partition keys of that tree."""
        self.checks: Mapping[int, Sequence[Scalar]] | None = None
        """Of a parent: CHECK constraints that the rows of each leaf satisfy, by its id.  Their columns are named by their positions."""

    @property
    def is_stored(self) -> bool:
        """Whether its rows lie in ranges, and not at the gateway."""
        return not is_virtual(self.table) and not is_given(self.table)

    def item(self) -> TableInput:
        """Return the item of FROM that reads it."""
        return TableInput(self.input_name, tuple(self.positions))

    def with_tree(self, relation: Relation) -> Relation:
        """Give the relation that names it what the system columns of its partitions or children need."""
        return msgspec.structs.replace(relation, operands=self.operands, tree=self.tree, table=relation.table and self.table)

    def conditions(self, more: Sequence[Scalar] = ()) -> list[Scalar]:
        """Return the policy, followed by the filters and some more conditions, which it guards."""
        return guarded(self.policy, [*self.filters, *more])

    def copy(self) -> "BaseSource":
        """Return a copy that can take further filters."""
        other = object.__new__(type(self))
        vars(other).update(vars(self), filters=list(self.filters))
        return other

    def scalars(self) -> list[Scalar]:
        """Return the expressions that belong to it, and not to the query's tree."""
        return self.conditions()

    def takes(self, condition: Scalar) -> bool:
        """Tell whether a condition may be pushed down to the table."""
        return True

    def add_filter(self, condition: Scalar) -> None:
        """Add a condition on the table's columns."""
        self.filters.append(condition)


class PushdownSource(BaseSource):
    """A base table inside a sub-query or view, to which conditions on the query's outputs can be pushed down.

    inner: the table as the sub-query uses it; names: DuckDB name of each output that is a column of it, and of that column.
    allows: tells which conditions may be pushed down.
    """

    def __init__(self, inner: BaseSource, names: Mapping[str, str], allows: Callable[[Scalar], bool] = lambda _: True) -> None:
        super().__init__(inner.input_name, inner.table, {output: inner.positions[name] for output, name in names.items()})
        self._inner = inner
        self._names = names
        self._allows = allows

    def takes(self, condition: Scalar) -> bool:
        """Tell whether a condition may be pushed down through all views above the table."""
        return self._allows(condition) and self._inner.takes(condition)

    def add_filter(self, condition: Scalar) -> None:
        """Add a condition on outputs as one on the table's columns."""
        self._inner.add_filter(with_names(condition, self._names))


class BoundQuery(msgspec.Struct, kw_only=True):
    """A bound query and its output columns.  The tree names them by their DuckDB names.

    filterable: the tables to which conditions on the outputs can be pushed down.
    """

    tree: Query
    columns: tuple[RelationColumn, ...]
    filterable: tuple[BaseSource, ...] = ()

    def values(self) -> list[Scalar]:
        """Make the nodes by which an outer query reads its columns."""
        return [column(each.duckdb_name, each.type, nullable=each.nullable) for each in self.columns]


class FromItem(msgspec.Struct, kw_only=True):
    """A bound part of FROM.

    visible: the columns of `*`.  filterable: the tables to which conditions can be pushed down, because the joins do not NULL-extend them.
    repetition: of a set-returning function alone.  It returns a SELECT that repeats each row of another item for the function's rows.
    With True, a row for which there are none stays, with NULLs.
    """

    tree: Item | None
    joins: tuple[Join, ...] = ()
    relations: tuple[Relation, ...]
    visible: tuple[RelationColumn, ...]
    filterable: tuple[BaseSource, ...]
    repetition: "Callable[[FromItem, bool], Select] | None" = None


class QueryScope:
    """Resolves the names of one query.  `parent`, the scope of the query around it, resolves the others."""

    def __init__(
        self,
        relations: Sequence[Relation],
        visible: Sequence[RelationColumn],
        parent: "QueryScope | None" = None,
        ctes: Mapping[str, Any] | None = None,
    ) -> None:
        self.relations = tuple(relations)
        self.visible = tuple(visible)
        self.parent = parent
        self.ctes = ctes or {}
        """Common table expressions that its sub-queries can use (`state.Cte`)."""
        self.named: dict[str, RelationColumn] = {}
        """The columns that names have resolved to so far, by DuckDB name."""
        self.aggregates: dict[str, Scalar] = {}
        """Aggregates of this query that stand in its sub-queries, by the DuckDB name that replaces them there (`outer_aggregates`)."""
        self.clause_without_aggregates: str | None = "FROM"
        """The clause that is being bound, or None if it allows aggregates."""
        self._column_names: dict[int, tuple[Sequence[RelationColumn], list[str | None]]] = {}
        """By the id of a tuple of columns: these, and the name of each that is not hidden."""

    @cached_property
    def duckdb_names(self) -> set[str]:
        """Those of all its columns."""
        return {column.duckdb_name for columns in (self.visible, *[each.columns for each in self.relations]) for column in columns}

    def outwards(self) -> "Iterator[QueryScope]":
        """Yield this scope, and then those around it."""
        scope: QueryScope | None = self
        while scope is not None:
            yield scope
            scope = scope.parent

    def resolve(self, parts: tuple[str, ...], position: int | None) -> ScopeColumn:
        """Return the column for a dotted name.

        Raises UndefinedColumnError, UndefinedTableError, AmbiguousColumnError, AmbiguousAliasError.
        """
        found = self._look_up(parts, position)
        self._note(position, [found])
        return found.scope_column()

    def _look_up(self, parts: tuple[str, ...], position: int | None) -> RelationColumn:
        scope: QueryScope | None = self
        while scope is not None:
            if (found := scope._find(parts, position)) is not None:
                scope.named[found.duckdb_name] = found
                return found
            scope = scope.parent
        for relation in (relation for scope in self.outwards() for relation in scope.relations):
            if relation.is_scalar and parts == (relation.alias,):
                return relation.columns[0]
        raise self._missing(parts, position)

    def _note(self, position: int | None, columns: Sequence[RelationColumn]) -> None:
        """Note the columns that a name or `*` stands for, if the query is going to be stored."""
        notes = current_notes()
        if notes is not None:
            notes.used.update(column.duckdb_name for column in columns)
            if position is not None:
                notes.columns[position] = [self._full_name(column) for column in columns]

    def _full_name(self, column: RelationColumn) -> tuple[str, ...] | None:
        """Return a dotted name that finds a column here, with its relation if possible; None if there is none."""
        names: list[tuple[str, ...]] = []
        scope: QueryScope | None = self
        while scope is not None:
            holders = [each for each in scope.relations if any(known.duckdb_name == column.duckdb_name for known in each.columns)]
            names += [(holder.alias, column.name) for holder in holders if holder.alias]
            scope = scope.parent
        for parts in (*names, (column.name,)):
            with suppress(SqlError):
                if self._look_up(parts, None).duckdb_name == column.duckdb_name:
                    return parts
        return None

    def row_of(self, parts: tuple[str, ...]) -> WholeRow | None:
        """Return the row of the relation that a name refers to, as `Scope.row_of` says."""
        found = next((relation for scope in self.outwards() for relation in scope.relations if relation.is_named(parts)), None)
        return None if found is None else found.whole_row()

    def table_row(self, parts: tuple[str, ...], position: int | None) -> TableRow | None:
        """Return the row for the name of a system column, as `Scope.table_row` says."""
        *qualifiers, name = parts
        if not qualifiers and any(each.name == name and each.row_name for scope in self.outwards() for each in scope.visible):
            return None
        for scope in self.outwards():
            named = [each for each in scope.relations if not qualifiers or each.is_named(qualifiers)]
            if _have_column(named, name):
                return None
            tables = [(each, each.table) for each in named if each.table is not None and (qualifiers or not each.is_version)]
            if len(tables) > 1:
                raise AmbiguousColumnError(f'column reference "{name}" is ambiguous', position=position)
            if tables:
                return _row_of_table(*tables[0], is_returning=scope.clause_without_aggregates == "RETURNING")
            if qualifiers and named:
                break
        return None

    def has(self, name: str) -> bool:
        """Return whether this query, not an outer one, has a column of that name."""
        return any(column.name == name and not column.hidden for column in self.visible)

    def _named_among(self, columns: Sequence[RelationColumn], name: str, position: int | None) -> RelationColumn | None:
        """Return the only column of a name.  ORMs name each column of wide tables, so this must not loop over them in Python."""
        if (known := self._column_names.get(id(columns))) is None:
            known = self._column_names[id(columns)] = columns, [None if each.hidden else each.name for each in columns]
        if (count := known[1].count(name)) > 1:
            raise AmbiguousColumnError(f'column reference "{name}" is ambiguous', position=position)
        return columns[known[1].index(name)] if count else None

    def _find(self, parts: tuple[str, ...], position: int | None) -> RelationColumn | None:
        *qualifiers, name = parts
        if not qualifiers:
            return self._named_among(self.visible, name, position)
        relations = [relation for relation in self.relations if relation.alias == qualifiers[-1] and relation.is_named(qualifiers)]
        if len(relations) > 1:
            raise AmbiguousAliasError(f'table reference "{qualifiers[-1]}" is ambiguous', position=position)
        if not relations:
            return None
        found = self._named_among(relations[0].columns, name, position)
        if found is None and relations[0].is_scalar and name == relations[0].alias:
            return relations[0].columns[0]  # the column's name in released versions
        if found is None:
            known = [column.name for column in relations[0].columns if not column.hidden]
            raise UndefinedColumnError(f"column {'.'.join(parts)} does not exist", hint=hint_of_like(name, known), position=position)
        return found

    def _missing(self, parts: tuple[str, ...], position: int | None) -> Exception:
        *qualifiers, name = parts
        if qualifiers:
            return UndefinedTableError(f'missing FROM-clause entry for table "{qualifiers[-1]}"', position=position)
        scopes = list(self.outwards())
        known = [column.name for scope in scopes for column in scope.visible if not column.hidden]
        return UndefinedColumnError(f'column "{name}" does not exist', hint=hint_of_like(name, known), position=position)

    def expand_star(self, qualifiers: tuple[str, ...], position: int | None) -> tuple[RelationColumn, ...]:
        """Return the columns of `*` or `table.*`.  Raises UndefinedTableError."""
        named = (each.columns for scope in self.outwards() for each in scope.relations if each.is_named(qualifiers))
        columns = next(named, None) if qualifiers else self.visible
        if columns is None:
            raise UndefinedTableError(f'missing FROM-clause entry for table "{qualifiers[-1]}"', position=position)
        found = tuple(column for column in columns if not column.hidden and not column.is_system)
        if len(found) > STAR_COLUMNS_FREE:
            expect_tokens(2 * len(found))
        self._note(position, found)
        return found


def policy_scope(relation: Relation) -> QueryScope:
    """Return the scope of a policy's condition.  A stored sub-query gets the first of its two names for the row."""
    return QueryScope((Relation(alias=POLICY_ROW, columns=relation.columns), relation), relation.columns)


def check_aliases(relations: Iterable[Relation]) -> None:
    """Check that the relations of a FROM have different names.  Raises DuplicateAliasError."""
    seen: dict[str, Relation] = {}
    for relation in relations:
        other = seen.get(relation.alias)
        if relation.alias and other is not None and (not relation.qualifier or relation.qualifier == other.qualifier):
            raise DuplicateAliasError(f'table name "{relation.alias}" specified more than once')
        seen[relation.alias] = relation
