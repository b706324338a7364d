"""Golden scripts: statements and their results, from the executor over a local store.

A script has prose (`#`), statements that end with `;`, `---`, and the output up to an empty line.  A first line `-- session ann` runs them
in another session, of that user.  DSDB_REWRITE=1 writes the output anew; read it before you commit.

Scripts also run with each executor forced.  Prose that begins with `# Executors differ:` says why a statement has two answers.
"""

import os
import re
from pathlib import Path

import pytest
import trio

from dsdb.sql.errors import SqlError
from dsdb.sql.session.settings.kinds import DEFAULT_SETTINGS
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.types.text_format import format_text
from tests.sql.conformance import LocalDatabase

SCRIPTS = sorted((Path(__file__).parent / "scripts").glob("*.sql"))


async def shown(database: LocalDatabase, session: SessionState, statement: str) -> str:
    try:
        gathered = await database.run(session, statement)
    except SqlError as error:
        lines = [f"{error.sqlstate} {error.message}"]
        lines += [f"detail: {error.detail}"] if error.detail else []
        lines += [f"hint: {error.hint}"] if error.hint else []
        return "\n".join(lines)
    lines = []
    for result, rows in gathered:
        if result.columns:
            lines.append(" | ".join(column.name for column in result.columns))
        for row in rows:
            values = ["NULL" if value is None else format_text(value, column.type) for value, column in zip(row, result.columns)]
            lines.append(" | ".join(values) if values else "(a row without columns)")
        lines += [f"{notice.severity.lower()}: {notice.sqlstate} {notice}" for notice in result.notices]
        lines.append(result.tag if result.batches is None else f"{result.tag} {len(rows)}")
    return "\n".join(lines)


async def replayed(text: str, locale: str = "") -> str:
    """Run a script, and return it with its current output.  locale: options of CREATE DATABASE, for a database of its own."""
    database, blocks = LocalDatabase(), []
    sessions = {"root": SessionState()}
    await database.found()
    if locale:
        await database.run(sessions["root"], f"CREATE DATABASE own {locale}")
        sessions["root"] = SessionState(database="own")
    for block in text.strip().split("\n\n"):
        statement = block.split("\n---\n")[0].removesuffix("\n---")
        code = "\n".join(line for line in statement.split("\n") if not line.startswith("#"))
        other = re.match(r"-- session (\w+)\n", code)
        user = "root" if other is None else other[1]
        session = sessions.setdefault(user, SessionState(user=user))
        blocks.append(f"{statement}\n---\n{await shown(database, session, code)}" if code else statement)
    database.close()
    return "\n\n".join(blocks) + "\n"


@pytest.mark.parametrize("path", SCRIPTS, ids=lambda path: path.stem)
def test_script(path: Path) -> None:
    text = path.read_text()
    output = trio.run(replayed, text)
    if os.environ.get("DSDB_REWRITE"):
        path.write_text(output)
    assert output == text


def comparable(script: str) -> list[list[str]]:
    """Return the lines of the blocks that both executors must answer alike.  Without ORDER BY, they are sorted."""
    left_out = re.compile(r"\bEXPLAIN\b|# Executors differ:")
    blocks = [block for block in script.strip().split("\n\n") if not left_out.search(block.split("\n---\n")[0])]
    return [block.split("\n") if "ORDER BY" in block else sorted(block.split("\n")) for block in blocks]


@pytest.mark.long
@pytest.mark.parametrize("executor", ["engine", "rows"])
@pytest.mark.parametrize("path", SCRIPTS, ids=lambda path: path.stem)
def test_script_by_one_executor(path: Path, executor: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(DEFAULT_SETTINGS, "executor", executor)
    text = path.read_text()
    assert comparable(trio.run(replayed, text)) == comparable(text)


def test_a_large_update_evaluates_its_condition_once_for_each_row(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(DEFAULT_SETTINGS, "executor", "engine")

    async def main() -> None:
        database, session = LocalDatabase(), SessionState()
        await database.found()
        await database.run(session, "CREATE TABLE t (a INT PRIMARY KEY, b INT)")
        await database.run(session, "INSERT INTO t SELECT g, 0 FROM generate_series(1, 2000) AS s(g)")
        [(result, _)] = await database.run(session, "UPDATE t SET b = 1 WHERE random() < 0.5")
        assert 800 < (result.row_count or 0) < 1200
        await database.run(session, "UPDATE t SET b = 2 WHERE a % 7 = 3")
        assert "WHERE" in (database.runner.stages[-1].sql or ""), "the condition ran at the gateway instead of in the leaf"
        database.close()

    trio.run(main)


def test_sessions_of_two_users_share_no_plan() -> None:
    async def main() -> None:
        database, sessions = LocalDatabase(), (SessionState(), SessionState(user="ann"))
        await database.found()
        await database.run(sessions[0], "CREATE ROLE ann LOGIN")
        await database.run(sessions[0], "SET ROLE ann")
        found = [(await database.run(session, "SELECT session_user, current_user"))[0][1] for session in sessions]
        assert found == [[("root", "ann")], [("ann", "ann")]]
        database.close()

    trio.run(main)
