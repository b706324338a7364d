"""Golden scripts: statements and their results, from the executor over a local store.

A script has prose (`#`), statements that end with `;`, `---`, and the output up to an empty line.  A first line `-- session ann` runs them
in another session, of that user.  DSDB_REWRITE=1 writes the output anew; read it before you commit.

Scripts also run with each executor forced.  Prose that begins with `# Executors differ:` says why a statement has two answers.
"""

import os
from pathlib import Path

import pytest
import trio

from dsdb.sql.session.settings.kinds import DEFAULT_SETTINGS
from dsdb.sql.session.state.session_state import SessionState
from tests.sql.conformance import LocalDatabase
from tests.sql.golden_scripts import SCRIPTS, comparable, replayed


@pytest.mark.parametrize("path", SCRIPTS, ids=lambda path: path.stem)
def test_script(path: Path) -> None:
    text = path.read_text()
    output = trio.run(replayed, text)
    if os.environ.get("DSDB_REWRITE"):
        path.write_text(output)
    assert output == text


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
