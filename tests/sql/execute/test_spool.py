"""A spool returns batches in their order, from memory or from a file, and removes its file at the end."""

import os
import shutil
from pathlib import Path
from types import SimpleNamespace
from typing import IO

import pyarrow as pa
import pytest
import trio
from hypothesis import given as generated
from hypothesis import strategies as st

from dsdb.sql.duckdb.runtime.spool import Spool
from dsdb.sql.errors import DiskFullError
from dsdb.storage import file_pacing

SCHEMA = pa.schema([("n", pa.int64()), ("text", pa.string())])


def batch(numbers: list[int]) -> pa.RecordBatch:
    return pa.record_batch([numbers, [f"t{number}" for number in numbers]], schema=SCHEMA)


@generated(
    parts=st.lists(st.lists(st.lists(st.integers(0, 9), max_size=5), max_size=5), min_size=1, max_size=3),
    memory=st.integers(0, 400),
)
def test_rows_keep_their_order_in_memory_and_in_files(
    parts: list[list[list[int]]], memory: int, tmp_path_factory: pytest.TempPathFactory
) -> None:
    directory = tmp_path_factory.mktemp("spool")

    async def main() -> None:
        spool = Spool(directory, memory)
        for number, lists in enumerate(parts):
            with spool.part(SCHEMA) as part:
                for numbers in lists:
                    if number % 2:
                        part.add_sync(batch(numbers))
                    else:
                        await part.add(batch(numbers))
                table = part.table()
            assert list(directory.iterdir()) == []
            assert table.column("n").to_pylist() == [number for numbers in lists for number in numbers]
            assert table.column("text").to_pylist() == [f"t{number}" for numbers in lists for number in numbers]
        assert spool.memory_bytes <= memory

    trio.run(main)


def test_files_leave_room_for_the_store(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    spool = Spool(tmp_path, 0)
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(total=20 << 30, free=(20 << 30) - spool.file_bytes))
    spool.take(18 << 30, in_memory=False)
    with pytest.raises(DiskFullError):
        spool.take(3 << 29, in_memory=False)


def test_many_small_files_may_use_the_reserve_but_not_fill_the_disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    spools = [Spool(tmp_path, 0) for _ in range(4)]
    monkeypatch.setattr(
        shutil, "disk_usage", lambda _: SimpleNamespace(total=20 << 30, free=(200 << 20) - sum(each.file_bytes for each in spools))
    )
    for spool in spools[:3]:
        spool.take(40 << 20, in_memory=False)
    with pytest.raises(DiskFullError):
        spools[3].take(40 << 20, in_memory=False)


def test_files_are_removed_after_a_failure(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(total=20 << 30, free=0))
    monkeypatch.setattr("dsdb.sql.resources.temporary_files.CHECKED_BYTES", 100)
    with Spool(tmp_path, 0).part(SCHEMA) as part:
        part.add_sync(batch([1, 2]))
        assert len(list(tmp_path.iterdir())) == 1
        with pytest.raises(DiskFullError):
            part.add_sync(batch(list(range(100))))
    assert list(tmp_path.iterdir()) == []


def test_opening_a_file_limits_its_resident_pages_after_each_batch(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    looks: list[None] = []
    monkeypatch.setattr("dsdb.sql.duckdb.runtime.spool.limit_resident_pages", lambda: looks.append(None))
    with Spool(tmp_path, 0).part(SCHEMA) as part:
        for number in range(5):
            part.add_sync(batch([number]))
        assert len(part.table()) == len(looks) == 5


def test_a_large_file_goes_to_the_disk_in_steps(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    steps = []
    monkeypatch.setattr("dsdb.sql.duckdb.runtime.spool.UNPACED_BYTES", 3_000)
    monkeypatch.setattr(file_pacing, "STEP_BYTES_MIN", 1_000)
    monkeypatch.setattr(file_pacing, "_sync_file_range", lambda _, begin, size, __: steps.append((begin.value, size.value)))
    with Spool(tmp_path, 0).part(SCHEMA) as part:
        for number in range(100):
            part.add_sync(batch([number]))
        [file] = tmp_path.iterdir()
        assert steps == [(begin, 1_000) for begin in range(3_000, file.stat().st_size - 999, 1_000)] != []


@pytest.mark.parametrize("is_finished", [False, True])
def test_a_thread_frees_the_file_when_nothing_reads_it(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_finished: bool) -> None:
    handed: list[IO[bytes]] = []
    monkeypatch.setattr("dsdb.sql.duckdb.runtime.spool.close_temporary", handed.append)
    with Spool(tmp_path, 0).part(SCHEMA) as part:
        part.add_sync(batch([1, 2]))
        texts = part.table().column("text") if is_finished else None
    if texts is not None:
        assert not handed
        assert texts.to_pylist() == ["t1", "t2"]
    del texts
    with handed.pop() as file:
        status = os.fstat(file.fileno())
    assert status.st_size > 0
    assert (status.st_nlink, handed) == (0, [])
