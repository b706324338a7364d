"""Searches by a vector index on each node of a cluster, over ranges, blocks and newer rows."""

from collections.abc import Iterator
from pathlib import Path

import numpy as np
import pytest

import dsdb
from dsdb.driver.connection import Connection
from dsdb.errors import Error
from tests.differential.small_sizes import small_sizes
from tests.node.threaded_cluster import Nodes

pytestmark = pytest.mark.long

POINTS = np.random.default_rng(3).standard_normal((400, 6)).astype(np.float32)
SEARCH = "SELECT id FROM items {} ORDER BY v <-> ?::vector LIMIT 5"


def text(vector: np.ndarray) -> str:
    return str(vector.tolist())


def search(connection: Connection, query: np.ndarray, clause: str = "") -> list[int]:
    return [number for (number,) in connection.execute(SEARCH.format(clause), [text(query)]).fetchall()]


def expected(rows: dict[int, np.ndarray], query: np.ndarray) -> list[int]:
    return sorted(rows, key=lambda number: np.linalg.norm(rows[number] - query))[:5]


def connect(nodes: Nodes, at: int) -> Connection:
    connection = nodes.connect(at)
    connection.execute("SET hnsw.ef_search = 1000; SET executor = rows")
    return connection


@pytest.fixture(scope="module")
def nodes() -> Iterator[Nodes]:
    with small_sizes():
        started = Nodes()
        try:
            started.add()
            started.add()
            with started.connect() as connection:
                connection.execute("CREATE TABLE items (id INT PRIMARY KEY, part INT, price NUMERIC(6, 2) DEFAULT 1.5, v vector(6))")
                connection.execute("CREATE INDEX ON items USING hnsw (v vector_l2_ops)")
                connection.execute("ALTER TABLE items SPLIT AT VALUES (100), (200)")
                values = ", ".join([f"({number}, {number % 10}, '{text(POINTS[number])}')" for number in range(300)])
                connection.execute(f"INSERT INTO items (id, part, v) VALUES {values}")
            yield started
        finally:
            started.close()


def test_each_node_finds_the_rows_of_each_moment(nodes: Nodes) -> None:
    rows, random = dict(enumerate(POINTS[:300])), np.random.default_rng(4)
    with connect(nodes, 0) as writer, connect(nodes, 1) as second, connect(nodes, 2) as third:
        first_rows, [(begun,)] = dict(rows), writer.execute("SELECT clock_timestamp()::text").fetchall()
        for turn, query in enumerate(POINTS[300:304]):
            moved, deleted = int(random.choice(list(rows))), expected(rows, query)[0]
            writer.execute("BEGIN")
            writer.execute("UPDATE items SET v = ?::vector WHERE id = ?", [text(query + 0.1), moved])
            writer.execute("UPDATE items SET v = v + v WHERE id BETWEEN ? AND ?", [turn * 20, turn * 20 + 19])
            writer.execute("DELETE FROM items WHERE id = ?", [deleted])
            rows[moved] = query + 0.1
            rows = {number: vector * (1 + (number // 20 == turn)) for number, vector in rows.items() if number != deleted}
            assert search(writer, query) == expected(rows, query)
            writer.execute("COMMIT")
            for reader in (writer, second, third):
                assert search(reader, query) == expected(rows, query)
                of_part = expected({number: vector for number, vector in rows.items() if number % 10 == 3}, query)
                assert search(reader, query, "WHERE part = 3") == search(reader, query, "WHERE id % 10 = 3 AND price > 1") == of_part
                assert search(reader, query, f"AS OF SYSTEM TIME '{begun}'") == expected(first_rows, query)
        assert writer.execute("SHOW CONSISTENCY FROM INDEXES").fetchall() == []


def test_each_node_finds_the_nearest_bits(nodes: Nodes) -> None:
    keys = ("b", "public.binary_quantize(v)::bit(6)")
    with connect(nodes, 0) as writer:
        writer.execute("CREATE EXTENSION IF NOT EXISTS vector")
        writer.execute("CREATE TABLE signs (id INT PRIMARY KEY, v halfvec, b BIT(6) GENERATED ALWAYS AS (binary_quantize(v)) STORED)")
        for key in keys:
            writer.execute(f"CREATE INDEX ON signs USING hnsw (({key}) bit_hamming_ops)")
        values = ", ".join([f"({number}, '{text(point)}')" for number, point in enumerate(POINTS)])
        writer.execute(f"INSERT INTO signs (id, v) VALUES (-1, NULL), {values}")
    for at, query in enumerate(POINTS[:3]):
        distances = np.not_equal(np.sign(POINTS), np.sign(query)).sum(axis=1)
        with connect(nodes, at) as reader:
            for key in keys:
                statement = f"SELECT id FROM signs ORDER BY {key} <~> binary_quantize(?::vector) LIMIT 12"
                assert "Order By" in str(reader.execute(f"EXPLAIN {statement}", [text(query)]).fetchall())
                assert [distances[number] for (number,) in reader.execute(statement, [text(query)]).fetchall()] == sorted(distances)[:12]


def test_two_transactions_cannot_both_miss_the_row_of_the_other(nodes: Nodes) -> None:
    far = np.full(6, 50, np.float32)
    with connect(nodes, 0) as one, connect(nodes, 1) as other:
        for connection in (one, other):
            connection.execute("BEGIN")
            assert max(search(connection, far)) < 1_000
        for number, connection in enumerate((one, other), 1_000):
            connection.execute("INSERT INTO items (id, v) VALUES (?, ?::vector)", [number, text(far)])
        one.execute("COMMIT")
        with pytest.raises(Error) as caught:
            other.execute("COMMIT")
        assert caught.value.sqlstate == "40001"
        one.execute("DELETE FROM items WHERE id = 1000")


def test_a_restored_backup_has_the_index(nodes: Nodes, tmp_path: Path) -> None:
    with connect(nodes, 0) as connection:
        connection.execute(f"BACKUP INTO '{tmp_path}'")
        connection.execute(f"RESTORE FROM '{tmp_path}' INTO restored")
        found = search(connection, POINTS[-1])
    with dsdb.connect(f"dsdb://127.0.0.1:{nodes.nodes[1].address.port}/restored", autocommit=True) as restored:
        restored.execute("SET hnsw.ef_search = 1000; SET executor = rows")
        assert search(restored, POINTS[-1]) == found
        assert "using items_v_idx" in str(restored.execute(f"EXPLAIN {SEARCH.format('')}", [text(POINTS[-1])]).fetchall())
