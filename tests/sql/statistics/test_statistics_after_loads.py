"""After each kind of load, another node's planner gets statistics of the loaded table, without ANALYZE."""

import io
from collections.abc import Callable, Iterator
from pathlib import Path
from unittest import mock

import pyarrow as pa
import pytest

from dsdb.driver.cursor import Cursor
from dsdb.jobs import table_growth
from tests.node.threaded_cluster import Nodes

ROWS = 5_000
CREATE = "CREATE TABLE t (id BIGINT PRIMARY KEY, kind BIGINT); ANALYZE t"
QUERY = f"SELECT i AS id, i % 7 AS kind FROM generate_series(1, {ROWS}) AS g(i)"
CSV = "".join(f"{number},{number % 7}\n" for number in range(ROWS))


@pytest.fixture(scope="module")
def nodes() -> Iterator[Nodes]:
    # No timer starts a survey or ends a wait.
    with mock.patch.multiple(table_growth, REST_S=3_600.0, WAIT_S=3_600.0):
        started = Nodes()
        try:
            started.add()
            first, second = started.parts()
            started.until(lambda: first.peers.is_connected(second.identity.node_id))
            yield started
        finally:
            started.close()


def copy(cursor: Cursor, directory: Path) -> None:
    cursor.execute(CREATE).copy("COPY t FROM STDIN (FORMAT csv)", io.StringIO(CSV))


def resumable_import(cursor: Cursor, directory: Path) -> None:
    (directory / "t.csv").write_text(CSV)
    cursor.execute(CREATE).copy(f"COPY t FROM '{directory}/t.csv' (FORMAT csv, RESUMABLE)")


def data_frame(cursor: Cursor, directory: Path) -> None:
    cursor.adbc_ingest("t", pa.table({"id": range(ROWS), "kind": [number % 7 for number in range(ROWS)]}), "create")


def create_as(cursor: Cursor, directory: Path) -> None:
    cursor.execute(f"CREATE TABLE t AS {QUERY}")


def insert(cursor: Cursor, directory: Path) -> None:
    cursor.execute(f"{CREATE}; INSERT INTO t {QUERY}")


def many_rows(cursor: Cursor, directory: Path) -> None:
    cursor.execute(f"{CREATE}; BEGIN").executemany("INSERT INTO t VALUES ($1, $2)", [(number, number % 7) for number in range(ROWS)])
    cursor.execute("COMMIT")


def restore(cursor: Cursor, directory: Path) -> None:
    cursor.execute(f"CREATE TABLE t AS {QUERY}; BACKUP TABLE t INTO '{directory}/copy'; DROP TABLE t")
    cursor.execute(f"RESTORE TABLE t FROM '{directory}/copy'")


@pytest.mark.parametrize("load", [copy, resumable_import, data_frame, create_as, insert, many_rows, restore])
def test_another_node_plans_by_the_loaded_rows(nodes: Nodes, tmp_path: Path, load: Callable[[Cursor, Path], None]) -> None:
    loading, other = nodes.parts()
    with nodes.connect() as connection, connection.cursor() as cursor:
        cursor.execute("DROP TABLE IF EXISTS t")
        load(cursor, tmp_path)
    nodes.run(loading.leases.renew)
    table = None if loading.leases.newest is None else loading.leases.newest.table(1, "t")
    assert table is not None
    kind = table.column("kind")
    assert kind is not None
    nodes.until(lambda: table.table_id in other.statistics.growth.awaited)
    nodes.run(other.statistics.growth.wait_surveyed, [table.table_id])
    found = other.statistics.source.of(table)
    assert found is not None
    assert (found.rows, len(found.sample_rows or ()), getattr(found.column(kind.column_id), "distinct", None)) == (ROWS, ROWS, 7)
