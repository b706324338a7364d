"""Compiled evaluators and row encoders give what their plain forms give, for rows of any width."""

import struct

import pytest

from dsdb.protocol.postgres.messages import COMPILED_COLUMNS_MAX, data_rows
from dsdb.sql.ir.evaluators import INLINED_MAX, column, constant, parameter, row_maker, strict_two


@pytest.mark.parametrize("width", [0, 1, 4, INLINED_MAX, INLINED_MAX + 1])
def test_a_row_has_the_values_of_its_operands(width: int) -> None:
    kinds = [column(1), parameter(0), constant("{0}); raise SystemExit #"), strict_two(max, column(0), parameter(1))]
    expected = ["b", None, "{0}); raise SystemExit #", 7]
    make = row_maker([kinds[at % 4] for at in range(width)])
    assert make((3, "b"), (None, 7)) == tuple(expected[at % 4] for at in range(width))


def test_evaluators_of_one_shape_keep_their_own_values() -> None:
    first, second = strict_two(max, column(0), constant(5)), strict_two(min, column(1), constant(6))
    assert [first((1, 9), ()), second((1, 9), ()), first((None, 9), ())] == [5, 6, None]


@pytest.mark.parametrize("width", [0, 1, 2, COMPILED_COLUMNS_MAX, COMPILED_COLUMNS_MAX + 1])
def test_data_rows_have_a_length_before_each_value(width: int) -> None:
    row = [None if at % 2 else "ab" for at in range(width)]
    body = b"".join(b"\xff\xff\xff\xff" if value is None else b"\0\0\0\2ab" for value in row)
    assert data_rows([row, row], [str.encode] * width) == 2 * (struct.pack(">cih", b"D", len(body) + 6, width) + body)
