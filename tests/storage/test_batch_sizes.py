"""Pieces of a batch have all its rows, and stay within their limits however skewed the rows are."""

import pyarrow as pa
from hypothesis import given
from hypothesis import strategies as st

from dsdb.storage.batch_sizes import cut


@given(st.lists(st.sampled_from([0, 1, 10, 400, 3_000]), max_size=60), st.integers(1, 40))
def test_only_a_single_row_exceeds_the_limit(lengths: list[int], rows_max: int) -> None:
    batch = pa.record_batch({"c": pa.array([["x" * length] for length in lengths], pa.list_(pa.string()))})
    found = list(cut(batch, 1_000, rows_max))
    assert pa.Table.from_batches(found, batch.schema) == pa.table(batch)
    assert all(len(each) == 1 or (1 < len(each) <= rows_max and each.nbytes <= 1_010) for each in found)


def test_a_large_dictionary_does_not_cut_a_batch_into_single_rows() -> None:
    batch = pa.record_batch({"c": pa.array([f"{number:0100}" for number in range(1_000)]).dictionary_encode()})
    assert len(list(cut(batch, 20_000))) == 6
