"""BACKUP CLUSTER: all databases, roles and settings of one moment come back together, or nothing does.  LATEST IN finds the newest."""

import json
import re
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

import dsdb
from dsdb.backup import history, service, writing
from dsdb.backup.cluster import writing as cluster_writing
from dsdb.backup.folder import BackupFolder
from dsdb.driver.connection import Connection
from dsdb.jobs.runner import JobRunner
from dsdb.sql.errors import InvalidParameterError
from tests.backup.backup_files import key_option
from tests.backup.databases import now, rows, run_in

LONG_NAME = "a" * 63
SETUP = """
    CREATE ROLE staff IN ROLE pg_monitor; CREATE ROLE ann LOGIN PASSWORD 'correct horse' CONNECTION LIMIT 7 VALID UNTIL '2099-01-01';
    GRANT staff TO ann WITH ADMIN OPTION, SET FALSE; COMMENT ON ROLE ann IS 'the owner'; ALTER ROLE ann SET lock_timeout = '3s';
    CREATE DATABASE shop OWNER ann; ALTER ROLE ann IN DATABASE shop SET search_path = 'public, x';
    REVOKE CONNECT ON DATABASE shop FROM PUBLIC; ALTER DATABASE shop SET timezone = 'Asia/Tokyo';
    SET CLUSTER SETTING dead_after = '7min'; RESET CLUSTER SETTING merge_after; CREATE TABLE notes AS SELECT 'kept' AS note
"""
IN_SHOP = """
    CREATE TABLE orders (id SERIAL PRIMARY KEY, who TEXT); ALTER TABLE orders OWNER TO ann; GRANT SELECT ON orders TO staff;
    ALTER TABLE orders ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON orders TO staff USING (who = current_user);
    CREATE FUNCTION one() RETURNS INT LANGUAGE sql SECURITY DEFINER AS 'SELECT 1'; ALTER FUNCTION one() OWNER TO ann;
    ALTER DEFAULT PRIVILEGES FOR ROLE ann GRANT SELECT ON TABLES TO staff; INSERT INTO orders (who) VALUES ('ann'), ('bob')
"""
FACTS = (
    "SELECT rolname, rolsuper, rolcanlogin, rolconnlimit, rolvaliduntil, shobj_description(oid, 'pg_authid') FROM pg_authid",
    "SELECT roleid::regrole::text, member::regrole::text, admin_option, set_option FROM pg_auth_members",
    "SELECT spcname, spcowner::regrole::text, spcacl::text, pg_tablespace_location(oid) FROM pg_tablespace",
    "SELECT datname, pg_get_userbyid(datdba), datacl::text, datistemplate, datallowconn FROM pg_database",
    "SELECT datname, setrole::regrole::text, setconfig::text FROM pg_db_role_setting LEFT JOIN pg_database d ON d.oid = setdatabase",
    "SHOW CLUSTER SETTINGS",
)


def facts(connection: Connection) -> list[list[str]]:
    """Return what a cluster says about its roles, databases and settings."""
    return [sorted(map(str, rows(connection, text))) for text in FACTS]


def passwords(connection: Connection, place: Path) -> dict[str, str | None]:
    """Return the verifiers by role, which only a backup shows."""
    connection.execute(f"BACKUP CLUSTER INTO '{place}'")
    return {role["name"]: role["password"] for role in json.loads((place / "backup.json").read_text())["cluster"]["roles"]}


@pytest.fixture
def empty() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as opened:
        yield opened


@pytest.fixture
def source() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as opened:
        opened.execute(SETUP)
        run_in(opened, "shop", IN_SHOP)
        yield opened


def test_a_cluster_comes_back_whole_or_not_at_all(source: Connection, empty: Connection, tmp_path: Path) -> None:
    key, place = key_option(tmp_path), tmp_path / "all/monday"
    source.execute("CREATE TABLESPACE fast OWNER ann LOCATION '/mnt/a'; GRANT CREATE ON TABLESPACE fast TO staff")
    run_in(source, "shop", "ALTER TABLE orders SET TABLESPACE fast")
    made = rows(source, f"BACKUP CLUSTER INTO '{place}' {key}")
    assert [(row[2], row[3], row[5]) for row in made] == [("defaultdb", made[0][3], 1), ("shop", made[0][3], 2)]
    run_in(source, "shop", "INSERT INTO orders (who) VALUES ('cy')")
    source.execute(f"ALTER ROLE ann PASSWORD 'battery staple'; BACKUP INTO LATEST IN '{tmp_path}/all' {key}")
    listed = rows(source, f"CHECK BACKUP LATEST IN '{tmp_path}/all' {key}")
    assert [row[3] for row in listed if row[2] in ("roles", "orders")] == [3, 3, 2, 3]
    stored = b"".join(str(file).encode() + file.read_bytes() for file in place.rglob("*.*"))
    assert [secret for secret in (b"SCRAM-SHA", b"dead_after", b'"shop"', b"orders") if secret in stored] == []

    # The last database fails after the first one is complete.
    before, file = facts(empty), max(place.glob("database-*/*.parquet"))
    whole = file.read_bytes()
    file.write_bytes(whole[::-1])
    with pytest.raises(dsdb.DatabaseError, match="its checksum differs"):
        empty.execute(f"RESTORE CLUSTER FROM '{place}' {key}")
    assert facts(empty) == before
    file.write_bytes(whole)

    assert [(row[2], row[5]) for row in rows(empty, f"RESTORE FROM LATEST IN '{tmp_path}/all' {key}")] == [("defaultdb", 1), ("shop", 3)]
    assert facts(empty) == facts(source)
    for text in ("SHOW CREATE DATABASE", "TABLE orders"):
        assert rows(empty, text, "shop") == rows(source, text, "shop")
    assert rows(empty, "TABLE notes") == [("kept",)]
    with pytest.raises(dsdb.DatabaseError, match='only into an empty one, and database "defaultdb" is not empty'):
        empty.execute(f"RESTORE CLUSTER FROM '{place}' {key}")

    source.execute("SET ROLE ann")
    with pytest.raises(dsdb.ProgrammingError, match="permission denied"):
        source.execute(f"BACKUP CLUSTER INTO '{tmp_path}/hers'")


@pytest.mark.long
def test_any_moment_has_the_databases_roles_and_settings_of_that_time(source: Connection, tmp_path: Path) -> None:
    place, states = f"'{tmp_path}/b'", {}
    source.execute(f"BACKUP CLUSTER INTO {place}")
    changes = [
        ("shop", "INSERT INTO orders (who) VALUES ('cy'); CREATE ROLE cy IN ROLE staff; SET CLUSTER SETTING dead_after = '8min'"),
        ("defaultdb", f"CREATE DATABASE {LONG_NAME} TEMPLATE shop; ALTER ROLE cy RENAME TO di; RESET CLUSTER SETTING dead_after"),
        ("postgres", f"CREATE TABLE orders AS SELECT 1 AS id; ALTER DATABASE {LONG_NAME} IS_TEMPLATE true"),
        ("defaultdb", "DROP DATABASE shop; DROP ROLE di; CREATE DATABASE shop; CREATE DATABASE closed ALLOW_CONNECTIONS false"),
        ("shop", "CREATE TABLE orders AS SELECT 7 AS id"),
        ("defaultdb", "ALTER DATABASE shop RENAME TO store"),
    ]

    def state(connection: Connection) -> list[Any]:
        names = rows(connection, "SELECT datname FROM pg_database WHERE datallowconn AND datname NOT LIKE 'template_' ORDER BY 1")
        tables = "SELECT tablename, tableowner FROM pg_tables WHERE tablename = 'orders'"
        found = [(name, rows(connection, tables, name)) for (name,) in names]
        return [facts(connection), found, [rows(connection, "TABLE orders", name) for name, has_orders in found if has_orders]]

    for at, (database, text) in enumerate(changes):
        run_in(source, database, text)
        states[now(source)] = state(source)
        if at in (3, 5):
            source.execute(f"BACKUP CLUSTER INTO {place} INCREMENTAL")
    source.execute(f"CHECK BACKUP {place}")
    for moment, wanted in states.items():
        with dsdb.connect(autocommit=True) as restored:
            restored.execute(f"RESTORE CLUSTER FROM {place} AS OF SYSTEM TIME {moment}")
            assert state(restored) == wanted
    with pytest.raises(dsdb.DatabaseError, match='the backup has no database "shop"') as caught:
        source.execute(f"RESTORE DATABASE shop FROM {place}")
    source.execute(f"RESTORE DATABASE shop FROM {place} {str(caught.value.hint).removeprefix('It is there ').rstrip('.')}")
    assert rows(source, "TABLE orders", "shop") == [(7,)]


@pytest.mark.long
def test_single_databases_and_tables_are_taken_from_it(source: Connection, tmp_path: Path) -> None:
    place = f"'{tmp_path}/b'"
    source.execute(f"BACKUP CLUSTER INTO {place}; DROP TABLE notes; RESTORE DATABASE shop FROM {place} INTO copy")
    assert rows(source, "SELECT who FROM orders ORDER BY id", "copy") == [("ann",), ("bob",)]
    source.execute(f"RESTORE TABLE notes FROM {place}; RESTORE TABLE shop.public.orders FROM {place}")
    assert rows(source, "SELECT count(*) FROM notes, orders") == [(2,)]
    source.execute(f"BACKUP INTO '{tmp_path}/one'")
    for text, message in (
        (f"RESTORE FROM {place} INTO other", "INTO cannot rename"),
        (f"RESTORE TABLE notes, shop.public.orders FROM {place}", "several databases"),
        (f"RESTORE DATABASE none FROM {place}", 'no database "none"'),
        (f"BACKUP DATABASE shop INTO {place} INCREMENTAL", "one database cannot be added"),
        (f"BACKUP CLUSTER INTO {place}", "holds a backup already"),
        (f"BACKUP CLUSTER INTO '{tmp_path}/one' INCREMENTAL", "not of the cluster"),
        (f"RESTORE CLUSTER FROM '{tmp_path}/one'", "not of the cluster"),
        (f"RESTORE FROM LATEST {place}", "syntax error"),
        (f"RESTORE FROM LATEST IN '{tmp_path}/none'", "none does not exist"),
    ):
        with pytest.raises(dsdb.DatabaseError, match=message):
            source.execute(text)
    for text, hint in (
        (f"BACKUP CLUSTER INTO {place}", "write INCREMENTAL to add to it"),
        (f"BACKUP INTO '{tmp_path}/none' INCREMENTAL", "INCREMENTAL adds to a full backup"),
        (f"RESTORE CLUSTER FROM '{tmp_path}/one'", "SHOW BACKUPS IN"),
    ):
        with pytest.raises(dsdb.DatabaseError) as refused:
            source.execute(text)
        assert hint in refused.value.hint


@pytest.mark.long
def test_only_superusers_back_up_and_restore_the_cluster(source: Connection, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    # Let the directory pass for a URL with keys of her own, so that no other machine is asked.
    monkeypatch.setattr(service, "url_with_credentials", lambda place: place if place.startswith(str(tmp_path)) else None)
    source.execute(f"BACKUP CLUSTER INTO '{tmp_path}/b'; ALTER ROLE ann CREATEDB CREATEROLE; SET ROLE ann")
    for text in (
        "BACKUP CLUSTER INTO '{}/c'",
        "BACKUP INTO '{}/b' INCREMENTAL",
        "RESTORE FROM '{}/b'",
        "CREATE SCHEDULE s FOR BACKUP CLUSTER INTO '{}/s' RECURRING '@daily'",
    ):
        with pytest.raises(dsdb.ProgrammingError, match=r"permission denied to (back up|restore) the cluster"):
            source.execute(text.format(tmp_path))
    assert [each.name for each in tmp_path.iterdir()] == ["b"]


@pytest.mark.long
def test_roles_of_the_empty_cluster_stay_or_are_replaced(source: Connection, empty: Connection, tmp_path: Path) -> None:
    saved = passwords(source, tmp_path / "b")
    empty.execute("ALTER ROLE root PASSWORD 'of the new cluster'; CREATE ROLE admin SUPERUSER LOGIN; CREATE ROLE staff LOGIN")
    empty.execute("""CREATE DATABASE "shop (restoring)"; SET ROLE admin""")
    run_in(empty, "shop (restoring)", "CREATE TABLE left_by_a_dead_node (id INT)")
    own = passwords(empty, tmp_path / "own")
    assert '"shop (restoring)" was left out' in empty.notices[-1]
    empty.execute(f"RESTORE CLUSTER FROM '{tmp_path}/b'")
    assert "these roles existed, and are now as in the backup: staff" in empty.notices[-1]
    found = rows(empty, "SELECT rolname, rolcanlogin FROM pg_authid WHERE rolname !~ '^pg_' ORDER BY 1")
    assert found == [("admin", True), ("ann", True), ("root", True), ("staff", False)]
    assert None not in (saved["ann"], own["root"])
    assert passwords(empty, tmp_path / "after") == {"admin": None, "ann": saved["ann"], "root": own["root"], "staff": None}
    for text in (FACTS[1], FACTS[2]):
        assert sorted(rows(empty, text)) == sorted(rows(source, text))


@pytest.mark.long
def test_a_backup_that_failed_halfway_does_not_count_until_it_is_repeated(
    source: Connection, empty: Connection, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    place, write = tmp_path / "all/b", BackupFolder.write

    def full_disk(folder: BackupFolder, name: str, data: Any) -> None:
        if name == "backup.json" and b'"database": "shop"' in data:
            raise OSError("No space left on device")
        write(folder, name, data)

    def fail(text: str) -> None:
        with monkeypatch.context() as patched:
            patched.setattr(BackupFolder, "write", full_disk)
            with pytest.raises(dsdb.DatabaseError, match="No space left"):
                source.execute(text)

    fail(f"BACKUP CLUSTER INTO '{place}'")
    with monkeypatch.context() as patched:
        patched.setattr(writing, "CONTINUED_S", 0.0)
        fail(f"BACKUP CLUSTER INTO '{place}'")
    for text in (f"RESTORE FROM '{place}'", f"RESTORE FROM LATEST IN '{place}'", f"RESTORE FROM LATEST IN '{place.parent}'"):
        with pytest.raises(dsdb.OperationalError, match="no complete backup"):
            empty.execute(text)
    begun = json.loads((place / "unfinished.json").read_text())["time"]
    written = {file: file.stat().st_mtime_ns for file in place.rglob("*.parquet")}
    assert len(written) == 2, "the files of the first attempt were removed"
    source.execute("INSERT INTO notes VALUES ('later')")
    assert {row[3] for row in rows(source, f"BACKUP CLUSTER INTO '{place}'")} == {begun}
    assert {file: file.stat().st_mtime_ns for file in place.rglob("*.parquet")} == written

    fail(f"BACKUP INTO '{place}' INCREMENTAL")
    assert {row[6] for row in rows(source, f"CHECK BACKUP '{place}'")} == {begun}
    source.execute(f"RESTORE DATABASE defaultdb FROM '{place}' INTO copy")
    assert rows(source, "TABLE notes", "copy") == [("kept",)]
    source.execute(f"BACKUP INTO '{place}' INCREMENTAL")
    empty.execute(f"RESTORE FROM '{place}'")
    assert (facts(empty), rows(empty, "SELECT count(*) FROM notes")) == (facts(source), [(2,)])

    shutil.rmtree(max(place.glob("database-1-*/000*")))
    for text in ("CHECK BACKUP {}", "BACKUP INTO {} INCREMENTAL", "RESTORE DATABASE defaultdb FROM {} INTO other"):
        with pytest.raises(dsdb.DatabaseError, match='lacks the backup of database "defaultdb"'):
            source.execute(text.format(f"'{place}'"))


@pytest.mark.long
@pytest.mark.parametrize("gone", ["catalogue", "rows"])
def test_moments_whose_versions_are_gone_are_refused(
    source: Connection, empty: Connection, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, gone: str
) -> None:
    source.execute(f"BACKUP CLUSTER INTO '{tmp_path}/b'; CREATE DATABASE new TEMPLATE shop")
    moment = now(source)
    source.execute("DROP DATABASE shop")
    threshold, read_into = now(source), writing.Backup._read_into

    async def refuse(*_: Any) -> None:
        raise InvalidParameterError("the versions are no longer kept")

    async def read_recent(backup: writing.Backup, piece: writing.Piece, job: Any) -> Any:
        return await (read_into if await piece.txn.read_timestamp() > threshold else refuse)(backup, piece, job)

    monkeypatch.setattr(history, "catalog_commits", refuse)
    monkeypatch.setattr(writing.Backup, "_read_into", read_recent)
    if gone == "catalogue":
        monkeypatch.setattr(cluster_writing, "catalog_commits", refuse)
    source.execute(f"BACKUP CLUSTER INTO '{tmp_path}/b' INCREMENTAL; CHECK BACKUP '{tmp_path}/b'")
    for name in ("shop", "new"):
        with pytest.raises(dsdb.DatabaseError, match="versions were no longer kept"):
            source.execute(f"RESTORE DATABASE {name} FROM '{tmp_path}/b' AS OF SYSTEM TIME {moment} INTO other")
    empty.execute(f"RESTORE FROM '{tmp_path}/b'")
    assert (facts(empty), rows(empty, "SELECT count(*) FROM orders", "new")) == (facts(source), [(2,)])


def test_latest_is_the_newest_complete_backup_of_a_moment(empty: Connection, tmp_path: Path) -> None:
    empty.execute("CREATE TABLE t (id INT PRIMARY KEY)")
    times = []
    for number, name in enumerate(("2026-01-01-000000", "2026-01-02-000000", "2026-01-03-000000")):
        empty.execute(f"INSERT INTO t VALUES ({number})")
        times.append(rows(empty, f"BACKUP TABLE t INTO '{tmp_path}/{name}'")[0][3])
    (tmp_path / name / "backup.json").rename(tmp_path / name / "unfinished.json")
    assert [row[3] for row in rows(empty, f"SHOW BACKUP FROM LATEST IN '{tmp_path}'")] == [2]
    assert f"{name} is not complete" in empty.notices[-1]
    listed = rows(empty, f"SHOW BACKUPS IN '{tmp_path}'")
    assert [(row[1], row[4], row[6] is None) for row in listed] == [
        ("tables", times[0], True),
        ("tables", times[1], True),
        (None, None, False),
    ]
    empty.execute(f"BACKUP TABLE t INTO '{tmp_path}/0-by-hand'; DROP TABLE t")
    assert [row[3] for row in rows(empty, f"SHOW BACKUP LATEST IN '{tmp_path}'")] == [3]
    empty.execute(f"RESTORE TABLE t FROM LATEST IN '{tmp_path}' AS OF SYSTEM TIME '{times[0]}'")
    assert rows(empty, "TABLE t") == [(0,)]
    (tmp_path / "0-by-hand/backup.json").write_text("{")
    with pytest.raises(dsdb.DatabaseError, match="is damaged"):
        empty.execute(f"SHOW BACKUP LATEST IN '{tmp_path}'")


@pytest.mark.long
def test_a_schedule_backs_up_the_cluster(source: Connection, empty: Connection, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(JobRunner, "poll_s", 0.05)
    place, key = f"'{tmp_path}/all'", key_option(tmp_path)
    run_in(source, "shop", f"CREATE SCHEDULE nightly FOR BACKUP CLUSTER INTO {place} RECURRING '@yearly' FULL BACKUP '@yearly' {key}")
    for change in ("DROP DATABASE shop", "CREATE ROLE cy"):
        [before] = rows(source, "SHOW SCHEDULES")
        source.execute(f"{change}; ALTER BACKUP SCHEDULE nightly EXECUTE IMMEDIATELY")
        while (found := rows(source, "SHOW SCHEDULES")[0])[3] == before[3]:
            assert found[4] is None
    assert found[4:6] == (None, f"BACKUP CLUSTER INTO {place} {key}")
    assert [(row[1], row[5]) for row in rows(source, f"SHOW BACKUPS IN {place} {key}")] == [("cluster", 1)]
    empty.execute(f"RESTORE CLUSTER FROM LATEST IN {place} {key}")
    assert facts(empty) == facts(source)


@pytest.mark.long
def test_the_examples_of_the_manual_run(source: Connection, empty: Connection, tmp_path: Path) -> None:
    page = (Path(__file__).parents[2] / "docs/operations/backups.md").read_text()
    blocks = re.findall(r"```text\n(.*?)```", page.replace("'/backups", f"'{tmp_path}"), re.DOTALL)
    moment = ""
    for statement in "".join(blocks).splitlines():
        connection = empty if statement.startswith("RESTORE CLUSTER") else source
        cursor = connection.execute(statement.replace("2026-01-31 12:00", moment))
        moment = moment or str(cursor.fetchall()[0][3])
    assert rows(empty, "TABLE orders", "shop") == rows(source, "TABLE orders", "earlier") == rows(source, "TABLE orders")


def test_values_of_regrole_follow_their_roles(source: Connection, empty: Connection, tmp_path: Path) -> None:
    source.execute("CREATE ROLE idle; CREATE TABLE who (n int, r regrole PRIMARY KEY, more regrole[])")
    source.execute("INSERT INTO who VALUES (1, 'idle', '{staff,root}'), (2, 'pg_monitor', NULL), (3, 'ann', NULL)")
    source.execute(f"BACKUP CLUSTER INTO '{tmp_path}/c'; BACKUP DATABASE defaultdb INTO '{tmp_path}/d'")
    query = "SELECT r, more FROM who ORDER BY n"
    empty.execute(f"CREATE ROLE other; RESTORE CLUSTER FROM '{tmp_path}/c'")
    assert rows(empty, query) == rows(source, query) == [("idle", ["staff", "root"]), ("pg_monitor", None), ("ann", None)]

    empty.execute("ALTER ROLE idle RENAME TO busy")
    empty.execute(f"RESTORE FROM '{tmp_path}/d' INTO again")
    assert "roles do not exist here: idle" in empty.notices[-1]
    (missing, more), *others = rows(empty, query, "again")
    assert (missing.isdecimal(), more, others) == (True, ["staff", "root"], rows(source, query)[1:])
