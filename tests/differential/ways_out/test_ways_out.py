"""Every way out gives equal values or a clear error: some seeds of the search, and the results in which it has found faults."""

from collections.abc import Iterator

import pytest

from tests.differential.ways_out.cases import Case, draw_case, table_of
from tests.differential.ways_out.search import findings_of, started
from tests.differential.ways_out.ways import Clients

ODD = {
    "int8[]": ["{9007199254740993}", "{NULL}"],
    "float8[]": ["{NaN,NULL,-0}"],
    "uuid[]": ["{{a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11,NULL}}"],
    "interval[]": ["{1 day,NULL}"],
    "time[]": ["{24:00}"],
    "numeric(50,10)": ["1.5"],
    "text": ["\r", ""],
    "float4": ["-0", "0.1"],
    "size": ["large"],
    "item[]": ["[0:0]={NULL}"],
    "own.edges": ["(infinity,24:00,0044-03-15 BC,-0)"],
}


@pytest.fixture(scope="module")
def clients() -> Iterator[Clients]:
    with started() as found:
        yield found


@pytest.mark.long
@pytest.mark.parametrize("type_", ODD)
def test_odd_values(clients: Clients, type_: str) -> None:
    setup = [
        "SET executor = rows",
        "CREATE TYPE own.edges AS (d date, t time, z timestamptz, f float8)",
        *table_of(type_, [*ODD[type_], None]),
    ]
    case = Case(setup, "SELECT id, v FROM own.t ORDER BY id", True, "parquet" if type_ == "own.edges" else None)
    assert list(findings_of(clients, case)) == []


def test_a_late_fraction_under_a_repeated_name(clients: Clients) -> None:
    setup = ["SET executor = engine", *table_of("numeric", [*["5"] * 12, "0.12"])]
    assert list(findings_of(clients, Case(setup, "SELECT v, v * 2 AS v FROM own.t ORDER BY id", False))) == []


@pytest.mark.parametrize("seeds", [range(3), pytest.param(range(3, 35), marks=pytest.mark.long)])
def test_seeds(clients: Clients, seeds: range) -> None:
    assert [(seed, line) for seed in seeds for line in findings_of(clients, draw_case(seed))] == []
