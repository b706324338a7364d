"""The row executor gives the rows of small partitions in common batches."""

import pytest

import dsdb
from dsdb.sql.execute.operators import windows


def test_small_partitions_share_batches_but_stop_at_a_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    sizes, give = [], windows.give
    monkeypatch.setattr(windows, "give", lambda rows, *rest: sizes.append(len(rows)) or give(rows, *rest))
    with dsdb.connect(autocommit=True) as connection:
        connection.execute("SET executor = 'rows'")
        rows = connection.execute("SELECT g, rank() OVER (PARTITION BY g / 2 ORDER BY -g) FROM generate_series(0, 299) g").fetchall()
        assert sorted(rows) == [(g, 2 - g % 2) for g in range(300)]
        assert sizes == [128, 128, 44]
        # The third partition would fail.
        query = "SELECT ntile(3 - g) OVER (PARTITION BY g) FROM generate_series(1, 3) g LIMIT 2"
        assert connection.execute(query).fetchall() == [(1,), (1,)]
