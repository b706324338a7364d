"""Turns a tree of operators into the functions that run it (`run.Producer`)."""

from collections.abc import Callable
from typing import Any

from dsdb.large_imports import deferrable_imports
from dsdb.sql.execute.operators import (
    candidates,
    duckdb_operators,
    groups,
    joins,
    locks,
    next_values,
    project_set,
    scans,
    sets,
    steps,
    windows,
)
from dsdb.sql.execute.operators.pipeline import Compiler, Flow, Pipeline
from dsdb.sql.execute.operators.run import Producer
from dsdb.sql.execute.writes.mutate import write_mutate
from dsdb.sql.execute.writes.writing import compile_snapshot
from dsdb.sql.plan import operators

with deferrable_imports():
    from dsdb.sql.execute.operators.partition_scans import compile_partition_scan
    from dsdb.sql.execute.operators.virtual_scans import compile_virtual_scan

WRITERS: dict[type[operators.Operator], Callable[[Any, Pipeline, Flow], None]] = {
    operators.Values: steps.write_values,
    operators.Scan: scans.write_scan,
    operators.Filter: steps.write_filter,
    operators.Project: steps.write_project,
    operators.Distinct: steps.write_distinct,
    operators.Limit: steps.write_limit,
    operators.ProjectSet: project_set.write_project_set,
    operators.NextValues: next_values.write_next_values,
    operators.Aggregate: groups.write_aggregate,
    operators.Sort: groups.write_sort,
    operators.NestedLoop: joins.write_nested_loop,
    operators.HashJoin: joins.write_hash_join,
    operators.Mutate: write_mutate,
}
"""The operators that share a generated function."""
PRODUCERS: dict[type[operators.Operator], Callable[[Any, Compiler], Producer]] = {
    operators.PartitionScan: compile_partition_scan,
    operators.VirtualScan: compile_virtual_scan,
    operators.DuckdbQuery: duckdb_operators.compile_duckdb_query,
    operators.Adaptive: duckdb_operators.compile_adaptive,
    operators.CteScan: sets.compile_cte_scan,
    operators.Materialise: sets.compile_materialise,
    operators.Window: windows.compile_window,
    operators.DuckdbStep: duckdb_operators.compile_duckdb_step,
    operators.ReadPresent: scans.compile_read_present,
    operators.With: sets.compile_with,
    operators.LockRows: locks.compile_lock_rows,
    operators.SkipLocked: candidates.compile_skip_locked,
    operators.Snapshot: compile_snapshot,
    operators.MergeJoin: joins.compile_merge_join,
    operators.Append: sets.compile_append,
    operators.SetOperation: sets.compile_set_operation,
    operators.RecursiveUnion: sets.compile_recursive_union,
}


compile_operator = Compiler(WRITERS, PRODUCERS)
