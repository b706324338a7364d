"""Rewrites one run of a query so that it computes with the numbers of plain DECIMAL columns, and not with their texts.

The scan gives such a column also as a DECIMAL(p, s), if its values allow that (`dsdb.sql.duckdb.scaled_arrays`).  Sub-queries in FROM pass
these numbers on, and expressions, ORDER BY and the conditions of correlated sub-queries take them (`scaled_values`).

A local query sees its values first.  A stage is printed before that, so it gets a second query for the forms that the statistics suggest.

Invariants:
- The changed plans serve only to print the queries of one run.  Their leaves ship columns that no table has.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial

import msgspec
import pyarrow as pa

from dsdb.sql.duckdb.formulas.offers import closed_items
from dsdb.sql.duckdb.scaled_arrays import likely_form
from dsdb.sql.functions.decimals import decimal_of, precision_and_scale
from dsdb.sql.ir.properties import is_grouped
from dsdb.sql.ir.relational import Derived, Output, Relational, Select, SubQuery, TableInput, group_keys
from dsdb.sql.ir.rewriting import (
    column_names,
    find_relations,
    nodes_in,
    relations_in,
    rewritten,
    substitute_parameters,
    transformed,
    with_own_scalars,
    with_parameters,
    written_order,
)
from dsdb.sql.ir.scalars import (
    AggregateCall,
    ColumnRef,
    Scalar,
    column,
    column_of,
)
from dsdb.sql.plan.duckdb_plans.select import LeafPlan, SelectPlan
from dsdb.sql.plan.estimates.selectivity import StatisticsOf
from dsdb.sql.plan.runs.hoisted_calls import passes_many
from dsdb.sql.plan.runs.scaled_values import Scaled, number_of, with_scaled_values
from dsdb.sql.ports.stage_graph import ScaledForm
from dsdb.sql.types.sql_type import INT
from dsdb.storage.datum import Datum
from dsdb.storage.encoding.row_arrow import field_name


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
    assert trial.gateway is not None, "a streaming plan has only a leaf"
    [changed] = [each for each in trial.leaves if each.input_name == leaf.input_name]
    # A column that is only passed on gains nothing.
    trees = [*changed.filters, trial.gateway]
    read = {column_of(operand) for tree in trees for node in nodes_in(tree) for operand in node.operands}
    read |= {column_of(key.value) for each in find_relations(trial.gateway, Select) for key in each.order}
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
        filters = tuple([with_scaled_values(substitute_parameters(each, parameters), columns) for each in leaf.filters])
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
            return with_scaled_values(node, columns)
        return node if isinstance(node, SubQuery) else None

    def taken(value: Scalar) -> Scalar:
        if id(value) in above:
            return rewritten(value, in_aggregates)
        return with_scaled_values(rewritten(value, partial(_correlated, columns=columns)), columns)

    if not columns:
        return select
    if not above and not select.is_distinct:
        found = [number_of(key.value, columns) for key in written_order(select)]
        # The copy of an output would be evaluated again.
        order = [key.of(each.value) if each and isinstance(each.value, ColumnRef) else key for key, each in zip(select.order, found)]
        select = replace(select, order=tuple(order))
    return with_own_scalars(select, taken)


def _correlated(node: Scalar, columns: Mapping[str, Scaled]) -> Scalar | None:
    """Let the conditions within a sub-query take the numbers of outer columns."""

    def taken(condition: Scalar | None) -> Scalar | None:
        return condition and with_scaled_values(condition, columns)

    def changed(inner: Relational) -> Relational:
        if not isinstance(inner, Select):
            return inner
        return replace(inner, where=taken(inner.where), joins=tuple([join._replace(on=taken(join.on)) for join in inner.joins]))

    if not isinstance(node, SubQuery):
        return None
    return node if column_names([node]).isdisjoint(columns) else node.with_query(transformed(node.query, changed))
