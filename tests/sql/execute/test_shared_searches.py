"""The foreign keys to a table search for their rows together, and act as if each searched in its turn."""

from unittest import mock

import pytest

import dsdb
from dsdb.txn import KvTransaction


@pytest.fixture
def database():
    with dsdb.connect(autocommit=True) as connection:
        connection.execute("CREATE TABLE p (id int PRIMARY KEY); INSERT INTO p VALUES (1), (2), (3)")
        yield connection


def test_one_read_serves_all_foreign_keys(database):
    database.execute("""
        CREATE TABLE c (a int REFERENCES p ON DELETE CASCADE, id int, b int REFERENCES p, n int REFERENCES p ON DELETE SET NULL,
                        PRIMARY KEY (a, id));
        CREATE INDEX ON c (b); CREATE INDEX ON c (n);
        INSERT INTO c VALUES (1, 1, 1, 1), (3, 1, 2, 1); INSERT INTO c SELECT 3, generate_series(2, 100)
    """)
    with pytest.raises(dsdb.IntegrityError):
        database.execute("DELETE FROM p WHERE id = 2")
    with mock.patch.object(KvTransaction, "scan_many", autospec=True, side_effect=KvTransaction.scan_many) as reads:
        database.execute("DELETE FROM p WHERE id = 1")
    assert 3 in [len(call.args[1]) for call in reads.call_args_list]
    assert database.execute("SELECT * FROM c WHERE id = 1").fetchall() == [(3, 1, 2, None)]
    database.execute("DELETE FROM p WHERE id = 3")
    assert database.execute("SELECT count(*) FROM c").fetchall() == [(0,)]


def test_a_row_that_an_action_moves_to_a_removed_key_is_found(database):
    database.execute("""
        CREATE TABLE c (a int DEFAULT 2 UNIQUE REFERENCES p ON DELETE SET DEFAULT, b int UNIQUE REFERENCES p); INSERT INTO c VALUES (2)
    """)
    with pytest.raises(dsdb.IntegrityError):
        database.execute("DELETE FROM p WHERE id IN (1, 2)")
    database.execute("UPDATE c SET a = 1")
    with pytest.raises(dsdb.IntegrityError):
        database.execute("DELETE FROM p WHERE id IN (1, 2)")
