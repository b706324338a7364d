"""DuckDB calls functions in Python where DuckDB's own differ from PostgreSQL, and their errors keep their SQLSTATE."""

import contextlib

import pyarrow as pa
import pytest
import trio

from dsdb.sql import errors
from dsdb.sql.duckdb.runtime.duckdb_errors import DuckdbFaultError
from dsdb.sql.duckdb.runtime.query_runner import DuckdbRunner
from dsdb.sql.functions.python_udfs import PYTHON_UDFS, define_udf
from dsdb.sql.types.sql_type import BOOL, INT, INTERVAL, TEXT, UUID, SqlType, TypeName

ROWS = 5_000


def test_values_of_each_type_round_trip() -> None:
    echoes = {}
    for name in TypeName:
        if name not in (TypeName.DECIMAL, TypeName.UNKNOWN):
            echoes[name] = define_udf(f"echo {name}", [SqlType(name)], SqlType(name), lambda value: value)
    values = {
        TypeName.BOOL: "true",
        TypeName.BYTEA: "'\\x00\\xFF'::BLOB",
        TypeName.TIMESTAMPTZ: "TIMESTAMPTZ '2024-01-05 10:11:12.5+00'",
        TypeName.INTERVAL: "INTERVAL '1 month 2 days 3 hours'",
        TypeName.UUID: "'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11'::UUID",
        TypeName.TEXT: "'日本'",
        TypeName.TIME: "TIME '23:59:59.999999'",
        TypeName.DOUBLE: "'NaN'::DOUBLE",
    }
    checks = ", ".join(f"{echoes[name]}({value}) IS NOT DISTINCT FROM {value}" for name, value in values.items())
    try:
        with contextlib.closing(DuckdbRunner()) as duckdb:
            table = trio.run(duckdb.run, f"SELECT {checks}", {})
            assert [column[0].as_py() for column in table.columns] == [True] * len(values)
    finally:
        for name in echoes.values():
            del PYTHON_UDFS[name.strip('"')]


def test_functions_handle_errors_nulls_and_many_rows() -> None:
    def strict(value: int) -> str:
        if value == ROWS - 1:
            raise errors.DivisionByZeroError("last row")
        if value == ROWS:
            raise KeyError(value)
        return "x" * (value % 3)

    name = define_udf("strict", [INT], TEXT, strict)
    counted = define_udf("nulls", [INT, BOOL], INT, lambda *values: values.count(None), strict=False)
    halves = [None if k % 2 else k for k in range(ROWS + 1)]
    rows = pa.table({"k": pa.array(range(ROWS + 1), pa.int32()), "n": pa.array(halves, pa.int32())})
    try:
        with contextlib.closing(DuckdbRunner()) as duckdb:

            def run(sql: str) -> list[object]:
                return [column[0].as_py() for column in trio.run(duckdb.run, sql, {"t": rows}).columns]

            assert run(f"SELECT sum(length({name}(k)))::BIGINT, count({name}(n)) FROM t WHERE k < {ROWS - 1}") == [ROWS - 2, ROWS // 2]
            assert run(f"SELECT sum({counted}(n, NULL))::BIGINT FROM t WHERE k < {ROWS}") == [ROWS + ROWS // 2]
            with pytest.raises(errors.DivisionByZeroError, match="last row"):
                run(f"SELECT max({name}(k)) FROM t WHERE k < {ROWS}")
            with pytest.raises(DuckdbFaultError):
                run(f"SELECT {name}(k) FROM t WHERE k = {ROWS}")
    finally:
        del PYTHON_UDFS[name.strip('"')], PYTHON_UDFS[counted.strip('"')]


def test_texts_with_too_many_bytes_in_total_are_refused() -> None:
    name = next(f'"{name}"' for name in PYTHON_UDFS if name.startswith("py repeat"))
    rows = pa.table({"k": pa.array(range(20), pa.int32())})
    with contextlib.closing(DuckdbRunner()) as duckdb, pytest.raises(errors.ProgramLimitError):
        trio.run(duckdb.run, f"SELECT max(length({name}('a', 20000000 + k))) FROM t", {"t": rows})


def test_functions_that_return_intervals_and_uuids_are_registered() -> None:
    assert {INTERVAL, UUID} <= {function.result for function in PYTHON_UDFS.values()}
