"""Schema changes of different tables, from several nodes at once, queue for the catalogue's version and all succeed."""

import pytest
import trio

from dsdb.sql.duckdb.runtime.query_runner import DuckdbRunner
from dsdb.sql.session.state.session_state import SessionState
from tests.sim.rare_events import _in_the_loop
from tests.txn.three_ranges import Cluster, on_nodes

SESSIONS = 4
MIGRATIONS = (
    "BEGIN; CREATE TABLE {0} (id INT PRIMARY KEY); COMMIT",
    "BEGIN; ALTER TABLE {0} ADD a INT; INSERT INTO {0} VALUES (1, 1); COMMIT",
    "COMMENT ON TABLE {0} IS 'migrated'",
    "BEGIN; CREATE INDEX ON {0} (a); COMMIT",
)


def test_migrations_of_different_tables_do_not_fail_each_other(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(DuckdbRunner, "_on_thread", _in_the_loop)
    found: list[object] = []

    async def migrate(cluster: Cluster, number: int) -> None:
        executor, state = cluster.of(cluster.hosts[number % 3]).executor, SessionState()
        for statement in executor.prepare("; ".join([*MIGRATIONS, "SELECT id FROM {0} WHERE a = 1"]).format(f"t{number}")):
            result = await executor.run(state, statement, ())
        found.extend(result.rows or ())

    async def body(cluster: Cluster) -> None:
        async with trio.open_nursery() as nursery:
            for number in range(SESSIONS):
                nursery.start_soon(migrate, cluster, number)

    on_nodes(body)
    assert found == [(1,)] * SESSIONS
