"""Every value that INSERT accepts is read back unchanged after blocks, splits, replication, garbage collection and dumps."""

import functools
import uuid
from collections.abc import Iterator
from pathlib import Path

import pyarrow as pa
import pytest

from dsdb.cli.dump import dump, load
from dsdb.driver.connection import Connection
from dsdb.errors import DataError, Error
from dsdb.storage.datum import CALENDAR_BOUNDS, Datum, Kind
from dsdb.storage.encoding.key_parts import ENCODERS
from dsdb.storage.encoding.row_arrow import plain_datums
from tests.differential.small_sizes import BLOCK_ROWS, small_sizes
from tests.edges import COLUMNS, Edge, literal
from tests.node.threaded_cluster import Nodes

COPIES = 2
"""Copies of each row, enough for repeated values and more than one block."""
NAMES = list(COLUMNS)
ROWS: dict[int, tuple[Edge | None, ...]] = {}
for number in range(COPIES * max(len(column.edges) for column in COLUMNS.values())):
    place = number // COPIES
    ROWS[number + 1] = tuple(column.edges[place] if place < len(column.edges) else None for column in COLUMNS.values())
EXPECTED = {number: [None if edge is None else repr(edge.datum) for edge in row] for number, row in ROWS.items()}
ORDERED = [name for name in NAMES if len(COLUMNS[name].edges[-1].text) < 1000]
"""Columns whose values are short enough for a key."""


@pytest.fixture(scope="module")
def nodes() -> Iterator[Nodes]:
    with small_sizes():
        started = Nodes()
        try:
            yield started
        finally:
            started.close()


@pytest.fixture(scope="module")
def connection(nodes: Nodes) -> Iterator[Connection]:
    with nodes.connect() as opened:
        opened.execute(f"CREATE TABLE edges (id INT PRIMARY KEY, {', '.join(f'{name} {COLUMNS[name].sql_type}' for name in NAMES)})")
        for number, row in ROWS.items():
            values = ", ".join("NULL" if edge is None else literal(edge.text) for edge in row)
            opened.execute(f"INSERT INTO edges VALUES ({number}, {values})")
        for name in ORDERED:
            opened.execute(f"CREATE TABLE by_{name} (v {COLUMNS[name].sql_type}, id INT, PRIMARY KEY (v DESC, id))")
            opened.execute(f"INSERT INTO by_{name} SELECT {name}, id FROM edges WHERE {name} IS NOT NULL")
        yield opened


def datums(name: str, column: pa.ChunkedArray) -> list[str | None]:
    """Return the values of a column as text, so that NaN equals itself and −0.0 differs from 0.0."""
    storage = [chunk.storage if isinstance(chunk, pa.ExtensionArray) else chunk for chunk in column.chunks]
    found: list[Datum] = [datum for chunk in storage for datum in plain_datums(COLUMNS[name].kind, chunk)]
    return [None if datum is None else repr(datum) for datum in found]


def check(connection: Connection) -> None:
    """Check all rows, read by scans and by keys."""
    table = connection.execute("SELECT * FROM edges").fetch_arrow_table()
    columns = [datums(name, table.column(name)) for name in NAMES]
    assert dict(zip(table.column("id").to_pylist(), map(list, zip(*columns)))) == EXPECTED
    for number in (1, len(ROWS)):
        found = connection.execute("SELECT * FROM edges WHERE id = ?", [number]).fetch_arrow_table()
        assert [datums(name, found.column(name))[0] for name in NAMES] == EXPECTED[number]
    for name in ORDERED:
        column = COLUMNS[name]
        keys = connection.execute(f"SELECT v, id FROM by_{name} ORDER BY v DESC, id").fetch_arrow_table()
        encode = ENCODERS[column.kind]
        wanted = [(encode(edge.datum), number) for number, row in ROWS.items() if (edge := row[NAMES.index(name)]) is not None]
        wanted.sort(key=lambda pair: pair[1])
        wanted.sort(key=lambda pair: pair[0], reverse=True)
        assert keys.column("id").to_pylist() == [number for _, number in wanted], name


@pytest.mark.long
def test_values_survive_blocks_splits_replication_and_dumps(nodes: Nodes, connection: Connection, tmp_path: Path) -> None:
    check(connection)
    first = nodes.parts()[0]

    # Row versions folded into blocks, which store their least and greatest values.
    nodes.until(lambda: first.store.folding.versions_folded >= len(ROWS) + BLOCK_ROWS)
    check(connection)

    # Statistics, made by ANALYZE and in the background.
    connection.execute("ANALYZE edges")
    tables = first.leases.newest
    assert tables is not None
    for table_id in first.statistics.source.known_tables():
        table = tables.table_by_id(table_id)
        if table is not None:
            nodes.run(functools.partial(first.statistics.source.renew, table, 1.0))
    assert connection.execute("SELECT count(*) FROM system.table_statistics WHERE table_name = 'edges'").fetchone() == (len(NAMES) + 1,)

    # Ranges split between rows, copied to new nodes, and compared there.
    connection.execute("ALTER TABLE edges SPLIT AT VALUES (5), (12)")
    connection.execute("UPDATE edges SET id = id WHERE id % 3 = 0")
    nodes.add()
    nodes.add()
    nodes.until(lambda: all(len(desc.voters) == 3 for desc in first.store.descriptors()))
    for parts in nodes.parts():
        for desc in parts.store.descriptors():
            if parts.store.holds_lease(desc.range_id):
                checked = nodes.run(parts.store.consistency.check, desc.range_id)
                assert not checked.is_undecided
                assert [replica.problem for replica in checked.replicas] == [""] * 3
    with nodes.connect(2) as other:
        check(other)

    # Old versions removed, dumped and loaded.
    for parts in nodes.parts():
        parts.version_holds.age_s = 0.0
        for desc in parts.store.descriptors():
            if parts.store.holds_lease(desc.range_id):
                threshold = nodes.run(parts.version_holds.threshold, nodes.run(parts.oracle.fresh))
                nodes.run(parts.version_collector._collect, desc.range_id, threshold, 0.0)
    check(connection)
    assert dict(dump(connection, str(tmp_path / "dump"), "parquet"))["edges"] == len(ROWS)
    connection.execute("DROP TABLE edges")
    for name in ORDERED:
        connection.execute(f"DROP TABLE by_{name}")
    assert dict(load(connection, str(tmp_path / "dump")))["edges"] == len(ROWS)
    check(connection)
    assert [task for parts in nodes.parts() for task in parts.tasks.reports() if task.failures] == []


@pytest.mark.parametrize("name", ORDERED)
def test_filters_find_edges_by_key_and_in_blocks(connection: Connection, name: str) -> None:
    column, encode = COLUMNS[name], ENCODERS[COLUMNS[name].kind]
    stored = [encode(edge.datum) for row in ROWS.values() if (edge := row[NAMES.index(name)]) is not None]
    for edge in (column.edges[0], column.edges[-1]):
        value, key = f"CAST({literal(edge.text)} AS {column.sql_type})", encode(edge.datum)
        equal, above = sum(found == key for found in stored), sum(found > key for found in stored)
        assert connection.execute(f"SELECT count(*) FROM edges WHERE {name} > {value}").fetchone() == (above,)
        for table, what in (("edges", name), (f"by_{name}", "v")):
            assert connection.execute(f"SELECT count(*) FROM {table} WHERE {what} = {value}").fetchone() == (equal,)


@pytest.mark.parametrize("name", [name for name in NAMES if COLUMNS[name].kind not in (*CALENDAR_BOUNDS, Kind.INTERVAL)])
def test_rows_and_data_frames_have_the_same_edges(connection: Connection, name: str) -> None:
    query = f"SELECT {name} FROM edges WHERE {name} IS NOT NULL ORDER BY id"
    stored = [edge.datum for row in ROWS.values() if (edge := row[NAMES.index(name)]) is not None]
    wanted = [repr(uuid.UUID(bytes=datum) if COLUMNS[name].kind is Kind.UUID else datum) for datum in stored]  # type: ignore[arg-type]
    assert [repr(value) for (value,) in connection.execute(query).fetchall()] == wanted
    assert [repr(value) for value in connection.execute(query).fetch_df()[name].tolist()] == wanted


@pytest.mark.parametrize(("name", "text", "sqlstate"), [(name, *refused) for name in NAMES for refused in COLUMNS[name].refused])
def test_insert_refuses_values_that_cannot_be_stored(connection: Connection, name: str, text: str, sqlstate: str) -> None:
    with pytest.raises(Error) as caught:
        connection.execute(f"INSERT INTO edges (id, {name}) VALUES (1000, {literal(text)})")
    assert caught.value.sqlstate == sqlstate


@pytest.mark.parametrize("name", ["day", "moment", "instant", "clock", "span"])
def test_a_value_without_a_python_equivalent_fails_only_its_fetch(connection: Connection, name: str) -> None:
    cursor = connection.cursor()
    for condition in ("id = 1 OR id > 20", f"{name} IS NOT NULL"):
        cursor.execute(f"SELECT {name} FROM edges WHERE {condition}")
        if name == "clock" and condition.startswith("id"):
            continue
        for _ in range(2):
            with pytest.raises(DataError, match="outside what Python's type holds") as caught:
                cursor.fetchall()
            assert "Arrow" in str(caught.value)
        assert cursor.fetch_arrow_table().num_rows > 0
    if name in ("day", "clock"):
        with pytest.raises(DataError, match=r"outside what pandas holds|which pandas does not hold"):
            connection.execute(f"SELECT {name} FROM edges").fetch_df()
    assert connection.execute("SELECT 1").fetchall() == [(1,)]
