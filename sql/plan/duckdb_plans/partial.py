"""Pushes work down to leaves that can do it over any part of a table's rows: partial aggregates, top-N, top-N of each group, DISTINCT.

    SELECT c2, avg(c3) FROM t1 GROUP BY c2 HAVING count(*) > 5

        leaf t1     SELECT c2, sum(c3) AS p1, count(c3) AS p2, count(*) AS p3 FROM input AS t1 GROUP BY c2      (of each part)
        gateway     SELECT c2, sum(p1) / sum(p2) FROM t1 GROUP BY c2 HAVING sum(p3) > 5

    SELECT c2 FROM t1 ORDER BY c3 LIMIT 5

        leaf t1     SELECT c2, c3 FROM input ORDER BY c3 LIMIT 5                                                (of each part)
        gateway     unchanged

    SELECT … FROM (SELECT c2 AS c5, row_number() OVER (PARTITION BY c2 ORDER BY c3) AS c6 FROM t1) WHERE c6 <= 2       (or DISTINCT ON)
        leaf t1     SELECT c2, c3 FROM input QUALIFY row_number() OVER (PARTITION BY c2 ORDER BY c3) <= 2       (of each part)
        gateway     unchanged

The gateway's query combines the results.  It is right for any number of parts of any size, also for none.  For an aggregate over DISTINCT
values, the leaf also groups by these values.  Grouping sets are computed from the finest groups.

Invariants:
- A block of the query is split completely or not at all.
- The split query has the same result, except for rows that tie at a LIMIT and the last digits of floating-point sums.
- Rows that a leaf drops by their rank change the rank of no others: all windows of the block are the same, and its only reader drops them.

Not here: aggregates without partial results (string_agg, percentiles, regressions), which need all rows of a group.  Joins, whose
aggregates a graph of stages splits in the same way (`dsdb.sql.plan.exchanges`).
"""

import itertools
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.queries.group_by import GROUPING, grouping_sets
from dsdb.sql.bind.queries.scope import BaseSource
from dsdb.sql.bind.scalars.coerce import coerce
from dsdb.sql.bind.scalars.overloads import make_call
from dsdb.sql.functions import decimals
from dsdb.sql.functions.aggregates.statistics import SPREADS, duckdb_exact_spread, moment_count
from dsdb.sql.functions.numbers.money import DUCKDB_SUM
from dsdb.sql.functions.sort_keys import duckdb_extreme
from dsdb.sql.ir.properties import group_aggregates, is_window_call, window_calls
from dsdb.sql.ir.relational import (
    CommonTable,
    CteReference,
    Derived,
    Item,
    Query,
    Relational,
    Select,
    SubQuery,
    TableInput,
    group_keys,
    outputs_of,
    own_nodes,
)
from dsdb.sql.ir.rewriting import column_names, columns_in, find_relations, has_query, rewritten, transformed, with_columns, written_order
from dsdb.sql.ir.scalars import (
    MIRRORED,
    AggregateCall,
    ColumnRef,
    Comparator,
    Comparison,
    Over,
    Parameter,
    Scalar,
    SortKey,
    as_aggregate,
    call_of,
    column,
    comparison,
    conjuncts_of,
    constant,
    duckdb_text,
    is_constant,
)
from dsdb.sql.types.builtin.money import MONEY
from dsdb.sql.types.sql_type import BIGINT, DOUBLE, INT, NUMERIC, SqlType, TypeName

with deferrable_imports():
    from dsdb.sql.duckdb.casts import duckdb_type
    from dsdb.sql.duckdb.formulas.divided_sums import with_divided_sum
    from dsdb.sql.duckdb.formulas.parts import average_of, with_fixed_summands
    from dsdb.sql.duckdb.printer import render
    from dsdb.sql.plan.duckdb_plans.block_rows import block_rows, read_once

GROUPING_KEYS_MAX = 31
"""The most arguments of GROUPING."""
_SELF_COMBINING = {
    **{name: name for name in ("min", "max", "any_value", "bool_and", "bool_or", "bit_and", "bit_or", "bit_xor")},
    "every": "bool_and",
}
"""Aggregates that also combine their own partial results, and their names in DuckDB."""


_MERGED_MOMENTS = (
    "list_reduce(list(list_value(CAST({count} AS DOUBLE), {mean}, {variance} * {count})) FILTER ({count} > 0), "
    "lambda a, b : list_value(a[1] + b[1], a[2] + (b[2] - a[2]) * b[1] / (a[1] + b[1]), "
    "a[3] + b[3] + (b[2] - a[2]) * (b[2] - a[2]) * a[1] * b[1] / (a[1] + b[1])))"
)
"""Counts, means and sums of squared distances from them, merged two by two: sums of squares would lose the digits that matter
[Chan, Golub, LeVeque, "Updating formulae and a pairwise algorithm for computing sample variances", 1979]."""


class PartialQuery(msgspec.Struct, frozen=True, kw_only=True):
    """The part of an aggregation that a leaf computes, from any part of its rows.  query: bound, over the leaf's input name."""

    query: Select

    @property
    def columns(self) -> list[tuple[str, SqlType]]:
        """The names and types of its outputs."""
        return [(name, value.type) for name, value in self.query.outputs]


class LeafTail(msgspec.Struct, frozen=True, kw_only=True):
    """Rows that a leaf may drop from each part: all but the first `limit` + `offset` by `order`, or duplicates.

    first: instead of these, a condition on a window function that keeps the first rows of each group (`first_rows`).
    """

    order: tuple[SortKey, ...] = ()
    limit: Scalar | None = None
    offset: Scalar | None = None
    is_distinct: bool = False
    first: Scalar | None = None


class SplitQuery(msgspec.Struct, frozen=True):
    """The query that is left for the gateway, and the work that was pushed down, by the input names of leaves."""

    gateway: Query
    partials: Mapping[str, PartialQuery] = {}
    tails: Mapping[str, LeafTail] = {}


def split(tree: Query, sources: Sequence[BaseSource]) -> SplitQuery:
    """Split the blocks of a bound query that read one table, where possible.  sources: the tables that leaves read."""
    by_name = read_once(tree, sources)
    partials: dict[str, PartialQuery] = {}
    tails: dict[str, LeafTail] = {}
    numbers = itertools.count(1)

    def divided(block: Relational) -> Relational:
        # If the block inside was split, this one has groups in place of the table's rows.
        if not isinstance(block, Select) or (rows := block_rows(block, by_name)) is None or rows.table in partials:
            return block
        if not block.group and not group_aggregates(*block.results):
            if (tail := _tail(block, tree)) is not None:
                tails[rows.table] = tail
            return block
        if (parts := split_groups(block, rows.columns, numbers)) is None:
            return block
        final, leaf = parts
        partials[rows.table] = PartialQuery(query=leaf)
        return final.reading(TableInput(rows.table, leaf.columns))

    return SplitQuery(transformed(tree, divided), partials, tails)


def split_groups(
    block: Select, columns: frozenset[str], numbers: Iterator[int], disjoint: Scalar | None = None
) -> tuple[Select, Select] | None:
    """Return an aggregating block that combines partial results, and the query for these; None if it cannot be split.

    columns: of its rows; numbers: for new names; disjoint: a value whose equal rows are all in one part.
    """
    try:
        return _Splitter(block, columns, numbers, disjoint).split()
    except _UnsplittableError:
        return None


def split_grouping_sets(block: Select, columns: frozenset[str], numbers: Iterator[int]) -> tuple[Select, Select] | None:
    """Do as `split_groups`, but let the parts compute all grouping sets.  The block that combines them has a plain GROUP BY."""
    try:
        return _SetsSplitter(block, columns, numbers, None).split()
    except _UnsplittableError:
        return None


def _tail(block: Select, tree: Query) -> LeafTail | None:
    """Return which rows a leaf may drop, for a block of a query that does not aggregate."""
    if not isinstance(block.first, TableInput) or block.joins or block.where:
        return None
    first = first_rows(block, tree)
    if first is not None:
        return LeafTail(first=first)
    if has_query(*block.results) or window_calls(*block.results) or block.distinct_on:
        return None
    return LeafTail(is_distinct=True) if block.is_distinct else _top_rows(block)


def _top_rows(block: Select) -> LeafTail | None:
    if block.limit is None or has_query(*block.counts):
        return None
    return LeafTail(order=written_order(block), limit=block.limit, offset=block.offset)


class _UnsplittableError(Exception):
    """A block holds something that partial results cannot give."""


class _Splitter:
    """Splits one aggregating block."""

    def __init__(self, block: Select, columns: frozenset[str], numbers: Iterator[int], disjoint: Scalar | None) -> None:
        self._block = block
        self._columns = columns
        # Parts that are finer than the groups may each count the same value.
        self._disjoint = disjoint if all(isinstance(key, ColumnRef) for key in block.group) else None
        self._numbers = numbers
        self._known: dict[str, str] = {}
        """Names of partial aggregates and distinct values, by their text."""
        self._outputs: dict[str, Scalar] = {}
        self._distinct: Scalar | None = None

    def split(self) -> tuple[Select, Select]:
        """Return the block with aggregates that combine partial results, and the query of its leaf.  Raises _UnsplittableError."""
        block, groups = self._block, columns_in(group_keys(self._block.group))
        if block.distinct_on:
            raise _UnsplittableError
        final = block.with_results(lambda value: rewritten(value, self._final))
        if self._distinct is not None and self._disjoint is not None:
            return _Splitter(block, self._columns, self._numbers, None).split()
        self._check(groups, final.results)
        keys = (*groups.values(), *filter(None, [self._distinct]))
        return final, replace(block.only_rows(outputs_of(groups | self._outputs)), group=keys)

    def _check(self, groups: Mapping[str, Scalar], results: Sequence[Scalar]) -> None:
        """Check that the gateway needs only groups and partial results, and that none of them is an interval, which leaves cannot give."""
        given = {**groups, **self._outputs}
        known = {*given, *self._block.columns}
        if not given or any(isinstance(node, ColumnRef) and node.name not in known for node in own_nodes(*results)):
            raise _UnsplittableError
        if not column_names(results) & self._columns <= groups.keys() or not column_names(self._outputs.values()) <= self._columns:
            raise _UnsplittableError
        if any(value.type.name is TypeName.INTERVAL for value in given.values()):
            raise _UnsplittableError

    def _final(self, node: Scalar) -> Scalar | None:
        """Replace an aggregate by one that combines partial results."""
        if isinstance(node, AggregateCall) and node.over is None:
            fixed = with_fixed_summands(node) or with_divided_sum(node)
            return self._combined(node) if fixed is None else rewritten(fixed, self._final)
        return node if isinstance(node, SubQuery) else None

    def _combined(self, called: AggregateCall) -> Scalar:
        name, arguments, condition, result = called.name, called.arguments, called.condition, called.type
        if has_query(called) or called.order:
            raise _UnsplittableError
        if called.overload.key == GROUPING:
            return called
        is_additive = name == "count" and arguments == (self._disjoint,)
        if called.is_distinct and not is_additive and name not in ("min", "max", "bool_and", "bool_or", "every"):
            return self._of_distinct(called)
        if name in _SELF_COMBINING and not (result.is_bits and name.startswith("bit_")):
            part = self._part(called, condition)
            if name in ("min", "max"):
                return duckdb_text(f"CAST({duckdb_extreme(name, part, result)} AS {duckdb_type(result)})", result)
            return duckdb_text(f"CAST({_SELF_COMBINING[name]}({part}) AS {duckdb_type(result)})", result)
        if name == "count":
            return duckdb_text(f"CAST(coalesce(sum({self._part(called, condition)}), 0) AS BIGINT)", result)
        if name == "sum" and result == MONEY:
            return duckdb_text(DUCKDB_SUM.format(self._part(called, condition), d="", c=""), result)
        if name in ("sum", "avg"):
            return self._of_sum(name, arguments[0], condition, result)
        if name.startswith("EXACT_"):
            return self._of_exact_spread(name.removeprefix("EXACT_").lower(), arguments[0], condition)
        if name in SPREADS:
            return self._of_variance(name, arguments[0], condition, result)
        raise _UnsplittableError

    def _of_sum(self, name: str, argument: Scalar, condition: Scalar | None, result: SqlType) -> Scalar:
        type_ = argument.type
        if not type_.is_numeric:
            raise _UnsplittableError
        if type_.is_float:
            argument = coerce(argument, DOUBLE)
        part = make_call("sum", [argument], None)
        total = self._part(part, condition)
        if name == "sum" and part.type != NUMERIC:
            return duckdb_text(f"CAST(sum({total}) AS {duckdb_type(result)})", result)
        if name == "sum":
            return duckdb_text(decimals.duckdb_sum(total, NUMERIC), result)
        count = self._part(make_call("count", [argument], None), condition)
        if type_.is_float:
            return duckdb_text(f"(sum({total}) / CAST(nullif(sum({count}), 0) AS DOUBLE))", result)
        sums = decimals.duckdb_sum(total, NUMERIC) if part.type == NUMERIC else f"CAST(sum({total}) AS {duckdb_type(part.type)})"
        return average_of(duckdb_text(sums, part.type), duckdb_text(f"CAST(sum({count}) AS BIGINT)", BIGINT))

    def _of_exact_spread(self, name: str, argument: Scalar, condition: Scalar | None) -> Scalar:
        count = self._part(make_call("count", [argument], None), condition)
        moments = [make_call("MOMENT", [argument, constant(place, INT)], None) for place in range(moment_count(argument.type))]
        sums = [f"sum({self._part(each, condition)})" for each in moments]
        return duckdb_text(duckdb_exact_spread(name, argument.type, f"CAST(sum({count}) AS BIGINT)", sums), DOUBLE)

    def _of_variance(self, name: str, argument: Scalar, condition: Scalar | None, result: SqlType) -> Scalar:
        parts = {kind: self._part(make_call(kind, [argument], None), condition) for kind in ("count", "avg", "var_pop")}
        merged = _MERGED_MOMENTS.format(count=parts["count"], mean=parts["avg"], variance=parts["var_pop"])
        freedom = f"{merged}[1]" if name.endswith("_pop") else f"nullif({merged}[1] - 1, 0)"
        return duckdb_text(f"{'sqrt' if name.startswith('stddev') else ''}({merged}[3] / {freedom})", result)

    def _part(self, called: Scalar, condition: Scalar | None) -> str:
        """Return the name of a partial aggregate; equal ones share it."""
        node = called if condition is None else as_aggregate(called).with_condition(condition)
        text = render(node)
        if text not in self._known:
            self._known[text] = self._named(node)
        return self._known[text]

    def _of_distinct(self, called: AggregateCall) -> Scalar:
        """Return an aggregate over the distinct values of one expression, by which the leaf groups too."""
        if called.condition is not None or len(called.arguments) != 1:
            raise _UnsplittableError
        [argument] = called.arguments
        text = f"DISTINCT {render(argument)}"
        if text not in self._known:
            if self._distinct is not None:
                raise _UnsplittableError
            self._known[text] = self._named(argument)
            self._distinct = argument
        return called.with_arguments([column(self._known[text], argument.type, nullable=True)])

    def _named(self, node: Scalar) -> str:
        name = f"p{next(self._numbers)}"
        self._outputs[name] = node
        return name


class _SetsSplitter(_Splitter):
    """Splits a block with grouping sets so that each part computes all of them.  The partial results then combine group by group."""

    def split(self) -> tuple[Select, Select]:
        block, keys = self._block, list(dict.fromkeys(group_keys(self._block.group)))
        sets = [frozenset(each) for each in grouping_sets(block.group)]
        if len(set(sets)) < len(sets) or not 0 < len(keys) <= GROUPING_KEYS_MAX or not all(isinstance(key, ColumnRef) for key in keys):
            raise _UnsplittableError
        self._set_of(make_call("grouping", keys, None))
        final, partial = super().split()
        if self._distinct is not None:
            raise _UnsplittableError
        numbers = [column(name, value.type, nullable=False) for name, value in partial.outputs if call_of(value) == GROUPING]
        return replace(final, group=(*keys, *numbers)), replace(partial, group=block.group)

    def _combined(self, called: AggregateCall) -> Scalar:
        return self._set_of(called) if called.overload.key == GROUPING else super()._combined(called)

    def _set_of(self, called: Scalar) -> Scalar:
        return duckdb_text(self._part(called, None), called.type)


# ---- Top-N of each group ----

_RANKS = frozenset({"row_number", "rank", "dense_rank"})
_KEPT = {Comparator.LT: Comparator.LT, Comparator.LE: Comparator.LE, Comparator.EQ: Comparator.LE}
"""The comparison for a part, by that for the whole table: a row's rank in its part may be lower."""


def first_rows(block: Select, tree: Query) -> Scalar | None:
    """Return the condition on a window function by which any part keeps rows of a block without aggregates; None: it keeps all."""
    if (block.counts and not block.is_distinct) or has_query(*block.results):
        return None
    return _of_distinct_on(block) if block.is_distinct else _of_ranks(block, tree)


def _of_distinct_on(block: Select) -> Scalar | None:
    """Read DISTINCT ON."""
    if not block.distinct_on or window_calls(*block.results):
        return None
    groups = tuple([with_columns(key, dict(block.outputs)) for key in block.distinct_on])
    number = as_aggregate(make_call("row_number", [], None)).with_over(Over(groups, written_order(block)))
    return comparison(Comparator.LE, number, constant(1, BIGINT))


def _of_ranks(block: Select, tree: Query) -> Scalar | None:
    """Read a condition on a column that ranks the rows."""
    windows = window_calls(*block.scalars())
    if not windows or any(not _is_rank(window) or window.over != windows[0].over for window in windows):
        return None
    found = _only_reader(block, tree)
    if found is None:
        return None
    user, names = found
    numbers = {name: value for name, value in zip(names, block.values) if is_window_call(value)}
    for condition in conjuncts_of(user.where):
        for kind, numbered, bound in _sides(condition):
            if kind in _KEPT and isinstance(numbered, ColumnRef) and numbered.name in numbers:
                return comparison(_KEPT[kind], numbers[numbered.name], bound)
    return None


def _is_rank(window: AggregateCall) -> bool:
    return window.name in _RANKS and window.condition is None and window.over is not None and window.over.frame is None


def _sides(condition: Scalar) -> Iterator[tuple[Comparator, Scalar, Scalar]]:
    """Return a comparison with a constant or a parameter, with that on the right side."""
    if not isinstance(condition, Comparison) or condition.operator not in MIRRORED:
        return
    left, right = condition.operands
    if is_constant(right) or isinstance(right, Parameter):
        yield condition.operator, left, right
    elif is_constant(left) or isinstance(left, Parameter):
        yield MIRRORED[condition.operator], right, left


def _only_reader(block: Select, tree: Query) -> tuple[Select, Sequence[str]] | None:
    """Return the SELECT that uses a block in its FROM, and its names for the columns; None if several do, or none."""
    names = {cte.name for cte in find_relations(tree, CommonTable) if cte.query is block}
    uses: list[Item] = [item for item in find_relations(tree, Derived) if item.query is block]
    uses += [item for item in find_relations(tree, CteReference) if item.target in names]
    users = [select for select in find_relations(tree, Select) if len(uses) == 1 and uses[0] in select.items]
    return (users[0], uses[0].columns) if users else None
