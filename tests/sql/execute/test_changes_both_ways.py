"""Random statements change one database row by row, and another by blocks of columns.  No client can tell the two apart.

DSDB_SCALE=50 runs more seeds in the long test.
"""

import collections
import contextlib
from collections.abc import Iterator
from typing import Any
from unittest import mock

import pytest

import dsdb
from dsdb.driver.connection import Connection
from dsdb.txn.block_writer import BlockWriter
from tests.differential.small_sizes import small_bulk_limits
from tests.seeds import seeds
from tests.sql.random_changes import RandomChanges, Statement, outcome

LEVELS = ("SERIALIZABLE", "REPEATABLE READ", "READ COMMITTED")


@pytest.fixture(scope="module")
def directory(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    path = str(tmp_path_factory.mktemp("both_ways"))
    with dsdb.connect(path):
        yield path


class BothWays:
    """Two sessions, each in a schema of its own."""

    def __init__(self, by_rows: Connection, by_blocks: Connection, changes: RandomChanges) -> None:
        self.sessions, self.changes = (by_rows, by_blocks), changes
        self.script: list[str] = []
        self.blocks: collections.Counter[str] = collections.Counter()
        """Blocks that were laid among other rows, by the first word of their statement."""
        self.moments: list[tuple[list[str], object]] = []
        """A timestamp of each session after each transaction, and the rows of t then."""

    def run(self, statement: Statement | str) -> Any:
        """Run a statement in both ways, and compare the outcomes.  Return the rows and their number, or the SQLSTATE."""
        statement = Statement(statement) if isinstance(statement, str) else statement
        self.script += [] if statement.sql.startswith("SELECT") else [f"{statement.sql}; -- {statement.parameters}"]
        with mock.patch.object(BlockWriter, "change", autospec=True, side_effect=BlockWriter.change) as change:
            expected = outcome(self.sessions[0], statement)
            assert not change.called
            with small_bulk_limits():
                found = outcome(self.sessions[1], statement)
        self.blocks["UPSERT" if "ON CONFLICT" in statement.sql else statement.sql.split()[0]] += change.call_count
        assert found == expected, "\n".join(self.script)
        assert found[:2] not in ("42", "0A", "XX"), statement
        return found

    def compare_rows(self) -> object:
        self.run("SELECT * FROM children")
        self.run("SELECT count(DISTINCT s) = count(*) FROM t")
        return self.run(f"SELECT {self.changes.shown} FROM t")

    def transaction(self) -> None:
        """Run some statements, between which a single row changes too."""
        chance = self.changes.random
        self.run(f"BEGIN ISOLATION LEVEL {chance.choice(LEVELS)}")
        has_savepoint = False
        for _ in range(chance.randint(1, 4)):
            if chance.random() < 0.5:
                has_savepoint = bool(self.run("SAVEPOINT s"))
            if chance.random() < 0.3:
                self.run(f"UPDATE t SET a = 2 WHERE n = {chance.randrange(40)}")
            has_failed = isinstance(self.run(self.changes.statement()), str)
            if has_savepoint and (has_failed or chance.random() < 0.3):
                self.run("ROLLBACK TO s")
            if chance.random() < 0.5:
                self.compare_rows()
        self.run("COMMIT" if chance.random() < 0.85 else "ROLLBACK")

    def mark(self) -> None:
        rows = self.compare_rows()
        self.moments.append(([session.execute("SELECT system_timestamp()").fetchone()[0] for session in self.sessions], rows))

    def compare_history(self) -> None:
        """Compare the rows at each moment, the changes between two, and each index with its table."""
        shown, script = self.changes.shown, "\n".join(self.script)
        for (earlier, _), (times, rows) in zip(self.moments, self.moments[1:]):
            assert outcome(self.sessions[1], Statement(f"SELECT {shown} FROM t AS OF SYSTEM TIME '{times[1]}'")) == rows, script
            expected, found = (
                outcome(session, Statement(f"SELECT {shown}, _change FROM changes(t, '{after}', '{until}') AS t"))
                for session, after, until in zip(self.sessions, earlier, times)
            )
            assert found == expected, script
            assert not isinstance(found, str)
        assert self.sessions[1].execute("SHOW CONSISTENCY FROM INDEXES").fetchall() == [], script


@contextlib.contextmanager
def both_ways(directory: str, seed: int) -> Iterator[BothWays]:
    """Create and fill the tables of a seed.  At the end, compare their histories."""
    changes = RandomChanges(seed)
    with contextlib.ExitStack() as stack:
        sessions = [stack.enter_context(dsdb.connect(directory, autocommit=True)) for _ in range(2)]
        for session, name in zip(sessions, ("by_rows", "by_blocks")):
            stack.callback(session.execute, f"ROLLBACK; DROP SCHEMA IF EXISTS {name} CASCADE")
            session.execute(f"BEGIN; CREATE SCHEMA {name}; SET search_path = {name}; {'; '.join(changes.definitions)}; COMMIT")
        both = BothWays(*sessions, changes)
        both.script += changes.definitions
        both.run(changes.first_rows())
        both.mark()
        yield both
        both.compare_history()


def compare(directory: str, seed: int, steps: int) -> collections.Counter[str]:
    """Run the statements of a seed.  Return the numbers of blocks."""
    with both_ways(directory, seed) as both:
        for step in range(steps):
            if both.changes.chance(0.05):
                both.run(both.changes.schema_change(step))
            both.transaction() if both.changes.chance(0.3) else both.run(both.changes.statement())
            both.mark()
    return both.blocks


@pytest.mark.long
def test_both_ways_give_the_same(directory: str) -> None:
    with both_ways(directory, 0) as both:
        draw = both.changes
        for statement in (draw.upsert(), "BEGIN", draw.merge(), "SAVEPOINT s", "DELETE FROM t WHERE n % 3 = 0", "ROLLBACK TO s", "COMMIT"):
            both.run(statement)
        both.run("UPDATE t SET a = a + 1, b = 'x' WHERE n < 20")
        both.mark()
    assert all(both.blocks[command] for command in ("UPDATE", "DELETE", "MERGE", "UPSERT")), f"choose another seed: {both.blocks}"


@pytest.mark.parametrize("seed", seeds(quick=0, long=6, first=1))
def test_both_ways_give_the_same_for_many_tables(directory: str, seed: int) -> None:
    assert compare(directory, seed, steps=12).total() > 0
