"""The rules that bring conditions to the tables that they filter."""

from __future__ import annotations  # each plan makes closures, which would evaluate and keep theirs

from collections.abc import Callable, Mapping, Sequence, Set
from functools import partial

from dsdb.sql.bind.queries.from_clause import push_down
from dsdb.sql.bind.queries.scope import BaseSource
from dsdb.sql.bind.queries.security_barriers import is_barrier
from dsdb.sql.bind.stored.reading import own_columns, stored_tree
from dsdb.sql.catalog.stored.texts import Use
from dsdb.sql.ir.evaluate import compile_scalar
from dsdb.sql.ir.implication import rejects_null
from dsdb.sql.ir.properties import (
    fails_alike,
    group_aggregates,
    has_effects,
    has_total,
    has_unseen_spellings,
    has_volatile,
    is_grouped,
    is_harmless,
    is_same,
    needs_guard,
    window_calls,
)
from dsdb.sql.ir.relational import (
    Compound,
    CteReference,
    Derived,
    Item,
    Join,
    JoinSide,
    Quantified,
    Query,
    Relational,
    Select,
    SetOperator,
    SubQuery,
    TableInput,
    replace,
)
from dsdb.sql.ir.rewriting import (
    column_names,
    columns_in,
    has_query,
    relations_in,
    rewritten,
    with_columns,
    with_names,
    with_own_scalars,
    written_order,
)
from dsdb.sql.ir.scalars import (
    AggregateCall,
    ColumnRef,
    Comparator,
    Comparison,
    Constant,
    Not,
    Or,
    Parameter,
    Scalar,
    column,
    column_for,
    column_of,
    comparison,
    conjunction,
    conjuncts_of,
    connected,
    constant,
    negated,
    null_test,
)
from dsdb.sql.ir.sharing import stays_small
from dsdb.sql.plan.rewrites.conditions import weakened
from dsdb.sql.plan.rewrites.context import Context, changed, group_columns, have_one_equality, preserved_items
from dsdb.sql.types.sql_type import BOOL

_SIDES = {(side.extends_left, side.extends_right): side for side in JoinSide}


def make_joins_inner(node: Relational, context: Context) -> Relational:
    """Drop the extension by NULLs from an outer join if a later condition rejects those rows.  Either side may then drive the join.

    FROM a LEFT JOIN b ON … WHERE b.x = 1     ─▶   FROM a JOIN b ON … WHERE b.x = 1
    """
    if not isinstance(node, Select) or all(join.side is JoinSide.INNER for join in node.joins):
        return node
    later, joins = conjuncts_of(node.where), list(node.joins)
    for at, (item, side, on) in reversed(list(enumerate(node.joins))):
        before = {name for each in node.items[: at + 1] for name in each.columns}
        extends_left = side.extends_left and not any(rejects_nulls(each, before) for each in later)
        extends_right = side.extends_right and not any(rejects_nulls(each, set(item.columns)) for each in later)
        joins[at] = joins[at]._replace(side=_SIDES[extends_left, extends_right])
        later += conjuncts_of(on) if joins[at].side is JoinSide.INNER else []
    return node if all(new.side is old.side for new, old in zip(joins, node.joins)) else replace(node, joins=tuple(joins))


def rejects_nulls(condition: Scalar, names: Set[str]) -> bool:
    """Tell whether a condition is never true for a row in which all of some columns are NULL."""
    return rejects_null(condition, lambda node: column_of(node) in names)


def imply_before_laterals(node: Relational, context: Context) -> Relational:
    """Test a condition on a column of a LATERAL also for the outer column that it equals.  The LATERAL then runs for fewer rows.

    FROM a, LATERAL (SELECT k, count(*) FROM b WHERE k = a.id GROUP BY k) s WHERE s.k < 9     ─▶   … AND a.id < 9

    An IN with a sub-query moves to the outer column, because a copy would run the sub-query twice.
    """
    if not isinstance(node, Select) or not node.joins or any(join.side.extends_left for join in node.joins):
        return node
    equal, conditions, before = dict[str, ColumnRef](), list[Scalar](), set(node.items[0].columns)
    for item, side, _ in node.joins:
        if side is JoinSide.INNER and isinstance(item, Derived) and isinstance(item.query, Select):
            inner = _conditions_for_any_row(item.query, context)
            equal |= _equal_outer_columns(item.query, inner, before)
            conditions += inner
        before.update(item.columns)
    if not equal or context.reaches_effects(node):
        return node
    implied = _for_equal_columns([*conditions, *_certain_conditions(node, context)], equal)
    where = changed(node.where, lambda parts: [_with_equal_subject(each, equal, before) for each in parts])
    return replace(node, where=conjunction([*conjuncts_of(where), *implied])) if implied or where is not node.where else node


def _conditions_for_any_row(select: Select, context: Context) -> list[Scalar]:
    """Return conditions that a row of FROM must satisfy before a SELECT gives any row."""
    return [] if has_total(select) or any(join.side.extends_left for join in select.joins) else _certain_conditions(select, context)


def _equal_outer_columns(lateral: Select, conditions: Sequence[Scalar], outer: Set[str]) -> dict[str, ColumnRef]:
    """Return the outer column that some conditions make equal to a column of a LATERAL's FROM, or to one of its outputs."""
    own = set(lateral.item_columns)
    found = {
        side.name: column(other.name, other.type, nullable=True)
        for each in conditions
        for side, other in _equated(each)
        if side.name in own and isinstance(other, ColumnRef) and other.name in outer
        if side.type == other.type and side.type.has_plain_equality
    }
    return found | {name: found[value.name] for name, value in lateral.outputs if isinstance(value, ColumnRef) and value.name in found}


def _for_equal_columns(conditions: Sequence[Scalar], equal: Mapping[str, ColumnRef]) -> list[Scalar]:
    """Return the conditions on one of some columns that cannot fail, each for the column that equals it."""
    usable = [each for each in conditions if len(names := column_names([each])) == 1 and names <= equal.keys() and is_harmless(each)]
    return [with_columns(each, equal).with_type(BOOL) for each in usable]


def _with_equal_subject(condition: Scalar, equal: Mapping[str, ColumnRef], own: Set[str]) -> Scalar:
    """Replace the left side of an IN by the column that equals it, unless the sub-query names one of some columns."""
    if not isinstance(condition, Quantified) or not condition.is_in or not own.isdisjoint(column_names([condition.rows])):
        return condition
    other = equal.get(column_of(condition.operands[0]) or "")
    return condition if other is None else condition.with_operands([other, condition.rows])


def imply_equalities(node: Relational, context: Context) -> Relational:
    """Give a column's value to the columns that a join makes equal to it.  Each table then has its own spans.

    FROM a JOIN b ON b.tenant = a.tenant AND … WHERE a.tenant = $1     ─▶   FROM a JOIN b ON b.tenant = $1 AND … WHERE a.tenant = $1
    FROM a JOIN b ON b.a_id = a.id WHERE a.id = 1 AND b.a_id = 2       ─▶   FROM a JOIN b ON false WHERE …
    """
    if not isinstance(node, Select) or not node.joins or any(join.side.extends_left for join in node.joins):
        return node
    # A sub-query without a LIMIT may become a join, which its outer columns in ON would prevent.
    own, select, values = set(node.item_columns), node, _pinned_values(node, context, by_outer_rows=node.limit is not None)

    def replaced(conditions: list[Scalar], names: Set[str], learnt: dict[str, Scalar]) -> list[Scalar]:
        for at, condition in enumerate(conditions):
            for known, other in _equated(condition):
                if not isinstance(other, ColumnRef) or other.name not in names or known.name not in values:
                    continue
                if other.name in values:
                    if _are_different([known, other, values[known.name], values[other.name]], context):
                        conditions[at] = constant(False, BOOL)
                elif have_one_equality(known.type, other.type):
                    # The column may wrongly claim NOT NULL above an outer join.
                    conditions[at] = comparison(Comparator.EQ, other, values[known.name]).with_type(BOOL, nullable=True)
                    learnt[other.name] = values[known.name]
        return conditions

    count = 0
    while count < len(values):
        count, joins = len(values), list[Join]()
        for item, side, on in select.joins:
            # A condition of an outer join does not hold for all its rows.
            names, learnt = (own, values) if side is JoinSide.INNER else (set(item.columns), {})
            joins.append(Join(item, side, changed(on, partial(replaced, names=names, learnt=learnt))))
        select = replace(select, joins=tuple(joins), where=changed(select.where, partial(replaced, names=own, learnt=values)))
    return select


def _are_different(equal: Sequence[Scalar], context: Context) -> bool:
    """Tell whether two joined columns have different values in this run, and assume the same of later runs.

    equal: the two columns, and then their values.
    """
    test = comparison(Comparator.EQ, *equal[-2:]).with_type(BOOL, nullable=True)
    if is_same(*test.operands) or not all(have_one_equality(each.type, equal[0].type) for each in equal) or not context.knows(test):
        return False
    are_equal = compile_scalar(test, {})
    return context.assumptions.observe(lambda parameters: are_equal((), parameters) is False) is True


def _certain_conditions(select: Select, context: Context) -> list[Scalar]:
    """Return conditions that hold for all rows of a SELECT without right and full joins."""
    joins = [join for join in select.joins if join.side is JoinSide.INNER]
    certain = [*conjuncts_of(select.where), *[each for join in joins for each in conjuncts_of(join.on)]]
    certain += [each for item in preserved_items(select) if isinstance(item, TableInput) for each in context.sources[item.name].filters]
    return certain


def _pinned_values(select: Select, context: Context, *, by_outer_rows: bool = False) -> dict[str, Scalar]:
    """Return the values that some columns have in all rows of a SELECT without right and full joins.

    by_outer_rows: a column of an outer query counts as a value.
    """
    own, pairs = set(select.item_columns), [pair for each in _certain_conditions(select, context) for pair in _equated(each)]
    values: dict[str, Scalar] = {side.name: other for side, other in pairs if side.name in own and isinstance(other, Constant | Parameter)}
    for side, other in pairs if by_outer_rows else ():
        if side.name in own and isinstance(other, ColumnRef) and other.name not in own:
            values.setdefault(side.name, other)
    return values


def drop_pinned_keys(node: Relational, context: Context) -> Relational:
    """Remove the keys of ORDER BY and PARTITION BY that have one value in all rows.  An index of the next key may then give the order.

    FROM a JOIN b ON … WHERE a.id = $1 ORDER BY a.id, b.id                  ─▶   … ORDER BY b.id
    SELECT rank() OVER (PARTITION BY k ORDER BY id) … WHERE k = 1 LIMIT 5   ─▶   … OVER (ORDER BY id) …
    """
    if not isinstance(node, Select) or node.distinct_on or node.group or any(join.side.extends_left for join in node.joins):
        return node
    # Without a LIMIT, the conditions of a join may still pass the window through its PARTITION BY.
    has_windows = node.limit is not None and bool(window_calls(*node.results))
    if len(node.order) < 2 and not has_windows:
        return node
    values = _pinned_values(node, context, by_outer_rows=True)

    def is_pinned(key: Scalar) -> bool:
        return isinstance(key, ColumnRef) and key.name in values and have_one_equality(key.type, values[key.name].type)

    kept = tuple([each for each, written in zip(node.order, written_order(node)) if not is_pinned(written.value)])
    select = replace(node, order=kept) if len(kept) < len(node.order) and (kept or has_windows) else node
    return _without_partition_keys(select, is_pinned) if has_windows else select


def _without_partition_keys(select: Select, is_dropped: Callable[[Scalar], bool]) -> Select:
    """Remove some keys from each PARTITION BY of a SELECT, but not from those of its sub-queries."""

    def shortened(part: Scalar) -> Scalar | None:
        if not isinstance(part, AggregateCall) or part.over is None or not any(map(is_dropped, part.over.partition)):
            return part if isinstance(part, SubQuery) else None
        return part.with_over(part.over._replace(partition=tuple([key for key in part.over.partition if not is_dropped(key)])))

    return with_own_scalars(select, lambda value: rewritten(value, shortened))


def imply_in_sub_queries(node: Relational, context: Context) -> Relational:
    """Give a column's value to the sub-queries of EXISTS and IN that compare their rows with it.  Their tables then have own spans.

    WHERE a.tenant = $1 AND EXISTS (SELECT FROM b WHERE b.tenant = a.tenant AND …)     ─▶   … WHERE b.tenant = $1 AND …
    WHERE a.tenant = $1 AND a.tenant IN (SELECT tenant FROM b)                         ─▶   … (SELECT tenant FROM b WHERE tenant = $1)
    """
    if not isinstance(node, Select) or not has_query(node.where) or any(join.side.extends_left for join in node.joins):
        return node
    if not (values := _pinned_values(node, context)):
        return node
    # For one row, a correlated lookup costs the same, and can travel in the request for that row.
    tables = [context.sources[item.name] for item in node.items if isinstance(item, TableInput)]
    passed = {} if len(node.items) == 1 and any(_is_one_row(table, values.keys()) for table in tables) else values
    where = changed(node.where, lambda conditions: [_implied_in_sub_query(each, values, passed, context) for each in conditions])
    return node if where is node.where else replace(node, where=where)


def _implied_in_sub_query(condition: Scalar, values: Mapping[str, Scalar], passed: Mapping[str, Scalar], context: Context) -> Scalar:
    """Give values to the sub-query of one conjunct.  values: for the left side of IN.  passed: for the sub-query's own WHERE."""
    tested = condition.operands[0] if isinstance(condition, Not) else condition
    rows = condition.rows if isinstance(condition, Quantified) and condition.is_in else tested
    if not isinstance(rows, SubQuery) or context.must_run_once(query := rows.query):
        return condition
    if isinstance(query, Select):
        where = changed(query.where, lambda conditions: [_with_value(each, passed) for each in conditions])
        query = query if where is query.where else replace(query, where=where)
    if rows is not tested and (value := values.get(column_of(condition.operands[0]) or "")) is not None:
        own = column(query.columns[0], rows.type, nullable=True)
        if have_one_equality(condition.operands[0].type, own.type):
            query = _with_condition(query, comparison(Comparator.EQ, own, value).with_type(BOOL, nullable=True)) or query
    return rewritten(condition, lambda part: rows.with_query(query) if part is rows else None)


def _is_one_row(table: BaseSource, pinned: Set[str]) -> bool:
    ids = {table.table.columns[at].column_id for name, at in table.positions.items() if name in pinned}
    return not table.is_stored or ids.issuperset([part.column_id for part in table.table.primary.columns])


def _with_value(condition: Scalar, values: Mapping[str, Scalar]) -> Scalar:
    """Replace a column that has a known value, if a condition equates it with another column."""
    for known, other in _equated(condition):
        if known.name in values and isinstance(other, ColumnRef) and have_one_equality(known.type, other.type):
            return comparison(Comparator.EQ, other, values[known.name]).with_type(BOOL, nullable=True)
    return condition


def _equated(condition: Scalar) -> list[tuple[ColumnRef, Scalar]]:
    """Return each column that is a side of an equality, with the other side."""
    sides = condition.operands if isinstance(condition, Comparison) and condition.operator is Comparator.EQ else ()
    return [(side, other) for side, other in zip(sides, sides[::-1]) if isinstance(side, ColumnRef)]


def push_filters(node: Relational, context: Context) -> Relational:
    """Move each condition on one item into it: to a table, or through views, unions, groups and windows.  It can narrow spans there.

    FROM (SELECT a, count(*) FROM t GROUP BY a) v WHERE v.a = 1     ─▶   FROM (SELECT a, count(*) FROM t WHERE a = 1 GROUP BY a) v

    An OR that must stay above the groups or windows sends down what its branches say about their keys.
    """
    if not isinstance(node, Select) or node.first is None or not (node.where or node.having or node.joins):
        return node
    select, items = _with_having_pushed(node), node.items
    preserved = list(map(items.index, preserved_items(node)))

    def kept(conditions: list[Scalar], places: Sequence[int]) -> list[Scalar]:
        left = []
        for condition in conditions:
            names = column_names([condition])
            at = next((at for at in places if names and names.issubset(items[at].columns)), None)
            if at is None:
                left.append(condition)
            elif (item := _filtered(items[at], condition, context)) is None:
                left.append(condition)
                items[at] = _partly_filtered(items[at], condition)
            else:
                items[at] = item
        return left

    joins = []
    for at, join in enumerate(select.joins, 1):
        places = [at] if join.side is JoinSide.LEFT else [each for each in preserved if each <= at] if join.side is JoinSide.INNER else []
        joins.append(join._replace(on=changed(join.on, partial(kept, places=places))))
    where = changed(select.where, partial(kept, places=preserved))
    if where is select.where and items == select.items and all(new.on is old.on for new, old in zip(joins, select.joins)):
        return select
    return replace(select, joins=tuple(joins), where=where).with_items(items)


def filter_common_tables(node: Relational, context: Context) -> Relational:
    """Let a query of WITH drop the rows that none of its uses wants.  The uses keep their conditions.

    WITH w AS (SELECT year, … GROUP BY year) … FROM w a, w b WHERE a.year = 2001 AND b.year = 2002
        ─▶   WITH w AS (SELECT year, … WHERE year = 2001 OR year = 2002 GROUP BY year) …
    """
    if not isinstance(node, Query) or not node.ctes:
        return node
    ctes, uses = list(node.ctes), _conditions_of_uses(node)
    for at, cte in enumerate(ctes):
        if cte.recursion or cte.is_materialized or len(cte.columns) != len(cte.query.columns) or context.must_run_once(cte):
            continue
        for place, name in enumerate(cte.query.columns):
            wanted = [_of_column(own, use.columns[place], name) for use, own in uses if use.target == cte.name]
            if wanted and None not in wanted:
                query = _with_condition(ctes[at].query, connected(Or, list(dict.fromkeys(filter(None, wanted)))))
                ctes[at] = ctes[at] if query is None else replace(ctes[at], query=query)
    return node if all(new is old for new, old in zip(ctes, node.ctes)) else replace(node, ctes=tuple(ctes))


def _conditions_of_uses(query: Query) -> list[tuple[CteReference, list[Scalar]]]:
    """Return each use of a query of WITH, with conditions that hold for all its rows that matter."""
    found: list[tuple[CteReference, list[Scalar]]] = []
    for node in relations_in(query):
        for use in [each for each in node.inputs() if isinstance(each, CteReference)]:
            is_filtered = isinstance(node, Select) and use in preserved_items(node)
            found.append((use, conjuncts_of(node.where) if isinstance(node, Select) and is_filtered else []))
    return found


def _of_column(conditions: Sequence[Scalar], name: str, new_name: str) -> Scalar | None:
    """Return the conditions on one column alone that cannot fail for some rows only, for another column."""
    return conjunction([with_names(each, {name: new_name}) for each in conditions if column_names([each]) == {name} and fails_alike(each)])


def _with_having_pushed(select: Select) -> Select:
    if select.having is None or not (keys := group_columns(select)):
        return select

    def is_early(condition: Scalar) -> bool:
        return _may_move(condition) and not group_aggregates(condition) and column_names([condition]) <= keys

    parts = conjuncts_of(select.having)
    early = list(filter(None, [each if is_early(each) else weakened(each, is_early) for each in parts]))
    if not early:
        return select
    late = [each for each in parts if not is_early(each)]
    return replace(select, where=conjunction([*conjuncts_of(select.where), *early]), having=conjunction(late))


def _may_move(node: Scalar) -> bool:
    return not has_query(node) and not has_volatile(node) and not has_effects(node)


def _filtered(item: Item, condition: Scalar, context: Context) -> Item | None:
    """Return an item that gives only the rows which satisfy a condition; None if the condition must stay above it."""
    if not _may_move(condition):
        return None
    if (source := context.filterable(item)) is not None:
        return None if push_down([condition], [source]) else item
    query = _with_condition(item.query, condition) if isinstance(item, Derived) else None
    return None if query is None or not isinstance(item, Derived) else replace(item, query=query)


def _partly_filtered(item: Item, condition: Scalar) -> Item:
    """Return an item without some of the rows that fail an OR."""
    if not isinstance(item, Derived):
        return item
    part = weakened(condition, lambda each: _may_move(each) and _with_condition(item.query, each) is not None)
    query = None if part is None else _with_condition(item.query, part)
    return item if query is None else replace(item, query=query)


def _with_condition(query: Query, condition: Scalar) -> Query | None:
    if isinstance(query, Compound):
        if not may_filter_sides(query, condition):
            return None
        names = dict(zip(query.columns, query.right.columns))
        theirs = with_columns(condition, {name: column_for(names[name], node) for name, node in columns_in([condition]).items()})
        left, right = _with_condition(query.left, condition), _with_condition(query.right, theirs)
        return None if left is None or right is None else replace(query, left=left, right=right)
    below = condition_below(query, condition)
    return None if below is None else replace(query, where=conjunction([*conjuncts_of(query.where), below]))


def may_filter_sides(query: Compound, condition: Scalar) -> bool:
    """Tell whether the sides of a set operation may test a condition on its columns in its place.

    The condition must not fail for a row that EXCEPT or INTERSECT removes, nor tell equal rows apart, as '1 mon' and '30 days'.
    PostgreSQL too tests any condition below INTERSECT, so only one that is likely to fail stays above that.
    """
    if query.operator is SetOperator.UNION or is_harmless(condition):
        return True
    may_move = query.operator is SetOperator.INTERSECT and _may_move(condition) and not needs_guard(condition)
    return may_move and all(map(_has_one_spelling, columns_in([condition]).values()))


def _has_one_spelling(value: Scalar) -> bool:
    return value.type.has_plain_equality and not has_unseen_spellings(value.type)


def condition_below(select: Select, condition: Scalar) -> Scalar | None:
    """Translate a condition on the outputs of a SELECT to the rows of its FROM; None if testing it there would change the answer."""
    outputs = dict(select.outputs)
    if select.offset:
        return None
    own = set(select.columns)
    values = [outputs.get(name, node) for name, node in columns_in([condition]).items() if name in own]
    if any(group_aggregates(value) or has_query(value) or window_calls(value) or has_volatile(value) for value in values):
        return None
    if not stays_small([condition], outputs):
        return None
    below = with_columns(condition, outputs)
    if select.limit and not (is_barrier(select.limit) and is_harmless(below)):
        return None
    return below if _keeps_groups_whole(select, condition, values) else None


def _keeps_groups_whole(select: Select, condition: Scalar, values: Sequence[Scalar]) -> bool:
    """Tell whether a condition on some values keeps or drops whole groups and partitions, and all rows that DISTINCT ON takes as one."""
    if has_total(select):
        return False
    partitions = [list(node.over.partition) for node in window_calls(*select.results) if node.over]
    if select.distinct_on:
        outputs = dict(select.outputs)
        partitions.append([with_columns(key, outputs) for key in select.distinct_on])
    if not all(any(_is_key(value, key) for key in keys) for keys in partitions for value in values):
        return False
    return not (partitions or select.group) or is_harmless(condition) or all(map(_has_one_spelling, values))


def _is_key(value: Scalar, key: Scalar) -> bool:
    return value.name == column_of(key) if isinstance(value, ColumnRef) else is_same(value, key, may_miss=True)


def imply_not_null(node: Relational, context: Context) -> Relational:
    """Tell a table that a join or IN has no use for the NULLs of a column, if a partial index names that column.

    FROM a JOIN b ON b.a_id = a.id     ─▶   … AND b.a_id IS NOT NULL         for an index of b WHERE a_id IS NOT NULL
    """
    if not isinstance(node, Select) or not (node.where or node.joins):
        return node
    certain = [*conjuncts_of(node.where), *[each for _, side, on in node.joins if side is JoinSide.INNER for each in conjuncts_of(on)]]
    for item in preserved_items(node) if certain else ():
        _reject_nulls(item, certain, context)
    for item, side, on in node.joins:
        _reject_nulls(item, conjuncts_of(on) if side is JoinSide.LEFT else [], context)
    for query in [each.rows.query for each in certain if isinstance(each, Quantified) and each.is_in]:
        if isinstance(query, Select) and query.is_plain and not query.is_star and isinstance(value := query.values[0], ColumnRef):
            for item in preserved_items(query):
                _reject_nulls(item, [negated(null_test(value))], context)
    return node


def _reject_nulls(item: Item, conditions: Sequence[Scalar], context: Context) -> None:
    """Filter out the NULLs of a table that some conditions reject, in the columns that its partial indexes name."""
    if conditions and isinstance(item, Derived) and isinstance(item.query, Select):
        _reject_nulls_within(item.query, conditions, context)
    source = context.filterable(item) if conditions and context.uses_indexes else None
    if source is None or not (predicates := [index.predicate for index in source.table.indexes if index.predicate is not None]):
        return
    for name in sorted(column_names(conditions).intersection(source.positions)):
        own = source.table.columns[source.positions[name]]
        if not own.nullable or own.type.is_row or any(rejects_nulls(each, {name}) for each in source.filters):
            continue
        trees = (stored_tree(text, Use.INDEX_PREDICATE, source.table, source.names) for text in predicates)
        is_named = any(each.name == own.name for tree in trees for each in own_columns(tree))
        if is_named and any(rejects_nulls(each, {name}) for each in conditions):
            source.add_filter(negated(null_test(column(name, own.type, nullable=True))))


def _reject_nulls_within(view: Select, conditions: Sequence[Scalar], context: Context) -> None:
    """Do the same for the tables of a query in FROM that gives a row for each row of its own joins."""
    named = column_names(conditions)
    tested = [(name, value) for name, value in view.outputs if name in named and isinstance(value, ColumnRef) and not value.type.is_row]
    if tested and view.is_plain and not (is_grouped(view) or window_calls(*view.values) or context.must_run_once(view)):
        tests = [negated(null_test(value)) for name, value in tested if any(rejects_nulls(each, {name}) for each in conditions)]
        for item in preserved_items(view):
            _reject_nulls(item, tests, context)
