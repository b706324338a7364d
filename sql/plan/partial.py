"""Pushes work down to leaves that can do it over any part of a table's rows: partial aggregates, top-N, top-N of each group, DISTINCT.

    SELECT c2, avg(c3) FROM t1 GROUP BY c2 HAVING count(*) > 5

        leaf t1     SELECT c2, sum(c3) AS p1, count(c3) AS p2, count(*) AS p3 FROM input AS t1 GROUP BY c2      (of each part)
        gateway     SELECT c2, sum(p1) / sum(p2) FROM t1 GROUP BY c2 HAVING sum(p3) > 5

    SELECT c2 FROM t1 ORDER BY c3 LIMIT 5

        leaf t1     SELECT c2, c3 FROM input ORDER BY c3 LIMIT 5                                                (of each part)
        gateway     unchanged

    SELECT n_name, sum(l_price) FROM lineitem AS t1 CROSS JOIN nation AS t2 … GROUP BY n_name

        leaf t2     gathered, and broadcast to the nodes of lineitem
        leaf t1     SELECT n_name, sum(l_price) AS p1 FROM input AS t1 CROSS JOIN t2 … GROUP BY n_name          (of each part of lineitem)
        gateway     SELECT n_name, sum(p1) FROM t1 GROUP BY n_name

A join with ORDER BY and LIMIT is split in the same way: the leaf gives the first of its joined rows.

The gateway's query combines the results.  It is right for any number of parts of any size, also for none.  For an aggregate over DISTINCT
values, the leaf also groups by these values.  Grouping sets are computed from the finest groups.

Invariants:
- A block of the query is split completely or not at all.
- The split query has the same result, except for rows that tie at a LIMIT and the last digits of floating-point sums.

Not here: aggregates without partial results (string_agg, percentiles, regressions), whose rows are gathered.
"""

from collections.abc import Iterator, Mapping, Sequence

import msgspec
from sqlglot import exp

from dsdb.sql.bind.bound import arguments_of, call_of, column, engine_text, mark, type_of
from dsdb.sql.bind.engine_casts import engine_type
from dsdb.sql.bind.queries.scope import BaseSource
from dsdb.sql.bind.render import render
from dsdb.sql.bind.rewriting import is_volatile
from dsdb.sql.bind.scalars.calls import contains_aggregate, is_aggregate, is_windowed
from dsdb.sql.bind.scalars.coerce import coerce
from dsdb.sql.bind.scalars.overloads import make_call
from dsdb.sql.functions import OVERLOADS, decimals
from dsdb.sql.functions.aggregates.statistics import SPREADS, engine_exact_spread
from dsdb.sql.functions.sort_keys import engine_extreme
from dsdb.sql.plan.block_rows import BlockRows, block_rows, has_query, written_out
from dsdb.sql.plan.first_rows import first_rows
from dsdb.sql.plan.join_keys import KeyEdge
from dsdb.sql.ports.transactions import PartitionOrder
from dsdb.sql.types.sql_type import DOUBLE, NUMERIC, SqlType, TypeName

_SAME_AGAIN = {
    **{name: name for name in ("min", "max", "any_value", "bool_and", "bool_or", "bit_and", "bit_or", "bit_xor")},
    "every": "bool_and",
}
"""Aggregates that also combine their own partial results, and their names in the engine."""


_MERGED_SPREAD = (
    "list_reduce(list(list_value(CAST({count} AS DOUBLE), {mean}, {variance} * {count})) FILTER ({count} > 0), "
    "lambda a, b : list_value(a[1] + b[1], a[2] + (b[2] - a[2]) * b[1] / (a[1] + b[1]), "
    "a[3] + b[3] + (b[2] - a[2]) * (b[2] - a[2]) * a[1] * b[1] / (a[1] + b[1])))"
)
"""Counts, means and sums of squared distances from them, merged two by two: sums of squares would lose the digits that matter
[Chan, Golub, LeVeque, "Updating formulae and a pairwise algorithm for computing sample variances", 1979]."""


class Partitioning(msgspec.Struct, frozen=True, kw_only=True):
    """How the rows of a leaf are repartitioned, so that its query can run over each part alone.

    columns: any of them can decide a row's part; is_sorted: by ranges of values, so that the parts follow one another, else by hash;
    order: the bounds of these ranges, once the planner has chosen them.
    """

    columns: tuple[str, ...]
    is_sorted: bool = False
    descending: bool = False
    nulls_first: bool = False
    order: PartitionOrder | None = None


class PartialQuery(msgspec.Struct, frozen=True, kw_only=True):
    """The part of an aggregation that a leaf computes, from any part of its rows.

    query: bound, over the leaf's input name; columns: its outputs; broadcast: other leaves that it joins, whose rows are sent to it; edges:
    the join keys between these and the leaf; hash_join: the join key, if one of them is not broadcast, but both tables are repartitioned
    by its columns; partitioning: the query needs whole groups, so the leaf's rows are repartitioned first (`repartition`).
    """

    query: exp.Select
    columns: tuple[tuple[str, SqlType], ...]
    broadcast: tuple[str, ...] = ()
    edges: tuple[KeyEdge, ...] = ()
    hash_join: KeyEdge | None = None
    partitioning: Partitioning | None = None
    tail: "LeafTail | None" = None
    """Of a join without aggregates: the joined rows that suffice."""


class LeafTail(msgspec.Struct, frozen=True, kw_only=True):
    """Rows that a leaf may drop from each part: all but the first `limit` + `offset` by `order`, or duplicates.

    first: instead of these, a condition on a window function that keeps the first rows of each group (`first_rows`).
    """

    order: tuple[exp.Ordered, ...] = ()
    limit: exp.Expr | None = None
    offset: exp.Expr | None = None
    is_distinct: bool = False
    first: exp.Expr | None = None


class SplitQuery(msgspec.Struct, frozen=True, kw_only=True):
    """The work that was pushed down, by the input names of leaves."""

    partials: Mapping[str, PartialQuery]
    tails: Mapping[str, LeafTail]


def split(tree: exp.Query, sources: Sequence[BaseSource], driver: str | None = None) -> SplitQuery:
    """Split blocks of a bound query, in place, where possible.

    sources: the tables that leaves read, each used once in the tree; driver: the table whose leaf runs the joins of a block.
    """
    by_name = {source.input_name: source for source in sources}
    partials: dict[str, PartialQuery] = {}
    tails: dict[str, LeafTail] = {}
    numbers = iter(range(1, 1_000_000))
    # From the inside out, because splitting a block copies the queries in its expressions.
    for block in reversed(list(tree.find_all(exp.Select))):
        rows = block_rows(block, by_name)
        if rows is None or not partials.keys().isdisjoint(rows.sources):
            # The block inside was split, so this one has groups in place of the table's rows.
            continue
        name = driver if len(rows.sources) > 1 else next(iter(rows.sources))
        if name is None or name not in rows.divisible:
            continue
        if _is_aggregating(block):
            partial = _Splitter(block, rows, name, numbers).split()
            if partial is not None:
                partials[name] = partial
            continue
        if len(rows.sources) > 1:
            if (partial := _first_joined(block, rows, name)) is not None:
                partials[name] = partial
        elif (tail := _tail(block)) is not None:
            tails[name] = tail
    return SplitQuery(partials=partials, tails=tails)


def _is_aggregating(block: exp.Select) -> bool:
    return bool(block.args.get("group")) or any(map(contains_aggregate, _parts(block)))


def _parts(block: exp.Select) -> Iterator[exp.Expr]:
    """Return the expressions that a block computes from its rows."""
    yield from block.expressions
    for name in ("having", "order"):
        if block.args.get(name):
            yield block.args[name]
    distinct = block.args.get("distinct")
    if distinct is not None and distinct.args.get("on"):
        yield distinct.args["on"]


def _tail(block: exp.Select) -> LeafTail | None:
    """Return which rows a leaf may drop, for a block that does not aggregate."""
    if not isinstance(block.args["from_"].this, exp.Table) or block.args.get("joins") or block.args.get("where"):
        return None
    first = first_rows(block)
    if first is not None:
        return LeafTail(first=first)
    if any(part.find(exp.Query, exp.Window) for part in _parts(block)):
        return None
    distinct = block.args.get("distinct")
    if distinct is not None:
        return LeafTail(is_distinct=True) if distinct.args.get("on") is None else None
    return _top_rows(block)


def _first_joined(block: exp.Select, rows: BlockRows, driver: str) -> PartialQuery | None:
    """Split a sorted join with a LIMIT, in place: the driver joins its rows, and gives the first of them."""
    if block.args.get("distinct") or not block.args.get("order") or any(part.find(exp.Query, exp.Window) for part in _parts(block)):
        return None
    tail = _top_rows(block)
    used = {node.name: node for part in _parts(block) for node in part.find_all(exp.Column) if node.name in rows.columns}
    if tail is None or not used or any(type_of(node).name is TypeName.INTERVAL for node in used.values()):
        return None
    if any(is_volatile(node) for key in tail.order for node in key.walk()):
        return None
    joined = {name: block.args.get(name) for name in ("from_", "joins", "where")}
    query = exp.Select(expressions=[exp.alias_(node.copy(), name, copy=False) for name, node in used.items()], **joined)
    _read_from(block, driver)
    columns = tuple([(name, type_of(node)) for name, node in used.items()])
    return PartialQuery(query=query, columns=columns, broadcast=tuple([name for name in rows.sources if name != driver]), tail=tail)


def _read_from(block: exp.Select, driver: str) -> None:
    """Let a block read what a leaf gives, in place of its joins and conditions."""
    block.set("where", None)
    block.set("joins", None)
    block.set("from_", exp.From(this=exp.Table(this=exp.to_identifier(driver))))


def _top_rows(block: exp.Select) -> LeafTail | None:
    limit, offset, order = (block.args.get(name) for name in ("limit", "offset", "order"))
    if limit is None or has_query(limit) or has_query(offset):
        return None
    keys = tuple(element.copy() for element in order.expressions) if order is not None else ()
    for key in keys:
        key.set("this", written_out(key.this, block))
    return LeafTail(order=keys, limit=limit.expression, offset=offset.expression if offset is not None else None)


class _UnsplittableError(Exception):
    """A block holds something that partial results cannot give."""


class _Splitter:
    """Splits one aggregating block."""

    def __init__(self, block: exp.Select, rows: BlockRows, driver: str, numbers: Iterator[int]) -> None:
        self._block = block
        self._rows = rows
        self._driver = driver
        self._numbers = numbers
        self._known: dict[str, str] = {}
        """Names of partial aggregates and distinct values, by their text."""
        self._outputs: list[tuple[exp.Expr, SqlType]] = []
        self._distinct: exp.Expr | None = None

    def split(self) -> PartialQuery | None:
        """Rewrite the block, and return the query of its leaf; None if the block cannot be split, and stays unchanged."""
        block = self._block
        group = block.args.get("group")
        groups = {node.name: node for node in group.find_all(exp.Column)} if group is not None else {}
        try:
            changed = {name: self._final(part) for name in ("having", "order") if (part := block.args.get(name)) is not None}
            expressions = [self._final(output) for output in block.expressions]
            distinct = block.args.get("distinct")
            if distinct is not None and distinct.args.get("on"):
                raise _UnsplittableError
            self._check(groups, [*changed.values(), *expressions])
        except _UnsplittableError:
            return None
        leaf = self._leaf_query(list(groups.values()))
        for name, part in changed.items():
            block.set(name, part)
        block.set("expressions", expressions)
        _read_from(block, self._driver)
        columns = [(node.name, type_of(node)) for node in groups.values()]
        broadcast = tuple(name for name in self._rows.sources if name != self._driver)
        columns += [(output.alias, type_) for output, type_ in self._outputs]
        return PartialQuery(query=leaf, columns=tuple(columns), broadcast=broadcast)

    def _leaf_query(self, groups: list[exp.Expr]) -> exp.Select:
        outputs = [exp.alias_(node.copy(), node.name, copy=False) for node in groups] + [output for output, _ in self._outputs]
        rows = {name: self._block.args.get(name) for name in ("from_", "joins", "where")}
        leaf = exp.Select(expressions=outputs, **rows)
        keys = [node.copy() for node in groups]
        if self._distinct is not None:
            keys.append(self._distinct.copy())
        if keys:
            leaf.set("group", exp.Group(expressions=keys))
        return leaf

    def _check(self, groups: Mapping[str, exp.Expr], parts: Sequence[exp.Expr]) -> None:
        """Check that the gateway needs only groups and partial results, and that none of them is an interval, which leaves cannot give."""
        given = {output.alias for output, _ in self._outputs}
        own = {output.alias for output in self._block.expressions}
        for node in (node for part in parts for node in part.find_all(exp.Column)):
            if node.name in self._rows.columns and node.name not in groups:
                raise _UnsplittableError
            if not node.find_ancestor(exp.Query) and node.name not in groups and node.name not in given | own:
                raise _UnsplittableError
        if any(node.name not in self._rows.columns for output, _ in self._outputs for node in output.find_all(exp.Column)):
            raise _UnsplittableError
        types = [type_of(node) for node in groups.values()] + [type_ for _, type_ in self._outputs]
        if any(type_.name is TypeName.INTERVAL for type_ in types):
            raise _UnsplittableError

    def _final(self, node: exp.Expr) -> exp.Expr:
        """Copy an expression, with aggregates that combine partial results."""
        if isinstance(node, exp.Query):
            return node.copy()
        called = node
        while isinstance(called, exp.Filter | exp.WithinGroup):
            called = called.this
        if is_aggregate(called) and not is_windowed(called):
            return self._combined(node, called)
        copied = type(node)()
        if node._meta:
            copied.meta.update(node.meta)
        for key, value in node.args.items():
            if isinstance(value, exp.Expr):
                copied.set(key, self._final(value))
            elif isinstance(value, list):
                copied.set(key, [self._final(item) if isinstance(item, exp.Expr) else item for item in value])
            else:
                copied.set(key, value)
        return copied

    def _combined(self, node: exp.Expr, called: exp.Expr) -> exp.Expr:
        key = call_of(called)
        assert key is not None, "an aggregate is a call"
        name, arguments, result = OVERLOADS[key].name, arguments_of(called), type_of(called)
        if has_query(node) or called.args.get("order") or (node is not called and not isinstance(node, exp.Filter)):
            raise _UnsplittableError
        if called.meta.get("distinct") and name not in ("min", "max", "bool_and", "bool_or", "every"):
            return self._of_distinct(node, called, arguments)
        condition = node.args["expression"] if isinstance(node, exp.Filter) else None
        if name in _SAME_AGAIN and not (result.is_bits and name.startswith("bit_")):
            part = self._part(called, condition)
            if name in ("min", "max"):
                return engine_text(f"CAST({engine_extreme(name, part, result)} AS {engine_type(result)})", result)
            return engine_text(f"CAST({_SAME_AGAIN[name]}({part}) AS {engine_type(result)})", result)
        if name == "count":
            return engine_text(f"CAST(coalesce(sum({self._part(called, condition)}), 0) AS BIGINT)", result)
        if name in ("sum", "avg"):
            return self._of_sum(name, arguments[0], condition, result)
        if name.startswith("EXACT_"):
            moments = self._part(make_call("MOMENTS", [arguments[0].copy()], None), condition)
            return engine_text(engine_exact_spread(name.removeprefix("EXACT_").lower(), f"string_agg({moments}, '')"), result)
        if name in SPREADS:
            return self._of_spread(name, arguments[0], condition, result)
        raise _UnsplittableError

    def _of_sum(self, name: str, argument: exp.Expr, condition: exp.Expr | None, result: SqlType) -> exp.Expr:
        type_ = type_of(argument)
        if not type_.is_numeric:
            raise _UnsplittableError
        if type_.is_float:
            argument = coerce(argument.copy(), DOUBLE)
        part = make_call("sum", [argument.copy()], None)
        total = self._part(part, condition)
        if name == "sum" and type_of(part) != NUMERIC:
            return engine_text(f"CAST(sum({total}) AS {engine_type(result)})", result)
        if name == "sum":
            return engine_text(decimals.engine_sum(total, NUMERIC), result)
        count = self._part(make_call("count", [argument.copy()], None), condition)
        if type_.is_float:
            return engine_text(f"(sum({total}) / CAST(nullif(sum({count}), 0) AS DOUBLE))", result)
        sums = decimals.engine_sum(total, NUMERIC) if type_of(part) == NUMERIC else f"CAST(sum({total}) AS VARCHAR)"
        return engine_text(decimals.engine_quotient(sums, f"sum({count})"), result)

    def _of_spread(self, name: str, argument: exp.Expr, condition: exp.Expr | None, result: SqlType) -> exp.Expr:
        parts = {kind: self._part(make_call(kind, [argument.copy()], None), condition) for kind in ("count", "avg", "var_pop")}
        merged = _MERGED_SPREAD.format(count=parts["count"], mean=parts["avg"], variance=parts["var_pop"])
        freedom = f"{merged}[1]" if name.endswith("_pop") else f"nullif({merged}[1] - 1, 0)"
        return engine_text(f"{'sqrt' if name.startswith('stddev') else ''}({merged}[3] / {freedom})", result)

    def _part(self, called: exp.Expr, condition: exp.Expr | None) -> str:
        """Return the name of a partial aggregate; equal ones share it."""
        node = called.copy()
        if condition is not None:
            node = mark(exp.Filter(this=node, expression=condition.copy()), type_of(called))
        text = render(node)
        if text not in self._known:
            self._known[text] = self._named(node)
        return self._known[text]

    def _of_distinct(self, node: exp.Expr, called: exp.Expr, arguments: Sequence[exp.Expr]) -> exp.Expr:
        """Return an aggregate over the distinct values of one expression, by which the leaf groups too."""
        if node is not called or len(arguments) != 1:
            raise _UnsplittableError
        text = f"DISTINCT {render(arguments[0])}"
        if text not in self._known:
            if self._distinct is not None:
                raise _UnsplittableError
            self._known[text] = self._named(arguments[0].copy())
            self._distinct = arguments[0].copy()
        copied = called.copy()
        value = column(self._known[text], type_of(arguments[0]), nullable=True, ordinal=0)
        if isinstance(copied, exp.Anonymous):
            copied.set("expressions", [value])
        else:
            copied.set("this", value)
        return copied

    def _named(self, node: exp.Expr) -> str:
        name = f"p{next(self._numbers)}"
        self._outputs.append((exp.alias_(node, name, copy=False), type_of(node)))
        return name
