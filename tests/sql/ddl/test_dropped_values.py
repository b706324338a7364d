"""VACUUM FULL removes the values of dropped columns, and changes nothing that a statement can see."""

import pytest
import trio

import dsdb
from dsdb.sql.ddl.tables.online import dropped_values
from dsdb.storage.encoding import references
from dsdb.txn import KvTransaction

ROWS = "SELECT * FROM t ORDER BY id"


@pytest.fixture(scope="module")
def node():
    with dsdb.connect(autocommit=True) as connection:
        yield connection


@pytest.fixture
def connection(node):
    node.execute("""
        DROP TABLE IF EXISTS t CASCADE;
        CREATE TABLE t (id int PRIMARY KEY, n int, kept text, gone text) PARTITION BY RANGE (id); CREATE INDEX ON t (n);
        CREATE TABLE low PARTITION OF t FOR VALUES FROM (0) TO (30); CREATE TABLE high PARTITION OF t DEFAULT;
        INSERT INTO t SELECT i, i, repeat(md5(i::text), 200 * (i % 2)), repeat('secret', 1 + 2000 * (i % 3))
        FROM generate_series(1, 50) i""")
    node.execute("ALTER TABLE t DROP gone, ADD added int DEFAULT 7")
    return node


@pytest.fixture
def written(monkeypatch):
    """Collect the values of tables' rows that transactions put."""
    values, put = [], KvTransaction.put

    def noting(txn, key, value):
        values.append(value)
        put(txn, key, value)

    monkeypatch.setattr(KvTransaction, "put", noting)
    return values


def test_each_old_row_is_written_once_without_the_dropped_value(connection, written):
    connection.execute("UPDATE t SET n = -n WHERE id <= 10")
    before, [(moment,)] = connection.execute(ROWS).fetchall(), connection.execute("SELECT system_timestamp()").fetchall()
    written.clear()
    connection.execute("VACUUM FULL t")
    assert len(written) == 40
    assert not [value for value in written if b"secret" in value]
    # Of the large values only those of `kept` are left, and they are not sent again.
    items = [item for value in written if references.has_references(value) for item in references.decode_references(value).items]
    assert [(item.size, item.payload) for item in items] == [(6400, None)] * 20
    assert connection.execute(ROWS).fetchall() == before
    assert connection.execute(f"SELECT * FROM t AS OF SYSTEM TIME {moment} ORDER BY id").fetchall() == before
    assert connection.execute("SHOW CONSISTENCY FROM INDEXES").fetchall() == []
    connection.execute("VACUUM (FULL)")
    assert len(written) == 40


def test_other_forms_and_transaction_blocks_write_nothing(connection, written):
    connection.execute("VACUUM t")
    connection.execute("VACUUM (FULL false) t")
    with connection.transaction():
        connection.execute("VACUUM FULL low")
        assert "only outside a transaction block" in connection.notices[-1]
    assert written == []


@pytest.mark.parametrize(
    ("rival", "expected"),
    [
        ("UPDATE t SET kept = 'newer' WHERE id = 1", [("newer",)]),
        ("DELETE FROM t WHERE id = 1", []),
    ],
)
def test_a_write_between_its_read_and_its_commit_stays(connection, monkeypatch, rival, expected):
    detach, left = dropped_values.detach_writes, [rival]

    async def after_rival(*arguments):
        if left:
            await trio.to_thread.run_sync(other.execute, left.pop())
        await detach(*arguments)

    monkeypatch.setattr(dropped_values, "detach_writes", after_rival)
    with connection.clone() as other:
        connection.execute("VACUUM FULL low")
    assert connection.execute("SELECT kept FROM t WHERE id = 1").fetchall() == expected
