"""Work that reads all ranges of a table: a query whose stages run on all nodes, and the gathering of statistics."""

import pytest

from dsdb.jobs import StatisticsRenewal, table_statistics
from tests.checkers.history import Violation
from tests.sim.explorer.cluster import Answer, Cluster
from tests.sim.explorer.subject import Subject, expect_fault

ROWS, GROUPS = 60, 4
ITEMS = (
    "CREATE TABLE items (id int PRIMARY KEY, kind int, money int NOT NULL, touched int NOT NULL DEFAULT 0)",
    f"INSERT INTO items SELECT id, id % {GROUPS}, 10 FROM generate_series(1, {ROWS}) id",
    f"ALTER TABLE items SPLIT AT VALUES ({ROWS // 3}), ({2 * ROWS // 3})",
)
TRANSFER = f"UPDATE items SET money = money + CASE id WHEN {GROUPS} THEN -3 ELSE 3 END WHERE id IN ({GROUPS}, {ROWS})"
"""Moves money between two ranges, within one kind."""


class DistributedQuery(Subject):
    """Two joins and a grouping, with exchanges between all nodes.  Its sums are right only at one timestamp."""

    name = "distributed query"
    modules = ("dsdb.flow",)
    query = (
        "SELECT a.kind, count(*), sum(b.money) FROM items a JOIN items b ON b.id + 0 = a.id LEFT JOIN items c ON c.id = b.id + 1 "
        "WHERE c.money IS DISTINCT FROM 0 GROUP BY 1 ORDER BY 1"
    )

    async def set_up(self, cluster: Cluster) -> None:
        await cluster.run(*ITEMS, "ANALYZE items")
        await cluster.operator.run("SET executor = engine; SET distribute = always")
        plan = "\n".join(line for (line,) in await cluster.operator.run(f"EXPLAIN {self.query}"))
        assert "nodes 1, 2, 3" in plan, plan

    async def operate(self, cluster: Cluster) -> None:
        self.answer = await cluster.operator.ask(self.query)

    async def rival(self, cluster: Cluster) -> None:
        async with cluster.client() as client:
            expect_fault(await client.ask(TRANSFER))

    async def check(self, cluster: Cluster) -> None:
        expect_fault(self.answer)
        expected = [(str(kind), str(ROWS // GROUPS), str(10 * ROWS // GROUPS)) for kind in range(GROUPS)]
        if self.answer.rows != (expected[: len(self.answer.rows)] if self.answer.sqlstate else expected):
            raise Violation(f"the query has given {self.answer.rows}, and {self.answer}")


class Analyze(Subject):
    """ANALYZE, beside another one at a second node."""

    name = "analyze"
    modules = ("dsdb.jobs.table_statistics", "dsdb.flow.survey")
    answer = Answer([], [])
    has_counted = f"SELECT count(*) = 4 AND bool_and(row_count = {ROWS}) FROM system.table_statistics WHERE table_name = 'items'"

    async def set_up(self, cluster: Cluster) -> None:
        await cluster.run(*ITEMS)

    async def operate(self, cluster: Cluster) -> None:
        self.answer = await cluster.operator.ask("ANALYZE items")

    async def rival(self, cluster: Cluster) -> None:
        await cluster.run("UPDATE items SET touched = 1 WHERE id = 1", "ANALYZE items")

    async def check(self, cluster: Cluster) -> None:
        expect_fault(self.answer)
        await cluster.wait_for(self.has_counted, limit_s=2 * table_statistics.REFRESH_S)
        [(greatest,)] = await cluster.run("SELECT greatest FROM system.table_statistics WHERE column_name = 'touched'")
        if greatest != (await cluster.run("SELECT max(touched) FROM items"))[0][0]:
            raise Violation("older statistics have replaced newer ones")


class RenewStatistics(Analyze):
    """The leader of the system range notices that a table has changed much."""

    name = "renew statistics"
    jobs = (StatisticsRenewal,)
    faults = ("pause", "kill", "cut off")

    def install(self, patch: pytest.MonkeyPatch) -> None:
        patch.setattr(table_statistics, "CHANGES_MIN", ROWS // 2)

    async def operate(self, cluster: Cluster) -> None:
        await cluster.wait_for(self.has_counted)


SUBJECTS = (DistributedQuery, Analyze, RenewStatistics)
