import random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from dsdb.storage.datum import Kind
from dsdb.storage.encoding import references
from dsdb.storage.encoding.reference_batches import detach_columns, encode_detached
from dsdb.storage.encoding.references import decode_references, detach, expand, has_references, referring_layout, split, stored_form
from dsdb.storage.encoding.row_arrow import LayoutColumn, rows_to_batch
from dsdb.storage.encoding.row_codec import RowLayout, codec_for
from dsdb.storage.errors import UnknownLayoutError
from tests.storage.datum_strategies import column_datums, layouts

TEXT, BYTES = LayoutColumn(column_id=101, kind=Kind.TEXT), LayoutColumn(column_id=102, kind=Kind.BYTES)
LIST = LayoutColumn(column_id=103, kind=Kind.ARRAY, element=TEXT)
LARGE = {TEXT: "ä" * 200, BYTES: random.Random(1).randbytes(90), LIST: ("x" * 70, None)}


@pytest.mark.long
@settings(max_examples=25)
@given(st.data())
def test_detached_rows_expand_to_the_same_bytes_singly_and_in_batches(data: st.DataObject) -> None:
    columns = tuple(data.draw(st.permutations([*data.draw(layouts(most=7)).columns, *LARGE])))
    layout, keys = RowLayout(layout_id=7, columns=columns), [b"a", b"b"]
    drawn = st.tuples(*[st.just(LARGE[each]) | column_datums(each) if each in LARGE else column_datums(each) for each in columns])
    batch = rows_to_batch(columns, [str(each.column_id) for each in columns], [data.draw(drawn) for _ in keys])
    plains = codec_for(layout).encode_batch(batch)
    rows = [detach(layout, key, plain, 160, inline=()) for key, plain in zip(keys, plains)]
    assert encode_detached(layout, detach_columns(layout, keys, batch.columns, 160, inline=())) == rows
    for row, plain in zip(rows, plains):
        if not has_references(row):
            assert row == plain
            continue
        assert codec_for(referring_layout(layout)).decode(row)[-1] == references.encode_references(decode_references(row))
        payloads = references.carried(decode_references(row))
        assert set(references.missing_names(stored_form(row))) == set(payloads)
        partly = expand(stored_form(row), payloads, {TEXT.column_id})
        assert expand(row, {}) == plain == (expand(partly, payloads) if has_references(partly) else partly)
        with pytest.raises(UnknownLayoutError):
            codec_for(layout).decode(row)


def test_references_pass_into_another_layout_without_those_of_dropped_columns() -> None:
    old, new = RowLayout(layout_id=1, columns=(BYTES, TEXT)), RowLayout(layout_id=2, columns=(TEXT, LIST))
    plain, found = split(detach(old, b"k", codec_for(old).encode([LARGE[BYTES], LARGE[TEXT]]), 160, inline=()))
    assert codec_for(old).decode(plain) == (None, None)
    row = detach(new, b"k", codec_for(new).encode([None, LARGE[LIST]]), 160, found.items, inline={LIST.column_id})
    assert [item.column_id for item in decode_references(row).items] == [TEXT.column_id]
    assert codec_for(new).decode(expand(row, {})) == (LARGE[TEXT], LARGE[LIST])


@pytest.mark.parametrize(
    ("sizes", "detached"), [([1000] * 100, 100), ([127, 128] * 50, 50), ([1000] * 8 + [50_000], 1), ([1000] * 9 + [50_000], 10)]
)
def test_medium_values_are_detached_only_if_the_row_would_stay_large(sizes: list[int], detached: int) -> None:
    columns = tuple([LayoutColumn(column_id=at + 1, kind=Kind.TEXT) for at in range(len(sizes))])
    layout, values = RowLayout(layout_id=1, columns=columns), ["x" * size for size in sizes]
    row = detach(layout, b"k", codec_for(layout).encode(values), references.ROW_BYTES_MIN, inline=())
    assert len(decode_references(row).items) == detached
    arrays = rows_to_batch(columns, [str(each.column_id) for each in columns], [values]).columns
    assert encode_detached(layout, detach_columns(layout, [b"k"], arrays, references.ROW_BYTES_MIN, inline=())) == [row]
