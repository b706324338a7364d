"""The parser of PL/pgSQL takes the statements apart, and answers any text with a program or an SQL error."""

import random
import re
from pathlib import Path

import pytest

from dsdb.sql.errors import SqlError, StatementTooComplexError
from dsdb.sql.parse.plpgsql import syntax
from dsdb.sql.parse.plpgsql.statements import parse_program
from dsdb.sql.parse.plpgsql.tokens import tokens_of
from dsdb.sql.resources.limits import NESTING_MAX

SCRIPTS = sorted((Path(__file__).parents[1] / "scripts").glob("plpgsql_*.sql"))
BODIES = [body for path in SCRIPTS for body in re.findall(r"\$\$(.*?)\$\$", path.read_text(), re.DOTALL)]
MUTANTS = 1_500


def test_into_is_taken_out_but_not_from_quotes_or_after_insert() -> None:
    body = "BEGIN\n/* ; */ INSERT INTO t VALUES ('into;', $q$ end; $q$)\nRETURNING a, b INTO STRICT x, \"R\".y; END"
    (command,) = parse_program(body).block.body
    assert isinstance(command, syntax.Command)
    assert isinstance(command.query, syntax.Sql)
    assert command.into is not None
    assert command.query.text == "INSERT INTO t VALUES ('into;', $q$ end; $q$)\nRETURNING a, b"
    assert ([name.parts for name in command.into.targets], command.into.is_strict, command.line) == ([("x",), ("R", "y")], True, 2)


def test_an_error_has_its_position_in_the_body() -> None:
    body = "BEGIN LOOP NULL; END IF; END"
    with pytest.raises(SqlError, match='syntax error at or near "IF"') as raised:
        parse_program(body)
    assert raised.value.position == body.index("IF") + 1


@pytest.mark.parametrize(("opening", "closing"), [("BEGIN ", "END; "), ("LOOP ", "END LOOP; "), ("IF a THEN ", "END IF; ")])
def test_nesting_is_limited(opening: str, closing: str) -> None:
    parse_program(f"BEGIN {opening * (NESTING_MAX - 1)}{closing * (NESTING_MAX - 1)}END")
    with pytest.raises(StatementTooComplexError):
        parse_program(f"BEGIN {opening * 2_000}{closing * 2_000}END")


def test_mutated_bodies_are_parsed_or_refused() -> None:
    rng = random.Random(15)
    bodies = [[body[token.start : token.end] for token in tokens_of(body)] for body in BODIES]
    words = [word for body in bodies for word in body] + ["'", '"', "$x$", "/*", '""', "1e", "\u00a0", "U&'\\'", "\x00"]
    parsed = 0
    for _ in range(MUTANTS):
        mutant = list(rng.choice(bodies))
        at = rng.randrange(len(mutant))
        mutant[at : at + rng.choice((0, 1, 1, 2, len(mutant)))] = rng.choices(words, k=rng.randrange(3))
        text = " ".join(mutant)
        try:
            parse_program(text)
            parsed += 1
        except SqlError as error:
            position = error.position or 1
            assert 1 <= position <= len(text) + 1, text
    assert MUTANTS // 20 < parsed < MUTANTS // 2
