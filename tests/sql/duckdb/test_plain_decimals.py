"""DuckDB keeps numbers of fixed scale as numbers beside a DECIMAL without precision, and gives the same answers."""

import operator
from decimal import Decimal

import trio

from dsdb.sql.plan.runs.stages import gateway_sql
from tests.sql.select_session import SelectSession, shown

FIXED = ["-99.99", "-1.50", "0.00", "1.50", "1.51", "99.99"]
PLAIN = ["-Infinity", "-100", "-99.991", "-1.5", "-0.001", "0", "1.4999", "1.500000", "1.50001", "99.999", "1" + "0" * 45, "NaN"]
OPERATORS = {"<": operator.lt, "<=": operator.le, "=": operator.eq, "<>": operator.ne, ">": operator.gt}


def _values(texts: list[str], type_: str) -> str:
    return ", ".join(f"({at}, '{text}'::{type_})" for at, text in enumerate(texts))


def test_fixed_and_plain_decimals_compare_exactly() -> None:
    tests = ", ".join(f"a {name} b" for name in OPERATORS)
    sql = (
        f"SELECT {tests} FROM (VALUES {_values(FIXED, 'numeric(4,2)')}) f(i, a), (VALUES {_values(PLAIN, 'numeric')}) p(j, b) ORDER BY i, j"
    )
    # NaN is larger than all numbers.
    pairs = [(Decimal(fixed), Decimal(plain.replace("NaN", "Infinity"))) for fixed in FIXED for plain in PLAIN]

    async def main() -> None:
        async with SelectSession(has_all=True) as session:
            _, rows = await session.result(sql)
            assert rows == [tuple([compare(*pair) for compare in OPERATORS.values()]) for pair in pairs]

    trio.run(main)


def test_a_sum_of_a_case_without_else_keeps_its_digits() -> None:
    chosen = "CASE WHEN number = 1 THEN amount END"
    of_none = "sum(CASE WHEN number = 9 THEN amount END)"
    sql = f"SELECT sum({chosen}), avg({chosen}), {of_none}, sum({chosen}) FILTER (WHERE user_id = 5) FROM orders"

    async def main() -> None:
        async with SelectSession(has_all=True) as session:
            assert shown(*await session.result(sql))[1:] == ["110.49 | 36.8300000000000000 | NULL | 0.50"]
            plan = session.plan(sql)
            assert "numeric_" not in gateway_sql(plan.plain or plan, ())

    trio.run(main)


def test_a_column_is_compared_with_an_average_as_a_number() -> None:
    async def main() -> None:
        async with SelectSession(has_all=True) as session:
            sql = "SELECT amount FROM orders WHERE amount > (SELECT avg(amount) FROM orders)"
            assert await session.query(sql) == [(Decimal("99.99"),)]
            plan = session.plan(sql)
            assert "numeric_key" not in gateway_sql(plan.plain or plan, ())

    trio.run(main)
