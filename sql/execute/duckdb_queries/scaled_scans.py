"""Gives the scans of a local query the numbers of their plain DECIMALs, and makes the query read these (`scaled_decimals`)."""

from collections.abc import Mapping, Sequence

import msgspec
import pyarrow as pa

from dsdb.sql.duckdb.runtime.scaled_columns import ScaledColumns
from dsdb.sql.functions.decimals import decimal_of
from dsdb.sql.ir.rewriting import column_names
from dsdb.sql.ir.scalars import column_of
from dsdb.sql.plan.estimates.selectivity import StatisticsOf
from dsdb.sql.plan.runs.hoisted_calls import passes_many
from dsdb.sql.plan.runs.scaled_decimals import Scaled, gaining_columns, scaled_column, with_scaled_columns
from dsdb.sql.plan.runs.stages import scan_name
from dsdb.sql.plan.strategy import RunLocally
from dsdb.sql.resources.memory_budget import tied
from dsdb.sql.resources.worker_thread import run_in_thread_if_heavy
from dsdb.storage.datum import Datum

SCALED_ROWS_MIN = 20_000
"""Smaller tables gain nothing."""


async def with_scaled_scans(
    strategy: RunLocally, scans: Mapping[str, pa.Table], parameters: Sequence[Datum], cache: ScaledColumns, statistics_of: StatisticsOf
) -> tuple[RunLocally, dict[str, pa.Table]]:
    """Return the strategy with another printed plan, and the scans with further columns.  scans: by `scan_name`."""
    plan, tables, columns = strategy.printed, dict(scans), dict[str, Scaled]()
    for leaf in strategy.plan.leaves:
        if len(table := scans[scan_name(leaf)]) < SCALED_ROWS_MIN or not any(leaf.is_numeric(position) for _, position in leaf.columns):
            continue
        names = await run_in_thread_if_heavy(gaining_columns, plan, leaf, parameters)
        if names and not passes_many(leaf, parameters, statistics_of):
            names = [name for name in names if name in column_names(leaf.filters)]
        # Join keys may have chosen the rows, which are then a copy for this run.
        is_kept = all(edge.target != leaf.input_name for edge in plan.edges)
        for name in names:
            if (found := await cache.of(table.column(name), is_kept=is_kept)) is not None:
                columns[name] = scaled_column(name, decimal_of(found.precision, found.scale), has_scales=found.scales is not None)
                for node, array in zip(columns[name], (found.values, found.scales)):
                    table = table if node is None else tied(table.append_column(column_of(node), array), table)
        tables[scan_name(leaf)] = table
    if not columns:
        return strategy, tables
    return msgspec.structs.replace(strategy, printed=await run_in_thread_if_heavy(with_scaled_columns, plan, columns, parameters)), tables
