"""Nodes whose size limits are so small that a few rows count as many.

Blocks have eight rows in several pages and runs, record batches a few rows, writes of four rows are large, and semi-joins always apply.
Values of 40 bytes are stored apart from their rows.
Equal queries run in different ways: locally, as graphs of stages with any exchanges, gathered, and with late materialisation.
Indexes are intersected if that spares any lookup.
A process begins with one slot, so that concurrent transactions wait for admission.

with small_sizes(): dsdb.connect()                       an embedded node
python -m tests.differential.small_sizes start …         `dsdb start`, as the launcher of a `ProcessCluster`
"""

from __future__ import annotations

import contextlib
import random
import sys
from collections.abc import Iterator, Sequence
from functools import partial
from typing import Any
from unittest import mock

import msgspec

from dsdb.flow import fragment, local_scan, scanning, task
from dsdb.node import parts
from dsdb.sql.ddl.tables import table_change
from dsdb.sql.duckdb.runtime import query_runner
from dsdb.sql.execute.duckdb_queries import key_transfer, local_scans, scaled_scans, select
from dsdb.sql.execute.operators import bulk_limits, scans
from dsdb.sql.execute.writes import mutate, trigger_batches
from dsdb.sql.plan import strategy
from dsdb.sql.plan.duckdb_plans.select import SelectPlan
from dsdb.sql.plan.exchanges import builder, early_groups, one_node, printing, sizes
from dsdb.sql.plan.runs import late_materialisation, semi_joins, stages, text_codes
from dsdb.sql.plan.tree import scans as planned_scans
from dsdb.sql.ports.stages import TableScan
from dsdb.storage.columnar.caches import column_cache
from dsdb.storage.columnar.format import chunk
from dsdb.storage.columnar.nearest import search
from dsdb.storage.columnar.scans import merge
from dsdb.storage.encoding import references
from dsdb.store.requests import column_refresh
from dsdb.store.store_config import StoreConfig
from tests.storage.small_pages import SMALL_LIMITS

BLOCK_ROWS = 8

_FOLDS_SOON = partial(
    StoreConfig,
    fold_look_s=0.05,
    fold_quiet_s=0.1,
    fold_rest_s=0.2,
    fold_busy_writes=16,
    fold_range_bytes_min=1,
    fold_versions_min=1,
    fold_rest_versions=1,
    fold_batch_versions=64,
    fold_block_rows=BLOCK_ROWS,
    fold_share=1.0,
)


_chance = random.Random(1)
"""Random, because taking turns could coincide with the calls of one query."""
_is_here = local_scan.LocalReader.has
_choose = strategy.Strategist.choose
_plan_keys_first = late_materialisation.plan_keys_first


async def _run_locally_sometimes(reader: local_scan.LocalReader, scans: Sequence[TableScan]) -> bool:
    """Run a third of the queries locally, if the node has all their rows."""
    return _chance.random() < 1 / 3 and await _is_here(reader, scans)


def _materialise_late_sometimes(*rest: Any) -> late_materialisation.KeysFirst | None:
    """Use late materialisation in half of the queries that allow it."""
    return _plan_keys_first(*rest) if _chance.random() < 0.5 else None


async def _distribute_sometimes(strategist: strategy.Strategist, query: SelectPlan) -> strategy.Strategy:
    """Run half of the queries as graphs of stages."""
    is_forced = strategist.distribute is strategy.Distribute.AUTO and _chance.random() < 0.5
    return await _choose(msgspec.structs.replace(strategist, distribute=strategy.Distribute.ALWAYS) if is_forced else strategist, query)


def _any_cost(*_: object) -> float:
    """Let chance decide between broadcasts, repartitions and later joins."""
    return _chance.choice([1.0, 1e3, 1e9]) * _chance.random()


def _as_for_several_nodes(*arguments: Any) -> sizes.Sizes:
    """Plan repartitions also for a lone node."""
    found = sizes.Sizes(*arguments)
    found.nodes = max(found.nodes, 2)
    return found


def small_bulk_limits(rows_one_by_one_max: int = 0) -> contextlib.AbstractContextManager[object]:
    """Let writes of few rows work on Arrow columns, in several batches, runs and blocks."""
    limits = {"BLOCK_ROWS_MIN": 1, "BLOCK_ROWS_MAX": BLOCK_ROWS, "GATHER_ROWS": 2 * BLOCK_ROWS, "ENTRIES_GATHERED": 2, "SPAN_BYTES": 2_000}
    limits |= {"ENTRIES_MIN": 2 * BLOCK_ROWS, "COMMITTED_KEYS_MAX": 3 * BLOCK_ROWS}
    return mock.patch.multiple(bulk_limits, ROWS_ONE_BY_ONE_MAX=rows_one_by_one_max, LOOKED_UP_KEYS_MAX=4, **limits)


@contextlib.contextmanager
def small_sizes(seed: int = 1) -> Iterator[None]:
    """Give small limits to nodes that start within the context.  Limits of queries apply to the whole process until it ends."""
    _chance.seed(seed)
    with contextlib.ExitStack() as stack:
        for module, name, value in (
            *SMALL_LIMITS,
            (parts, "StoreConfig", _FOLDS_SOON),
            (table_change, "SMALL_ROWS_MAX", 2 * BLOCK_ROWS),
            (references, "ROW_BYTES_MIN", 64),
            (fragment, "FIRST_QUERY_ROWS", 3),
            (fragment, "QUERY_ROWS", 12),
            (scanning, "BATCH_ROWS", 5),
            (scanning, "ALONE_ROWS", 3),
            (column_cache, "WIDE_COLUMNS", 5),
            (chunk, "DICTIONARY_SHARE", 1),
            (merge, "FEW_ROWS_SHARE", 2),
            (search, "EXACT_ROWS_MAX", 2),
            (search, "STEP_ROWS", 12),
            (semi_joins, "WAITING_ROWS_MIN", 1),
            (semi_joins, "NARROWED_SHARE", 1.0),
            (scanning, "LISTED_PIECES", 1),
            (scanning, "LISTED_ROWS", 2),
            (mutate, "BATCH_ROWS", 11),
            (bulk_limits, "CALLS_GATHERED", 9),
            (bulk_limits, "JOINED_RUNS_MIN", 2),
            (trigger_batches, "EVENTS_MAX", 13),
            (scans, "BATCH_ROWS_MAX", 2),
            (scans, "FILTERED_ROWS_MIN", 1),
            (scans, "BATCHED_ROWS_MAX", 2),
            (planned_scans, "INTERSECTION_COST", -planned_scans.SPAN_COST),
            (planned_scans, "INTERSECTED_ENTRY_COST", 0.001),
            (select, "NUMBERED_ROWS_MIN", 3),
            (select, "NUMBERED_SHARE_MAX", 1e9),
            (late_materialisation, "ROWS_MIN", 1),
            (late_materialisation, "LOOKUP_ROWS", 1),
            (late_materialisation, "SPARED_COLUMNS_MIN", 0),
            (strategy, "SLICED_ROWS_MIN", 1),
            (strategy, "plan_keys_first", _materialise_late_sometimes),
            (local_scan.LocalReader, "has", _run_locally_sometimes),
            (query_runner, "STEPS_ROWS_MIN", 4),
            (local_scans, "LARGE_ROWS_MIN", 1),
            (key_transfer, "PASSING_SHARE_MAX", 1),
            (stages, "GAPS_ROWS_MIN", 4),
            (strategy, "EARLY_GROUPS_ROWS_MIN", 4),
            (one_node, "TEXT_KEYS_MIN", 0),
            (one_node, "LEAST", builder.Thresholds(0, 0)),
            (early_groups, "LONE_KEYS_BYTES", 0),
            (early_groups, "LONE_ROWS_PER_KEY", 0),
            (text_codes, "CODED_ROWS_MIN", 1),
            (scaled_scans, "SCALED_ROWS_MIN", 1),
            (strategy.Strategist, "choose", _distribute_sometimes),
            (printing, "Sizes", _as_for_several_nodes),
            *[(sizes.Sizes, name, _any_cost) for name in ("scan_cost", "broadcast_cost", "repartition_cost")],
            (sizes, "KEY_SHARE_MAX", 1.0),
            (task, "LARGE_ROWS_MIN", 0),
            (task, "RETURNED_BYTES_MAX", 64),
            (task, "FILTERED_BYTES", 64),
            (column_refresh, "LOOK_S", 0.01),
            (column_refresh, "REFRESH_SHARE", 1.0),
        ):
            stack.enter_context(mock.patch.object(module, name, value))
        stack.enter_context(small_bulk_limits(3))
        yield


def main() -> None:
    from dsdb.cli.main import main as run

    with small_sizes(), mock.patch("dsdb.session.admission.SLOTS", 1), mock.patch("dsdb.load_control.SLOTS", 1):
        run([*sys.argv[1:], *["--python"] * (sys.argv[1:2] == ["start"])], prog_name="dsdb")


if __name__ == "__main__":
    main()
