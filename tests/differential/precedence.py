"""Writes PostgreSQL's answers to expressions of two operators, for tests/sql/parse/test_precedence.py.

python -m tests.differential.precedence

For each pair of operators it keeps one expression whose value shows which operator binds tighter, if there is one.
"""

import itertools
import pathlib

import psycopg

from tests.differential.postgres import run_postgres

ANSWERS = pathlib.Path(__file__).parents[1] / "sql" / "testdata" / "precedence.txt"
INFIX = (
    *("+", "-", "*", "/", "%", "^", "&", "|", "#", "<<", ">>", "||", "=", "<>", "<", ">", "<=", ">="),
    *("~", "!~", "~*", "like", "not like", "ilike", "and", "or", "is distinct from", "is not distinct from", "between 0 and", "in"),
)
PREFIX = ("-", "+", "~", "not", "|/")
POSTFIX = ("is null", "is not null", "is true", "is not false", "::text", "::int", "between 1 and 2", "in (1, 2)", 'collate "C"')
OPERANDS = ("7", "2", "3", "'a'", "'7'", "true", "false")


def _written(operator: str, operand: str) -> str:
    return f"{operator} ({operand})" if operator == "in" else f"{operator} {operand}"


def candidates() -> list[list[tuple[str, str, str]]]:
    """Return the expressions of each pair of operators, with both groupings."""
    pairs = []
    for one, other in itertools.product(INFIX, INFIX):
        if one.startswith("between") and other == "and":
            continue
        pair = []
        for a, b, c in itertools.product(OPERANDS, OPERANDS, OPERANDS):
            left, right = f"({a} {_written(one, b)}) {_written(other, c)}", f"{a} {_written(one, f'({b} {_written(other, c)})')}"
            pair.append((f"{a} {_written(one, b)} {_written(other, c)}", left, right))
        pairs.append(pair)
    for prefix, infix in itertools.product(PREFIX, INFIX):
        pairs.append([
            (f"{prefix} {a} {_written(infix, b)}", f"({prefix} {a}) {_written(infix, b)}", f"{prefix} ({a} {_written(infix, b)})")
            for a, b in itertools.product(OPERANDS, OPERANDS)
        ])  # fmt: skip
        pairs.append([
            (f"{a} {infix} {prefix} {b} * {c}", f"{a} {infix} ({prefix} {b}) * {c}", f"{a} {infix} ({prefix} ({b} * {c}))")
            for a, b, c in itertools.product(OPERANDS, OPERANDS, ("2", "3"))
        ])  # fmt: skip
    for infix, postfix in itertools.product(INFIX, POSTFIX):
        pairs.append([
            (f"{a} {_written(infix, b)} {postfix}", f"({a} {_written(infix, b)}) {postfix}", f"{a} {infix} ({b} {postfix})")
            for a, b in itertools.product(OPERANDS, OPERANDS)
        ])  # fmt: skip
    for prefix, postfix in itertools.product(PREFIX, POSTFIX):
        pairs.append([(f"{prefix} {a} {postfix}", f"({prefix} {a}) {postfix}", f"{prefix} ({a} {postfix})") for a in OPERANDS])
    return pairs


def main() -> None:
    """Write the answers."""
    lines = []
    with run_postgres() as target, psycopg.connect(target, autocommit=True) as connection:

        def answer(expression: str) -> str | None:
            try:
                row = connection.execute(f"SELECT ({expression})::text".encode()).fetchone()
            except psycopg.Error:
                return None
            return "NULL" if row is None or row[0] is None else str(row[0])

        for pair in candidates():
            found: tuple[str, str] | None = None
            for expression, left, right in pair:
                value = answer(expression)
                if value is None:
                    continue
                found = found or (expression, value)
                if answer(left) != answer(right):
                    found = (expression, value)
                    break
            if found is not None:
                lines.append(f"{found[0]} => {found[1]}")
    ANSWERS.write_text("\n".join(lines) + "\n")


if __name__ == "__main__":
    main()
