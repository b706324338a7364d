"""The index of an EXCLUDE constraint finds exactly the conflicts that the operators of SQL define, and reads few entries for that."""

import random
from itertools import combinations_with_replacement, product

import pytest
import trio

from dsdb.sql.errors import ExclusionViolationError
from dsdb.sql.execute.writes import exclusions
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.table.exclusion import rule, search
from dsdb.sql.table.exclusion.intervals import Interval
from tests.sql.conformance import LocalDatabase
from tests.sql.local_txn import LocalTransaction

BOUNDS = {
    "int8range": ("-9223372036854775808", "-1", "0", "7", "8", "300", "9223372036854775806"),
    "daterange": ("-infinity", "1969-12-31", "1970-01-01", "1970-01-09", "2030-01-01", "infinity"),
    "tstzrange": ("-infinity", "1969-12-31 23:59:59.999999", "1970-01-01", "1970-01-01 00:00:00.000001", "2030-01-01", "infinity"),
    "numrange": ("-1e400", "-0.1", "0", "0.00", "0.1", "0.1000000000000000000001", "0.1000000000000000000002", "1e400", "NaN"),
    "floatrange": ("-Infinity", "-1e-320", "-0", "0", "0.1", "Infinity", "NaN"),
    "textrange": ("a", "a long prefix 1", "a long prefix 2", "a long prefix 3", "b"),
}
NETWORKS = ("0.0.0.0/0", "10.0.0.0/8", "10.0.0.1/8", "10.0.0.1", "10.0.0.2/31", "11.0.0.0", "::/127", "::1", "::2", "::a00:1", "ff::/16")
TYPES = "CREATE TYPE floatrange AS RANGE (subtype = float8); CREATE TYPE textrange AS RANGE (subtype = text)"


def test_places_and_locks_meet_exactly_if_intervals_overlap() -> None:
    numbers = (0, 1, 3, 4, 15, 16, 17, 63, 64, 255, 256, 300, 511, 4094, 4095)
    intervals = [Interval(12, *pair) for pair in combinations_with_replacement(numbers, 2)]
    made = [(each, each.places(), each.overlapping(), dict(each.locks())) for each in intervals]
    for (one, places, _, ours), (other, _, spans, theirs) in product(made, made):
        overlap = one.first <= other.last and other.first <= one.last
        assert any(low <= place <= high for place in places for low, high in spans) == overlap, (one, other)
        assert any(ours[name] or theirs[name] for name in ours.keys() & theirs.keys()) == overlap, (one, other)


def value_of(type_: str, chance: random.Random) -> str:
    if type_ == "inet":
        return chance.choice(NETWORKS)
    if type_ == "datemultirange":
        return f"{{{','.join(value_of('daterange', chance) for _ in range(chance.choice((1, 1, 2))))}}}"
    bounds = ["", *BOUNDS[type_], ""]
    at = chance.randrange(len(bounds) - 1)
    return f"{chance.choice('[(')}{bounds[at]},{bounds[min(at + chance.choice((0, 1, 1, 2)), len(bounds) - 1)]}{chance.choice('])')}"


@pytest.mark.long
@pytest.mark.parametrize(
    ("type_", "symbol"),
    [*product([*BOUNDS, "inet", "datemultirange"], ["&&"]), ("numrange", "-|-"), ("daterange", "-|-"), ("inet", "<>"), ("inet", "=")],
)
def test_rows_conflict_as_their_operator_says(type_: str, symbol: str, monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario() -> None:
        database, session, chance = LocalDatabase(), SessionState(), random.Random(1)
        await database.found()

        async def rows(text: str) -> list[tuple[object, ...]]:
            return (await database.run(session, text))[-1][1]

        # Each group has two rows.
        values = ", ".join(f"({number}, {number // 2}, '{value_of(type_, chance)}')" for number in range(60))
        element = f"v {'inet_ops' * (type_ == 'inet')} WITH {symbol}"
        await rows(f"{TYPES}; CREATE TABLE given (id int PRIMARY KEY, g int, v {type_}); INSERT INTO given VALUES {values}")
        await rows(f"CREATE TABLE t (LIKE given INCLUDING ALL, EXCLUDE USING gist (g WITH =, {element}))")
        later = await rows(f"SELECT b.id FROM given a JOIN given b ON a.g = b.g AND a.id < b.id AND a.v {symbol} b.v ORDER BY 1")
        assert 0 < len(later) < 30
        await rows("INSERT INTO t SELECT * FROM given ORDER BY id ON CONFLICT DO NOTHING")
        await rows("INSERT INTO t SELECT * FROM given ON CONFLICT DO NOTHING")
        assert await rows("SELECT id FROM given EXCEPT SELECT id FROM t ORDER BY 1") == later
        # One by one; by lists; by lists that are too long; by groups without their keys; by the whole index.
        limits = [(exclusions, "FEW_ROWS_MAX", 1), (exclusions, "FEW_ROWS_MAX", 0), (search, "LIST_ENTRIES", 1), (rule, "NEW_ROWS_MAX", 0)]
        monkeypatch.setattr(search, "ENTRIES_FOR_ROW", 0)
        for (module, name, limit), (refused,) in zip(limits * 2, later):
            monkeypatch.setattr(module, name, limit)
            with pytest.raises(ExclusionViolationError):
                await rows(f"INSERT INTO t SELECT * FROM given WHERE id = {refused}")
        await rows(f"ALTER TABLE t ADD EXCLUDE USING gist (g WITH =, {element})")
        database.close()

    trio.run(scenario)


@pytest.mark.parametrize("count", [600, pytest.param(100_000, marks=pytest.mark.long)])
def test_a_write_among_many_rows_reads_few(count: int, monkeypatch: pytest.MonkeyPatch) -> None:
    read: list[int] = []
    scan_many = LocalTransaction.scan_many

    async def counted(self, *arguments):
        found = await scan_many(self, *arguments)
        read.extend(map(len, found))
        return found

    async def scenario() -> None:
        database, session = LocalDatabase(), SessionState()
        await database.found()
        await database.run(
            session,
            "CREATE TABLE t (id int PRIMARY KEY, room int, during int4range, EXCLUDE USING gist (room WITH =, during WITH &&));"
            f"INSERT INTO t SELECT n, n % 2 * n, int4range(n, n + 1) FROM generate_series(1, {count}) n",
        )
        monkeypatch.setattr(LocalTransaction, "scan_many", counted)
        await database.run(session, "INSERT INTO t VALUES (0, 0, '[301,302)'); UPDATE t SET during = '[303,304)' WHERE id = 0")
        assert 0 < sum(read) <= 4
        for during in ("[302,303)", "(,)"):
            with pytest.raises(ExclusionViolationError):
                await database.run(session, f"INSERT INTO t VALUES (-1, 0, '{during}')")
        assert sum(read) <= 4 * search.SPAN_ENTRIES
        database.close()

    trio.run(scenario)
