"""Binds whole queries: SELECT, VALUES, set operations and WITH.

    parsed tree  ──▶  bound tree, in which each column has a unique engine name (c1, c2, …) and each base table is an input (t1, t2, …)
                      + the output columns (`BoundQuery`)
                      + the base tables that it reads (`BaseSource`)

Invariants:
- Both sides of a set operation are cast to common types.
- A bound query has no UNKNOWN column: a column whose type no context determines is TEXT.

Not here: the clauses of one SELECT (`select`), FROM (`from_clause`), stages (`dsdb.sql.plan`).
"""

from collections.abc import Sequence

import msgspec
from sqlglot import exp

from dsdb.sql.bind.bound import as_output, column, nullable_of, type_of
from dsdb.sql.bind.cells.query import bind_cells
from dsdb.sql.bind.cells.shapes import parsed_rows
from dsdb.sql.bind.queries.order_and_limit import ordered, set_limits
from dsdb.sql.bind.queries.recursion import check_recursion, in_order_of_references, is_endless, references
from dsdb.sql.bind.queries.row_locks import lock_words
from dsdb.sql.bind.queries.scope import BoundQuery, QueryScope, Relation, RelationColumn
from dsdb.sql.bind.queries.select import bind_select, filler
from dsdb.sql.bind.queries.spelled_sets import spelled_set_operation
from dsdb.sql.bind.queries.state import Clause, Cte, Environment, QueryState, UserName, refuse_clauses
from dsdb.sql.bind.rewrites.search_and_cycle import check_clauses, clauses_of, passing_on, with_added_columns
from dsdb.sql.bind.scalars.coerce import coerce_exactly, common_type, refuse_equality, unify, without_fixed_length
from dsdb.sql.bind.scalars.collations import CollationMismatchError, common_collation, refuse_conflict
from dsdb.sql.bind.scalars.overloads import canonical_value
from dsdb.sql.bind.writes.bound_write import holder_of
from dsdb.sql.errors import (
    DatatypeMismatchError,
    DuplicateAliasError,
    FeatureNotSupportedError,
    InvalidColumnReferenceError,
    SqlSyntaxError,
)
from dsdb.sql.parse.parser import position_of
from dsdb.sql.parse.queries.values_cells import CELLS
from dsdb.sql.parse.writes.parts import WRITES
from dsdb.sql.types.sql_type import TEXT, UNKNOWN, SqlType, TypeName


def bind_query(state: QueryState, node: exp.Expr, environment: Environment) -> BoundQuery:
    """Bind a query.  Raises SqlError."""
    return _resolve_unknowns(state, _bind_with_unknowns(state, node, environment))


def _bind_with_unknowns(state: QueryState, node: exp.Expr, environment: Environment) -> BoundQuery:
    """Bind a query whose columns can have the type UNKNOWN.  The caller determines their types."""
    with_ = node.args.get("with_")
    ctes: list[exp.CTE] = []
    if with_ is not None:
        ctes, environment = _bind_with(state, with_, environment)
    match node:
        case exp.Subquery():
            refuse_clauses(node, "this", "with_", "order", "limit", "offset", "alias")
            bound = _bind_with_unknowns(state, _with_outer_clauses(node), environment)
        case exp.Select():
            bound = bind_select(state, node, environment)
        case exp.Union() | exp.Except() | exp.Intersect():
            refuse_clauses(node, "this", "expression", "distinct", "with_", "order", "limit", "offset")
            bound = _with_order_and_limit(state, node, _bind_set_operation(state, node, environment), environment)
        case exp.Values():
            refuse_clauses(node, "expressions", "with_", "order", "limit", "offset", "alias")
            bound = _with_order_and_limit(state, node, _bind_values(state, node, environment), environment)
        case exp.Insert() | exp.Update() | exp.Delete() | exp.Merge():
            if state.bind_write is None:
                message = "WITH clause containing a data-modifying statement must be at the top level"
                raise FeatureNotSupportedError(message, position=position_of(node))
            bound = state.bind_write(node, environment)
        case _:
            raise SqlSyntaxError(f"{node.key} is not a query", position=position_of(node))
    if ctes:
        bound = _wrap(state, bound) if bound.tree.args.get("with_") else bound
        is_recursive = bool(with_ is not None and with_.args.get("recursive"))
        holder_of(bound.tree, ctes).set("with_", exp.With(expressions=ctes, recursive=is_recursive))
    return bound


def _with_outer_clauses(node: exp.Subquery) -> exp.Expr:
    """Return the query in parentheses with the ORDER BY and LIMIT after them, which Postgres treats as the query's own."""
    clauses = {name: node.args[name] for name in ("order", "limit", "offset") if node.args.get(name)}
    query: exp.Expr = node.this
    if not clauses:
        return query
    query = query.copy()
    for name, clause in clauses.items():
        if query.args.get(name):
            words = "ORDER BY" if name == "order" else name.upper()
            raise SqlSyntaxError(f"multiple {words} clauses not allowed", position=position_of(clause))
        query.set(name, clause.copy())
    return query


def _resolve_unknowns(state: QueryState, bound: BoundQuery) -> BoundQuery:
    if all(found.type != UNKNOWN for found in bound.columns):
        return bound
    return cast_query(state, bound, [TEXT if found.type == UNKNOWN else found.type for found in bound.columns])


def cast_query(state: QueryState, bound: BoundQuery, types: Sequence[SqlType]) -> BoundQuery:
    """Cast the columns of a query to these types, implicitly.  Raises DatatypeMismatchError, CannotCoerceError."""
    if all(found.type == wanted for found, wanted in zip(bound.columns, types)):
        return bound
    if not _is_plain(bound):
        bound = _wrap(state, bound)
    assert isinstance(bound.tree, exp.Select), "a wrapped query is a SELECT"
    columns = []
    for alias, found, wanted in zip(bound.tree.expressions, bound.columns, types):
        if found.type != wanted:
            alias.set("this", coerce_exactly(alias.this, wanted))
        columns.append(msgspec.structs.replace(found, type=wanted))
    return BoundQuery(tree=bound.tree, columns=tuple(columns))


def _of_both(ours: RelationColumn, theirs: RelationColumn) -> RelationColumn:
    """Return the column of a set operation.  It has a domain or a modifier only if both sides have."""
    declared = ours.declared if ours.declared_type == theirs.declared_type else None
    return msgspec.structs.replace(ours, nullable=ours.nullable or theirs.nullable, declared=declared)


def _is_plain(bound: BoundQuery) -> bool:
    """Return whether casts can be added to the SELECT list itself, where they determine how a literal of type UNKNOWN is parsed."""
    return isinstance(bound.tree, exp.Select) and not bound.tree.args.get("distinct")


def _wrap(state: QueryState, bound: BoundQuery) -> BoundQuery:
    """Return `SELECT … FROM (query)` with new engine names."""
    projections: list[exp.Expr] = []
    columns = []
    for found in bound.columns:
        renamed = msgspec.structs.replace(found, engine_name=state.engine_name())
        node = column(found.engine_name, found.type, nullable=found.nullable, ordinal=found.ordinal)
        projections.append(as_output(node, renamed.engine_name))
        columns.append(renamed)
    inner = bound.tree.subquery(state.query_name(), copy=False)
    return BoundQuery(
        tree=exp.Select(expressions=projections or [filler(state.engine_name())], from_=exp.From(this=inner)), columns=tuple(columns)
    )


def _with_order_and_limit(state: QueryState, node: exp.Expr, bound: BoundQuery, environment: Environment) -> BoundQuery:
    """Add the ORDER BY and LIMIT of a set operation or VALUES, which can refer to output columns only."""
    order = node.args.get("order")
    if order is None and not node.args.get("limit") and not node.args.get("offset"):
        return bound
    inner = _resolve_unknowns(state, bound)
    result = _wrap(state, inner)
    assert isinstance(result.tree, exp.Select), "a wrapped query is a SELECT"
    scope = QueryScope((Relation(alias="", columns=inner.columns),), inner.columns, environment.parent, environment.ctes)
    elements = []
    for element in order.expressions if order is not None else ():
        elements.append(ordered(element, _order_key(state, element.this, result, scope)))
    if elements:
        result.tree.set("order", exp.Order(expressions=elements))
    set_limits(state, result.tree, node, environment)
    return result


def _order_key(state: QueryState, raw: exp.Expr, result: BoundQuery, scope: QueryScope) -> exp.Expr:
    if isinstance(raw, exp.Literal) and raw.is_int:
        number = int(raw.this)
        if not 1 <= number <= len(result.columns):
            raise InvalidColumnReferenceError(f"ORDER BY position {number} is not in select list", position=position_of(raw))
        found = result.columns[number - 1]
        return column(found.engine_name, found.type, nullable=found.nullable, ordinal=0)
    if not isinstance(raw, exp.Column):
        raise FeatureNotSupportedError(
            "an expression in ORDER BY after a set operation or VALUES is not supported",
            hint="put the query into a sub-query, or order by a column's name or position",
            position=position_of(raw),
        )
    return state.scalar(raw, scope, Clause.ORDER_BY)


def _bind_set_operation(state: QueryState, node: exp.SetOperation, environment: Environment) -> BoundQuery:
    _refuse_locks(node)
    left, right = (_bind_with_unknowns(state, side, environment) for side in (node.this, node.expression))
    return _combined(state, node, left, right)


def _refuse_locks(node: exp.SetOperation) -> None:
    for lock in [lock for side in (node.this, node.expression) for lock in side.unnest().args.get("locks") or ()]:
        raise FeatureNotSupportedError(f"{lock_words(lock)} is not allowed with UNION/INTERSECT/EXCEPT", position=position_of(node))


def _combined(state: QueryState, node: exp.SetOperation, left: BoundQuery, right: BoundQuery) -> BoundQuery:
    word = node.key.upper()
    if len(left.columns) != len(right.columns):
        raise SqlSyntaxError(f"each {word} query must have the same number of columns", position=position_of(node.expression))
    types = []
    for at, (ours, theirs) in enumerate(zip(left.columns, right.columns)):
        common = common_type([ours.type, theirs.type], word)
        if common.item_collation is not None:
            common = common.with_collation(common_collation([_output(left, at), _output(right, at)]))
        if node.args.get("distinct") or not isinstance(node, exp.Union):
            refuse_conflict(common)
        # A literal may be longer than the other side's CHAR(n).
        types.append(without_fixed_length(common) if UNKNOWN in (ours.type, theirs.type) else common)
    left, right = cast_query(state, left, types), cast_query(state, right, types)
    if node.args.get("distinct") or not isinstance(node, exp.Union):
        for found in left.columns:
            refuse_equality(column(found.engine_name, found.type, nullable=True, ordinal=0))
    is_spelled = isinstance(node, exp.Union) and node.args.get("distinct") and not all(type_.has_plain_equality for type_ in types)
    if not isinstance(node, exp.Union) and not all(type_.has_plain_equality for type_ in types):
        return spelled_set_operation(state, node, left, right)
    is_distinct = node.args.get("distinct") and not is_spelled
    tree = type(node)(this=_operand(left.tree), expression=_operand(right.tree), distinct=is_distinct)
    columns = tuple(map(_of_both, left.columns, right.columns))
    bound = BoundQuery(tree=tree, columns=columns)
    if is_spelled:
        # Equal DECIMALs can have different digits (1.5 and 1.50).  DISTINCT ON keeps the digits of one of them.
        bound = _wrap(state, bound)
        bound.tree.set("distinct", exp.Distinct(on=exp.Tuple(expressions=[output.this.copy() for output in bound.tree.expressions])))
    return bound


def _output(bound: BoundQuery, at: int) -> exp.Expr:
    """Return the expression of an output, or else a column that stands for it."""
    found = bound.columns[at]
    own = next((each.this for each in bound.tree.expressions if each.alias == found.engine_name), None)
    return column(found.engine_name, found.type, nullable=True, ordinal=0) if own is None else own


def _canonical(state: QueryState, bound: BoundQuery) -> BoundQuery:
    """Remove trailing zeros from DECIMALs without precision and from JSONB, so that equal values have equal text."""
    if not any(found.type.has_spellings for found in bound.columns):
        return bound
    bound = bound if _is_plain(bound) else _wrap(state, bound)
    for alias, found in zip(bound.tree.expressions, bound.columns):
        if found.type.has_spellings:
            alias.set("this", canonical_value(alias.this) or alias.this)
    return bound


def _operand(tree: exp.Query) -> exp.Expr:
    return exp.Subquery(this=tree)


def _bind_values(state: QueryState, node: exp.Values, environment: Environment) -> BoundQuery:
    scope = QueryScope((), (), environment.parent, environment.ctes)
    cells = node.meta.get(CELLS)
    if cells is not None and (found_query := bind_cells(state, cells, scope)) is not None:
        return found_query
    parsed = parsed_rows(cells) if cells else [row.expressions if isinstance(row, exp.Tuple) else [row] for row in node.expressions]
    rows = [[state.scalar(value, scope, Clause.VALUES) for value in row] for row in parsed]
    if any(len(row) != len(rows[0]) for row in rows):
        raise SqlSyntaxError("VALUES lists must all be the same length", position=position_of(node))
    columns = []
    for index in range(len(rows[0])):
        if len(rows) > 1:
            values, found = unify([row[index] for row in rows], "VALUES")
            for row, value in zip(rows, values):
                row[index] = value
        else:
            found = type_of(rows[0][index])
        is_nullable = any(nullable_of(row[index]) for row in rows)
        columns.append(
            RelationColumn(name=f"column{index + 1}", engine_name=state.engine_name(), type=found, nullable=is_nullable, ordinal=index)
        )
    return BoundQuery(tree=_values_tree(state, rows, columns), columns=tuple(columns))


def _values_tree(state: QueryState, rows: Sequence[Sequence[exp.Expr]], columns: Sequence[RelationColumn]) -> exp.Select:
    if len(rows) == 1:
        named = [as_output(value, found.engine_name) for value, found in zip(rows[0], columns)]
        return exp.Select(expressions=named)
    names = [exp.to_identifier(found.engine_name) for found in columns]
    alias = exp.TableAlias(this=exp.to_identifier(state.query_name()), columns=names)
    values = exp.Values(expressions=[exp.Tuple(expressions=list(row)) for row in rows], alias=alias)
    return exp.Select(expressions=[exp.Star()], from_=exp.From(this=values))


def _bind_with(state: QueryState, with_: exp.With, environment: Environment) -> tuple[list[exp.CTE], Environment]:
    refuse_clauses(with_, "expressions", "recursive")
    trees: list[exp.CTE] = []
    own: set[str] = set()
    for node in in_order_of_references(with_.expressions) if with_.args.get("recursive") else with_.expressions:
        refuse_clauses(node, "this", "alias", "materialized", "search", "cycle")
        name = node.args["alias"].name
        if name in own:
            raise DuplicateAliasError(f'WITH query name "{name}" specified more than once', position=position_of(node))
        own.add(name)
        engine_name = state.query_name()
        state.user_names[engine_name] = UserName("", name)
        if with_.args.get("recursive") and references(node.this, name):
            # The queries of a WITH around the UNION serve the start and all steps, so they move before the recursive one.
            inner = check_recursion(node).args.get("with_")
            before, inside = ([], environment) if inner is None else _bind_with(state, inner, environment)
            trees += before
            bound = _bind_recursive(state, node, engine_name, inside)
        elif clauses_of(node):
            raise SqlSyntaxError("WITH query is not recursive", position=position_of(node))
        else:
            bound = bind_query(state, node.this, environment)
        columns = _named_columns(node, bound.columns)
        names = [exp.to_identifier(found.engine_name) for found in columns]
        alias = exp.TableAlias(this=exp.to_identifier(engine_name), columns=names)
        trees.append(exp.CTE(this=bound.tree, alias=alias, materialized=node.args.get("materialized")))
        has_rows = not isinstance(node.this, WRITES) or bool(node.this.args.get("returning"))
        environment = environment.with_ctes({name: Cte(engine_name=engine_name, columns=columns, has_rows=has_rows)})
    return trees, environment


def _named_columns(node: exp.CTE, columns: Sequence[RelationColumn]) -> tuple[RelationColumn, ...]:
    alias = node.args["alias"]
    names = [identifier.name for identifier in alias.columns]
    if len(names) > len(columns):
        raise InvalidColumnReferenceError(
            f'WITH query "{alias.name}" has {len(columns)} columns available but {len(names)} columns specified', position=position_of(node)
        )
    names += [found.name for found in columns[len(names) :]]
    return tuple(msgspec.structs.replace(found, name=name) for found, name in zip(columns, names))


def _bind_recursive(state: QueryState, node: exp.CTE, engine_name: str, environment: Environment) -> BoundQuery:
    """Bind `start UNION [ALL] step`.  The start determines the types of the columns, to which the step refers by the query's name."""
    query, name = check_recursion(node), node.args["alias"].name
    refuse_clauses(query, "this", "expression", "distinct", "with_")
    _refuse_locks(query)
    start = bind_query(state, query.this, environment)
    # The step can return more digits than the start.
    has_digits = [found.type.name is TypeName.DECIMAL or found.type.has_second_digits for found in start.columns]
    start = cast_query(state, start, [found.type.plain if has else found.type for found, has in zip(start.columns, has_digits)])
    columns = _named_columns(node, start.columns)
    names, parsed_step = [found.name for found in columns], query.expression
    if clauses_of(node):
        check_clauses(node, names)
        start, parsed_step = with_added_columns(state, node, start, names), passing_on(node, query)
        columns = tuple([msgspec.structs.replace(found, is_system=at >= len(names)) for at, found in enumerate(start.columns)])
    inside = environment.with_ctes({name: Cte(engine_name=engine_name, columns=columns)})
    step = bind_query(state, parsed_step, inside)
    if len(step.columns) != len(columns):
        raise SqlSyntaxError("each UNION query must have the same number of columns", position=position_of(query.expression))
    for index, (ours, theirs) in enumerate(zip(columns, step.columns)):
        if theirs.type.item_collation not in (None, ours.type.item_collation):
            raise CollationMismatchError(
                f'recursive query "{name}" column {index + 1} has another collation in its non-recursive term than overall',
                hint="Use the COLLATE clause to set the collation of the non-recursive term.",
            )
        if common_type([ours.type, theirs.type]) != ours.type:
            raise DatatypeMismatchError(
                f'recursive query "{name}" column {index + 1} has type {ours.type} in non-recursive term but type {theirs.type} overall',
                hint="cast the output of the non-recursive term to the correct type",
            )
    step = cast_query(state, step, [found.type for found in columns])
    if clauses_of(node):
        step = with_added_columns(state, node, step, names)
    if query.args.get("distinct"):
        start, step = _canonical(state, start), _canonical(state, step)
    tree = exp.Union(this=_operand(start.tree), expression=_operand(step.tree), distinct=query.args.get("distinct"))
    if query.args.get("distinct"):
        # The row executor compares keys, but the engine only datums.
        spelled = [found.type for found in columns if not found.type.has_plain_equality]
        tree.meta["needs_keys"] = next(
            (each for each in spelled if canonical_value(column("v", each, nullable=True, ordinal=0)) is None), None
        )
    tree.meta["is_endless"] = is_endless(query, name) and not node.args.get("cycle")
    return BoundQuery(tree=tree, columns=tuple(map(_of_both, start.columns, step.columns)))
