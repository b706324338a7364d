"""Errors about the places of backups, full disks and misspelt words say what is wrong, and what to do."""

import errno
import io
import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

import dsdb
from dsdb.cli.processes import NodeProcess
from dsdb.driver.connection import Connection
from dsdb.files.locations import Location
from dsdb.sql.resources.temporary_files import temporary_file_error

needs_full_device = pytest.mark.skipif(not os.path.exists("/dev/full"), reason="this system has no full device")


@pytest.fixture(scope="module")
def connection() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as opened:
        opened.execute("CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t VALUES (1)")
        yield opened


def error_of(connection: Connection, text: str) -> tuple[str | None, str, str]:
    with pytest.raises(dsdb.DatabaseError) as caught:
        connection.execute(text)
    return caught.value.sqlstate, caught.value.message, caught.value.hint or ""


def test_missing_empty_and_outer_directories_differ(connection: Connection, tmp_path: Path) -> None:
    (tmp_path / "empty").mkdir()
    connection.execute(f"BACKUP INTO '{tmp_path}/all/monday'")
    single = ("RESTORE FROM '{}'", "SHOW BACKUP '{}'", "CHECK BACKUP '{}'", "BACKUP INTO '{}' INCREMENTAL")
    for text in (*single, "RESTORE FROM LATEST IN '{}'", "BACKUP INTO LATEST IN '{}'", "SHOW BACKUPS IN '{}'"):
        assert error_of(connection, text.format(tmp_path / "al"))[:2] == ("58P01", f"directory {tmp_path}/al does not exist")
    for text in single:
        assert error_of(connection, text.format(tmp_path / "empty"))[1].endswith("holds no backup: it is empty")
        _, message, hint = error_of(connection, text.format(tmp_path / "all"))
        assert (message.endswith(f"{tmp_path}/all/monday"), "LATEST IN" in hint) == (True, True)


def test_a_dump_is_told_from_a_backup(connection: Connection, tmp_path: Path) -> None:
    (tmp_path / "manifest.json").write_text("{}")
    assert "dsdb import --dump" in error_of(connection, f"RESTORE FROM '{tmp_path}'")[2]


@pytest.mark.parametrize(
    ("text", "sqlstate", "hint"),
    [
        ("ALTER TABLE t_pkey SPLIT AT VALUES (1)", "42809", "Use ALTER INDEX."),
        ("ALTER INDEX t SPLIT AT VALUES (1)", "42809", "It is a table."),
        ("BACKUP DATABASE d TO '/b'", "42601", "TABLE name, ...] INTO 'directory or URL'"),
        ("RESTORE d FROM '/b'", "42601", "Write RESTORE [CLUSTER | DATABASE name"),
        ("CHECK BACKUP LATEST '/b'", "42601", "Write CHECK BACKUP [LATEST IN]"),
        ("CREATE SCHEDULE s FOR BACKUP TO '/b' RECURRING '@daily'", "42601", "INTO 'place' RECURRING"),
        ("CREATE CHANGEFEED f FOR TABLE t TO '/b'", "42601", "FOR TABLE name INTO"),
        ("ALTER DATABASE defaultdb SET isolation_mod = 'postgres'", "42704", "isolation_mode"),
        ("SHOW statement_timout", "42704", 'Did you mean "statement_timeout"?'),
        ("SET dead_after = '1min'", "42704", "CLUSTER SETTING dead_after"),
    ],
)
def test_wrong_words_get_hints(connection: Connection, text: str, sqlstate: str, hint: str) -> None:
    found = error_of(connection, text)
    assert (found[0], hint in found[2]) == (sqlstate, True), found


@needs_full_device
@pytest.mark.parametrize("text", ["BACKUP INTO '{}/b'", "BACKUP CLUSTER INTO '{}/b'", "COPY t TO '{}/t.csv'", "COPY t TO '{}/t.parquet'"])
def test_a_full_disk_is_53100(connection: Connection, text: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Location, "create", lambda file: file.system.open_output_stream("/dev/full"))
    sqlstate, message, hint = error_of(connection, text.format(tmp_path))
    path = message.removeprefix("could not write ").removesuffix(": No space left on device")
    assert (sqlstate, Path(path).is_relative_to(tmp_path), " " in path, "Free some space" in hint) == ("53100", True, False, True), message


@needs_full_device
def test_so_is_that_of_a_temporary_file(connection: Connection, monkeypatch: pytest.MonkeyPatch) -> None:
    def full_file(**_: Any) -> Any:
        return open("/dev/full", "wb")

    monkeypatch.setattr(tempfile, "NamedTemporaryFile", full_file)
    with pytest.raises(dsdb.OperationalError, match="could not write a copy of STDIN") as caught:
        connection.cursor().copy("COPY t FROM STDIN (FORMAT csv)", io.BytesIO(b"2\n"))
    assert caught.value.sqlstate == "53100"
    of_arrow = OSError(errno.ENOSPC, "Error writing bytes to file. Detail: [errno 28] No space left on device")
    assert temporary_file_error("for rows", of_arrow).message == "could not write a temporary file for rows: No space left on device"


@pytest.fixture
def small_disk(tmp_path: Path) -> Iterator[Path]:
    disk = tmp_path / "disk"
    disk.mkdir()
    mount = ["mount", "-t", "tmpfs", "-o", "size=256m", "tmpfs", str(disk)]
    if not shutil.which("mount") or subprocess.run(mount, capture_output=True, check=False).returncode:
        pytest.skip("this user cannot mount a small disk")
    yield disk
    subprocess.run(["umount", disk], check=True)


@pytest.mark.long
@pytest.mark.parametrize("options", [(), ("--processes", "2")])
def test_a_start_on_a_full_disk_gives_advice(small_disk: Path, options: tuple[str, ...]) -> None:
    with dsdb.connect(str(small_disk / "old"), autocommit=True) as opened:
        opened.execute("CREATE TABLE t AS SELECT 7 AS n")
    with (small_disk / "filler").open("wb") as filler:
        os.posix_fallocate(filler.fileno(), 0, shutil.disk_usage(small_disk).free)
    for name in ("old", "new"):
        with pytest.raises(RuntimeError, match=r"the disk of its store \S+ is full \(No space left on device\)\. Free some space"):
            NodeProcess(small_disk / name, options=options).start()
    (small_disk / "filler").unlink()
    with dsdb.connect(str(small_disk / "old")) as opened:
        assert opened.execute("TABLE t").fetchall() == [(7,)]
