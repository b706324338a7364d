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


def bind_select(state: QueryState, select: exp.Select, environment: Environment) -> BoundQuery:
    """Bind a SELECT.  A column has the type UNKNOWN if no context determines its type.  Raises SqlError."""
    allow_clauses(select, *_CLAUSES)
    if select.args.get("kind") or select.args.get("operation_modifiers"):
        raise FeatureNotSupportedError("SELECT AS and its modifiers are not supported", position=position_of(select))
    from_ = select.args.get("from_")
    item = bind_from(state, from_.this if from_ else None, select.args.get("joins") or [], environment)
    scope = scope_of(item, environment)
    if select.args.get("windows"):
        select = inline_windows(select, lambda part: state.scalar(part, scope, Clause.ORDER_BY))
    where = select.args.get("where")
    conditions = conjuncts_of(state.condition(where.this, scope, Clause.WHERE)) if where else []
    conditions = push_down(conditions, item.filterable)
    items = _items(state, select.expressions, scope, Clause.SELECT)
    orders = _orders(state, select, scope, items)
    distinct_on = _distinct_on(state, select, scope, items, orders)
    having = select.args.get("having")
    having_bound = state.condition(having.this, scope, Clause.HAVING) if having else None
    body = Select((), item.tree, item.joins, where=conjunction(conditions))
    expressions = [found.bound for found in items] + sorted_values(orders) + distinct_on
    expressions += [having_bound] if having_bound is not None else []
    classes = set(map(type, own_nodes(*expressions)))
    has_aggregates = AggregateCall in classes and group_aggregates(*expressions)
    is_grouped = select.args.get("group") or having_bound is not None or scope.aggregates or has_aggregates
    if is_grouped:
        grouping = _grouping(state, select, scope, items)
        if grouping.computed:
            body = Select(first=_with_keys(state, grouping, body))
        grouper = Grouper(
            grouping, scope, [source for source in state.sources if (source.virtual or source.positions).keys() <= scope.duckdb_names]
        )
        for found in items:
            found.bound = grouper.rewrite(found.bound)
        orders = [key if _is_output(key.value, items) else key.of(grouper.rewrite(key.value)) for key in orders]
        distinct_on = [part if _is_output(part, items) else grouper.rewrite(part) for part in distinct_on]
        having_bound = having_bound and grouper.rewrite(having_bound)
        scope.aggregates = {name: grouper.rewrite_aggregate(aggregate) for name, aggregate in scope.aggregates.items()}
        body = replace(body, group=tuple(grouping.elements), having=having_bound)
    body = _with_outputs(state, body, select, items, orders, distinct_on)
    has_sets = Call in classes and has_set_calls([*body.values, *sorted_values(orders), *distinct_on])
    if scope.aggregates or (is_grouped and (has_sets or _has_reduction(body) or _may_pass_spellings(body))):
        body = lift_above_groups(body, scope, state.duckdb_name, state.query_name())
    if has_sets:
        for lock in select.args.get("locks") or ():
            raise FeatureNotSupportedError(f"{lock_words(lock)} is not allowed with set-returning functions in the target list")
        body = with_expansions(state, body)
    body = with_limits(state, body, select, environment)
    if select.args.get("locks"):
        body = bind_locks(state, select, body, scope)
    passes = not (has_sets or is_grouped or body.is_distinct or body.counts or (AggregateCall in classes and window_calls(*body.results)))
    filterable = [_pushdown_source(source, items) for source in item.filterable] if passes else []
    return BoundQuery(tree=body, columns=tuple(found.column for found in items), filterable=tuple(filterable))


def _has_reduction(body: Select) -> bool:
    """Tell whether a grouped query has a user's aggregate.  It runs above the grouping, so DuckDB can still group."""
    return any(map(reduction_of, own_nodes(*body.results)))


def _may_pass_spellings(body: Select) -> bool:
    """Tell whether a sub-query uses a key of GROUP BY for which DuckDB needs a further column (`dsdb.sql.duckdb.rewrites`)."""
    names = column_names([key for key in group_keys(body.group) if has_unseen_spellings(key.type)])
    return bool(names) and not names.isdisjoint(column_names(node for node in own_nodes(*body.results) if isinstance(node, SubQuery)))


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
    item = next((item for item in alike if is_same(item.bound, node)), None)
    return _output(item) if item is not None else node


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
        nodes.append(_output(item) if item is not None else _matched(state.scalar(raw, scope, Clause.SELECT), items))
    for element in [each for each in (select.args["order"].expressions if orders else ()) if each.args.get("using")]:
        asked = [_using_key(element, node, items) if node.type.is_text else node for node in nodes]
        nodes = [key if _is_among(key, sorted_values(orders)) else node for key, node in zip(asked, nodes)]
    for index, order in enumerate(orders):
        before = sorted_values(orders[:index])
        if not _is_among(order.value, nodes) and not all(_is_among(node, before) for node in nodes):
            raise InvalidColumnReferenceError("SELECT DISTINCT ON expressions must match initial ORDER BY expressions")
    return nodes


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
        item = _output_at_position(raw, items, Clause.GROUP_BY)
        if item is None and isinstance(raw, exp.Column) and len(raw.parts) == 1 and not scope.has(raw.name):
            item = _named_output(raw, items, Clause.GROUP_BY)
        if item is None and find(raw, exp.Query):
            # Each binding of a sub-query gives it other DuckDB names, so only the unbound expressions can be equal.
            item = next((each for each in items if each.raw is not None and each.raw.unalias().unnest() == raw.unnest()), None)
        if item is not None and group_aggregates(item.bound):
            state.scalar(item.raw.this if isinstance(item.raw, exp.Alias) else item.raw or raw, scope, Clause.GROUP_BY)
        bound = item.bound if item is not None else state.scalar(raw, scope, Clause.GROUP_BY)
        key = grouping.key_of(require_equality(bound)) or _add_key(state, grouping, bound)
        item = item or next((each for each in items if is_same(each.bound, bound)), None)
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


def _with_outputs(
    state: QueryState,
    body: Select,
    select: exp.Select,
    items: Sequence[_Item],
    orders: Sequence[SortKey],
    distinct_on: Sequence[Scalar],
) -> Select:
    distinct = select.args.get("distinct")
    if database_order() is not None:
        distinct_on = [_sort_key(key, items) for key in distinct_on]
        orders = [order.of(_sort_key(order.value, items)) for order in orders]
    # PostgreSQL always sorts for DISTINCT ON, and applications count on that order.
    is_implied = bool(distinct_on) and not orders and not has_set_calls([*distinct_on, *(item.bound for item in items)])
    implied = [ordered(None, require_equality(key)) for key in distinct_on] if is_implied else []
    for item in items if distinct is not None and not distinct_on else ():
        require_equality(item.bound)
    if distinct is not None and not distinct_on and not all(item.column.type.has_plain_equality for item in items):
        # Equal DECIMALs can have different digits (1.5 and 1.50).  DISTINCT ON keeps the digits of one of them.
        distinct_on = [_output(item) if has_volatile(item.bound) else item.bound for item in items]
    if distinct is not None and not items:
        raise SqlSyntaxError("SELECT DISTINCT must have at least one column", position=position_of(select))
    outputs = tuple([Output(item.column.duckdb_name, item.bound) for item in items]) or filler(state.duckdb_name())
    # A constant does not affect the order, and DuckDB would take a number for a column's position.
    kept = tuple([order for order in orders or implied if not is_constant(order.value)])
    return replace(body, outputs=outputs, is_distinct=distinct is not None, distinct_on=tuple(distinct_on), order=kept)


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
