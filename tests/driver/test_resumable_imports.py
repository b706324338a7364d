"""Resumable imports: after any interruption the same statement continues, each row is loaded once, and none is visible before all are."""

import io
import json
import os
import re
from collections.abc import Callable, Iterator, Sequence
from datetime import date
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from click.testing import CliRunner

import dsdb
from dsdb.cli.main import main
from dsdb.driver import resumable_import
from dsdb.driver.connection import Connection
from dsdb.driver.giving import Given
from dsdb.driver.results import Answer
from dsdb.errors import error_of
from dsdb.files.locations import located
from dsdb.files.options import options_of
from dsdb.sql.execute.plans import import_parts

COLUMNS = "id INT PRIMARY KEY, word TEXT NOT NULL, n SERIAL, m NUMERIC, i INTERVAL, d DATE DEFAULT '2024-01-01'"
COUNT = 10_000
PARTS = 4
"""Number of files, each loaded as one part."""


@pytest.fixture(scope="module")
def connection() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as opened:
        yield opened


@pytest.fixture(autouse=True)
def small_parts(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(resumable_import, "PART_BYTES", 20_000)
    monkeypatch.setattr(resumable_import, "_PAUSE_S", 0.001)


@pytest.fixture
def target(connection: Connection) -> Iterator[str]:
    connection.execute(f"CREATE TABLE target ({COLUMNS})")
    yield "target"
    connection.execute("DROP TABLE target")
    for job_id in jobs(connection):
        connection.execute(f"CANCEL JOB {job_id}")


@pytest.fixture
def files(tmp_path: Path) -> str:
    for at, begin in enumerate(range(0, COUNT, COUNT // PARTS)):
        ids = range(begin + COUNT // PARTS - 1, begin - 1, -1)
        rows = pa.table({"id": pa.array(ids, pa.int32()), "word": [f"w{n}" for n in ids], "i": ["1 month 2 s"] * len(ids)})
        pq.write_table(rows, tmp_path / f"part-{at}.parquet", row_group_size=700)
    return str(tmp_path / "part-*.parquet")


def jobs(connection: Connection) -> dict[int, tuple[str, int]]:
    found = connection.execute("SELECT job_id, state, done FROM system.jobs WHERE kind = 'import' AND what LIKE 'resumable%'").fetchall()
    return {job_id: (state, rows) for job_id, state, rows in found}


def summary(connection: Connection) -> tuple[Any, ...]:
    [found] = connection.execute("SELECT count(*), count(DISTINCT n), sum(id), max(d) FROM target").fetchall()
    return found


WHOLE = (COUNT, COUNT, COUNT * (COUNT - 1) // 2, date(2024, 1, 1))


class Broken:
    """A connection whose statements fail as `fault` decides, from the text and the number of earlier COPYs."""

    def __init__(self, connection: Connection, fault: Callable[[str, int], str | None], *, is_late: bool = False) -> None:
        self._connection = connection
        self._fault = fault
        self._is_late = is_late
        self.copies = 0
        self.said: list[str] = []
        self._run = connection.run_statement

    def __enter__(self) -> "Broken":
        self._connection.run_statement = self.run_statement  # type: ignore[method-assign]
        return self

    def __exit__(self, *_: object) -> None:
        del self._connection.run_statement

    def run_statement(self, sql: str, parameters: Sequence[Any], given: Sequence[Given] = ()) -> Answer:
        """Run a statement, refuse it, or lose its answer."""
        state = self._fault(sql, self.copies)
        self.copies += sql.startswith("COPY")
        self.said.append(sql)
        if state is not None and not self._is_late:
            raise error_of(state, "broken")
        answer = self._run(sql, parameters, given)
        if state is not None:
            answer.next_result()
            raise error_of(state, "broken")
        return answer


@pytest.mark.parametrize("step", ["COPY", "IMPORT INTO target FINISH"])
@pytest.mark.parametrize("is_late", [False, True], ids=["lost statement", "lost answer"])
def test_an_interrupted_import_continues_with_the_same_statement(
    connection: Connection, target: str, files: str, step: str, is_late: bool
) -> None:
    def fault(sql: str, copies: int) -> str | None:
        return "XX000" if re.match(step, sql) and (copies == 2 or step != "COPY") else None

    with Broken(connection, fault, is_late=is_late) as broken, pytest.raises(dsdb.InternalError):
        connection.cursor().copy(f"COPY {target} FROM '{files}' (RESUMABLE)")
    sent = broken.copies
    assert len(jobs(connection)) == 1
    assert summary(connection)[0] == (COUNT if step != "COPY" and is_late else 0)
    with Broken(connection, lambda *_: None) as broken:
        assert connection.cursor().copy(f"COPY {target} FROM '{files}' (RESUMABLE)") == COUNT
    assert (summary(connection), jobs(connection)) == (WHOLE, {})
    # One part is sent twice, if it was lost on its way.
    assert broken.copies + sent == PARTS + (step == "COPY" and not is_late)


def test_staged_rows_must_satisfy_a_constraint_that_came_after_them(connection: Connection, target: str, files: str) -> None:
    text = f"COPY {target} FROM '{files}' (RESUMABLE)"
    with Broken(connection, lambda sql, _: "XX000" if "FINISH" in sql else None), pytest.raises(dsdb.InternalError):
        connection.execute(text)
    connection.execute(f"ALTER TABLE {target} ADD CHECK (id <> 7)")
    with pytest.raises(dsdb.IntegrityError, match="violates check constraint"):
        connection.execute(text)
    assert summary(connection)[0] == 0


def test_repeating_a_completed_import_loads_nothing_again(connection: Connection, target: str, files: str) -> None:
    text = f"COPY {target} FROM '{files}' (RESUMABLE)"
    with Broken(connection, lambda sql, _: "XX000" if "FORGET" in sql else None):
        assert connection.execute(text).rowcount == COUNT
    assert list(jobs(connection).values()) == [("succeeded", COUNT)]
    assert connection.execute(text).rowcount == COUNT
    assert (summary(connection), jobs(connection)) == (WHOLE, {})


@pytest.mark.parametrize("is_late", [False, True], ids=["lost statement", "lost answer"])
def test_an_import_continues_at_once_after_a_short_interruption(connection: Connection, target: str, files: str, is_late: bool) -> None:
    seen: set[str] = set()

    def fault(sql: str, copies: int) -> str | None:
        # Every text fails once.  COPYs differ by their AFTER.
        if not sql.startswith(("COPY", "IMPORT")) or sql in seen:
            return None
        seen.add(sql)
        return "40003" if is_late else "08006"

    with Broken(connection, fault, is_late=is_late):
        assert connection.cursor().copy(f"COPY {target} FROM '{files}' (RESUMABLE)") == COUNT
    assert len(seen) == PARTS + 3
    assert (summary(connection), jobs(connection)) == (WHOLE, {})


def test_an_import_continues_after_a_bad_line_once_rejecting_is_allowed(connection: Connection, target: str, tmp_path: Path) -> None:
    lines = [f"{n},w{n}" for n in range(COUNT)]
    lines[7_000] = "x,bad"
    (tmp_path / "rows.csv").write_text("id,word\n" + "\n".join(lines) + "\n")
    text = f"COPY target FROM '{tmp_path}/rows.csv' (HEADER, RESUMABLE"
    with pytest.raises(dsdb.DataError, match=r'rows.csv, line 7002, column "id"'):
        connection.execute(text + ")")
    # The parts before the bad line are already stored, except for the last one.
    assert summary(connection)[0] == 0
    assert connection.execute(f"{text}, REJECT '{tmp_path}/bad.csv')").rowcount == COUNT - 1
    assert summary(connection)[:3] == (COUNT - 1, COUNT - 1, COUNT * (COUNT - 1) // 2 - 7_000)
    assert "7002,id" in (tmp_path / "bad.csv").read_text()


def test_a_duplicate_key_leaves_the_table_unchanged_until_it_is_deleted(connection: Connection, target: str, files: str) -> None:
    connection.execute("INSERT INTO target (id, word) VALUES (77, 'mine')")
    for _ in range(2):
        with pytest.raises(dsdb.IntegrityError, match="duplicate key") as caught:
            connection.execute(f"COPY {target} FROM '{files}' (RESUMABLE)")
        assert "CANCEL JOB" in (caught.value.hint or "")
        assert summary(connection)[0] == 1
    connection.execute("DELETE FROM target")
    assert connection.execute(f"COPY {target} FROM '{files}' (RESUMABLE)").rowcount == COUNT


def test_a_cancelled_import_leaves_nothing_and_accepts_no_more_rows(connection: Connection, target: str, files: str) -> None:
    def fault(sql: str, copies: int) -> str | None:
        if copies == 3 and sql.startswith("COPY"):
            [job_id] = jobs(connection)
            assert jobs(connection)[job_id][0] == "running"
            connection.execute(f"CANCEL JOB {job_id}")
        return None

    with Broken(connection, fault), pytest.raises(dsdb.ProgrammingError, match="there is no import"):
        connection.execute(f"COPY {target} FROM '{files}' (RESUMABLE)")
    assert (summary(connection)[0], jobs(connection)) == (0, {})


def test_an_import_too_large_for_one_commit_is_refused_early(
    connection: Connection, target: str, files: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(import_parts, "BYTES_MAX", 50_000)
    with pytest.raises(dsdb.OperationalError, match="cannot be put into its table at once"):
        connection.execute(f"COPY {target} FROM '{files}' (RESUMABLE)")
    [(state, rows)] = jobs(connection).values()
    assert (state, 0 < rows < COUNT) == ("running", True)


def test_changed_files_start_a_new_import(connection: Connection, target: str, tmp_path: Path) -> None:
    (tmp_path / "rows.csv").write_text("1,a\n2,b\nx,c\n")
    with pytest.raises(dsdb.DataError):
        connection.execute(f"COPY target (id, word) FROM '{tmp_path}/rows.csv' (RESUMABLE)")
    (tmp_path / "rows.csv").write_text("1,a\n2,b\n30,c\n")
    assert connection.execute(f"COPY target (id, word) FROM '{tmp_path}/rows.csv' (RESUMABLE)").rowcount == 3
    # After a completed import, the same files may be loaded again.
    with pytest.raises(dsdb.IntegrityError):
        connection.execute(f"COPY target (id, word) FROM '{tmp_path}/rows.csv' (RESUMABLE)")


def test_resumable_and_plain_copy_load_the_same_values(connection: Connection, tmp_path: Path) -> None:
    row = {"id": 1, "m": "1.50", "c": "ab", "y": "\\x00ff", "t": "24:00", "z": "2024-02-03 04:05:06+02", "i": "1 month -2 days", "f": "NaN"}
    (tmp_path / "rows.jsonl").write_text(json.dumps(row) + "\n" + json.dumps({"id": 2}) + "\n")
    columns = "id INT, m NUMERIC, c CHAR(4), y BYTEA, t TIME, z TIMESTAMPTZ, i INTERVAL, f REAL, p DECIMAL(9,2) DEFAULT 7"
    found = []
    for name, options in (("plain", ""), ("parts", "(RESUMABLE)")):
        connection.execute(f"CREATE TABLE {name} ({columns})")
        assert connection.execute(f"COPY {name} FROM '{tmp_path}/rows.jsonl' {options}").rowcount == 2
        found.append(repr(connection.execute(f"SELECT id, m, c, y, t::text, z, i, f, p FROM {name} ORDER BY id").fetchall()))
    assert found[0] == found[1]


def test_import_into_is_a_resumable_copy(connection: Connection, target: str, tmp_path: Path) -> None:
    (tmp_path / "rows.csv").write_text("word;id\na;1\nb;2\n")
    with Broken(connection, lambda *_: None) as watched:
        text = f"IMPORT INTO {target} (word, id) FROM '{tmp_path}/rows.csv' (HEADER, DELIMITER ';')"
        assert connection.execute(text).rowcount == 2
    assert [sql.split()[3] for sql in watched.said if sql.startswith("IMPORT")] == ["BEGIN", "FINISH", "FORGET"]
    with pytest.raises(dsdb.NotSupportedError, match="cannot read files"):
        connection.run_statement(text, ())


def test_a_resumable_import_commits_and_refuses_to_run_in_a_transaction(connection: Connection, target: str, files: str) -> None:
    with connection.transaction():
        connection.execute("SELECT count(*) FROM target")
        with pytest.raises(dsdb.ProgrammingError, match="commits by itself"):
            connection.execute(f"COPY {target} FROM '{files}' (RESUMABLE)")
    with pytest.raises(dsdb.ProgrammingError, match="not resumable"):
        connection.cursor().copy(f"COPY {target} FROM STDIN (RESUMABLE)", io.BytesIO(b"1,a"))
    connection.autocommit = False
    try:
        assert connection.execute(f"COPY {target} FROM '{files}' (RESUMABLE)").rowcount == COUNT
        assert not connection.in_transaction
    finally:
        connection.autocommit = True


def test_the_import_command_has_a_resumable_option(tmp_path: Path, files: str) -> None:
    with dsdb.connect(tmp_path / "db", autocommit=True) as connection:
        connection.execute(f"CREATE TABLE target ({COLUMNS})")
        result = CliRunner().invoke(main, ["import", "target", files, "--resumable", "--url", str(tmp_path / "db")])
        assert (result.exit_code, result.stdout) == (0, f"target: {COUNT} rows imported\n"), result.output
        assert summary(connection) == WHOLE


def test_an_import_has_the_label_that_earlier_releases_gave_it(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "a.csv").write_text("1\n")
    os.utime("a.csv", (1, 1))
    assert resumable_import._label_of([located("a.csv")], options_of("a.csv", {}), ()) == "a.csv, 22d957b8ba7b9923b89c088aa19266d5"
