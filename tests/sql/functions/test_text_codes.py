"""GROUP BY may replace texts by integer codes, which changes no answer."""

from collections.abc import Mapping

import pyarrow as pa
import pytest
import trio

from dsdb.sql.execute.duckdb_queries import select
from dsdb.sql.plan.duckdb_plans.select import SelectPlan
from dsdb.sql.plan.runs import text_codes
from tests.sql.select_session import SelectSession, shown

BY_CITY = "SELECT city, age, count(*) FROM users GROUP BY city, age ORDER BY"
ROWS = ["paris | 25 | 2", "berlin | 30 | 1", "berlin | NULL | 1", "NULL | 41 | 1"]
"""Ordered by city, descending, and age."""


@pytest.mark.parametrize(
    ("sql", "places", "expected"),
    [
        (f"{BY_CITY} city DESC NULLS LAST, age", [0], ROWS),
        (f"{BY_CITY} 1 DESC NULLS LAST, 2 LIMIT 1", [0], ROWS[:1]),
        ("SELECT age, city, city, max(name) FROM users GROUP BY 1, 2 ORDER BY city, age", [1, 2], None),
        ("SELECT name, city FROM users GROUP BY name, city ORDER BY city, name DESC", [0, 1], None),
        ("SELECT city, number, sum(amount) FROM users LEFT JOIN orders ON id = user_id GROUP BY 1, 2 ORDER BY 1, 2", [0], None),
        # These texts are used outside GROUP BY, too.
        ("SELECT upper(city), age FROM users GROUP BY city, age ORDER BY 1, 2", [], None),
        ("SELECT city, age, count(city) FROM users GROUP BY city, age ORDER BY 1, 2", [], None),
        ("SELECT city, age FROM users WHERE city > 'b' GROUP BY city, age ORDER BY 1, 2", [], None),
        ("SELECT city, age FROM users GROUP BY city, age HAVING city > 'b' ORDER BY 1, 2", [], None),
        ("SELECT city, age FROM users GROUP BY city, age ORDER BY length(city), 1, 2", [], None),
        ("SELECT city, age FROM users GROUP BY ROLLUP (city, age) ORDER BY 1, 2", [], None),
        ("SELECT city, count(*) FROM users GROUP BY city ORDER BY 1", [], None),
        ("SELECT c, id, count(*) FROM kinds GROUP BY c, id ORDER BY 1, 2", [], None),
    ],
)
def test_grouping_by_codes_gives_the_same_rows(
    monkeypatch: pytest.MonkeyPatch, sql: str, places: list[int], expected: list[str] | None
) -> None:
    found: list[list[int]] = []
    code_groups = select._encode_groups

    async def noting(plan: SelectPlan, scanned: Mapping[str, pa.Table]) -> text_codes.EncodedScans:
        result = await code_groups(plan, scanned)
        found.append(sorted(result.texts))
        return result

    async def main() -> None:
        async with SelectSession(has_all=True) as session:
            plain = shown(*await session.result(sql))
            monkeypatch.setattr(text_codes, "CODED_ROWS_MIN", 1)
            monkeypatch.setattr(select, "_encode_groups", noting)
            rows = shown(*await session.result(sql))
            assert rows == plain
            assert found == [places]
            assert expected is None or rows[1:] == expected

    trio.run(main)


def test_a_column_with_too_many_texts_is_not_coded(monkeypatch: pytest.MonkeyPatch) -> None:
    column = pa.chunked_array([pa.array(["b", None, "a"]).dictionary_encode(), pa.array(["é", "c", "a"]).dictionary_encode()])
    monkeypatch.setattr(text_codes, "TEXTS_MAX", 4)
    found = text_codes._numbers(column)
    assert found is not None
    assert (found[0].to_pylist(), found[1].to_pylist()) == ([1, None, 0, 3, 2, 0], ["a", "b", "c", "é"])
    monkeypatch.setattr(text_codes, "TEXTS_MAX", 3)
    assert text_codes._numbers(column) is None
