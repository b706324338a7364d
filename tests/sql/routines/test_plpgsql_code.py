"""The generated functions of PL/pgSQL give the same results however they are cut and inlined, and follow what changes under them."""

import random
import sys
from pathlib import Path

import pytest
import trio

from dsdb.sql.routines.frame import Frame
from dsdb.sql.routines.plpgsql import code
from dsdb.storage.python_source import recorded_texts
from tests.sql.golden_scripts import replayed

HOSTILE = "hostile\"'\\{0}\n); raise SystemExit #"
TEXT = "'" + HOSTILE.replace("'", "''") + "'"
A, B, S, R, F = ['"' + (letter + HOSTILE).replace('"', '""') + '"' for letter in "absrf"]


def number(chance: random.Random, depth: int = 0) -> str:
    if depth > 1 or chance.random() < 0.4:
        return chance.choice([A, B, B, f"{R}.{F}", "n", "1", "7", "987654", f"length({S})", "found::int"])
    forms = ["({} + {})", "({} * {})", "({} % 5 - {})", "({} / {})", "nullif({}, {})", "coalesce({}, {})", "({} * 0.5 + {})::int"]
    return chance.choice(forms).format(number(chance, depth + 1), number(chance, depth + 1))


def statements(chance: random.Random, labels: tuple[str, ...]) -> str:
    return " ".join(statement(chance, labels) for _ in range(chance.randint(0, 6 - len(labels))))


def statement(chance: random.Random, labels: tuple[str, ...]) -> str:
    """Return a statement.  labels: of the loops, which begin with `l`, and of the other statements around it."""
    value, test, depth = number(chance), f"{number(chance, 1)} % 3 = 1", len(labels)
    loop, block = f'"l{depth} hostile"', f'"b{depth} hostile"'
    if depth > 2 or chance.random() < 0.5:
        jumps = [f"EXIT {each} WHEN {test};" for each in labels if each] + [
            f"CONTINUE {each} WHEN {test};" for each in labels if '"l' in each
        ]
        changes = [f"{each} := {value} % 1000;" for each in (A, B, f"{R}.{F}")]
        return chance.choice([*changes, *jumps, f"{S} := left({value} || {S} || {TEXT}, 40);", f"RETURN NEXT {value};"])
    kind, plain = chance.randrange(7), (*labels, "")
    if kind == 0:
        return f"IF {test} THEN {statements(chance, plain)} ELSIF {value} > 3 THEN {statements(chance, plain)} ELSE n := n + 1; END IF;"
    if kind == 1:
        return f"CASE {value} % 3 WHEN 0, 1 THEN {statements(chance, plain)} WHEN 2 THEN RETURN NEXT {S}; END CASE;"
    if kind in (2, 3):
        handler = "EXCEPTION WHEN OTHERS THEN GET STACKED DIAGNOSTICS c = pg_exception_context; RETURN NEXT sqlerrm || c;" * (kind - 2)
        return f"<<{block}>> DECLARE {B} numeric(9, 1) := {value};\nBEGIN {statements(chance, (*labels, block))} {handler} END;"
    heads = [
        f"FOR n IN REVERSE 4..{value} % 2 + 2 LOOP",
        f"FOREACH {A} IN ARRAY ARRAY[3, NULL, 4] LOOP",
        "WHILE fuel > 0 LOOP fuel := fuel - 1;",
    ]
    head = chance.choice([*heads, f"FOR {R} IN SELECT g::{chance.choice(['int', 'numeric'])} AS {F} FROM generate_series(1, 3) g LOOP"])
    return f"<<{loop}>> {head}\n{statements(chance, (*labels, loop))} END LOOP;"


def script(seed: int) -> str:
    chance = random.Random(seed)
    parts = [f"BEGIN {statement(chance, ())} EXCEPTION WHEN OTHERS THEN RETURN NEXT sqlerrm; END;" for _ in range(8)]
    return f"""CREATE FUNCTION f(n int) RETURNS SETOF text LANGUAGE plpgsql AS $$
        DECLARE {A} int := n; {B} bigint := 2; {S} text := {TEXT}; {R} record; c text; fuel int := 6;
        BEGIN SELECT 5 AS {F} INTO {R}; {" ".join(parts)} RETURN NEXT ROW({A}, {B}, {S}, {R}, found); END $$;
        SELECT f(g) FROM generate_series(1, 4) g;"""


@pytest.fixture
def eager(monkeypatch: pytest.MonkeyPatch) -> None:
    """Inline each expression once it has run, also between any two turns."""
    monkeypatch.setattr(code, "REQUESTS_MIN", 1)
    monkeypatch.setattr(code, "REQUESTS_FACTOR", 1)
    monkeypatch.setattr(Frame, "work_max", 0)


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.usefixtures("eager")
def test_inlining_and_cuts_change_no_result_and_no_name_enters_the_source(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    with recorded_texts() as texts:
        inlined = trio.run(replayed, script(seed))
    assert any("frame.context()" in text for text in texts)
    assert not [text for text in texts if "hostile" in text or "987654" in text]
    monkeypatch.setattr(code, "REQUESTS_MIN", sys.maxsize)
    monkeypatch.setattr(code, "PIECE_SIZE_MAX", 2)
    assert trio.run(replayed, script(seed)) == inlined
    assert inlined.splitlines()[-1].startswith("SELECT ")


@pytest.mark.parametrize("name", ["plpgsql_controls_the_flow", "plpgsql_loops_follow_changes", "stored_expressions_call_functions"])
@pytest.mark.usefixtures("eager")
def test_scripts_give_the_same_with_inlined_expressions(name: str) -> None:
    text = (Path(__file__).parents[1] / "scripts" / f"{name}.sql").read_text()
    assert trio.run(replayed, text) == text


@pytest.mark.parametrize(
    "body",
    [
        "FOR i IN 1..1 LOOP " * 95 + "n := n + 400;" + " END LOOP;" * 95,
        "IF true THEN BEGIN " * 48 + "n := n + 400;" + " END; END IF;" * 48,
        "n := n + 1;" * 400,
        "IF false THEN " + "ELSIF false THEN n := 1;" * 400 + "ELSE n := 400; END IF;",
    ],
    ids=["loops", "conditions", "list", "branches"],
)
def test_deep_and_long_bodies_are_cut_into_functions(body: str) -> None:
    output = trio.run(replayed, f"DO $$ DECLARE n int := 0; BEGIN {body} RAISE NOTICE '%', n; END $$")
    assert output.splitlines()[-2:] == ["notice: 00000 400", "DO"]
