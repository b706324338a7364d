"""A large transaction of wide rows is whole after its clean-up.  The engine's scans give such rows in short chunks."""

import pytest

import dsdb

SCHEMA = """
CREATE TABLE t (id int PRIMARY KEY, v int, s text);
CREATE FUNCTION same() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
CREATE TRIGGER row_by_row BEFORE UPDATE ON t FOR EACH ROW EXECUTE FUNCTION same()
"""


@pytest.mark.long
def test_a_rollback_to_a_savepoint_and_the_commit_reach_all_rows(tmp_path):
    with dsdb.connect(str(tmp_path / "store"), autocommit=True) as connection:
        connection.execute(SCHEMA)
        connection.execute("INSERT INTO t SELECT g, 0, repeat(md5(g::text), 40) FROM generate_series(1, 12000) g")
        connection.execute("BEGIN; UPDATE t SET v = 1; SAVEPOINT s; UPDATE t SET v = 2; ROLLBACK TO s; COMMIT")
    with dsdb.connect(str(tmp_path / "store")) as connection:
        assert connection.execute("SELECT v, count(*) FROM t GROUP BY v").fetchall() == [(1, 12000)]
