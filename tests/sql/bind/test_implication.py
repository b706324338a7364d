"""A condition that is said to follow from others is true for every row for which these are."""

import itertools
import random
from decimal import Decimal

import pytest

from dsdb.sql.bind.scalars.binder import BindContext, ScopeColumn
from dsdb.sql.bind.scalars.scalar import bind_scalar
from dsdb.sql.ir.evaluate import compile_scalar
from dsdb.sql.ir.implication import follows
from dsdb.sql.ir.scalars import conjuncts_of
from dsdb.sql.parse.parser import parse_expression
from dsdb.sql.types.sql_type import BOOL, INT, NUMERIC, SqlType, TypeName

COLUMNS = {"a": INT, "v": SqlType(TypeName.VARCHAR, length=9), "p": BOOL, "n": NUMERIC}
VALUES = ((None, 1, 2, 3), (None, "a", "b", "c"), (None, False, True), (None, Decimal("1.5"), Decimal("1.50"), Decimal(2)))
ROWS = list(itertools.product(*VALUES))


class Columns:
    def resolve(self, parts: tuple[str, ...], position: int | None) -> ScopeColumn:
        return ScopeColumn(duckdb_name=parts[-1], type=COLUMNS[parts[-1]], nullable=True)


def bound(text: str):
    return bind_scalar(parse_expression(text), Columns(), BindContext(clause="INDEX"))


def is_true(condition) -> list[bool]:
    test = compile_scalar(condition, {name: at for at, name in enumerate(COLUMNS)})
    return [test(row, ()) is True for row in ROWS]


@pytest.mark.parametrize(
    ("given", "condition"),
    [
        ("v = 'a'", "(v)::text = 'a'::text"),
        ("v IN ('a', 'b')", "(v)::text = ANY ((ARRAY['a'::character varying, 'b'::character varying])::text[])"),
        ("lower(v) = 'a'", "lower((v)::text) = 'a'::text"),
        ("lower(v) = 'a'", "v IS NOT NULL"),
        ("n > 0", "(n > (0)::numeric)"),
        ("a > 2", "a > 1 OR p"),
        ("a BETWEEN 2 AND 3", "a >= 1 AND a < 9"),
        ("3 < a", "a > 2"),
        ("p", "p = true"),
        ("p IS TRUE", "p"),
        ("NOT p", "p = false"),
        ("a = 1 AND p OR a = 2", "a IN (1, 2, 3)"),
    ],
)
def test_conditions_that_follow(given: str, condition: str) -> None:
    assert follows(bound(condition), conjuncts_of(bound(given)))


@pytest.mark.long
def test_nothing_else_follows() -> None:
    chance, found = random.Random(1), 0
    for _ in range(2_000):
        texts = [_condition(chance, 2) for _ in range(2)]
        given, condition = map(bound, texts)
        if follows(condition, conjuncts_of(given)):
            found += 1
            for row, is_given, is_met in zip(ROWS, is_true(given), is_true(condition)):
                assert is_met or not is_given, f"{texts[0]} does not imply {texts[1]}: {row}"
    assert found > 50


def _condition(chance: random.Random, depth: int) -> str:
    if depth and chance.random() < 0.5:
        one, other = (_condition(chance, depth - 1) for _ in range(2))
        return chance.choice([f"({one} AND {other})", f"({one} OR {other})", f"NOT ({one})"])
    operator = chance.choice(["=", "<>", "<", "<=", ">", ">=", "IS DISTINCT FROM", "IS NOT DISTINCT FROM"])
    return chance.choice(
        [
            f"a {operator} {chance.randint(0, 3)}",
            f"{chance.randint(1, 3)} {operator} a",
            f"a IN ({chance.randint(1, 3)}, {chance.randint(1, 3)})",
            f"v {operator} '{chance.choice('abc')}'",
            f"upper(v) = '{chance.choice('ABC')}'",
            f"{chance.choice('avpn')} IS {chance.choice(['', 'NOT '])}NULL",
            f"p IS {chance.choice(['TRUE', 'NOT TRUE', 'FALSE'])}",
            "p",
            f"n {operator} {chance.choice(['1.5', '2', '1.50'])}",
            f"n::text = '{chance.choice(['1.5', '1.50'])}'",
        ]
    )
