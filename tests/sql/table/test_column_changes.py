"""Comparisons of the rows of batches."""

import datetime
import decimal

import pyarrow as pa
import pytest

from dsdb.sql.table.column_changes import first_of_each


@pytest.mark.parametrize(
    ("one", "other"),
    [
        (1, 2),
        (0.0, -0.0),
        (float("nan"), 1.0),
        (True, False),
        ("", "a"),
        (b"", b"a"),
        (decimal.Decimal("1.5"), decimal.Decimal("2.5")),
        (datetime.date(2000, 1, 1), datetime.date(2000, 1, 2)),
        (datetime.time(1), datetime.time(2)),
        (pa.MonthDayNano([1, 0, 0]), pa.MonthDayNano([0, 1, 0])),
    ],
)
def test_the_first_row_of_each_combination_is_found(one, other):
    values = pa.array([other, one, None, one, None, other, one])
    assert first_of_each([values]).to_pylist() == [0, 1, 2]
    assert first_of_each([values, pa.array([1, 1, 1, None, 1, 2, None])]).to_pylist() == [0, 1, 2, 3, 5]
    assert first_of_each([values[:0]]).to_pylist() == []


def test_a_buffer_that_is_not_aligned_prints_no_warning(capfd):
    shifted = pa.py_buffer(bytes(25))[1:]
    assert first_of_each([pa.Array.from_buffers(pa.int64(), 3, [None, shifted])]).to_pylist() == [0]
    assert capfd.readouterr() == ("", "")
