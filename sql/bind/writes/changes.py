"""Binds UPDATE, DELETE and MERGE, whose source finds rows of the table.

    UPDATE t … FROM u WHERE c, DELETE FROM t USING u WHERE c      source: t, u WHERE c
    MERGE INTO t USING u ON c WHEN …                              source: t JOIN u ON c, an outer join if a WHEN is about missing rows

Invariants:
- A statement that reads no column of the table needs no right to read it, and its SELECT policies do not apply.
"""

from collections.abc import Sequence

import msgspec

from dsdb.sql.bind.facts import VARIABLE
from dsdb.sql.bind.queries.computed_values import computed_parameter
from dsdb.sql.bind.queries.from_clause import bind_joins, push_down, scope_of
from dsdb.sql.bind.queries.scope import BoundQuery, FromItem, QueryScope
from dsdb.sql.bind.queries.state import Clause, Environment, QueryState, allow_clauses
from dsdb.sql.bind.scalars.coerce import coerce
from dsdb.sql.bind.writes.actions import WriteBinder
from dsdb.sql.bind.writes.bound_write import MERGE, NOTHING, Action
from dsdb.sql.bind.writes.insert import ColumnList
from dsdb.sql.bind.writes.target_table import TableBinder
from dsdb.sql.catalog.policies import DELETE, INSERT, SELECT, UPDATE
from dsdb.sql.catalog.roles import Right
from dsdb.sql.errors import DuplicateAliasError, FeatureNotSupportedError, SqlSyntaxError
from dsdb.sql.functions.casts import CastContext
from dsdb.sql.functions.sessions.effects import CURSOR_KEY
from dsdb.sql.ir.properties import has_effects
from dsdb.sql.ir.relational import Output, Quantified, Select, SubQuery, TableInput, filler
from dsdb.sql.ir.rewriting import Tree, column_names, has_query, rewritten
from dsdb.sql.ir.scalars import (
    And,
    Case,
    Coalesce,
    ColumnRef,
    Comparator,
    InList,
    Or,
    Scalar,
    call_by_key,
    column,
    column_for,
    comparison,
    conjunction,
    conjuncts_of,
    constant,
    negated,
    null_test,
)
from dsdb.sql.parse.dialect.nodes import CurrentOf
from dsdb.sql.parse.parser import position_of
from dsdb.sql.parse.trees import copy_of, find
from dsdb.sql.table.table_rows import rows_of
from dsdb.sql.types.sql_type import BIGINT, BOOL, TEXT
from dsdb.sqlglot_copy import exp


def bind_change(state: QueryState, binder: TableBinder, node: exp.Expr, outer: Environment) -> BoundQuery:
    """Bind an UPDATE or DELETE.  Raises SqlErrors."""
    command = UPDATE if isinstance(node, exp.Update) else DELETE
    allow_clauses(node, "this", "where", "returning", "with_", *(("expressions", "from_") if command == UPDATE else ("using",)))
    write = WriteBinder(state, binder, node, node.this, "update" if command == UPDATE else "delete from")
    others = [node.args["from_"].this] if node.args.get("from_") else node.args.get("using") or []
    item = bind_joins(state, write.relation.item(), [join for other in others for join in _joins(other)], outer)
    scope, where = scope_of(item, outer), node.args.get("where")
    cursor = named_cursor(where)
    conditions = conjuncts_of(state.condition(where.this, scope, Clause.WHERE)) if where and cursor is None else []
    write.bind_returning(scope)
    if command == DELETE:
        write.relation.check(Right.DELETE)
    action = write.update(node.expressions, scope) if command == UPDATE else Action(command=DELETE)
    is_read = write.relation.check_reads(write.used_names() | column_names([*conditions, *_conditions_of(write, item)]))
    lifted = _lift_queries(write)
    conditions += [] if cursor is None else current_row_conditions(write, cursor)  # they need no right to read the key
    conditions = [*write.relation.restrict((command, SELECT) if is_read else (command,)), *map(write.relation.expanded, conditions)]
    action = write.checked(action, is_read=is_read) if command == UPDATE else action
    source, names = _source(write, item, push_down(conditions, item.filterable), lifted)
    return write.query(command, source, [action], names, may_repeat_rows=bool(others) and not write.table.is_view)


def _joins(first: exp.Expr) -> list[exp.Join]:
    """Return an item of FROM or USING as if it followed a comma, and the joins that the parser has put into it."""
    alone = copy_of(first)
    joins: list[exp.Join] = alone.args.pop("joins", None) or []
    return [exp.Join(this=alone), *joins]


def _conditions_of(write: WriteBinder, item: FromItem) -> list[Tree]:
    """Return all bound parts of a FROM that may name columns of the written table."""
    filters = write.relation.source.filters
    return (
        [*filters] if isinstance(item.tree, TableInput) and not item.joins else [Select((), item.tree, item.joins, is_star=True), *filters]
    )


def _lift_queries(write: WriteBinder) -> list[Output]:
    """Turn the sub-queries in SET into outputs of the source, where DuckDB can compute them for many rows at once."""
    outputs: list[Output] = []

    def lifted(node: Scalar) -> Scalar | None:
        if not has_query(node):
            return node
        # CASE and the like decide whether their sub-queries run.
        if not isinstance(node, Case | Coalesce | And | Or | InList | Quantified | SubQuery):
            return None
        if has_effects(node):
            return node
        outputs.append(Output(write.state.duckdb_name(), node))
        return column_for(*outputs[-1])

    write.scalars = [rewritten(scalar, lifted) for scalar in write.scalars]
    return outputs


def _source(write: WriteBinder, item: FromItem, conditions: Sequence[Scalar], more: Sequence[Output]) -> tuple[Select, Sequence[str]]:
    """Return the query of the old rows with the other columns that the write uses and some more outputs, and the names after the row."""
    own, used = write.relation.source, write.used_names() - write.relation.computed.keys()
    known = {each.duckdb_name: each for each in (*item.visible, *[each for relation in item.relations for each in relation.columns])}
    others = [each for name, each in known.items() if name in used and name not in own.positions]
    columns = [column(each.duckdb_name, each.type, nullable=True) for each in (*own.columns, *others)]
    select = Select((*[Output(each.name, each) for each in columns], *more), item.tree, item.joins, where=conjunction(conditions))
    return select, select.columns[len(own.columns) :]


# ---- MERGE ----


def bind_merge(state: QueryState, binder: TableBinder, node: exp.Expr, outer: Environment) -> BoundQuery:
    """Bind a MERGE.  Raises SqlErrors."""
    allow_clauses(node, "this", "using", "on", "whens", "returning", "with_")
    whens: list[exp.Expr] = node.args["whens"].expressions
    _check_syntax(node, whens)
    write = WriteBinder(state, binder, node, node.this, "merge into")
    relation, item = write.relation, _merge_join(write, node, whens, outer)
    scope, ours = scope_of(item, outer), relation.relation.columns
    of_target = QueryScope(item.relations[:1], item.visible[: len(ours)], None, outer.ctes)
    of_source = QueryScope(item.relations[1:], item.visible[len(ours) :], None, outer.ctes)
    scopes = [of_target if when.args.get("source") else scope if when.args.get("matched") else of_source for when in whens]
    conditions = [
        None if not when.args.get("condition") else state.condition(when.args["condition"], own, Clause.WHEN)
        for when, own in zip(whens, scopes)
    ]
    actions = [_merge_action(write, when.args["then"], own) for when, own in zip(whens, scopes)]
    write.bind_returning(QueryScope(item.relations, (*of_source.visible, *of_target.visible), None, outer.ctes))
    written = [condition for condition in conditions if condition is not None]
    is_read = relation.check_reads(write.used_names() | column_names([*written, *_conditions_of(write, item)]))
    if all(action.command == NOTHING for action in actions):
        relation.check(Right.SELECT)
    relation.restrict((SELECT,) if is_read else ())
    marker = _mark_source(state, item) if any(when.args.get("source") for when in whens) else None
    for at, (when, condition, action) in enumerate(zip(whens, conditions, actions)):
        if action.command in (INSERT, UPDATE):
            action = write.checked(action, is_read=is_read and (action.command == UPDATE or bool(write.outputs)))
        if action.command in (UPDATE, DELETE):
            action = write.guarded(action, (action.command,), "target")
        whole = conjunction([*_match_tests(write, when, marker), *conjuncts_of(condition)])
        actions[at] = msgspec.structs.replace(action, condition=None if whole is None else write.add(whole))
    source, names = _source(write, item, (), [] if marker is None else [Output(marker.name, marker)])
    return write.query(MERGE, source, actions, names, may_repeat_rows=True)


def _check_syntax(node: exp.Expr, whens: Sequence[exp.Expr]) -> None:
    """Refuse recursion, and a WHEN that no row can reach."""
    if node.args.get("with_") and node.args["with_"].args.get("recursive"):
        raise SqlSyntaxError("WITH RECURSIVE is not supported for MERGE statement")
    ended: set[tuple[bool, bool]] = set()
    for when in whens:
        kind = (bool(when.args.get("matched")), bool(when.args.get("source")))
        if kind in ended:
            raise SqlSyntaxError("unreachable WHEN clause specified after unconditional WHEN clause")
        if not when.args.get("condition"):
            ended.add(kind)


def _command_of(then: exp.Expr) -> str:
    return then.key if isinstance(then, exp.DML) else then.name.lower()


def _merge_join(write: WriteBinder, node: exp.Expr, whens: Sequence[exp.Expr], outer: Environment) -> FromItem:
    """Join the table with MERGE's source.  A side keeps its rows without a match if a WHEN is about them."""
    using = node.args["using"]
    if using.alias_or_name == write.relation.relation.alias and not using.args.get("joins"):
        detail = "The name is used both as MERGE target table and data source."
        raise DuplicateAliasError(f'name "{using.alias_or_name}" specified more than once', detail=detail)
    unmatched = {bool(when.args.get("source")) for when in whens if not when.args.get("matched")}
    side = None if not unmatched else "FULL" if len(unmatched) > 1 else "LEFT" if True in unmatched else "RIGHT"
    return bind_joins(write.state, write.relation.item(), [exp.Join(this=copy_of(using), side=side, on=copy_of(node.args["on"]))], outer)


def _merge_action(write: WriteBinder, then: exp.Expr, scope: QueryScope) -> Action:
    command = _command_of(then)
    if command == UPDATE:
        if not then.expressions:
            raise SqlSyntaxError("SET takes column = expression", position=position_of(then))
        return write.update(then.expressions, scope)
    if command == INSERT:
        names, row = then.this, then.expression
        if not isinstance(row, exp.Tuple) or not isinstance(names, exp.Tuple | None):
            raise SqlSyntaxError("INSERT in MERGE takes one row of VALUES, or DEFAULT VALUES", position=position_of(then))
        for name in names.expressions if names else ():
            if not isinstance(name, exp.Column):
                raise SqlSyntaxError("INSERT takes a list of columns", position=position_of(name))
        positions, action = ColumnList(write, then, names.expressions if names else []).of_row(row.expressions, scope)
        write.relation.check(Right.INSERT, positions)
        return action
    if command == DELETE:
        write.relation.check(Right.DELETE)
    return Action(command=command)


def _mark_source(state: QueryState, item: FromItem) -> ColumnRef:
    """Give the rows of MERGE's source a column that only the outer join makes NULL, and return it."""
    if not item.joins:
        raise FeatureNotSupportedError("WHEN NOT MATCHED BY SOURCE is not supported with a source that refers to the target")
    join, name = item.joins[-1], state.duckdb_name()
    item.joins = (*item.joins[:-1], join._replace(item=state.derived(Select(filler(name), join.item, is_star=True))))
    return column(name, BOOL, nullable=True)


def _match_tests(write: WriteBinder, when: exp.Expr, marker: Scalar | None) -> list[Scalar]:
    """Return the conditions for the rows of the join that a WHEN is about."""

    def test(value: Scalar, *, is_present: bool) -> Scalar:
        is_null = null_test(value)
        return negated(is_null) if is_present else is_null

    key = write.relation.source.columns[write.target.rows.key_positions[0]]
    has_source, has_target = not when.args.get("source"), bool(when.args.get("matched") or when.args.get("source"))
    tests = [test(column(key.duckdb_name, key.type, nullable=True), is_present=has_target)]
    return tests if marker is None else [*tests, test(marker, is_present=has_source)]


# ---- WHERE CURRENT OF ----


def named_cursor(where: exp.Expr | None) -> exp.Column | None:
    """Return the name in a parsed WHERE CURRENT OF; None for any other clause."""
    return find(where.this, exp.Column) if where is not None and isinstance(where.this, CurrentOf) else None


def current_row_conditions(write: WriteBinder, cursor: exp.Column) -> list[Scalar]:
    """Return a condition for each column of the key.  cursor: its name, or a variable that has it.  Raises FeatureNotSupportedError.

        WHERE CURRENT OF c      ─▶      WHERE id = $computed          $computed: CURSOR_KEY('c', the table's id and name, 0)

    The parser reads the clause as a call.  `dsdb.sql.cursors.lazy_rows` keeps the keys of a cursor's rows.
    """
    state, table, source = write.state, write.table, write.relation.source
    if table.is_view or state.is_definition or state.computed is None:
        raise FeatureNotSupportedError(f"WHERE CURRENT OF is not supported {'on a view' if table.is_view else 'in a stored body'}")
    if table.partition_key is not None:
        kind = "table with children" if table.child_generation else "partitioned table"
        raise FeatureNotSupportedError(f"WHERE CURRENT OF is not supported on a {kind}", hint="Use the primary key.")
    name = state.scalar(cursor, QueryScope((), ()), Clause.WHERE) if VARIABLE.is_on(cursor) else constant(cursor.name, TEXT)
    arguments = [coerce(name, TEXT, CastContext.ASSIGNMENT), constant(table.table_id, BIGINT), constant(table.name, TEXT)]
    conditions: list[Scalar] = []
    for place, part in enumerate([source.columns[position] for position in rows_of(table).key_positions]):
        key = call_by_key(CURSOR_KEY, [*arguments, constant(place, BIGINT)], part.type.base, nullable=False)
        value = computed_parameter(msgspec.structs.replace(key, origin=object()), state.computed)
        own = column(part.duckdb_name, part.type, nullable=False)
        conditions.append(comparison(Comparator.EQ, own, value))
    return conditions
