"""Distances that a scan computes, and joins that tasks cut at their LIMIT, give the rows of the row executor."""

import trio

from dsdb.sql.ports.stages import LeafStage
from dsdb.sql.session.state.session_state import SessionState
from tests.sql.conformance import LocalDatabase

TABLES = (
    "CREATE TABLE topics (id int PRIMARY KEY, name text)",
    "CREATE TABLE notes (id int PRIMARY KEY, topic int, v vector(2), w vector)",
    "INSERT INTO topics VALUES (0, 'a'), (1, 'b')",
    """INSERT INTO notes SELECT n, n % 3, CASE WHEN n % 9 > 0 THEN ARRAY[sin(n), cos(n * n)] END,
       CASE WHEN n % 2 = 0 THEN ARRAY[n] ELSE ARRAY[n, 1] END FROM generate_series(1, 60) AS n""",
    "ANALYZE",
)
JOINED = "SELECT notes.id, name FROM notes {} JOIN topics ON topics.id = topic ORDER BY v <-> '[1,0]', notes.id LIMIT 4 OFFSET 2"
HOISTED = (
    "SELECT id, v <=> '[1,1]' AS distance FROM notes WHERE topic > 0 ORDER BY distance, id LIMIT 5",
    "SELECT id FROM notes WHERE '[0,1]' <+> v < 1 ORDER BY id",
    "SELECT id FROM notes WHERE id % 2 = 1 ORDER BY w <-> '[20,0]', id LIMIT 3",
    "SELECT topic, min(v <#> '[1,2]'), max(v <#> '[2,1]') FROM notes GROUP BY topic ORDER BY topic",
    "SELECT DISTINCT ON (topic) id FROM notes ORDER BY topic, l2_distance(v, '[1,0]')",
)


def test_leaves_compute_distances_on_their_scans() -> None:
    async def main() -> None:
        database, by_rows, by_duckdb = LocalDatabase(), SessionState(), SessionState()
        await database.found()
        for statement in (*TABLES, "SET executor = rows"):
            await database.run(by_rows, statement)
        await database.run(by_duckdb, "SET executor = engine")

        async def last_stage(query: str) -> LeafStage:
            [(_, wanted)], [(_, found)] = await database.run(by_rows, query), await database.run(by_duckdb, query)
            assert found == wanted != [], query
            return database.runner.stages[-1]

        for query in HOISTED:
            stage = await last_stage(query)
            assert stage.calls, query
            assert ("LIMIT" in (stage.sql or "")) == ("LIMIT" in query), query
        assert not (await last_stage("SELECT id FROM notes WHERE id + 0 = 5 ORDER BY v <-> '[1,0]' LIMIT 1")).calls
        await database.run(by_duckdb, "SET distribute = always")
        # The second query needs no gateway, so it streams.
        for query in (HOISTED[0], *HOISTED[2:], JOINED.format("INNER"), JOINED.format("LEFT")):
            database.runner.graphs.clear()
            await last_stage(query)
            [stage] = [stage for stage in database.runner.graphs[0].stages if any(scan.calls for scan in stage.scans)]
            assert ("LIMIT" in stage.sql) == ("LIMIT" in query), query
        database.close()

    trio.run(main)
