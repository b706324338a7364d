"""Keys of bulk loads are sorted as bytes compare, also when they are compared as numbers."""

from hypothesis import given
from hypothesis import strategies as st

from dsdb.sql.execute.writes.ordered_rows import SORTED_WIDTH_MAX, key_order


@given(st.lists(st.tuples(st.binary(max_size=SORTED_WIDTH_MAX + 8), st.integers(0, 999)), min_size=1, unique=True), st.booleans())
def test_keys_are_ordered_as_bytes(parts: list[tuple[bytes, int]], is_long: bool) -> None:
    # No key is the beginning of another one: text ends with a byte 0, which it does not contain.
    texts = [text.replace(b"\x00", b"") if is_long else text.replace(b"\x00", b"")[:4] for text, _ in parts]
    keys = [b"\x05table" + text + b"\x00" + number.to_bytes(8, "big") for text, (_, number) in zip(texts, parts)]
    assert [keys[at] for at in key_order(keys).to_pylist()] == sorted(keys)
