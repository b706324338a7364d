"""Texts that differ only in their literals share a plan, and have the results, types and errors of their exact texts."""

import random
from collections.abc import Sequence
from pathlib import Path

import pytest
import trio

from dsdb.sql.bind.literal_parameters import DIGITS, KIND, VALUE, read_literals
from dsdb.sql.bind.queries.scope import QueryScope
from dsdb.sql.bind.scalars.binder import BindContext
from dsdb.sql.bind.scalars.scalar import bind_scalar
from dsdb.sql.bind.statements import text_cache
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.errors import SqlError
from dsdb.sql.ir.scalars import constant_of
from dsdb.sql.parse.parser import ParsedStatement, parse_expression
from dsdb.sql.session.state.result import Parameter
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.statements import planning
from dsdb.sql.statements.plan_cache import CachedPlan
from dsdb.sql.statements.planning import StatementPlanner
from dsdb.sql.text.fingerprint import joined, scan
from dsdb.sql.types.sql_type import INT, SqlType
from tests.seeds import seeds
from tests.sql.conformance import LocalDatabase
from tests.sql.golden_scripts import SCRIPTS, replayed
from tests.sql.statements.planned_tables import with_table


async def outcome(database: LocalDatabase, session: SessionState, text: str) -> str:
    try:
        return repr([(result.tag, result.columns, rows) for result, rows in await database.run(session, text)])
    except SqlError as error:
        return repr((error.sqlstate, error.message, error.detail, error.position))


@pytest.mark.parametrize(
    ("text", "literals"),
    [
        ("SELECT t1.a2, \"x'1\" FROM t WHERE a = 7 AND b = 'it''s' AND c<-1.50", ("7", "'it''s'", "1.50")),
        ("SELECT $1, $12, a$3, 5 -- 'x' 6\n, /* 7 ' */ 8", ("5", "8")),
        ("SELECT 1e5, 0x1F, 1_000, .5, 5., 123456789012345678901234, 9", ("9",)),
        ("SELECT 0.0019455252918287938, 1e-05, 2.5E-300-1", ("0.0019455252918287938", "1e-05", "2.5E-300", "1")),
        (r"SELECT E'a\'b', 1, date'x', ''", ("1", "'x'", "''")),
        ("SELECT 1, $q$ 2 $q$, 3", ("1",)),
        ("SELECT 1 /* /* 2 */ 3 */", ("1",)),
        ("SELECT 1, 'a 2", ("1",)),
        pytest.param("VALUES " + "(1), " * 300, ("1",) * 256, id="many"),
        ("SELECT a", ()),
        ("", ()),
    ],
)
def test_the_scan_finds_plain_literals(text: str, literals: tuple[str, ...]) -> None:
    fingerprint, found = scan(text)
    assert (found, joined(fingerprint.pieces, found)) == (literals, text)


NUMBERS = ("0", "1", "2", "12", "007", "1.5", "1.50", "0.05", "12.25", "9999.999", "2147483647", "2147483648", "9223372036854775808")
FLOATS = ("0.00019455252918287938", "1e-05", "10e-1", "2.5E-300", "1e-999")
STRINGS = ("'a'", "'b  '", "'it''s'", "'1'", "'12.25'", "'0.05'", "''", "'too long'", "'2024-05-01'", "'2024-05-02 00:00'", "'infinity'")
SHAPES = (
    "SELECT id, #, @, -# FROM t WHERE id = # OR n IN (#, -#) ORDER BY #, 1 LIMIT # OFFSET #",
    "SELECT id FROM t WHERE name = @ OR code = @ OR name LIKE @ OR name SIMILAR TO @ ORDER BY id",
    "SELECT id FROM t WHERE price > # AND share < # OR amount = @ OR id = @ ORDER BY id",
    "SELECT id FROM t WHERE day >= @ OR at BETWEEN @ AND @::timestamp ORDER BY id",
    "SELECT price * #, n + #, amount - #, round(price, #), coalesce(price, #), share / # FROM t ORDER BY id",
    "SELECT CASE WHEN n = # THEN @ ELSE name END, coalesce(code, @), data ->> @, name || @, @::varchar(#) FROM t ORDER BY id",
    "SELECT id, (ARRAY[#, #])[n], ARRAY[@, NULL] FROM t WHERE id = ANY (ARRAY[#, #]) OR price <> ALL (ARRAY[#, -#]::int[]) ORDER BY id",
    "SELECT id FROM t WHERE (n = # AND id > #) OR (n = # AND name = @) ORDER BY id",
    "SELECT n + #, count(*) FROM t GROUP BY n + # ORDER BY 1",
    "SELECT n + #, n FROM t GROUP BY ROLLUP (n, n + #) ORDER BY 1, 2",
    "SELECT INTERVAL @ DAY, @::interval, DATE @ + #, #::text, @::numeric, pg_typeof(-#)",
    "SELECT # UNION SELECT # ORDER BY 1; SELECT ARRAY[#, #], @ = ANY (ARRAY[@])",
    "BEGIN; INSERT INTO t (id, n, name, code, price, amount, share) VALUES (#, -#, @, @, #, #, -#) RETURNING *; ROLLBACK",
    "BEGIN; UPDATE t SET price = #, amount = @, n = n - #, day = @ WHERE n = # RETURNING *; DELETE FROM t WHERE id > #; ROLLBACK",
)
"""`#` stands for a number, and `@` for a string."""


def test_literals_have_the_values_of_their_constants_and_equal_keys_mean_equal_types() -> None:
    types: dict[object, SqlType] = {}
    for text in (*NUMBERS, *FLOATS, *STRINGS, "9223372036854775807", "1" + "0" * 30, "1e3", "1.5E+2", ".5", "5.", r"E'\'\n'"):
        bound = bind_scalar(parse_expression(text), QueryScope((), ()), BindContext())
        (kind, digits), values = read_literals([text, text], [KIND, DIGITS])
        assert list(map(repr, values)) == [repr(constant_of(bound))] * 2, text
        assert types.setdefault(kind, bound.type.plain) == bound.type.plain, text
        assert types.setdefault(digits, bound.type) == bound.type, text


@pytest.mark.parametrize("seed", seeds(quick=1, long=1))
def test_a_shared_plan_has_the_outcome_of_the_exact_text(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    chance, texts = random.Random(seed), []
    for shape in SHAPES:
        pieces = shape.replace("@", "#").split("#")
        signs = [sign for sign in shape if sign in "#@"]
        is_timed = ["day" in shape.lower() and sign == "@" for sign in signs]
        usual = ["1" if sign == "#" else "'2024-05-01'" if timed and "SET" not in shape else "'1'" for sign, timed in zip(signs, is_timed)]
        for _ in range(30 if seed else 4):
            values = [
                chance.choice(NUMBERS + FLOATS if sign == "#" else STRINGS) if chance.random() < 0.3 else u for sign, u in zip(signs, usual)
            ]
            texts += [joined(tuple(pieces), tuple(values)), "ROLLBACK"]

    async def outcomes() -> list[str]:
        database, session = await with_table()
        found = [f"{text}: {await outcome(database, session, text)}" for text in texts]
        database.close()
        return found

    shared = trio.run(outcomes)
    monkeypatch.setattr(text_cache, "SCANNED_CHARS_MAX", 0)
    assert shared == trio.run(outcomes)


@pytest.mark.parametrize(
    "shape",
    [
        'SELECT "t"."id", "t"."name" FROM "t" WHERE ("t"."id" = {0} AND "t"."name" LIKE \'a{0}%\' AND n <> $1) LIMIT 21',
        "SELECT max(price) FROM t WHERE day > '2024-05-{0}'::date AND code = '{0}' AND n BETWEEN -{0} AND $1 GROUP BY n ORDER BY 1",
        "INSERT INTO t (id, n, name, price, share, at) VALUES ({0}, $1, '{0}', {0}.5, -0.{0}{0}, '2024-05-{0} 10:00+00'::timestamptz)",
        "INSERT INTO t (id, n, share) VALUES ({0}, $1, 0.00194552529182879{0}), (1{0}, 1, 1.{0}e-{0})",
        "UPDATE t SET n = n + -{0}, price = price - {0}, data = '[{0}]' WHERE id = {0} AND n = $1",
        "BEGIN; DELETE FROM t WHERE n IN ({0}, 1{0}) AND id > $1 OR id = {0} OR id = 1{0}; SELECT {0} FROM t FOR UPDATE; COMMIT",
        "SELECT id FROM t WHERE id = ANY (ARRAY[{0}, 1]) AND n <> ALL ('{{{0}, 5}}') AND n IN (SELECT unnest(ARRAY[{0}]::int[])) OR n = $1",
        "INSERT INTO t (id, data) VALUES ({0}, '\"" + "x" * 2_000 + "{0}\"') RETURNING id + $1",
        "SELECT " + ", ".join(f"name AS name_{at}" for at in range(80)) + " FROM t WHERE id = {0} AND n = $1",
        "INSERT INTO t (id, n) SELECT * FROM unnest(('{{{0}}}'::int2[])::bigint[], ('{{{0}}}'::int2[])::bigint[]) RETURNING $1",
        "UPDATE t SET at = '2024-05-{0}'::timestamp, day = '2024-05-{0} 01:00Z'::timestamptz WHERE at > '2024-05-{0}'::date AND n = $1",
    ],
    ids=range(11),
)
@pytest.mark.parametrize("zone", ["UTC", "America/Chicago"])
def test_new_literals_need_no_parser_no_binder_and_no_thread(shape: str, zone: str, monkeypatch: pytest.MonkeyPatch) -> None:
    async def main() -> None:
        database, session = await with_table()
        async for _ in database.executor.execute(session, f"SET TIME ZONE '{zone}'", []):
            pass
        for number in range(20, 25):
            if number == 22:
                for name in ("parse_text", "_keyed_plan", "describe_statement"):
                    monkeypatch.delattr(planning, name)
                if len(shape) > 1_000:
                    monkeypatch.delattr(trio.to_thread, "run_sync")
            text = shape.format(number)
            assert "; ".join([statement.text for statement in database.executor.prepare(text)]) == text
            for statement in database.executor.prepare(text):
                assert (await database.executor.describe(session, statement, [INT] * statement.parameters)).statement.text == statement.text
            async for _ in database.executor.execute(session, text, [Parameter(INT, 1)]):
                pass
        monkeypatch.undo()
        database.close()

    trio.run(main)


def test_literals_that_select_an_index_stay_in_the_key() -> None:
    async def main() -> None:
        database, session = await with_table()
        await database.run(session, "CREATE INDEX ON t (n) WHERE name = 'a'; CREATE INDEX ON t ((data ->> 'a'))")
        shape = "SELECT id FROM t WHERE name = '{0}' AND n = {0} AND data ->> '{0}' = '{0}'"
        for number in range(2):
            await database.run(session, shape.format(number))
        [statement] = database.executor.prepare(shape.format(2))
        assert statement.literals is not None
        assert [need == VALUE for need in statement.literals.form.needs] == [True, False, True, False]
        database.close()

    trio.run(main)


@pytest.mark.parametrize(
    ("shape", "values", "expected"),
    [
        ("SELECT current_date = '{}'", ["2000-01-01", "2000-01-02", "today", "2000-01-03"], [False, False, True, False]),
        ("SELECT 1 = ANY ('{{{}}}'::int[])", ["2", "3", "", "1", "2,1", "2,NULL", '"1"'], [False, False, False, True, True, None, True]),
        ("SELECT pg_typeof(-{})::text", [2**31 + 1, 2**31 + 2, 2**31, 1], ["bigint", "bigint", "integer", "integer"]),
        ("SELECT pg_typeof(-{})::text", [2**63 + 1, 2**63 + 2, 2**63 + 3, 2**63], ["numeric", "numeric", "numeric", "bigint"]),
        ("SELECT (INTERVAL '{}' HOUR)::text", ["01:00:00", "02:00:00", "03:30:00"], ["01:00:00", "02:00:00", "03:00:00"]),
    ],
)
def test_a_literal_that_does_not_fit_the_plan_keeps_its_meaning(shape: str, values: list[object], expected: list[object]) -> None:
    async def main() -> None:
        database, session = await with_table()
        assert [(await database.run(session, shape.format(value)))[0][1][0][0] for value in values] == expected
        database.close()

    trio.run(main)


def plan_for_other_literals_first(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make each statement find the plan of a text with other literals, if there can be one."""
    keep, plan = text_cache.TextCache.keep, StatementPlanner.plan_in_thread

    def keep_template(cache: text_cache.TextCache, text: str, parsed: text_cache.ParsedText) -> tuple[ParsedStatement, ...]:
        statements = keep(cache, text, parsed)
        return cache._by_fingerprint(text) or statements

    async def plan_second(
        planner: StatementPlanner, session: SessionState, statement: ParsedStatement, parameters: Sequence[Parameter], catalog: Catalog
    ) -> CachedPlan:
        if statement.literals is not None:
            fingerprint, texts = scan(statement.literals.source)
            for table in (str.maketrans("1234567ab", "2143657ba"), str.maketrans("12", "21")):
                try:
                    other = planner.prepare(joined(fingerprint.pieces, tuple([text.translate(table) for text in texts])))
                    planner.plan(session, other[statement.literals.index], parameters, catalog)
                except SqlError:
                    pass
        return planner.known_plan(session, statement, parameters, catalog) or await plan(planner, session, statement, parameters, catalog)

    monkeypatch.setattr(text_cache.TextCache, "keep", keep_template)
    monkeypatch.setattr(StatementPlanner, "plan_in_thread", plan_second)


@pytest.mark.long
@pytest.mark.parametrize("path", SCRIPTS, ids=lambda path: path.stem)
def test_script_with_shared_plans(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    plan_for_other_literals_first(monkeypatch)
    assert trio.run(replayed, path.read_text()) == path.read_text()
