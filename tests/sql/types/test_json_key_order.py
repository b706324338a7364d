"""Reading a JSONB orders its keys as printing a Python value does."""

import json

from hypothesis import given, settings
from hypothesis import strategies as st

from dsdb.sql.types.json_text import jsonb_text, normalised, value_of

KEYS = st.text('abü"\\', max_size=2)
SCALARS = st.none() | st.integers() | st.sampled_from([0.5, True]) | KEYS


@settings(max_examples=50, derandomize=True, deadline=None)
@given(st.recursive(SCALARS, lambda inner: st.lists(inner, max_size=3) | st.dictionaries(KEYS, inner, max_size=4), max_leaves=12))
def test_keys_are_ordered_at_each_level(value: object) -> None:
    text = json.dumps([value, {"bb": value, "c": [[{"b": 1, "a": value}]]}, {"c": 1, "bb": 2}])
    assert normalised(text) == jsonb_text(value_of(text))
