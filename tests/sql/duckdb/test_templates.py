"""What the planner and the printer take for granted about the overloads."""

from dsdb.sql.duckdb.fast_paths import FAST_PATHS
from dsdb.sql.duckdb.runtime.python_functions import udfs_in
from dsdb.sql.functions import OVERLOADS, FunctionKind


def test_only_calls_with_effects_lack_sql() -> None:
    lacking = [each for each in OVERLOADS.values() if each.duckdb is None and each.plain_function is None and not each.has_effect]
    # The call of a vector function has the name of its UDF.
    assert [each.name for each in lacking] == ["VECTOR_ROUTINE"]


def test_fast_paths_belong_to_overloads() -> None:
    assert FAST_PATHS.keys() <= OVERLOADS.keys()


def test_overloads_declare_their_udfs() -> None:
    for overload in OVERLOADS.values():
        if isinstance(template := overload.duckdb, str) and overload.kind in (FunctionKind.SCALAR, FunctionKind.SET):
            assert (overload.calls_udf, overload.is_udf) == (bool(udfs_in(template)), template.startswith('"py ')), overload.key
