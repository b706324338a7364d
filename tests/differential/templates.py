"""Compares to_char() and the names of time zones with PostgreSQL's, on generated formats, names and values.

    numbers   to_char(-0.5::float8, 'FM9G990D00MI')        all five types of numbers
    times     to_char(interval '-1 mon 3 days', 'DDD Q')   timestamps, dates, times and intervals, in several zones of the session
    zones     '-1.5', '<a>3b,J60,300/-2'                   after AT TIME ZONE, in date_trunc and make_timestamptz, and as the setting

A seed gives one case.  dsdb computes it from constants, or from a column by either executor.

python -m tests.differential.templates --minutes 5 [--seed N] [--only numbers|times|zones]
"""

import argparse
import contextlib
import random
import re
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

from tests.differential.evaluators import quoted
from tests.differential.peers import Dsdb, Outcome, Peer, Postgres
from tests.differential.postgres import NoPostgresError, run_postgres


class Case(NamedTuple):
    """A call of a value, for which `{v}` stands, and of a text, for which `{t}` stands.  zone: the session's."""

    call: str
    value: str
    text: str
    zone: str = "UTC"


def _some(rng: random.Random, choices: Sequence[str], count_max: int) -> str:
    return "".join(rng.choices(choices, k=rng.randint(0, count_max)))


def _maybe(rng: random.Random, choices: Sequence[str], chance: float) -> str:
    return rng.choice(choices) if rng.random() < chance else ""


# ---- Numbers ----

_INTEGERS = ("0", "1", "-1", "2", "12", "-13", "21", "100", "485", "3999", "4000", "-12345", "2147483647", "-2147483648")
_FRACTIONS = ("0.5", "-0.5", "1.5", "2.5", "0.001", "-0.001", "0.05", "0.125", "9.995", "99.95", "-999.5", "1234567.891", "1e-20", "1.5e20")
_ODD_NUMBERS = ("NaN", "Infinity", "-Infinity", "-0")
_NUMBER_WORDS = ("9", "0", ".", ",", "D", "G", "S", "MI", "PL", "SG", "PR", "FM", "L", "V", "B", "C", "TH", "th", "RN", "rn", "EEEE", "SP")
_COPIED = (" ", "-", "$", "%", "x", '"a 9"', '\\"', "é", '"')


def numbers(rng: random.Random) -> Case:
    """Draw a number, and a format that is mostly well-formed."""
    type_ = rng.choice(("int4", "int8", "numeric", "numeric", "numeric(12,4)", "float4", "float8", "float8"))
    drawn = f"{rng.uniform(-1, 1) * 10 ** rng.randint(-3, 8):.{0 if 'int' in type_ else rng.randint(0, 6)}f}"
    listed = _INTEGERS if "int" in type_ else rng.choice((_INTEGERS, _FRACTIONS, _FRACTIONS, _FRACTIONS, _ODD_NUMBERS))
    value = rng.choice(listed) if rng.random() < 0.6 and "(" not in type_ else drawn
    point = _maybe(rng, (".", ".", "D", "V"), 0.65)
    parts = [
        _maybe(rng, ("FM", "fm"), 0.35) + _maybe(rng, ("S", "MI", "PL", "SG", "L", "B", *_COPIED), 0.3),
        _some(rng, "9999900,G", rng.choice((3, 6, 24))) + point + (_some(rng, "990", rng.choice((3, 3, 18))) if point else ""),
        _maybe(rng, ("S", "MI", "PL", "SG", "PR", "TH", "th", "L", "EEEE", *_COPIED), 0.4),
    ]
    if rng.random() < 0.15:
        parts = rng.choices((*_NUMBER_WORDS, *_COPIED, *"999900"), k=rng.randint(0, 5))
    if type_ == "int4" and "V" in "".join(parts):
        type_ = "int8"  # PostgreSQL lets the product of an INT wrap around
    return Case("to_char({v}, {t})", f"'{value}'::{type_}", "".join(parts))


# ---- Times ----

_TIME_WORDS = (
    *("HH", "HH12", "HH24", "MI", "SS", "MS", "US", "FF1", "FF3", "FF6", "SSSS", "SSSSS", "AM", "p.m.", "Y,YYY", "YYYY", "YYY", "YY", "Y"),
    *("IYYY", "IYY", "IY", "I", "BC", "a.d.", "MONTH", "Month", "mon", "MM", "DAY", "Dy", "DDD", "IDDD", "DD", "D", "ID", "W", "WW", "IW"),
    *("CC", "J", "Q", "RM", "rm", "TZ", "tz", "TZH", "TZM", "OF", "FX"),
)
_DATES = ("2024-02-29", "2021-01-03", "2018-12-31", "2000-12-31", "1883-11-18", "0001-01-01", "0099-03-11", "12345-06-07")
_DATES += ("0001-12-31 BC", "0101-01-01 BC", "1200-07-21 BC", "infinity", "-infinity")
_CLOCKS = ("00:00:00", "12:00:00", "01:02:03.004005", "13:11:59.999999", "23:59:59.5")
_SPANS = ("1 year", "-2 years", "150 years", "-1234 years", "1 mon", "-5 mons", "14 mons", "1 day", "-9 days", "45 days", "400 days")
_SESSION_ZONES = ("UTC", "UTC", "America/St_Johns", "Asia/Kolkata", "Europe/Berlin", "<-00:30>0:30")


def times(rng: random.Random) -> Case:
    """Draw a point in time or an interval, and a format of a few words."""
    type_, date, clock = (
        rng.choice(("timestamp", "timestamptz", "date", "time", "interval", "interval")),
        *map(rng.choice, (_DATES, _CLOCKS)),
    )
    value = date if type_ == "date" or "infinity" in date else re.sub(r"(?<=\d)( BC|$)", rf" {clock}\1", date, count=1)
    if type_ == "time":
        value = rng.choice((clock, clock, "24:00"))
    elif type_ == "interval":
        value = f"{_maybe(rng, _SPANS[:7], 0.6)} {_maybe(rng, _SPANS[7:], 0.6)} {rng.choice('+-')}{_maybe(rng, '123', 0.3)}{clock}"

    def word() -> str:
        name = rng.choice(_TIME_WORDS)
        name = rng.choice((name, name, name, name.lower(), name.upper(), name.title()))
        return _maybe(rng, ("FM", "FM", "fm", "TM"), 0.25) + name + _maybe(rng, ("TH", "th", "SP"), 0.15) + _maybe(rng, _COPIED, 0.6)

    text = "".join([word() for _ in range(rng.choice((0, 1, 1, 1, 1, 2, 3)))])
    return Case("to_char({v}, {t})", f"'{value}'::{type_}", text, rng.choice(_SESSION_ZONES))


# ---- Zones ----

_ZONE_CALLS = (
    *("{v} AT TIME ZONE {t}", "{v}::timestamp AT TIME ZONE {t}", "date_trunc('day', {v}, {t})"),
    "make_timestamptz(extract(year FROM {v})::int, 7, 1, 2, 3, 4, {t})",
)
_MOMENTS = ("2024-01-15 10:00", "2024-07-15 10:00", "2024-03-10 02:30", "2023-11-05 01:30", "2024-02-29 23:00", "1999-03-01 03:00")
_ABBREVIATIONS = ("", "", "UTC", "GMT", "a", "ab", "abc", "CET", "x y", "a/b", "<+03>", "<>", "<a,b>", "<a", ".", "_", " ", "é", "a:")
_OFFSETS = ("0", "1", "3", "03", "12", "15", "16", "24", "25", "100", "167", "168", "0530", "5:30", "5:3", "5:60", "1:0:60", "1:")
_WITH_SECONDS = "1:02:03"
"""Only PostgreSQL refuses such an offset for a session, whose zone then appears to use leap seconds."""
_CHANGES = ("M3.2.0", "M11.1.0", "M10.5.6", "M1.1.1", "J60", "J300", "59", "300", "M13.1.0", "J0", "366", "M3.2")
_CHANGE_TIMES = ("/0", "/1:30", "/-2", "/+3", "/26", "/168", "/")


def _zone_name(rng: random.Random) -> str:
    def offset() -> str:
        return _maybe(rng, "+-", 0.6) + rng.choice(rng.choice((_OFFSETS[:5], _OFFSETS)))

    if rng.random() < 0.15:
        return f"{offset()}.{rng.choice(('5', '0', '25', '75', '', '125'))}"
    name = rng.choice(_ABBREVIATIONS) + offset()
    if rng.random() < 0.6:
        name += rng.choice(_ABBREVIATIONS) + (offset() if rng.random() < 0.5 else "")
        name += "".join([f",{rng.choice(_CHANGES)}{_maybe(rng, _CHANGE_TIMES, 0.3)}" for _ in range(rng.choice((0, 0, 0, 1, 2, 2, 2)))])
    return name


def zones(rng: random.Random) -> Case:
    """Draw a name in or near POSIX's form, and a use of it."""
    value, name = f"'{rng.choice(_MOMENTS)}+00'::timestamptz", _zone_name(rng)
    if rng.random() < 0.3:
        call = rng.choice(("{v}::text || to_char({v}, {t})", "current_setting('TimeZone')", "({v} + interval '6 mons')::date"))
        return Case(call, value, " TZ tz OF", name)
    return Case(rng.choice(_ZONE_CALLS), value, name.replace("5:30", _WITH_SECONDS) if rng.random() < 0.3 else name)


# ---- Comparing ----

KINDS: dict[str, Callable[[random.Random], Case]] = {"numbers": numbers, "times": times, "zones": zones}
_QUERIES = {
    "auto": "SELECT {call} AS c",
    "rows": "SELECT {call} AS c FROM (SELECT {value} AS v FROM one) q",
    "engine": "SELECT {call} AS c FROM (SELECT CASE WHEN id = 1 THEN {value} END AS v FROM one) q",
}
"""By executor."""
_REFUSED_FORMATS = ("42601", "22P02", "22003", "0A000")
"""Released versions formatted numbers where PostgreSQL refuses the format, or overflows in V or RN.  Programs may rely on that."""
_NUMBER = re.compile("::(int[48]|numeric|float)")


@contextlib.contextmanager
def run_peers() -> Iterator[tuple[Postgres, Dsdb]]:
    """Run PostgreSQL and an embedded node.  Raises NoPostgresError."""
    with run_postgres() as target, contextlib.closing(Postgres(target)) as postgres, contextlib.closing(Dsdb()) as ours:
        for peer in (postgres, ours):
            peer.run("CREATE TABLE one AS SELECT 1 AS id")
        yield postgres, ours


def _answer(peer: Peer, case: Case, query: str) -> object:
    outcome: Outcome = peer.run(f"SET TimeZone = {quoted(case.zone)}")
    outcome = outcome if outcome.sqlstate else peer.run(query)
    return outcome.sqlstate or outcome.rows


def case_difference(postgres: Postgres, ours: Dsdb, case: Case, executor: str) -> str | None:
    """Describe how the servers differ in a case; None if they do not."""
    call = case.call.format(v=f"({case.value})" if executor == "auto" else "v", t=f"{quoted(case.text)}::text")
    query = _QUERIES[executor].format(call=f"({call})::text", value=case.value)
    ours.use(executor)
    wanted, found = _answer(postgres, case, query), _answer(ours, case, query)
    if wanted in _REFUSED_FORMATS and "to_char" in case.call and isinstance(found, tuple) and _NUMBER.search(case.value):
        return None
    shown = case.call.format(v=case.value, t=quoted(case.text))
    return None if wanted == found else f"{shown} in {quoted(case.zone)} by {executor}: PostgreSQL {wanted}, dsdb {found}"


def difference(postgres: Postgres, ours: Dsdb, seed: int, only: str | None = None) -> str | None:
    """Do the same for the case of a seed.  only: its kind, if the seed shall not choose that."""
    rng = random.Random(seed)
    kind, executor = rng.choice(list(KINDS)), rng.choice(list(_QUERIES))
    case = KINDS[only or kind](rng)
    found = case_difference(postgres, ours, case, executor)
    return found and f"seed {seed}: {found}"


def main() -> int:
    """Compare the cases of new seeds for the given time, and return the exit code."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--minutes", type=float, default=1.0)
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 30))
    parser.add_argument("--only", choices=KINDS)
    options = parser.parse_args()
    seed, faults = options.seed, 0
    try:
        with run_peers() as peers:
            until = time.monotonic() + options.minutes * 60
            while seed == options.seed or time.monotonic() < until:
                if (text := difference(*peers, seed, options.only)) is not None:
                    faults += 1
                    print(text, flush=True)
                seed += 1
    except NoPostgresError as error:
        print(f"The comparison did not run: {error}.", file=sys.stderr)
        return 2
    print(f"seeds {options.seed} to {seed - 1}: {faults} differences")
    return int(faults > 0)


if __name__ == "__main__":
    sys.exit(main())
