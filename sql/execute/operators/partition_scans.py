"""Reads a partitioned table: prunes, and runs the plan of each leaf that is left."""

from collections.abc import Awaitable, Sequence
from functools import partial

from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.execute.operators.expressions import Compile
from dsdb.sql.execute.operators.run import Consumer, Producer, Run
from dsdb.sql.execute.operators.sets import merging
from dsdb.sql.plan.operators import Operator, PartitionScan

COMPILED_MAX = 8_192
"""Plans of leaves that one operator keeps compiled."""
LEAF_COST = 20
"""Work of beginning to read a further leaf, for `Meter`."""


def compile_partition_scan(scan: PartitionScan, compile_: Compile) -> Producer:
    """Compile the scan of a partitioned table."""
    compiled: dict[Operator, Producer] = {}
    merge = merging(scan.order, scan.columns, compile_) if scan.order else None

    def producer(leaf: TableDescriptor, run: Run) -> Producer:
        plan = scan.plans.plan(leaf, None if run.meter.is_heavy else run.values, run.execution.services.statistics.of)
        if plan not in compiled:
            if len(compiled) >= COMPILED_MAX:
                compiled.clear()
            compiled[plan] = compile_(plan)
        return compiled[plan]

    async def read(leaf: TableDescriptor, run: Run, consume: Consumer, wanted: int) -> int:
        if run.meter.spend(LEAF_COST):
            await run.pause()
        return await producer(leaf, run)(run, consume, wanted)

    async def of_several(leaves: Sequence[TableDescriptor], run: Run, consume: Consumer, wanted: int) -> int:
        in_turn = scan.in_turn(leaves)
        if in_turn is None:
            assert merge is not None, "it has an order"
            return await merge([partial(read, leaf) for leaf in leaves], run, consume, wanted)
        for leaf in in_turn:
            if wanted <= 0:
                break
            wanted = await read(leaf, run, consume, wanted)
        return wanted

    def produce(run: Run, consume: Consumer, wanted: int) -> Awaitable[int]:
        leaves = scan.pruning.leaves(run.values)
        return producer(leaves[0], run)(run, consume, wanted) if len(leaves) == 1 else of_several(leaves, run, consume, wanted)

    return produce
