"""Gives the scans of a local query or a stage the numbers of their plain DECIMALs, and makes the query read these (`scaled_decimals`)."""

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import NamedTuple, cast

import msgspec
import pyarrow as pa

from dsdb.sql.duckdb.runtime.scaled_columns import ScaledColumns
from dsdb.sql.duckdb.scaled_arrays import ScaledColumn
from dsdb.sql.ir.scalars import column_of
from dsdb.sql.plan.estimates.selectivity import StatisticsOf
from dsdb.sql.plan.runs.scaled_decimals import gaining_columns, scaled_column, with_scaled_columns
from dsdb.sql.plan.runs.stages import scan_name, uses_parameters
from dsdb.sql.plan.strategy import RunLocally
from dsdb.sql.ports.stage_graph import ScaledForm, Stage
from dsdb.sql.resources.memory_budget import tied
from dsdb.sql.resources.worker_thread import run_in_thread_if_heavy
from dsdb.storage.datum import Datum

SCALED_ROWS_MIN = 20_000
"""Smaller tables gain nothing."""


class _Memo(NamedTuple):
    """A result of planning, and what it was made of."""

    gateway: object
    leaves: object
    forms: object
    made: object


async def with_scaled_scans(
    strategy: RunLocally, scans: Mapping[str, pa.Table], parameters: Sequence[Datum], cache: ScaledColumns, statistics_of: StatisticsOf
) -> tuple[RunLocally, dict[str, pa.Table]]:
    """Return the strategy with another printed plan, and the scans with further columns.  scans: by `scan_name`."""
    plan, tables, forms = strategy.printed, dict(scans), dict[str, ScaledForm]()
    for leaf in strategy.plan.leaves:
        if len(table := scans[scan_name(leaf)]) < SCALED_ROWS_MIN or not any(leaf.is_numeric(position) for _, position in leaf.columns):
            continue
        # Join keys may have chosen the rows, which are then a copy for this run.
        is_kept = all(edge.target != leaf.input_name for edge in plan.edges)
        for name in await _planned(strategy, leaf.input_name, partial(gaining_columns, plan, leaf, parameters, statistics_of)):
            if (found := await cache.of(table.column(name), is_kept=is_kept)) is not None:
                forms[name], table = found.form, _with_numbers(table, name, found)
        tables[scan_name(leaf)] = table
    if not forms:
        return strategy, tables
    printed = await _planned(strategy, "", partial(with_scaled_columns, plan, forms, parameters), forms)
    return msgspec.structs.replace(strategy, printed=printed), tables


async def _planned[T](strategy: RunLocally, name: str, make: Callable[[], T], forms: object = None) -> T:
    """Return a result of planning.  A query without parameters keeps the last one of each name, with the texts that were printed of it."""
    plan, key = strategy.printed, f"scaled {name}"
    kept = plan.memos.get(key)
    # Changed copies of a plan may share its memos.
    if isinstance(kept, _Memo) and kept.gateway is plan.gateway and kept.leaves is plan.leaves and kept.forms == forms:
        return cast(T, kept.made)
    made = await run_in_thread_if_heavy(make)
    if plan is strategy.plan and not await run_in_thread_if_heavy(uses_parameters, plan):
        plan.memos[key] = _Memo(plan.gateway, plan.leaves, forms, made)
    return made


async def scaled_stage(stage: Stage, inputs: Mapping[str, pa.Table], cache: ScaledColumns) -> tuple[str, Mapping[str, pa.Table]]:
    """Return the scaled query of a stage and its inputs, if it has one and the values fit it.  Otherwise return the ordinary ones."""
    if stage.scaled is None:
        return stage.sql, inputs
    tables = dict(inputs)
    for scan in stage.scans:
        is_kept = all(edge.target != scan.name for edge in stage.edges)
        for name in sorted(stage.scaled.forms.keys() & set(inputs[scan.table_name].column_names)):
            if (found := await cache.of(inputs[scan.table_name].column(name), is_kept=is_kept, form=stage.scaled.forms[name])) is None:
                return stage.sql, inputs
            tables[scan.table_name] = _with_numbers(tables[scan.table_name], name, found)
    return stage.scaled.sql, tables


def _with_numbers(table: pa.Table, name: str, found: ScaledColumn) -> pa.Table:
    for node, array in zip(scaled_column(name, found.form), (found.values, found.scales)):
        table = table if node is None else tied(table.append_column(column_of(node), array), table)
    return table
