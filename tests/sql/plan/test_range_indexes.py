"""Random searches of ranges and networks give the same rows by an index, by DuckDB's own SQL and by Python."""

import random

import pytest
import trio

from dsdb.sql.session.state.session_state import SessionState
from tests.sql.conformance import LocalDatabase

ROWS, SEARCHES = 40, 60
BOUNDS = {
    ("int8range", "int8"): [-(2**63), -70_000, -1, 0, 1, 2, 15, 16, 17, 256, 2**40, 2**63 - 2],
    ("numrange", "numeric"): ["-Infinity", "-1e30", -1.5, 0, 0.25, 0.5, 16, 1e25, "NaN"],
    ("tstzrange", "timestamptz"): ["-infinity", "0044-03-15 BC", "1969-12-31 23:59:59.999999", "1970-01-01", "2020-05-05", "infinity"],
}
ADDRESSES = ["0.0.0.0/0", "10.0.0.0/8", "10.1.2.3/8", "10.1.0.0/16", "10.1.2.3", "11.0.0.1", "::/0", "1::/64", "1::7/120", "1::7", "1::1:7"]


def _range(chance: random.Random, bounds: list[object]) -> str:
    lower, upper = ["" if chance.random() < 0.1 else bounds[at] for at in sorted(chance.choices(range(len(bounds)), k=2))]
    return f"{chance.choice('[(')}{lower},{upper}{chance.choice(')]')}"


async def _compare(type_: str, key: str, values: list[str], conditions: list[str]) -> None:
    database, session = LocalDatabase(), SessionState()
    await database.found()
    rows = ", ".join([f"({number}, {value})" for number, value in enumerate([*values, "NULL"])])
    await database.run(session, f"CREATE TABLE plain (id int PRIMARY KEY, v {type_}); INSERT INTO plain VALUES {rows}")
    await database.run(session, f"CREATE TABLE indexed (id int PRIMARY KEY, v {type_}); CREATE INDEX by_v ON indexed USING gist ({key})")
    await database.run(session, "INSERT INTO indexed TABLE plain")
    for condition in conditions:
        found = []
        for executor, table in (("rows", "plain"), ("rows", "indexed"), ("engine", "plain")):
            results = await database.run(session, f"SET executor = {executor}; SELECT id FROM {table} WHERE {condition} ORDER BY id")
            found.append(results[-1][1])
        assert found[0] == found[1] == found[2], condition
        results = await database.run(session, f"SET executor = rows; EXPLAIN SELECT id FROM indexed WHERE {condition}")
        assert "by_v" in str(results[-1][1]), condition
    database.close()


@pytest.mark.long
@pytest.mark.parametrize(("type_", "subtype"), BOUNDS)
def test_ranges(type_: str, subtype: str) -> None:
    chance, bounds, conditions = random.Random(1), BOUNDS[type_, subtype], []
    for _ in range(SEARCHES):
        single, multiple = f"'{_range(chance, bounds)}'::{type_}", f"'{{{_range(chance, bounds)},{_range(chance, bounds)}}}'"
        other = chance.choice([single, single, f"{multiple}::{type_.replace('range', 'multirange')}"])
        symbol = chance.choice(["@>", "<@", "&&", "-|-", "<<", ">>"])
        forms = [f"v {symbol} {other}", f"{other} {symbol} v"] * 2 + [f"v = {single}", f"v @> '{chance.choice(bounds)}'::{subtype}"]
        conditions.append(chance.choice(forms))
    trio.run(_compare, type_, "v", [f"'{_range(chance, bounds)}'" for _ in range(ROWS)], conditions)


@pytest.mark.long
@pytest.mark.parametrize("type_", ["inet", "cidr"])
def test_networks(type_: str) -> None:
    chance, values = random.Random(1), [f"'{address}'::inet" for address in ADDRESSES]
    symbols = chance.choices(["<<", "<<=", ">>", ">>=", "&&", "=", "<", ">="], k=SEARCHES)
    trio.run(
        _compare, type_, "v inet_ops", values, [f" {symbol} ".join(chance.sample(["v", chance.choice(values)], 2)) for symbol in symbols]
    )
