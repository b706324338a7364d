"""Values of the greatest depth are as usable as others, and deeper ones are refused at input and where they are built."""

import itertools
import json
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

import dsdb
from dsdb.driver.connection import Connection
from dsdb.sql.types.builtin.xml import DEPTH_MAX as XML_DEPTH_MAX
from dsdb.sql.types.json_nesting import is_deeper, printed, read_nested, split_parts
from dsdb.sql.types.json_text import JSON_DEPTH_MAX, JSONB_DEPTH_MAX

ROWS = [
    (
        *[f"{opening * depth}1.50{closing * depth}" for depth in (JSONB_DEPTH_MAX, JSON_DEPTH_MAX)],
        "<a>" * XML_DEPTH_MAX + "</a>" * XML_DEPTH_MAX,
    )
    for opening, closing in (("[", "]"), ('{"a": ', "}"))
]
TRUTHS = (
    "d = replace(d::text, '1.50', '1.5')::jsonb AND d < replace(d::text, '1.50', '2')::jsonb",
    "d @> d AND NOT d @> replace(d::text, '1.50', '2')::jsonb",
    "d IN (jsonb_build_array(d -> 0), jsonb_build_object('a', d -> 'a'))",
    "jsonb_pretty(d)::jsonb = jsonb_strip_nulls(d - 'b')",
    "jsonb_path_query_first(d, 'strict $.**{last}') = '1.5'",
    "json_strip_nulls(j)::text = replace(j::text, ' ', '')",
    "coalesce(j -> 0, j -> 'a') IS JSON WITH UNIQUE KEYS",
    f"xpath('count(//a)', x)::text = '{{{XML_DEPTH_MAX}}}'",
)
TOO_DEEP = (
    *("concat('[', d, ']')::jsonb", "jsonb_build_array(d)", "jsonb_agg(d)", "jsonb_set(d, '{0}', d)", "j::jsonb"),
    *("concat('[', j, ']')::json", "json_build_array(j)", "json_agg(j)", "json_agg_strict(j)", "row_to_json(t)"),
    *("concat('<a>', x, '</a>')::xml", "xmlelement(NAME a, x)"),
)
AS_TEXTS = "SELECT d::text AS first, j::text, x::text FROM {} ORDER BY d"


@pytest.fixture(scope="module")
def connection() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as connection:
        connection.execute("CREATE TABLE t (d JSONB, j JSON, x XML); CREATE INDEX ON t USING gin (d)")
        connection.cursor().executemany("INSERT INTO t VALUES ($1, $2, $3)", ROWS)
        yield connection


@pytest.mark.long
@pytest.mark.parametrize("executor", ["engine", "rows"])
def test_functions_take_the_deepest_values_and_build_no_deeper_ones(connection: Connection, executor: str) -> None:
    connection.execute(f"SET executor = '{executor}'")
    assert connection.execute(f"SELECT {', '.join(TRUTHS)} FROM t").fetchall() == [(True,) * len(TRUTHS)] * 2
    assert connection.execute(AS_TEXTS.format("t")).fetchall() == ROWS
    assert connection.execute("SELECT count(DISTINCT d) FROM t").fetchall() == [(2,)]
    for expression in TOO_DEEP:
        with pytest.raises(dsdb.Error, match=r"nested more than \d+ levels"):
            connection.execute(f"SELECT {expression} FROM t").fetchall()


@pytest.mark.parametrize("format", ["csv", "json", "parquet"])
def test_files_load_again(connection: Connection, format: str, tmp_path: Path) -> None:
    connection.execute(f"CREATE TABLE of_{format} (LIKE t)")
    connection.execute(f"COPY t TO '{tmp_path / 'rows'}' (FORMAT {format})")
    connection.execute(f"COPY of_{format} FROM '{tmp_path / 'rows'}' (FORMAT {format})")
    assert connection.execute(AS_TEXTS.format(f"of_{format}")).fetchall() == ROWS


def test_a_backup_loads_again(connection: Connection, tmp_path: Path) -> None:
    connection.execute(f"BACKUP TABLE t INTO '{tmp_path / 'backup'}'")
    connection.execute("DROP TABLE t")
    connection.execute(f"RESTORE TABLE t FROM '{tmp_path / 'backup'}'")
    assert connection.execute(AS_TEXTS.format("t")).fetchall() == ROWS


def test_the_driver_reads_and_sends_them(connection: Connection) -> None:
    [row] = connection.execute("SELECT d FROM t WHERE jsonb_typeof(d) = 'object'").fetchall()
    assert connection.execute("SELECT count(*) FROM t WHERE d = $1", row).fetchall() == [(1,)]


def test_the_reader_and_printer_agree_with_the_library() -> None:
    def outcome(convert: Callable[[str], str], text: str) -> str | None:
        try:
            return convert(text)
        except json.JSONDecodeError:
            return None

    for tokens in itertools.product([*"[]{},:1", '"a"', '"b":2', ""], repeat=4):
        text = " ".join(tokens)
        own = outcome(lambda text: printed(read_nested(text, json.loads, dict), json.dumps), text)
        assert own == outcome(lambda text: json.dumps(json.loads(text)), text), text


def test_brackets_in_strings_do_not_count() -> None:
    parts = [r'"[[\"[,"', r'"\\"', '{"]]": [""]}']
    text = f" [{', '.join(parts)}]"
    assert (is_deeper(text, 2), is_deeper(text, 3), split_parts(text)) == (True, False, (parts, len(text)))
