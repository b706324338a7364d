"""The shell's prompt, driven by key strokes."""

import io
from pathlib import Path

import pytest
from prompt_toolkit.application import create_app_session
from prompt_toolkit.completion import CompleteEvent
from prompt_toolkit.document import Document
from prompt_toolkit.input import create_pipe_input
from prompt_toolkit.output import DummyOutput
from scripted import Node

from dsdb.cli.shell.backslash_commands import MetaCommands
from dsdb.cli.shell.prompt import SqlCompleter, prompt_mark, run_prompt
from dsdb.cli.shell.runner import Shell
from dsdb.driver.target import parse_target
from dsdb.sql.ports.transaction_status import TransactionStatus


@pytest.fixture(autouse=True)
def history(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("DSDB_HISTORY", str(tmp_path / "history"))
    monkeypatch.setenv("DSDBRC", "")
    return tmp_path / "history"


def type_into_prompt(keys: str, url: str | None = None) -> tuple[str, str]:
    out, err = io.StringIO(), io.StringIO()
    with Node() as node:
        shell = Shell(parse_target(url or node.url), output_format="csv", out=out, err=err)
        with create_pipe_input() as pipe, create_app_session(input=pipe, output=DummyOutput()):
            pipe.send_text(keys)
            run_prompt(shell, MetaCommands(shell))
        shell.close()
    return out.getvalue(), err.getvalue()


def test_a_statement_may_have_several_lines(history: Path) -> None:
    out, err = type_into_prompt("rows\r2\r;\rnonsense;\rrows 1; rows 0;\r\\q\r")
    assert out == "n\n0\n1\nn\n0\nn\n"
    assert err.startswith("ERROR 42601")
    assert "+rows\n+2\n+;\n" in history.read_text()


def test_the_history_has_no_passwords(history: Path) -> None:
    _, err = type_into_prompt("ALTER ROLE ann PASSWORD 'keep it';\r\\q\r")
    assert "PASSWORD '****'" in history.read_text()
    assert "keep it" not in history.read_text() + err


def test_ctrl_c_drops_the_line_and_ctrl_d_ends() -> None:
    assert type_into_prompt("rows 7\x03rows 1;\r\x04") == ("n\n0\n", "")


def test_a_command_leaves_the_statement_before_it(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "rc").write_text("\\timing on\n\\set n 2\n")
    monkeypatch.setenv("DSDBRC", str(tmp_path / "rc"))
    out, err = type_into_prompt("rows \\timing\r:n;\rrows 1 \\g\r\\q\r")
    assert (out, err) == ("Timing is on.\nTiming is off.\nn\n0\n1\nn\n0\n", "")


def test_backslash_commands_run_at_the_prompt() -> None:
    out, err = type_into_prompt("\\?\r\\timing\r\\timing\r\\x\r\\c\r\\i /nowhere\r\\huh\r\\q\r")
    assert "\\d [TABLE]" in out
    assert "Timing is on.\nTiming is off.\nRows are shown as lists.\n" in out
    assert 'The database is "defaultdb", the user "root".' in out
    assert "cannot read '/nowhere'" in err
    assert "there is no command \\huh" in err


def test_dumps_of_postgres_restrict_backslash_commands() -> None:
    out, err = type_into_prompt("\\unrestrict k\r\\restrict k\r\\timing\r\\unrestrict x\r\\unrestrict k\r\\timing\r\\restrict\r\\q\r")
    assert out.count("Timing is on.") == 1
    assert err.count("backslash commands are restricted") == 1
    assert "not currently in restricted mode" in err
    assert "wrong key" in err
    assert "missing required argument" in err


def test_keywords_complete_without_a_catalogue() -> None:
    with Node() as node:
        shell = Shell(parse_target(node.url), output_format="csv", out=io.StringIO(), err=io.StringIO())
        completer = SqlCompleter(shell)
        found = [completion.text for completion in completer.get_completions(Document("SEL"), CompleteEvent())]
        assert found == ["SELECT"]
        assert [completion.text for completion in completer.get_completions(Document("\\d"), CompleteEvent())] == []
        shell.close()


@pytest.mark.parametrize("begun", ["SELECT * FROM system.no", "\\d system.no", "SELECT 1 FROM SYSTEM.NO"])
def test_virtual_tables_complete_after_their_schema(begun: str) -> None:
    with Node() as node:
        shell = Shell(parse_target(node.url), output_format="csv", out=io.StringIO(), err=io.StringIO())
        completions = list(SqlCompleter(shell).get_completions(Document(begun), CompleteEvent()))
        assert [(completion.text, completion.start_position) for completion in completions] == [("node_history", -2), ("nodes", -2)]
        every = SqlCompleter(shell).get_completions(Document("TABLE system."), CompleteEvent())
        names = [completion.text for completion in every]
        assert names == sorted(names)
        assert {"locks", "nodes", "ranges", "settings", "transactions"} <= set(names)
        shell.close()


def test_the_prompt_shows_the_transaction() -> None:
    assert [prompt_mark(status) for status in TransactionStatus] == ["", "*", "!"]


def test_lines_within_a_literal_are_kept_and_exit_ends() -> None:
    assert type_into_prompt("  SELECT 'a\rb' AS x;\rexit\rSELECT 1;\r", ":memory:") == ('x\n"a\nb"\n', "")


COMPLETIONS = {
    "SELECT * FROM acc": ["accounts"],
    "SELECT * FROM ": ["accounts", "sales.orders", "information_schema", "pg_catalog", "public", "sales", "system"],
    "SELECT * FROM accounts, sales.": ["orders"],
    "SELECT * FROM accounts a WHERE a.": ["id", "account_name"],
    "select * from accounts where acc": ["account_name"],
    "select * from accounts whe": ["when", "where"],
    "SELECT 'acc": [],
    "SELECT 1; UPDATE accounts SET acc": ["account_name"],
    "SHOW CREATE TABLE a": ["accounts"],
    "SET lock": ["lock_timeout"],
    "show ta": ["tables"],
    "DR": ["DROP DATABASE", "DROP INDEX", "DROP TABLE", "DROP VIEW"],
    "\\d acc": ["accounts"],
    "\\d sales.": ["orders"],
    "\\c ": ["defaultdb"],
    "\\ti": ["timing"],
    "\\h tr": ["TRUNCATE"],
}


def test_the_context_decides_what_completes(tmp_path: Path) -> None:
    shell = Shell(parse_target(":memory:"), output_format="csv", out=io.StringIO(), err=io.StringIO())
    assert shell.run("CREATE TABLE accounts (id INT PRIMARY KEY, account_name TEXT); CREATE SCHEMA sales")
    assert shell.run("CREATE TABLE sales.orders (id INT PRIMARY KEY)")
    completer = SqlCompleter(shell, MetaCommands(shell).names)

    def completed(text: str) -> list[str]:
        return [completion.text for completion in completer.get_completions(Document(text), CompleteEvent())]

    assert {text: completed(text) for text in COMPLETIONS} == COMPLETIONS
    (tmp_path / "script.sql").touch()
    assert completed(f"\\i {tmp_path}/scr") == ["ipt.sql"]
    shell.close()


def test_names_complete_with_the_quotes_that_they_need() -> None:
    shell = Shell(parse_target(":memory:"), output_format="csv", out=io.StringIO(), err=io.StringIO())
    assert shell.run('CREATE SCHEMA "My Shop"; CREATE TABLE "My Shop"."Orders" ("Order Id" INT, "user" TEXT); CREATE TABLE "Order" (a INT)')
    completer = SqlCompleter(shell, MetaCommands(shell).names)

    def completed(text: str) -> list[str]:
        return [text[: len(text) + each.start_position] + each.text for each in completer.get_completions(Document(text), CompleteEvent())]

    assert completed("SELECT * FROM Ord") == completed('SELECT * FROM "Ord') == ['SELECT * FROM "Order"']
    assert completed('SELECT * FROM "My Shop".o') == ['SELECT * FROM "My Shop"."Orders"']
    assert completed('DELETE FROM "My Shop"."Orders" WHERE "Order I') == ['DELETE FROM "My Shop"."Orders" WHERE "Order Id"']
    assert completed('DELETE FROM "My Shop"."Orders" o WHERE o.us') == ['DELETE FROM "My Shop"."Orders" o WHERE o."user"']
    assert completed("\\d ord") == ['\\d "Order"']
    shell.close()


def test_views_types_and_references_are_described() -> None:
    out, err = io.StringIO(), io.StringIO()
    shell = Shell(parse_target(":memory:"), output_format="csv", out=out, err=err)
    assert shell.run("CREATE TABLE p (id INT PRIMARY KEY); CREATE TABLE c (p INT REFERENCES p); CREATE VIEW v AS SELECT id FROM p")
    assert shell.run("CREATE TYPE mood AS ENUM ('sad', 'glad')")
    assert all(map(MetaCommands(shell).run, ("\\d+ v", "\\d+ p", "\\dT"))), err.getvalue()
    assert out.getvalue().count("referenced_by,constraint_name,definition") == 1
    assert "c,c_p_fkey,FOREIGN KEY (p) REFERENCES p(id)" in out.getvalue()
    assert out.getvalue().endswith('schema_name,type_name,labels\npublic,mood,"sad, glad"\n')
    shell.close()
