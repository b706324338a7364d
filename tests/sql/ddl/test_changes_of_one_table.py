"""A schema change waits for the unfinished change of its table, however it names the table."""

import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
import trio

import dsdb
from dsdb.sql.ddl.tables import table_change
from dsdb.sql.ddl.tables.online.table_work import TableWork

OTHER_CHANGES = (
    "DROP INDEX old",
    "DROP INDEX new",
    "ALTER INDEX old RENAME TO renamed",
    "ALTER TABLE old RENAME TO renamed",
    "REINDEX INDEX old",
    "COMMENT ON INDEX old IS 'text'",
    "REINDEX TABLE t",
    "ALTER TABLE t ADD c INT",
)


def test_changes_of_an_index_wait_while_another_index_is_built(tmp_path, monkeypatch):
    """Found by seed 32 of the node simulation: DROP INDEX replaced the job of a CREATE UNIQUE INDEX, and never ended."""
    is_building, may_go_on, do = threading.Event(), threading.Event(), TableWork.do

    async def held(table_work, work):
        if not is_building.is_set():
            is_building.set()
            await trio.to_thread.run_sync(may_go_on.wait)
        await do(table_work, work)

    with dsdb.connect(tmp_path, autocommit=True) as builder, dsdb.connect(tmp_path, autocommit=True) as other:
        builder.execute("CREATE TABLE t (id INT PRIMARY KEY, a INT, b INT); INSERT INTO t VALUES (1, 1, 1); CREATE INDEX old ON t (a)")
        monkeypatch.setattr(TableWork, "do", held)
        monkeypatch.setattr(table_change, "SMALL_ROWS_MAX", 0)
        other.execute("SET lock_timeout = 20")
        with ThreadPoolExecutor(1) as threads:
            building = threads.submit(builder.execute, "CREATE UNIQUE INDEX new ON t (b)")
            try:
                assert is_building.wait(60)
                for text in (*OTHER_CHANGES, *[f"BEGIN; {change}" for change in OTHER_CHANGES]):
                    with pytest.raises(dsdb.OperationalError) as raised:
                        other.execute(text)
                    assert raised.value.sqlstate == "55P03", text
                    other.rollback()
            finally:
                may_go_on.set()
            building.result(60)
        other.execute("DROP INDEX old")
        assert other.execute("SELECT indexname FROM pg_indexes WHERE tablename = 't' ORDER BY 1").fetchall() == [("new",), ("t_pkey",)]
