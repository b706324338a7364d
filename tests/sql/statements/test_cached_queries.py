"""Repeated queries while rows are written around their bounds agree with a dictionary.

Decoded columns and merged rows are cached between queries, and no cached value may outlive a change.  Rows loaded on both sides of a bound
at once are too rare here, so `test_block_ingest` tests them.
"""

import random

import pyarrow as pa
import pytest

import dsdb
from dsdb.driver.cursor import Cursor

KEYS, GRID = 30_000, 250
LENGTHS = (1, 50, 3_000, 6_000)
STEPS = 25
SPANS = 6
CHANGES = ("load", "load", "load", "update", "delete", "insert", "split")


class Loaded:
    """A table, and the rows that it should have."""

    def __init__(self, cursor: Cursor, name: str) -> None:
        self._cursor = cursor
        self._name = name
        self._rows: dict[int, int] = {}
        cursor.execute(f"CREATE TABLE {name} (id BIGINT PRIMARY KEY, v BIGINT)")

    def change(self, kind: str, begin: int, end: int, value: int) -> None:
        """Apply one kind of change to the rows of [begin, end)."""
        cursor, name, within = self._cursor, self._name, f"id >= {begin} AND id < {end}"
        there = [key for key in range(begin, end) if key in self._rows]
        if kind == "load":
            keys = [key for key in range(begin, end) if key not in self._rows]
            if keys:
                cursor.adbc_ingest(name, pa.table({"id": keys, "v": [value] * len(keys)}), mode="append")
            self._rows.update(dict.fromkeys(keys, value))
        elif kind == "update":
            cursor.execute(f"UPDATE {name} SET v = v + 1 WHERE {within}")
            self._rows.update({key: self._rows[key] + 1 for key in there})
        elif kind == "delete":
            cursor.execute(f"DELETE FROM {name} WHERE {within}")
            for key in there:
                del self._rows[key]
        elif kind == "insert":
            cursor.execute(f"INSERT INTO {name} VALUES ({begin}, {value}) ON CONFLICT DO NOTHING")
            self._rows.setdefault(begin, value)
        else:
            cursor.execute(f"ALTER TABLE {name} SPLIT AT VALUES ({begin})")

    def check(self, begin: int, end: int) -> None:
        """Query the rows of [begin, end), and compare them."""
        found = self._cursor.execute(f"SELECT count(*), sum(v) FROM {self._name} WHERE id >= {begin} AND id < {end}").fetchone()
        expected = [value for key, value in self._rows.items() if begin <= key < end]
        assert found == (len(expected), sum(expected) if expected else None)


@pytest.mark.long
@pytest.mark.parametrize("seed", [1, 2, 3])
def test_cached_rows_never_outlive_a_change(seed: int) -> None:
    chance = random.Random(seed)
    with dsdb.connect(autocommit=True) as connection:
        loaded = Loaded(connection.cursor(), "loaded")
        bounds = [sorted(chance.sample(range(0, KEYS, 2 * GRID), 2)) for _ in range(SPANS - 1)]
        spans = [(0, KEYS), *[(low, high) for low, high in bounds]]
        for step in range(STEPS):
            begin = chance.randrange(0, KEYS, GRID)
            loaded.change(chance.choice(CHANGES), begin, begin + chance.choice(LENGTHS), step)
            for low, high in chance.sample(spans, 4):
                loaded.check(low, high)
