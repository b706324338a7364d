"""RESTORE CLUSTER brings back placement, and schedules and changefeeds paused.  It names what it leaves out."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

import dsdb
from dsdb.cli.processes import NodeProcess
from dsdb.driver.connection import Connection
from tests.backup.backup_files import key_option
from tests.backup.databases import now, rows, run_in
from tests.cluster.cut_cluster import wait_until

SETTINGS = "SELECT * FROM system.range_settings"


@pytest.fixture
def empty() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as opened:
        yield opened


@pytest.fixture
def source() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as opened:
        opened.execute("CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t VALUES (1), (2)")
        yield opened


def warnings_of(connection: Connection, text: str) -> str:
    connection.notices.clear()
    connection.execute(text)
    return "\n".join(connection.notices)


def feeds(connection: Connection) -> list[tuple[str, str]]:
    return rows(connection, "SELECT what, state FROM system.jobs WHERE kind = 'changefeed' ORDER BY 1")


@pytest.mark.long
def test_jobs_come_back_paused_and_work(source: Connection, empty: Connection, tmp_path: Path) -> None:
    source.execute(f"""
        CREATE ROLE ann SUPERUSER; SET ROLE ann;
        CREATE SCHEDULE nightly FOR BACKUP CLUSTER INTO '{tmp_path}/s' RECURRING '@yearly' FULL BACKUP '@yearly'; RESET ROLE;
        CREATE SCHEDULE twin FOR BACKUP INTO '{tmp_path}/twin' RECURRING '@yearly';
        CREATE CHANGEFEED f FOR TABLE t INTO '{tmp_path}/old' WITH (interval '200ms');
        CREATE TABLE gone (id INT); CREATE CHANGEFEED g FOR TABLE gone INTO '{tmp_path}/gone'; DROP TABLE gone;
        ALTER BACKUP SCHEDULE nightly EXECUTE IMMEDIATELY
    """)
    wait_until(lambda: any(tmp_path.glob("s/*/backup.json")) and any(tmp_path.glob("old/*.jsonl")), timeout_s=120)
    source.execute(f"BACKUP CLUSTER INTO '{tmp_path}/b'")
    assert [row[2:4] for row in rows(source, f"SHOW BACKUP '{tmp_path}/b'")][2:4] == [("schedules", 2), ("changefeeds", 2)]
    empty.execute(f"CREATE ROLE other; CREATE SCHEDULE twin FOR BACKUP INTO '{tmp_path}/mine' RECURRING '@yearly'")
    said = warnings_of(empty, f"RESTORE CLUSTER FROM '{tmp_path}/b'")
    for text in ("schedules are paused: nightly;", "changefeeds are paused: f;", '"g" was left out', "it was: CREATE SCHEDULE twin"):
        assert text in said
    assert [(row[0], row[1], row[3], row[-1]) for row in rows(empty, "SHOW SCHEDULES")] == [
        ("nightly", "paused", None, "ann"),
        ("twin", "waiting", None, "root"),
    ]
    assert feeds(empty) == [(f"changefeed f into {tmp_path}/old", "paused")]

    (tmp_path / "s").rename(tmp_path / "earlier")
    empty.execute(f"INSERT INTO t VALUES (3); ALTER CHANGEFEED f INTO '{tmp_path}/new'; ALTER CHANGEFEED f RESUME")
    empty.execute("RESUME SCHEDULE nightly; ALTER BACKUP SCHEDULE nightly EXECUTE IMMEDIATELY")

    def sent() -> set[int]:
        return {json.loads(line)["id"] for file in tmp_path.glob("new/*.jsonl") for line in file.read_text().splitlines()}

    wait_until(lambda: sent() == {1, 2, 3} and any(tmp_path.glob("s/*/backup.json")), timeout_s=120)


@pytest.mark.long
def test_only_an_encrypted_backup_has_secrets(closed_port: str, source: Connection, empty: Connection, tmp_path: Path) -> None:
    source.execute(f"""
        CREATE CHANGEFEED f FOR TABLE t INTO 'http://{closed_port}/hook?token=sesame'; ALTER CHANGEFEED f PAUSE;
        CREATE SCHEDULE s FOR BACKUP INTO 's3://me:sesame@b/d?endpoint_override={closed_port}' RECURRING '@yearly'; PAUSE SCHEDULE s
    """)
    key = key_option(tmp_path)
    assert "lacks the secrets" in warnings_of(source, f"BACKUP CLUSTER INTO '{tmp_path}/plain'")
    assert not warnings_of(source, f"BACKUP CLUSTER INTO '{tmp_path}/hidden' {key}")
    assert not [file for file in tmp_path.rglob("*.*") if b"sesame" in file.read_bytes()]
    said = warnings_of(empty, f"RESTORE CLUSTER FROM '{tmp_path}/plain'")
    assert (said.count("only an encrypted backup has the secrets"), feeds(empty), rows(empty, "SHOW SCHEDULES")) == (2, [], [])
    empty.execute("DROP TABLE t")
    assert "left out" not in warnings_of(empty, f"RESTORE CLUSTER FROM '{tmp_path}/hidden' {key}")
    assert (feeds(empty), rows(empty, "SHOW SCHEDULES")) == (feeds(source), rows(source, "SHOW SCHEDULES"))
    assert "lacks the secrets" in warnings_of(empty, f"BACKUP CLUSTER INTO '{tmp_path}/again'"), "it has them, not the stars"


@pytest.mark.long
def test_duties_come_back_as_of_a_moment_between_backups(source: Connection, empty: Connection, tmp_path: Path) -> None:
    place = f"'{tmp_path}/b'"
    source.execute("ALTER TABLE t CONFIGURE PLACEMENT (replicas = 3); ALTER CLUSTER CONFIGURE RANGES (max_bytes = '8 MiB')")
    schedule = f"CREATE SCHEDULE {{0}} FOR BACKUP INTO '{tmp_path}/{{0}}' RECURRING '@yearly'"
    source.execute(f"{schedule.format('early')}; BACKUP CLUSTER INTO {place}; DROP SCHEDULE early; {schedule.format('brief')}")
    source.execute(f"ALTER TABLE t CONFIGURE PLACEMENT (replicas = 5); CREATE CHANGEFEED f FOR TABLE t INTO '{tmp_path}/f'")
    source.execute(f"ALTER CHANGEFEED f PAUSE; ALTER CHANGEFEED f INTO '{tmp_path}/g'; ALTER CHANGEFEED f RESUME")
    wanted, moment = rows(source, SETTINGS), now(source)
    source.execute("DROP SCHEDULE brief; DROP CHANGEFEED f")
    source.execute(f"ALTER TABLE t CONFIGURE PLACEMENT (replicas = 7); BACKUP CLUSTER INTO {place} INCREMENTAL")
    said = warnings_of(empty, f"RESTORE CLUSTER FROM {place} AS OF SYSTEM TIME {moment}")
    assert rows(empty, SETTINGS) == wanted != rows(source, SETTINGS)
    assert ("5 replicas are wanted" in said, "some were changed between then and" in said) == (True, False)
    assert [row[0] for row in rows(empty, "SHOW SCHEDULES")] == ["brief"]
    assert feeds(empty) == [(f"changefeed f into {tmp_path}/g", "paused")]
    assert "7 replicas are wanted" in warnings_of(source, f"RESTORE DATABASE defaultdb FROM {place} INTO copy")
    assert rows(source, "SELECT name, replicas FROM system.placements WHERE database_name = 'copy'") == [("t", 7)]


@pytest.mark.long
@pytest.mark.parametrize("locality", ["zone=a", "rack=a"])
def test_rules_that_name_unknown_tiers_are_left_out(locality: str, tmp_path: Path) -> None:
    old, new = NodeProcess(None, options=("--locality", "zone=a")), NodeProcess(None, options=("--locality", locality))
    try:
        with dsdb.connect(f"dsdb://{old.start().address}", autocommit=True) as source:
            source.execute("CREATE DATABASE shop")
            run_in(source, "shop", "CREATE TABLE t (id INT)")
            run_in(source, "shop", "ALTER TABLE t CONFIGURE PLACEMENT (replicas = 1, constraints = 'zone=a', lease_preference = 'zone=a')")
            source.execute(f"BACKUP CLUSTER INTO '{tmp_path}/b'")
            wanted = rows(source, SETTINGS, "shop")
        with dsdb.connect(f"dsdb://{new.start().address}", autocommit=True) as target:
            said = warnings_of(target, f"RESTORE CLUSTER FROM '{tmp_path}/b'")
            assert (rows(target, SETTINGS, "shop") == wanted) == (not said) == (locality == "zone=a")
            if said:
                assert """"shop": ALTER TABLE t CONFIGURE PLACEMENT (constraints = 'zone=a', lease_preference = 'zone=a')""" in said
    finally:
        old.kill()
        new.kill()
