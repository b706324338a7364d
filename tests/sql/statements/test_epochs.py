"""Every change reaches a cached statement: a session that reuses its plans and duties answers as one that compiles each time."""

import itertools
import random
from contextlib import closing, suppress
from pathlib import Path

import pytest
import trio

from dsdb.sql.bind.statements.text_cache import exact
from dsdb.sql.catalog.dependencies import RecordingCatalog
from dsdb.sql.errors import SqlError
from dsdb.sql.routines.frame import Frame
from dsdb.sql.session.state.epoch import NO_EPOCH, NodeEpochs
from dsdb.sql.session.state.result import Parameter, as_batches
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.statements.executor import StatementExecutor
from dsdb.sql.statements.planning import StatementPlanner
from dsdb.sql.statements.transactions.session_transaction import SessionTransactions
from dsdb.sql.types.sql_type import UNKNOWN
from tests.node.hosts import simulate
from tests.seeds import seeds
from tests.sim.features.advisory_sessions import open_session
from tests.sql.conformance import LocalDatabase
from tests.sql.golden_scripts import replayed
from tests.sql.locks.waiting_sessions import state_of, two_nodes

TABLES = """SET isolation_mode = strict; CREATE SCHEMA other; GRANT USAGE ON SCHEMA other TO ann;
    CREATE TABLE t (id INT PRIMARY KEY, v TEXT, n INT); INSERT INTO t VALUES (1, 'one', 0), (2, 'two', 0), (10, '', 0), (11, '', 0);
    CREATE TABLE other.t (id INT PRIMARY KEY, v TEXT, n INT); INSERT INTO other.t VALUES (1, 'other', 0), (10, '', 5), (11, '', 5);
    CREATE TABLE u (id INT PRIMARY KEY); GRANT ALL ON t, other.t, u TO ann; CREATE POLICY p ON t USING (id > 1);
    SET lock_timeout = 20; SET isolation_mode = postgres"""
RUNS = (
    ("SELECT * FROM t WHERE id = $1", "1"),
    ("SELECT v FROM t WHERE id = {}",),
    ("SELECT current_user, $1::timestamptz::text", "2030-01-01 12:00"),
    ("SELECT count(*) FROM u",),
    # Each of the two sessions changes a row of its own.
    ("UPDATE t SET n = n + 1 WHERE id = $1 RETURNING n", "{row}"),
)
OWN = {
    "blocks": ("BEGIN", "BEGIN ISOLATION LEVEL REPEATABLE READ", "COMMIT", "ROLLBACK", "SAVEPOINT s", "ROLLBACK TO s"),
    "modes": ("SET isolation_mode = postgres", "SET isolation_mode = strict", "SET executor = rows", "RESET executor"),
    "settings": ("SET search_path = other", "RESET search_path", "SET TimeZone = 'Asia/Tokyo'", "SET LOCAL TimeZone = 'UTC'"),
    "roles": ("SET ROLE ann", "RESET ROLE", "SET LOCAL ROLE ann", "SELECT set_config('role', 'ann', true)"),
    "temporary": ("CREATE TEMP TABLE t AS SELECT 1 AS id, 'hidden' AS v, 0 AS n", "DROP TABLE IF EXISTS pg_temp.t", "DISCARD TEMP"),
}
"""Changes that the sessions make themselves."""
ELSEWHERE = {
    "rights": ("REVOKE SELECT ON t FROM ann", "GRANT SELECT ON t TO ann", "REVOKE UPDATE ON t FROM ann", "GRANT ALL ON t TO ann"),
    "policies": (*[f"ALTER TABLE t {how} ROW LEVEL SECURITY" for how in ("ENABLE", "DISABLE")], "ALTER POLICY p ON t USING (id <> 2)"),
    "schema": ("ALTER TABLE t ADD w INT", "ALTER TABLE t DROP w", "ALTER TABLE t RENAME v TO x", "ALTER TABLE t RENAME x TO v"),
    "locks": ("BEGIN; LOCK t", "BEGIN; LOCK t IN SHARE MODE", "BEGIN; LOCK other.t"),
    "their blocks": ("BEGIN", "COMMIT", "ROLLBACK", "ROLLBACK"),
}
"""Changes of a session at another node."""


class DifferenceError(AssertionError):
    """The two sessions have answered differently."""


class Twins:
    """Two sessions of a node that get the same statements.  Only the first uses the node's plans."""

    def __init__(self, cached, fresh):
        self._parts, self.sessions, self.history = cached.node.parts, (cached, fresh), []

    async def run(self, text, *values):
        """Run a statement in both, and compare their answers."""
        [statement], (cached, fresh) = self._parts.executor.prepare(text), self.sessions
        found = await self._answer(self._parts.executor, cached.state, statement, [value.format(row=10) for value in values])
        fresh.state.epoch, compiling = NO_EPOCH, StatementExecutor(self._parts.services, StatementPlanner())
        expected = await self._answer(compiling, fresh.state, exact(statement), [value.format(row=11) for value in values])
        self.history.append((text, expected))
        if found != expected:
            raise DifferenceError(found, self.history)

    async def _answer(self, executor, state, statement, values):
        try:
            result = await executor.run(state, statement, [Parameter(UNKNOWN, value) for value in values])
            return result.tag, [batch.to_pylist() async for batch in as_batches(result)]
        except SqlError as error:
            return error.sqlstate


async def interleave(nodes, database, chance, kinds, rounds, first=()):
    """Make changes of some kinds, with cached runs between them.  Return the history.  Raises DifferenceError."""
    await (await open_session(nodes[0].node)).run(f"CREATE DATABASE {database}")
    elsewhere = await open_session(nodes[0].node, database)
    await elsewhere.all(TABLES)
    twins = Twins(*[await open_session(nodes[1].node, database) for _ in range(2)])
    try:
        for text in ("SET lock_timeout = 20", *first):
            await twins.run(text)
        for _ in range(rounds):
            kind = chance.choice(kinds)
            if kind in OWN:
                await twins.run(chance.choice(OWN[kind]))
            elif await state_of(elsewhere.all(chance.choice(ELSEWHERE[kind]))) != "ok":
                await elsewhere.run("ROLLBACK")
            for text, *values in chance.sample(RUNS, 2):
                await twins.run(text.format(chance.choice((1, 2))), *values)
            if twins.history[-1][1] == "25P02":
                await twins.run(chance.choice(("ROLLBACK", "ROLLBACK TO s")))
    finally:
        for session in (elsewhere, *twins.sessions):
            await session.end()
    return twins.history


async def started(hosts):
    nodes = await two_nodes(hosts)
    await (await open_session(nodes[0].node)).run("CREATE ROLE ann")
    return nodes


@pytest.mark.parametrize("seed", seeds(quick=1, long=3))
def test_a_cached_statement_answers_as_a_compiled_one(seed):
    async def body(hosts):
        kinds = [*OWN, *ELSEWHERE, "blocks", "roles", "their blocks"]
        history = await interleave(await started(hosts), "d", random.Random(seed), kinds, 70)
        assert sum(not isinstance(answer, str) for _, answer in history) > len(history) // 3, "most statements have failed"

    simulate(body, seed)


def settings_end_no_epoch(patch):
    patch.setattr(SessionState, "end_epoch", lambda _: None)


def rollbacks_end_no_epoch(patch):
    end = SessionTransactions.end

    async def keeping(self, session):
        epoch = session.epoch
        await end(self, session)
        session.epoch = epoch

    patch.setattr(SessionTransactions, "end", keeping)


def the_node_ends_no_epoch(patch):
    patch.setattr(NodeEpochs, "end_all", lambda _: None)


def new_catalogues_end_no_plan(patch):
    patch.setattr(RecordingCatalog, "is_unchanged_in", lambda *_: True)


def temporary_tables_end_no_plan(patch):
    patch.setattr("dsdb.sql.catalog.temporary._numbers", itertools.repeat(-1))
    patch.setattr("dsdb.sql.catalog.temporary.NO_OBJECTS.number", -1)


MUTANTS = (
    # It comes first, because the watches of earlier locks would hide it.
    (the_node_ends_no_epoch, ["locks"], ("SET isolation_mode = strict", "BEGIN", "SELECT count(*) FROM u", "SELECT 1")),
    (settings_end_no_epoch, ["settings"], ()),
    (settings_end_no_epoch, ["roles"], ()),
    (rollbacks_end_no_epoch, ["blocks"], ("BEGIN", "SET search_path = other", "SELECT v FROM t WHERE id = 1", "ROLLBACK")),
    (temporary_tables_end_no_plan, ["temporary"], ()),
    (new_catalogues_end_no_plan, ["rights"], ("SET ROLE ann",)),
    (new_catalogues_end_no_plan, ["policies"], ("SET ROLE ann",)),
    (new_catalogues_end_no_plan, ["schema"], ()),
)
"""Planted faults, each with the kinds of changes that show it, and the sessions' first statements."""


def test_a_change_that_ends_no_epoch_is_found():
    async def body(hosts):
        nodes = await started(hosts)
        for number, (plant, kinds, first) in enumerate(MUTANTS):
            with pytest.MonkeyPatch.context() as patch, suppress(DifferenceError):
                plant(patch)
                history = await interleave(nodes, f"d{number}", random.Random(2), kinds, 30, first)
                pytest.fail(f"{plant.__name__} was not found by changes of {kinds}: {history}")

    simulate(body)


@pytest.mark.parametrize("ends_epochs", [True, False])
def test_new_statistics_reach_a_cached_tree_by_the_epoch(ends_epochs):
    async def main():
        await database.found()
        session, explain = SessionState(), "EXPLAIN SELECT * FROM u WHERE id > 1"
        await database.run(session, "CREATE TABLE u (id INT PRIMARY KEY); INSERT INTO u VALUES (1), (2), (3)")
        before = [(await database.run(session, explain))[0][1] for _ in range(2)][-1]
        await database.run(session, "ANALYZE u")
        assert ((await database.run(session, explain))[0][1] != before) == ends_epochs

    with closing(LocalDatabase()) as database:
        if not ends_epochs:
            database.services.statistics.on_change = lambda: None
        trio.run(main)


@pytest.mark.parametrize("ends_epochs", [True, False])
@pytest.mark.parametrize(
    ("query", "change"),
    [
        ("SELECT random()", "SELECT setseed(0.5)"),
        ("SELECT outer_value()", "SET search_path = s, public"),
    ],
)
def test_a_change_of_the_session_reaches_statements_and_routines_by_the_epoch(query, change, ends_epochs, monkeypatch):
    async def main():
        await database.found()
        used, fresh = SessionState(), SessionState()
        await database.run(
            SessionState(),
            """CREATE SCHEMA s;
            CREATE FUNCTION inner_value() RETURNS int RETURN 1; CREATE FUNCTION s.inner_value() RETURNS int RETURN 2;
            CREATE FUNCTION outer_value() RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN inner_value(); END'""",
        )
        await database.run(fresh, change)
        expected = await database.run(fresh, query)
        await database.run(used, f"{query}; {query}")
        if not ends_epochs:
            settings_end_no_epoch(monkeypatch)
        await database.run(used, change)
        assert ((await database.run(used, query))[0][1] == expected[0][1]) == ends_epochs

    with closing(LocalDatabase()) as database:
        trio.run(main)


def test_routines_that_ignore_the_epoch_are_found(monkeypatch):
    text = (Path(__file__).parents[1] / "scripts" / "plpgsql_loops_follow_changes.sql").read_text()
    monkeypatch.setattr(Frame, "context", lambda _: "the same for ever")
    assert trio.run(replayed, text) != text
