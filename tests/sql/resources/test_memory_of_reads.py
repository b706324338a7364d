"""Reads ask for fewer rows at once when the rows are larger than the statistics say."""

import pytest

import dsdb
from dsdb.sql.execute.operators.scans import ScanReader
from dsdb.storage import batch_sizes

LONG_ROWS, LONG_BYTES = 60, 70_000


@pytest.mark.parametrize("column", ["id", "n", "k"], ids=["primary key", "unique index", "span"])
def test_a_lookup_join_shrinks_its_requests_after_the_first_large_one(monkeypatch, column):
    monkeypatch.setattr(batch_sizes, "BATCH_BYTES", 2 * LONG_BYTES)
    counts, note_large = [], ScanReader.note_large
    monkeypatch.setattr(ScanReader, "note_large", lambda reader, rows, run: counts.append(len(rows)) or note_large(reader, rows, run))
    with dsdb.connect(autocommit=True) as client:
        client.execute("CREATE TABLE t (id int PRIMARY KEY, n int UNIQUE, k int, doc text); CREATE INDEX ON t (k)")
        client.execute("INSERT INTO t SELECT g, g, g, repeat('x', 7000) FROM generate_series(1, 100) g; ANALYZE t")
        client.execute(f"UPDATE t SET doc = repeat('x', {LONG_BYTES}) WHERE id <= {LONG_ROWS}; SET executor = 'rows'")
        counts.clear()
        query = f"SELECT md5(doc) FROM generate_series(1, {LONG_ROWS}) g, LATERAL (SELECT doc FROM t WHERE {column} = g LIMIT 1) q"
        assert len(client.execute(query).fetchall()) == LONG_ROWS
    assert sum(counts) == LONG_ROWS
    assert max(counts[1:]) <= 2 < counts[0]
