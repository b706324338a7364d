"""BACKUP and RESTORE: a backup is whole or none, goes on after an interruption, and a changed file is never taken for rows."""

import base64
import hashlib
import io
import itertools
import json
import os
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import msgspec
import pytest
import trio
from pyarrow.fs import LocalFileSystem

import dsdb
from dsdb.backup import service
from dsdb.cli.dump import load
from dsdb.driver.connection import Connection
from dsdb.env.clock import SystemClock
from dsdb.files import folders
from dsdb.files.locations import Location
from dsdb.jobs.runner import JobRunner
from dsdb.sql.catalog.jobs.backup_schedules import backup_schedule, put_schedule


@pytest.fixture(scope="module")
def connection() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as opened:
        opened.execute("CREATE TYPE mood AS ENUM ('sad', 'ok'); CREATE SEQUENCE numbers; CREATE SCHEMA s")
        opened.execute("CREATE TABLE parent (id INT PRIMARY KEY, feels mood, n INT DEFAULT nextval('numbers'))")
        opened.execute("CREATE TABLE s.child (id SERIAL PRIMARY KEY, parent INT REFERENCES parent)")
        opened.execute("INSERT INTO parent SELECT n, 'ok' FROM generate_series(1, 3000) s (n)")
        opened.execute("INSERT INTO s.child (parent) SELECT n FROM generate_series(1, 500) s (n)")
        opened.execute("ALTER TABLE parent SPLIT AT VALUES (1000), (2000)")
        yield opened


def rows(connection: Connection, text: str) -> list[tuple[object, ...]]:
    return connection.execute(text).fetchall()


def test_a_backup_of_the_past_has_tables_that_were_dropped_or_emptied(connection: Connection, tmp_path: Path) -> None:
    connection.execute("CREATE TABLE gone (id INT PRIMARY KEY); INSERT INTO gone VALUES (1), (2)")
    connection.execute("CREATE TABLE emptied (id INT PRIMARY KEY); INSERT INTO emptied VALUES (1), (2), (3)")
    [[_, _, _, moment, *_]] = rows(connection, f"BACKUP TABLE gone INTO '{tmp_path}/present'")
    connection.execute("DROP TABLE gone; TRUNCATE emptied")
    connection.execute(f"BACKUP TABLE gone, emptied INTO '{tmp_path}/past' AS OF SYSTEM TIME '{moment}'")
    assert [(row[2], row[3]) for row in rows(connection, f"CHECK BACKUP '{tmp_path}/past'")] == [("gone", 2), ("emptied", 3)]
    connection.execute(f"RESTORE TABLE gone FROM '{tmp_path}/past'")
    assert rows(connection, "TABLE gone") == [(1,), (2,)]
    connection.execute(f"DROP TABLE gone; INSERT INTO emptied VALUES (4); BACKUP INTO '{tmp_path}/past' INCREMENTAL; DROP TABLE emptied")
    connection.execute(f"RESTORE TABLE emptied FROM '{tmp_path}/past'")
    assert rows(connection, "TABLE emptied") == [(4,)]
    with pytest.raises(dsdb.ProgrammingError, match="none of the tables in the backup exists any more"):
        connection.execute(f"DROP TABLE emptied; BACKUP INTO '{tmp_path}/past' INCREMENTAL")


def test_some_tables_are_restored_with_what_they_need(connection: Connection, tmp_path: Path) -> None:
    connection.execute(f"BACKUP INTO '{tmp_path}/b'; CREATE DATABASE some")
    with pytest.raises(dsdb.ProgrammingError, match='relation "parent" already exists') as refused:
        connection.execute(f"RESTORE TABLE parent FROM '{tmp_path}/b'")
    assert "INTO another_database" in (refused.value.hint or "")
    with pytest.raises(dsdb.ProgrammingError, match='there is no table "public'):
        connection.execute(f"RESTORE TABLE other FROM '{tmp_path}/b'")
    connection.execute(
        "CREATE TABLE kept AS SELECT * FROM parent; ALTER TABLE s.child DROP CONSTRAINT child_parent_fkey; DROP TABLE parent"
    )
    connection.execute(f"RESTORE TABLE parent FROM '{tmp_path}/b'")
    assert rows(connection, "SELECT count(*) FROM parent JOIN kept USING (id, feels, n)") == [(3000,)]
    connection.execute("DROP TABLE kept; ALTER TABLE s.child ADD FOREIGN KEY (parent) REFERENCES parent")
    connection.execute(f"RESTORE TABLE s.child, parent FROM '{tmp_path}/b' INTO some")
    with connection.clone("some") as some:
        assert rows(some, "SHOW CREATE DATABASE") == rows(connection, "SHOW CREATE DATABASE")
        assert rows(some, "INSERT INTO parent (id) VALUES (0) RETURNING n") == [(3001,)]


def test_a_changed_or_missing_file_is_an_error_that_restores_nothing(connection: Connection, tmp_path: Path) -> None:
    connection.execute(f"BACKUP INTO '{tmp_path}/b'")
    saved = json.loads((tmp_path / "b/backup.json").read_text())
    file = tmp_path / "b" / next(table["files"][-1]["name"] for table in saved["tables"] if table["name"] == "parent")
    whole = file.read_bytes()
    for damaged in (whole[:-1], whole[:100] + bytes([whole[100] ^ 1]) + whole[101:], None):
        file.unlink() if damaged is None else file.write_bytes(damaged)
        for text in (f"CHECK BACKUP '{tmp_path}/b'", f"RESTORE FROM '{tmp_path}/b' INTO damaged"):
            with pytest.raises(dsdb.DatabaseError, match=file.name):
                connection.execute(text)
    with pytest.raises(dsdb.DatabaseError, match=f"{file.name} is missing"):
        connection.execute(f"BACKUP INTO '{tmp_path}/b' INCREMENTAL")
    (tmp_path / "b/backup.json").write_text(json.dumps(saved).replace("child", "chill"))
    with pytest.raises(dsdb.DatabaseError, match="was changed or is damaged"):
        connection.execute(f"CHECK BACKUP '{tmp_path}/b'")
    assert rows(connection, "SELECT count(*) FROM pg_database WHERE datname LIKE 'damaged%'") == [(0,)]


def test_an_interrupted_backup_is_none_until_it_was_continued(connection: Connection, tmp_path: Path) -> None:
    connection.execute(f"BACKUP INTO '{tmp_path}/b'")
    place = tmp_path / "b"
    # As an interruption after the first file leaves it.
    saved = json.loads((place / "backup.json").read_text())
    [first, *others] = [file for table in saved["tables"] for file in table["files"]]
    for file in others:
        (place / file["name"]).unlink()
        del file["sha256"], file["rows"], file["bytes"]
    (place / "unfinished.json").write_text(json.dumps(saved))
    (place / "backup.json").unlink()
    first_changed = (place / first["name"]).stat().st_mtime_ns
    with pytest.raises(dsdb.OperationalError, match="no complete backup"):
        connection.execute(f"RESTORE FROM '{place}' INTO part")
    connection.execute("UPDATE parent SET feels = 'sad'")
    assert rows(connection, f"BACKUP INTO '{place}'")[0][3] == saved["time"]
    assert (place / first["name"]).stat().st_mtime_ns == first_changed
    connection.execute(f"RESTORE FROM '{place}' INTO part")
    with connection.clone("part") as part:
        assert rows(part, "SELECT feels, count(*) FROM parent GROUP BY feels") == [("ok", 3000)]


@pytest.mark.long
def test_any_moment_between_incremental_backups_is_restored(connection: Connection, tmp_path: Path) -> None:
    """Also with rows that were loaded in blocks or rewritten by ALTER TABLE, and from before a DROP."""
    connection.execute("CREATE DATABASE kept")
    with connection.clone("kept") as kept:
        kept.autocommit = True
        kept.execute("CREATE TABLE t (id NUMERIC(9, 2) PRIMARY KEY, a INT); CREATE TABLE dropped (id SERIAL, a INT)")
        kept.execute("INSERT INTO t SELECT n, n FROM generate_series(1, 3000) s (n); INSERT INTO dropped (a) VALUES (1), (2)")
        kept.execute("ALTER TABLE t SPLIT AT VALUES (1000), (2000)")
        kept.execute(f"BACKUP INTO '{tmp_path}/b'")
        texts = ("SELECT count(*), sum(id), sum(a) FROM t", "SELECT * FROM dropped ORDER BY id")
        states = {}
        kept.execute("DELETE FROM t WHERE id % 500 = 1; UPDATE t SET a = 0 WHERE id % 7 = 0; INSERT INTO dropped (a) VALUES (3)")
        for change in ("COPY", "DELETE FROM t WHERE id < 1500; DELETE FROM dropped WHERE id = 1; INSERT INTO dropped (a) VALUES (4)"):
            if change == "COPY":
                kept.cursor().copy("COPY t FROM STDIN (FORMAT csv)", io.StringIO("".join(f"{n}.5,{n}\n" for n in range(2_500))))
            else:
                kept.execute(change)
            # The oracle's timestamp of a read: everything before it is in, and all that follows is not.
            states[str(rows(kept, "SELECT system_timestamp()")[0][0])] = [rows(kept, text) for text in texts]
        kept.execute("DROP TABLE dropped; ALTER TABLE t ALTER a TYPE TEXT; ALTER TABLE t ADD b INT DEFAULT 7")
        kept.execute(f"BACKUP INTO '{tmp_path}/b' INCREMENTAL; DELETE FROM t WHERE id > 1600; BACKUP INTO '{tmp_path}/b' INCREMENTAL")
        last = rows(kept, "SELECT * FROM t ORDER BY id")
    assert [row[-1] for row in rows(connection, f"CHECK BACKUP '{tmp_path}/b'") if row[-1]] == []
    for moment, state in states.items():
        connection.execute(f"RESTORE FROM '{tmp_path}/b' AS OF SYSTEM TIME {moment} INTO earlier")
        with connection.clone("earlier") as earlier:
            assert [rows(earlier, text) for text in texts] == state
            assert rows(earlier, "INSERT INTO dropped (a) VALUES (9) RETURNING id > (SELECT max(id) FROM dropped)") == [(True,)]
        connection.execute("DROP DATABASE earlier")
    connection.execute(f"RESTORE FROM '{tmp_path}/b' INTO latest")
    with connection.clone("latest") as latest:
        assert rows(latest, "SELECT * FROM t ORDER BY id") == last
    shutil.rmtree(tmp_path / "b/0001")
    with pytest.raises(dsdb.DatabaseError, match="lacks an incremental backup before 0002"):
        connection.execute(f"RESTORE FROM '{tmp_path}/b' INTO gap")


class Failing:
    """A file system whose files fail at the nth write or read, and which works afterwards."""

    def __init__(self, system: Any, left: int) -> None:
        self._system = system
        self.left = left

    def __getattr__(self, name: str) -> Any:
        found = getattr(self._system, name)
        return found if not name.endswith("_stream") else lambda *given, **named: FailingFile(found(*given, **named), self)


class FailingFile:
    """A file of it."""

    def __init__(self, file: Any, system: Failing) -> None:
        self._file = file
        self._system = system

    def _count(self) -> None:
        self._system.left -= 1
        if self._system.left == 0:
            raise OSError("the disk is gone")

    def write(self, data: Any) -> Any:
        self._count()
        return self._file.write(data)

    def read(self, *size: int) -> Any:
        self._count()
        return self._file.read(*size)

    def __enter__(self) -> "FailingFile":
        return self

    def __exit__(self, *_: object) -> None:
        self._file.close()

    def __getattr__(self, name: str) -> Any:
        return getattr(self._file, name)


def test_a_failure_of_any_read_or_write_is_an_error_and_leaves_no_backup(
    connection: Connection, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    system = Failing(LocalFileSystem(), 0)
    monkeypatch.setattr(folders, "located", lambda name, retries: Location(system, name, name))
    wanted = rows(connection, "SELECT count(*), sum(id) FROM parent")

    def fails(text: str) -> bool:
        """Run a statement whose nth read or write fails, if it has so many."""
        try:
            connection.execute(text)
        except dsdb.OperationalError as error:
            return "the disk is gone" in str(error)
        return False

    for number in itertools.count(1):
        system.left, place = number, tmp_path / str(number)
        if fails(f"BACKUP TABLE parent INTO '{place}'"):
            assert not (place / "backup.json").exists()
            connection.execute(f"BACKUP TABLE parent INTO '{place}'")
        is_last, system.left = system.left > 0, 0
        assert [row[-1] for row in rows(connection, f"CHECK BACKUP '{place}'")] == [None]
        if is_last:
            break
    assert number > 5
    connection.execute("CREATE DATABASE unread")
    with connection.clone("unread") as unread:
        unread.autocommit = True
        for number in itertools.count(1):
            system.left = number
            if not fails(f"RESTORE TABLE parent FROM '{place}' INTO unread"):
                break
            assert rows(unread, "SHOW TABLES") == []
        assert number > 2
        assert rows(unread, "SELECT count(*), sum(id) FROM parent") == wanted


def test_files_are_parquet_with_checksums_that_others_read(connection: Connection, tmp_path: Path) -> None:
    duckdb = pytest.importorskip("duckdb")
    connection.execute(f"BACKUP TABLE parent INTO '{tmp_path}/b'")
    assert duckdb.sql(f"SELECT count(*), sum(id) FROM '{tmp_path}/b/*.parquet'").fetchall() == rows(
        connection, "SELECT count(*), sum(id) FROM parent"
    )
    for file in json.loads((tmp_path / "b/backup.json").read_text())["tables"][0]["files"]:
        assert hashlib.sha256((tmp_path / "b" / file["name"]).read_bytes()).hexdigest() == file["sha256"]


def test_an_encrypted_backup_hides_all_values_and_opens_with_its_key_only(connection: Connection, tmp_path: Path) -> None:
    duckdb = pytest.importorskip("duckdb")
    keys = [os.urandom(32), os.urandom(32)]
    for number, key in enumerate(keys):
        (tmp_path / f"key{number}").write_bytes(base64.b64encode(key))
        (tmp_path / f"key{number}").chmod(0o600)
    place, right, wrong = f"'{tmp_path}/b'", f"WITH (key_file = '{tmp_path}/key0')", f"WITH (key_file = '{tmp_path}/key1')"
    connection.execute("CREATE TABLE safes (name TEXT PRIMARY KEY, code TEXT DEFAULT 'hidden-default')")
    connection.execute("INSERT INTO safes VALUES ('hidden-key', 'hidden-value')")
    connection.execute(f"BACKUP INTO {place} {right}")
    connection.execute("INSERT INTO safes VALUES ('hidden-later')")
    for option, reason in (("", "is encrypted"), (wrong, "not that of the backup"), (right.replace("key0", "none"), "cannot be read")):
        for text in ("SHOW BACKUP {}", "CHECK BACKUP {}", "RESTORE FROM {} INTO other", "BACKUP INTO {} INCREMENTAL"):
            with pytest.raises(dsdb.DataError, match=reason):
                connection.execute(f"{text.format(place)} {option}")
    connection.execute(f"BACKUP INTO {place} INCREMENTAL {right}")
    files = [path for path in (tmp_path / "b").rglob("*") if path.is_file()]
    assert len(files) > 5
    assert not [path for path in files if b"hidden" in path.read_bytes() or b"safes" in path.read_bytes()]
    listed = rows(connection, f"CHECK BACKUP {place} {right}")
    assert {row[-1] for row in listed} == {None}
    connection.execute(f"RESTORE FROM {place} INTO other {right}")
    connection.execute("DROP TABLE safes")
    connection.execute(f"RESTORE TABLE safes FROM {place} {right}")
    assert rows(connection, "TABLE safes") == [("hidden-key", "hidden-value"), ("hidden-later", "hidden-default")]
    connection.execute("DROP TABLE safes; DROP DATABASE other")
    duckdb.sql(f"PRAGMA add_parquet_key('k', '{(tmp_path / 'key0').read_text()}')")
    found = duckdb.sql(f"SELECT id FROM read_parquet('{tmp_path}/b/1-0001.parquet', encryption_config = {{footer_key: 'k'}}) LIMIT 1")
    assert found.fetchall() == [(1,)]
    connection.execute(f"BACKUP TABLE parent INTO '{tmp_path}/plain'")
    with pytest.raises(dsdb.DataError, match="is not encrypted"):
        connection.execute(f"RESTORE FROM '{tmp_path}/plain' INTO other {right}")


def test_only_owners_back_up_and_only_superusers_use_the_nodes_files(
    connection: Connection, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    connection.execute(
        "CREATE ROLE ann; CREATE ROLE bob; CREATE TABLE hers (id INT); "
        "GRANT SELECT ON hers TO bob; CREATE POLICY p ON hers TO bob; ALTER TABLE hers OWNER TO ann"
    )
    grants = rows(connection, "SELECT grantee, privilege_type FROM information_schema.role_table_grants WHERE table_name = 'hers'")
    connection.execute(f"BACKUP TABLE hers INTO '{tmp_path}/b'")
    connection.execute("SET ROLE bob")
    with pytest.raises(dsdb.ProgrammingError, match="permission denied to use files and keys of the node"):
        connection.execute(f"BACKUP TABLE hers INTO '{tmp_path}/c'")
    with pytest.raises(dsdb.ProgrammingError, match="permission denied to use files and keys of the node"):
        connection.execute(f"BACKUP TABLE hers INTO 's3://KEY:SECRET@bucket/c' WITH (key_file = '{tmp_path}/key')")
    # Let the directory pass for a URL with keys of his own, so that no other machine is asked.
    monkeypatch.setattr(service, "url_with_credentials", lambda place: place if place.startswith(str(tmp_path)) else None)
    with pytest.raises(dsdb.ProgrammingError, match="must be owner of table hers"):
        connection.execute(f"BACKUP TABLE hers INTO '{tmp_path}/c'")
    with pytest.raises(dsdb.ProgrammingError, match="must be owner of table hers"):
        connection.execute(f"CREATE SCHEDULE hers FOR BACKUP TABLE hers INTO '{tmp_path}/c' RECURRING '@daily'")
    connection.execute("SET ROLE ann")
    with pytest.raises(dsdb.ProgrammingError, match="permission denied to use files and keys of the node"):
        connection.execute("CREATE SCHEDULE hers FOR BACKUP TABLE hers INTO '/elsewhere' RECURRING '@daily'")
    connection.execute(f"BACKUP TABLE hers INTO '{tmp_path}/c'")
    connection.execute(f"CREATE SCHEDULE hers FOR BACKUP TABLE hers INTO '{tmp_path}/d' RECURRING '@yearly'")
    connection.execute("RESET ROLE; DROP TABLE hers; DROP ROLE bob")
    with pytest.raises(dsdb.ProgrammingError, match="role bob does not exist, which a policy of"):
        connection.execute(f"RESTORE TABLE hers FROM '{tmp_path}/b'")
    connection.execute("CREATE ROLE bob")
    connection.execute(f"RESTORE TABLE hers FROM '{tmp_path}/b'")
    assert rows(connection, "SELECT tableowner FROM pg_tables WHERE tablename = 'hers'") == [("ann",)]
    assert rows(connection, "SELECT grantee, privilege_type FROM information_schema.role_table_grants WHERE table_name = 'hers'") == grants
    connection.execute("DROP TABLE hers")
    with pytest.raises(dsdb.DatabaseError, match='"ann" cannot be dropped because it owns schedule "hers"'):
        connection.execute("DROP ROLE ann, bob")
    connection.execute("DROP SCHEDULE hers; DROP ROLE ann, bob")


def lose_node(connection: Connection, name: str, *, is_due: bool) -> None:
    """Write a schedule's row as a node leaves it that dies during a backup."""
    node = connection._node
    assert node is not None
    assert node._node is not None
    assert node._node.parts is not None
    transactions = node._node.parts.transactions

    async def write() -> None:
        txn = transactions.begin()
        stored = await backup_schedule(txn, name)
        assert stored is not None
        put_schedule(txn, msgspec.structs.replace(stored, node_id=1, due_ms=stored.last_ms if is_due else stored.due_ms))
        await txn.commit()

    trio.from_thread.run(write, trio_token=node._token)


def test_schedules_make_backups_when_they_are_due(connection: Connection, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(JobRunner, "poll_s", 0.05)
    (tmp_path / "file").write_text("no directory")
    (tmp_path / "key").write_bytes(base64.b64encode(os.urandom(32)))
    (tmp_path / "key").chmod(0o600)
    key = f"WITH (key_file = '{tmp_path}/key')"
    connection.execute(f"CREATE SCHEDULE nightly FOR BACKUP INTO '{tmp_path}/all' RECURRING '@hourly' FULL BACKUP '@yearly' {key}")
    with pytest.raises(dsdb.DatabaseError, match="must be absolute"):
        connection.execute("CREATE SCHEDULE near FOR BACKUP INTO 'backups' RECURRING '@daily'")
    with pytest.raises(dsdb.DatabaseError, match="the key file /none cannot be read"):
        connection.execute("CREATE SCHEDULE lost FOR BACKUP INTO '/backups' RECURRING '@daily' WITH (key_file = '/none')")
    connection.execute(f"CREATE SCHEDULE wrong FOR BACKUP TABLE s.child INTO '{tmp_path}/file' RECURRING '0 0 1 1 *'")
    with pytest.raises(dsdb.DatabaseError, match='schedule "wrong" writes to the same directory'):
        connection.execute(f"CREATE SCHEDULE same FOR BACKUP INTO '{tmp_path}/file/' RECURRING '@daily'")

    def schedule(name: str) -> dict[str, Any]:
        cursor = connection.execute("SHOW SCHEDULES")
        found = [dict(zip([column[0] for column in cursor.description or ()], row)) for row in cursor.fetchall()]
        return next(each for each in found if each["name"] == name)

    connection.execute("ALTER BACKUP SCHEDULE wrong EXECUTE IMMEDIATELY")
    for _ in range(2):
        before = schedule("nightly")["last_run"]
        connection.execute("ALTER BACKUP SCHEDULE nightly EXECUTE IMMEDIATELY")
        while schedule("nightly")["last_run"] == before:
            assert schedule("nightly")["why"] is None
        connection.execute("INSERT INTO s.child (parent) VALUES (1)")
    assert schedule("nightly")["next_run"].minute == 0
    while schedule("wrong")["why"] is None:
        pass
    assert schedule("wrong")["backup"] == f"BACKUP TABLE s.child INTO '{tmp_path}/file'"
    # The second backup was added to the first.
    [place] = (tmp_path / "all").iterdir()
    # A node may die when the backup is complete, or soon after it began one that the user put off.
    for is_due in (True, False):
        lose_node(connection, "nightly", is_due=is_due)
        while schedule("nightly")["state"] == "running":
            pass
    counts = [row[3] for row in rows(connection, f"CHECK BACKUP '{place}' {key}") if row[2] == "child"]
    assert counts == [counts[0], counts[0] + 1]
    while len(events := rows(connection, "SELECT is_done, what FROM system.events WHERE kind = 'backup' ORDER BY 1")) < 3:
        pass
    # A node that finds the backup of one that died records it again.
    assert sorted({(is_done, str(what).split(" backup")[0]) for is_done, what in events}) == [
        (False, "schedule wrong: full"),
        (True, "schedule nightly: full"),
        (True, "schedule nightly: incremental"),
    ]
    connection.execute("PAUSE SCHEDULE nightly; DROP SCHEDULE wrong")
    assert [row[:3] for row in rows(connection, "SHOW SCHEDULES")] == [("nightly", "paused", None)]
    connection.execute("RESUME SCHEDULE nightly; DROP SCHEDULE nightly")
    with pytest.raises(dsdb.ProgrammingError, match='schedule "nightly" does not exist'):
        connection.execute("DROP SCHEDULE nightly")


def test_a_schedule_is_due_by_the_wall_clock_while_the_oracle_lags(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The clock jumps by a day, as it does for a node that was down for so long."""
    monkeypatch.setattr(JobRunner, "poll_s", 0.05)
    with dsdb.connect(autocommit=True) as own:
        own.execute(f"CREATE SCHEDULE hourly FOR BACKUP INTO '{tmp_path}' RECURRING '@hourly'")
        [[_, _, due, *_]] = rows(own, "SHOW SCHEDULES")
        wall_ms = SystemClock.wall_ms
        monkeypatch.setattr(SystemClock, "wall_ms", lambda clock: wall_ms(clock) + 86_400_000)
        while (found := rows(own, "SHOW SCHEDULES")[0])[3] is None:
            pass
        assert (found[3], found[4]) == (due, None)
        assert rows(own, f"SELECT TIMESTAMPTZ '{found[2]}' > now()") == [(True,)]


def test_the_wrong_way_to_use_a_backup_names_the_right_one(connection: Connection, tmp_path: Path) -> None:
    connection.execute(f"BACKUP TABLE parent INTO '{tmp_path}/b'; BACKUP INTO '{tmp_path}/b' INCREMENTAL")
    for text in ("BACKUP INTO {} INCREMENTAL", "RESTORE FROM {} INTO part", "CHECK BACKUP {}", "SHOW BACKUP {}"):
        with pytest.raises(dsdb.DatabaseError, match=f"is an incremental backup: name the directory of its full backup, {tmp_path}/b$"):
            connection.execute(text.format(f"'{tmp_path}/b/0001'"))
    with pytest.raises(dsdb.ProgrammingError, match="an incremental backup names no tables"):
        connection.execute(f"BACKUP TABLE parent INTO '{tmp_path}/b' INCREMENTAL")
    with pytest.raises(dsdb.OperationalError) as caught:
        list(load(connection, f"{tmp_path}/b"))
    assert "RESTORE FROM" in str(caught.value.hint)
