"""Lets outer queries use the leaves of formulas that inner queries compute, so that estimates work through FROM and WITH.

    SELECT k FROM (SELECT k, avg(x) AS a FROM t GROUP BY k) WHERE a > 5
        ─▶  SELECT k FROM (SELECT k, NULL AS a, sum(x) AS part_1, count(x) AS part_2 FROM t GROUP BY k) WHERE part_1 / part_2 > 5

Each inner query *offers* the leaves of its outputs beside their texts.  A use that an estimate can serve takes the leaves.  All others
take the text, which a join would otherwise compute again for each match.  In the end, what nobody takes is removed.

Invariants:
- A query whose columns count by their positions, as a side of UNION, keeps its columns.
- A formula still fails for the same rows (`estimates.deferred`).
"""

import itertools
import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import replace

from dsdb.sql.duckdb.formulas.candidates import with_candidate_extremes, with_late_outputs
from dsdb.sql.duckdb.formulas.decisions import ROUNDINGS, uncast
from dsdb.sql.duckdb.formulas.divided_sums import with_divided_sum
from dsdb.sql.duckdb.formulas.estimates import deferred, estimate_of
from dsdb.sql.duckdb.formulas.join_keys import with_join_comparisons, without_mark
from dsdb.sql.duckdb.formulas.parts import UnfitError, is_costly, is_operation, leaf_for, skeleton_of, with_fixed_summands, with_leaves
from dsdb.sql.duckdb.formulas.split_quotients import with_split_quotients
from dsdb.sql.ir.properties import is_group_aggregate, is_grouped
from dsdb.sql.ir.relational import (
    Block,
    CommonTable,
    Compound,
    CteReference,
    Derived,
    Output,
    Query,
    Relational,
    Select,
    SubQuery,
    TableInput,
    group_keys,
    outputs_of,
    own_nodes,
)
from dsdb.sql.ir.rewriting import (
    column_names,
    nodes_in,
    relations_in,
    rewritten,
    transformed,
    with_names,
    with_own_scalars,
    with_parameters,
    with_scalars_rewritten,
)
from dsdb.sql.ir.scalars import AggregateCall, Cast, ColumnRef, Comparison, DuckdbText, IsNull, Render, Scalar, call_of, column, constant
from dsdb.sql.types.sql_type import NUMERIC
from dsdb.storage.datum import Datum

_SUMS = ("sum(numeric)", "avg(numeric)")
_NAMES = re.compile(r"\w+")


def with_late_quotients(query: Query, render: Render) -> Query:
    """Rewrite a query that is about to be printed.  It has no parameters, and its LIMIT and OFFSET are SQL already."""
    if NUMERIC not in {node.type for node in nodes_in(query)}:
        return query
    query = transformed(query, lambda node: with_own_scalars(node, with_fixed_sums))
    offers = _Offers(query, render)
    query, names = offers.without_unused(transformed(query, offers.visit)), (f"split_{number}" for number in itertools.count(1))
    return transformed(query, lambda node: with_split_quotients(node, names))


def with_passed_leaves(query: Query, parameters: Sequence[Datum]) -> Query:
    """Make the offers in a query that is about to be cut into stages, so that its exchanges pass leaves instead of texts.

    The result has only ordinary nodes.  It is the query itself if that has nothing to offer.
    """
    if NUMERIC not in {node.type for node in nodes_in(query)}:
        return query
    offers = _Offers(valued := with_parameters(query, parameters), None)
    changed = transformed(valued, offers.visit)
    return with_scalars_rewritten(offers.without_unused(changed), without_mark) if offers.has_offers else query


def with_fixed_sums(value: Scalar) -> Scalar:
    """Replace sums of plain DECIMALs by sums of numbers with a fixed scale, where these give the same digits."""
    return rewritten(value, lambda node: node if isinstance(node, SubQuery) else with_fixed_summands(node) or with_divided_sum(node))


class _Offers:
    """Rewrites the nodes of one query, from the inside out."""

    def __init__(self, query: Query, render: Render | None) -> None:
        """render: None if the query is not printed yet.  It then gets no candidates, which are SQL."""
        nodes = list(dict.fromkeys(relations_in(query)))
        self._render = render
        self._names = (f"{'part' if render else 'offered'}_{number}" for number in itertools.count(1))
        self._closed = closed_items(nodes)
        self._outputs = Counter([name for node in nodes if isinstance(node, Block) for name, _ in node.outputs])
        """How many blocks have an output of each name.  Copies of a sub-query share their names."""
        self._formulas: dict[str, Scalar] = {}
        """The value of a column, over the columns of its leaves."""
        self._parts: dict[str, list[str]] = {}
        """The outputs that were added for an output."""
        self._tables: dict[str, CommonTable] = {}
        self._single: set[str] = set()
        """The names of the queries in FROM and WITH that have at most one row."""
        self._totals: set[str] = set()
        """Their outputs."""

    @property
    def has_offers(self) -> bool:
        """Whether some query has offered leaves."""
        return bool(self._parts)

    def visit(self, node: Relational) -> Relational:
        """Rewrite a node whose inputs are rewritten."""
        if isinstance(node, Select):
            return self._taking(node)
        if isinstance(node, CteReference) and node.target in self._tables:
            return self._referring(node, self._tables[node.target])
        if not isinstance(node, Derived | CommonTable) or not isinstance(select := node.query, Select):
            return node
        if not select.group and is_grouped(select):
            self._single.add(node.name)
            self._totals.update(select.columns)
        offering = select if node.name in self._closed or select.is_distinct else self._offering(select)
        if isinstance(node, CommonTable):
            node = self._tables[node.name] = replace(node, query=offering, columns=(*node.columns, *offering.columns[len(node.columns) :]))
        return node if node.query is offering else replace(node, query=offering)

    def _offering(self, select: Select) -> Select:
        formulas, added = {} if is_grouped(select) else self._visible(select), dict[Scalar, str]()
        for name, value in select.outputs:
            if self._outputs[name] == 1 and is_costly(formula := _written(value, formulas)):
                with suppress(UnfitError):
                    skeleton, leaves = deferred(formula)
                    names = {leaf: added.setdefault(each, next(self._names)) for leaf, each in leaves.items()}
                    columns = {leaf: column(names[leaf], each.type, nullable=True) for leaf, each in leaves.items()}
                    self._formulas[name], self._parts[name] = with_leaves(skeleton, columns), list(names.values())
        return select.with_more(map(Output, added.values(), added)) if added else select

    def _referring(self, node: CteReference, table: CommonTable) -> CteReference:
        if table.name in self._single:
            self._single.add(node.name)
        columns = (*node.columns, *[f"{node.name}_{name}" for name in table.columns[len(node.columns) :]])
        names = dict(zip(table.query.columns, columns))
        self._formulas |= {new: with_names(self._formulas[old], names) for old, new in names.items() if old in self._parts}
        return node if columns == node.columns else replace(node, columns=columns)

    def _visible(self, select: Select) -> dict[str, Scalar]:
        """Return the formulas of the columns of a SELECT's items, as far as it has their leaves too."""
        columns = set(select.item_columns) if self._formulas else set()
        return {name: value for name, value in self._formulas.items() if name in columns and column_names([value]) <= columns}

    def _taking(self, select: Select) -> Select:
        formulas = self._visible(select)
        # Above its groups, a SELECT has only its keys.
        above = {id(value) for value in (*select.results, *group_keys(select.group))} if is_grouped(select) else set()

        def taken(value: Scalar) -> Scalar:
            if id(value) not in above:
                return rewritten(value, lambda node: _taken(node, formulas))
            return rewritten(value, lambda node: _in_aggregate(node, formulas, sums=not select.joins))

        changed = with_join_comparisons(select, with_own_scalars(select, taken) if formulas else select, self._single)
        if self._render is None:
            # Each stage will compute the digits only for the rows that pass its copy of the LIMIT.
            is_cut = select.limit is not None and bool(select.order) and not (above or select.is_distinct or select.is_star)
            return changed.with_results(lambda value: _written(value, formulas)) if is_cut else changed
        if formulas and not above and not select.joins and select.where is not None:
            # Only the rows that pass need digits, and DuckDB moves no condition below a call of Python.
            outputs = {name: _written(value, formulas) if isinstance(value, ColumnRef) else value for name, value in changed.outputs}
            changed = replace(changed, outputs=outputs_of(outputs))
        changed = with_candidate_extremes(changed, self._names, self._render)
        return with_late_outputs(changed, lambda value: value if above else _written(value, formulas), self._names, self._render)

    def without_unused(self, query: Query) -> Query:
        """Remove the leaves that nobody takes, and make those texts NULL whose leaves serve all uses."""
        if not self._parts:
            return query
        parts = {part for parts in self._parts.values() for part in parts}
        uses, used = _uses(relations_in(query), parts | self._parts.keys()), set[str]()
        _mark(used, uses[""], uses)
        # Without GROUP BY, an output without any use stays, because it may be the only aggregate.
        for name in reversed(self._parts):
            if name in self._totals and not used.issuperset(self._parts[name]):
                _mark(used, [name], uses)
        unused = parts - used

        def pruned(node: Relational) -> Relational:
            if isinstance(node, Select) and any(name in unused or name in self._parts for name, _ in node.outputs):
                nulls = {name: constant(None, NUMERIC) for name, _ in node.outputs if name in self._parts and name not in used}
                return replace(node, outputs=outputs_of({name: nulls.get(name, old) for name, old in node.outputs if name not in unused}))
            if isinstance(node, CommonTable | CteReference):
                table = self._tables.get(node.name if isinstance(node, CommonTable) else node.target)
                sources = node.columns if table is None else table.query.columns
                return replace(node, columns=tuple([name for name, source in zip(node.columns, sources) if source not in unused]))
            return node

        return transformed(query, pruned)


def closed_items(nodes: Sequence[Relational]) -> set[str]:
    """Return the names of the tables and queries whose further columns a `*` would pass to a place where they count."""
    pending, closed = [nodes[0]], set[str]()
    for node in nodes:
        pending += [each.query for each in node.sub_queries]
        pending += [node.left, node.right] if isinstance(node, Compound) else [node.query] if isinstance(node, CommonTable) else []
        pending += [node] if isinstance(node, Select) and node.is_distinct else []
    for node in pending:
        for item in node.items if isinstance(node, Block) and node.is_star else ():
            closed.add(item.target if isinstance(item, CteReference) else item.name if isinstance(item, Derived | TableInput) else "")
            pending.append(item.query if isinstance(item, Derived) else item)
    return closed


# ---- Uses that take leaves ----


def _taken(node: Scalar, formulas: dict[str, Scalar]) -> Scalar | None:
    """Replace the columns in a use that an estimate can serve."""
    is_number = isinstance(node, Cast) and node.type.is_numeric and node.operands[0].type == NUMERIC
    if isinstance(node, Comparison | IsNull) or is_number or call_of(node) in ROUNDINGS:
        return node.with_operands([_written(each, formulas) for each in node.operands])
    return node if isinstance(node, SubQuery) else None


def _in_aggregate(node: Scalar, formulas: dict[str, Scalar], *, sums: bool) -> Scalar | None:
    """Do the same in the operands of an aggregate.  sums: whether sum() and avg() take leaves, which they must divide for each row."""
    if not isinstance(node, AggregateCall) or not is_group_aggregate(node):
        return node if isinstance(node, SubQuery) else None
    if node.name in ("min", "max") or (sums and call_of(node) in _SUMS):
        return node.with_arguments([_written(each, formulas) for each in node.arguments])
    return node.with_operands([rewritten(each, lambda part: _taken(part, formulas)) for each in node.operands])


def _written(formula: Scalar, formulas: dict[str, Scalar]) -> Scalar:
    """Return a formula with those of its columns in it, unless no estimate could follow it then."""

    def replaced(node: Scalar) -> Scalar:
        if isinstance(node, ColumnRef):
            return formulas.get(node.name, node)
        if is_operation(node) or uncast(node) is not node:
            return node.with_operands(list(map(replaced, node.operands)))
        return rewritten(node, lambda part: _taken(part, formulas))

    if formulas.keys().isdisjoint(column_names([formula])):
        return formula
    written = replaced(formula)
    try:
        estimate_of(skeleton_of(uncast(written), lambda leaf: leaf_for(leaf, 0)))
    except UnfitError:
        return formula
    return written


# ---- Unused outputs ----


def _uses(nodes: Sequence[Relational], optional: set[str]) -> defaultdict[str, set[str]]:
    """Return the columns that each optional output and each column of WITH reads.  The empty name has those that are read in any case."""
    uses, tables = defaultdict[str, set[str]](set), {node.name: node for node in nodes if isinstance(node, CommonTable)}
    for node in nodes:
        if isinstance(node, CteReference):
            for name, source in zip(node.columns, tables[node.target].query.columns):
                uses[name].add(source)
        if isinstance(node, Select):
            for name, value in node.outputs:
                uses[name if name in optional else ""] |= _names_in([value])
        uses[""] |= _names_in(replace(node, outputs=()).scalars() if isinstance(node, Select) else node.scalars())
    return uses


def _names_in(values: Sequence[Scalar]) -> set[str]:
    nodes = own_nodes(*values)
    hidden = [name for node in nodes if isinstance(node, DuckdbText) for name in _NAMES.findall(node.text)]
    return {*hidden, *[node.name for node in nodes if isinstance(node, ColumnRef)]}


def _mark(used: set[str], names: Iterable[str], uses: defaultdict[str, set[str]]) -> None:
    pending = list(names)
    for name in pending:
        if name not in used:
            used.add(name)
            pending += uses[name]
