"""Plans FROM and WHERE for the row executor: the order of the joins, the method of each, and the place of each condition.

    FROM a JOIN b ON … LEFT JOIN c ON … WHERE a.x IN (SELECT …) AND b.y = (SELECT …)

        items: a, b, c (after those that its ON names), the distinct rows of the first sub-query, and the one row of the second

The search is greedy.  It begins with each of the cheapest items, and always adds the item that costs least: by a nested loop that passes
the join's columns into the item's plan, where they may pin a key, or by a hash join.

Invariants:
- Each condition is tested once.  A volatile one is tested last, for each joined row.
- An item with volatile calls or effects runs once, unless it refers to the items before it.
"""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import NamedTuple

from sqlglot import exp

from dsdb.sql.bind.bound import call_of, conjuncts_of, mark, type_of
from dsdb.sql.bind.relational import Block, Derived, Item, JoinSide, Output, Quantified, Select, own_nodes
from dsdb.sql.bind.rewriting import column_names, has_query, has_volatile, is_volatile
from dsdb.sql.parse.trees import copy_of
from dsdb.sql.plan.operators import Estimate, HashJoin, JoinKind, NestedLoop, Operator, Values
from dsdb.sql.plan.tree.scalars import CONDITION_SHARE, RUN_COST, filtered, plan_scalar, with_scalars
from dsdb.sql.plan.tree.scope import ALL_ROWS, EngineOnlyError, NoOrderError, Request, Scope
from dsdb.sql.types.sql_type import BOOL

STARTS_MAX = 3
"""Items that are tried as the first."""
ITEMS_PLANNED_MAX = 400
"""Plans for items that the planner makes for a statement, before it leaves the query to the engine."""
_COMPARISONS = (exp.EQ, exp.LT, exp.LTE, exp.GT, exp.GTE)
_ONE_ROW = Values(columns=(), estimate=Estimate(1.0, 0.0, is_single=True), rows=((),))


class _Condition(NamedTuple):
    """A conjunct, and the columns of the items that it names."""

    node: exp.Expr
    names: frozenset[str]


class _Item(NamedTuple):
    """An operand of the joins.

    needs: the columns of other items that it names.  on: the conditions of its outer join.  may_repeat: it may run for each outer row.
    """

    node: Item
    names: frozenset[str]
    needs: frozenset[str]
    kind: JoinKind
    on: tuple[_Condition, ...]
    may_repeat: bool


class _Joined(NamedTuple):
    """The plan of some items, with their columns.  items, conditions: the numbers of those that are left."""

    plan: Operator | None
    names: frozenset[str]
    items: tuple[int, ...]
    conditions: tuple[_Condition, ...]


def plan_from(block: Block, scope: Scope, request: Request) -> Operator:
    """Plan the rows of a SELECT's FROM that satisfy a request, which has those of WHERE.  Raises EngineOnlyError, NoOrderError."""
    operands = _operands(block)
    if not operands:
        return filtered(_ONE_ROW, request.conditions, scope)
    conditions = [*(part for _, kind, on in operands if kind is JoinKind.INNER for part in on), *request.conditions]
    names = frozenset(block.item_columns)
    joined, last = list[exp.Expr](), list[exp.Expr]()
    for condition in conditions:
        extra = _as_join(condition, names, scope)
        if extra is not None:
            operands.append((extra[0], JoinKind.INNER, []))
            condition = extra[1]
        is_last = has_volatile(condition) or any(cte.has_effects for cte in scope.ctes_in(condition))
        (last if is_last else joined).append(condition)
    if len(operands) == 1:
        return filtered(scope.plan(operands[0][0], Request(tuple(joined), request.order, request.rows, is_derived=True)), last, scope)
    return filtered(_JoinSearch(operands, joined, scope).best(request), last, scope)


def _operands(block: Block) -> list[tuple[Item, JoinKind, list[exp.Expr]]]:
    """Return the items of FROM, each with its kind of join and its ON.  All items before a right or full join become one."""
    found: list[tuple[Item, JoinKind, list[exp.Expr]]] = [(item, JoinKind.INNER, []) for item in block.items[:1]]
    for at, (item, side, on) in enumerate(block.joins):
        if side.extends_left and at:
            found = [(Derived(Select((), block.first, block.joins[:at], is_star=True), f"before_{at}"), JoinKind.INNER, [])]
        if side is JoinSide.RIGHT:
            found = [(item, JoinKind.INNER, []), (found[0][0], JoinKind.LEFT, conjuncts_of(on))]
        else:
            found.append((item, JoinKind[side.name], conjuncts_of(on)))
    return found


def _as_join(condition: exp.Expr, names: frozenset[str], scope: Scope) -> tuple[Item, exp.Expr] | None:
    """Turn the comparison of a column with an uncorrelated sub-query into an item and a join condition, so that it can pin a key."""
    among = condition.rows if isinstance(condition, Quantified) and condition.is_in else None
    other = among or (condition.expression if isinstance(condition, _COMPARISONS) else None)
    if other is None or not has_query(other) or not names.isdisjoint(scope.names_in(other)):
        return None
    if names.isdisjoint(column_names([condition.this])) or any(call_of(node) and is_volatile(node) for node in own_nodes(other)):
        return None
    value = scope.planning.new_column(type_of(other))
    if among is None:
        rows = Select((Output(value.name, copy_of(other)),))
    else:
        found = scope.planning.column(among.query.columns[0])
        scope.planning.used.add(found.name)
        keys = (found,) if type_of(value).has_spellings else ()
        rows = Select((Output(value.name, found),), Derived(among.query, f"in_{value.name}"), is_distinct=True, distinct_on=keys)
    comparison = type(condition) if among is None else exp.EQ
    return Derived(rows, f"of_{value.name}"), mark(comparison(this=copy_of(condition.this), expression=value), BOOL)


class _JoinSearch:
    """The search for the cheapest order of several items."""

    def __init__(self, operands: Sequence[tuple[Item, JoinKind, list[exp.Expr]]], conditions: Sequence[exp.Expr], scope: Scope) -> None:
        self._scope = scope
        own = [frozenset(node.columns) for node, _, _ in operands]
        self._names = frozenset[str]().union(*own)
        self._conditions = tuple(map(self._condition, conditions))
        self._items = [self._item(node, names, kind, on) for (node, kind, on), names in zip(operands, own)]
        self._plans: dict[tuple[object, ...], Operator] = {}
        """Cache of the plans of items."""
        self._wanted = ALL_ROWS
        """The rows that are probably read.  For a few, a nested loop beats a hash join, which reads all of its inner plan."""

    def _condition(self, node: exp.Expr) -> _Condition:
        return _Condition(node, self._names & self._scope.names_in(node))

    def _item(self, node: Item, names: frozenset[str], kind: JoinKind, on: Sequence[exp.Expr]) -> _Item:
        if kind is JoinKind.LEFT and any(_rejects_nulls(condition.node, names) for condition in self._conditions):
            self._conditions += tuple(map(self._condition, on))
            kind = JoinKind.INNER
        # The ON of an inner join is among the conditions, and does not constrain the order.
        on = () if kind is JoinKind.INNER else on
        needs = (self._names - names) & self._scope.names_in(node)
        may_repeat = kind is not JoinKind.FULL and not has_volatile(node)
        return _Item(node, names, needs, kind, tuple(map(self._condition, on)), may_repeat)

    def best(self, request: Request) -> Operator:
        """Return the cheapest plan that the search finds.  Raises EngineOnlyError, NoOrderError."""
        self._wanted = request.rows
        nothing = _Joined(None, frozenset(), tuple(range(len(self._items))), self._conditions)
        if self._items[1].kind is JoinKind.FULL:
            if request.order:
                raise NoOrderError
            # No condition may filter a side of a full join.
            first = self._added(nothing._replace(conditions=()), 0)
            starts = [self._added(first._replace(conditions=self._conditions), 1)]
        elif request.order:
            starts = [self._ordered(nothing, request.order)]
        else:
            starts = sorted([self._added(nothing, at) for at in self._ready(nothing)], key=_cost)[:STARTS_MAX]
        return min(map(self._completed, starts), key=lambda plan: plan.estimate.cost_of_first(request.rows))

    def _ordered(self, joined: _Joined, order: tuple[exp.Expr, ...]) -> _Joined:
        """Join items that give one row, until the item that has the order can follow.  The later joins keep it."""
        names = column_names(order)
        holder = next((at for at, item in enumerate(self._items) if names <= item.names and item.kind is JoinKind.INNER), None)
        while holder is not None:
            others = [self._added(joined, at) for at in self._ready(joined) if at != holder]
            single = next((each for each in others if each.plan is not None and each.plan.estimate.is_single), None)
            if single is None:
                break
            joined = single
        if holder is None or holder not in self._ready(joined):
            raise NoOrderError
        return self._added(joined, holder, order)

    def _completed(self, joined: _Joined) -> Operator:
        while joined.items:
            joined = min([self._added(joined, at) for at in self._ready(joined)], key=_cost)
        assert joined.plan is not None, "there are items"
        return joined.plan

    def _ready(self, joined: _Joined) -> list[int]:
        """Return the items that can be joined next."""

        def is_ready(item: _Item) -> bool:
            needed = item.needs.union(*(condition.names for condition in item.on)) - item.names
            return needed <= joined.names and (item.kind is JoinKind.INNER or joined.plan is not None)

        return [at for at in joined.items if is_ready(self._items[at])]

    def _added(self, joined: _Joined, at: int, order: tuple[exp.Expr, ...] = ()) -> _Joined:
        """Join an item by the cheaper method, and test the conditions that it completes."""
        item, outer = self._items[at], joined.plan
        names = joined.names | item.names
        due = [condition for condition in joined.conditions if condition.names <= names]
        on, after = (due, []) if item.kind is JoinKind.INNER else (list(item.on), due)
        if outer is None:
            plan = self._plan(at, on, order, self._scope)
        else:
            plans: list[Operator] = []
            if item.needs or item.may_repeat:
                with suppress(NoOrderError):
                    plans.append(self._nested_loop(outer, at, on, order))
            if not item.needs and not order:
                plans.append(self._hash_join(outer, at, on))
            if not plans:
                raise NoOrderError
            plan = min(plans, key=lambda each: each.estimate.cost_of_first(self._wanted))
        left = tuple([condition for condition in joined.conditions if not condition.names <= names])
        return _Joined(filtered(plan, _nodes(after), self._scope), names, tuple([each for each in joined.items if each != at]), left)

    def _plan(self, at: int, conditions: Sequence[_Condition], order: tuple[exp.Expr, ...], scope: Scope) -> Operator:
        key = (at, bool(order), scope.count, *(id(condition.node) for condition in conditions))
        if key not in self._plans:
            scope.planning.items_planned += 1
            if scope.is_trial and scope.planning.items_planned > ITEMS_PLANNED_MAX:
                raise EngineOnlyError("a join of so many tables")
            self._plans[key] = scope.plan(self._items[at].node, Request(_nodes(conditions), order, is_derived=True))
        return self._plans[key]

    def _nested_loop(self, outer: Operator, at: int, on: Sequence[_Condition], order: tuple[exp.Expr, ...]) -> Operator:
        item = self._items[at]
        scope, arguments = self._scope.with_arguments(item.needs.union(*(condition.names for condition in on)) - item.names)
        inner = self._plan(at, on, order, scope)
        ours, theirs = outer.estimate, inner.estimate
        cost = ours.cost + ours.rows * (RUN_COST + theirs.cost)
        startup = ours.cost + theirs.startup if ours.is_single else ours.startup
        return NestedLoop(
            columns=outer.columns + inner.columns,
            estimate=Estimate(ours.rows * theirs.rows, cost, startup, ours.is_single and theirs.is_single),
            source=outer,
            inner=inner,
            arguments=arguments,
            kind=item.kind,
            has_effects=scope.has_effects(item.node) or any(map(scope.has_effects, _nodes(on))),
        )

    def _hash_join(self, outer: Operator, at: int, on: Sequence[_Condition]) -> Operator:
        item, scope = self._items[at], self._scope
        own = [each for each in on if each.names <= item.names and item.kind is not JoinKind.FULL]
        inner = self._plan(at, own, (), scope)
        columns = outer.columns + inner.columns
        keys, conditions = [], []
        for condition in [each for each in on if not any(each is other for other in own)]:
            sides = self._sides(condition.node, item)
            if sides is None:
                conditions.append(plan_scalar(condition.node, columns, scope))
            else:
                keys.append((plan_scalar(sides[0], outer.columns, scope), plan_scalar(sides[1], inner.columns, scope)))
        ours, theirs = outer.estimate, inner.estimate
        pairs = max(ours.rows, theirs.rows) if keys and not ours.is_single else ours.rows * theirs.rows
        is_single = ours.is_single and theirs.is_single and item.kind is not JoinKind.FULL
        estimate = Estimate(pairs, ours.cost + theirs.cost + theirs.rows + pairs, ours.startup + theirs.cost, is_single)
        return HashJoin(
            columns=columns,
            estimate=with_scalars(estimate, conditions, CONDITION_SHARE if conditions else 1.0),
            source=outer,
            inner=inner,
            keys=tuple(keys),
            conditions=tuple(conditions),
            kind=item.kind,
        )

    def _sides(self, condition: exp.Expr, item: _Item) -> tuple[exp.Expr, exp.Expr] | None:
        """Return the operands of an equality between earlier items and an item, in this order."""
        if not isinstance(condition, exp.EQ) or has_query(condition) or has_volatile(condition):
            return None
        for outer, inner in ((condition.this, condition.expression), (condition.expression, condition.this)):
            if item.names.isdisjoint(column_names([outer])) and self._names & column_names([inner]) <= item.names:
                return outer, inner
        return None


def _cost(joined: _Joined) -> float:
    """Rank a step of the search.  Its rows count too, because each later join works for each of them."""
    assert joined.plan is not None, "a step has joined an item"
    return joined.plan.estimate.cost + joined.plan.estimate.rows * RUN_COST


def _nodes(conditions: Iterable[_Condition]) -> tuple[exp.Expr, ...]:
    return tuple([condition.node for condition in conditions])


def _rejects_nulls(condition: exp.Expr, names: frozenset[str]) -> bool:
    """Tell whether a condition is never true for a row in which some columns are NULL, which makes their outer join an inner one."""
    if not isinstance(condition, _COMPARISONS):
        return False
    return any(isinstance(side, exp.Column) and side.name in names for side in (condition.this, condition.expression))
