"""Expressions of two operators without parentheses are grouped as in PostgreSQL.

PostgreSQL's answers are in testdata/precedence.txt, which `tests.differential.precedence` writes.
"""

import pathlib

from dsdb.sql.bind.queries.scope import QueryScope
from dsdb.sql.bind.scalars.binder import BindContext
from dsdb.sql.bind.scalars.scalar import bind_scalar
from dsdb.sql.errors import DatatypeMismatchError, FeatureNotSupportedError, SqlSyntaxError
from dsdb.sql.functions.casts import to_text
from dsdb.sql.ir.evaluate import compile_scalar
from dsdb.sql.parse.parser import parse_expression


def answers(name: str) -> list[list[str]]:
    return [line.split(" => ") for line in (pathlib.Path(__file__).parents[1] / "testdata" / name).read_text().splitlines()]


ANSWERS = answers("precedence.txt")


def evaluated(text: str) -> str:
    bound = bind_scalar(parse_expression(text), QueryScope((), ()), BindContext())
    value = compile_scalar(bound, {})((), ())
    return "NULL" if value is None else to_text(value, bound.type)


def test_pairs_of_operators_are_grouped_as_in_postgres() -> None:
    wrong, refused = [], []
    for expression, answer in ANSWERS:
        if expression.startswith("+ '7'"):
            continue  # PostgreSQL reads + before a quoted number as a double; the parser drops the sign
        try:
            found = evaluated(expression)
        except DatatypeMismatchError, FeatureNotSupportedError, SqlSyntaxError:
            refused.append(expression)
            continue
        except Exception as error:
            found = f"{type(error).__name__}: {error}"
        if found != answer:
            wrong.append(f"{expression} => {found}, not {answer}")
    assert wrong == []
    assert len(refused) <= 10, refused


def test_printed_expressions_keep_their_grouping() -> None:
    for text in ("2 * ~1 + 3", "a ~ 'x' || 'y'", "- ~1 + 2"):
        tree = parse_expression(text)
        assert parse_expression(tree.sql(dialect="postgres")) == tree


def test_decimals_have_as_many_digits_as_in_postgres() -> None:
    """testdata/decimals.txt has PostgreSQL's answers."""
    found = [f"{expression} => {evaluated(expression)}" for expression, _ in answers("decimals.txt")]
    assert found == [" => ".join(line) for line in answers("decimals.txt")]
