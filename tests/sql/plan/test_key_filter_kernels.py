"""A filter of join keys keeps every row with a key, and drops the others that are not NULL, whichever way it tests and copies them."""

import random

import pyarrow as pa
import pytest

from dsdb.sql.plan.runs import key_filters
from dsdb.sql.plan.runs.key_filters import KeyFilter, filtered

KEYS = {"none": [], "few": [-3, 40, 40], "no gaps": [*range(-20, 60)], "as many as with no gaps": [5, 5, 7], "most": [*range(-99, 99, 2)]}


@pytest.mark.parametrize("type_", [pa.int16(), pa.int64(), pa.date32()])
@pytest.mark.parametrize("first", KEYS)
@pytest.mark.parametrize("second", KEYS)
def test_filters_keep_the_rows_with_keys(monkeypatch: pytest.MonkeyPatch, type_: pa.DataType, first: str, second: str) -> None:
    monkeypatch.setattr(key_filters, "STEP_ROWS", 700)
    chance = random.Random(1)
    values = {name: [chance.choice([None, *range(-100, 100)]) for _ in range(2_000)] for name in "ab"}
    columns = {name: pa.array(own, pa.int32()).cast(type_) for name, own in values.items()}
    table = pa.Table.from_batches(pa.table({**columns, "place": range(2_000)}).to_batches(300)).slice(11)
    filters = [(name, KeyFilter(pa.chunked_array([KEYS[keys]], pa.int64()))) for name, keys in (("a", first), ("b", second))]
    pairs = list(enumerate(zip(values["a"], values["b"])))[11:]
    with_null = {place for place, pair in pairs if None in pair}
    found = [place for place in filtered(table, filters).column("place").to_pylist() if place not in with_null]
    assert found == [place for place, (a, b) in pairs if a in KEYS[first] and b in KEYS[second]]


def test_keys_beyond_the_type_of_a_column_do_not_wrap() -> None:
    keys = KeyFilter(pa.chunked_array([[65_536, 65_537]]))
    assert filtered(pa.table({"k": pa.array([0, 1], pa.int16())}), [("k", keys)]).num_rows == 0
