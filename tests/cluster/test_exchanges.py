"""Distributed joins, windows and sorts on three node processes that always repartition rows, by hash or by order."""

import re
import sys
from collections.abc import Iterator

import pytest

import dsdb
from dsdb.cli.processes import NodeProcess
from dsdb.driver.connection import Connection
from tests.cluster.cut_cluster import wait_equal, wait_until

LEASES_S = 60.0
"""Time limit for the leases to reach their preferred nodes."""
LAUNCHER = (sys.executable, "-m", "tests.cluster.exchange_node")
QUERIES = {
    "SELECT sum(n), count(*), count(DISTINCT day) FROM a JOIN b ON b.key = a.id": [(sum(range(0, 200, 2)), 100, 5)],
    "SELECT a.day, sum(b.n) FROM a, b WHERE b.word = a.word AND a.id < 100 GROUP BY a.day ORDER BY 1": [
        (day, sum(n for n in range(0, 200, 2) if n < 100 and n % 5 == day)) for day in range(5)
    ],
}

WORDS = [f"w{number}" for number in range(200)]
PARTED = {
    "SELECT id, rank() OVER (PARTITION BY day ORDER BY id DESC), sum(id) OVER (PARTITION BY day) FROM c WHERE id < 50 ORDER BY 1": (
        "by the hash of",
        [(id, 10 - id // 5, sum(range(id % 5, 50, 5))) for id in range(50)],
    ),
    "SELECT key IS NULL, count(*), count(DISTINCT n), count(DISTINCT word) FROM b GROUP BY key HAVING count(*) > 1": (
        "by the hash of",
        [(True, 10, 10, 0)],
    ),
    "SELECT word, id FROM c ORDER BY word DESC": ("between values of", sorted([(w, int(w[1:])) for w in WORDS], reverse=True)),
    "SELECT id, day FROM c WHERE id < 10 ORDER BY day DESC, id": (
        "between values of",
        [(4, None), (9, None), *((id, day) for day in (3, 2, 1, 0) for id in (day, day + 5))],
    ),
    "SELECT n, key FROM b WHERE n < 8 ORDER BY key NULLS FIRST, n": (
        "between values of",
        [*((n, None) for n in range(8)), *((n, n) for n in range(0, 8, 2))],
    ),
}


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[NodeProcess]]:
    """Three nodes: the second leads one table and the third the other, so every join reads rows from another node."""
    directory, found = tmp_path_factory.mktemp("exchanges"), list[NodeProcess]()
    try:
        for number in (1, 2, 3):
            options, join = ("--locality", f"zone=z{number}"), [found[0].address] if found else []
            found.append(NodeProcess(directory / f"n{number}", join=join, launcher=LAUNCHER, options=options).start())
        with dsdb.connect(f"dsdb://{found[0].address}", autocommit=True) as connection:
            connection.execute("CREATE TABLE a (id INT PRIMARY KEY, day INT, word TEXT)")
            connection.execute("CREATE TABLE b (id INT PRIMARY KEY, key BIGINT, n INT, word TEXT)")
            connection.execute("INSERT INTO a SELECT g, g % 5, 'w' || g FROM generate_series(0, 199) AS s(g)")
            connection.execute("INSERT INTO b SELECT 1000 - g, g, g, 'w' || g FROM generate_series(0, 198, 2) AS s(g)")
            connection.execute("INSERT INTO b SELECT 2000 + g, NULL, g, NULL FROM generate_series(0, 9) AS s(g)")
            connection.execute("CREATE TABLE c (id INT PRIMARY KEY, day INT, word TEXT)")
            connection.execute("INSERT INTO c SELECT g, nullif(g % 5, 4), 'w' || g FROM generate_series(0, 199) AS s(g)")
            connection.execute("ALTER TABLE c SPLIT AT VALUES (0), (20), (40), (60), (80), (100), (120), (140), (160), (180)")
            for table, node in (("a", 2), ("b", 3)):
                connection.execute(f"ALTER TABLE {table} SPLIT AT VALUES (0)")
                connection.execute(f"ALTER TABLE {table} CONFIGURE PLACEMENT (lease_preference = 'zone=z{node}')")
            connection.execute("ANALYZE")
            wait_until(lambda: len(leaders_of(connection, "c")) > 1, timeout_s=LEASES_S)
            wait_until(lambda: leaders_of(connection, "a") == {2} and leaders_of(connection, "b") == {3}, timeout_s=LEASES_S)
        yield found
    finally:
        for node in found:
            node.terminate()


def leaders_of(connection: Connection, table: str) -> set[int]:
    return {node for (node,) in connection.execute("SELECT node_id FROM system.leases WHERE table_name = ?", (table,)).fetchall()}


def plan(connection: Connection, sql: str) -> str:
    return "\n".join(line for (line,) in connection.execute(sql).fetchall())


def check(connection: Connection, sql: str, expected: object, *patterns: str) -> None:
    """Check the rows of a query, until a run has a plan with some patterns and does not break off.

    A lease leaves a busy node for some seconds, and the gateway may not have read a table's sample yet.
    """

    def wrong_plan() -> str:
        told = plan(connection, f"EXPLAIN ANALYZE {sql}")
        assert connection.execute(sql).fetchall() == expected
        return "" if all(re.search(pattern, told) for pattern in patterns) and "broke off" not in told else told

    assert connection.execute(sql).fetchall() == expected
    wait_equal(wrong_plan, "", timeout_s=LEASES_S)


@pytest.mark.long
def test_repartitioned_joins_return_the_same_rows(nodes: list[NodeProcess]) -> None:
    for node in nodes:
        with dsdb.connect(f"dsdb://{node.address}", autocommit=True) as connection:
            connection.execute("SET executor = engine")
            for sql, expected in QUERIES.items():
                check(connection, sql, expected, "meets", "node 2: read", "node 3: read")


@pytest.mark.long
def test_windows_groups_and_sorts_are_computed_per_partition(nodes: list[NodeProcess]) -> None:
    for node in nodes:
        with dsdb.connect(f"dsdb://{node.address}", autocommit=True) as connection:
            connection.execute("SET executor = engine")
            for sql, (cut, expected) in PARTED.items():
                check(connection, sql, expected, f"over parts, cut {cut}")


@pytest.mark.long
def test_a_repartitioned_join_sees_the_transactions_own_rows(nodes: list[NodeProcess]) -> None:
    with dsdb.connect(f"dsdb://{nodes[0].address}") as connection:
        connection.execute("SET executor = engine")
        connection.execute("INSERT INTO a VALUES (1000, 0, 'new')")
        connection.execute("INSERT INTO b VALUES (1, 1000, 7, 'new')")
        connection.execute("DELETE FROM b WHERE key = 2")
        found = connection.execute("SELECT sum(n), count(*) FROM a JOIN b ON b.key = a.id").fetchall()
        assert found == [(sum(range(0, 200, 2)) + 7 - 2, 100)]
        connection.rollback()


@pytest.mark.long
def test_other_nodes_send_only_their_nearest_rows(nodes: list[NodeProcess]) -> None:
    with dsdb.connect(f"dsdb://{nodes[0].address}", autocommit=True) as connection:
        connection.execute("CREATE TABLE notes (id INT PRIMARY KEY, v VECTOR(2))")
        connection.execute("INSERT INTO notes SELECT g, ARRAY[g, 1] FROM generate_series(0, 299) AS g")
        connection.execute("ALTER TABLE notes SPLIT AT VALUES (0)")
        connection.execute("ALTER TABLE notes CONFIGURE PLACEMENT (lease_preference = 'zone=z3')")
        connection.execute("ANALYZE notes; SET executor = engine")
        wait_until(lambda: leaders_of(connection, "notes") == {3}, timeout_s=LEASES_S)
        for source, wanted in (("notes", [250, 251]), ("notes JOIN a USING (id)", [199, 198])):
            query = f"SELECT id FROM {source} ORDER BY v <-> '[250.2,0]' LIMIT 2"
            check(connection, query, [(id_,) for id_ in wanted], r"actual: 2 rows .*; [2-6] rows, \d+ bytes gathered")
