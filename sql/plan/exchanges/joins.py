"""Plans the FROM and WHERE of a block: which rows stay where they are, and which are broadcast or repartitioned.

The operand that would cost most to broadcast is the *driver*.  It stays divided, and each task needs all partners of its rows:

    broadcast      the task gets all rows of another operand, or reads them from its own replicas
    repartition    the driver and the operands that are joined by the same key are all divided by the hash of that key
    join later     an operand that is too large for a broadcast, and has another key, is joined to the result in a further stage

The rows of a sub-query count as an operand, if it compares them with the block's rows by an equality: semi-joins, anti-joins and others.
DuckDB orders the joins within a stage.

Invariants:
- The driver is never on a side that an outer join extends with NULL.
- A conjunct is evaluated once, in the first stage that has all its operands.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from dsdb.sql.ir.properties import has_volatile
from dsdb.sql.ir.relational import Item, Join, JoinSide, Relational, Select, TableInput
from dsdb.sql.ir.rewriting import column_names, free_columns, transformed, with_queries
from dsdb.sql.ir.scalars import Scalar, conjunction, conjuncts_of
from dsdb.sql.plan.exchanges.builder import HotKeys, StageBuilder, is_hashed_by
from dsdb.sql.plan.exchanges.clauses import PlannedSelect
from dsdb.sql.plan.exchanges.distribution import DIVIDED, ONE_NODE, Distribution, Place, Rows, equal_keys

COMPUTED_KEY_VALUES = 50.0
"""The distinct values that a computed join key is taken to have."""

Pair = tuple[Scalar, Scalar]
"""Two equal values: one of the block's other operands, and one of an operand's own."""


@dataclass(eq=False)
class Operand:
    """An item of FROM, or the rows of a sub-query."""

    rows: Rows
    side: JoinSide | None
    """INNER or LEFT; None for the rows of a sub-query."""
    on: Scalar | None = None
    """Of a LEFT JOIN.  The conditions of inner joins are in WHERE."""
    pairs: Sequence[Pair] = ()
    """Of a LEFT JOIN or a sub-query: only rows for which these are equal matter."""
    placeholder: str = ""
    """Of a sub-query: the name of the `TableInput` that stands for the rows there."""
    is_lateral: bool = False
    """Whether it refers to other operands.  Each task can compute it."""

    @property
    def is_preserved(self) -> bool:
        """Whether each row of the join comes from exactly one of its rows."""
        return self.side is JoinSide.INNER and not self.is_lateral


@dataclass(eq=False)
class Conjunct:
    """A conjunct of WHERE, and the rows of its sub-queries."""

    condition: Scalar
    operands: list[Operand] = field(default_factory=list)


class _Choice(NamedTuple):
    """keys: the value by which each operand is repartitioned; all others but the driver are broadcast.  equal: values equal to these."""

    cost: float
    driver: Operand
    keys: Mapping[Operand, Scalar]
    equal: frozenset[Scalar] = frozenset()


class Joins:
    """Plans the joins of the blocks of one query."""

    def __init__(self, builder: StageBuilder) -> None:
        self._builder = builder
        self._sizes = builder.sizes

    def plan(
        self,
        items: Sequence[Operand],
        where: Sequence[Conjunct],
        results: Sequence[Operand],
        needed: Collection[str],
        group: Sequence[Scalar] = (),
    ) -> "Joined":
        """Join the items of a block.  results: the rows of sub-queries in its outputs; needed: their columns; group: its keys."""
        operands = [*items, *[operand for conjunct in where for operand in conjunct.operands], *results]
        pairs = _inner_pairs(items, where)
        choice = self._cheapest(operands, pairs, group)
        later = self._joined_later(choice, operands, pairs, needed)
        early_items, late_items = _divided_items(items, choice.driver, later, pairs)
        early_columns = {name for item in early_items for name in item.rows.columns}
        all_columns = {name for item in items for name in item.rows.columns}
        early_where = [each for each in where if later.isdisjoint(each.operands) and _can_come_early(each, all_columns - early_columns)]
        if not later or (len(early_items) < 2 and not any(each.operands for each in early_where)):
            return self._joined(choice, items, where, operands)
        late_where = [each for each in where if each not in early_where]
        used = {*needed, *column_names([*[each.condition for each in late_where], *_joining_parts(late_items)])}
        block = self.plan(early_items, early_where, (), used).block
        select = block.select.only_rows(self._builder.outputs([name for name in block.select.item_columns if name in used]))
        rows = self._builder.derived(select, block.distribution.through(select.outputs), block.size)
        return self.plan([Operand(rows, JoinSide.INNER), *late_items], late_where, results, needed, group)

    def full_join(self, left: Rows, right: Rows, on: Scalar | None) -> PlannedSelect:
        """Plan a FULL JOIN.  Both sides keep their rows, so neither may be broadcast."""
        builder, pairs = self._builder, pairs_between(conjuncts_of(on), left.columns, right.columns)
        is_large = any(rows.distribution.is_divided and builder.is_worth_repartition(rows) for rows in (left, right))
        if pairs and is_large:
            one, other = max(pairs, key=lambda pair: self._sizes.groups(pair[:1], left.size))
            left, right, distribution = builder.hashed(left, [one]), builder.hashed(right, [other]), DIVIDED
        else:
            left, right, distribution = builder.gathered(left), builder.gathered(right), ONE_NODE
        return PlannedSelect(
            Select(first=left.item, joins=(Join(right.item, JoinSide.FULL, on),)), distribution, max(left.size, right.size)
        )

    # ---- The choice ----

    def _cheapest(self, operands: Sequence[Operand], pairs: Sequence[Pair], group: Sequence[Scalar]) -> _Choice:
        costs = {each: 0.0 if each.is_lateral else self._builder.broadcast_cost(each.rows) for each in operands}
        driver = max([each for each in operands if each.is_preserved], key=lambda each: (each.rows.distribution.is_divided, costs[each]))
        for operand in costs:
            costs[operand] += self._sizes.repeated_groups_cost([key for key in group if _is_of(operand, key)], driver.rows.size)
        choices = [_Choice(sum(costs.values()) - costs[driver], driver, {})]
        if self._sizes.nodes > 1 and any(each.rows.distribution.is_divided for each in operands):
            for equal in _classes(pairs, [pair[0] for each in operands for pair in each.pairs]):
                choices += self._repartitioning(driver, costs, equal)
        return min(choices, key=lambda choice: choice.cost)

    def _repartitioning(self, driver: Operand, costs: Mapping[Operand, float], equal: Sequence[Scalar]) -> list[_Choice]:
        """Return the choice that repartitions by some equal values, if the driver has one.  costs: of broadcasting each operand."""
        keys, cost = dict[Operand, Scalar](), 0.0
        for operand, broadcast_cost in costs.items():
            key = _key_among(operand, equal)
            own_cost = None if key is None else self._repartition_cost(operand.rows, key)
            if key is not None and own_cost is not None and (operand is driver or own_cost < broadcast_cost):
                keys[operand], cost = key, cost + own_cost
            else:
                cost += broadcast_cost
        if driver not in keys or len(keys) < 2:
            return []
        # With few values, some nodes get nothing.  A computed key, such as a rank, often has few.
        values = max([factor for key in keys.values() for factor in self._sizes.group_factors([key])], default=COMPUTED_KEY_VALUES)
        return [_Choice(cost * (1 + self._sizes.nodes / max(values, 1.0)), driver, keys, frozenset(equal))]

    def _repartition_cost(self, rows: Rows, key: Scalar) -> float | None:
        if is_hashed_by(rows, [key]):
            return 0.0
        return None if self._builder.are_wide(rows) else self._sizes.repartition_cost(rows)

    def _joined_later(self, choice: _Choice, operands: Sequence[Operand], pairs: Sequence[Pair], needed: Collection[str]) -> set[Operand]:
        """Return the operands for which it is cheaper to repartition them, and the result of the others, than to broadcast them."""
        if self._sizes.nodes == 1:
            return set()
        columns = [name for each in operands for name in each.rows.columns if name in needed]
        joined_cost = self._sizes.repartition_cost(choice.driver.rows._replace(columns=(*columns, *choice.driver.rows.columns)))
        return {
            each
            for each in operands
            if each is not choice.driver
            and each not in choice.keys
            and each.rows.distribution.is_divided
            and (each.pairs or any(_is_of(each, value) for pair in pairs for value in pair))
            and self._sizes.repartition_cost(each.rows) + joined_cost < self._builder.broadcast_cost(each.rows)
        }

    # ---- The block ----

    def _joined(self, choice: _Choice, items: Sequence[Operand], where: Sequence[Conjunct], operands: Sequence[Operand]) -> "Joined":
        hot, spread = self._hot_keys(choice)
        is_divided = bool(choice.keys) or choice.driver.rows.distribution.is_divided
        placed: dict[Operand, Rows] = {}
        for operand in operands:
            if operand in choice.keys:
                own_hot = None if hot is None else hot._replace(is_spread=operand is spread)
                placed[operand] = self._builder.hashed(operand.rows, [choice.keys[operand]], own_hot)
            elif operand is choice.driver or operand.is_lateral:
                placed[operand] = operand.rows
            else:
                placed[operand] = self._builder.broadcast(operand.rows) if is_divided else self._builder.gathered(operand.rows)
        sub_queries = {each.placeholder: placed[each].item for each in operands if each.placeholder}
        first, *others = items if items[0].is_preserved else [choice.driver, *[each for each in items if each is not choice.driver]]
        select = Select(
            first=placed[first].item,
            joins=tuple([Join(placed[each].item, each.side or JoinSide.INNER, each.on) for each in others]),
            where=conjunction([with_placed_rows(each.condition, sub_queries) for each in where]),
        )
        distribution = placed[choice.driver].distribution if is_divided else ONE_NODE
        if choice.keys and hot is None:
            distribution = Distribution(Place.DIVIDED, (choice.equal.union(*distribution.keys),))
        return Joined(PlannedSelect(select, distribution, max(each.rows.size for each in items)), sub_queries)

    def _hot_keys(self, choice: _Choice) -> tuple[HotKeys | None, Operand | None]:
        """Return the very common keys of a repartition, and the operand that has most rows with them."""
        found = {each: values for each, key in choice.keys.items() if each.is_preserved and (values := self._sizes.hot_values(key))}
        if not found:
            return None, None
        spread = max(found, key=lambda each: each.rows.size * sum(share for _, share in found[each]))
        return HotKeys(tuple([value for value, _ in found[spread]]), is_spread=True), spread


class Joined(NamedTuple):
    """A planned FROM and WHERE, and the rows for the placeholders in sub-queries."""

    block: PlannedSelect
    sub_queries: Mapping[str, Item]


def with_placed_rows(scalar: Scalar, items: Mapping[str, Item]) -> Scalar:
    """Replace the placeholders in the sub-queries of a scalar."""

    def placed(node: Relational) -> Relational:
        return items.get(node.name, node) if isinstance(node, TableInput) else node

    return with_queries(scalar, lambda query: transformed(query, placed)) if items else scalar  # type: ignore[arg-type]


def pairs_between(conditions: Iterable[Scalar], outer: Collection[str], own: Collection[str]) -> list[Pair]:
    """Return the equalities between values of two sets of columns."""
    pairs = [each for pair in filter(None, map(equal_keys, conditions)) for each in (pair, pair[::-1])]
    return [(one, other) for one, other in pairs if column_names([one]) <= set(outer) and column_names([other]) <= set(own)]


def _is_of(operand: Operand, value: Scalar) -> bool:
    return operand.is_preserved and column_names([value]) <= set(operand.rows.columns)


def _inner_pairs(items: Sequence[Operand], where: Sequence[Conjunct]) -> list[Pair]:
    """Return the equalities of WHERE between values of single preserved operands."""
    pairs = filter(None, [equal_keys(each.condition) for each in where])
    return [pair for pair in pairs if all(any(_is_of(item, value) for item in items) for value in pair)]


def _classes(pairs: Sequence[Pair], others: Sequence[Scalar]) -> list[list[Scalar]]:
    """Divide the values of some equalities, and further values, into classes of equal ones."""
    classes: list[list[Scalar]] = []
    for values in (*pairs, *[(value,) for value in others]):
        met = [each for each in classes if any(value in each for value in values)]
        merged = list(dict.fromkeys([*[value for each in met for value in each], *values]))
        classes = [*[each for each in classes if each not in met], merged]
    return classes


def _key_among(operand: Operand, equal: Sequence[Scalar]) -> Scalar | None:
    """Return the operand's value that equals some values in all rows that matter; one by which it is repartitioned already, if any."""
    own = [value for value in equal if _is_of(operand, value)] + [value for outer, value in operand.pairs if outer in equal]
    return next((value for value in own if is_hashed_by(operand.rows, [value])), own[0] if own else None)


def _joining_parts(items: Sequence[Operand]) -> list[Scalar | Item]:
    """Return the parts of some operands that may refer to others."""
    return [*[each.on for each in items if each.on is not None], *[each.rows.item for each in items if each.is_lateral]]


def _divided_items(
    items: Sequence[Operand], driver: Operand, later: Collection[Operand], pairs: Sequence[Pair]
) -> tuple[list[Operand], list[Operand]]:
    """Return the items that are joined first, and the others: those that come later, refer to them, or are joined only through them."""
    if not later:
        return list(items), []
    early, columns = {driver}, set(driver.rows.columns)

    def can_join(item: Operand) -> bool:
        if item.is_preserved:
            return any(_is_of(item, own) and column_names([other]) <= columns for pair in pairs for own, other in (pair, pair[::-1]))
        return all(free_columns(part) <= columns.union(item.rows.columns) for part in _joining_parts([item]))

    while found := next((each for each in items if each not in early and each not in later and can_join(each)), None):
        early.add(found)
        columns.update(found.rows.columns)
    return [each for each in items if each in early], [each for each in items if each not in early]


def _can_come_early(conjunct: Conjunct, late_columns: Collection[str]) -> bool:
    return column_names([conjunct.condition]).isdisjoint(late_columns) and not has_volatile(conjunct.condition)
