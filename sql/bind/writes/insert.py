"""Binds INSERT.  Its source is VALUES, parsed or as cells (`dsdb.sql.bind.queries.long_values`), or a query.

The values of a single row are the scalars of the action itself, over a source of one empty row.

Not here: ON CONFLICT (`conflicts`).
"""

from collections.abc import Sequence
from functools import partial
from typing import NamedTuple

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.facts import EXACT_COLUMNS
from dsdb.sql.bind.queries.scope import BoundQuery, QueryScope
from dsdb.sql.bind.queries.state import Clause, Environment, QueryState, allow_clauses
from dsdb.sql.bind.scalars.records import without_stars
from dsdb.sql.bind.scalars.routines.calls import may_return_set
from dsdb.sql.bind.scalars.set_functions import is_set_returning
from dsdb.sql.bind.writes.actions import WriteBinder
from dsdb.sql.bind.writes.assignments import assign_part, generated_always, is_default, split_target
from dsdb.sql.bind.writes.bound_write import Action, SequenceDefault
from dsdb.sql.bind.writes.target_table import TableBinder
from dsdb.sql.catalog.descriptors import ColumnDescriptor
from dsdb.sql.catalog.policies import INSERT
from dsdb.sql.catalog.roles import Right
from dsdb.sql.errors import SqlSyntaxError
from dsdb.sql.ir.relational import Query, ValuesList, replace
from dsdb.sql.ir.scalars import Scalar, column
from dsdb.sql.parse.dialect.nodes import OverridingInsert
from dsdb.sql.parse.parser import position_of
from dsdb.sql.parse.trees import copy_of, find, outside_queries
from dsdb.sql.parse.type_names import type_node
from dsdb.sql.parse.values_cells import CELLS, ValuesCells
from dsdb.sql.types.sql_type import TEXT
from dsdb.sqlglot_copy import exp

with deferrable_imports():
    from dsdb.sql.bind.queries.long_values import CellColumn, parameter_table, parsed_rows
    from dsdb.sql.bind.writes.conflicts import bind_conflict


class _InsertSource(NamedTuple):
    """The rows of an INSERT.  positions: in the table, of the columns that it names."""

    tree: Query | ValuesList
    positions: Sequence[int]
    action: Action


def bind_insert(state: QueryState, binder: TableBinder, node: exp.Expr, outer: Environment) -> BoundQuery:
    """Bind an INSERT.  Raises SqlErrors."""
    allow_clauses(node, "this", "expression", "conflict", "returning", "default", "with_", "overridden")
    table, names = (node.this.this, node.this.expressions) if isinstance(node.this, exp.Schema) else (node.this, [])
    write = WriteBinder(state, binder, node, table, "insert into")
    listed, values = ColumnList(write, node, names), node.expression
    if node.args.get("default"):
        source = _of_values(listed, [[]], outer)
    elif (cells := CELLS.get(values)) is not None:
        source = _of_values(listed, parsed_rows(cells), outer) if listed.has_parts else _of_cells(listed, cells, outer)
    elif isinstance(values, exp.Values) and not any(values.args.get(name) for name in ("with_", "order", "limit", "offset")):
        source = _of_values(listed, [row.expressions if isinstance(row, exp.Tuple) else [row] for row in values.expressions], outer)
    else:
        source = _of_query(listed, listed.merged_query(values) if listed.has_parts else values, outer)
    relation, clause = write.relation, node.args.get("conflict")
    relation.check(Right.INSERT, source.positions)
    write.bind_returning(QueryScope((relation.relation,), relation.relation.columns, None, outer.ctes))
    relation.check_reads(write.used_names())
    conflict = None if clause is None else bind_conflict(write, clause, outer)
    if write.table.is_view:
        conflict = None  # DO NOTHING without a target, as the view has no index
    is_read = bool(clause or node.args.get("returning"))
    action = write.checked(source.action, is_read=is_read)
    return write.query(INSERT, source.tree, [action], conflict=conflict)


class ColumnList:
    """The columns that get the values of an INSERT, also in MERGE.  names: its list of columns, which may be empty."""

    def __init__(self, write: WriteBinder, node: exp.Expr, names: Sequence[exp.Expr]) -> None:
        self.write = write
        self._targets = list(map(split_target, names))
        self.has_parts = any(steps for _, steps in self._targets)
        """Whether it names fields or items of columns.  Then `columns` has each of these columns once."""
        whole = {named.name for named, steps in self._targets if not steps}
        firsts = {named.name: named for named, _ in reversed(self._targets)}
        self.columns = write.relation.columns([named for named, _ in self._targets if named.name in whole or firsts[named.name] is named])
        self._node = node
        self._is_listed = bool(names)

    def positions(self, width: int, values: Sequence[exp.Expr] = ()) -> list[int]:
        """Return the positions in the table for a row of some values.  Raises SqlSyntaxError if they are too many or too few."""
        count = len(self.columns)
        if width > count:
            raise SqlSyntaxError("INSERT has more expressions than target columns", position=position_of(values[count] if values else None))
        if width < count and self._is_listed:
            raise SqlSyntaxError("INSERT has more target columns than expressions", position=position_of(self._node.expression))
        return self.write.relation.positions(self.columns[:width])

    def merged(self, row: Sequence[exp.Expr], scope: QueryScope) -> Sequence[exp.Expr]:
        """Return a parsed row with a value for each column: without stars, and with the parts of a column put together."""
        row = without_stars(row, lambda node: self.write.state.scalar(node, scope, Clause.VALUES))
        if not self.has_parts:
            return row
        if len(row) != len(self._targets):
            more = "expressions than target columns" if len(row) > len(self._targets) else "target columns than expressions"
            raise SqlSyntaxError(f"INSERT has more {more}", position=position_of(self._node.expression))
        values: dict[str, exp.Expr] = {}
        for (named, steps), value in zip(self._targets, row):
            found = self.write.relation.column(named)
            old = values.get(named.name) or exp.Cast(this=exp.Null(), to=type_node(found.type))
            values[named.name] = assign_part(old, found, steps, copy_of(value)) if steps else value
        return list(values.values())

    def merged_query(self, query: exp.Expr) -> exp.Expr:
        """Do the same for a parsed query."""
        if isinstance(query, exp.Select) and not any(query.args.get(name) for name in ("from_", "order", "group", "distinct")):
            # Its literals get the types of the parts.
            merged = copy_of(query)
            merged.set("expressions", list(self.merged([item.unalias() for item in query.expressions], QueryScope((), ()))))
            return merged
        names = [exp.to_identifier(f"column{number}") for number in range(len(self._targets))]
        alias = exp.TableAlias(this=exp.to_identifier("source"), columns=names)
        EXACT_COLUMNS.put(alias)
        values = self.merged([exp.column(name.name) for name in names], QueryScope((), ()))
        return exp.Select(expressions=list(values), from_=exp.From(this=exp.Subquery(this=copy_of(query), alias=alias)))

    def given(self, position: int) -> ColumnDescriptor:
        """Return a column that gets another value than DEFAULT.  Raises GeneratedAlwaysError."""
        found = self.write.table.columns[position]
        if found.generated is not None or (
            found.identity is not None and found.identity.always and not isinstance(self._node, OverridingInsert)
        ):
            raise generated_always(found, "insert a non-DEFAULT value into")
        return found

    def value(self, node: exp.Expr, position: int, scope: QueryScope) -> Scalar:
        """Bind a value other than DEFAULT."""
        return self.write.assigned(self.write.state.scalar(node, scope, Clause.VALUES), node, self.given(position))

    def insertion(self, given: dict[int, Scalar], numbered: Sequence[SequenceDefault] = ()) -> Action:
        """Do as `WriteBinder.insertion`.  OVERRIDING USER VALUE leaves out the values for identity columns."""
        if self._node.args.get("overridden") == "USER":
            ignored = {at for at, each in enumerate(self.write.table.columns) if each.identity and not each.identity.is_default}
            given = {at: value for at, value in given.items() if at not in ignored}
            numbered = [each for each in numbered if each.position not in ignored]
        return self.write.insertion(given, numbered)

    def of_row(self, row: Sequence[exp.Expr], scope: QueryScope) -> tuple[list[int], Action]:
        """Bind a single row.  Return the positions of its columns, and the action that inserts it."""
        row = self.merged(row, scope)
        positions = self.positions(len(row), row)
        return positions, self.insertion({at: self.value(node, at, scope) for at, node in zip(positions, row) if not is_default(node)})


def _rows(write: WriteBinder, rows: Sequence[Sequence[Scalar]], positions: Sequence[int]) -> tuple[ValuesList, dict[int, Scalar]]:
    """Return bound VALUES for the columns at some positions, and its column for each of these."""
    names, types = tuple([write.state.duckdb_name() for _ in positions]), tuple([write.table.columns[at].type for at in positions])
    columns: dict[int, Scalar] = {at: column(name, type_, nullable=True) for at, name, type_ in zip(positions, names, types)}
    return ValuesList(tuple(map(tuple, rows)), "inserted", names, types), columns


def _of_values(listed: ColumnList, rows: Sequence[Sequence[exp.Expr]], outer: Environment) -> _InsertSource:
    write, scope = listed.write, QueryScope((), (), None, outer.ctes)
    calls = [node for value in rows[0] for node in outside_queries(value) if isinstance(node, exp.Func)] if len(rows) == 1 else []
    if any(is_set_returning(node) or may_return_set(node, write.state.context) for node in calls):
        return _of_query(listed, exp.Select(expressions=[copy_of(value) for value in listed.merged(rows[0], scope)]), outer)
    if len(rows) == 1:
        return _InsertSource(_rows(write, [()], ())[0], *listed.of_row(rows[0], scope))
    rows = [listed.merged(row, scope) for row in rows]
    for row in rows:
        if len(row) != len(rows[0]):
            listed.positions(max(len(row), len(listed.columns)), row)
            raise SqlSyntaxError("VALUES lists must all be the same length", position=position_of(row[0]))
    positions, columns = listed.positions(len(rows[0]), rows[0]), write.table.columns
    bound = [
        [write.default(columns[at]) if is_default(node) else listed.value(node, at, scope) for at, node in zip(positions, row)]
        for row in rows
    ]
    numbered = [
        write.numbered(at, numbers)
        for index, at in enumerate(positions)
        if columns[at].identity is not None and (numbers := frozenset(number for number, row in enumerate(rows) if is_default(row[index])))
    ]
    tree, given = _rows(write, bound, positions)
    return _InsertSource(tree, positions, listed.insertion(given, numbered))


def _of_cells(listed: ColumnList, cells: ValuesCells, outer: Environment) -> _InsertSource:
    write, scope = listed.write, QueryScope((), (), None, outer.ctes)
    positions, columns = listed.positions(cells.width), write.table.columns

    def bind(at: int, node: exp.Expr) -> Scalar:
        return write.default(columns[at]) if is_default(node) else listed.value(node, at, scope)

    bound = {at: CellColumn(write.state, cells, index, partial(bind, at)) for index, at in enumerate(positions)}
    tree, given = _rows(write, [[each.value(columns[at].type) for at, each in bound.items()]], positions)
    tree = replace(tree, table=parameter_table(bound.values(), cells))
    defaults = {at: [row for node, rows in each.equal_cells if is_default(node) for row in rows] for at, each in bound.items()}
    numbered = [write.numbered(at, frozenset(rows)) for at, rows in defaults.items() if rows and columns[at].identity is not None]
    return _InsertSource(tree, positions, listed.insertion(given, numbered))


def _of_query(listed: ColumnList, node: exp.Expr, outer: Environment) -> _InsertSource:
    state = listed.write.state
    bound = state.bind_query(_typed(node, listed), outer)
    positions = listed.positions(len(bound.columns))
    given = {at: listed.write.assigned(value, None, listed.given(at)) for at, value in zip(positions, bound.values())}
    return _InsertSource(bound.tree, positions, listed.insertion(given))


def _typed(query: exp.Expr, listed: ColumnList) -> exp.Expr:
    """Cast literals, NULLs and parameters of unknown type to the types of their columns, as PostgreSQL does in INSERT."""
    query = copy_of(query)
    rows = [row.expressions for row in query.expressions if isinstance(row, exp.Tuple)] if isinstance(query, exp.Values) else []
    if isinstance(query, exp.Select) and not any(find(item, exp.Star) for item in query.expressions):
        rows = [query.expressions]
    for row in rows:
        for item, found in zip(row, listed.columns):
            value = item.this if isinstance(item, exp.Alias) else item
            if isinstance(value, exp.Null | exp.Parameter) or (isinstance(value, exp.Literal) and value.is_string):
                # Cast without length or precision.  The later assignment applies them.
                value.replace(exp.Cast(this=copy_of(value), to=type_node(TEXT if found.type.is_text else found.type.plain)))
    return query
