"""Golden scripts give their output also if each transaction block is replayed after each of its statements.

Nothing changes meanwhile in scripts of one session, so no replay may differ.
"""

from pathlib import Path

import pytest
import trio

from dsdb.sql.parse.session.cursors import FetchStatement
from dsdb.sql.ports.transactions import TransactionRetryError
from dsdb.sql.statements.transactions import replay
from dsdb.sql.statements.transactions.session_transaction import SessionTransactions
from tests.sql.golden_scripts import SCRIPTS, replayed

WITH_BLOCKS = [path for path in SCRIPTS if "BEGIN" in (text := path.read_text()) and "-- session" not in text]


@pytest.mark.long
@pytest.mark.parametrize("path", WITH_BLOCKS, ids=lambda path: path.stem)
def test_script_with_replays(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    run_within, differing = SessionTransactions.run_within, []

    async def replay_first(self, session, statement, parameters, calls=None):
        transaction = session.transaction
        if transaction.journal.has_statements and not isinstance(statement.tree, FetchStatement):
            await session.cursors.hold(with_cursors=True)
            await self._replayer.replay(session, transaction, TransactionRetryError("for the test"), 0.0)
            differing.append(transaction.differing)
        return await run_within(self, session, statement, parameters, calls)

    monkeypatch.setattr(SessionTransactions, "run_within", replay_first)
    monkeypatch.setattr(replay, "REPLAYS_MAX", 1_000)
    monkeypatch.setattr(replay, "REPLAY_SECONDS_MAX", 1_000)
    monkeypatch.setattr(replay, "PAUSE_SECONDS", 0)
    text = path.read_text()
    assert trio.run(replayed, text) == text
    assert not any(differing)
