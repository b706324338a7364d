"""Walks a bound query, and plans each of its parts: SELECTs, set operations, WITH and sub-queries.

A part is *closed* if it refers to no query around it.  Closed parts run on all nodes, once.  Any other part runs on the task that has
the outer row, and gets the closed parts within it by a broadcast, or by a repartition if it compares them by the outer row's key:

    … WHERE EXISTS (SELECT FROM sales JOIN days … WHERE year = 2024 AND sales.customer = c.id)
                                └────── closed: a stage ──────┘     └─ its rows go to the task that has c.id

A query of WITH is a stage whose rows stay on their nodes.  Each reference reads them by an exchange of its own.
"""

from collections.abc import Callable, Collection, Sequence
from dataclasses import replace
from functools import partial
from typing import cast

from dsdb.sql.ir.properties import fails_alike, has_volatile, is_grouped, window_calls
from dsdb.sql.ir.relational import (
    Block,
    CommonTable,
    Compound,
    CteReference,
    Derived,
    Expansion,
    Item,
    Join,
    JoinSide,
    Output,
    Quantified,
    Query,
    Relational,
    Select,
    SetOperator,
    SubQuery,
    SubQueryKind,
    TableInput,
    group_keys,
    sub_query,
)
from dsdb.sql.ir.rewriting import Node, column_names, find_relations, free_columns, has_query, relations_in, rewritten, with_own_scalars
from dsdb.sql.ir.scalars import Scalar, conjunction, conjuncts_of, constant
from dsdb.sql.plan.duckdb_plans.partial import first_rows
from dsdb.sql.plan.exchanges.builder import GATEWAY_ROWS, StageBuilder, after_work
from dsdb.sql.plan.exchanges.clauses import Clauses, PlannedSelect
from dsdb.sql.plan.exchanges.distribution import DIVIDED, EVERYWHERE, ONE_NODE, Rows, hash_alike, hashed_by
from dsdb.sql.plan.exchanges.early_groups import with_early_groups
from dsdb.sql.plan.exchanges.joins import Conjunct, Joins, Operand, pairs_between, with_placed_rows
from dsdb.sql.types.sql_type import BIGINT

CONDITION_SHARE, CONDITIONS_SHARE_MIN = 0.4, 0.05
"""The share of a query's rows that a condition on them is taken to leave, and all conditions together at least."""
EQUAL_ROWS_MIN = 4
"""Dropping duplicates before an exchange pays if a task has so many copies of a row."""
_COMPARED = (SubQueryKind.ANY, SubQueryKind.ALL)


class Planner:
    """Plans one query."""

    def __init__(self, tree: Query, builder: StageBuilder) -> None:
        self._tree = tree
        self._builder = builder
        self._sizes = builder.sizes
        self._joins = Joins(builder)
        self._clauses = Clauses(builder)
        self._appended = _appended_results(tree)
        self._ctes: dict[str, Rows] = {}
        """The rows of the queries of WITH that are stages."""
        self._sub_queries: dict[SubQuery, Scalar] = {}
        """What has replaced each closed sub-query.  Its copies share that."""

    def gateway_query(self) -> Query:
        """Plan the stages, and return the query that is left for the gateway."""
        return self._builder.query_of(self._builder.gathered(self._query(self._tree, self._tree.columns)))

    # ---- Closed parts ----

    def _item(self, item: Item, needed: Collection[str]) -> Rows:
        builder, columns = self._builder, tuple([name for name in item.columns if name in needed])
        if isinstance(item, TableInput):
            return builder.table_rows(item)
        if isinstance(item, CteReference):
            rows = self._ctes[item.target]
            names = dict(zip(item.columns, rows.columns))
            return builder.renamed(rows, {name: names[name] for name in columns or item.columns[:1]})
        if isinstance(item, Derived):
            return self._query(item.query, needed)._replace(columns=columns)
        if isinstance(item, Expansion) and item.first is not None:
            rows = self._select(Select(first=item.first, joins=item.joins, is_star=True), {*needed, *column_names(item.values)})
            expansion = with_own_scalars(replace(item, first=rows.item, joins=()), self._with_sub_queries)
            return Rows(expansion, columns, after_work(rows.distribution), rows.size)
        return Rows(with_own_scalars(item, self._with_sub_queries), columns, ONE_NODE, GATEWAY_ROWS)

    def _query(self, query: Query, needed: Collection[str]) -> Rows:
        is_result = query is self._tree
        if any(cte.recursion for cte in query.ctes) and _may_stop_early(self._tree):
            return self._builder.derived(self._with_parts_everywhere(query), ONE_NODE, GATEWAY_ROWS)
        for cte in query.ctes:
            self._ctes.pop(cte.name, None)  # of a copy of this query
            self._ctes[cte.name] = self._builder.kept(self._recursive(cte) if cte.recursion else self._all_of(cte.query))
        return self._compound(query) if isinstance(query, Compound) else self._select(query, needed, is_result=is_result)

    def _all_of(self, query: Query) -> Rows:
        return self._query(query, query.columns)

    def _recursive(self, cte: CommonTable) -> Rows:
        names = tuple([self._builder.name("step") for _ in cte.query.columns])
        self._sizes.note_outputs(zip(names, map(self._sizes.column, cte.query.columns)))
        rows = CteReference(cte.name, self._builder.name("part"), names)
        own = replace(cte, query=self._with_parts_everywhere(cte.query))
        return self._builder.derived(Select(self._builder.outputs(names), rows, ctes=(own,)), ONE_NODE, GATEWAY_ROWS)

    def _compound(self, compound: Compound) -> Rows:
        builder, distribution = self._builder, DIVIDED
        sides = [self._all_of(compound.left), self._all_of(compound.right)]
        size = sides[0].size + sides[1].size * (compound.operator is SetOperator.UNION)
        if not any(side.distribution.is_divided for side in sides):
            distribution = ONE_NODE
        elif compound in self._appended:
            sides, distribution = list(map(builder.gathered, sides)), ONE_NODE
        elif compound.operator is SetOperator.UNION and not compound.is_distinct:
            sides = list(map(builder.divided, sides))
        else:
            sides = list(map(self._without_duplicates, sides)) if compound.is_distinct else sides
            if any(map(builder.is_worth_repartition, sides)) and not any(map(builder.are_wide, sides)):
                places = self._key_places(max(sides, key=lambda side: side.size))
                sides = [builder.hashed(side, [self._sizes.column(side.columns[at]) for at in places]) for side in sides]
                distribution = hashed_by([self._sizes.column(compound.columns[at]) for at in places])
            else:
                sides, distribution = list(map(builder.gathered, sides)), ONE_NODE
        left, right = map(builder.query_of, sides)
        return builder.derived(replace(compound, left=left, right=right, ctes=()), distribution, size)

    def _key_places(self, rows: Rows) -> list[int]:
        """Return the places of the columns by which to repartition whole rows: those by which they are so already, if any."""
        columns: list[Scalar] = list(map(self._sizes.column, rows.columns))
        if rows.distribution.is_divided and rows.distribution.keeps_together(columns):
            return [next(at for at, each in enumerate(columns) if each in key) for key in rows.distribution.keys]
        return list(map(columns.index, self._sizes.spreading_keys(columns, rows.size)))

    def _without_duplicates(self, rows: Rows) -> Rows:
        """Let each task drop its equal rows, if that probably spares sending many."""
        columns = list(map(self._sizes.column, rows.columns))
        size = self._sizes.groups(columns, rows.size) * self._sizes.nodes
        if not rows.distribution.is_divided or size * EQUAL_ROWS_MIN >= rows.size or rows.distribution.keeps_together(columns):
            return rows
        return self._builder.derived(Select(self._builder.outputs(rows.columns), rows.item, is_distinct=True), DIVIDED, size)

    def _select(self, select: Select, needed: Collection[str], *, is_result: bool = False) -> Rows:
        select = with_early_groups(select, self._builder) if self._sizes.nodes > 1 else select
        is_plain_rows = not is_grouped(select) and not window_calls(*select.results) and not select.is_distinct
        first = None if is_grouped(select) else first_rows(select, self._tree)
        select = self._without_star(replace(select, ctes=()), needed)
        block = self._from(select, has_local_results=is_plain_rows and not has_query(*select.counts) and not has_volatile(select))
        return self._clauses.plan(block, first, is_result=is_result)

    def _without_star(self, select: Select, needed: Collection[str]) -> Select:
        if not select.is_star:
            return select
        names = [name for name in select.item_columns if name in needed or select.is_distinct]
        passed = self._builder.outputs(names) if names or not select.outputs else ()
        return replace(select, outputs=(*passed, *select.outputs), is_star=False)

    # ---- FROM and WHERE ----

    def _from(self, select: Select, *, has_local_results: bool) -> PlannedSelect:
        """Plan the rows of a SELECT, and all its sub-queries.  has_local_results: no exchange comes between its rows and its outputs."""
        if select.first is None:
            return PlannedSelect(with_own_scalars(select, self._with_sub_queries), ONE_NODE, 1.0)
        used = column_names([*select.scalars(), *[item for item in select.items if not self._is_closed(item)]])
        select = _with_left_joins_only(select, partial(self._builder.name, "part"))
        conditions = [
            *[part for join in select.joins if join.side is JoinSide.INNER for part in conjuncts_of(join.on)],
            *conjuncts_of(select.where),
        ]
        rest, results = replace(select, first=None, joins=(), where=None), list[Operand]()
        if _is_full_join(select):
            left, right = [self._item(item, used) for item in select.items]
            on = select.joins[0].on
            joined = self._joins.full_join(left, right, on and self._with_sub_queries(on))
            rest = with_own_scalars(rest, self._with_sub_queries)
            return joined._replace(select=replace(rest, first=joined.select.first, joins=joined.select.joins))
        items = [self._operand(join, used, conditions if select.joins else ()) for join in (Join(select.items[0]), *select.joins)]
        columns = {name for item in items if item.is_preserved for name in item.rows.columns}
        where = [self._conjunct(condition, columns) for condition in conditions]
        rest = with_own_scalars(
            rest, partial(self._with_operands, outer=columns, found=results) if has_local_results else self._with_sub_queries
        )
        group = group_keys(rest.group)
        block, placed = self._joins.plan(items, where, results, column_names([*rest.results, *group, *rest.counts]), group)
        rest = with_own_scalars(rest, partial(with_placed_rows, items=placed)) if results else rest
        return block._replace(select=replace(rest, first=block.select.first, joins=block.select.joins, where=block.select.where))

    def _operand(self, join: Join, used: Collection[str], conditions: Sequence[Scalar]) -> Operand:
        item, side, on = join
        on = None if side is JoinSide.INNER or on is None else self._with_sub_queries(on)
        if not self._is_closed(item):
            lateral = self._with_parts_everywhere(item)
            return Operand(Rows(lateral, lateral.columns, EVERYWHERE, 1.0), side, on, is_lateral=True)
        rows = self._filtered(self._item(item, used), conditions if side is JoinSide.INNER else conjuncts_of(on))
        return Operand(rows, side, on, pairs_between(conjuncts_of(on), set(used).difference(rows.columns), rows.columns))

    def _filtered(self, rows: Rows, conditions: Sequence[Scalar]) -> Rows:
        """Test the conditions on one operand before it is sent anywhere.  Those on a table are part of its scan."""
        own = [each for each in conditions if fails_alike(each) and set() < column_names([each]) <= set(rows.columns)]
        if not own or not rows.distribution.is_divided or self._builder.leaf_of(rows.item):
            return rows
        select = Select(self._builder.outputs(rows.columns), rows.item, where=conjunction(own))
        return self._builder.derived(select, rows.distribution, rows.size * max(CONDITION_SHARE ** len(own), CONDITIONS_SHARE_MIN))

    # ---- Sub-queries ----

    def _conjunct(self, condition: Scalar, outer: Collection[str]) -> Conjunct:
        """Plan the sub-queries of a conjunct.  Only here may IN give false in place of NULL, as it does after a repartition."""
        found: list[Operand] = []
        if isinstance(condition, Quantified) and condition.is_in and self._is_closed(query := condition.rows.query):
            value, own = condition.operands[0], self._sizes.column(query.columns[0])
            if hash_alike(value, own) and column_names([value]) <= set(outer):
                table = self._placeholder(self._without_duplicates(self._all_of(query)), [(value, own)], found)
                rows = condition.rows.with_query(Select(self._builder.outputs(query.columns), table))
                return Conjunct(condition.with_operands([value, rows]), found)
        return Conjunct(self._with_operands(condition, outer, found), found)

    def _with_operands(self, scalar: Scalar, outer: Collection[str], found: list[Operand]) -> Scalar:
        """Plan the sub-queries of a scalar.  The rows of those that compare them with the outer columns become operands of the join."""

        def planned(node: Scalar) -> Scalar | None:
            if not isinstance(node, SubQuery):
                return None
            if not isinstance(node.query, Select) or self._is_closed(node.query) or has_volatile(node):
                return self._with_sub_queries(node)
            select = self._with_closed_rows(node.query)
            pairs = [] if select.joins or select.first is None else pairs_between(conjuncts_of(select.where), outer, select.first.columns)
            if not pairs or select.first is None or select.ctes or select.is_star or not self._is_closed(select.first):
                return node.with_query(self._with_parts_everywhere(select))
            rows = self._item(select.first, column_names(select.scalars()))
            if node.kind is SubQueryKind.EXISTS and select.is_plain and not is_grouped(select):
                rows = (
                    self._without_duplicates(rows) if all(self._sizes.type_of(name).has_plain_equality for name in rows.columns) else rows
                )
            rest = with_own_scalars(replace(select, first=None), self._with_sub_queries)
            return node.with_query(replace(rest, first=self._placeholder(rows, pairs, found)))

        return rewritten(scalar, planned) if has_query(scalar) else scalar

    def _placeholder(self, rows: Rows, pairs: Sequence[tuple[Scalar, Scalar]], found: list[Operand]) -> TableInput:
        found.append(Operand(rows, None, pairs=pairs, placeholder=self._builder.name("rows")))
        return TableInput(found[-1].placeholder, rows.columns)

    def _with_sub_queries(self, scalar: Scalar) -> Scalar:
        """Plan the sub-queries of a scalar so that any task can evaluate it."""

        def planned(node: Scalar) -> Scalar | None:
            if not isinstance(node, SubQuery):
                return None
            if not self._is_closed(node.query):
                return node.with_query(self._with_parts_everywhere(node.query))
            if node not in self._sub_queries:
                self._sub_queries[node] = self._closed_sub_query(node)
            return self._sub_queries[node]

        return rewritten(scalar, planned) if has_query(scalar) else scalar

    def _closed_sub_query(self, node: SubQuery) -> Scalar:
        """Broadcast the rows that ANY or ALL compare, and of any other sub-query only its value."""
        builder, query = self._builder, node.query
        if node.kind in _COMPARED:
            return node.with_query(builder.query_of(builder.broadcast(self._without_duplicates(self._all_of(query)))))
        if node.kind is SubQueryKind.EXISTS:
            query = Select(builder.outputs(()), Derived(query, builder.name("part")), limit=constant(1, BIGINT))
        value = Output(builder.name("value"), node.with_query(builder.query_of(builder.gathered(self._all_of(query)))))
        return sub_query(
            SubQueryKind.VALUE, builder.query_of(builder.broadcast(builder.derived(Select((value,)), ONE_NODE, 1.0))), node.type
        )

    # ---- Parts that refer to a query around them ----

    def _is_closed(self, node: Relational) -> bool:
        nodes = relations_in(node)
        known = {*self._ctes, *[each.name for each in nodes if isinstance(each, CommonTable)]}
        return all(each.target in known for each in nodes if isinstance(each, CteReference)) and not free_columns(node)

    def _with_closed_rows(self, select: Select) -> Select:
        """Join the items of a SELECT and test its own conditions in a closed query, if they allow it."""
        columns = set(select.item_columns)
        own = [each for each in conjuncts_of(select.where) if set() < free_columns(each) <= columns and not has_volatile(each)]
        rest = replace(select, first=None, joins=(), where=conjunction([each for each in conjuncts_of(select.where) if each not in own]))
        if select.is_star or select.ctes or not (own or select.joins):
            return select
        used = column_names(rest.scalars())
        rows = Select(
            self._builder.outputs([name for name in select.item_columns if name in used]),
            select.first,
            select.joins,
            where=conjunction(own),
        )
        return replace(rest, first=Derived(rows, self._builder.name("part"))) if self._is_closed(rows) else select

    def _with_parts_everywhere(self, node: Node) -> Node:
        """Let any task compute a node that is not closed: broadcast the closed parts within it."""
        own: Relational = self._with_closed_rows(node) if isinstance(node, Select) else node
        needed = column_names([own]) if isinstance(own, Block) and not own.is_star else None
        return cast(Node, own.with_parts(partial(self._everywhere, needed=needed), self._with_sub_queries))

    def _everywhere(self, node: Relational, needed: Collection[str] | None) -> Relational:
        if isinstance(node, CommonTable) or not self._is_closed(node):
            return self._with_parts_everywhere(node)
        if isinstance(node, Query):
            return self._builder.query_of(self._builder.broadcast(self._all_of(node)))
        return self._builder.broadcast(self._item(node, node.columns if needed is None else needed)).item


def _appended_results(query: Query) -> set[Compound]:
    """Return each UNION ALL whose rows are the statement's.  Clients expect its left side first, and the gateway needs all rows anyway."""
    if isinstance(query, Compound):
        is_appended = query.operator is SetOperator.UNION and not query.is_distinct
        return {query, *_appended_results(query.left), *_appended_results(query.right)} if is_appended else set()
    is_passed = replace(query, ctes=()).is_plain and not (query.joins or query.where or is_grouped(query) or window_calls(*query.values))
    return _appended_results(query.first.query) if is_passed and isinstance(query.first, Derived) else set()


def _may_stop_early(tree: Query) -> bool:
    """Tell whether a LIMIT may end a recursion that would not end by itself."""
    return any(select.limit is not None and not select.order for select in find_relations(tree, Select))


def _is_full_join(select: Select) -> bool:
    return len(select.joins) == 1 and select.joins[0].side is JoinSide.FULL and select.where is None


def _with_left_joins_only(select: Select, new_name: Callable[[], str]) -> Select:
    """Move the last RIGHT or FULL JOIN of a SELECT, with all before it, into a query of its own.  A RIGHT JOIN becomes a LEFT JOIN."""
    places = [at for at, join in enumerate(select.joins) if join.side.extends_left]
    if not places or _is_full_join(select) or select.first is None:
        return select
    before, (item, side, on), after = select.joins[: places[-1]], select.joins[places[-1]], select.joins[places[-1] + 1 :]
    left = Derived(Select(first=select.first, joins=before, is_star=True), new_name()) if before else select.first
    first, join = (left, Join(item, side, on)) if side is JoinSide.FULL else (item, Join(left, JoinSide.LEFT, on))
    return replace(select, first=Derived(Select(first=first, joins=(join,), is_star=True), new_name()), joins=after)
