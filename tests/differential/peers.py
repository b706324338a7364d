"""The two databases that are compared.  Each runs a text, and returns names, types and values as text, or an SQLSTATE.

Values are compared as PostgreSQL prints them, so that a decimal's trailing zeros and an interval's fields count too.
"""

from __future__ import annotations

from decimal import Decimal
from typing import Protocol

import msgspec
import psycopg
from psycopg.pq import ExecStatus

import dsdb
from dsdb.driver.results import Streamed
from dsdb.sql.rows.result_columns import ResultColumn, rows_of_batch
from dsdb.sql.types.sql_type import SqlType, TypeName
from dsdb.sql.types.text_format import format_text
from tests.differential.postgres import IS_NEWER

Values = tuple[str | None, ...]

SQL_TYPES_BY_OID = {
    16: TypeName.BOOL, 17: TypeName.BYTEA, 20: TypeName.BIGINT, 21: TypeName.SMALLINT, 23: TypeName.INT, 25: TypeName.TEXT,
    700: TypeName.REAL, 701: TypeName.DOUBLE, 1042: TypeName.CHAR, 1043: TypeName.VARCHAR, 1082: TypeName.DATE, 1083: TypeName.TIME,
    1114: TypeName.TIMESTAMP, 1184: TypeName.TIMESTAMPTZ, 1186: TypeName.INTERVAL, 1700: TypeName.DECIMAL, 2950: TypeName.UUID,
    1560: TypeName.BIT, 1562: TypeName.VARBIT, 19: TypeName.NAME, 2206: TypeName.TEXT, 705: TypeName.TEXT,
}  # fmt: skip
"""PostgreSQL's types by their oid; `regtype` and `unknown` are text in dsdb."""

EXECUTORS = ("rows", "engine")
"""The values of the setting `executor` that force one.  Left to itself, dsdb would read the small tables of tests by rows."""


class Outcome(msgspec.Struct, frozen=True):
    """The outcome of a query: names, types and rows, or the SQLSTATE and message of its error."""

    names: tuple[str, ...] = ()
    types: tuple[TypeName, ...] = ()
    rows: tuple[Values, ...] = ()
    sqlstate: str = ""
    message: str = ""


class Peer(Protocol):
    """A database."""

    def run(self, sql: str) -> Outcome:
        """Run a statement."""


class Postgres:
    """PostgreSQL, with values in its text format."""

    def __init__(self, target: str) -> None:
        self.connection = psycopg.connect(target, autocommit=True)

    def run(self, sql: str) -> Outcome:
        result = self.connection.pgconn.exec_(sql.encode())
        if result.status not in (ExecStatus.TUPLES_OK, ExecStatus.COMMAND_OK):
            state = result.error_field(psycopg.pq.DiagnosticField.SQLSTATE) or b"?????"
            return Outcome(sqlstate=state.decode(), message=result.error_message.decode().strip())
        width = range(result.nfields)
        rows = [tuple(_text(result.get_value(row, column)) for column in width) for row in range(result.ntuples)]
        names = tuple((result.fname(column) or b"").decode() for column in width)
        return Outcome(names, tuple(SQL_TYPES_BY_OID[result.ftype(column)] for column in width), tuple(rows))

    def close(self) -> None:
        self.connection.close()


class Dsdb:
    """dsdb: an embedded node in memory, or the node that a URL or a directory names."""

    def __init__(self, target: str | None = None) -> None:
        self.connection = dsdb.connect(autocommit=True) if target is None else dsdb.connect(target, autocommit=True)
        if IS_NEWER:
            self.connection.execute("SET postgres_version = 18")

    def run(self, sql: str) -> Outcome:
        try:
            answer = self.connection.run_statement(sql, ())
            result = answer.next_result()
            if result is None:
                return Outcome()
            shape = result.shape
            if isinstance(result, Streamed):
                columns = [ResultColumn(column.name, column.type) for column in shape.columns]
                rows = []
                while (batch := result.next_batch()) is not None:
                    rows += rows_of_batch(batch, columns)
            else:
                rows = list(result.rows)
        except dsdb.Error as error:
            return Outcome(sqlstate=str(getattr(error, "sqlstate", "")), message=str(error))
        types = [column.type for column in shape.columns]
        texts = tuple(tuple(spelled(value, type_) for value, type_ in zip(row, types)) for row in rows)
        names = tuple(TypeName.TEXT if type_.name is TypeName.UNKNOWN else type_.name for type_ in types)
        return Outcome(tuple(column.name for column in shape.columns), names, texts)

    def use(self, executor: str) -> None:
        """Run the following statements by an executor."""
        self.run(f"SET executor = {executor}")

    def close(self) -> None:
        self.connection.close()


def _text(value: bytes | None) -> str | None:
    return None if value is None else value.decode()


def spelled(value: object, type_: SqlType) -> str | None:
    """Format a value of the protocol as text.  Decimals arrive as text, and intervals as lists."""
    if value is None:
        return None
    if type_.name is TypeName.DECIMAL:
        value = Decimal(str(value))
    elif type_.is_array and type_.element.name is TypeName.DECIMAL and isinstance(value, list | tuple):
        value = [None if item is None else Decimal(str(item)) for item in value]
    return format_text(tuple(value) if isinstance(value, list) else value, type_)  # type: ignore[arg-type]
