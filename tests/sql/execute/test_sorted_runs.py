"""Sorted runs in a file are read back by spans of keys that together have each row once."""

from itertools import pairwise
from pathlib import Path

import numpy as np
import pyarrow as pa
import pytest

from dsdb.sql.execute.writes.sorted_runs import SLICE_ROWS, Runs, Span


@pytest.mark.parametrize("order", ["random", "jitter", "ascending"])
def test_every_row_is_in_exactly_one_span(tmp_path: Path, order: str) -> None:
    chance = np.random.default_rng(7)
    count, run = 40_000, 3 * SLICE_ROWS + 100
    numbers = np.arange(count)
    if order == "random":
        numbers = chance.permutation(count)
    elif order == "jitter":
        numbers = np.argsort(numbers + chance.integers(0, 2_000, count))
    runs = Runs(tmp_path)
    for begin in range(0, count, run):
        part = np.sort(numbers[begin : begin + run])
        runs.add([pa.array(part), pa.array([f"word {number}" for number in part]), pa.array([b"%08d" % number for number in part])])
    wanted = runs.size // 8
    spans = runs.spans(wanted)
    assert (spans[0].begin, spans[-1].end) == (b"", None)
    assert all(one.end == other.begin for one, other in pairwise(spans))
    assert 6 <= len(spans) <= 9
    found: list[int] = []
    for span in spans:
        read = pa.Table.from_batches(runs.read(span))
        assert read.nbytes <= 2 * wanted
        assert read.column(1).to_pylist() == [f"word {number}" for number in read.column(0).to_pylist()]
        found += sorted(read.column(0).to_pylist())
    assert found == list(range(count))
    assert list(tmp_path.iterdir()) == []
    runs.close()


@pytest.mark.parametrize(("rows", "width"), [(12, 30_000), (400, 1_000)])
def test_a_span_does_not_grow_with_the_number_of_runs(tmp_path: Path, rows: int, width: int) -> None:
    chance, runs, wanted = np.random.default_rng(7), Runs(tmp_path), 2 << 20
    for _ in range(80):
        runs.add([pa.repeat("x" * width, rows), pa.array(sorted(b"%09d" % key for key in chance.integers(0, 10**9, rows)))])
    assert max(sum(batch.get_total_buffer_size() for batch in runs.read(span)) for span in runs.spans(wanted)) <= 3 * wanted
    runs.close()


def test_a_single_run_is_one_span(tmp_path: Path) -> None:
    runs = Runs(tmp_path)
    runs.add([pa.array([b"a", b"b"])])
    assert runs.spans(1 << 20) == [Span(b"", None)]
    assert [batch.to_pydict() for batch in runs.read(Span(b"", None))] == [{"c0": [b"a", b"b"]}]
    runs.close()


def test_no_span_is_empty_if_runs_begin_with_the_same_key(tmp_path: Path) -> None:
    runs = Runs(tmp_path)
    for _ in range(2):
        runs.add([pa.array([b"a", b"b"])])
    assert [sum(map(len, runs.read(span))) for span in runs.spans(1)] == [2, 2]
    runs.close()


def test_a_run_may_have_compressed_and_plain_slices(tmp_path: Path) -> None:
    chance, runs = np.random.default_rng(7), Runs(tmp_path)
    values = [bytes(100_000), *[chance.bytes(100_000) for _ in range(8)], bytes(100_000)]
    runs.add([pa.array(values), pa.array([b"%d" % number for number in range(10)])])
    assert pa.Table.from_batches(runs.read(Span(b"", None))).column(0).to_pylist() == values
    runs.close()
