"""Plans FROM and WHERE for the row executor: the order of the joins, the method of each, and the place of each condition.

    FROM a JOIN b ON … LEFT JOIN c ON … WHERE a.x IN (SELECT …) AND b.y = (SELECT …)

        items: a, b, c (after those that its ON names), the distinct rows of the first sub-query, and the one row of the second

Tables of which the conditions pin one row come first.  Then the search adds one item after another: by a nested loop that passes the
join's columns into the item's plan, where they may pin a key; by a hash join; or by a merge join.  It keeps the cheapest plan for each set
of items [Selinger et al., 1979], and of many sets only the cheapest ones.  If only the first rows are wanted, it searches again for the
plan that gives those soonest.  If that is costly too, it tries to take the order from other items, whose columns the joins make equal.

Invariants:
- Each condition is tested once, unless others imply it (`implied_joins`).  A volatile one is tested last, for each joined row.
- An item with volatile calls or effects runs once, unless it refers to the items before it.
"""

import math
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from typing import Any, NamedTuple

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.queries.security_barriers import is_barrier
from dsdb.sql.bind.scalars.system_columns import with_key_conditions
from dsdb.sql.functions.casts import comparison_key
from dsdb.sql.ir.properties import has_volatile
from dsdb.sql.ir.relational import Block, Derived, Item, JoinSide, Select, TableInput
from dsdb.sql.ir.rewriting import column_names, has_query
from dsdb.sql.ir.scalars import (
    ColumnRef,
    Comparator,
    Constant,
    Parameter,
    Scalar,
    SortKey,
    column_of,
    comparator_of,
    comparison,
    conjuncts_of,
    sorted_values,
    with_sorted_values,
)
from dsdb.sql.plan.estimates.selectivity import OTHER_SHARE
from dsdb.sql.plan.operators import Arguments, Estimate, Filter, HashJoin, JoinKind, MergeJoin, NestedLoop, Operator, Scan, Values
from dsdb.sql.plan.rewrites.context import have_one_equality
from dsdb.sql.plan.rewrites.filters import rejects_nulls
from dsdb.sql.plan.tree.duckdb_parts import cheaper_executor
from dsdb.sql.plan.tree.scalars import RUN_COST, filtered, is_correlated, materialised, plan_scalar, with_scalars
from dsdb.sql.plan.tree.scans import key_columns
from dsdb.sql.plan.tree.scope import ALL_ROWS, WHOLE, DuckdbOnlyError, NoOrderError, Order, Request, Scope
from dsdb.sql.types.sql_type import BOOL

with deferrable_imports():
    from dsdb.sql.plan.tree.implied_joins import ImpliedJoins
    from dsdb.sql.plan.tree.sub_queries import as_join

SETS_MAX = 6
"""Sets of items of one size that the search extends."""
LEFT_JOINS_SEARCHED_MAX = 5
"""More left joins keep their written order among themselves.  ORMs write dozens, and most orders of them cost the same."""
MERGED_ROWS_MIN = 100
"""A merge join is not tried if fewer rows are wanted of its source."""
ITEMS_PLANNED_MAX = 400
"""Plans for items that the planner makes for a statement, before it leaves the query to DuckDB."""
EQUAL_ORDER_COST_MIN = 1_000.0
"""If the first rows in an order cost less, the search does not try to take the order from another item."""
EQUAL_ORDER_GAIN = 2.0
"""The plan with another item's order must be so many times cheaper.  That item may repeat a value of the order very often."""
LATE_BUILD_COST_MIN = 100.0
"""A hash join runs a cheaper inner plan before its source, so that one message can bring the rows of both."""
LATE_VALUE_SHARE = 0.9
"""A costly plan of one row runs in this share of the cases if it waits for a row of the source.  So it comes first only for a gain."""
UNMATCHED_SHARE_MIN = 0.1
"""An anti-join is expected to keep at least this share of its rows, because matches are seldom spread evenly."""
_ONE_ROW = Values(columns=(), estimate=Estimate(1.0, 0.0, is_single=True), rows=((),))


class _Condition(NamedTuple):
    """A conjunct, and the columns of the items that it names.  sides: caches `_sides` by the number of an item."""

    node: Scalar
    names: frozenset[str]
    has_effects: bool
    sides: dict[int, tuple[Scalar, Scalar] | None]


class _Item(NamedTuple):
    """An operand of the joins.

    needs: the columns of other items that it names.  on: its conditions, unless it is inner.  may_repeat: it may run for each outer row.
    """

    node: Item
    names: frozenset[str]
    needs: frozenset[str]
    kind: JoinKind
    on: tuple[_Condition, ...]
    may_repeat: bool
    has_effects: bool
    follows: frozenset[str]
    """The columns of other items that it or its ON names."""


class _HashConditions(NamedTuple):
    """The conditions of a hash or merge join.

    own: those that filter the item alone.  keys: the sides of equalities, the outer one first.  rest: those tested on each pair of rows.
    """

    own: Sequence[_Condition]
    keys: Sequence[tuple[Scalar, Scalar]]
    rest: Sequence[Scalar]


class _Joined(NamedTuple):
    """The plan of some items, with their columns.  items, conditions: the numbers of those that are left."""

    plan: Operator | None
    names: frozenset[str]
    items: tuple[int, ...]
    conditions: tuple[_Condition, ...]


def plan_from(block: Block, scope: Scope, request: Request) -> Operator:
    """Plan the rows of a SELECT's FROM that satisfy a request, which has those of WHERE.  Raises DuckdbOnlyError, NoOrderError."""
    return From(block, scope, request.conditions).plan(request)


class From:
    """The FROM of a SELECT with the conditions on it.  Its plans for several orders share those of the items, so only one may run."""

    def __init__(self, block: Block, scope: Scope, where: Sequence[Scalar]) -> None:
        self._scope, operands = scope, _operands(block)
        conditions = [*[part for _, kind, on in operands if kind is JoinKind.INNER for part in on], *where]
        names = frozenset(block.item_columns)
        joined: list[Scalar] = []
        self._last = [] if operands else conditions
        for condition in conditions if operands else ():
            extra = as_join(condition, names, scope)
            if extra is not None and extra.kind.only_filters:
                operands.append((extra.item, extra.kind, [each for part in extra.conditions for each in with_key_conditions(part)]))
                continue
            operands += [] if extra is None else [(extra.item, JoinKind.INNER, [])]
            for each in [condition] if extra is None else [each for part in extra.conditions for each in with_key_conditions(part)]:
                is_last = has_volatile(each) or any(cte.has_effects for cte in scope.ctes_in(each))
                (self._last if is_last else joined).append(each)
        self._joined, self._first = tuple(joined), operands[0][0] if operands else None
        self._search = _JoinSearch(operands, joined, scope) if len(operands) > 1 else None

    def plan(self, request: Request) -> Operator:
        """Plan the rows in the order of a request.  Raises DuckdbOnlyError, NoOrderError."""
        if self._search is not None:
            plan = self._search.best(request)
        else:
            plan = _ONE_ROW if self._first is None else self._scope.plan(self._first, request._replace(conditions=self._joined))
        return filtered(plan, self._last, self._scope)


def _operands(block: Block) -> list[tuple[Item, JoinKind, list[Scalar]]]:
    """Return the items of FROM, each with its kind of join and its ON.  All items before a right or full join become one."""
    found: list[tuple[Item, JoinKind, list[Scalar]]] = [(item, JoinKind.INNER, []) for item in block.items[:1]]
    for at, (item, side, on) in enumerate(block.joins):
        if side.extends_left and at:
            found = [(Derived(Select((), block.first, block.joins[:at], is_star=True), f"before_{at}"), JoinKind.INNER, [])]
        if side is JoinSide.RIGHT:
            found = [(item, JoinKind.INNER, []), (found[0][0], JoinKind.LEFT, conjuncts_of(on))]
        else:
            found.append((item, JoinKind[side.name], conjuncts_of(on)))
    return found


def nested_loop(outer: Operator, inner: Operator, arguments: Arguments, kind: JoinKind, *, has_effects: bool = False) -> NestedLoop:
    """Make the nested loop of two plans."""
    ours, theirs = outer.estimate, inner.estimate
    if kind.only_filters:
        theirs = Estimate(_kept_share(kind, theirs.rows), theirs.cost_of_first(1), theirs.startup, is_single=True)
    rows = ours.rows * (max(theirs.rows, 1.0) if kind is JoinKind.LEFT else theirs.rows)
    cost = ours.cost + max(ours.rows, 1.0) * (RUN_COST + theirs.cost)
    startup = (ours.cost if ours.is_single else ours.startup) + theirs.startup
    return NestedLoop(
        columns=outer.columns if kind.only_filters else outer.columns + inner.columns,
        estimate=Estimate(rows, cost, startup, ours.is_single and theirs.is_single),
        source=outer,
        inner=inner,
        arguments=arguments,
        kind=kind,
        has_effects=has_effects,
    )


def _kept_share(kind: JoinKind, matches: float) -> float:
    """Return the share of the rows that a semi- or anti-join keeps, if each has so many matches on average, at random."""
    unmatched = math.exp(-matches)
    return 1 - unmatched if kind is JoinKind.SEMI else max(unmatched, UNMATCHED_SHARE_MIN)


class _JoinSearch:
    """The search for the cheapest order of several items."""

    def __init__(self, operands: Sequence[tuple[Item, JoinKind, list[Scalar]]], conditions: Sequence[Scalar], scope: Scope) -> None:
        self._scope = scope
        own = [frozenset(node.columns) for node, _, _ in operands]
        self._names = frozenset[str]().union(*own)
        self._conditions = tuple(map(self._condition, conditions))
        self._items = [self._item(node, names, kind, on) for (node, kind, on), names in zip(operands, own)]
        inner = [item.node for item in self._items if item.kind is JoinKind.INNER]
        self._implied = ImpliedJoins(inner, _nodes(self._conditions), scope) if len(inner) > 2 else None
        self._conditions += () if self._implied is None else tuple(map(self._condition, self._implied.added))
        self._has_many_left = [item.kind for item in self._items].count(JoinKind.LEFT) > LEFT_JOINS_SEARCHED_MAX
        self._plans: dict[tuple[object, ...], Operator] = {}
        """Cache of the plans of items."""
        self._share = 1.0
        """Of the rows that are probably read.  For a few, a nested loop beats a hash join, which reads all of its inner plan."""
        self._order: Order = ()

    def _condition(self, node: Scalar) -> _Condition:
        return _Condition(node, self._names & column_names([node]), self._scope.has_effects(node), {})

    def _item(self, node: Item, names: frozenset[str], kind: JoinKind, on: Sequence[Scalar]) -> _Item:
        if kind is JoinKind.LEFT and any(rejects_nulls(condition.node, names) for condition in self._conditions):
            self._conditions += tuple(map(self._condition, on))
            kind = JoinKind.INNER
        # The ON of an inner join is among the conditions, and does not constrain the order.
        on = () if kind is JoinKind.INNER else on
        needs = (self._names - names) & column_names([node])
        may_repeat = kind is not JoinKind.FULL and not self._scope.has_volatile(node)
        conditions = tuple(map(self._condition, on))
        follows = needs.union(*[condition.names for condition in conditions]) - names
        return _Item(node, names, needs, kind, conditions, may_repeat, self._scope.has_effects(node), follows)

    def best(self, request: Request) -> Operator:
        """Return the cheapest plan that the search finds.  Raises DuckdbOnlyError, NoOrderError."""
        if not request.order:
            return self._searched(request)
        best, least = None, math.inf
        for order in self._equal_orders(request):
            with suppress(NoOrderError):
                plan = self._searched(request._replace(order=order))
                if (cost := plan.estimate.cost_of_first(request.rows)) * EQUAL_ORDER_GAIN < least or best is None:
                    best, least = plan, cost
            if least <= EQUAL_ORDER_COST_MIN:
                break
        if best is None:
            raise NoOrderError
        return best

    def _searched(self, request: Request) -> Operator:
        """Do the same, and take the order from the item whose columns it names."""
        self._share, self._order = 1.0, ()
        nothing = _Joined(None, frozenset(), tuple(range(len(self._items))), self._conditions)
        if self._items[1].kind is JoinKind.FULL:
            if request.order:
                raise NoOrderError
            # No condition may filter a side of a full join.
            first = self._added(nothing._replace(conditions=()), 0)
            start = self._added(first._replace(conditions=self._conditions), 1)
        else:
            start = self._ordered(nothing, request) if request.order else self._with_lookups(nothing)
        self._order = request.order
        whole = self._completed(start)
        if request.rows >= whole.estimate.rows:
            return whole
        self._share = request.rows / whole.estimate.rows
        return min(whole, self._completed(start), key=lambda plan: plan.estimate.cost_of_first(request.rows))

    def _equal_orders(self, request: Request) -> Iterator[Order]:
        """Yield a request's order for the item of its last key.  If only the first rows are wanted, yield it for the other items too."""
        last = next((item for item in self._items if column_of(request.order[-1].value) in item.names), None)
        yield (last and self._of_one_item(request.order, last.names)) or request.order
        for item in self._items if self._scope.is_trial and request.rows < ALL_ROWS else ():
            # A further search must not use up the plans that the rest of the statement needs.
            has_plans_left = self._scope.planning.items_planned < ITEMS_PLANNED_MAX // 2
            if item is not last and has_plans_left and (order := self._of_one_item(request.order, item.names)):
                yield order

    def _of_one_item(self, order: Order, names: frozenset[str]) -> Order | None:
        """Write an order with the columns of one item alone; None unless the joins make its other columns equal to these.

        FROM a JOIN b ON b.a_id = a.id ORDER BY a.id, b.id     ─▶   … ORDER BY b.a_id, b.id
        """
        if column_names(sorted_values(order)) <= names:
            return order
        sides = [each.node.operands for each in self._conditions if comparator_of(each.node) is Comparator.EQ]
        equal = {
            other.name: own
            for pair in sides
            for own, other in (pair, pair[::-1])
            if isinstance(other, ColumnRef) and other.name not in names
            if column_of(own) in names and have_one_equality(own.type, other.type)
        }
        found = with_sorted_values(order, lambda value: equal.get(column_of(value) or "", value))
        return found if column_names(sorted_values(found)) <= names else None

    def _with_lookups(self, joined: _Joined, but: int | None = None) -> _Joined:
        """Join the tables of which the conditions pin one row, each after those that give its key.  No other order is much cheaper."""
        if not all(item.may_repeat for item in self._items):
            # Such an item stops at a LIMIT only if it comes first.  Elsewhere it would lock all its rows, or call nextval() for them.
            return joined
        while (at := next((at for at in self._ready(joined) if at != but and self._is_pinned(joined, at)), None)) is not None:
            new = self._added(joined, at)
            if new.plan is None or not new.plan.estimate.is_single:
                break
            joined = new
        return joined

    def _is_pinned(self, joined: _Joined, at: int) -> bool:
        """Tell whether each column of a table's primary key equals a value that is known after some joins."""
        item = self._items[at]
        source = self._scope.planning.sources[item.node.name] if isinstance(item.node, TableInput) else None
        if source is None or source.tree is not None or not source.is_stored:
            return False
        names = joined.names | item.names
        conditions = [each.node for each in (joined.conditions if item.kind is JoinKind.INNER else item.on) if each.names <= names]
        sides = [each.operands for each in (*source.filters, *conditions) if comparator_of(each) is Comparator.EQ]
        pinned = {column_of(side) for pair in sides for side, other in (pair, pair[::-1]) if _is_outside(other, item.names)}
        return pinned.issuperset(key_columns(source))

    def _ordered(self, joined: _Joined, request: Request) -> _Joined:
        """Join items that give one row, until the item that has the order can follow.  The later joins keep it."""
        names = column_names(sorted_values(request.order))
        holder = next((at for at, item in enumerate(self._items) if names <= item.names and item.kind is JoinKind.INNER), None)
        while holder is not None:
            joined = self._with_lookups(joined, but=holder)
            others = [self._added(joined, at) for at in self._ready(joined) if at != holder]
            single = next((each for each in others if each.plan is not None and each.plan.estimate.is_single), None)
            if single is None:
                break
            joined = single
        if holder is None or holder not in self._ready(joined):
            raise NoOrderError
        return self._added(joined, holder, request._replace(conditions=(), columns=None))

    def _completed(self, start: _Joined) -> Operator:
        level = [start]
        while level[0].items:
            best: dict[tuple[int, ...], _Joined] = {}
            for new in [self._added(joined, at) for joined in level for at in self._next(joined)]:
                best[new.items] = min(best[new.items], new, key=self._rank) if new.items in best else new
            level = sorted(best.values(), key=self._rank)[:SETS_MAX]
        assert level[0].plan is not None, "there are items"
        return level[0].plan

    def _cost(self, plan: Operator) -> float:
        return plan.estimate.startup + (plan.estimate.cost - plan.estimate.startup) * self._share

    def _rank(self, joined: _Joined) -> float:
        """Rank a step of the search.  Its rows count too, because each later join works for each of them."""
        assert joined.plan is not None, "a step has joined an item"
        return self._cost(joined.plan) + (joined.plan.estimate.rows * self._share * RUN_COST if joined.items else 0.0)

    def _next(self, joined: _Joined) -> list[int]:
        """Return the items that are worth joining next: no cross join of several rows while a condition links another item."""

        def is_linked(item: _Item) -> bool:
            conditions = [each for each in (*joined.conditions, *item.on) if each.names <= joined.names | item.names]
            return bool(item.needs) or any(each.names & item.names and each.names & joined.names for each in conditions)

        ready = self._ready(joined)
        if joined.plan is not None and not joined.plan.estimate.is_single:
            ready = [at for at in ready if is_linked(self._items[at])] or ready
        if not self._has_many_left:
            return ready
        later = [at for at in ready if self._items[at].kind is JoinKind.LEFT][1:]
        return [at for at in ready if at not in later]

    def _ready(self, joined: _Joined) -> list[int]:
        """Return the items that can be joined next."""

        items = [(at, self._items[at]) for at in joined.items]
        return [at for at, item in items if item.follows <= joined.names and (item.kind is JoinKind.INNER or joined.plan is not None)]

    def _added(self, joined: _Joined, at: int, ordered: Request = WHOLE) -> _Joined:
        """Join an item by the cheapest method, and test the conditions that it completes.  ordered: the order that the item must give."""
        item, outer = self._items[at], joined.plan
        names = joined.names | item.names
        due = [condition for condition in joined.conditions if condition.names <= names]
        if self._implied is not None and self._implied.added and len(due) > 1:
            due = [each for each, is_redundant in zip(due, self._implied.redundant(_nodes(due), joined.names)) if not is_redundant]
        on, after = (due, []) if item.kind is JoinKind.INNER else (list(item.on), due)
        if outer is None:
            plan = self._plan(at, on, ordered, self._scope)
            if self._scope.outer and isinstance(item.node, Derived) and not ordered.order:
                plan = materialised(plan, [item.node, *_nodes(on)], self._scope)
        else:
            plans: list[Operator] = []
            if item.needs or item.may_repeat:
                with suppress(NoOrderError):
                    loop = self._nested_loop(outer, at, on, ordered)
                    plans.append(self._with_late_filter(loop, at, on, ordered) if type(loop.inner) is Filter else loop)
            if not item.needs and not ordered.order and not (plans and _is_lookup(outer, plans[0])):
                plans += self._hash_and_merge_joins(outer, at, on, plans[0].estimate.rows if plans else None)
            if not plans:
                raise NoOrderError
            plan = plans[0] if len(plans) == 1 else min(plans, key=self._cost)
            plan = self._with_unrelated_keys(plan, outer, joined.names, item, on)
            plan = self._with_skipped_rows(plan, outer, item, on) if self._order and not outer.estimate.is_single else plan
        left = tuple([condition for condition in joined.conditions if not condition.names <= names])
        return _Joined(filtered(plan, _nodes(after), self._scope), names, tuple([each for each in joined.items if each != at]), left)

    def _with_unrelated_keys(
        self, join: Operator, outer: Operator, joined: frozenset[str], item: _Item, on: Sequence[_Condition]
    ) -> Operator:
        """Lower the rows of a join with a table whose keys come from both sides of a cross join.  joined: the columns of its source.

        The estimate of a scan takes the keys of an outer row to belong together, as the columns of a foreign key do.
        """
        planning = self._scope.planning
        if len(on) < 2 or outer.estimate.is_single or item.kind is not JoinKind.INNER or planning.options.expects_common_values:
            return join
        keys = [each.names for each in on if comparator_of(each.node) is Comparator.EQ and each.names & joined and each.names & item.names]
        source = planning.sources[item.node.name] if isinstance(item.node, TableInput) else None
        if len(keys) < 2 or source is None or not source.is_stored or (statistics := planning.statistics_of(source.table)) is None:
            return join
        linked = self._linked(keys[0] & joined, joined)
        if not (others := [key for key in keys if key.isdisjoint(linked)]):
            return join
        combinations = self._most_values([key for key in keys if key not in others]) * self._most_values(others)
        rows = max(outer.estimate.rows * statistics.rows / combinations, 1.0)
        return msgspec.structs.replace(join, estimate=join.estimate._replace(rows=min(rows, join.estimate.rows)))

    def _linked(self, names: frozenset[str], joined: frozenset[str]) -> frozenset[str]:
        """Return those of the joined columns that belong to one item with some names, or that joins link to such an item."""
        links = [*[each.names for each in self._conditions], *[item.names | item.follows for item in self._items]]
        while more := [link for link in links if link <= joined and link & names and not link <= names]:
            names = names.union(*more)
        return names

    def _most_values(self, keys: Sequence[frozenset[str]]) -> float:
        """Return the highest number of distinct values among the columns of some keys."""
        return max([self._scope.planning.distinct(name) or 1.0 for key in keys for name in sorted(key)])

    def _with_skipped_rows(self, join: Operator, outer: Operator, item: _Item, on: Sequence[_Condition]) -> Operator:
        """Raise the startup cost of a join that keeps few values of the column that orders its source.

        The rows of such a value lie together, so the join drops many others before its first row.  Further keys divide these rows.
        """
        name, estimate = column_of(self._order[0].value), join.estimate
        pairs = [set(map(column_of, each.node.operands)) for each in on if comparator_of(each.node) is Comparator.EQ]
        keys = next((pair for pair in pairs if name in pair), None)
        if name is None or keys is None or estimate.rows >= outer.estimate.rows or not self._scope.planning.distinct(name):
            return join
        own = [each for each in outer.columns if any(each in pair for pair in pairs)]
        values, kept_share = math.prod([self._scope.planning.distinct(each) or 1.0 for each in own]), estimate.rows / outer.estimate.rows
        filters = self._scope.planning.sources[item.node.name].filters if isinstance(item.node, TableInput) else ()
        # A condition on the key itself keeps neighbouring values.  Those that other conditions keep are spread evenly.
        stretches = max(values * kept_share, 1.0) if keys.isdisjoint(column_names(filters)) else 1.0
        skipped_share = (1 - kept_share) / (stretches + 1)
        startup = estimate.startup + (estimate.cost - estimate.startup) * skipped_share
        return msgspec.structs.replace(join, estimate=estimate._replace(startup=startup))

    def _plan(self, at: int, conditions: Sequence[_Condition], ordered: Request, scope: Scope) -> Operator:
        key = (at, ordered.order, ordered.rows, *scope.outer.items(), *(id(condition.node) for condition in conditions))
        if key not in self._plans:
            scope.planning.items_planned += 1
            if scope.is_trial and scope.planning.items_planned > ITEMS_PLANNED_MAX:
                raise DuckdbOnlyError("a join of so many tables")
            node, request = self._items[at].node, ordered._replace(conditions=_nodes(conditions))
            may_sort = request.order and request.rows < ALL_ROWS and all(column_of(each.value) for each in request.order)
            if scope.is_trial and isinstance(node, TableInput) and (may_sort or has_query(*request.conditions)):
                # A query may sort the table's rows, so that the joins work only for the first.  Or a sub-query may pin its key.
                node = Derived(Select(first=node, is_star=True), f"of_{node.name}")
            self._plans[key] = cheaper_executor(node, scope.plan(node, request), scope, request)
        return self._plans[key]

    def _with_late_filter(self, loop: NestedLoop, at: int, on: Sequence[_Condition], ordered: Request) -> Operator:
        """Test the conditions that only filter the inner rows after a nested loop.  The loop can then read for many rows at once.

        These are sub-queries, and all conditions on a LATERAL with a LIMIT.
        """
        if loop.kind is not JoinKind.INNER or loop.has_effects or loop.source.estimate.is_single:
            return loop
        item = self._items[at]
        early = [] if item.needs and _has_limit(item.node) else [each for each in on if not has_query(each.node)]
        if len(early) == len(on):
            return loop
        late = [each.node for each in on if not any(each is other for other in early)]
        plan = filtered(self._nested_loop(loop.source, at, early, ordered), late, self._scope)
        return plan if self._cost(plan) < self._cost(loop) or math.isclose(self._cost(plan), self._cost(loop)) else loop

    def _nested_loop(self, outer: Operator, at: int, on: Sequence[_Condition], ordered: Request) -> NestedLoop:
        item = self._items[at]
        scope, arguments = self._scope.with_arguments(item.needs.union(*(condition.names for condition in on)) - item.names)
        has_effects = item.has_effects or any(condition.has_effects for condition in on)
        inner = self._plan(at, on, Request(rows=1) if item.kind.only_filters else ordered, scope)
        loop = nested_loop(outer, inner, arguments, item.kind, has_effects=has_effects)
        # The executor reads plain spans for many rows in one request, which costs less than a memo.
        is_plain = isinstance(inner, Scan) and inner.access.has_one_span and (inner.access.is_single or not inner.conditions)
        is_memoised = not (outer.estimate.is_single or is_plain) and scope.is_pure(item.node, *_nodes(on))
        return msgspec.structs.replace(loop, is_memoised=True) if is_memoised else loop

    def _hash_and_merge_joins(self, outer: Operator, at: int, on: Sequence[_Condition], rows: float | None) -> list[Operator]:
        """rows: those of the nested loop, if there is one.  Its estimate has seen the join's conditions at the item's tables."""
        item, scope, conditions = self._items[at], self._scope, self._hash_conditions(at, on)
        inner = self._plan(at, conditions.own, WHOLE, scope)
        inner = materialised(inner, [item.node, *_nodes(conditions.own)], scope, is_read_whole=True) if scope.outer else inner
        plans: list[Operator] = [self._hash_join(outer, inner, item, conditions, rows)]
        merged = next((pair for pair in conditions.keys if self._order and _may_merge(pair, self._order[0].value)), None)
        if merged is not None and item.may_repeat and scope.is_trial and outer.estimate.rows * self._share >= MERGED_ROWS_MIN:
            keys = [merged, *[pair for pair in conditions.keys if pair is not merged]]
            with suppress(NoOrderError):
                plans.append(self._merge_join(outer, at, conditions._replace(keys=keys), rows))
        return plans

    def _hash_conditions(self, at: int, on: Sequence[_Condition]) -> _HashConditions:
        item = self._items[at]
        own = [each for each in on if each.names <= item.names and item.kind is not JoinKind.FULL]
        others = [each for each in on if not any(each is other for other in own)]
        sides = [each.sides[at] if at in each.sides else each.sides.setdefault(at, self._sides(each.node, item)) for each in others]
        rest = [each.node for each, pair in zip(others, sides) if pair is None]
        return _HashConditions(own, list(filter(None, sides)), rest)

    def _hash_join(self, outer: Operator, inner: Operator, item: _Item, on: _HashConditions, rows: float | None) -> HashJoin:
        """Join the plan of an item that has tested its own conditions."""
        columns, ours, theirs = outer.columns + inner.columns, outer.estimate, inner.estimate
        conditions = tuple([plan_scalar(each, columns, self._scope) for each in on.rest])
        if on.keys:
            count = max(ours.rows, theirs.rows) if rows is None else rows
        else:
            count = ours.rows * theirs.rows
        is_single = ours.is_single and (item.kind.only_filters or (theirs.is_single and item.kind is not JoinKind.FULL))
        builds_late = self._builds_late(outer, inner, item)
        build = (theirs.cost + theirs.rows) * (LATE_VALUE_SHARE if builds_late and theirs.rows <= 1 else 1.0)
        estimate = with_scalars(Estimate(count, ours.cost + build + max(count, ours.rows), ours.startup + build, is_single), conditions)
        return HashJoin(
            columns=outer.columns if item.kind.only_filters else columns,
            estimate=estimate if rows is None else estimate._replace(rows=rows),
            source=outer,
            inner=inner,
            keys=tuple([(self._key(outer_key, outer), self._key(inner_key, inner)) for outer_key, inner_key in on.keys]),
            conditions=conditions,
            kind=item.kind,
            builds_late=builds_late,
        )

    def _builds_late(self, outer: Operator, inner: Operator, item: _Item) -> bool:
        """Tell whether a hash join should wait for an outer row before it runs its inner plan."""
        is_costly = inner.estimate.cost > max(outer.estimate.cost, LATE_BUILD_COST_MIN)
        # Running first spares a left join nothing, except a round trip for a scan.
        gains_nothing = item.kind is JoinKind.LEFT and not isinstance(inner, Scan)
        # The estimate of a query of WITH lacks the cost of computing it, which its first reader pays.
        return item.may_repeat and (is_costly or gains_nothing or bool(self._scope.ctes_in(item.node)))

    def _merge_join(self, outer: Operator, at: int, on: _HashConditions, rows: float | None) -> MergeJoin:
        """Join an item in the order of the first key.  Raises NoOrderError."""
        inner, arguments = self._from_first_key(at, on.own, on.keys[0])
        join = self._hash_join(outer, inner, self._items[at], on, rows)
        # The bound does not shorten the inner rows if the source begins with the least key.
        cost = join.estimate.cost + inner.estimate.cost * (1 / OTHER_SHARE - 1)
        # The first row waits for all inner rows with its first key.
        first_rows = inner.estimate.rows / OTHER_SHARE / (self._scope.planning.distinct(column_of(on.keys[0][1]) or "") or math.inf)
        estimate = join.estimate._replace(cost=cost, startup=outer.estimate.startup + inner.estimate.cost_of_first(first_rows))
        fields: dict[str, Any] = msgspec.structs.asdict(join) | {"estimate": estimate}
        return MergeJoin(**fields, arguments=arguments, is_descending=self._order[0].is_descending)

    def _key(self, side: Scalar, source: Operator) -> Scalar:
        """Plan a key of a join.  Nearly all are columns of their source, which need no planning."""
        return side if isinstance(side, ColumnRef) and side.name in source.columns else plan_scalar(side, source.columns, self._scope)

    def _from_first_key(self, at: int, own: Sequence[_Condition], keys: tuple[Scalar, Scalar]) -> tuple[Operator, Arguments]:
        """Plan an item in the order of the search, from the value of an outer key on.  Raises NoOrderError."""
        (ours, theirs), is_descending = keys, self._order[0].is_descending
        scope, arguments = self._scope.with_arguments(column_names([ours]))
        bound = comparison(Comparator.LE if is_descending else Comparator.GE, theirs, ours).with_type(BOOL)
        order = SortKey(theirs, is_descending, nulls_first=is_descending)
        return scope.plan(self._items[at].node, Request((*_nodes(own), bound), (order,))), arguments

    def _sides(self, condition: Scalar, item: _Item) -> tuple[Scalar, Scalar] | None:
        """Return the operands of an equality between earlier items and an item, in this order."""
        if comparator_of(condition) is not Comparator.EQ or has_query(condition) or has_volatile(condition):
            return None
        for outer, inner in (condition.operands, condition.operands[::-1]):
            if item.names.isdisjoint(column_names([outer])) and self._names & column_names([inner]) <= item.names:
                return outer, inner
        return None


def _has_limit(item: Item) -> bool:
    limit = item.query.limit if isinstance(item, Derived) and isinstance(item.query, Select) else None
    return limit is not None and not is_barrier(limit)


def _is_outside(value: Scalar, names: frozenset[str]) -> bool:
    return isinstance(value, Constant | Parameter) or (isinstance(value, ColumnRef) and value.name not in names)


def _is_lookup(outer: Operator, loop: Operator) -> bool:
    """Tell whether a nested loop runs one scan of narrowed spans once.  A hash join would read at least the same rows."""
    inner = loop.inner if isinstance(loop, NestedLoop) else None
    return outer.estimate.is_single and isinstance(inner, Scan) and any(map(is_correlated, inner.access.taken))


def _may_merge(keys: tuple[Scalar, Scalar], sorted_by: Scalar) -> bool:
    """Tell whether a join's keys are columns whose equal values have equal datums, and the outer one orders the rows."""
    ours, theirs = keys
    are_columns = column_of(theirs) is not None and column_of(ours) is not None and column_of(ours) == column_of(sorted_by)
    return are_columns and ours.type.kind is theirs.type.kind and not any(comparison_key(key.type, only_equality=True) for key in keys)


def _nodes(conditions: Iterable[_Condition]) -> tuple[Scalar, ...]:
    return tuple([condition.node for condition in conditions])
