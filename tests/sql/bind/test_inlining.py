"""Compiled row encoders give what their plain forms give, for rows of any width."""

import struct

import pytest

from dsdb.protocol.postgres.data_rows import COMPILED_COLUMNS_MAX, rows_encoder


@pytest.mark.parametrize("width", [0, 1, 2, COMPILED_COLUMNS_MAX, COMPILED_COLUMNS_MAX + 1])
def test_data_rows_have_a_length_before_each_value(width: int) -> None:
    row = [None if at % 2 else "ab" for at in range(width)]
    body = b"".join(b"\xff\xff\xff\xff" if value is None else b"\0\0\0\2ab" for value in row)
    assert rows_encoder([str.encode] * width)([row, row]) == 2 * (struct.pack(">cih", b"D", len(body) + 6, width) + body)
