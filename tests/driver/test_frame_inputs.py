"""Frames that come in by Polars' own function, in Arrow's rarer layouts, or with enums at any depth."""

from collections.abc import Iterator
from decimal import Decimal

import numpy as np
import polars as pl
import pyarrow as pa
import pytest

import dsdb
from dsdb.driver.connection import Connection

SIZE = pl.Enum(["S", "M", "L"])


@pytest.fixture(scope="module")
def node() -> Iterator[Connection]:
    with dsdb.connect() as opened:
        yield opened


@pytest.fixture
def connection(node: Connection) -> Iterator[Connection]:
    yield node
    node.rollback()


@pytest.mark.parametrize("kind", ["frames", "adbc"])
@pytest.mark.parametrize("name", ["written", "public.written", "defaultdb.public.written"])
def test_polars_writes_in_all_modes(connection: Connection, kind: str, name: str) -> None:
    def write(mode: str) -> int:
        assert pl.DataFrame({"n": [1, 2]}).write_database(name, getattr(connection, kind), engine="adbc", if_table_exists=mode) == 2
        return connection.execute("SELECT count(*) FROM written").fetchone()[0]

    assert [write(mode) for mode in ("append", "append", "replace")] == [2, 4, 2]
    with pytest.raises(dsdb.ProgrammingError, match="already exists"):
        write("fail")
    connection.execute("DROP TABLE written")
    assert write("fail") == 2
    connection.execute("DROP TABLE written")
    connection.commit()


def test_the_schema_of_a_missing_table_is_still_our_error(connection: Connection) -> None:
    with pytest.raises(dsdb.errors.UndefinedTable, match='relation "nothing" does not exist') as caught:
        connection.adbc.adbc_get_table_schema("nothing")
    assert caught.value.sqlstate == "42P01"


def runs(values: pa.Array) -> pa.Array:
    return pa.RunEndEncodedArray.from_arrays(pa.array([2, 3, 5], pa.int32()), values)


OVERLAPPING = pa.ListViewArray.from_arrays([2, 0, 1, 0], [1, 3, 0, 2], [1, None, 3], mask=pa.array([False, False, False, True]))
LAYOUTS = {
    "list view": (OVERLAPPING, [[3], [1, None, 3], [], None]),
    "large list view": (pa.array([["a"], None, ["b", "c"]], pa.large_list_view(pa.string_view())), None),
    "views of views": (pa.array([[[1]], [[1, 2], []], None], pa.list_view(pa.list_view(pa.int8()))), None),
    "runs": (runs(pa.array([1, None, 3])), None),
    "runs of string views": (runs(pa.array(["a", None, "c"], pa.string_view())), None),
    "runs of categories": (runs(pa.array(["a", None, "c"]).dictionary_encode()), None),
    "runs of views": (runs(OVERLAPPING[:3]), None),
    "runs in a struct": (pa.StructArray.from_arrays([runs(pa.array([1, None, 3]))], ["a"]), None),
    "runs in a list": (pa.ListArray.from_arrays([0, 1, 4, 5], runs(pa.array([1, None, 3]))), None),
    "views in a map": (pa.MapArray.from_arrays([0, 1, 2], ["a", "b"], OVERLAPPING[:2]), [{"a": [3]}, {"b": [1, None, 3]}]),
    "bool8": (pa.ExtensionArray.from_storage(pa.bool8(), pa.array([0, 2, None], pa.int8())), [False, True, None]),
    "tensors": (pa.FixedShapeTensorArray.from_numpy_ndarray(np.arange(4).reshape(2, 2)), [[0, 1], [2, 3]]),
    "categories of binary views": (pa.DictionaryArray.from_arrays([0, 0], pa.array([b"a"], pa.binary_view())), None),
    "a negative scale": (pa.array([Decimal(100), Decimal(-1200), None], pa.decimal128(3, -2)), None),
    "a scale beyond the precision": (pa.array([12, None], pa.decimal128(2, 0)).view(pa.decimal128(2, 5)), [Decimal("0.00012"), None]),
}


@pytest.mark.parametrize("name", LAYOUTS)
def test_rare_layouts_arrive(connection: Connection, name: str) -> None:
    values, expected = LAYOUTS[name]
    expected = expected or values.to_pylist()
    table = pa.table({"id": range(len(values)), "v": values})
    for start in (0, 1):
        assert [v for (v,) in connection.execute("SELECT v FROM ? AS f ORDER BY id", [table[start:]])] == expected[start:]
    connection.cursor().adbc_ingest("plain", table, truncate_nanoseconds=True)
    assert [v for (v,) in connection.execute("SELECT v FROM plain ORDER BY id")] == expected
    assert connection.cursor().adbc_ingest("kept", table, keep_types=True) == len(values)


@pytest.mark.parametrize(
    ("dtype", "value", "item"),
    [
        (pl.Struct({"s": SIZE, "n": pl.Int8}), {"s": "L", "n": 1}, "(v).s"),
        (pl.List(SIZE), ["L", None, "S"], "v[1]"),
        (pl.Array(SIZE, 2), ["L", "S"], "v[1]"),
        (pl.List(pl.Struct({"s": SIZE})), [{"s": "L"}, {"s": None}], "(v[1]).s"),
        (pl.Struct({"l": pl.List(SIZE)}), {"l": ["L"]}, "(v).l[1]"),
    ],
    ids=str,
)
def test_keep_types_keeps_the_order_of_nested_enums(connection: Connection, dtype: pl.DataType, value: object, item: str) -> None:
    frame = pl.DataFrame({"id": [1, 2], "v": pl.Series([value, None], dtype=dtype)})
    connection.cursor().adbc_ingest("nested", frame, keep_types=True)
    assert connection.execute(f"SELECT id FROM nested WHERE {item} > 'M'").fetchall() == [(1,)]
    back = connection.execute("SELECT * FROM nested ORDER BY id").pl()
    assert (back.schema, back.rows()) == (frame.schema, frame.rows())
    assert connection.execute("SELECT * FROM nested LIMIT 0").pl().schema == frame.schema
    assert len(connection.execute("SELECT * FROM nested").df()) == 2


def test_keep_types_keeps_the_order_of_a_nested_dictionary(connection: Connection) -> None:
    sizes = pa.DictionaryArray.from_arrays(pa.array([2, 0], pa.int32()), ["S", "M", "L"], ordered=True)
    table = pa.table({"v": pa.ListArray.from_arrays([0, 2], sizes)})
    connection.cursor().adbc_ingest("nested", table, keep_types=True)
    assert connection.execute("SELECT * FROM nested").arrow().equals(table)
