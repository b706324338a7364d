"""Binds whole queries: SELECT, VALUES, set operations and WITH.

    parsed tree  ──▶  bound tree, in which each column has a unique DuckDB name (c1, c2, …) and each base table is an input (t1, t2, …)
                      + the output columns (`BoundQuery`)
                      + the base tables that it reads (`BaseSource`)

Invariants:
- Both sides of a set operation are cast to common types.
- A bound query has no UNKNOWN column: a column whose type no context determines is TEXT.

Not here: the clauses of one SELECT (`select`), FROM (`from_clause`), stages (`dsdb.sql.plan`).
"""

from collections.abc import Sequence

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.queries.order_and_limit import ordered, with_limits
from dsdb.sql.bind.queries.scope import BoundQuery, QueryScope, Relation, RelationColumn, exposed_by_both, outputs_for
from dsdb.sql.bind.queries.security_barriers import barrier
from dsdb.sql.bind.queries.select import bind_select
from dsdb.sql.bind.queries.state import Clause, Cte, Environment, QueryState, UserName, allow_clauses
from dsdb.sql.bind.scalars.coerce import coerce_exactly, common_type, require_equality, unify, without_fixed_length
from dsdb.sql.bind.scalars.collations import CollationMismatchError, check_determinate, collation_of_type, common_collation
from dsdb.sql.bind.scalars.conditions import compare
from dsdb.sql.bind.scalars.database_order import database_order, sorted_value
from dsdb.sql.bind.scalars.overloads import canonical_value, equality_key, make_call
from dsdb.sql.bind.scalars.pattern_order import in_using_order
from dsdb.sql.bind.scalars.records import without_stars
from dsdb.sql.bind.stored.printer import lock_words
from dsdb.sql.errors import (
    DatatypeMismatchError,
    DuplicateAliasError,
    FeatureNotSupportedError,
    InvalidColumnReferenceError,
    SqlSyntaxError,
)
from dsdb.sql.ir.properties import has_effects
from dsdb.sql.ir.relational import (
    CommonTable,
    Compound,
    CteReference,
    Derived,
    Modify,
    Output,
    Query,
    Recursion,
    Select,
    SetOperator,
    ValuesList,
    filler,
    replace,
)
from dsdb.sql.ir.rewriting import find_relations, with_columns
from dsdb.sql.ir.scalars import (
    ColumnRef,
    Comparator,
    Over,
    Scalar,
    as_aggregate,
    cast_of,
    column,
    conjunction,
    constant,
    is_constant,
    type_of,
    with_sorted_values,
)
from dsdb.sql.parse.dialect.chains import set_operation_chain
from dsdb.sql.parse.parser import position_of
from dsdb.sql.parse.trees import copy_of
from dsdb.sql.parse.values_cells import CELLS
from dsdb.sql.parse.writes import WRITES
from dsdb.sql.types.default_order import with_default_order
from dsdb.sql.types.modifiers import shared_type
from dsdb.sql.types.sql_type import INT, TEXT, UNKNOWN, SqlType, TypeName
from dsdb.sqlglot_copy import exp

with deferrable_imports():
    from dsdb.sql.bind.queries.long_values import bind_cells, parsed_rows
    from dsdb.sql.bind.queries.recursion import (
        check_recursion,
        check_search_and_cycle,
        in_order_of_references,
        is_endless,
        references,
        search_and_cycle_of,
        with_added_columns,
        with_carried_columns,
    )

UNBALANCED_HEIGHT_MAX = 8
"""A longer chain of set operations gets a balanced tree."""


def bind_query(state: QueryState, node: exp.Expr, environment: Environment) -> BoundQuery:
    """Bind a query.  Raises SqlError."""
    return _resolve_unknowns(state, _bind_with_unknowns(state, node, environment))


def _bind_with_unknowns(state: QueryState, node: exp.Expr, environment: Environment) -> BoundQuery:
    """Bind a query whose columns can have the type UNKNOWN.  The caller determines their types."""
    with_ = node.args.get("with_")
    ctes: list[CommonTable] = []
    if with_ is not None:
        ctes, environment = _bind_with(state, with_, environment)
    match node:
        case exp.Subquery():
            allow_clauses(node, "this", "with_", "order", "limit", "offset", "alias", "locks")
            bound = _bind_with_unknowns(state, _with_outer_clauses(node), environment)
        case exp.Select():
            bound = bind_select(state, node, environment)
        case exp.Union() | exp.Except() | exp.Intersect():
            allow_clauses(node, "this", "expression", "distinct", "with_", "order", "limit", "offset")
            bound = _with_order_and_limit(state, node, _bind_set_operation(state, node, environment), environment)
        case exp.Values():
            allow_clauses(node, "expressions", "with_", "order", "limit", "offset", "alias")
            bound = _with_order_and_limit(state, node, _bind_values(state, node, environment), environment)
        case exp.Insert() | exp.Update() | exp.Delete() | exp.Merge():
            if state.bind_write is None:
                message = "WITH clause containing a data-modifying statement must be at the top level"
                raise FeatureNotSupportedError(message, position=position_of(node))
            bound = state.bind_write(node, environment)
        case _:
            raise SqlSyntaxError(f"{node.key} is not a query", position=position_of(node))
    if ctes:
        tree, columns = _wrap(state, bound) if bound.tree.ctes else (bound.tree, bound.columns)
        return BoundQuery(tree=_with_ctes(tree, tuple(ctes)), columns=columns, filterable=bound.filterable if tree is bound.tree else ())
    return bound


def _with_ctes(query: Query, ctes: tuple[CommonTable, ...]) -> Query:
    """Give a query its WITH.  That of a write goes to its source if possible, so that DuckDB can run both together."""
    if isinstance(query, Select) and isinstance(node := query.first, Modify) and isinstance(node.source, Query) and not node.source.ctes:
        above = {each.target for value in (*query.values, *node.values) for each in find_relations(value, CteReference)}
        if not any(cte.name in above or has_effects(cte) for cte in ctes):
            return replace(query, first=replace(node, source=replace(node.source, ctes=ctes)))
    return replace(query, ctes=ctes)


def _with_outer_clauses(node: exp.Subquery) -> exp.Expr:
    """Return the query in parentheses with the ORDER BY, LIMIT and locks after them, which Postgres treats as the query's own."""
    clauses = {name: node.args[name] for name in ("order", "limit", "offset") if node.args.get(name)}
    query: exp.Expr = node.this
    if not clauses and not node.args.get("locks"):
        return query
    query = copy_of(query)
    for lock in node.args.get("locks") or ():
        query.append("locks", copy_of(lock))
    for name, clause in clauses.items():
        if query.args.get(name):
            words = "ORDER BY" if name == "order" else name.upper()
            raise SqlSyntaxError(f"multiple {words} clauses not allowed", position=position_of(clause))
        query.set(name, copy_of(clause))
    return query


def _resolve_unknowns(state: QueryState, bound: BoundQuery) -> BoundQuery:
    if all(found.type != UNKNOWN for found in bound.columns):
        return bound
    return cast_query(state, bound, [TEXT if found.type == UNKNOWN else found.type for found in bound.columns])


def cast_query(state: QueryState, bound: BoundQuery, types: Sequence[SqlType]) -> BoundQuery:
    """Cast the columns of a query to these types, implicitly.  Raises DatatypeMismatchError, CannotCoerceError."""
    if all(found.type == wanted for found, wanted in zip(bound.columns, types)):
        return bound
    select, columns = _plain(state, bound)
    outputs = [
        output if found.type == wanted else Output(output.name, coerce_exactly(output.value, wanted))
        for output, found, wanted in zip(select.outputs, columns, types)
    ]
    # Objects are sorted by their oids, also if the outputs get their names.
    oids = {
        output.name: output.value
        for output, found, wanted in zip(select.outputs, columns, types)
        if found.type != wanted == found.type.shown
    }
    if oids:
        order = with_sorted_values(select.order, lambda key: with_columns(key, oids))
        select = replace(select, order=order, distinct_on=tuple([with_columns(key, oids) for key in select.distinct_on]))
    columns = tuple([msgspec.structs.replace(found, type=wanted) for found, wanted in zip(columns, types)])
    return BoundQuery(tree=replace(select, outputs=tuple(outputs)), columns=columns)


def _merged_column(ours: RelationColumn, theirs: RelationColumn) -> RelationColumn:
    """Return the column of a set operation.  It has a domain or a modifier only if both sides have."""
    declared = ours.declared if ours.declared_type == theirs.declared_type else None
    exposed = exposed_by_both(ours, theirs)
    nullable, decimal = ours.nullable or theirs.nullable, ours.arrow_decimal or theirs.arrow_decimal
    return msgspec.structs.replace(ours, nullable=nullable, declared=declared, exposed=exposed, origin=None, arrow_decimal=decimal)


def _plain(state: QueryState, bound: BoundQuery) -> tuple[Select, tuple[RelationColumn, ...]]:
    """Return a SELECT whose outputs can be cast: if possible the query itself, where a cast determines how a literal is parsed."""
    tree = bound.tree
    return (tree, bound.columns) if isinstance(tree, Select) and not (tree.is_distinct or tree.is_star) else _wrap(state, bound)


def _wrap(state: QueryState, bound: BoundQuery) -> tuple[Select, tuple[RelationColumn, ...]]:
    """Return `SELECT … FROM (query)`, and its columns, which have new DuckDB names."""
    columns = tuple([msgspec.structs.replace(found, duckdb_name=state.duckdb_name()) for found in bound.columns])
    rows = state.derived(bound.tree)
    return Select(outputs_for(columns, bound.values()) or filler(state.duckdb_name()), rows), columns


def _with_order_and_limit(state: QueryState, node: exp.Expr, bound: BoundQuery, environment: Environment) -> BoundQuery:
    """Add the ORDER BY and LIMIT of a set operation or VALUES, which can refer to output columns only."""
    order = node.args.get("order")
    if order is None and not node.args.get("limit") and not node.args.get("offset"):
        return bound
    inner = _resolve_unknowns(state, bound)
    select, columns = _wrap(state, inner)
    scope = QueryScope((Relation(alias="", columns=inner.columns),), inner.columns, environment.parent, environment.ctes)
    keys = [(each, _order_key(state, each.this, columns, scope, node)) for each in (order.expressions if order else ())]
    if database_order() is not None or any(element.args.get("using") for element, _ in keys):
        keys = [(element, sorted_value(in_using_order(element, with_columns(key, dict(select.outputs))))) for element, key in keys]
    elements = [ordered(element, key) for element, key in keys if not is_constant(key)]
    return BoundQuery(tree=with_limits(state, replace(select, order=tuple(elements)), node, environment), columns=columns)


def _order_key(state: QueryState, raw: exp.Expr, columns: Sequence[RelationColumn], scope: QueryScope, query: exp.Expr) -> Scalar:
    if isinstance(raw, exp.Literal) and raw.is_int:
        number = int(raw.this)
        if not 1 <= number <= len(columns):
            raise InvalidColumnReferenceError(f"ORDER BY position {number} is not in select list", position=position_of(raw))
        found = columns[number - 1]
        return column(found.duckdb_name, found.type, nullable=found.nullable)
    if not isinstance(raw, exp.Column) and isinstance(query, exp.Values):
        return state.scalar(raw, scope, Clause.VALUES)
    if not isinstance(raw, exp.Column):
        raise FeatureNotSupportedError(
            "an expression in ORDER BY after a set operation is not supported",
            hint="put the query into a sub-query, or order by a column's name or position",
            position=position_of(raw),
        )
    return state.scalar(raw, scope, Clause.ORDER_BY)


def _bind_set_operation(state: QueryState, node: exp.SetOperation, environment: Environment) -> BoundQuery:
    chain = set_operation_chain(node)
    for link in chain:
        _refuse_locks(link)
    bound = _bind_with_unknowns(state, chain[0].this, environment)
    for link in chain:
        bound = _combined(state, link, bound, _bind_with_unknowns(state, link.expression, environment))
    return bound


def _balanced(tree: Compound) -> Compound:
    """Regroup a long chain that has got a further operand, so that its height grows logarithmically.  The operands keep their order.

    (a UNION b) UNION c   ─▶   a UNION (b UNION ALL c)          (a EXCEPT b) EXCEPT c   ─▶   a EXCEPT (b UNION ALL c)
    """
    while isinstance(left := tree.left, Compound) and left.height > UNBALANCED_HEIGHT_MAX and left.operator is tree.operator:
        earlier, later = [side.height if isinstance(side, Compound) else 0 for side in (left.right, tree.right)]
        is_alike = left.is_distinct == tree.is_distinct or (tree.is_distinct and tree.operator is SetOperator.UNION)
        if earlier > later or left.ctes or not is_alike:
            break
        operator = SetOperator.UNION if tree.operator is SetOperator.EXCEPT else tree.operator
        right = Compound(operator, left.right, tree.right, tree.is_distinct and operator is SetOperator.INTERSECT)
        tree = replace(tree, left=left.left, right=right)
    return tree


def _refuse_locks(node: exp.SetOperation) -> None:
    for lock in [lock for side in (node.this, node.expression) for lock in side.unnest().args.get("locks") or ()]:
        raise FeatureNotSupportedError(f"{lock_words(lock)} is not allowed with UNION/INTERSECT/EXCEPT", position=position_of(node))


def _position_of_output(query: exp.Expr, at: int) -> int | None:
    """Return the position of an output, or that of its query if the text does not list each output."""
    is_listed = isinstance(query, exp.Select) and not query.is_star and at < len(query.expressions)
    return position_of(query.expressions[at] if is_listed else query)


def _combined(state: QueryState, node: exp.SetOperation, left: BoundQuery, right: BoundQuery) -> BoundQuery:
    word = node.key.upper()
    if len(left.columns) != len(right.columns):
        raise SqlSyntaxError(f"each {word} query must have the same number of columns", position=position_of(node.expression))
    types = []
    for at, (ours, theirs) in enumerate(zip(left.columns, right.columns)):
        try:
            common = common_type([ours.type, theirs.type], word)
        except DatatypeMismatchError as error:
            error.position = _position_of_output(node.expression, at)
            raise
        if common.item_collation is not None:
            common = common.with_collation(common_collation([_output(left, at), _output(right, at)]))
        if node.args.get("distinct") or not isinstance(node, exp.Union):
            check_determinate(common)
        # A literal may be longer than the other side's CHAR(n).
        types.append(without_fixed_length(common) if UNKNOWN in (ours.type, theirs.type) else common)
    if isinstance(node, exp.Union) and node.args.get("distinct"):
        left, right = _with_duplicates(node.this, left, types), _with_duplicates(node.expression, right, types)
    left, right = cast_query(state, left, types), cast_query(state, right, types)
    if node.args.get("distinct") or not isinstance(node, exp.Union):
        for found in left.columns:
            require_equality(column(found.duckdb_name, found.type, nullable=True))
    is_spelled = isinstance(node, exp.Union) and node.args.get("distinct") and not all(type_.has_plain_equality for type_ in types)
    if not isinstance(node, exp.Union) and not all(type_.has_plain_equality for type_ in types):
        return _set_operation_by_keys(state, node, left, right)
    tree = Compound(SetOperator[word], left.tree, right.tree, is_distinct=bool(node.args.get("distinct")) and not is_spelled)
    columns = tuple(map(_merged_column, left.columns, right.columns))
    bound = BoundQuery(tree=_balanced(tree), columns=columns)
    if is_spelled:
        # Equal DECIMALs can have different digits (1.5 and 1.50).  DISTINCT ON keeps the digits of one of them.
        select, columns = _wrap(state, bound)
        return BoundQuery(tree=replace(select, is_distinct=True, distinct_on=tuple(bound.values())), columns=columns)
    return bound


def _with_duplicates(side: exp.Expr, bound: BoundQuery, types: Sequence[SqlType]) -> BoundQuery:
    """Remove the DISTINCT ON that stands for a UNION, in a side of another UNION that compares the same types."""
    tree = bound.tree
    if not isinstance(side, exp.Union) or any(map(side.args.get, ("with_", "order", "limit", "offset"))):
        return bound
    if not isinstance(tree, Select) or not isinstance(tree.first, Derived) or [found.type for found in bound.columns] != types:
        return bound
    columns = [msgspec.structs.replace(found, duckdb_name=name) for found, name in zip(bound.columns, tree.first.query.columns)]
    return BoundQuery(tree=tree.first.query, columns=tuple(columns))


def _output(bound: BoundQuery, at: int) -> Scalar:
    """Return the expression of an output, or else a column that stands for it."""
    return (bound.tree.values if isinstance(bound.tree, Select) and not bound.tree.is_star else bound.values())[at]


def _canonical(state: QueryState, bound: BoundQuery) -> BoundQuery:
    """Remove trailing zeros from DECIMALs without precision and from JSONB, so that equal values have equal text."""
    if not any(found.type.has_spellings for found in bound.columns):
        return bound
    select, columns = _plain(state, bound)
    values = [(canonical_value(value) or value) if found.type.has_spellings else value for value, found in zip(select.values, columns)]
    return BoundQuery(tree=replace(select, outputs=outputs_for(columns, values)), columns=columns)


def _bind_values(state: QueryState, node: exp.Values, environment: Environment) -> BoundQuery:
    scope = QueryScope((), (), environment.parent, environment.ctes)
    cells = CELLS.get(node)
    if cells is not None and (found_query := bind_cells(state, cells, scope)) is not None:
        return found_query
    parsed = parsed_rows(cells) if cells else [row.expressions if isinstance(row, exp.Tuple) else [row] for row in node.expressions]

    def bind(value: exp.Expr) -> Scalar:
        return state.scalar(value, scope, Clause.VALUES)

    rows = [list(map(bind, without_stars(row, bind))) for row in parsed]
    if any(len(row) != len(rows[0]) for row in rows):
        raise SqlSyntaxError("VALUES lists must all be the same length", position=position_of(node))
    columns = []
    for index in range(len(rows[0])):
        name, exposed = f"column{index + 1}", shared_type([row[index].exposed for row in rows])
        if len(rows) > 1:
            values, found = unify([row[index] for row in rows], "VALUES")
            for row, value in zip(rows, values):
                row[index] = value
        else:
            found = rows[0][index].type
        is_nullable = any(row[index].is_nullable for row in rows)
        columns.append(
            RelationColumn(name=name, duckdb_name=state.duckdb_name(), type=found, exposed=exposed, nullable=is_nullable, ordinal=index)
        )
    return BoundQuery(tree=_values_tree(state, rows, columns), columns=tuple(columns))


def _values_tree(state: QueryState, rows: Sequence[Sequence[Scalar]], columns: Sequence[RelationColumn]) -> Select:
    if len(rows) == 1:
        return Select(outputs_for(columns, rows[0]))
    names, types = tuple([found.duckdb_name for found in columns]), tuple(map(type_of, rows[0]))
    return Select(first=ValuesList(tuple(map(tuple, rows)), state.query_name(), names, types), is_star=True)


def _bind_with(state: QueryState, with_: exp.With, environment: Environment) -> tuple[list[CommonTable], Environment]:
    allow_clauses(with_, "expressions", "recursive")
    trees: list[CommonTable] = []
    own: set[str] = set()
    for node in in_order_of_references(with_.expressions) if with_.args.get("recursive") else with_.expressions:
        allow_clauses(node, "this", "alias", "materialized", "search", "cycle")
        name = node.args["alias"].name
        if name in own:
            raise DuplicateAliasError(f'WITH query name "{name}" specified more than once', position=position_of(node))
        own.add(name)
        duckdb_name = state.query_name()
        state.user_names[duckdb_name] = UserName("", name)
        if with_.args.get("recursive") and references(node.this, name):
            # The queries of a WITH around the UNION serve the start and all steps, so they move before the recursive one.
            inner = check_recursion(node, state.context).args.get("with_")
            before, inside = ([], environment) if inner is None else _bind_with(state, inner, environment)
            trees += before
            bound, recursion = _bind_recursive(state, node, duckdb_name, inside)
        elif search_and_cycle_of(node):
            raise SqlSyntaxError("WITH query is not recursive", position=position_of(node))
        else:
            bound, recursion = bind_query(state, node.this, environment), None
        columns = _named_columns(node, bound.columns)
        names = tuple([found.duckdb_name for found in columns])
        trees.append(CommonTable(bound.tree, duckdb_name, names, node.args.get("materialized"), recursion))
        has_rows = not isinstance(node.this, WRITES) or bool(node.this.args.get("returning"))
        environment = environment.with_ctes({name: Cte(duckdb_name=duckdb_name, columns=columns, has_rows=has_rows)})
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


def _bind_recursive(state: QueryState, node: exp.CTE, duckdb_name: str, environment: Environment) -> tuple[BoundQuery, Recursion]:
    """Bind `start UNION [ALL] step`.  The start determines the types of the columns, to which the step refers by the query's name."""
    query, name = check_recursion(node, state.context), node.args["alias"].name
    allow_clauses(query, "this", "expression", "distinct", "with_")
    _refuse_locks(query)
    start = bind_query(state, query.this, environment)
    start = cast_query(state, start, [_recursive_type(found.type) for found in start.columns])
    columns = _named_columns(node, start.columns)
    names, parsed_step = [found.name for found in columns], query.expression
    if search_and_cycle_of(node):
        check_search_and_cycle(node, names)
        start, parsed_step = with_added_columns(state, node, start, names), with_carried_columns(node, query)
        columns = tuple([msgspec.structs.replace(found, is_system=at >= len(names)) for at, found in enumerate(start.columns)])
    inside = environment.with_ctes({name: Cte(duckdb_name=duckdb_name, columns=columns)})
    step = bind_query(state, parsed_step, inside)
    if len(step.columns) != len(columns):
        raise SqlSyntaxError("each UNION query must have the same number of columns", position=position_of(query.expression))
    for number, (ours, theirs) in enumerate(zip(columns, step.columns), start=1):
        _check_step_type(f'recursive query "{name}" column {number}', ours.type, theirs.type)
    step = cast_query(state, step, [found.type for found in columns])
    if search_and_cycle_of(node):
        step = with_added_columns(state, node, step, names)
    is_distinct, keyed_type = bool(query.args.get("distinct")), None
    if is_distinct:
        start, step = _canonical(state, start), _canonical(state, step)
        keyed_type = _type_needing_keys(columns)
    tree = Compound(SetOperator.UNION, start.tree, step.tree, is_distinct)
    recursion = Recursion(is_endless(query, name) and not node.args.get("cycle"), keyed_type)
    return BoundQuery(tree=tree, columns=tuple(map(_merged_column, start.columns, step.columns))), recursion


def _recursive_type(of_start: SqlType) -> SqlType:
    """Return the type of a column of a recursive query.  The step can return more digits than the start."""
    item = of_start.element or of_start
    has_digits = item.name is TypeName.DECIMAL or item.has_second_digits
    return with_default_order(of_start.plain if has_digits else of_start, None)


def _check_step_type(subject: str, of_start: SqlType, of_step: SqlType) -> None:
    """Check that a column of a recursive query holds the values of the step.  subject: the column, as errors name it."""
    if of_step.named_collation not in (None, collation_of_type(of_start)):
        raise CollationMismatchError(
            f"{subject} has another collation in its non-recursive term than overall",
            hint="Use the COLLATE clause to set the collation of the non-recursive term.",
        )
    overall = common_type([of_start, with_default_order(of_step, None).with_collation(None)])
    holds_any_text = of_start.name is TypeName.VARCHAR and of_start == of_start.plain
    if overall != of_start and not (holds_any_text and overall.is_text):
        raise DatatypeMismatchError(
            f"{subject} has type {of_start} in non-recursive term but type {of_step} overall",
            hint="cast the output of the non-recursive term to the correct type",
        )


def _type_needing_keys(columns: Sequence[RelationColumn]) -> SqlType | None:
    """Return the first type whose equal values have no canonical form.  The row executor compares keys, but DuckDB only datums."""
    spelled = [found.type for found in columns if not found.type.has_plain_equality]
    return next((each for each in spelled if canonical_value(column("v", each, nullable=True)) is None), None)


# ---- INTERSECT and EXCEPT by keys ----


def _set_operation_by_keys(state: QueryState, node: exp.SetOperation, left: BoundQuery, right: BoundQuery) -> BoundQuery:
    """Return INTERSECT or EXCEPT of two queries whose columns have the same types.

    Equal values can have different spellings, such as 1.5 and 1.50.  DuckDB's set operations compare datums, but its windows compare
    keys.  So windows number the equal rows on the left, and count those on the right:

        SELECT a FROM (SELECT a, side, row_number() OVER (PARTITION BY a, side) AS place, sum(side) OVER (PARTITION BY a) AS others
                       FROM (SELECT a, 0 AS side FROM left UNION ALL SELECT a, 1 FROM right))
        WHERE side = 0 AND place <= others                                                              INTERSECT ALL

    The result has the spellings of the left side.  A barrier keeps outer conditions, which may fail, from the rows that it removes.
    """
    ours, (*values, side) = _selected(state, [*left.values(), constant(0, INT)], left.tree)
    theirs, _ = _selected(state, [*right.values(), constant(1, INT)], right.tree)
    both: Query = Compound(SetOperator.UNION, ours, theirs, is_distinct=False)
    keys = values
    if any(value.type.has_key_bytes for value in values):
        # Python computes such keys, and DuckDB would ask for them twice in each window.
        both, (*given, side) = _selected(state, [*values, *map(_plain_key, values), side], both)
        values, keys = given[: len(values)], given[len(values) :]
    windows = [_over(make_call("row_number", [], None), [*keys, side]), _over(make_call("sum", [side], None), keys)]
    numbered, (*values, side, place, others) = _selected(state, [*values, side, *windows], both)
    is_kept = Comparator.LE if isinstance(node, exp.Intersect) else Comparator.GT
    conditions = [compare(Comparator.EQ, side, constant(0, INT)), compare(is_kept, place, others)]
    if node.args.get("distinct"):
        conditions.append(compare(Comparator.EQ, place, constant(1, INT)))
    tree, outputs = _selected(state, values, numbered)
    pairs = zip(map(_merged_column, left.columns, right.columns), outputs)
    columns = [msgspec.structs.replace(found, duckdb_name=output.name, nullable=True) for found, output in pairs]
    return BoundQuery(tree=replace(tree, where=conjunction(conditions), limit=barrier()), columns=tuple(columns))


def _plain_key(value: Scalar) -> Scalar:
    """Return a text or bytes in place of a value whose type has `key_bytes`, and any other value as it is."""
    if not value.type.has_key_bytes:
        return value
    return cast_of(equality_key(value), TEXT) if value.type.is_json else equality_key(value)


def _selected(state: QueryState, values: Sequence[Scalar], source: Query) -> tuple[Select, list[ColumnRef]]:
    """Return a SELECT of some values from a query, and the columns that refer to its outputs."""
    names = [state.duckdb_name() for _ in values]
    tree = Select(tuple(map(Output, names, values)), state.derived(source))
    return tree, [column(name, value.type, nullable=True) for name, value in zip(names, values)]


def _over(call: Scalar, partition: Sequence[Scalar]) -> Scalar:
    return as_aggregate(call).with_over(Over(tuple(partition)))
