"""to_char() and the names of time zones work as in PostgreSQL."""

import contextlib
from collections.abc import Iterator

import pytest

from tests.differential.peers import Dsdb, Postgres
from tests.differential.postgres import NoPostgresError
from tests.differential.templates import Case, case_difference, difference, run_peers
from tests.seeds import SCALE

FORMATTED = (
    *(("2.5::float8", "9"), ("-0.001::float8", "0.99"), ("0.5::float4", "0"), ("2.5::float8", "FMRN"), ("99.95::float8", "9.9EEEE")),
    *(("25::int4", "9EEEE"), ("25::int8", "9EEEE"), ("12::int4", "9V00"), ("12::int4", "99V9S"), ("12::numeric", "FM99PL")),
    *(("12::int4", '"No." FMRN.'), ("123456.7::float4", "999999.99 $"), ("1234.5::numeric", "9G9D9EEEE")),
    *(("timestamp '2024-01-01'", ""), ("timestamptz '2024-01-01'", ""), ("interval '1 day'", ""), ("timestamptz '2024-01-01'", "FMOF")),
    *(("time '01:00'", "SSSS"), ("interval '-150 years -5 mons 9 days -12:00'", "CC Y,YYY YY Q DDD WW W HH12 J IYYY IW IDDD")),
)
ZONES = ("-1.5", "5 hours", "x y+3", "5:3", "a3b", "<a>25<b>,J60,300/-2", "CET-1CEST,M3.5.0,M10.5.0/3", "a1b,M10.1.0,M3.1.0")
SESSION_ZONES = ("GMT", "0", "0.168", "a0", "é1")
MOMENT = "timestamptz '2024-07-15 10:00+00'"


@pytest.fixture(scope="module")
def peers() -> Iterator[tuple[Postgres, Dsdb]]:
    with contextlib.ExitStack() as exits:
        try:
            found = exits.enter_context(run_peers())
        except NoPostgresError as error:
            pytest.skip(str(error))
        yield found


@pytest.mark.parametrize("executor", ["auto", "rows", "engine"])
def test_cases_that_differed(peers: tuple[Postgres, Dsdb], executor: str) -> None:
    cases = [Case("to_char({v}, {t})", value, text) for value, text in FORMATTED]
    cases += [Case(call, MOMENT, zone) for zone in ZONES for call in ("{v} AT TIME ZONE {t}", "{v}::timestamp AT TIME ZONE {t}")]
    cases += [Case("to_char({v}, {t})", MOMENT, "HH24:MI:SS TZ", zone) for zone in SESSION_ZONES]
    assert [text for case in cases if (text := case_difference(*peers, case, executor))] == []


@pytest.mark.long
def test_the_search_finds_nothing(peers: tuple[Postgres, Dsdb]) -> None:
    assert [text for seed in range(1_000 * SCALE) if (text := difference(*peers, seed))] == []
