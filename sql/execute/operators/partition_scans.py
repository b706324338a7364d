"""Reads a partitioned table: prunes, and runs the plan of each leaf that is left."""

from collections.abc import Awaitable, Sequence

from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.execute.operators.batching import RUNS_MAX
from dsdb.sql.execute.operators.pipeline import Compiler
from dsdb.sql.execute.operators.run import ALL, Consumer, Producer, Run
from dsdb.sql.execute.operators.sets import is_simple_scan, merging, one_after_another
from dsdb.sql.plan.operators import Operator, PartitionScan

COMPILED_MAX = 8_192
"""Plans of leaves that one operator keeps compiled."""
LEAF_COST = 20
"""Work of beginning to read a further leaf, for `Meter`."""


def compile_partition_scan(scan: PartitionScan, compile_: Compiler) -> Producer:
    """Compile the scan of a partitioned table."""
    compiled: dict[Operator, tuple[Producer, bool, bool]] = {}
    merge = merging(scan.order, scan.columns, compile_) if scan.order else None

    def plan_of(leaf: TableDescriptor, run: Run) -> tuple[Producer, bool, bool]:
        """Return the plan of a leaf, and whether it is a simple scan, and whether it is one that computes nothing."""
        plan = scan.plans.plan(leaf, None if run.meter.is_heavy else run.values, run.execution.services.statistics.of)
        if plan not in compiled:
            if len(compiled) >= COMPILED_MAX:
                compiled.clear()
            compiled[plan] = compile_(plan), is_simple_scan(plan), is_simple_scan(plan, computes=False)
        return compiled[plan]

    async def of_several(leaves: Sequence[TableDescriptor], run: Run, consume: Consumer, wanted: int) -> int:
        in_turn = scan.in_turn(leaves)
        # Leaves are planned and read together only if the consumer is expected to need them all.
        size = len(leaves) if in_turn is None else RUNS_MAX if scan.sample.estimate.rows * len(leaves) <= wanted else 1
        for at in range(0, len(leaves), size):
            if wanted <= 0:
                break
            sources, are_simple = [], True
            for leaf in (in_turn or leaves)[at : at + size]:
                if run.meter.spend(LEAF_COST):
                    await run.pause()
                source, is_simple, is_bare = plan_of(leaf, run)
                sources.append(source)
                # A row that nobody wants must not make the statement fail.
                are_simple &= is_simple if in_turn is None or wanted > ALL // 2 else is_bare
            wanted = await (merge if merge and in_turn is None else one_after_another)(sources, are_simple, run, consume, wanted)
        return wanted

    def produce(run: Run, consume: Consumer, wanted: int) -> Awaitable[int]:
        leaves = scan.pruning.leaves(run.values)
        return plan_of(leaves[0], run)[0](run, consume, wanted) if len(leaves) == 1 else of_several(leaves, run, consume, wanted)

    return produce
