"""What a suite of large queries consists of, and how its rows get into Parquet files."""

from collections.abc import Callable, Mapping
from pathlib import Path
from types import MappingProxyType
from typing import NamedTuple

import duckdb


class Suite(NamedTuple):
    """Tables and queries.  The queries are valid in PostgreSQL and in DuckDB, and return few rows."""

    title: str
    keys: Mapping[str, str]
    """The primary key of each table.  The columns and their types are those of its file."""
    generate: Callable[[float, Path], None]
    """Writes TABLE.parquet for each table, at a scale, into a directory."""
    queries: Callable[[Path], Mapping[str, str]]
    """Returns the texts by name.  It may keep what it downloads in the directory."""
    query_memory_mib: int = 1024
    plain_columns: frozenset[str] = frozenset()
    """Decimals that dsdb stores as `numeric` without a precision, which DuckDB lacks."""
    descriptions: Mapping[str, str] = MappingProxyType({})
    """Describes each query that has a figure of its own on one node."""


def write_tables(sources: Mapping[str, str], directory: Path) -> None:
    """Write the result of each of DuckDB's queries to TABLE.parquet.

    They may call `draw(i, seed, n)`: a number below n that depends only on its arguments.
    """
    with duckdb.connect() as connection:
        connection.execute("CREATE MACRO draw(i, seed, n) AS CAST(hash(hash(i * 1000 + seed)) % CAST(n AS UBIGINT) AS INTEGER)")
        for table, source in sources.items():
            connection.sql(source).write_parquet(str(directory / f"{table}.parquet"))
