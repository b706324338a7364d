"""DuckDB's answers and processor times, which are kept in files, and the comparison with another answer.

An ORDER BY may leave ties, and a LIMIT may cut through them, so a query can have several right answers.  DuckDB therefore answers twice,
with the ties broken by all columns in ascending and in descending order.  Wherever both have returned the same rows so far, a run of
ties ends, and the other answer must have these rows too.  Of a run that the LIMIT cuts, only the columns that do not vary are compared.
"""

import re
import time
from collections import Counter
from collections.abc import Iterable, Sequence
from contextlib import ExitStack
from decimal import Decimal
from functools import cached_property
from pathlib import Path
from typing import Any, NamedTuple

import duckdb
import pyarrow as pa
from xxhash import xxh3_64_hexdigest

from bench.tpch import DUCKDB_MEMORY, differ, rows_of_table

Row = tuple[Any, ...]

AS_POSTGRES = ("SET integer_division = true", "SET default_null_order = 'nulls_last_on_asc_first_on_desc'")


class Cost(NamedTuple):
    """What one run of a query took."""

    cpu_s: tuple[float, ...]
    """Of each node."""
    sent_bytes: int
    wall_s: float


class Answer(NamedTuple):
    """DuckDB's result of a query, with ties in either order."""

    ascending: Sequence[Row]
    descending: Sequence[Row]

    def difference(self, found: Sequence[Row]) -> str | None:
        """Describe why some rows are not a right answer, or return None."""
        if len(found) != len(self.ascending):
            return f"{len(found)} rows, expected {len(self.ascending)}"
        start, unmatched = 0, Counter[Row]()
        for end, (first, second) in enumerate(zip(self.ascending, self.descending), 1):
            unmatched[_sort_key(first)] += 1
            unmatched[_sort_key(second)] -= 1
            if not any(unmatched.values()):
                if difference := differ(sorted(found[start:end], key=_sort_key), sorted(self.ascending[start:end], key=_sort_key)):
                    return f"from row {start + 1} on, {difference}"
                start, unmatched = end, Counter()
        cut = [*self.ascending[start:], *self.descending[start:]]
        fixed = [at for at, values in enumerate(zip(*cut)) if len(set(values)) == 1]
        return differ(*([tuple(row[at] for at in fixed) for row in rows[start:]] for rows in (found, self.ascending)))


def _sort_key(row: Row) -> Row:
    """Return a key that ignores the type and the last digits of fractions."""
    return tuple((value is None, float(f"{float(value):.10g}") if isinstance(value, float | Decimal) else value) for value in row)


def break_ties(query: str, columns: int, direction: str) -> str:
    """Add all columns to the query's outermost ORDER BY."""
    limit = re.search(r"\sLIMIT\s+\d+\s*$", query, re.IGNORECASE)
    body = query[: limit.start()] if limit else query
    outermost, removed = body, 1
    while removed:
        outermost, removed = re.subn(r"\([^()]*\)", "", outermost)
    is_ordered = re.search(r"\bORDER\s+BY\b", outermost, re.IGNORECASE)
    keys = ", ".join(f"{at + 1} {direction}" for at in range(columns))
    return f"{body}\n{',' if is_ordered else 'ORDER BY'} {keys}{limit[0] if limit else ''}"


class Reference(ExitStack):
    """DuckDB with the tables in a file of its own format."""

    def __init__(self, directory: Path, tables: Iterable[str]) -> None:
        """directory: has the Parquet files."""
        super().__init__()
        self._directory, self._tables = directory, tables

    @cached_property
    def _connection(self) -> duckdb.DuckDBPyConnection:
        file = self._directory / "tables.duckdb"
        if not file.exists():
            with duckdb.connect(partial := file.with_name("partial.duckdb"), config={"memory_limit": DUCKDB_MEMORY}) as connection:
                for table in self._tables:
                    connection.execute(f"CREATE OR REPLACE TABLE {table} AS FROM read_parquet(?)", [f"{self._directory}/{table}.parquet"])
            partial.rename(file)
        connection = self.enter_context(duckdb.connect(file, read_only=True, config={"memory_limit": DUCKDB_MEMORY}))
        for setting in AS_POSTGRES:
            connection.execute(setting)
        return connection

    def answer(self, query: str) -> Answer:
        """Return the answer to a query, which is kept for later runs."""
        file = self._directory / f"answer-{xxh3_64_hexdigest(query.encode())}.arrow"
        if not file.exists():
            table = self._both_orders(query)
            with pa.ipc.new_file(partial := file.with_suffix(".partial"), table.schema) as writer:
                writer.write_table(table)
            partial.rename(file)
        table = pa.ipc.open_file(file).read_all()
        rows = rows_of_table(table)
        return Answer(rows[: len(rows) // 2], rows[len(rows) // 2 :])

    def _both_orders(self, query: str) -> pa.Table:
        columns = len(self._connection.sql(query).columns)
        return pa.concat_tables([self._connection.sql(break_ties(query, columns, order)).to_arrow_table() for order in ("ASC", "DESC")])

    def measure(self, query: str) -> tuple[list[Row], Cost]:
        """Run a query, and return its rows and its cost."""
        connection = self._connection
        cpu_before, begun = time.process_time(), time.monotonic()
        rows = connection.execute(query).fetchall()
        return rows, Cost((time.process_time() - cpu_before,), 0, time.monotonic() - begun)
