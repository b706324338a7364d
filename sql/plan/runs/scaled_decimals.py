"""Rewrites one run of a query so that it computes with the numbers of plain DECIMAL columns, and not with their texts.

The scan gives such a column also as a DECIMAL(p, s), if its values allow that (`dsdb.sql.duckdb.scaled_arrays`).  If they differ
in their scales, it gives these too.  Sums, differences and products are then exact in DuckDB, and their scales are integers:

    price > 5             ─▶   price_value > 5
    sum(price * 3)        ─▶   sum(price_value * 3), cut to max(price_scale + 0) digits after the point

Comparisons, quotients, sums, averages and extremes take the numbers.  All other uses keep the texts.

A local query sees its values first.  A stage is printed before that, so it gets a second query for the forms that the statistics suggest.

Invariants:
- The results stay the same.  A number has at most _DIGITS_MAX digits, so neither it nor its sum overflows.
- The changed plans serve only to print the queries of one run.  Their leaves ship columns that no table has.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from decimal import Decimal
from typing import NamedTuple

import msgspec
import pyarrow as pa

from dsdb.sql.duckdb.formulas.offers import closed_items
from dsdb.sql.duckdb.formulas.parts import average_of, is_fixed_number
from dsdb.sql.duckdb.scaled_arrays import likely_form
from dsdb.sql.functions import OVERLOADS, FunctionKind, Overload
from dsdb.sql.functions.decimals import decimal_of, lack_common_type, precision_and_scale, sum_aggregate_type
from dsdb.sql.functions.registry import NOT_CONSTANT
from dsdb.sql.ir.properties import is_grouped
from dsdb.sql.ir.relational import Derived, Output, Relational, Select, SubQuery, TableInput, group_keys
from dsdb.sql.ir.rewriting import (
    column_names,
    has_query,
    nodes_in,
    relations_in,
    rewritten,
    substitute_parameters,
    transformed,
    with_own_scalars,
    with_parameters,
)
from dsdb.sql.ir.scalars import (
    AggregateCall,
    Call,
    Cast,
    ColumnRef,
    Comparison,
    Constant,
    Scalar,
    call,
    call_of,
    cast_of,
    column,
    column_of,
    constant,
    decimal_type,
    type_of,
)
from dsdb.sql.plan.duckdb_plans.select import LeafPlan, SelectPlan
from dsdb.sql.plan.estimates.selectivity import StatisticsOf
from dsdb.sql.plan.runs.hoisted_calls import passes_many
from dsdb.sql.ports.stage_graph import ScaledForm
from dsdb.sql.types.sql_type import BIGINT, INT, NUMERIC, SqlType
from dsdb.storage.datum import Datum
from dsdb.storage.encoding.row_arrow import field_name

_DIGITS_MAX = 26
_ARITHMETIC = frozenset({*[f"{name}(numeric,numeric)" for name in "+-*"], "neg(numeric)", "abs(numeric)"})
_AGGREGATES = frozenset({"sum(numeric)", "avg(numeric)", "min(any)", "max(any)"})


def _own(name: str, duckdb: str, kind: FunctionKind = FunctionKind.SCALAR) -> Overload:
    """Make a function that only DuckDB has, and that no statement can name."""
    return Overload(name=name, arguments=("each", "each"), result="each", duckdb=duckdb, kind=kind)


_CUT = _own("CUT", "invoke(lambda t, s: rtrim(left(t, strpos(t, '.') + s), '.'), {0}, {1})")
_ADDED, _GREATER = _own("ADDED_SCALES", "(CAST({0} AS INTEGER) + {1})"), _own("GREATER_SCALE", "greatest({0}, {1})")
_OF_VALUES = _own("SCALE_OF_VALUES", "max(CASE WHEN {0} IS NOT NULL THEN {1} END){c}", FunctionKind.AGGREGATE)
_OF_EXTREME = {name: _own(f"SCALE_OF_{name.upper()}", f"arg_{name}({{1}}, {{0}}){{c}}", FunctionKind.AGGREGATE) for name in ("min", "max")}


class Scaled(NamedTuple):
    """A plain DECIMAL as a number of fixed scale.  scale: its own digits after the point; None if these are the number's."""

    value: Scalar
    scale: Scalar | None = None


def scaled_column(name: str, form: ScaledForm) -> Scaled:
    """Make the further columns of a column."""
    value = column(f"{name}_value", decimal_of(form.precision, form.scale), nullable=True)
    return Scaled(value, column(f"{name}_scale", INT, nullable=True) if form.has_scales else None)


def gaining_columns(plan: SelectPlan, leaf: LeafPlan, parameters: Sequence[Datum], statistics_of: StatisticsOf) -> list[str]:
    """Return the columns of a leaf whose numbers the query would read."""
    names = [name for name, position in leaf.columns if leaf.is_numeric(position)]
    if not names:
        return []
    trial = with_scaled_columns(plan, dict.fromkeys(names, ScaledForm(1, 0, has_scales=False)), parameters)
    [changed] = [each for each in trial.leaves if each.input_name == leaf.input_name]
    # A column that is only passed on gains nothing.
    trees = [*changed.filters, *filter(None, [trial.gateway])]
    read = {column_of(operand) for tree in trees for node in nodes_in(tree) for operand in node.operands}
    names = [name for name in names if f"{name}_value" in read]
    if names and not passes_many(leaf, parameters, statistics_of):
        return [name for name in names if name in column_names(leaf.filters)]
    return names


def likely_forms(plan: SelectPlan, parameters: Sequence[Datum], statistics_of: StatisticsOf) -> dict[str, ScaledForm]:
    """Return the forms that the tables' samples suggest for the columns that would gain."""
    forms = {}
    for leaf in plan.leaves:
        if (statistics := statistics_of(leaf.table)) is None:
            continue
        for name in gaining_columns(plan, leaf, parameters, statistics_of):
            sample = statistics.sample_columns.get(field_name(leaf.table.columns[dict(leaf.columns)[name]].column_id))
            if sample is not None and pa.types.is_string(sample.type) and (form := likely_form(sample)) is not None:
                forms[name] = form
    return forms


def with_scaled_columns(plan: SelectPlan, forms: Mapping[str, ScaledForm], parameters: Sequence[Datum]) -> SelectPlan:
    """Return a plan whose leaves only scan and filter, with the numbers of some of their columns."""
    assert plan.gateway is not None, "a streaming plan has only a leaf"
    gateway, columns = with_parameters(plan.gateway, parameters), {name: scaled_column(name, form) for name, form in forms.items()}
    closed, leaves, given = closed_items(relations_in(gateway)), [], dict[str, tuple[str, ...]]()
    for leaf in plan.leaves:
        own = [columns[name] for name in leaf.shipped if name in columns and leaf.input_name not in closed]
        given[leaf.input_name] = tuple([name for each in own for name in sorted(column_names(filter(None, each)))])
        filters = tuple([_rewritten(substitute_parameters(each, parameters), columns) for each in leaf.filters])
        leaves.append(msgspec.structs.replace(leaf, filters=filters, shipped=(*leaf.shipped, *given[leaf.input_name]), texts={}))
    known = dict(columns)

    def changed(node: Relational) -> Relational:
        if isinstance(node, TableInput):
            return replace(node, columns=(*node.columns, *given.get(node.name, ())))
        if isinstance(node, Derived) and isinstance(node.query, Select) and node.name not in closed:
            return replace(node, query=_passing(node.query, known))
        return _taking(node, _visible(node, known)) if isinstance(node, Select) else node

    return msgspec.structs.replace(plan, gateway=transformed(gateway, changed), leaves=tuple(leaves), texts={}, memos={})


def _visible(select: Select, known: Mapping[str, Scaled]) -> dict[str, Scaled]:
    own = set(select.item_columns)
    return {name: each for name, each in known.items() if name in own and column_of(each.value) in own}


def _passing(select: Select, known: dict[str, Scaled]) -> Select:
    """Make a SELECT give the numbers of the columns that it passes on, and add them to those known."""
    visible = {} if select.is_distinct or is_grouped(select) else _visible(select, known)
    for name, value in select.outputs:
        if (old := visible.get(column_of(value) or "")) is not None:
            known[name] = new = scaled_column(name, ScaledForm(*precision_and_scale(old.value.type), old.scale is not None))
            select = select.with_more([Output(column_of(one) or "", other) for one, other in zip(new, old) if one and other])
    return select


def _taking(select: Select, columns: Mapping[str, Scaled]) -> Select:
    # Above its groups, a SELECT has only its keys.
    above = {id(value) for value in (*select.results, *group_keys(select.group))} if is_grouped(select) else set()

    def in_aggregates(node: Scalar) -> Scalar | None:
        if isinstance(node, AggregateCall) and node.over is None:
            return _rewritten(node, columns)
        return node if isinstance(node, SubQuery) else None

    def taken(value: Scalar) -> Scalar:
        return rewritten(value, in_aggregates) if id(value) in above else _rewritten(value, columns)

    return with_own_scalars(select, taken) if columns else select


def _rewritten(value: Scalar, columns: Mapping[str, Scaled]) -> Scalar:
    def replaced(node: Scalar) -> Scalar | None:
        if isinstance(node, SubQuery):
            return node
        is_aggregate = isinstance(node, AggregateCall) and call_of(node) in _AGGREGATES and not node.is_distinct and not has_query(node)
        if not (is_aggregate or isinstance(node, Comparison) or call_of(node) == "/(numeric,numeric)"):
            return None
        found = [
            _scaled(each, columns) if each.type == NUMERIC and column_names([each]) & columns.keys() else None for each in node.operands
        ]
        if isinstance(node, AggregateCall):
            return found[0] and _aggregated(node, found[0])
        # The scale of a quotient depends on those of its operands.
        numbers = [each.value if each and (each.scale is None or isinstance(node, Comparison)) else None for each in found]
        operands = [_rewritten(old, columns) if new is None else cast_of(new, NUMERIC) for old, new in zip(node.operands, numbers)]
        return _compared(node, operands) if isinstance(node, Comparison) and any(numbers) else node.with_operands(operands)

    return rewritten(value, replaced)


def _compared(node: Comparison, operands: Sequence[Scalar]) -> Scalar:
    """Compare numbers of fixed scale, if both sides are such."""
    numbers = [each.value for each in [_scaled(operand, {}) for operand in operands] if each is not None]
    return node.with_operands(numbers if len(numbers) == len(operands) and not lack_common_type(list(map(type_of, numbers))) else operands)


def _scaled(node: Scalar, columns: Mapping[str, Scaled]) -> Scaled | None:
    """Return an expression over numbers of fixed scale; None if it needs a text, or too many digits."""
    if isinstance(node, Constant) and node.type == NUMERIC and isinstance(node.value, Decimal):
        node = constant(node.value, decimal_type(node.value))
    if is_fixed_number(node.type):
        return Scaled(node) if precision_and_scale(node.type)[0] <= _DIGITS_MAX else None
    if isinstance(node, ColumnRef):
        return columns.get(node.name)
    if isinstance(node, Cast) and node.type == NUMERIC and is_fixed_number(node.operands[0].type):
        return _scaled(node.operands[0], columns)
    if not isinstance(node, Call) or node.overload.key not in _ARITHMETIC or node.overload.result_rule is None:
        return None
    operands = [each for each in [_scaled(operand, columns) for operand in node.operands] if each is not None]
    if len(operands) < len(node.operands):
        return None
    values = [cast_of(each.value, decimal_of(*precision_and_scale(each.value.type))) for each in operands]
    type_ = node.overload.result_rule(list(map(type_of, values)), [NOT_CONSTANT] * len(values))
    if not is_fixed_number(type_) or precision_and_scale(type_)[0] > _DIGITS_MAX:
        return None
    scales = [each.scale or constant(each.value.type.scale or 0, INT) for each in operands]
    scale = scales[0] if len(scales) == 1 else call(_ADDED if node.name == "*" else _GREATER, scales, INT, nullable=True)
    return Scaled(call(node.overload, values, type_, nullable=True), scale if any(each.scale for each in operands) else None)


def _aggregated(node: AggregateCall, number: Scaled) -> Scalar:
    def of(overload: Overload, type_: SqlType, *arguments: Scalar) -> Scalar:
        return msgspec.structs.replace(node.with_arguments(arguments), overload=overload, type=type_, declared=None)

    value = number.value
    if node.name in _OF_EXTREME:
        result = of(node.overload, value.type, value)
    else:
        result = of(OVERLOADS["sum(numeric)"], sum_aggregate_type([value.type], ()), value)
    result = cast_of(result, NUMERIC)
    if number.scale is not None:
        scale = of(_OF_EXTREME.get(node.name, _OF_VALUES), INT, value, number.scale)
        result = call(_CUT, [result, scale], NUMERIC, nullable=True)
    return average_of(result, of(OVERLOADS["count(each)"], BIGINT, value)) if node.name == "avg" else result
