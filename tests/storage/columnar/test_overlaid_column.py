"""Replacing some values of a column works for every type, and returns the same array if nothing changes."""

import string
from collections.abc import Callable
from datetime import date
from decimal import Decimal

import numpy as np
import pyarrow as pa
import pytest
from hypothesis import given
from hypothesis import strategies as st

from dsdb.storage.columnar.format.chunk import Patch
from dsdb.storage.columnar.scans.merge import overlaid

MADE: dict[pa.DataType, Callable[[int], object]] = {
    pa.int16(): int,
    pa.int64(): int,
    pa.float64(): float,
    pa.decimal32(7, 0): Decimal,
    pa.decimal64(10, 0): Decimal,
    pa.decimal128(38, 0): Decimal,
    pa.date32(): lambda number: date.fromordinal(1 + number),
    pa.bool_(): lambda number: number % 2 == 0,
    pa.string(): lambda number: string.ascii_letters[: number % 9],
    pa.binary(16): lambda number: bytes([number]) * 16,
}


@pytest.mark.parametrize("data_type", MADE, ids=str)
@given(data=st.data())
def test_new_values_are_in_their_places(data_type: pa.DataType, data: st.DataObject) -> None:
    values = st.lists(st.one_of(st.none(), st.integers(0, 40)) if data.draw(st.booleans()) else st.integers(0, 40), min_size=1, max_size=12)
    own = [None if number is None else MADE[data_type](number) for number in data.draw(values)]
    places = sorted(data.draw(st.sets(st.integers(0, len(own) - 1), min_size=1)))
    new = [None if number is None else MADE[data_type](number) for number in (data.draw(values) * len(own))[: len(places)]]
    column, patch = pa.array(own, data_type), pa.array(new, data_type)
    if data_type == pa.string() and data.draw(st.booleans()):
        column, patch = column.dictionary_encode(), patch.dictionary_encode()
    if data.draw(st.booleans()):
        column = pa.concat_arrays([column.slice(0, 1), column]).slice(1)
    expected = list(own)
    for place, value in zip(places, new):
        expected[place] = value
    found = overlaid(column, Patch(np.array(places), patch))
    assert found.type == column.type
    assert found.to_pylist() == expected
    assert (found is column) == (expected == own)
    assert column.to_pylist() == own, "others have it, too"


@pytest.mark.parametrize("item_type", [pa.float32(), pa.float64()], ids=str)
def test_a_zero_replaces_one_of_the_other_sign(item_type: pa.DataType) -> None:
    for data_type, old, new in ((item_type, -0.0, 0.0), (pa.list_(item_type), [None, 0.0], [None, -0.0])):
        patch = Patch(np.array([0]), pa.array([old, new], data_type).slice(1))
        found = overlaid(pa.array([old, None], data_type), patch)
        assert repr(found.to_pylist()) == repr([new, None])
        assert overlaid(found, patch) is found
