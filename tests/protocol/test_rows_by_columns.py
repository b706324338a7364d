"""Rows that are encoded type by type have the bytes of those that are encoded one by one."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from dsdb.protocol.postgres.data_rows import LISTED_VALUES_MIN, rows_encoder
from dsdb.protocol.postgres.values import encoder
from dsdb.sql.types.list_printing import list_printer
from dsdb.sql.types.sql_type import BIGINT, DOUBLE, NUMERIC, SMALLINT, TEXT, TIMESTAMP, TIMESTAMPTZ, UUID
from dsdb.sql.types.styles.formats import DEFAULT_FORMATS, Formats
from dsdb.storage.datum import INT64_MAX, TIMESTAMP_MIN

ROUND_MOMENTS = st.builds(lambda count, zeros: count * 10**zeros, st.integers(-(10**8), 10**8), st.integers(0, 9))
MOMENTS = ROUND_MOMENTS | st.sampled_from([TIMESTAMP_MIN, INT64_MAX, -INT64_MAX])
VALUES = {
    SMALLINT: st.integers(-1, 1),
    BIGINT: st.integers(-INT64_MAX, INT64_MAX),
    DOUBLE: st.floats() | st.floats(-100, 100) | st.sampled_from([-0.0, 10.0, 1e-4, 9e-5, 1e15, 1e15 - 1]),
    NUMERIC: st.decimals() | st.decimals(-1, 1, places=9),
    TIMESTAMP: MOMENTS,
    TIMESTAMPTZ: MOMENTS,
    UUID: st.binary(min_size=16, max_size=16),
    TEXT: st.sampled_from(["", "é", "long" * 200]),
}


@pytest.mark.parametrize("formats", [DEFAULT_FORMATS, Formats("Europe/Amsterdam"), Formats(dates="SQL, DMY", float_digits="0")])
@settings(max_examples=60)
@given(st.lists(st.tuples(*[each | st.none() for each in VALUES.values()]), min_size=1, max_size=3))
def test_lists_have_the_texts_of_their_values(formats, rows):
    types, rows = [*VALUES] * 2, [row + other for row, other in zip(rows, reversed(rows))]
    encoders = [encoder(type_, formats, is_binary=False) for type_ in types]
    by_types = rows_encoder(encoders, [list_printer(type_, formats) for type_ in types])
    assert by_types(rows * LISTED_VALUES_MIN) == rows_encoder(encoders)(rows) * LISTED_VALUES_MIN
