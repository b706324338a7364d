"""A repeated piece of a changefeed puts each row into the same file as before."""

from pathlib import Path

import pyarrow as pa
import pytest

from dsdb.jobs.change_feeds import sinks
from dsdb.jobs.change_feeds.rounds import NO_ROUND
from dsdb.protocol.messages import Column
from dsdb.sql.catalog.jobs.change_feeds import ChangeFeed
from dsdb.sql.history.table_changes import ChangedRows
from dsdb.sql.types.sql_type import BIGINT, TEXT


def test_files_do_not_depend_on_the_batches(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sinks, "FILE_BYTES", 1_000)
    rows = pa.record_batch({"k": range(100), "v": ["x" * at if at % 9 else None for at in range(100)]})
    work = NO_ROUND._replace(columns=[Column(name="k", type=BIGINT), Column(name="v", type=TEXT)], schema=rows.schema)

    def files(batch_rows: int) -> list[str]:
        sink = sinks.FileSink(ChangeFeed(1, 1, "f", 1, str(tmp_path), "jsonl", 200, 0), is_shared=False)
        list(sink.begin(work, 0))
        for at in range(0, len(rows), batch_rows):
            list(sink.write(ChangedRows(rows.slice(at, batch_rows))))
        list(sink.end())
        return [path.read_text() for path in sorted(tmp_path.iterdir())]

    first = files(7)
    assert len(first) > 1
    assert "".join(first).count("\n") == 100
    assert files(30) == files(1) == files(100) == first


def test_an_array_counts_with_its_elements() -> None:
    arrays = pa.array([["skipped"], ["ab", None], None, [], ["c"]])
    assert sinks._value_sizes(arrays[1:]).tolist() == [26, 8, 8, 17]
    assert sinks._value_sizes(arrays[:0]).tolist() == []
