"""Statements on a queue table read about as many entries as it has live rows, however many were deleted (rule 46)."""

from collections.abc import Iterator
from typing import Any

import pytest

import dsdb
from dsdb.driver.connection import Connection
from dsdb.storage.engine.memory import MemorySnapshot
from dsdb.storage.engine.port import Family, KeysAndValues
from dsdb.storage.keys import TABLE_PREFIX

JOBS = 3000
LIVE = range(JOBS // 2, JOBS // 2 + 10)
FEW = 200
"""Entries that a statement may read.  Each index has 6,000."""


@pytest.fixture(scope="module")
def connection() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as opened:
        opened.execute("CREATE TABLE jobs (id INT PRIMARY KEY, state TEXT, rank INT, note TEXT)")
        opened.execute("CREATE INDEX ON jobs (state, id); CREATE INDEX ON jobs (rank) WHERE state = 'ready'")
        opened.execute(f"INSERT INTO jobs SELECT n, 'ready', -n FROM generate_series(1, {JOBS}) AS n")
        opened.execute("ANALYZE jobs")
        opened.execute(f"DELETE FROM jobs WHERE id NOT BETWEEN {LIVE[0]} AND {LIVE[-1]}")
        yield opened


@pytest.fixture
def entries(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """Collect the number of entries in each chunk that scans read of tables."""
    counts: list[int] = []
    scan = MemorySnapshot.scan

    def counted(self: MemorySnapshot, family: Family, start: bytes, end: bytes, **options: Any) -> Iterator[KeysAndValues]:
        for chunk in scan(self, family, start, end, **options):
            counts.append(len(chunk[0]) if family is Family.DELTA and start.startswith(TABLE_PREFIX) else 0)
            yield chunk

    monkeypatch.setattr(MemorySnapshot, "scan", counted)
    return counts


@pytest.mark.parametrize(
    ("statement", "expected"),
    [
        ("SELECT id FROM jobs ORDER BY id LIMIT 1", LIVE[0]),
        ("SELECT id FROM jobs ORDER BY id DESC LIMIT 1", LIVE[-1]),
        ("SELECT id FROM jobs WHERE state = 'ready' ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED", LIVE[0]),
        ("SELECT id FROM jobs WHERE state = 'ready' ORDER BY rank LIMIT 1 FOR UPDATE SKIP LOCKED", LIVE[-1]),
        ("SELECT max(id) FROM jobs", LIVE[-1]),
        ("SELECT count(*) FROM jobs", len(LIVE)),
        ("SELECT sum(rank) FROM jobs GROUP BY state", -sum(LIVE)),
        ("UPDATE jobs SET note = 'taken' WHERE id = (SELECT min(id) FROM jobs) RETURNING id", LIVE[0]),
    ],
)
def test_a_statement_does_not_pay_for_deleted_rows(connection: Connection, entries: list[int], statement: str, expected: int) -> None:
    for _ in range(4):
        entries.clear()
        assert connection.execute(statement).fetchall() == [(expected,)]
    assert sum(entries) < FEW


def test_only_the_first_read_after_the_deletions_pays(connection: Connection, entries: list[int]) -> None:
    connection.execute(f"CREATE TABLE emptied (id INT PRIMARY KEY); INSERT INTO emptied SELECT generate_series(1, {FEW})")
    connection.execute("DELETE FROM emptied WHERE id > 0")
    costs = []
    for _ in range(2):
        entries.clear()
        assert connection.execute("SELECT id FROM emptied ORDER BY id LIMIT 1").fetchall() == []
        costs.append(sum(entries))
    assert costs[0] >= FEW
    assert costs[1] == 0


def test_the_past_and_new_rows_are_seen_in_a_span_that_reads_skip(connection: Connection) -> None:
    first = "SELECT min(id), count(*) FROM jobs"
    assert connection.execute(first).fetchall() == [(LIVE[0], len(LIVE))]
    with connection.clone() as earlier:
        connection.execute("INSERT INTO jobs VALUES (7, 'ready')")
        earlier.execute("BEGIN READ ONLY")
        assert earlier.execute(first).fetchall() == [(7, len(LIVE) + 1)]
        connection.execute("DELETE FROM jobs WHERE id = 7")
        assert connection.execute(first).fetchall() == [(LIVE[0], len(LIVE))]
        assert earlier.execute(first).fetchall() == [(7, len(LIVE) + 1)]
        earlier.execute("COMMIT")
