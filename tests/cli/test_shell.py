"""The shell: its parsing and formats alone, and the whole program as a process."""

import csv
import decimal
import io
import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from hypothesis import given
from hypothesis import strategies as st
from scripted import Node

import dsdb
from dsdb.cli.shell import command as shell
from dsdb.cli.shell import result_formats
from dsdb.cli.shell.backslash_commands import MetaCommands
from dsdb.cli.shell.runner import Shell
from dsdb.cli.shell.statement_text import StatementSplitter, describe_error
from dsdb.driver.statement_text import has_several
from dsdb.driver.target import parse_target
from dsdb.protocol.messages import Column
from dsdb.sql.types.sql_type import BIGINT, BOOL, BYTEA, DATE, DOUBLE, INTERVAL, JSON, NUMERIC, TEXT, UUID, SqlType, array_of

PIECES = ["select 1", "'a;b'", "'it''s;'", "E'x\\';'", '"q;"', "-- c;\n", "/* ; /* ; */ */", "$$ ; $$", "$f$ ; $$ ; $f$", "$1", "\n"]


class Rows:
    """A result with given rows."""

    def __init__(self, columns: list[tuple[str, SqlType]], rows: list[tuple[Any, ...]]) -> None:
        self.columns = [Column(name, sql_type) for name, sql_type in columns]
        self._rows = rows

    def rows(self) -> Iterator[list[tuple[Any, ...]]]:
        for at in range(0, len(self._rows), 700):
            yield self._rows[at : at + 700]

    def batches(self) -> Iterator[pa.RecordBatch]:
        raise NotImplementedError


MIXED = Rows(
    [("n", BIGINT), ("t", TEXT), ("d", NUMERIC), ("b", BOOL), ("x", DOUBLE), ("day", DATE), ("y", BYTEA), ("i", INTERVAL), ("u", UUID)],
    [
        (1, 'a "b" | c', decimal.Decimal("1.50"), True, 0.1, 0, b"\x01", (1, 2, 3_000_000), bytes(16)),
        (None,) * 9,
        (-2, "", decimal.Decimal("NaN"), False, float("inf"), 19_000, b"", (0, 0, 0), bytes(range(16))),
    ],
)


def text_of(write: Any, result: Rows, **options: Any) -> str:
    out = io.StringIO()
    write(result, out, **options)
    return out.getvalue()


def test_every_format_prints_all_types() -> None:
    assert json.loads(text_of(result_formats.write_json, MIXED))[0] == {
        "n": 1,
        "t": 'a "b" | c',
        "d": 1.5,
        "b": True,
        "x": 0.1,
        "day": "1970-01-01",
        "y": "\\x01",
        "i": "1 mon 2 days 00:00:03",
        "u": "00000000-0000-0000-0000-000000000000",
    }
    assert json.loads(text_of(result_formats.write_json, MIXED))[2]["x"] == "Infinity"
    assert '"d": 1.50' in text_of(result_formats.write_json, MIXED)
    table = list(csv.reader(io.StringIO(text_of(result_formats.write_csv, MIXED))))
    assert table[0] == ["n", "t", "d", "b", "x", "day", "y", "i", "u"]
    assert table[1][:4] == ["1", 'a "b" | c', "1.50", "t"]
    assert table[2] == [""] * 9
    assert '| 1 | a "b" \\| c | 1.50 | t |' in text_of(result_formats.write_markdown, MIXED)
    cells = ["<b>&amp; a & b", "[x](y) *z* `c`", "_a_ snake_case", "one\r\ntwo"]
    escaped = r"| \<b\>\&amp; a & b | \[x\](y) \*z\* \`c\` | \_a\_ snake_case | one<br>two |"
    assert result_formats._markdown_row(cells) == escaped + "\n"
    assert text_of(result_formats.write_json, Rows([("n", BIGINT)], [])) == "[]\n"
    nested = Rows([("a", array_of(TEXT)), ("j", JSON)], [(["x", None], '{"k":\n1.50}')])
    assert text_of(result_formats.write_json, nested) == '[\n{"a": ["x", null], "j": {"k": 1.50}}\n]\n'


def test_a_table_is_aligned() -> None:
    rows = Rows([("name", TEXT), ("n", BIGINT)], [("a", 1), ("two\nlines", 1234), (None, None)])
    assert text_of(result_formats.write_table, rows, is_terminal=False) == (
        " name  |  n\n-------+------\n a     |    1\n two   | 1234\n lines |\n       |\n(3 rows)\n\n"
    )
    assert "1234" in text_of(result_formats.write_table, rows, is_terminal=True)
    assert text_of(result_formats.write_expanded, rows).startswith("-[ RECORD 1 ]\nname | a\nn    | 1\n")


def test_rows_too_wide_for_the_terminal_have_a_line_for_each_column(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("COLUMNS", "40")
    rows = Rows([(f"c{at}", TEXT) for at in range(9)], [("some words",) * 9])
    text = text_of(result_formats.write_table, rows, is_terminal=True)
    assert text.startswith("-[ RECORD 1 ]\nc0 | some words\nc1 | some words\n")
    monkeypatch.setenv("COLUMNS", "200")
    assert "RECORD" not in text_of(result_formats.write_table, rows, is_terminal=True)


def test_auto_expands_only_tables_that_are_wider_than_the_terminal(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("COLUMNS", "40")
    running = Shell(parse_target(":memory:"), output_format="table", out=io.StringIO(), err=io.StringIO())
    commands = MetaCommands(running)

    def is_listed(chars: int) -> bool:
        return "RECORD" in text_of(result_formats.write_table, Rows([("c", TEXT)], [("a" * chars,)]), is_terminal=True, view=running.view)

    with running.connection:
        assert commands.run("\\x auto")
        assert (running.is_expanded, is_listed(38), is_listed(39)) == (False, False, True)
        assert not commands.run("\\x sometimes")
        assert commands.run("\\x")
        assert (running.is_expanded, is_listed(39)) == (False, False)


def test_a_long_table_is_printed_in_parts() -> None:
    text = text_of(result_formats.write_table, Rows([("n", BIGINT)], [(n,) for n in range(2_500)]), is_terminal=False)
    assert text.count("  n\n---") == 3
    assert text.endswith("(2500 rows)\n\n")
    assert [int(line) for line in text.split("\n") if line.strip().isdigit()] == list(range(2_500))


@given(st.lists(st.lists(st.sampled_from(PIECES), min_size=1).filter(lambda pieces: "select 1" in pieces), max_size=5))
def test_a_script_is_split_into_statements(statements: list[list[str]]) -> None:
    texts = [" ".join([*pieces, "from t"]).strip() for pieces in statements]
    splitter = StatementSplitter()
    assert splitter.feed(";\n".join([*texts, ""])) == texts
    assert splitter.is_blank
    by_line = StatementSplitter()
    found = [statement for line in ";\n".join([*texts, ""]).splitlines(keepends=True) for statement in by_line.feed(line)]
    assert found == texts


def test_a_standard_body_is_one_statement() -> None:
    routine = "CREATE OR REPLACE FUNCTION f() RETURNS int BEGIN ATOMIC\nSELECT CASE WHEN true THEN 'end;' END;\nSELECT 1; END"
    splitter = StatementSplitter()
    found = [each for line in f"BEGIN; {routine}; END;\n".splitlines(keepends=True) for each in splitter.feed(line)]
    assert found == ["BEGIN", routine, "END"]
    assert not has_several(f"{routine};")
    assert has_several(f"{routine}; END")


@pytest.mark.parametrize("text", ["select 1", "select 'a;", "select /* ;", "select $$ ;", 'select "a;', "select E'\\';"])
def test_an_incomplete_statement_waits_for_more_lines(text: str) -> None:
    splitter = StatementSplitter()
    assert splitter.feed(text + "\n") == []
    assert not splitter.is_blank
    assert splitter.take_rest() == text


def test_an_error_shows_its_position() -> None:
    error = dsdb.ProgrammingError('column "nmae" does not exist', sqlstate="42703", hint='did you mean "name"?', position=10)
    assert describe_error(error, "SELECT\n  nmae\nFROM t") == (
        'ERROR 42703: column "nmae" does not exist\nLINE 2:   nmae\n          ^\nHINT: did you mean "name"?'
    )


def test_all_commands_have_the_same_formats() -> None:
    assert shell.FORMATS == result_formats.FORMATS


@pytest.fixture(scope="module")
def node() -> Iterator[Node]:
    with Node() as running:
        yield running


def run_shell(node: Node, *args: str, text: str = "") -> subprocess.CompletedProcess[bytes]:
    command = [sys.executable, "-m", "dsdb.cli", "sql", node.url, *args]
    return subprocess.run(command, input=text.encode(), capture_output=True, timeout=30, check=False)


def test_a_script_stops_at_its_first_error(node: Node) -> None:
    done = run_shell(node, "--format", "csv", "-e", "rows 2; rows 1", "-e", "fail 42703; rows 3", "-e", "rows 4")
    assert done.stdout == b"n\n0\n1\nn\n0\n"
    assert done.stderr.decode() == "ERROR 42703: it failed\nLINE 1: fail 42703\n          ^\nDETAIL: detail\nHINT: hint\n"
    assert done.returncode == 1


def test_an_error_names_the_line_of_its_script(node: Node, tmp_path: Path) -> None:
    script = tmp_path / "schema.sql"
    script.write_text("rows 1;\n\nfail 42703;\n")
    done = run_shell(node, "-f", str(script))
    assert done.returncode == 1
    assert done.stderr.decode().startswith(f"{script}:3: ERROR 42703: ")


def test_an_error_within_a_statement_names_its_own_line(node: Node, tmp_path: Path) -> None:
    script = tmp_path / "schema.sql"
    script.write_text("rows 1;\n-- why\nnonsense\n  1\n;\n")
    assert run_shell(node, "-f", str(script)).stderr.decode().startswith(f"{script}:2: ERROR 42601: ")
    script.write_text("rows 1;\n\n\n-- why\n  fail 42703;\n")
    assert run_shell(node, "-f", str(script)).stderr.decode().startswith(f"{script}:4: ERROR ")


def test_commands_use_the_statement_before_them(tmp_path: Path) -> None:
    def run(text: str) -> tuple[bool, str, str]:
        out.seek(0), out.truncate(), err.seek(0), err.truncate()
        return running.run_lines(io.StringIO(text), commands.run), out.getvalue(), err.getvalue()

    out, err = io.StringIO(), io.StringIO()
    running = Shell(parse_target(":memory:"), output_format="table", out=out, err=err)
    commands = MetaCommands(running)
    assert run("SELECT 1 AS n \\gx\n")[1] == "-[ RECORD 1 ]\nn | 1\n(1 row)\n\n"
    assert run("SELECT 2\n  AS n \\x on\n;")[1].endswith("-[ RECORD 1 ]\nn | 2\n(1 row)\n\n")
    assert run(f"\\pset format csv\n\\g {tmp_path}/found\nSELECT 3 AS n;")[1] == "n\n3\n"
    assert (tmp_path / "found").read_text() == "n\n2\n"
    assert run(f"\\o |cat > {tmp_path}/piped\nSELECT 4 AS n;\n\\o\n\\p\n")[1] == "SELECT 4 AS n\n"
    assert (tmp_path / "piped").read_text() == "n\n4\n"
    assert run("SELECT 5 AS n \\watch i=0 c=3\n")[1].count("\nn\n5\n") == 3
    assert run("\\set who 'O''Hara'\nSELECT :'who' AS a, ':who' AS b, 1::int AS c -- :who\n;")[1] == "a,b,c\nO'Hara,:who,1\n"
    (tmp_path / "a.sql").write_text("\\ir b.sql")
    (tmp_path / "b.sql").write_text("\\ir b.sql")
    assert "50 files include one another" in run(f"\\i {tmp_path}/a.sql")[2]
    assert run("\\tming")[2] == "ERROR: there is no command \\tming; did you mean \\timing?  \\? lists them\n"
    assert "UPDATE table SET" in run("\\h update\n")[1]
    assert "INCREMENTAL" in run("\\h backup\n")[1]
    assert "lower(text) → text" in run("\\df low*\n")[1]
    assert run("CREATE TABLE t (a INT PRIMARY KEY); CREATE VIEW v AS SELECT a FROM t; CREATE SEQUENCE s; ANALYZE t")[0]
    listed = {name: run(f"\\{name}\n") for name in ("d", "dt", "dt+", "di", "dv", "ds", "dn", "du", "l", "d+ t", "conninfo")}
    assert not [err for _, _, err in listed.values() if err]
    assert listed["dt+"][1].splitlines()[1].startswith("public,t,")
    assert listed["dv"][1].splitlines()[1].startswith("public,v,")
    assert run("\\dt [a-z]*")[1] == "schema_name,table_name\n"
    assert run("CREATE FUNCTION lowest(a int) RETURNS int RETURN a; CREATE DOMAIN d AS int NOT NULL CHECK (VALUE > 0)")[0]
    assert run("\\df low*\n")[1].splitlines()[1:] == ["public,lowest,a integer,integer,function"]
    assert ",sql,volatile," in run("\\df+\n")[1]
    assert run("\\sf lowest(int)\n")[1].startswith("CREATE OR REPLACE FUNCTION public.lowest(a integer)\n")
    assert run("\\sf highest\n")[2] == 'ERROR: function "highest" does not exist\n'
    assert run("\\dD\n")[1].splitlines()[1:] == ["public,d,integer,f,,CHECK (VALUE > 0)"]
    running.close()


def test_an_edited_statement_runs(monkeypatch: pytest.MonkeyPatch) -> None:
    out = io.StringIO()
    running = Shell(parse_target(":memory:"), output_format="csv", out=out, err=io.StringIO())
    monkeypatch.setenv("DSDB_EDITOR", "sed -i s/1/7/")
    assert running.run_lines(io.StringIO("SELECT 1 AS n \\e\n"), MetaCommands(running).run)
    assert out.getvalue() == "SELECT 7 AS n;\nn\n7\n"
    running.close()


def test_routines_and_views_are_edited_and_queries_described(monkeypatch):
    out, err = io.StringIO(), io.StringIO()
    running = Shell(parse_target(":memory:"), output_format="csv", out=out, err=err)
    monkeypatch.setenv("DSDB_EDITOR", "sed -i s/11/77/")
    script = r"""CREATE SEQUENCE s; CREATE VIEW v AS SELECT 11 AS n; CREATE FUNCTION f() RETURNS int LANGUAGE sql AS 'SELECT 11';
        \ev v
        \ef f
        SELECT n, f() AS n, nextval('s') AS "it's" FROM v -- a comment
        \gdesc
        \g
        CREATE TABLE t (n int); WITH w AS (INSERT INTO t VALUES (1) RETURNING n) TABLE w \gdesc
        """
    assert not running.run_lines(io.StringIO(script), MetaCommands(running).run)
    assert out.getvalue().endswith("Column,Type\nn,integer\nn,integer\nit's,bigint\nn,n,it's\n77,77,1\n"), err.getvalue()
    assert running.rows("TABLE t") == []
    running.close()


def test_a_shortened_view_has_both_ends(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("COLUMNS", "30")
    rows = Rows([(f"c{at}", TEXT) for at in range(9)], [(str(n), *("x" * 50,) * 7, "end") for n in range(100)])
    lines = text_of(result_formats.write_table, rows, is_terminal=True, view=result_formats.TableView(is_short=True)).splitlines()
    assert lines[0] == " c0 | … | c8"
    assert lines[2] == " 0  | … | end"
    assert lines[-3:] == [" 99 | … | end", "(100 rows, 70 of them and 7 columns not shown)", ""]


@pytest.mark.long
def test_the_shell_reads_a_pipe_and_a_file(node: Node, tmp_path: Path) -> None:
    script = tmp_path / "script.sql"
    script.write_text("-- a comment\n\\x\nrows\n2;\n\\timing\nsleep 0;\n")
    piped = run_shell(node, text=f"\\i {script}\nrows 1")
    assert piped.returncode == 0
    assert b"-[ RECORD 2 ]\nn | 1\n(2 rows)" in piped.stdout
    assert b"Time: " in piped.stdout
    assert b"WARNING: slept" in piped.stderr
    assert run_shell(node, "-f", str(script)).returncode == 0
    assert run_shell(node, text="\\nonsense\nrows 1").returncode == 1
    assert run_shell(node, text="\\q\nnonsense").returncode == 0


@pytest.mark.long
def test_large_results_are_printed_in_every_format(node: Node) -> None:
    sql = "batches 30 1000"
    assert len(run_shell(node, "--format", "csv", "-e", sql).stdout.splitlines()) == 30_001
    assert len(json.loads(run_shell(node, "--format", "json", "-e", sql).stdout)) == 30_000
    arrow = pa.ipc.open_stream(run_shell(node, "--format", "arrow", "-e", sql).stdout).read_all()
    assert arrow.column("n").to_pylist() == list(range(30_000))
    parquet = pq.read_table(io.BytesIO(run_shell(node, "--format", "parquet", "-e", "rows 10").stdout))
    assert parquet.column("n").to_pylist() == list(range(10))
    twice = run_shell(node, "--format", "parquet", "-e", "rows 1; rows 1")
    assert twice.returncode == 1
    assert b"one result only" in twice.stderr


def test_ctrl_c_cancels_the_statement_at_the_node(node: Node) -> None:
    before = len(node.executor.cancelled)
    command = [sys.executable, "-m", "dsdb.cli", "sql", node.url, "-e", "sleep 60", "-e", "rows 1"]
    process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
    deadline = time.monotonic() + 20
    while not node.server.statistics().running and time.monotonic() < deadline:
        time.sleep(0.01)
    process.send_signal(signal.SIGINT)
    _, err = process.communicate(timeout=20)
    assert b"ERROR 57014" in err
    assert process.returncode == 1
    assert len(node.executor.cancelled) == before + 1


def test_the_shell_ends_quietly_when_its_reader_closes_the_pipe(node: Node) -> None:
    command = [sys.executable, "-m", "dsdb.cli", "sql", node.url, "--format", "csv", "-e", "batches 1000 1000"]
    process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, env={**os.environ, "PYTHONUNBUFFERED": ""})
    assert process.stdout is not None
    assert process.stderr is not None
    assert process.stdout.readline() == b"n\n"
    process.stdout.close()
    assert process.wait(20) == 1
    assert process.stderr.read() == b""
    process.stderr.close()


def test_an_unreachable_node_is_reported(closed_port: str) -> None:
    done = subprocess.run(
        [sys.executable, "-m", "dsdb.cli", "sql", f"dsdb://{closed_port}/d", "-e", "x"], capture_output=True, timeout=30, check=False
    )
    assert done.returncode == 2
    assert f"cannot connect to {closed_port}" in done.stderr.decode()


@pytest.mark.skipif(not os.path.exists("/dev/full"), reason="this system has no full device")
def test_a_full_disk_is_reported_in_one_sentence() -> None:
    with Node() as node, open("/dev/full", "w") as full:
        command = [sys.executable, "-m", "dsdb.cli", "sql", node.url, "-e", "rows 1"]
        done = subprocess.run(command, stdout=full, stderr=subprocess.PIPE, text=True)
    assert (done.returncode, done.stderr) == (1, "ERROR: the output cannot be written: No space left on device\n")


def test_long_results_are_shown_in_a_pager(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    columns = [("n", BIGINT)]
    monkeypatch.setenv("DSDB_PAGER", f"tee {tmp_path}/paged")
    assert result_formats.write_table(Rows(columns, [(n,) for n in range(250)]), io.StringIO(), is_terminal=True) == 250
    assert (tmp_path / "paged").read_text().endswith(" 249\n(250 rows)\n\n")
    # The pager exits at once, as when a user quits early, and printing stops without an error.
    monkeypatch.setenv("DSDB_PAGER", "true")
    assert result_formats.write_table(Rows(columns, [(n,) for n in range(200_000)]), io.StringIO(), is_terminal=True) == -1
