"""A text is planned once, whatever its comments, however many clients send it together, and whatever else passes through the cache."""

import random
from collections import Counter
from collections.abc import Callable
from typing import Any

import pytest
import trio

import dsdb
from dsdb.env.frozen_objects import thaw_parts
from dsdb.env.poller import install_poller
from dsdb.sql.bind.statements import text_cache
from dsdb.sql.errors import SqlError
from dsdb.sql.execute.plans import query_plan
from dsdb.sql.parse.tokenizer import tokenize
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.statements import planning
from dsdb.sql.statements.plan_cache import UNCOLLECTED_PARTS
from dsdb.sql.text.comments import split_comments
from dsdb.sql.text.fingerprint import SCANNED_CHARS_MAX
from tests.sql.statements.planned_tables import with_table

LONG = " " * SCANNED_CHARS_MAX


@pytest.fixture
def work(monkeypatch: pytest.MonkeyPatch) -> Counter[str]:
    """Counts the calls of the parser, the binder and the planner."""
    calls = Counter[str]()

    def counted(name: str, function: Callable[..., Any]) -> Callable[..., Any]:
        return lambda *arguments, **options: calls.update([name]) or function(*arguments, **options)

    for module, name in ((planning, "parse_text"), (planning, "bind_statement"), (query_plan, "plan_tree")):
        monkeypatch.setattr(module, name, counted(name, getattr(module, name)))
    return calls


@pytest.mark.parametrize(
    "shape",
    [
        "/* job={0} */ SELECT name FROM t WHERE id = 1",
        "SELECT name FROM t WHERE id = {1} /* job={0} /* it's nested */ */;",
        "-- {0}\nSELECT /*{0}*/ name -- '\n FROM t WHERE id = {1} AND name <> $$/*$$; -- {0}",
        "BEGIN /* {0} */; /* {0} */ UPDATE t /* {0} */ SET n = {1} WHERE id = {1}; ROLLBACK",
        pytest.param(f"/* {{0}} */ SELECT name {LONG} FROM t /* {{0}} */ WHERE id = 1", id="long"),
        pytest.param(f"SELECT 1; {LONG} SELECT name FROM t /* {{0}} */ WHERE id = 1", id="script"),
    ],
)
def test_new_comments_need_no_parser_no_binder_and_no_planner(shape: str, work: Counter[str]) -> None:
    async def main() -> None:
        database, session = await with_table()
        for number in range(1, 7):
            if number == 4:
                work.clear()
            await database.run(session, shape.format("a" * number, number**3))
        database.close()

    trio.run(main)
    assert not work


def test_the_bare_text_has_the_tokens_of_the_clients_text() -> None:
    def tokens(text: str, offset_of: Callable[[int], int]) -> object:
        try:
            found = [(each.kind, each.text, offset_of(each.start)) for each in tokenize(text)]
        except SqlError as error:
            return error.message
        return found[:-1] if found and found[-1][1] == ";" and tokenize(text)[-1].word == ";" else found

    pieces = (
        "/*c*/",
        "-- c\n",
        "/*",
        "*/",
        "--",
        "-",
        "/",
        "*",
        "'",
        "'a'",
        "E'\\''",
        "e",
        '"',
        '"x"',
        "$$",
        "$1",
        "1",
        " ",
        "\n",
        "U&'a'",
    )
    chance, shortened = random.Random(1), 0
    for _ in range(5_000):
        text = "".join(chance.choices(pieces, k=chance.randint(1, 7))) + chance.choice(("", ";"))
        commented = split_comments(text)
        assert tokens(commented.bare, commented.source_offset) == tokens(text, int), text
        shortened += len(commented.shifts) > 1
    assert shortened > 300


@pytest.mark.parametrize("padding", ["", LONG], ids=["short", "long"])
@pytest.mark.parametrize("fault", ["nosuch", "FROM", "/* open"])
def test_errors_have_their_position_in_the_clients_text(fault: str, padding: str) -> None:
    async def main() -> None:
        database, session = await with_table()
        for number in (1, 22, 333):
            text = f"/* {number} */ SELECT {number}, -- {number}\n{padding} 1 + /* a */ /* b */ {fault} FROM t /* c"
            text += "" if fault.startswith("/*") else " */"
            with pytest.raises(SqlError) as running:
                await database.run(session, text)
            with pytest.raises(SqlError) as describing:
                await database.executor.describe(session, (await database.executor.prepare_in_thread(text))[0], ())
            assert running.value.position == describing.value.position == text.index(fault) + 1
        database.close()

    trio.run(main)


def test_the_session_and_the_statistics_show_the_comments() -> None:
    with dsdb.connect(autocommit=True) as connection:
        for job in ("a", "bb", "ccc"):
            text = f"/* {job} */ SELECT current_query(), /* {job} */ query FROM pg_stat_activity WHERE pid = pg_backend_pid()"
            assert connection.execute(text).fetchall() == [(text, text)]
        listed = "SELECT runs, example FROM system.statement_statistics WHERE statement LIKE 'SELECT current_query(), query%'"
        [(runs, example)] = connection.execute(listed).fetchall()
        assert (runs, example.count("/*")) == (3, 2)
        connection.execute("/* outer */ PREPARE p AS SELECT /* inner */ 1")
        assert "/* inner */" in connection.execute("SELECT statement FROM pg_prepared_statements WHERE name = 'p'").fetchall()[0][0]


def test_a_statement_knows_how_the_client_has_written_it() -> None:
    async def main() -> None:
        planner = planning.StatementPlanner()
        for number in (1, 22, 333):
            written = [f"SELECT /* a */ {number}", f"SELECT {number} -- {number}\n + 1"]
            statements = await planner.prepare_in_thread(f"/* b */ {written[0]}; /* c */ {written[1]} /* d */")
            assert [each.client_text for each in statements] == written

    trio.run(main)


@pytest.mark.parametrize("columns", [1, 40, 200])
def test_clients_that_send_a_new_text_together_share_its_planning(columns: int, work: Counter[str]) -> None:
    joins = " ".join(f"JOIN t t{at} ON t{at}.id = t.n" for at in range(5))
    text = f"SELECT {', '.join(f't.name AS name_{at}' for at in range(columns))} FROM t {joins} WHERE t.id = 1"

    async def main() -> None:
        install_poller()
        database, _ = await with_table()
        work.clear()
        async with trio.open_nursery() as nursery:
            for client in range(8):
                nursery.start_soon(database.run, SessionState(), f"/* client {client} */ {text}")
        database.close()

    trio.run(main)
    assert work == {"parse_text": 1, "bind_statement": 1, "plan_tree": 1}


def test_statements_that_run_once_evict_no_frequent_plan(work: Counter[str], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(planning, "PLANS_MAX", 16)
    monkeypatch.setattr(text_cache, "TEXTS_MAX", 16)
    frequent = [f"SELECT name AS frequent_{at} FROM t WHERE id = {{}}" for at in range(4)]

    async def main() -> None:
        database, session = await with_table()
        for text in [shape.format(number) for number in range(5) for shape in frequent]:
            await database.run(session, text)
        for at in range(50):
            await database.run(session, f"SELECT name AS rare_{at} FROM t WHERE id = 1")
        work.clear()
        for shape in frequent:
            await database.run(session, shape.format(7))
        database.close()

    trio.run(main)
    assert not work


def test_the_work_of_evicting_a_plan_does_not_grow_with_its_table(monkeypatch: pytest.MonkeyPatch) -> None:
    plans, make_plan = [], planning.make_plan
    monkeypatch.setattr(planning, "make_plan", lambda *given, **named: plans.append(make_plan(*given, **named)) or plans[-1])

    async def main() -> list[int]:
        database, session = await with_table()
        thawed = []
        for width in (10, 200):
            await database.run(session, f"CREATE TABLE t{width} (id int PRIMARY KEY, {', '.join(f'c{at} text' for at in range(width))})")
            await database.run(session, f"SELECT c1 FROM t{width} WHERE id = 1")
            thawed.append(thaw_parts(plans[-1], 3_000, UNCOLLECTED_PARTS))
        database.close()
        return thawed

    narrow, wide = trio.run(main)
    assert wide < 1.2 * narrow < 250, (narrow, wide)
