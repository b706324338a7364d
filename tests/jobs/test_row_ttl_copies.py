"""A dump keeps a row TTL as it is, and a restore pauses it."""

from pathlib import Path

from dsdb.cli.dump import dump, load
from dsdb.driver.connection import Connection
from tests.jobs.changefeed_receivers import connection

__all__ = ["connection"]

OPTIONS = "WITH (ttl_expiration_expression=ends, ttl_job_cron='@yearly'"


def options_of(connection: Connection) -> str:
    [(_, text)] = connection.execute("SHOW CREATE TABLE t").fetchall()
    return str(text).rpartition("\n) ")[2]


def test_a_dump_keeps_a_ttl_and_a_restore_pauses_it(connection: Connection, tmp_path: Path) -> None:
    connection.execute(f"CREATE TABLE t (id INT PRIMARY KEY, ends DATE) {OPTIONS}); INSERT INTO t VALUES (1, '2001-01-01')")
    connection.execute(f"BACKUP TABLE t INTO '{tmp_path}/backup'")
    assert dict(dump(connection, str(tmp_path / "dump"), "parquet")) == {"t": 1}
    connection.execute("DROP TABLE t")
    list(load(connection, str(tmp_path / "dump")))
    assert options_of(connection) == f"{OPTIONS})"
    connection.execute("DROP TABLE t")
    connection.execute(f"RESTORE TABLE t FROM '{tmp_path}/backup'")
    assert options_of(connection) == f"{OPTIONS}, ttl_pause='true')"
