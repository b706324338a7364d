"""Binds one SELECT: its clauses in the order in which they take effect.

    FROM ▸ WHERE ▸ GROUP BY ▸ HAVING ▸ SELECT list ▸ DISTINCT ▸ ORDER BY ▸ set-returning functions (`expansion`) ▸ LIMIT

Invariants:
- Each output column has a new DuckDB name, by which DISTINCT ON and ORDER BY refer to it.
- Each conjunct of WHERE is used once: as a filter of one table, or in the query.

Not here: set operations, VALUES, WITH (`query`).
"""

from collections.abc import Callable, Mapping, Sequence

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.queries.from_clause import bind_from, push_down, scope_of
from dsdb.sql.bind.queries.group_by import Grouper, Grouping, GroupKey, distinct_sets, grouped_column
from dsdb.sql.bind.queries.order_and_limit import ordered, with_limits
from dsdb.sql.bind.queries.outer_aggregates import lift_above_groups
from dsdb.sql.bind.queries.output_names import output_name
from dsdb.sql.bind.queries.scope import BaseSource, BoundQuery, PushdownSource, QueryScope, RelationColumn
from dsdb.sql.bind.queries.state import Clause, Environment, QueryState, allow_clauses
from dsdb.sql.bind.scalars.coerce import require_equality
from dsdb.sql.bind.scalars.conditions import compare
from dsdb.sql.bind.scalars.database_order import database_order, sorted_value
from dsdb.sql.bind.scalars.overloads import equality_key, make_call
from dsdb.sql.bind.scalars.pattern_order import has_other_order, in_using_order
from dsdb.sql.bind.scalars.records import without_stars
from dsdb.sql.bind.stored.printer import lock_words
from dsdb.sql.errors import (
    AmbiguousColumnError,
    FeatureNotSupportedError,
    InvalidColumnReferenceError,
    SqlSyntaxError,
    UndefinedObjectError,
    WindowingError,
)
from dsdb.sql.ir.properties import group_aggregates, has_set_calls, has_unseen_spellings, has_volatile, is_same, window_calls
from dsdb.sql.ir.relational import (
    GroupElement,
    GroupingKind,
    GroupingList,
    Item,
    Output,
    Select,
    SubQuery,
    filler,
    group_keys,
    own_nodes,
    replace,
)
from dsdb.sql.ir.rewriting import column_names
from dsdb.sql.ir.scalars import (
    AggregateCall,
    Call,
    ColumnRef,
    Comparator,
    Scalar,
    SortKey,
    case_of,
    column,
    column_of,
    conjunction,
    conjuncts_of,
    constant,
    is_constant,
    reduction_of,
    sorted_values,
)
from dsdb.sql.parse.parser import position_of
from dsdb.sql.parse.trees import copy_of, find, find_all
from dsdb.sql.rows.result_columns import Origin
from dsdb.sql.types.sql_type import INT
from dsdb.sqlglot_copy import exp

with deferrable_imports():
    from dsdb.sql.bind.queries import arrow_decimals
    from dsdb.sql.bind.queries.expansion import Expansions, with_expansions
    from dsdb.sql.bind.queries.row_locks import bind_locks

_CLAUSES = (
    *("with_", "expressions", "from_", "joins", "where", "group", "having", "windows", "distinct", "order", "limit", "offset"),
    *("kind", "operation_modifiers", "locks"),
)

_GROUPING_KINDS: dict[type[exp.Expr], GroupingKind] = {
    exp.Tuple: GroupingKind.ALL,
    exp.Rollup: GroupingKind.ROLLUP,
    exp.Cube: GroupingKind.CUBE,
    exp.GroupingSets: GroupingKind.SETS,
}


class _Item(msgspec.Struct, kw_only=True):
    """An element of the SELECT list: the unbound expression (None for `*`), the bound expression, and the output column."""

    raw: exp.Expr | None
    bound: Scalar
    column: RelationColumn


class _Results(msgspec.Struct):
    """The bound clauses that are computed after GROUP BY.  Grouping rewrites them to use its keys."""

    items: list[_Item]
    orders: list[SortKey]
    distinct_on: list[Scalar]
    having: Scalar | None

    def scalars(self) -> list[Scalar]:
        """Return the expressions of all these clauses."""
        scalars = [item.bound for item in self.items] + sorted_values(self.orders) + self.distinct_on
        return scalars if self.having is None else [*scalars, self.having]


def bind_select(state: QueryState, select: exp.Select, environment: Environment) -> BoundQuery:
    """Bind a SELECT.  A column has the type UNKNOWN if no context determines its type.  Raises SqlError."""
    _check_clauses(select)
    from_ = select.args.get("from_")
    item = bind_from(state, from_.this if from_ else None, select.args.get("joins") or [], environment)
    scope = scope_of(item, environment)
    if select.args.get("windows"):
        select = inline_windows(select, lambda part: state.scalar(part, scope, Clause.ORDER_BY))
    where = select.args.get("where")
    conditions = conjuncts_of(state.condition(where.this, scope, Clause.WHERE)) if where else []
    conditions = push_down(conditions, item.filterable)
    items = _items(state, select.expressions, scope, Clause.SELECT)
    results = _bind_results(state, select, scope, items)
    body = Select((), item.tree, item.joins, where=conjunction(conditions))

    # The classes of the nodes spare most queries the searches for aggregates, windows and set-returning calls.
    scalars = results.scalars()
    classes = set(map(type, own_nodes(*scalars)))
    has_aggregates = AggregateCall in classes and bool(group_aggregates(*scalars))
    is_grouped = has_aggregates or _asks_for_groups(select, scope, results)
    if is_grouped:
        body = _with_groups(state, body, select, scope, results)
    body = _with_outputs(state, body, select, results)
    has_sets = Call in classes and has_set_calls([*body.values, *sorted_values(results.orders), *results.distinct_on])
    if scope.aggregates or (is_grouped and _has_work_above_groups(body, has_sets=has_sets)):
        body = lift_above_groups(body, scope, state.duckdb_name, state.query_name())
    if has_sets:
        body = _with_set_calls(state, body, select)
    body = with_limits(state, body, select, environment)
    if select.args.get("locks"):
        body = bind_locks(state, select, body, scope)
    filterable = () if has_sets or is_grouped else _pushdown_sources(body, item.filterable, items, classes)
    return BoundQuery(tree=body, columns=tuple(found.column for found in items), filterable=filterable)


def _check_clauses(select: exp.Select) -> None:
    allow_clauses(select, *_CLAUSES)
    if select.args.get("kind") or select.args.get("operation_modifiers"):
        raise FeatureNotSupportedError("SELECT AS and its modifiers are not supported", position=position_of(select))


def _bind_results(state: QueryState, select: exp.Select, scope: QueryScope, items: list[_Item]) -> _Results:
    """Bind ORDER BY, DISTINCT ON and HAVING."""
    orders = _orders(state, select, scope, items)
    distinct_on = _distinct_on(state, select, scope, items, orders)
    having = select.args.get("having")
    return _Results(items, orders, distinct_on, state.condition(having.this, scope, Clause.HAVING) if having else None)


def _asks_for_groups(select: exp.Select, scope: QueryScope, results: _Results) -> bool:
    """Tell whether a query has GROUP BY or HAVING, or a sub-query with an aggregate of its rows."""
    return bool(select.args.get("group") or results.having is not None or scope.aggregates)


def _with_groups(state: QueryState, body: Select, select: exp.Select, scope: QueryScope, results: _Results) -> Select:
    """Add GROUP BY and HAVING to a query, and rewrite its results in place to use the keys."""
    items = results.items
    grouping = _grouping(state, select, scope, items)
    if grouping.computed:
        body = Select(first=_with_keys(state, grouping, body))
    sources = [source for source in state.sources if (source.virtual or source.positions).keys() <= scope.duckdb_names]
    grouper = Grouper(grouping, scope, sources)
    for item in items:
        item.bound = grouper.rewrite(item.bound)
    results.orders = [key if _is_output(key.value, items) else key.of(grouper.rewrite(key.value)) for key in results.orders]
    results.distinct_on = [part if _is_output(part, items) else grouper.rewrite(part) for part in results.distinct_on]
    results.having = results.having and grouper.rewrite(results.having)
    scope.aggregates = {name: grouper.rewrite_aggregate(aggregate) for name, aggregate in scope.aggregates.items()}
    return replace(body, group=tuple(grouping.elements), having=results.having)


def _with_set_calls(state: QueryState, body: Select, select: exp.Select) -> Select:
    """Expand the set-returning functions among the results of a query."""
    if locks := select.args.get("locks"):
        raise FeatureNotSupportedError(f"{lock_words(locks[0])} is not allowed with set-returning functions in the target list")
    return with_expansions(state, body)


def _has_work_above_groups(body: Select, *, has_sets: bool) -> bool:
    """Tell whether the results of a grouped query need a query of their own above the grouping."""
    return has_sets or _has_reduction(body) or _may_pass_spellings(body)


def _has_reduction(body: Select) -> bool:
    """Tell whether a grouped query has a user's aggregate.  It runs above the grouping, so DuckDB can still group."""
    return any(map(reduction_of, own_nodes(*body.results)))


def _may_pass_spellings(body: Select) -> bool:
    """Tell whether a sub-query uses a key of GROUP BY for which DuckDB needs a further column (`dsdb.sql.duckdb.rewrites`)."""
    names = column_names([key for key in group_keys(body.group) if has_unseen_spellings(key.type)])
    return bool(names) and not names.isdisjoint(column_names(node for node in own_nodes(*body.results) if isinstance(node, SubQuery)))


def _pushdown_sources(body: Select, sources: Sequence[BaseSource], items: Sequence[_Item], classes: set[type]) -> tuple[BaseSource, ...]:
    """Return the sources of an ungrouped query that may take conditions from outside.  classes: those of its results' nodes."""
    if body.is_distinct or body.counts or (AggregateCall in classes and window_calls(*body.results)):
        return ()
    return tuple([_pushdown_source(source, items) for source in sources])


def _pushdown_source(source: BaseSource, items: Sequence[_Item]) -> BaseSource:
    """Return a source that accepts conditions on those outputs which are plain columns of the table."""
    return PushdownSource(
        source,
        {
            found.column.duckdb_name: found.bound.name
            for found in items
            if isinstance(found.bound, ColumnRef) and found.bound.name in source.positions
        },
    )


def _with_keys(state: QueryState, grouping: Grouping, rows: Select) -> Item:
    """Return the rows of FROM with the computed keys of GROUP BY.  Set-returning functions in these repeat the rows first."""
    expansions = Expansions(state)
    rows = replace(rows, is_star=rows.first is not None)
    if grouping.volatile:
        rows = Select(first=state.derived(rows.with_more(grouping.volatile)), is_star=True)
    computed = [Output(name, expansions.without_calls(value)) for name, value in grouping.computed]
    if expansions.levels:
        for at, key in enumerate(grouping.keys):
            if key.representative is not None:
                grouping.keys[at] = key._replace(representative=expansions.without_calls(key.representative))
        rows = rows if rows.is_star else rows.with_more(filler(state.duckdb_name()))
        rows = Select(first=expansions.over(state.derived(rows)), is_star=True)
    return state.derived(rows.with_more(computed))


def bind_outputs(state: QueryState, nodes: Sequence[exp.Expr], scope: QueryScope, clause: Clause) -> list[tuple[RelationColumn, Scalar]]:
    """Bind a list like that of SELECT.  Return each output column with its value."""
    return [(item.column, item.bound) for item in _items(state, nodes, scope, clause)]


def _items(state: QueryState, nodes: Sequence[exp.Expr], scope: QueryScope, clause: Clause) -> list[_Item]:
    items: list[_Item] = []
    origins = {found.duckdb_name: found.origin for relation in scope.relations for found in relation.columns}
    for raw in [field for element in nodes for field in _fields(state, element, scope, clause)]:
        star = _star(raw)
        if star is not None:
            if not star and not scope.relations:
                raise SqlSyntaxError("SELECT * with no tables specified is not valid", position=position_of(raw))
            for found in scope.expand_star(star, position_of(raw)):
                node = column(found.duckdb_name, found.declared_type, nullable=found.nullable, position=position_of(raw))
                items.append(_item(state, scope, None, node.exposing(found.exposed), found.name, found.origin))
            continue
        bound = state.scalar(raw.this if isinstance(raw, exp.Alias) else raw, scope, clause)
        origin = origins.get(bound.name) if isinstance(bound, ColumnRef) else None
        items.append(_item(state, scope, raw, bound, output_name(raw, bound.type.name), origin))
    return items


def _item(state: QueryState, scope: QueryScope, raw: exp.Expr | None, bound: Scalar, name: str, origin: Origin | None) -> _Item:
    output = RelationColumn(
        name=name,
        duckdb_name=state.duckdb_name(),
        type=bound.declared_type,
        exposed=bound.exposed,
        nullable=bound.is_nullable,
        origin=origin,
    )
    if bound.type.has_plain_decimals:
        output = arrow_decimals.of_output(state, output, bound, scope)
    return _Item(raw=raw, bound=bound, column=output)


def _fields(state: QueryState, raw: exp.Expr, scope: QueryScope, clause: Clause) -> list[exp.Expr]:
    """Replace `(row).*` by the fields of the row.  Return other expressions as they are."""
    return without_stars([raw], lambda row: state.scalar(row, scope, clause)) if isinstance(raw, exp.Dot) else [raw]


def _star(raw: exp.Expr) -> tuple[str, ...] | None:
    """Return the qualifiers of `*` or `t.*`, or None for another expression."""
    star = raw if isinstance(raw, exp.Star) else raw.this if isinstance(raw, exp.Column) else None
    if not isinstance(star, exp.Star):
        return None
    allow_clauses(star)
    return tuple(part.name for part in raw.parts[:-1]) if isinstance(raw, exp.Column) else ()


def _output_at_position(raw: exp.Expr, items: Sequence[_Item], clause: Clause) -> _Item | None:
    """Return the output column for an element of ORDER BY, GROUP BY or DISTINCT ON that is a position, or None if it is not one."""
    if not isinstance(raw, exp.Literal) or raw.is_string:
        if isinstance(raw, exp.Literal) and raw.is_string:
            raise SqlSyntaxError(f"non-integer constant in {clause}", position=position_of(raw))
        return None
    if not raw.is_int:
        raise SqlSyntaxError(f"non-integer constant in {clause}", position=position_of(raw))
    number = int(raw.this)
    if not 1 <= number <= len(items):
        raise InvalidColumnReferenceError(f"{clause} position {number} is not in select list", position=position_of(raw))
    return items[number - 1]


def _named_output(raw: exp.Expr, items: Sequence[_Item], clause: Clause) -> _Item | None:
    """Return the output column that an unqualified name refers to, or None.  Raises AmbiguousColumnError."""
    if not isinstance(raw, exp.Column) or len(raw.parts) > 1:
        return None
    found = [item for item in items if item.column.name == raw.name]
    if any(not is_same(item.bound, found[0].bound) for item in found[1:]):
        raise AmbiguousColumnError(f'{clause} "{raw.name}" is ambiguous', position=position_of(raw))
    return found[0] if found else None


def _orders(state: QueryState, select: exp.Select, scope: QueryScope, items: Sequence[_Item]) -> list[SortKey]:
    order = select.args.get("order")
    if order is None:
        return []
    bound: list[SortKey] = []
    for element in order.expressions:
        if isinstance(element.this, exp.Tuple) and not element.args.get("using"):
            # Rows compare column by column.  Numbers and names of output columns do not count within them.
            bound += [ordered(element, state.scalar(raw, scope, Clause.ORDER_BY)) for raw in element.this.expressions]
            continue
        raw = element.this
        item = _output_at_position(raw, items, Clause.ORDER_BY) or _named_output(raw, items, Clause.ORDER_BY)
        if item is None and select.args.get("distinct") is not None:
            item = _output_with_query(raw, items)
        node = _output(item) if item is not None else _matched(state.scalar(raw, scope, Clause.ORDER_BY), items)
        bound.append(ordered(element, _using_key(element, node, items)))
    return bound


def _using_key(element: exp.Expr, node: Scalar, items: Sequence[_Item]) -> Scalar:
    """Return the sort key for ORDER BY … USING.  If that changes an output's collation, the key repeats its expression."""
    if has_other_order(element, node):
        node = next((each.bound for each in items if _is_output(node, [each])), node)
    return in_using_order(element, node)


def _output(item: _Item) -> Scalar:
    found = item.column
    return column(found.duckdb_name, found.type, nullable=found.nullable)


def _matched(node: Scalar, items: Sequence[_Item]) -> Scalar:
    """Return the output column that has the same expression, or the expression itself."""
    # Only a column is the same as a column.
    alike = [item for item in items if column_of(item.bound) == node.name] if isinstance(node, ColumnRef) else items
    item = _item_with(node, alike)
    return _output(item) if item is not None else node


def _item_with(node: Scalar, items: Sequence[_Item]) -> _Item | None:
    """Return the first output that has an expression."""
    return next((item for item in items if is_same(item.bound, node)), None)


def _is_output(node: Scalar, items: Sequence[_Item]) -> bool:
    return isinstance(node, ColumnRef) and any(item.column.duckdb_name == node.name for item in items)


def _distinct_on(
    state: QueryState, select: exp.Select, scope: QueryScope, items: Sequence[_Item], orders: Sequence[SortKey]
) -> list[Scalar]:
    distinct = select.args.get("distinct")
    if distinct is None:
        return []
    if distinct.args.get("on") is None:
        for order in orders:
            if not _is_output(order.value, items) and not is_constant(order.value):
                raise InvalidColumnReferenceError("for SELECT DISTINCT, ORDER BY expressions must appear in select list")
        return []
    on = distinct.args["on"]
    nodes: list[Scalar] = []
    for raw in on.expressions:
        item = _output_at_position(raw, items, Clause.ORDER_BY) or _named_output(raw, items, Clause.ORDER_BY)
        item = item or _output_with_query(raw, items)
        node = _output(item) if item is not None else _sorted_query(raw, select, orders)
        nodes.append(node or _matched(state.scalar(raw, scope, Clause.SELECT), items))
    for element in [each for each in (select.args["order"].expressions if orders else ()) if each.args.get("using")]:
        asked = [_using_key(element, node, items) if node.type.is_text else node for node in nodes]
        nodes = [key if _is_among(key, sorted_values(orders)) else node for key, node in zip(asked, nodes)]
    for index, order in enumerate(orders):
        before = sorted_values(orders[:index])
        if not _is_among(order.value, nodes) and not all(_is_among(node, before) for node in nodes):
            raise InvalidColumnReferenceError("SELECT DISTINCT ON expressions must match initial ORDER BY expressions")
    return nodes


def _sorted_query(raw: exp.Expr, select: exp.Select, orders: Sequence[SortKey]) -> Scalar | None:
    """Return the sort key that repeats an expression with a sub-query, or None."""
    elements = select.args["order"].expressions if orders and find(raw, exp.Query) else ()
    # A row in ORDER BY has several keys.
    pairs = zip(elements, orders) if len(elements) == len(orders) else ()
    return next((key.value for element, key in pairs if _is_same_text(raw, element.this)), None)


def _is_among(node: Scalar, others: Sequence[Scalar]) -> bool:
    return any(is_same(node, other) for other in others)


def _grouping(state: QueryState, select: exp.Select, scope: QueryScope, items: Sequence[_Item]) -> Grouping:
    grouping = Grouping(elements=[], keys=[], computed=[], is_plain=True)
    group = select.args.get("group")
    if group is None:
        return grouping
    allow_clauses(group, "expressions", "all")
    grouping.is_plain = not any(isinstance(raw, exp.GroupingSets | exp.Rollup | exp.Cube) for raw in group.expressions)
    owners: dict[str, _Item] = {}  # the first output that each key stands for

    def element(raw: exp.Expr) -> GroupElement:
        if type(raw) in _GROUPING_KINDS:
            return GroupingList(_GROUPING_KINDS[type(raw)], tuple(map(element, raw.expressions)))
        item = _grouped_output(raw, scope, items)
        if item is not None and group_aggregates(item.bound):
            # Binding the output in this clause raises the error for its aggregate.
            state.scalar(item.raw.this if isinstance(item.raw, exp.Alias) else item.raw or raw, scope, Clause.GROUP_BY)
        bound = item.bound if item is not None else state.scalar(raw, scope, Clause.GROUP_BY)
        key = grouping.key_of(require_equality(bound)) or _add_key(state, grouping, bound)
        item = item or _item_with(bound, items)
        if item is not None and owners.setdefault(key.column.name, item) is not item and not grouping.is_plain:
            # Two outputs with one expression are two keys: a grouping set can have one without the other.
            key = _add_key(state, grouping, bound, is_computed=True)
            item.bound, owners[key.column.name] = key.representative or key.column, item
            grouping.keys.append(GroupKey(key.column, key.column))
        return key.column

    grouping.elements = [element(raw) for raw in group.expressions]
    if group.args.get("all") is False and not grouping.is_plain:
        grouping.elements = distinct_sets(grouping.elements)
    return grouping


def _grouped_output(raw: exp.Expr, scope: QueryScope, items: Sequence[_Item]) -> _Item | None:
    """Return the output that an element of GROUP BY refers to: by its position, by its name, or as the same sub-query."""
    item = _output_at_position(raw, items, Clause.GROUP_BY)
    if item is None and isinstance(raw, exp.Column) and len(raw.parts) == 1 and not scope.has(raw.name):
        item = _named_output(raw, items, Clause.GROUP_BY)
    return item or _output_with_query(raw, items)


def _output_with_query(raw: exp.Expr, items: Sequence[_Item]) -> _Item | None:
    """Return the output that repeats an expression with a sub-query, or None."""
    outputs = items if find(raw, exp.Query) else ()
    return next((each for each in outputs if each.raw is not None and _is_same_text(raw, each.raw.unalias())), None)


def _is_same_text(raw: exp.Expr, other: exp.Expr) -> bool:
    """Compare unbound expressions.  Each binding of a sub-query gives it other DuckDB names, so bound ones are never equal."""
    return raw.unnest() == other.unnest()


def _add_key(state: QueryState, grouping: Grouping, bound: Scalar, *, is_computed: bool = False) -> GroupKey:
    has_spellings = not bound.type.has_plain_equality
    if isinstance(bound, ColumnRef) and not has_spellings and not is_computed:
        key = GroupKey(bound, bound)
    else:
        spelled = bound
        if has_spellings and has_volatile(bound) and not has_set_calls([bound]):
            spelled = grouped_column(name := state.duckdb_name(), bound)
            grouping.volatile.append(Output(name, bound))
        value = equality_key(spelled) if has_spellings else bound
        grouped = grouped_column(state.duckdb_name(), value)
        key = GroupKey(bound, grouped, _representative(spelled, grouped, grouping) if has_spellings else None)
        grouping.computed.append(Output(key.column.name, value))
    grouping.keys.append(key)
    return key


def _representative(bound: Scalar, key: Scalar, grouping: Grouping) -> Scalar:
    """Return one of the equal values of a group, or NULL in a grouping set without the key."""
    value = make_call("any_value", [bound], None)
    if grouping.is_plain:
        return value
    is_grouped = compare(Comparator.EQ, make_call("grouping", [key], None), constant(0, INT))
    return case_of([(is_grouped, value)], constant(None, value.type), value.type)


def _with_outputs(state: QueryState, body: Select, select: exp.Select, results: _Results) -> Select:
    """Add the SELECT list, DISTINCT and ORDER BY to a query."""
    items, orders, distinct_on = results.items, results.orders, results.distinct_on
    is_distinct = select.args.get("distinct") is not None
    if database_order() is not None:
        distinct_on = [_sort_key(key, items) for key in distinct_on]
        orders = [order.of(_sort_key(order.value, items)) for order in orders]
    if distinct_on and not orders:
        orders = _implied_order(distinct_on, items)
    if is_distinct and not distinct_on:
        distinct_on = _keys_of_distinct(items)
    if is_distinct and not items:
        raise SqlSyntaxError("SELECT DISTINCT must have at least one column", position=position_of(select))
    outputs = tuple([Output(item.column.duckdb_name, item.bound) for item in items]) or filler(state.duckdb_name())
    # A constant does not affect the order, and DuckDB would take a number for a column's position.
    kept = tuple([order for order in orders if not is_constant(order.value)])
    return replace(body, outputs=outputs, is_distinct=is_distinct, distinct_on=tuple(distinct_on), order=kept)


def _implied_order(distinct_on: Sequence[Scalar], items: Sequence[_Item]) -> list[SortKey]:
    """Return the order of DISTINCT ON without ORDER BY.  PostgreSQL always sorts for it, and applications count on that order."""
    if has_set_calls([*distinct_on, *(item.bound for item in items)]):
        return []
    return [ordered(None, require_equality(key)) for key in distinct_on]


def _keys_of_distinct(items: Sequence[_Item]) -> list[Scalar]:
    """Check the outputs of a plain DISTINCT.  Return them as keys if it must run as DISTINCT ON."""
    for item in items:
        require_equality(item.bound)
    if all(item.column.type.has_plain_equality for item in items):
        return []
    # Equal DECIMALs can have different digits (1.5 and 1.50).  DISTINCT ON keeps the digits of one of them.
    return [_output(item) if has_volatile(item.bound) else item.bound for item in items]


def _sort_key(key: Scalar, items: Sequence[_Item]) -> Scalar:
    """Return a key with the database's order.  An output gets that order itself, so that the key stays its bare name."""
    item = next((item for item in items if _is_output(key, [item])), None)
    if item is None or key.type.named_collation is not None:
        return sorted_value(key)
    if (value := sorted_value(item.bound)) is not item.bound:
        declared = item.column.declared and item.column.declared.with_collation(value.type.item_collation)
        item.bound, item.column = value, msgspec.structs.replace(item.column, type=value.type, declared=declared)
    return _output(item)


# ---- The WINDOW clause ----


_WINDOW_CLAUSES = ("partition_by", "order", "spec")


def inline_windows(select: exp.Select, check: Callable[[exp.Expr], object]) -> exp.Select:
    """Return a copy of a SELECT without references to named windows.  check: binds an expression of an unused definition.

    Raises: UndefinedObjectError, WindowingError.

    `OVER w` gets the definition of w.  `OVER (w …)` and `WINDOW v AS (w …)` get it with further clauses.  Unused definitions are bound too,
    so that their errors are reported.
    """
    select = copy_of(select)
    defined: dict[str, exp.Window] = {}
    for window in select.args.get("windows") or ():
        if window.this.name in defined:
            raise WindowingError(f'window "{window.this.name}" is already defined', position=position_of(window))
        defined[window.this.name] = _inherit_clauses(window, defined)
    parts = (*select.expressions, *([select.args["order"]] if select.args.get("order") else ()))
    used = set()
    for window in [window for part in parts for window in find_all(part, exp.Window) if window.args.get("alias")]:
        used.add(window.args["alias"].name)
        complete = _inherit_clauses(window, defined)
        for name in _WINDOW_CLAUSES:
            window.set(name, complete.args.get(name))
        window.set("alias", None)
    for name in sorted(defined.keys() - used):
        for expression in (*defined[name].args["partition_by"], *_window_sort_keys(defined[name])):
            if find(expression, exp.Query) is None:
                check(expression)
    return select


def _window_sort_keys(window: exp.Window) -> list[exp.Expr]:
    order = window.args.get("order")
    return [] if order is None else [element.this for element in order.expressions]


def _inherit_clauses(window: exp.Window, defined: Mapping[str, exp.Window]) -> exp.Window:
    """Return a copy of a window with the clauses of the window that it refers to."""
    copied = copy_of(window)
    if not window.args.get("alias"):
        return copied
    name, position = window.args["alias"].name, position_of(window)
    base = defined.get(name)
    if base is None:
        raise UndefinedObjectError(f'window "{name}" does not exist', position=position)
    if "partition_by" in window.args:  # OVER (w …), not OVER w
        for part, words in (("partition_by", "PARTITION BY"), ("order", "ORDER BY")):
            if window.args.get(part) and (part == "partition_by" or base.args.get(part)):
                raise WindowingError(f'cannot override {words} clause of window "{name}"', position=position)
        if base.args.get("spec"):
            is_bare = not any(window.args.get(part) for part in _WINDOW_CLAUSES) and window.args.get("over")
            raise WindowingError(
                f'cannot copy window "{name}" because it has a frame clause',
                hint="Omit the parentheses in this OVER clause." if is_bare else None,
                position=position,
            )
    inherited = copy_of(base)
    for part in _WINDOW_CLAUSES:
        if inherited.args.get(part) and not copied.args.get(part):
            copied.set(part, inherited.args[part])
    return copied
