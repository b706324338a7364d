"""Under READ COMMITTED, calls of a volatile function share a snapshot only while nothing waits between their reads (rule 47)."""

import contextlib

import pytest
import trio

import dsdb
from dsdb.env import Address
from dsdb.node.embedded import open_embedded
from dsdb.sql.execute.operators import calls_ahead
from dsdb.sql.execute.operators.batching import Lockstep
from dsdb.sql.execute.operators.calls_ahead import CallsAhead
from dsdb.sql.routines.frame import Frame
from dsdb.sql.statements import planning
from dsdb.txn import KvTransaction
from tests.node.hosts import Host, simulate
from tests.sim.features.advisory_sessions import open_session

ROWS = 5
OBJECTS = (
    "SET isolation_mode = postgres",
    "CREATE TABLE r (id INT PRIMARY KEY)",
    f"INSERT INTO r SELECT generate_series(1, {ROWS})",
    "CREATE TABLE u (id INT PRIMARY KEY, n INT)",
    "INSERT INTO u VALUES (1, 0)",
    "CREATE FUNCTION seen(k int) RETURNS int LANGUAGE sql AS 'SELECT n FROM u WHERE id = 1'",
    "CREATE FUNCTION nap() RETURNS bool LANGUAGE sql AS $$SELECT pg_sleep(1)::text = ''$$",
    "CREATE FUNCTION naps(k int) RETURNS bool LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(1); RETURN true; END'",
    "CREATE FUNCTION late(k int) RETURNS int LANGUAGE sql AS 'SELECT pg_sleep(1); SELECT n FROM u WHERE id = 1'",
    "CREATE FUNCTION spins(k int) RETURNS bool LANGUAGE plpgsql AS 'BEGIN FOR i IN 1..10 LOOP END LOOP; RETURN true; END'",
)
COUNT = "UPDATE u SET n = n + 1"
EACH_ROW = "SELECT {} FROM r WHERE seen(id) = id - 1"
"""Returns all rows if the counter rises between any two of them, and each call sees that."""
QUERIES = (
    *map(EACH_ROW.format, ("pg_sleep(1)", "(SELECT pg_sleep(id))", "nap()", "naps(id)", "spins(id)")),
    "SELECT id FROM r WHERE late(id) = id",
)


async def two_sessions(hosts):
    node = (await hosts.start(Host("a", Address("10.0.0.1", 7432)))).node
    reader, writer = await open_session(node), await open_session(node)
    for text in OBJECTS:
        await reader.run(text)
    await writer.run(OBJECTS[0])
    return reader, writer


async def stale_queries(reader, writer):
    """Return the queries in which a call misses a commit that another session has made during an earlier wait."""

    async def count(*_):
        await writer.run(COUNT)
        return ""

    async def spin(frame, turns=1):
        await pause(frame, turns)
        await count()

    stale, pause = [], Frame.pause
    for query in QUERIES:
        with pytest.MonkeyPatch.context() as patch:
            patch.setitem(reader.node.parts.services.effects, "pg_sleep", count)
            patch.setattr(Frame, "pause", spin if "spins" in query else pause)
            await writer.run("UPDATE u SET n = 0")
            await reader.run("BEGIN")
            stale += [query] * (len(await reader.run(query)) != ROWS)
            await reader.run("COMMIT")
    return stale


def sleeping_calls_run_in_lockstep(patch):
    patch.setattr(planning, "_only_reads", lambda effects: not effects.writes and bool(effects.reads or "pg_sleep" in effects.calls))


def results_outlast_other_statements(patch):
    next_result = CallsAhead.next

    def unchecked(self, wanted):
        self.steps = getattr(self.run.execution.attempt.nesting, "steps", 0)
        return next_result(self, wanted)

    patch.setattr(CallsAhead, "next", unchecked)


def results_outlast_long_loops(patch):
    patch.setattr(calls_ahead, "TURNS_AHEAD_MAX", 1 << 60)


def calls_read_at_the_snapshot_of_their_query(patch):
    patch.setattr(KvTransaction, "nested_statement", lambda _: contextlib.nullcontext())


MUTANTS = (
    sleeping_calls_run_in_lockstep,
    results_outlast_other_statements,
    results_outlast_long_loops,
    calls_read_at_the_snapshot_of_their_query,
)


@pytest.mark.parametrize("plant", [None, *MUTANTS])
def test_a_call_sees_what_was_committed_during_earlier_waits(plant, monkeypatch):
    async def body(hosts):
        assert bool(await stale_queries(*await two_sessions(hosts))) == (plant is not None)

    monkeypatch.setattr(calls_ahead, "TURNS_AHEAD_MAX", 5)
    if plant is not None:
        plant(monkeypatch)
    simulate(body)


def test_a_call_that_waits_for_a_table_lock_sees_the_writes_of_its_holder(monkeypatch):
    async def body(hosts):
        async def lock_first(lockstep, coroutines):
            await lockstep._run.reader.read_timestamp()
            await writer.all(f"BEGIN; LOCK u; {COUNT}")
            nursery.start_soon(writer.all, "SELECT pg_sleep(1); COMMIT")
            monkeypatch.undo()
            return await lockstep.drive(coroutines)

        reader, writer = await two_sessions(hosts)
        await reader.run(
            "CREATE FUNCTION later(k int) RETURNS int LANGUAGE plpgsql AS "
            "'BEGIN PERFORM FROM r WHERE id = k; IF k = 1 THEN RETURN 1; END IF; RETURN (SELECT n FROM u WHERE id = 1); END'"
        )
        monkeypatch.setattr(Lockstep, "drive", lock_first)
        async with trio.open_nursery() as nursery:
            await reader.run("BEGIN")
            assert await reader.run("SELECT later(id) FROM r") == [(1,)] * ROWS

    simulate(body)


@pytest.mark.long
def test_a_call_sees_what_a_function_in_python_has_committed_by_another_session(tmp_path):
    with dsdb.connect(tmp_path / "store", autocommit=True) as owner, contextlib.closing(open_embedded(str(tmp_path / "store"))) as node:
        code = f'import dsdb; dsdb.connect("dsdb://root@127.0.0.1:{node.address[1]}/defaultdb", autocommit=True).execute("{COUNT}")'
        for text in (*OBJECTS[:6], f"CREATE FUNCTION counts(k int) RETURNS void LANGUAGE plpython3u AS '{code}'"):
            owner.execute(text)
        assert len(owner.execute(EACH_ROW.format("counts(id)")).fetchall()) == ROWS
