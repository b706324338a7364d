"""Writes of wide rows share a plan whatever their NULLs and types, and have the results and errors of their own plans."""

import random
from decimal import Decimal
from unittest import mock

import pytest
import trio

from dsdb.sql.errors import SqlError
from dsdb.sql.session.state.result import Parameter
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.statements import planning
from dsdb.sql.text.assigned_literals import split_assigned
from dsdb.sql.types.sql_type import BIGINT, BOOL, DATE, DOUBLE, INT, NUMERIC, SMALLINT, TEXT, TIMESTAMP, UNKNOWN, array_of
from tests.seeds import seeds
from tests.sql.conformance import LocalDatabase

COLUMNS = {
    "smallint": (["7", "-32768", "'12'"], [(SMALLINT, 1), (BIGINT, 2), (NUMERIC, Decimal("2.5"))]),
    "positive": (["1", "70000"], [(SMALLINT, 1), (INT, 70_000)]),
    "numeric(6,2)": (["1", "-0.005", "1e-05"], [(INT, 3), (DOUBLE, 1.005), (NUMERIC, Decimal("1.239"))]),
    "numeric": (["1.50", "-007", "'NaN'"], [(BIGINT, 3), (DOUBLE, 0.1)]),
    "real": (["0.1", "-16777217"], [(DOUBLE, 0.1), (INT, 16_777_217)]),
    "boolean": (["true", "FALSE", "'y'"], [(BOOL, True), (UNKNOWN, "f")]),
    "varchar(4)": (["''", "'it''s'", r"E'\\\''", "'$1,)  '"], [(TEXT, "abcd  "), (UNKNOWN, "")]),
    "char(3)": (["'a'", "'ab   '"], [(TEXT, "a")]),
    "timestamptz(1)": (["'2024-05-01 10:00:00.26'", "'2024-05-01 10:00:00.15+03'::timestamptz"], [(UNKNOWN, "2024-05-01")]),
    "jsonb": (["""'{"b":1, "a":2}'::jsonb""", "'null'"], [(UNKNOWN, "[1.0]")]),
    "int[]": (["'{1,NULL}'", "'{}'"], [(array_of(SMALLINT), (1, None)), (UNKNOWN, "{}")]),
    "mood": (["'sad'"], [(UNKNOWN, "sad")]),
}
"""For each type, literals and parameters that fit."""
ODD_LITERALS = ["-0", "2.5", "99999", "-1", "true", "'too long'", "'today'", "'2024-05-01'::date", "DEFAULT", "1 + 1", "'1'\n'2'", "(1"]
ODD_PARAMETERS = [(INT, 99_999), (INT, -1), (TEXT, "1"), (TEXT, None), (DATE, 1), (TIMESTAMP, 1), (BOOL, True), (UNKNOWN, "too long")]
SCHEMA = f"""
CREATE DOMAIN positive AS int CHECK (VALUE > 0); CREATE TYPE mood AS ENUM ('sad'); SET TimeZone = 'Asia/Tokyo';
CREATE TABLE t ({", ".join(f"c{at} {name}" for at, name in enumerate(COLUMNS))}, id int); INSERT INTO t (id) VALUES (1)
"""


def drawn(chance, *, is_odd):
    """Return the text of a write, and its parameters."""
    has_parameters = chance.random() < 0.5
    values = [chance.choice([*own[has_parameters], (UNKNOWN, None) if has_parameters else "NULL"]) for own in COLUMNS.values()]
    if is_odd:
        values[chance.randrange(len(values))] = chance.choice(ODD_PARAMETERS if has_parameters else ODD_LITERALS)
    cells = [f"${at + 1}" for at in range(len(values))] if has_parameters else values
    assignments = ", ".join(f"c{at} = {cell}" for at, cell in enumerate(cells))
    row = 1 if has_parameters else chance.choice([1, 1, 1, 20])
    text = chance.choice(
        [f" INSERT INTO t VALUES ({', '.join(cells)}) RETURNING *;", f"UPDATE t SET {assignments} WHERE id = {row} RETURNING *"]
    )
    return text, [Parameter(*each) for each in values] if has_parameters else []


async def outcomes(runs):
    database, session, found = LocalDatabase(), SessionState(), []
    await database.found()
    await database.run(session, SCHEMA)
    with mock.patch.object(planning, "make_plan", wraps=planning.make_plan) as made:
        for text, parameters in runs:
            try:
                [statement] = await database.executor.prepare_in_thread(text)
                result = await database.executor.run(session, statement, parameters)
                found.append(repr((statement.text, result.tag, result.columns, result.rows)))
            except SqlError as error:
                found.append(repr((text, error.sqlstate, error.message, error.position)))
    database.close()
    return found, made.call_count


def test_many_writes_need_few_plans():
    chance = random.Random(0)
    assert trio.run(outcomes, [drawn(chance, is_odd=False) for _ in range(100)])[1] <= 12


@pytest.mark.parametrize("seed", seeds(quick=0, long=1))
def test_general_plans_change_no_outcome(seed, monkeypatch):
    chance = random.Random(seed)
    runs = [drawn(chance, is_odd=at >= 40) for at in range(140)]
    shared, _ = trio.run(outcomes, runs)
    monkeypatch.setattr(planning, "ROW_VALUES_MIN", 1_000)
    for ours, exact, run in zip(shared, trio.run(outcomes, runs)[0], runs):
        assert ours == exact, run


@pytest.mark.parametrize(
    ("rest", "general"),
    [
        (", f(1, 'a'), NULL) -- 2", ", f(1, 'a'), $9) -- 2"),
        (", 1 -- , 2,\n, 3)", ", 1 -- , 2,\n, 3)"),
        (", 'a'::text, 1::date, x'1', 2)", ", 'a'::text, 1::date, x'1', $9)"),
        (", ARRAY[1, 2, 3])", ", ARRAY[1, 2, 3])"),
        (", $1)", None),
        ("); SELECT 1", None),
    ],
)
def test_only_whole_values_become_parameters(rest, general):
    found = split_assigned(f"INSERT INTO t VALUES (1, 2, 3, 4, 5, 6, 7, 8{rest}")
    assert (found and (found.head + found.tail).partition("$8")[2]) == general
