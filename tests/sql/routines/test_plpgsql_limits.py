"""Bodies in PL/pgSQL meet the limits of time, memory and depth, and let other sessions run."""

from collections.abc import Awaitable, Callable

import pytest
import trio

from dsdb.sql.errors import OutOfMemoryError, ProgramLimitError, SqlError, StatementTooComplexError
from dsdb.sql.execute.operators import batching
from dsdb.sql.resources import worker_thread
from dsdb.sql.resources.memory_budget import ACCOUNT
from dsdb.sql.routines.plpgsql import body
from dsdb.sql.session.state.result import Notice
from dsdb.sql.session.state.session_state import SessionState
from tests.sql.conformance import LocalDatabase

Run = Callable[[str], Awaitable[tuple[Notice, ...]]]


def with_database(scenario: Callable[[Run, Run], Awaitable[None]]) -> None:
    """Run a scenario with two sessions.  Each runs a text, and returns its last notices."""

    async def main() -> None:
        database = LocalDatabase()
        await database.found()

        def runner(session: SessionState) -> Run:
            async def run(text: str) -> tuple[Notice, ...]:
                ACCOUNT.set(session.memory)
                session.memory.begin_statement()
                return (await database.run(session, text))[-1][0].notices

            return run

        try:
            await scenario(runner(SessionState()), runner(SessionState()))
        finally:
            database.close()

    trio.run(main)


@pytest.mark.parametrize(
    "loop",
    [
        "LOOP END LOOP",
        "<<o>> LOOP LOOP CONTINUE o; END LOOP; END LOOP",
        "FOR i IN 1..2147483647 LOOP BEGIN RAISE 'again'; EXCEPTION WHEN OTHERS THEN END; END LOOP",
        "LOOP BEGIN WHILE true LOOP PERFORM 1; END LOOP; EXCEPTION WHEN OTHERS OR query_canceled THEN END; END LOOP",
    ],
)
def test_an_endless_loop_lets_others_run_and_can_be_cancelled(loop: str) -> None:
    async def scenario(run: Run, other: Run) -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(run, f"DO $$ BEGIN {loop}; END $$")
            for _ in range(10):
                await trio.lowlevel.checkpoint()
            assert [notice.message for notice in await other("DO $$ BEGIN RAISE NOTICE 'served'; END $$")] == ["served"]
            assert nursery.child_tasks
            nursery.cancel_scope.cancel()

    with_database(scenario)


@pytest.mark.parametrize(
    "statement", ["s := s || s", "a := a || (s || 'x')", "r.t := r.t || r.t", "r := ROW(r, r)", "RETURN NEXT s", "RETURN QUERY SELECT s"]
)
def test_variables_and_sets_count_as_memory(statement: str) -> None:
    async def scenario(run: Run, _: Run) -> None:
        await run(
            "CREATE FUNCTION grow() RETURNS SETOF text LANGUAGE plpgsql AS $$ DECLARE s text := repeat('x', 50000); a text[]; r record; "
            f"BEGIN SELECT s AS t INTO r; LOOP {statement}; END LOOP; END $$; SET statement_memory = '2MB'"
        )
        with pytest.raises(OutOfMemoryError, match="statement_memory"):
            await run("SELECT count(*) FROM grow()")

    with_database(scenario)


@pytest.mark.parametrize(
    "text", ["r record; BEGIN r := ROW(1); LOOP r := ROW(r, r); END LOOP;", "".join(f"v{n} ALIAS FOR found;" for n in range(99)) + "BEGIN"]
)
def test_fields_and_names_are_limited(text: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("dsdb.sql.routines.plpgsql.declarations.NAMES_MAX", 50)

    async def scenario(run: Run, _: Run) -> None:
        with pytest.raises(ProgramLimitError):
            await run(f"DO $$ DECLARE {text} END $$")

    with_database(scenario)


def test_notices_beyond_their_size_are_dropped(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("dsdb.sql.routines.frame.NOTICE_CHARS_MAX", 2_500)

    async def scenario(run: Run, _: Run) -> None:
        notices = await run("DO $$ BEGIN FOR i IN 1..9 LOOP RAISE NOTICE '%', repeat('x', 1000); END LOOP; END $$")
        assert [notice.severity for notice in notices] == ["NOTICE", "NOTICE", "WARNING"]

    with_database(scenario)


@pytest.mark.long
def test_a_loop_reads_more_rows_than_fit_into_memory() -> None:
    async def scenario(run: Run, _: Run) -> None:
        await run("SET statement_memory = '2MB'")
        (notice,) = await run(
            "DO $$ DECLARE t text; n int := 0; BEGIN FOR t IN SELECT repeat('x', 400) || g FROM generate_series(1, 20000) g LOOP "
            "n := n + 1; END LOOP; RAISE NOTICE '%', n; END $$"
        )
        assert notice.message == "20000"

    with_database(scenario)


@pytest.mark.parametrize("depth", [0, 95])
def test_endless_recursion_fails_at_any_nesting(depth: int) -> None:
    async def scenario(run: Run, _: Run) -> None:
        nested = "BEGIN " * depth + "RETURN deep();" + " EXCEPTION WHEN division_by_zero THEN END;" * depth
        await run(f"CREATE FUNCTION deep() RETURNS int LANGUAGE plpgsql AS $$ BEGIN {nested} END $$")
        with pytest.raises(StatementTooComplexError, match="stack depth"):
            await run("SELECT deep()")

    with_database(scenario)


def test_no_handler_catches_a_conflict() -> None:
    async def scenario(run: Run, other: Run) -> None:
        await run("CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0)")
        await run("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT n FROM t")
        await other("UPDATE t SET n = 1")
        with pytest.raises(SqlError) as raised:
            await run("DO $$ BEGIN UPDATE t SET n = n + 1; EXCEPTION WHEN OTHERS OR serialization_failure THEN END $$; COMMIT")
        assert raised.value.sqlstate == "40001"

    with_database(scenario)


def test_calls_in_lockstep_that_poll_see_a_later_commit_and_can_be_cancelled(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario(run: Run, other: Run) -> None:
        await run(
            "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1); SET isolation_mode = postgres; "
            "CREATE FUNCTION wait_for(n int) RETURNS int LANGUAGE plpgsql AS $$ DECLARE r record; BEGIN "
            "LOOP FOR r IN SELECT * FROM t WHERE id = n LOOP RETURN n; END LOOP; END LOOP; END $$"
        )
        for query in ("SELECT sum(wait_for(g)) FROM generate_series(1, 9) g", "SELECT wait_for(g) FROM generate_series(1, 20) g"):
            shared.append(trio.Event())
            async with trio.open_nursery() as nursery:
                nursery.start_soon(run, query)
                await shared[-1].wait()
                if "sum" in query:
                    await other("INSERT INTO t SELECT generate_series(2, 9)")
                else:
                    nursery.cancel_scope.cancel()

    shared, answers = list[trio.Event](), batching.Lockstep._answers
    monkeypatch.setattr(batching.Lockstep, "_answers", lambda *given: (len(given[-1]) > 1 and shared[-1].set()) or answers(*given))
    with_database(scenario)


@pytest.mark.parametrize(
    "endless", ["LOOP END LOOP", "x := (WITH RECURSIVE r(n) AS (SELECT 1 UNION ALL SELECT n FROM r) SELECT n FROM r WHERE n = 2 LIMIT 1)"]
)
def test_a_call_for_an_unwanted_row_does_not_run_for_ever(endless: str) -> None:
    async def scenario(run: Run, _: Run) -> None:
        await run(
            "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t SELECT generate_series(1, 100); SET executor = rows; "
            "CREATE FUNCTION f(i int) RETURNS int LANGUAGE plpgsql AS $$ DECLARE x int; BEGIN "
            f"SELECT id INTO x FROM t WHERE id = i; IF i = 4 THEN {endless}; END IF; RETURN i; END $$"
        )
        with trio.fail_after(60):
            assert not await run("SELECT id, generate_series(1, 3) FROM t WHERE f(id) > 0 LIMIT 7")

    with_database(scenario)


def test_a_body_is_compiled_again_only_if_its_types_change(monkeypatch: pytest.MonkeyPatch) -> None:
    parsed, parse = list[str](), body._parse_short
    monkeypatch.setattr(body, "_parse_short", lambda text: parsed.append(text) or parse(text))

    async def scenario(run: Run, other: Run) -> None:
        await run("CREATE TABLE t (a int)")
        await run("CREATE PROCEDURE p() LANGUAGE plpgsql AS $$ DECLARE r t; BEGIN r.a := 1; RAISE INFO '%', r; END $$")
        await other("CREATE TEMPORARY TABLE t (z text, a text)")
        parsed.clear()
        for _ in range(2):
            assert [(await session("CALL p()"))[0].message for session in (run, other)] == ["(1)", "(,1)"]
            await run("CREATE TABLE unrelated (); DROP TABLE unrelated")
        assert len(parsed) == 2

    with_database(scenario)


@pytest.mark.parametrize("turns", [1, 200])
@pytest.mark.parametrize(("type_", "value"), [("text[]", "ARRAY[s]"), ("text[]", "ARRAY[[s]]"), ("record", "ROW(ARRAY[s])")])
def test_a_long_item_of_a_short_array_is_not_evaluated_on_the_event_loop(type_: str, value: str, turns: int, monkeypatch) -> None:
    async def scenario(run: Run, _: Run) -> None:
        body = (
            f"FOR i IN 1..{turns} LOOP IF i = {turns} THEN s := repeat('x', 100000); END IF; a := {value}; n := length(a::text); END LOOP"
        )
        await run(f"DO $$ DECLARE s text := 'x'; a {type_}; n int; BEGIN {body}; END $$")

    async def noted(kind, function):
        results.append(await in_thread(kind, function))
        return results[-1]

    results, in_thread = [], worker_thread._run
    monkeypatch.setattr(worker_thread, "_run", noted)
    with_database(scenario)
    computed = [result[0] for result in results if isinstance(result, tuple)]
    assert any(isinstance(rows, list) and type(rows[0][0]) is int and rows[0][0] > 100_000 for rows in computed)


def test_pending_trigger_events_count_shared_values_once() -> None:
    async def scenario(run: Run, _: Run) -> None:
        columns = ", ".join(f"n{n} int DEFAULT 0, t{n} text DEFAULT ''" for n in range(25))
        await run(f"CREATE TABLE wide (id int PRIMARY KEY, {columns}); INSERT INTO wide SELECT generate_series(1, 3000)")
        await run("CREATE FUNCTION nothing() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RETURN NULL; END $$")
        await run("CREATE TRIGGER changed AFTER UPDATE ON wide FOR EACH ROW EXECUTE FUNCTION nothing(); SET statement_memory = '24MB'")
        await run("UPDATE wide SET n0 = 1")
        with pytest.raises(OutOfMemoryError, match="statement_memory"):
            await run("UPDATE wide SET t0 = repeat('x', 15000) || id WHERE id <= 2000")
        await run("UPDATE wide SET t0 = repeat('x', 10000) || id")  # the events of a write by columns spill

    with_database(scenario)
