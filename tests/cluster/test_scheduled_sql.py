"""pg_cron on three real nodes through psycopg, and in all kinds of copies of its database."""

import re
import subprocess
from pathlib import Path

import psycopg
import pytest

import dsdb
from dsdb.cli.dump import dump, load
from dsdb.cli.processes import ProcessCluster
from tests.cluster.cut_cluster import wait_until
from tests.differential.postgres import find_programs

COPIES = ("cron_cloned", "cron_restored", "cron_loaded", "cron_piped")
PRIVILEGES = """SELECT has_table_privilege('public', 'cron.job', 'INSERT'), array_agg(proname::text) FROM pg_proc
    WHERE proname IN ('alter_job', 'schedule_in_database') AND has_function_privilege('public', oid, 'EXECUTE')"""


@pytest.mark.long
def test_jobs_run_and_no_copy_repeats_them_in_the_original(cluster: ProcessCluster, tmp_path: Path) -> None:
    server, programs = f"root@{cluster.nodes[2].address}", find_programs()

    def run(database: str, text: str, *values: object) -> list[tuple[object, ...]]:
        with psycopg.connect(f"postgresql://{server}/{database}", autocommit=True) as connection:
            cursor = connection.execute(text, values or None)
            return cursor.fetchall() if cursor.description else []

    for name in ("cron_first", "cron_loaded", "cron_piped"):
        run("defaultdb", f"CREATE DATABASE {name}")
    run("cron_first", "CREATE EXTENSION pg_cron; CREATE TABLE ticks (at timestamptz); CREATE VIEW names AS SELECT jobname FROM cron.job")
    assert run("cron_first", "SELECT cron.schedule(%s, %s, %s)", "tick", "1 second", "INSERT INTO ticks VALUES (now())") == [(1,)]
    wait_until(lambda: run("cron_first", "SELECT 1 FROM cron.job_run_details WHERE return_message = 'INSERT 0 1'"))

    run("cron_first", "GRANT EXECUTE ON FUNCTION cron.alter_job TO PUBLIC")
    run("defaultdb", "CREATE DATABASE cron_cloned TEMPLATE cron_first")
    run("defaultdb", "ALTER DATABASE cron_first SET cron.launch_active_jobs = on")
    run("defaultdb", f"BACKUP DATABASE cron_first INTO '{tmp_path}/backup'")
    with dsdb.connect(f"dsdb://{server}/cron_first", autocommit=True) as connection:
        list(dump(connection, str(tmp_path / "dump"), "parquet"))
    with dsdb.connect(f"dsdb://{server}/cron_loaded", autocommit=True) as connection:
        list(load(connection, str(tmp_path / "dump")))
        connection.execute(f"RESTORE DATABASE cron_first FROM '{tmp_path}/backup' INTO cron_restored")
        connection.execute("SELECT cron.schedule('@yearly', 'SELECT 1')")
        assert re.findall(r"paused: ALTER DATABASE (\w+) SET", str(connection.notices)) == ["cron_loaded", "cron_restored", "cron_loaded"]
    script = subprocess.check_output([programs / "pg_dump", f"postgresql://{server}/cron_first"])
    assert re.findall(rb"(?m)^(GRANT|REVOKE) ALL ON \w+ ([\w.]+)", script) == [(b"GRANT", b"cron.alter_job")]
    assert script.count(b"GRANT") == 1
    subprocess.check_output([programs / "psql", "-Xv", "ON_ERROR_STOP=1", f"postgresql://{server}/cron_piped"], input=script)

    refused = "SELECT 1 FROM cron.job_run_details WHERE return_message ~ 'has pg_cron itself'"
    assert [run(name, "SHOW cron.launch_active_jobs") for name in COPIES] == [[("off",)]] * len(COPIES)
    run("defaultdb", "ALTER DATABASE cron_loaded SET cron.launch_active_jobs = on")
    wait_until(lambda: run("cron_loaded", refused))
    assert run("cron_piped", refused) == run("cron_cloned", refused) == run("cron_restored", refused) == []
    run("cron_restored", "DELETE FROM ticks; UPDATE cron.job SET database = current_database()")
    run("defaultdb", "ALTER DATABASE cron_restored SET cron.launch_active_jobs = true")
    wait_until(lambda: run("cron_restored", "TABLE ticks"))
    for name in ("cron_first", *COPIES):
        assert run(name, "SELECT jobname, cron.schedule('@yearly', 'SELECT 1') > 1 FROM names WHERE jobname = 'tick'") == [("tick", True)]
        assert run(name, PRIVILEGES) == [(False, ["alter_job"])]
        run(name, "DROP EXTENSION pg_cron CASCADE")
        run("defaultdb", f"DROP DATABASE {name} WITH (FORCE)")
