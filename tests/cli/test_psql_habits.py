"""The shell takes psql's flags and scripts.  The real psql gives the expected output, from the same node."""

import io
import shlex
import shutil
import subprocess

import psycopg
import pytest
from click.testing import CliRunner
from prompt_toolkit.completion import CompleteEvent
from prompt_toolkit.document import Document

import dsdb
from dsdb.cli.main import main
from dsdb.cli.shell.command import sql_command
from dsdb.cli.shell.completion import SqlCompleter
from dsdb.cli.shell.runner import Shell
from dsdb.driver.embedded import open_node
from dsdb.driver.target import Target, parse_target

SCRIPT = r"""
SELECT count(*) AS n, true AS yes, NULL AS gone, 'it''s' AS s FROM t \gset my_
\set copy :my_n
\echo :copy :my_gone :{?my_n} :{?my_gone}
SELECT :'my_s' AS s,
\if false
  nonsense; more
  \if true
    \nonsense
  \else
    \q
  \endif
\elif :my_yes
  1 AS taken
\else
  2 AS skipped
\endif
;
\a
\f ;
SELECT 'SELECT ' || id || ' AS a, 0 AS b', NULL, 'SET lock_timeout = 0' FROM t ORDER BY id \gexec
\t
\pset fieldsep '\t'
TABLE t;
\qecho 'it''s done'
\getenv path PATH
\echo :path
\encoding
"""
LISTED = {
    "da": "CREATE AGGREGATE made (int) (sfunc = int4pl, stype = int)",
    "dm+ public.ma*": "CREATE MATERIALIZED VIEW made AS SELECT 1",
    "dP": "CREATE TABLE made (n INT) PARTITION BY RANGE (n)",
    "dO": 'CREATE COLLATION made FROM "C"',
    "dX": "CREATE STATISTICS made ON id, s FROM t",
    "dRp": "CREATE PUBLICATION made",
    "sv made": "CREATE VIEW made AS SELECT 1",
    "dconfig appl*": "SET application_name = made",
}


@pytest.fixture(scope="module")
def url():
    node, _ = open_node(Target())
    url = f"postgresql://root@127.0.0.1:{node.address[1]}/defaultdb"
    with dsdb.connect(url) as connection:
        connection.execute("CREATE TABLE t (id INT PRIMARY KEY, s TEXT); INSERT INTO t VALUES (1, 'a,b'), (20, NULL)")
    yield url
    node.close()


def shell(*words, text=""):
    return CliRunner().invoke(sql_command, words, input=text, catch_exceptions=False)


@pytest.mark.skipif(shutil.which("psql") is None, reason="needs psql")
@pytest.mark.parametrize(
    ("flags", "text"),
    [
        *[(f"{flags} -c 'TABLE t'", "") for flags in ("", "-t", "-A", "-AtF,", "-Ax", "--csv -t", "-P null=- -P format=unaligned")],
        ("-Ac 'SET lock_timeout = 0; TABLE t LIMIT 0; SELECT 1' -f - -c '\\echo last'", "SELECT 2"),
        ('-qAt -v "who=O\'Hara;"', "SET lock_timeout = 0; nonsense \\r\nSELECT :'who'"),
        ('-v AUTOCOMMIT=on -P "null=it\'s"', "TABLE t"),
        ("", SCRIPT),
    ],
)
def test_the_output_is_that_of_psql(url, flags, text):
    words = ["-X", "-h", "127.0.0.1", "-p", str(parse_target(url).hosts[0][1]), "-U", "root", *shlex.split(flags), "defaultdb"]
    theirs, ours = subprocess.run(["psql", *words], input=text, capture_output=True, text=True, check=True), shell(*words, text=text)
    assert (ours.exit_code, ours.stderr) == (0, "")
    assert ours.stdout.splitlines() == [line.rstrip(" ") for line in theirs.stdout.splitlines()]


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        (["-c", "DELETE FROM t; SELECT 1 / 0"], "division by zero"),
        (["-c", "DELETE FROM t; \\x"], "Use -e"),
        (["-1", "-c", "DELETE FROM t", "-c", "\\nonsense"], "no command"),
        (["-1", "-c", "DELETE FROM t", "-c", "\\c defaultdb", "-c", "DELETE FROM t"], "transaction of -1"),
        (["-l", "-e", "SELECT 1 / 0"], "division by zero"),
        (["-e", "TABLE t \\gset"], "got several"),
        (["-e", "SELECT 'nonsense', 'DELETE FROM t' \\gexec"], "42601"),
        (["-e", "\\if :unset\n\\else\nDELETE FROM t;\n\\endif"], "expects true or false"),
        (["-e", "\\if off\nDELETE FROM t"], "has no \\endif"),
        (["-e", "\\else"], "has no \\if"),
        (["-v", "AUTOCOMMIT=off", "-c", "DELETE FROM t"], "type BEGIN"),
    ],
)
def test_a_failed_script_changes_nothing(url, flags, message):
    done = shell(url, *flags)
    assert (done.exit_code, message in done.stderr) == (1, True)
    assert shell("-d", url, "-Atc", "SELECT count(*) FROM t").stdout == "2\n"


def test_a_single_transaction_commits_at_the_end(url, tmp_path):
    shell(url, "-1", text=f"CREATE TABLE kept AS SELECT 7;\nTABLE kept \\w {tmp_path}/query\n\\quit")
    shell(url, "-c", "INSERT INTO kept VALUES (8); SELECT 1", "-c", "BEGIN; DELETE FROM kept")
    shell(url, "-At", "-o", f"{tmp_path}/out", "-f", f"{tmp_path}/query")
    assert (tmp_path / "out").read_text().split() in (["7", "8"], ["8", "7"])


def test_a_parquet_file_is_written_by_its_name_and_is_no_database(url, tmp_path):
    path = f"{tmp_path}/out.parquet"
    shell(url, "-o", path, "-c", "SELECT 7 AS n")
    assert shell(url, "-Atc", f"SELECT n FROM '{path}'").stdout == "7\n"
    assert f"SELECT * FROM '{path}'" in shell(path, "-c", "SELECT 1").stderr


@pytest.mark.parametrize("command", LISTED)
def test_a_listing_has_a_new_object(url, command):
    done = shell(url, "-c", "BEGIN", "-c", LISTED[command], "-c", f"\\{command}", "-c", "ROLLBACK")
    assert "made" in done.stdout, done.stderr


@pytest.mark.parametrize(
    ("command", "part"), {"dx": "plpgsql", "dL": "plpgsql", "dF eng*": "english", "do": "0 rows", "dRs": "0 rows", "drds": "0 rows"}.items()
)
def test_listings_of_a_new_database(url, command, part):
    done = shell(url, "-c", f"\\{command}")
    assert part in done.stdout, done.stderr


def test_describe_lists_columns_and_still_explains_statements(url):
    with psycopg.connect(url) as connection:
        for text, same in (("t;", "SHOW COLUMNS FROM t"), ('public."t"', "SHOW COLUMNS FROM t"), ("SELECT 1", "EXPLAIN SELECT 1")):
            assert connection.execute(f"describe {text}").fetchall() == connection.execute(same).fetchall()


def test_h_without_a_host_is_help():
    assert shell("-h").stdout.startswith("Usage:")


def test_file_names_are_completed_where_statements_take_them(url, tmp_path):
    (tmp_path / "it's.csv").touch()
    (tmp_path / "items").mkdir()
    running = Shell(parse_target(url), output_format="csv", out=io.StringIO(), err=io.StringIO())

    def completed(before):
        return [each.text for each in SqlCompleter(running).get_completions(Document(f"{before}'{tmp_path}/it"), CompleteEvent())]

    for before in ("SELECT 'a' FROM ", 'SELECT "a" FROM read_csv( ', "FROM read_parquet(['a', ", "COPY (TABLE t)\nTO ", "\\copy t from "):
        assert completed(before) == ["''s.csv", "ems/"], before
    assert completed("SELECT * FROM t WHERE s = ") == completed("SET a TO ") == []
    running.close()


def test_h_without_a_host_shows_the_help_and_runs_nothing(url):
    assert shell(url, "-h", "-e", "SELECT 1").stdout.startswith("Usage:")


def test_a_script_of_dash_f_includes_the_files_beside_it(tmp_path, monkeypatch):
    (tmp_path / "scripts").mkdir()
    (tmp_path / "scripts/main.sql").write_text("\\ir part.sql\n")
    (tmp_path / "scripts/part.sql").write_text("\\echo beside\n")
    (tmp_path / "part.sql").write_text("\\echo here\n")
    monkeypatch.chdir(tmp_path)
    done = CliRunner().invoke(sql_command, [":memory:", "-f", "scripts/main.sql", "-c", "\\ir part.sql"])
    assert (done.exit_code, done.output.split()) == (0, ["beside", "here"])


@pytest.mark.parametrize("command", ["SELECT chr(321)", "\\echo Ł"])
def test_a_character_that_the_output_lacks_is_explained(command):
    done = CliRunner(charset="cp1252").invoke(main, ["sql", ":memory:", "-e", command])
    assert done.exit_code == 1
    assert "the output's encoding cp1252 lacks the character U+0141. Set PYTHONIOENCODING=utf-8" in done.stderr
