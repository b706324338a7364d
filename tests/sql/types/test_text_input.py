"""Text becomes the same value as in PostgreSQL, or is refused, by every path.  testdata/texts.jsonl has PostgreSQL's answers."""

import json
import pathlib
from collections.abc import Iterator

import duckdb
import pyarrow as pa
import pytest

from dsdb.files.text_values import _in_bulk
from dsdb.sql.duckdb.casts import duckdb_cast
from dsdb.sql.duckdb.runtime.python_functions import DuckdbFunctions
from dsdb.sql.errors import SqlError
from dsdb.sql.functions.casts import to_text
from dsdb.sql.types.sql_type import TEXT, SqlType, TypeName
from dsdb.sql.types.text_format import parse_text
from dsdb.storage.encoding.row_arrow import plain_datums

ANSWERS = [json.loads(line) for line in (pathlib.Path(__file__).parents[1] / "testdata" / "texts.jsonl").read_text().splitlines()]
TYPES = {str(type_): type_ for type_ in (*map(SqlType, TypeName), SqlType(TypeName.DECIMAL, 5, 2))}


def parsed(text: str, type_: SqlType) -> str | None:
    try:
        return to_text(parse_text(text, type_), type_)
    except SqlError:
        return None


@pytest.fixture(scope="module")
def duckdb_connection() -> Iterator[duckdb.DuckDBPyConnection]:
    with duckdb.connect(":memory:", config={"threads": 1}) as connection:
        connection.execute("SET TimeZone = 'UTC'")
        yield connection


def test_the_evaluator_reads_text_as_postgres_does() -> None:
    wrong = [(name, text, found) for name, text, answer in ANSWERS if (found := parsed(text, TYPES[name])) not in (answer, None)]
    assert wrong == []


def test_file_import_reads_text_as_postgres_does() -> None:
    for name, text, _ in ANSWERS:
        type_ = TYPES[name]
        array = _in_bulk(pa.array([text]), type_)
        if array is not None:
            assert to_text(plain_datums(type_.kind, array)[0], type_) == parsed(text, type_), (name, text)


def test_duckdb_reads_text_as_postgres_does(duckdb_connection: duckdb.DuckDBPyConnection) -> None:
    functions = DuckdbFunctions(duckdb_connection)
    for name, type_ in TYPES.items():
        read = {text: parsed(text, type_) for answered, text, _ in ANSWERS if answered == name}
        # A DECIMAL(p,s) has no NaN.
        texts = [text for text, value in read.items() if value is not None and not (type_.precision and value == "NaN")]
        if texts:
            duckdb_connection.register("texts", pa.table({"a": texts}))
            sql = f"SELECT {duckdb_cast(duckdb_cast('a', TEXT, type_), type_, TEXT)} FROM texts"
            functions.prepare(sql)
            functions.define_macros(duckdb_connection, sql)
            found = [row[0] for row in duckdb_connection.execute(sql).fetchall()]
            assert list(zip(texts, found)) == [(text, read[text]) for text in texts], name
