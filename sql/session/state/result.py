"""The result of a statement: columns and rows, a command tag and a row count.

    small results   rows     tuples of datums, from point lookups and RETURNING
    large results   batches  a stream of record batches with exactly `arrow_schema(columns)`

Invariants:
- The result of a query or of RETURNING has either `rows` or `batches`, also if it has no columns.  Others have neither.
- The batches are read, or closed, before the session's next statement runs; in a transaction they wait (`holdable_batches`).
"""

from collections.abc import AsyncIterator, Callable
from operator import attrgetter
from typing import Any, Protocol

import msgspec
import pyarrow as pa

from dsdb.sql.notice import Notice as Notice
from dsdb.sql.rows.result_columns import ResultColumn, batches_of_rows
from dsdb.sql.table.table_rows import Row
from dsdb.sql.types.sql_type import SqlType
from dsdb.storage.datum import Datum


class Parameter(msgspec.Struct, frozen=True, array_like=True):
    """A parameter with its type.  A Python str has type UNKNOWN, and gets its type from the context."""

    type: SqlType
    value: Datum


type_of_parameter: Callable[[Parameter], SqlType] = attrgetter("type")
value_of_parameter: Callable[[Parameter], Datum] = attrgetter("value")


class RemainingRows(Protocol):
    """The rows of an open query that are computed only when they are fetched (implemented by `dsdb.sql.execute.operators.on_demand`)."""

    @property
    def locks_rows(self) -> bool:
        """Whether it locks each row when that is fetched."""

    @property
    def is_over(self) -> bool:
        """Whether there certainly are no more rows."""

    async def take(self, count: int, execution: Any) -> list[Row]:
        """Compute `count` rows within the `Execution` of a statement, unless they end before.  Raises SqlErrors."""


class Result(msgspec.Struct, eq=False):
    """The result of one statement.

    tag: the command tag, spelled as in PostgreSQL (`SELECT 2`, `INSERT 0 3`, `CREATE TABLE`), without the number for streamed rows.
    row_count: rows returned or changed; None if unknown as yet (streamed) or meaningless (DDL).
    notices: messages such as `table "t" does not exist, skipping`.
    is_binary: whether PostgreSQL's clients get the values in binary form, as from a BINARY cursor.
    """

    tag: str
    columns: tuple[ResultColumn, ...] = ()
    rows: list[Row] | None = None
    batches: AsyncIterator[pa.RecordBatch] | None = None
    row_count: int | None = None
    notices: tuple[Notice, ...] = ()
    is_binary: bool = False
    runs: int = 1
    """Runs of the statement that this is the result of: its own, and the first ones of the session's `next_runs`."""
    rest: RemainingRows | None = None
    """Of `QueryPlan.first_part`: the rows that follow `rows`; None if there are no more."""

    @property
    def has_rows(self) -> bool:
        """Whether it is a set of rows, which may be empty, and may lack columns."""
        return self.rows is not None or self.batches is not None


def as_batches(result: Result) -> AsyncIterator[pa.RecordBatch]:
    """Return the rows of a result as batches, also if they are few."""
    return batches_of_rows(result.rows or [], result.columns) if result.batches is None else result.batches
