"""Damaged backups, wrong statements and file systems that fail give an error that names the cause."""

import errno
import fcntl
import hashlib
import io
import re
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from pyarrow.parquet import encryption

import dsdb
from dsdb.backup import directory_lock, incremental, service, table_files, writing
from dsdb.backup.folder import BackupFolder
from dsdb.backup.manifest import write_manifest
from dsdb.driver.connection import Connection
from dsdb.sql.errors import FeatureNotSupportedError, ObjectInUseError
from tests.backup.backup_files import Change, change_manifest, key_option
from tests.backup.databases import entered, rows


@pytest.fixture(scope="module")
def node() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as opened:
        opened.execute("CREATE TABLE t (id INT PRIMARY KEY, n INT); INSERT INTO t VALUES (1, 10), (2, 20)")
        yield opened


def refusal(connection: Connection, text: str) -> str:
    with pytest.raises(dsdb.DatabaseError) as caught:
        connection.execute(text)
    return str(caught.value)


@pytest.mark.parametrize(
    ("change", "text", "message"),
    [
        (lambda saved: saved.update(version=99), "CHECK BACKUP {}", "is a backup of version 99"),
        (lambda saved: saved["definitions"].update(format=9999), "CHECK BACKUP {}", "was made by a newer version of dsdb"),
        (lambda saved: saved.update(tables="none"), "CHECK BACKUP {}", "backup.json in .* is damaged"),
        (lambda saved: saved.update(tables=[]), "CHECK BACKUP {}", "lacks the rows of one of them"),
        (lambda saved: saved["tables"][0]["files"][0].update(rows=3), "CHECK BACKUP {}", "has 2 rows, not 3"),
        (lambda saved: saved["tables"][0].update(count=3), "RESTORE FROM {} INTO copy", 'should have 3 rows of "t", but its files have 2'),
    ],
)
def test_a_manifest_that_does_not_fit_is_refused(node: Connection, tmp_path: Path, change: Change, text: str, message: str) -> None:
    node.execute(f"BACKUP INTO '{tmp_path}'")
    change_manifest(tmp_path, change)
    assert re.search(message, refusal(node, text.format(f"'{tmp_path}'")))
    assert rows(node, "SELECT datname FROM pg_database WHERE datname LIKE 'copy%'") == []


@pytest.mark.parametrize(
    ("columns", "message"),
    [(None, "a file of the backup cannot be read"), ({"id": [1, 2]}, 'has no column "n"'), ({"id": [1, 2], "n": ["x", "y"]}, "parquet: ")],
)
def test_a_wrong_file_with_the_right_checksum_is_found(node: Connection, tmp_path: Path, columns: Any, message: str) -> None:
    node.execute(f"BACKUP INTO '{tmp_path}'")
    [file] = tmp_path.glob("*.parquet")
    file.write_bytes(b"no Parquet") if columns is None else pq.write_table(pa.table(columns), file)
    data = file.read_bytes()
    change_manifest(tmp_path, lambda saved: saved["tables"][0]["files"][0].update(bytes=len(data), sha256=hashlib.sha256(data).hexdigest()))
    assert message in refusal(node, f"CHECK BACKUP '{tmp_path}'")


def test_an_increment_of_another_origin_is_refused(node: Connection, tmp_path: Path) -> None:
    node.execute(f"BACKUP CLUSTER INTO '{tmp_path}'; BACKUP CLUSTER INTO '{tmp_path}' INCREMENTAL")
    change_manifest(tmp_path / "0001", lambda saved: saved.update(cluster=None))
    assert "is of one database, but lies among those of the cluster" in refusal(node, f"CHECK BACKUP '{tmp_path}'")
    change_manifest(tmp_path / "0001", lambda saved: saved.update(cluster_id="other"))
    assert "was made by another cluster than the backup before it" in refusal(node, f"CHECK BACKUP '{tmp_path}'")
    change_manifest(tmp_path, lambda saved: saved.update(cluster_id="other"))
    assert "was made by another cluster" in refusal(node, f"BACKUP CLUSTER INTO '{tmp_path}' INCREMENTAL")


def test_an_unfinished_backup_is_continued_only_by_its_cluster_and_kind(node: Connection, tmp_path: Path) -> None:
    def interrupt(cluster_id: str) -> None:
        (tmp_path / "backup.json").rename(tmp_path / "unfinished.json")
        change_manifest(tmp_path, lambda saved: saved.update(cluster_id=cluster_id), "unfinished.json")

    [[_, _, _, first, *_]] = rows(node, f"BACKUP INTO '{tmp_path}'")
    interrupt("")  # as version 1 left it
    assert rows(node, f"BACKUP INTO '{tmp_path}'")[0][3] > first
    interrupt("other")
    assert "was made by another cluster" in refusal(node, f"BACKUP INTO '{tmp_path}'")


def test_wrong_names_and_moments_are_refused(node: Connection, tmp_path: Path) -> None:
    place = f"'{tmp_path}/b'"
    node.execute(f"CREATE VIEW v AS TABLE t; BACKUP INTO {place}")
    (tmp_path / "outer/empty").mkdir(parents=True)
    for text, message in [
        ("BACKUP INTO ' '", "the name of the directory is empty"),
        ("BACKUP INTO 'b'", "must be absolute"),
        (f"BACKUP DATABASE none INTO '{tmp_path}/c'", 'database "none" does not exist'),
        (f"BACKUP TABLE v INTO '{tmp_path}/c'", '"v" is not a table'),
        (f"BACKUP DATABASE other INTO {place} INCREMENTAL", 'is a backup of database "defaultdb"'),
        (f"RESTORE DATABASE other FROM {place}", 'is a backup of database "defaultdb"'),
        (f"RESTORE FROM {place}", 'database "defaultdb" already exists'),
        (f"RESTORE TABLE t FROM {place} INTO none", 'database "none" does not exist'),
        (f"RESTORE FROM {place} AS OF SYSTEM TIME '2001-01-01' INTO copy", "the backup has no rows of 2001-01-01"),
        (f"RESTORE FROM {place} AS OF SYSTEM TIME '20000-01-01' INTO copy", "the backup has no rows of infinity"),
        (f"RESTORE FROM '{tmp_path}/outer'", "holds no backup: there is no backup.json"),
    ]:
        assert message in refusal(node, text), text
    node.execute("DROP VIEW v")


@pytest.mark.parametrize("number", [errno.ENOLCK, errno.EIO])
def test_only_a_file_system_without_locks_gets_markers(
    node: Connection, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, number: int
) -> None:
    def fail(*_: object) -> None:
        raise OSError(number, "flock has failed")

    monkeypatch.setattr(fcntl, "flock", fail)
    if number == errno.EIO:
        assert "flock has failed" in refusal(node, f"BACKUP INTO '{tmp_path}'")
    else:
        node.execute(f"BACKUP INTO '{tmp_path}'")
        assert [row[2:4] for row in rows(node, f"CHECK BACKUP '{tmp_path}'")] == [("t", 2)]


def test_a_lock_on_a_file_that_was_replaced_does_not_count(node: Connection, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def replace_file(*_: object) -> None:
        [file] = tmp_path.iterdir()
        file.unlink()
        file.touch()

    monkeypatch.setattr(fcntl, "flock", replace_file)
    assert "another BACKUP is writing" in refusal(node, f"BACKUP INTO '{tmp_path}'")


def test_heartbeats_and_their_retries_stop_when_the_lock_has_ended(tmp_path: Path) -> None:
    marker = directory_lock._Marker(BackupFolder(str(tmp_path)))
    marker._check_wanted()
    marker.ended.set()
    for step in (marker._check_wanted, marker._beat):
        with pytest.raises(ObjectInUseError):
            step()
    assert list(tmp_path.iterdir()) == []


def test_large_files_go_through_temporary_files(node: Connection, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    class FullFile(io.BytesIO):
        def write(self, _: Any) -> int:
            raise OSError(errno.ENOSPC, "No space left on device")

    for module, limit in [(table_files, "MEMORY_BYTES"), (writing, "GATHER_BYTES"), (incremental, "FILE_ROWS")]:
        monkeypatch.setattr(module, limit, 1)
    with entered(node, "large", is_new=True) as source:
        source.execute("CREATE TABLE t AS SELECT n, md5(n::text) FROM generate_series(1, 100) n")
        source.execute(f"BACKUP INTO '{tmp_path}/b'; DELETE FROM t WHERE n > 90; BACKUP INTO '{tmp_path}/b' INCREMENTAL")
        before = rows(source, "TABLE t ORDER BY n")
        source.execute(f"DROP TABLE t; RESTORE TABLE t FROM '{tmp_path}/b'")
        assert rows(source, "TABLE t ORDER BY n") == before
        monkeypatch.setattr(tempfile, "TemporaryFile", lambda **_: FullFile())
        for text in (f"CHECK BACKUP '{tmp_path}/b'", f"BACKUP INTO '{tmp_path}/c'"):
            assert "could not write a temporary file for a backup" in refusal(source, text)


def test_a_pyarrow_without_encryption_is_named(node: Connection, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(encryption, "create_encryption_properties")
    assert "pyarrow cannot encrypt backups" in refusal(node, f"BACKUP INTO '{tmp_path}/b' {key_option(tmp_path)}")


def test_definitions_that_cannot_be_shown_do_not_prevent_a_backup(
    node: Connection, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def fail(*_: object) -> None:
        raise FeatureNotSupportedError("no text")

    monkeypatch.setattr(writing, "create_statements", fail)
    node.execute(f"BACKUP INTO '{tmp_path}'; CHECK BACKUP '{tmp_path}'")
    assert (tmp_path / "schema.sql").read_text() == "-- The definitions cannot be shown as SQL: no text\n"


@pytest.mark.parametrize(("is_written", "message"), [(False, "Input/output error"), (True, "is complete, but may not be durable")])
def test_a_failed_write_of_the_manifest_tells_whether_the_backup_exists(
    node: Connection, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_written: bool, message: str
) -> None:
    def write(folder: BackupFolder, name: str, saved: Any) -> None:
        if is_written or name != "backup.json":
            write_manifest(folder, name, saved)
        if name == "backup.json":
            raise OSError(errno.EIO, "Input/output error")

    monkeypatch.setattr(writing, "write_manifest", write)
    assert message in refusal(node, f"BACKUP INTO '{tmp_path}'")
    assert (tmp_path / "backup.json").exists() == is_written


def test_roles_that_are_gone_get_nothing(node: Connection, tmp_path: Path) -> None:
    with entered(node, "granted", is_new=True) as source:
        source.execute(f"CREATE ROLE gone; CREATE TABLE t (id INT); GRANT SELECT ON t TO gone; BACKUP INTO '{tmp_path}/b'")
        source.execute("CREATE FUNCTION one() RETURNS INT SECURITY DEFINER RETURN 1; ALTER FUNCTION one() OWNER TO gone")
        source.execute(f"BACKUP INTO '{tmp_path}/c'")
    node.execute(f"DROP DATABASE granted; DROP ROLE gone; CHECK BACKUP '{tmp_path}/b'")
    assert "create these roles before a restore, which do not exist here: gone" in node.notices[-1]
    assert "role gone does not exist, with whose rights function one() runs" in refusal(node, f"RESTORE FROM '{tmp_path}/c'")
    node.execute(f"RESTORE FROM '{tmp_path}/b'; CREATE ROLE gone")
    assert "roles that do not exist here were given nothing: gone" in node.notices[-1]
    with entered(node, "granted") as copy:
        assert rows(copy, "SELECT has_table_privilege('gone', 't', 'SELECT')") == [(False,)]


@pytest.mark.parametrize(
    ("made", "in_target", "message"),
    [
        (
            "CREATE TEXT SEARCH CONFIGURATION c (COPY = english); CREATE TABLE t (a TEXT CHECK (to_tsvector('c', a) <> ''))",
            "DROP TEXT SEARCH CONFIGURATION c; CREATE TEXT SEARCH CONFIGURATION c (COPY = simple)",
            '"c" differs from that in the backup',
        ),
        (
            "CREATE FUNCTION f(INT, INT) RETURNS BOOL IMMUTABLE RETURN true; CREATE FUNCTION g(INT, INT) RETURNS BOOL RETURN false;"
            "CREATE OPERATOR === (LEFTARG = INT, RIGHTARG = INT, FUNCTION = f); CREATE TABLE t (a INT CHECK (a === 1))",
            "DROP OPERATOR === (INT, INT); CREATE OPERATOR === (LEFTARG = INT, RIGHTARG = INT, FUNCTION = g)",
            "has another function than in the backup",
        ),
        (
            "CREATE TYPE e AS ENUM ('a', 'b'); CREATE TABLE t (a e) PARTITION BY RANGE (a)",
            "DROP TYPE e; CREATE TYPE e AS ENUM ('b', 'a')",
            "which has other labels here",
        ),
        (
            "CREATE TABLE o (a INT, b INT); CREATE TABLE t (a INT); CREATE POLICY p ON t USING (a IN (SELECT b FROM o))",
            "ALTER TABLE o DROP b",
            'column "b" of relation "o" does not exist, which a restored table reads',
        ),
    ],
)
def test_a_table_is_restored_only_beside_objects_that_fit(
    node: Connection, tmp_path: Path, made: str, in_target: str, message: str
) -> None:
    with entered(node, "target", is_new=True) as source:
        source.execute(f"{made}; BACKUP INTO '{tmp_path}'; DROP TABLE t; RESTORE TABLE t FROM '{tmp_path}'; DROP TABLE t; {in_target}")
        said = refusal(source, f"RESTORE TABLE t FROM '{tmp_path}'")
    node.execute("DROP DATABASE target")
    assert message in said


def test_a_single_table_loses_its_keys_and_rules_to_others(node: Connection, tmp_path: Path) -> None:
    with entered(node, "linked", is_new=True) as source:
        source.execute("CREATE TABLE o (a INT PRIMARY KEY); CREATE TABLE t (a INT REFERENCES o)")
        source.execute(f"CREATE RULE r AS ON INSERT TO t DO INSTEAD INSERT INTO o VALUES (NEW.a); BACKUP INTO '{tmp_path}'")
        source.execute(f"DROP TABLE t; RESTORE TABLE t FROM '{tmp_path}'")
        said = " ".join(source.notices)
        assert "rule r of public.t was left out" in said
        assert "foreign keys to tables that are not restored were left out: t_a_fkey" in said
        source.execute("INSERT INTO t VALUES (1)")
        assert (rows(source, "TABLE t"), rows(source, "TABLE o")) == ([(1,)], [])


def test_single_tables_lose_their_parents_and_need_their_locale(node: Connection, tmp_path: Path) -> None:
    node.execute("CREATE DATABASE swedish TEMPLATE template0 LOCALE_PROVIDER icu ICU_LOCALE 'sv'")
    with entered(node, "family", is_new=True) as source:
        source.execute("CREATE TABLE whole (a INT) PARTITION BY LIST (a); CREATE TABLE part PARTITION OF whole FOR VALUES IN (1)")
        source.execute(f"CREATE TABLE parent (a INT); CREATE TABLE child () INHERITS (parent); BACKUP INTO '{tmp_path}'")
        assert "need another locale" in refusal(source, f"RESTORE TABLE parent FROM '{tmp_path}' INTO swedish")
        source.execute(f"DROP TABLE part, child; RESTORE TABLE part, child FROM '{tmp_path}'")
        assert rows(source, "SELECT count(*) FROM pg_inherits") == [(0,)]
        assert "public.part is restored as a table of its own" in " ".join(source.notices)


@pytest.mark.parametrize("made", ["SELECT lo_create(0)", "CREATE EXTENSION pg_cron", "CREATE CAST (DATE AS INT) WITH INOUT"])
def test_only_a_superuser_restores_what_acts_for_others(
    node: Connection, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, made: str
) -> None:
    # Let the directory pass for a URL with keys of her own.
    monkeypatch.setattr(service, "url_with_credentials", lambda place: place)
    with entered(node, "powerful", is_new=True) as source:
        source.execute(f"{made}; BACKUP INTO '{tmp_path}'; CREATE ROLE eve CREATEDB; SET ROLE eve")
        said = refusal(source, f"RESTORE FROM '{tmp_path}' INTO hers")
    node.execute("DROP DATABASE powerful; DROP ROLE eve")
    assert "must be superuser to restore" in said


def test_a_clone_has_the_rules_of_its_ranges_and_is_made_once(node: Connection) -> None:
    with entered(node, "ruled", is_new=True) as source:
        source.execute("CREATE TABLE t (id INT); ALTER TABLE t CONFIGURE RANGES (max_bytes = '8 MiB')")
    node.execute("CREATE DATABASE cloned TEMPLATE ruled; CREATE DATABASE IF NOT EXISTS cloned TEMPLATE defaultdb")
    assert "already exists, skipping" in node.notices[-1]
    assert sum(8 << 20 in row for row in rows(node, "TABLE system.range_settings")) == 2
