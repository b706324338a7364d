"""Policies, grants and comments stay with a column whose values ALTER COLUMN … TYPE converts."""

from collections.abc import Iterator
from pathlib import Path

import pytest

import dsdb
from dsdb.driver.connection import Connection
from dsdb.sql.ddl.tables import column_types


@pytest.fixture
def connection() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as opened:
        opened.execute("CREATE TABLE d (id INT PRIMARY KEY, o INT, g INT); INSERT INTO d VALUES (1, 7, 8), (2, NULL, 9); CREATE ROLE clerk")
        opened.execute("GRANT SELECT (id, g) ON d TO clerk; ALTER TABLE d ENABLE ROW LEVEL SECURITY; COMMENT ON COLUMN d.o IS 'owner'")
        opened.execute("CREATE POLICY p ON d USING (o IS NOT NULL)")
        yield opened


def test_policies_and_grants_follow_a_converted_column(connection: Connection) -> None:
    connection.execute("ALTER TABLE d ALTER o TYPE text")
    connection.execute("ALTER TABLE d ALTER g TYPE text")
    found = connection.execute("SELECT qual, col_description('d'::regclass, 2) FROM pg_policies").fetchall()
    assert found == [("(o IS NOT NULL)", "owner")]
    connection.execute("CREATE POLICY positive ON d FOR INSERT WITH CHECK (id > 0)")
    with pytest.raises(dsdb.NotSupportedError, match="used in a policy"):
        connection.execute("ALTER TABLE d ALTER id TYPE text")
    connection.execute("SET ROLE clerk")
    assert connection.execute("SELECT id, g FROM d").fetchall() == [(1, "8")]


@pytest.mark.parametrize("is_renamed", [False, True])
def test_a_table_with_ids_of_replaced_columns_is_mended(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_renamed: bool) -> None:
    # As 86c58855 did it.
    monkeypatch.setattr(column_types, "_is_needed", lambda *_: False)
    monkeypatch.setattr(column_types, "check_policies_fit", lambda *_: None)
    with dsdb.connect(tmp_path / "db", autocommit=True) as old:
        old.execute("CREATE TABLE d (id INT PRIMARY KEY, o INT); INSERT INTO d VALUES (1, 7), (2, NULL); CREATE ROLE clerk")
        old.execute("GRANT SELECT (id, o) ON d TO clerk; ALTER TABLE d ENABLE ROW LEVEL SECURITY")
        old.execute("CREATE POLICY p ON d USING (o IS NOT NULL)")
        if is_renamed:
            old.execute("ALTER TABLE d RENAME o TO other")
        old.execute(f"ALTER TABLE d ALTER {'other' if is_renamed else 'o'} TYPE text")
    with dsdb.connect(tmp_path / "db", autocommit=True) as new:
        new.execute(f"BACKUP INTO '{tmp_path}/b'")
        assert new.execute("SELECT qual FROM pg_policies").fetchall() == [("false" if is_renamed else "(o IS NOT NULL)",)]
        new.execute("SET ROLE clerk")
        assert new.execute("SELECT id FROM d").fetchall() == ([] if is_renamed else [(1,)])
