"""Tables and sessions for statements that read many rows and want few."""

from tests.differential.simulated_sessions import Nodes
from tests.txn.three_ranges import Cluster

TABLES = (
    "CREATE TABLE t (id int PRIMARY KEY, kind int, n int)",
    "ALTER TABLE t SPLIT AT VALUES (15)",
    "CREATE TABLE p (id int PRIMARY KEY, kind int, n int) PARTITION BY RANGE (id)",
    "CREATE TABLE p1 PARTITION OF p FOR VALUES FROM (0) TO (15)",
    "CREATE TABLE p2 (n int, kind int, id int PRIMARY KEY)",
    "ALTER TABLE p ATTACH PARTITION p2 FOR VALUES FROM (15) TO (99)",
    "CREATE FUNCTION most() RETURNS int STABLE LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT max(n) FROM t); END'",
)


class Sessions(Nodes):
    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        for pid, (_, state) in enumerate(self._sessions.values(), 1):
            state.locks.pid = pid

    async def all(self, session: str, *statements: str) -> str:
        for text in statements:
            outcome = await self.run(session, text)
            assert not (len(outcome) == 5 and outcome[:2].isdigit() and " " not in outcome), (text, outcome)
        return outcome

    async def fill(self, table: str) -> None:
        await self.all("a", f"DELETE FROM {table}", f"INSERT INTO {table} SELECT i, i % 2, 0 FROM generate_series(1, 30) i")
