"""The forms of statements, under which `system.statement_statistics` counts them."""

import random

import pytest
import trio

from dsdb.session.statement_statistics import ENTRIES_MAX, EXAMPLE_CHARS_MAX, StatementStatistics, form_of
from dsdb.sql.session.state.result import Parameter
from dsdb.sql.types.sql_type import TEXT


@pytest.mark.parametrize(
    ("text", "form"),
    [
        ("SELECT * FROM t WHERE id = 7;", "SELECT * FROM t WHERE id = ?"),
        ("select a1, \"b 2\" from t1 -- 3\nwhere x = 'it''s' /* 4 */ and y > -1.5e3", 'select a1, "b 2" from t1 where x = ? and y > -?'),
        ("SELECT 1 FROM t WHERE a IN (1, 2, 3)", "SELECT ? FROM t WHERE a IN (?, …)"),
        ("INSERT INTO t VALUES (1, 'a'), (2, 'b'), (3, 'c')", "INSERT INTO t VALUES (?, …), …"),
        ("SELECT $1, $$ text $$, E'\\n'", "SELECT $1, ?, …"),
        ("INSERT INTO t VALUES ('" + "x" * 5000, "INSERT INTO t VALUES (?"),
        pytest.param("SELECT E'it\\'s secret" + " " * 20_000 + "'", "SELECT ?", id="cut escapes"),
        ("SELECT E'a'\n'it\\'s secret', \"b\"", 'SELECT ?, "b"'),
    ],
)
def test_the_form_has_no_constants(text: str, form: str) -> None:
    assert form_of(text) == form


def test_runs_are_counted_and_old_forms_make_room() -> None:
    async def main() -> None:
        counted = StatementStatistics()
        for number in range(ENTRIES_MAX + 1):
            counted.record(user="root", database="d", text=f"SELECT c{number}", seconds=0.001, has_failed=False, now=trio.current_time())
        counted.record(user="root", database="d", text="SELECT c5", seconds=0.003, has_failed=True, now=trio.current_time())
        found = counted.describe(1, 0)
        assert len(found) == ENTRIES_MAX
        assert (found[0].statement, found[0].runs, found[0].errors, found[0].mean_ms, found[0].worst_ms) == ("SELECT c5", 2, 1, 2.0, 3.0)
        assert "SELECT c0" not in {each.statement for each in found}
        for text in ("SELECT c1", "SELECT new"):
            counted.record(user="root", database="d", text=text, seconds=0.001, has_failed=False, now=trio.current_time())
        assert {each.statement for each in found} - {each.statement for each in counted.describe(1, 0)} == {"SELECT c2"}

    trio.run(main)


def test_the_example_is_the_slowest_whole_run_that_has_a_plan() -> None:
    async def main() -> None:
        counted = StatementStatistics()

        def example_after(text: str, seconds: float, *values: str, has_failed: bool = False) -> tuple[str | None, str | None]:
            parameters = [Parameter(TEXT, value) for value in values]
            counted.record(user="u", database="d", text=text, seconds=seconds, has_failed=has_failed, now=0.0, parameters=parameters)
            (found,) = [each for each in counted.describe(1, 0) if each.statement == form_of(text)]
            return found.example, found.parameters

        assert example_after("SELECT 1, $1", 9) == (None, None)
        assert example_after("SELECT 1, $1", 1, "a") == ("SELECT 1, $1", '["a"]')
        slowest = example_after("SELECT 2, $1", 2, "s3://K:SECRET@b/d")
        assert slowest == ("SELECT 2, $1", '["s3://K:****@b/d"]')
        assert example_after("SELECT 3, $1", 1.5, "faster") == slowest
        assert example_after("SELECT 4, $1", 3, "failed", has_failed=True) == slowest
        assert example_after("SELECT 5, $1", 4, "x" * EXAMPLE_CHARS_MAX) == slowest
        assert example_after("ALTER ROLE ann PASSWORD 'x'", 1) == example_after("SELECT 1; SELECT 2", 1) == (None, None)

    trio.run(main)


def test_a_form_is_the_same_whether_or_not_its_text_needs_a_mask() -> None:
    pieces = ('"t1"', '"a 1"', '"it\'s"', '"', "'x'", "'", "E", "U&", "$1", "$", "7", "1.5", "a1", ", ", " ", "\n", "-", "/", "&", ".")
    chance = random.Random(1)
    for _ in range(3_000):
        text = "".join(chance.choices(pieces, k=chance.randint(1, 6)))
        assert form_of(text) == form_of(f"/**/{text}"), text
