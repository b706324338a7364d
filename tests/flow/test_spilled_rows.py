"""The event loop is never the first to read the rows of a large file, whether a task, another node or a client gets them."""

import threading
from pathlib import Path

import pyarrow as pa
import pytest
import trio

from dsdb.flow.exchange import FetchRequest, KeptRows, QueryId
from dsdb.kv.ids import NodeId
from dsdb.sql.duckdb.runtime import spilled_rows
from dsdb.sql.duckdb.runtime.spool import Spool
from dsdb.sql.execute.duckdb_queries.select import batches_of
from dsdb.sql.execute.writes import bulk_changes
from dsdb.sql.resources import mapped_files
from dsdb.storage import batch_sizes

QUERY = QueryId(NodeId(1), "1")
BATCHES = [pa.record_batch({"text": [f"{number} {row}" for row in range(1_000)]}) for number in range(40)]


def spooled(directory: Path, memory_bytes: int) -> pa.Table:
    with Spool(directory, memory_bytes).part(BATCHES[0].schema) as part:
        for batch in BATCHES:
            part.add_sync(batch)
        return part.table()


def fetched(table: pa.Table):
    kept = KeptRows(None)
    kept.keep(QUERY, "s1", table)
    return kept.batches(FetchRequest(QUERY, "s1", (("text", "text"),), None))


@pytest.fixture(autouse=True)
def every_file_is_large(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(mapped_files, "RESIDENT_BYTES_MAX", 10_000)


@pytest.mark.parametrize("reader", [fetched, batches_of, bulk_changes.batches_of])
def test_a_thread_reads_each_batch_of_a_file_first(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, reader) -> None:
    threads, read_rows, cut = set(), [], batch_sizes.cut

    def watched_cut(*arguments):
        threads.add(threading.current_thread())
        return cut(*arguments)

    def watched_copy(batch):
        threads.add(threading.current_thread())
        read_rows.append(len(batch))
        return batch

    monkeypatch.setattr(batch_sizes, "cut", watched_cut)
    monkeypatch.setattr(spilled_rows, "copied", watched_copy)

    async def read() -> list[str]:
        texts = []
        async for batch in reader(spooled(tmp_path, 0)):
            texts += batch.column("text").to_pylist()
            assert sum(read_rows) >= len(texts)
        return texts

    assert trio.run(read) == pa.Table.from_batches(BATCHES).column("text").to_pylist()
    assert threads
    assert threading.current_thread() not in threads


def test_one_call_of_a_thread_reads_several_batches(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    table, run_sync, counts = spooled(tmp_path, 0), trio.to_thread.run_sync, []
    monkeypatch.setattr(spilled_rows, "READ_AHEAD_BYTES", 10 * BATCHES[-1].nbytes)

    async def counted(work):
        counts.append(len(batches := await run_sync(work)))
        return batches

    async def read() -> list[pa.RecordBatch]:
        return [batch async for batch in spilled_rows.BatchReader(table, iter(table.to_batches()))]

    monkeypatch.setattr(trio.to_thread, "run_sync", counted)
    assert trio.run(read) == BATCHES
    assert counts == [12, 10, 10, 8, 0]


def test_rows_in_memory_need_no_thread_beside_those_in_a_file(tmp_path: Path) -> None:
    in_file, in_memory = spooled(tmp_path, 0), spooled(tmp_path, 1 << 30)
    assert trio.run(spilled_rows.run_in_thread_if_spilled, [in_memory], threading.current_thread) is threading.current_thread()
    assert trio.run(spilled_rows.run_in_thread_if_spilled, [in_memory, in_file], threading.current_thread) is not threading.current_thread()
