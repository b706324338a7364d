"""Changes of the ranges themselves: splits, merges, moves of replicas, and the removal of a node."""

import trio

from tests.checkers.history import Violation
from tests.sim.explorer.cluster import PATIENCE_S, REPLICAS, Cluster
from tests.sim.explorer.subject import Subject, Toucher, check_indexes, expect_fault

ROWS = 24
ITEMS = (
    "CREATE TABLE items (id int PRIMARY KEY, code int UNIQUE, touched int NOT NULL DEFAULT 0)",
    f"INSERT INTO items SELECT id, id FROM generate_series(1, {ROWS}) id",
)
SPLIT = "ALTER TABLE items SPLIT AT VALUES (8), (16)"
RANGES = "SELECT ranges FROM system.table_ranges WHERE table_name = 'items'"


class RangeChange(Subject):
    """A statement changes ranges.  If it fails, it may have done a part of that, so the operator runs it again."""

    modules = ("dsdb.coordinator", "dsdb.store.range_changes", "dsdb.store.snapshots")
    prepared: tuple[str, ...] = ()
    statement: str
    is_done: str
    """A query that gives true once the change is complete."""
    refusals: tuple[str, ...] = ()
    """The SQLSTATEs with which the statement says that it cannot do its work now."""

    async def set_up(self, cluster: Cluster) -> None:
        await cluster.run(*ITEMS, *self.prepared)
        self.toucher = Toucher([2, ROWS - 1])

    async def operate(self, cluster: Cluster) -> None:
        while (answer := await cluster.operator.ask(self.statement)).sqlstate:
            expect_fault(answer, *self.refusals)
            await trio.sleep(1)
        await cluster.wait_for(self.is_done)

    async def rival(self, cluster: Cluster) -> None:
        await self.toucher.run(cluster)

    async def check(self, cluster: Cluster) -> None:
        if (rows := await cluster.run("SELECT count(*) FROM items WHERE code = id")) != [(str(ROWS),)]:
            raise Violation(f"the table has {rows} of its {ROWS} rows")
        await self.toucher.check(cluster)
        await check_indexes(cluster, "items")
        give_up_at = trio.current_time() + PATIENCE_S
        while problems := await cluster.healthy.parts.range_checks.structure():
            if trio.current_time() > give_up_at:
                raise Violation(f"the ranges do not fit together: {problems}")
            await trio.sleep(1)


class Split(RangeChange):
    name = "split"
    statement, is_done = SPLIT, f"SELECT ({RANGES}) >= 3"


class Merge(RangeChange):
    name = "merge"
    prepared = (SPLIT,)
    statement, is_done = "ALTER TABLE items UNSPLIT AT VALUES (8), (16)", f"SELECT ({RANGES}) <= 2"


class MoveReplicas(RangeChange):
    """A placement takes the table's replicas away from its leaseholder, to a node that gets them by Raft snapshots."""

    name = "move replicas"
    prepared = (SPLIT,)
    statement = "ALTER TABLE items CONFIGURE PLACEMENT (constraints = '-zone=a')"
    is_done = "SELECT bool_and(replicas NOT LIKE '%1%') FROM system.ranges WHERE table_name = 'items'"

    async def set_up(self, cluster: Cluster) -> None:
        await super().set_up(cluster)
        await cluster.add_node()


class Decommission(RangeChange):
    """The node that leads all ranges leaves the cluster."""

    name = "decommission"
    statement, refusals = "ALTER NODE 1 SET STATE decommissioning", ("22023",)
    is_done = "SELECT state = 'decommissioned' FROM system.nodes WHERE node_id = 1"

    async def set_up(self, cluster: Cluster) -> None:
        await super().set_up(cluster)
        await cluster.add_node()
        cluster.gone.append(cluster.nodes[0])

    async def check(self, cluster: Cluster) -> None:
        cluster.hosts.kill(cluster.nodes[0])
        await super().check(cluster)
        for desc in cluster.healthy.parts.store.descriptors():
            if sorted(voter.node_id for voter in desc.voters) != list(range(2, 2 + REPLICAS)):
                raise Violation(f"a removed node has left range {desc.range_id} with {desc.replicas}")


SUBJECTS = (Split, Merge, MoveReplicas, Decommission)
