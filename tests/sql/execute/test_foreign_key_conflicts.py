"""Foreign keys hold although two transactions, each right by itself, commit at the same time."""

from contextlib import nullcontext

import pytest
import trio

import dsdb
from dsdb.sql.errors import SerializationError
from dsdb.sql.session.state.session_state import SessionState
from tests.sql.conformance import LocalDatabase

TABLES = """
CREATE TABLE parent (id INT PRIMARY KEY, code INT UNIQUE, visits INT);
CREATE TABLE child (id INT PRIMARY KEY, parent INT REFERENCES parent ON DELETE CASCADE, code INT REFERENCES parent (code));
INSERT INTO parent VALUES (1, 10, 0), (2, 20, 0);
INSERT INTO child VALUES (1, 1, NULL);
"""
ADDING = ["INSERT INTO child VALUES (9, 2, NULL)", "INSERT INTO child VALUES (9, NULL, 20)", "UPDATE child SET parent = 2"]
REMOVING = ["DELETE FROM parent WHERE id = 2", "UPDATE parent SET id = 3, code = 30 WHERE id = 2"]


def commit_in_turn(first: str, second: str) -> None:
    """Run two statements in transactions that both begin before the first commit, and check that each row has its parent."""

    async def scenario() -> None:
        database, one, other = LocalDatabase(), SessionState(), SessionState()
        await database.found()
        await database.run(one, TABLES)
        try:
            await database.run(one, f"BEGIN; {first}")
            await database.run(other, f"BEGIN; {second}; COMMIT")
            await database.run(one, "COMMIT")
        finally:
            (*_, (_, lost)) = await database.run(
                SessionState(), "SELECT id FROM child WHERE parent NOT IN (SELECT id FROM parent) OR code NOT IN (SELECT code FROM parent)"
            )
            assert lost == []
            database.close()

    trio.run(scenario)


@pytest.mark.parametrize("adding", ADDING)
@pytest.mark.parametrize("removing", REMOVING)
def test_a_parent_cannot_go_while_a_row_begins_to_refer_to_it(adding: str, removing: str) -> None:
    with pytest.raises(SerializationError):
        commit_in_turn(adding, removing)
    # A replay of the DELETE also deletes a new child, if its key says CASCADE.
    with nullcontext() if removing.startswith("DELETE") and "NULL, 20" not in adding else pytest.raises(SerializationError):
        commit_in_turn(removing, adding)


def test_rows_that_refer_to_the_same_parent_do_not_conflict() -> None:
    async def scenario() -> None:
        database, sessions = LocalDatabase(), [SessionState() for _ in range(5)]
        await database.found()
        await database.run(sessions[0], TABLES)
        for number, session in enumerate(sessions):
            await database.run(session, f"BEGIN; INSERT INTO child VALUES ({10 + number}, 1, 10)")
        for session in sessions:
            await database.run(session, "COMMIT")
        ((_, [(count,)]),) = await database.run(sessions[0], "SELECT count(*) FROM child")
        assert count == 6
        database.close()

    trio.run(scenario)


@pytest.mark.parametrize("violation", ["INSERT INTO child VALUES (99)", "DELETE FROM parent WHERE id = 0"])
def test_a_rollback_to_a_savepoint_forgets_only_the_deferred_keys_after_it(violation: str) -> None:
    scans = "SELECT idx_scan FROM pg_stat_user_tables WHERE relname = 'child'"
    with dsdb.connect(autocommit=True) as connection:
        connection.execute("CREATE TABLE parent (id INT PRIMARY KEY); INSERT INTO parent VALUES (0)")
        connection.execute("CREATE TABLE child (id INT PRIMARY KEY REFERENCES parent INITIALLY DEFERRED); INSERT INTO child VALUES (0)")
        connection.execute("BEGIN; SAVEPOINT s")
        for number in range(1, 21):
            connection.execute(f"INSERT INTO child VALUES ({number}); INSERT INTO parent VALUES ({number})")
            connection.execute("SET CONSTRAINTS ALL IMMEDIATE; ROLLBACK TO s")
        connection.execute(f"{violation}; SAVEPOINT later; INSERT INTO child VALUES (98); DELETE FROM parent; ROLLBACK TO later")
        with pytest.raises(dsdb.IntegrityError):
            connection.execute("COMMIT")
        assert connection.execute(scans).fetchall()[0][0] < 5
