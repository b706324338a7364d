"""Takes the sub-queries that narrow scans out of a query for DuckDB.  They run first, and the rest is planned with their values.

    SELECT … FROM t WHERE day >= (SELECT max(day) - 7 FROM t) AND (id IN (SELECT …) OR code = 5)

        $1   SELECT max(day) - 7 FROM t
        $2   SELECT DISTINCT … LIMIT 1001
        then SELECT … FROM t WHERE day >= $1 AND (id = ANY ($2) OR code = 5)

The values are ordinary parameters of the rest.  So they give its scans their spans, blocks and index searches, the estimates see them,
and the row executor takes the rest if it has become small.

Invariants:
- A sub-query that is taken out refers to nothing around it, and has no volatile call.  So its value is the same wherever it stands.
- Nothing is planned before a run needs it.

Not here: running them, and what happens if one fails (`dsdb.sql.execute.operators.duckdb_operators`).
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import cached_property
from typing import Any, TypeAlias

import msgspec

from dsdb.sql.bind.queries.whole_query import WholeQuery
from dsdb.sql.bind.scalars.overloads import make_call
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.ir.relational import (
    CommonTable,
    CteReference,
    Derived,
    Output,
    Quantified,
    Query,
    Relational,
    Select,
    SubQuery,
    SubQueryKind,
    TableInput,
    own_nodes,
)
from dsdb.sql.ir.rewriting import find_relations, free_columns, rewritten, transformed, with_own_scalars
from dsdb.sql.ir.scalars import And, ColumnRef, Or, Scalar, call_of, column, constant, parameter
from dsdb.sql.plan.access.constraints import may_constrain
from dsdb.sql.plan.operators import DuckdbQuery, EarlyValue, EarlyValues, LatePlan
from dsdb.sql.plan.tree.scope import Options, Scope
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.types.key_forms import compare_alike
from dsdb.sql.types.sql_type import BIGINT, array_of
from dsdb.storage.datum import Datum

ITEMS_MAX = 1_000
"""Values of an IN that become an array.  DuckDB joins more of them itself."""
SUB_QUERIES_MAX = 8
"""Sub-queries that run before one query.  Each may cost a run of DuckDB."""

PlanPart: TypeAlias = Callable[[WholeQuery, Options], LatePlan]


def early_values_of(query: DuckdbQuery, tree: Query, scope: Scope, plan: PlanPart) -> EarlyValues:
    """Return the early values of DuckDB's operator for a tree."""
    return _EarlyValues(tree, scope, query.results, plan)


class _EarlyValues:
    """Implements `EarlyValues`."""

    def __init__(self, query: Query, scope: Scope, results: tuple[ResultColumn, ...], plan: PlanPart) -> None:
        self._query, self._scope, self._results, self._plan = query, scope, results, plan
        self.after = scope.count
        self.tables: Sequence[TableDescriptor] = [source.table for source in scope.planning.sources.values()]
        self.compiled: dict[object, list[Any]] = {}

    @cached_property
    def _nodes(self) -> dict[EarlyValue, SubQuery]:
        return {} if self._scope.has_volatile(self._query) else dict(_found_in(self._query))

    @property
    def values(self) -> Sequence[EarlyValue]:
        return list(self._nodes)[:SUB_QUERIES_MAX]

    def plan_value(self, value: EarlyValue, parameters: Sequence[Datum]) -> LatePlan:
        type_, name = self._nodes[value].type, value.query.columns[0]
        output, limit = Output(f"early_{name}", column(name, type_, nullable=True)), constant(value.rows_max + 1, BIGINT)
        rows = Select((output,), Derived(value.query, f"of_{output.name}"), is_distinct=value.is_list, limit=limit)
        return self._planned(rows, (ResultColumn(output.name, type_),), parameters, has_early_values=True)

    def plan_rest(self, known: Sequence[EarlyValue], parameters: Sequence[Datum]) -> LatePlan:
        numbers = {value: number for number, value in enumerate(known, self.after + 1)}

        def replaced(node: Relational) -> Relational:
            return with_own_scalars(node, lambda scalar: _with_parameters(scalar, numbers)) if node.sub_queries else node

        return self._planned(transformed(self._query, replaced), self._results, parameters, has_early_values=False)

    def _planned(self, query: Query, results: tuple[ResultColumn, ...], values: Sequence[Datum], *, has_early_values: bool) -> LatePlan:
        whole, options = as_statement(query, self._scope, results, values)
        return self._plan(whole, options._replace(has_early_values=has_early_values))


def as_statement(query: Query, scope: Scope, results: tuple[ResultColumn, ...], values: Sequence[Datum]) -> tuple[WholeQuery, Options]:
    """Return what the planner needs to plan a part of a statement again, for a run with some parameters."""
    planning, names = scope.planning, dict.fromkeys([table.name for table in find_relations(query, TableInput)])
    whole = WholeQuery(tree=query, columns=results, sources=tuple([planning.sources[name] for name in names]))
    return whole, planning.options._replace(values=values, reads_past=scope.reads_past, is_rewritten=True, has_early_values=False)


def _found_in(query: Query) -> Iterator[tuple[EarlyValue, SubQuery]]:
    """Yield the outermost sub-queries that are compared with columns in WHERE or ON, and could stand alone."""
    nodes: list[Relational] = [query]
    for node in nodes:
        conditions = [node.where, *[join.on for join in node.joins]] if isinstance(node, Select) and node.sub_queries else []
        found = [pair for each in conditions if each is not None for pair in _compared(each) if _stands_alone(pair[0].query)]
        yield from found
        nodes += [child for child in node.children if not any(child is value.query for value, _ in found)]


def _compared(condition: Scalar) -> Iterator[tuple[EarlyValue, SubQuery]]:
    if isinstance(condition, And | Or):
        for part in condition.operands:
            yield from _compared(part)
    elif (rows := _list_of(condition)) is not None:
        yield EarlyValue(rows.query, is_list=True, rows_max=ITEMS_MAX), rows
    elif may_constrain(condition) and ColumnRef in map(type, nodes := own_nodes(condition)):
        yield from [
            (EarlyValue(each.query, is_list=False, rows_max=1), each) for each in nodes if _is_value(each) and isinstance(each, SubQuery)
        ]


def _is_value(node: Scalar) -> bool:
    return isinstance(node, SubQuery) and node.kind is SubQueryKind.VALUE and not (node.type.is_array or node.type.is_row)


def _list_of(test: Scalar) -> SubQuery | None:
    """Return the sub-query of `a IN (…)` or `a = ANY (ARRAY(…))`, with the type of its items, if an array of these can pin a key."""
    rows = test.operands[1] if (isinstance(test, Quantified) and test.is_in) or call_of(test) == "=ANY(any,anyarray)" else None
    if not isinstance(rows, SubQuery) or rows.kind not in (SubQueryKind.ANY, SubQueryKind.ARRAY):
        return None
    subject, item = test.operands[0].type, rows.type if rows.kind is SubQueryKind.ANY else rows.type.element
    if item is None or any(each.is_array or each.is_row or not each.has_plain_equality for each in (subject, item)):
        return None
    return msgspec.structs.replace(rows, type=item) if compare_alike(subject, item, only_equality=True) else None


def _stands_alone(query: Query) -> bool:
    named = {each.target for each in find_relations(query, CteReference)}
    return not free_columns(query) and named <= {cte.name for cte in find_relations(query, CommonTable)}


def _with_parameters(scalar: Scalar, numbers: Mapping[EarlyValue, int]) -> Scalar:
    def replace(node: Scalar) -> Scalar | None:
        if (rows := _list_of(node)) is not None and (number := numbers.get(EarlyValue(rows.query, is_list=True, rows_max=ITEMS_MAX))):
            return make_call("=ANY", [rewritten(node.operands[0], replace), parameter(number, array_of(rows.type))], None)
        if not isinstance(node, SubQuery):
            return None
        number = numbers.get(EarlyValue(node.query, is_list=False, rows_max=1)) if _is_value(node) else None
        return node if number is None else parameter(number, node.type)

    return rewritten(scalar, replace)
