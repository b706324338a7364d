"""Connections by psycopg and by the native driver, whose answers can be compared.

psycopg   PostgreSQL's protocol; values are compared as the text that the server sent, with their types
binary    the same with binary results, always by the extended protocol; values are compared as Python has them
native    dsdb's driver; values are compared with those that psycopg makes of PostgreSQL's answer
"""

import datetime
import decimal
import io
import re
from typing import Any, NamedTuple

import psycopg

import dsdb
from dsdb.sql.types.builtin.hstore import hstore_of
from dsdb.sql.types.sql_type import INT, TEXT, TypeName, row_of
from dsdb.sql.types.text_format import format_text

DRIVERS = ("psycopg", "native", "binary")
NO_ANSWER = "no answer"
"""Stands for the SQLSTATE of an error that has none, such as a lost connection."""
FIRST_USER_OID = 13_000
"""From here on, types have other oids in PostgreSQL: those of extensions, and those of users."""

Row = tuple[Any, ...]


class Answer(NamedTuple):
    """The result of a statement, or its error."""

    sqlstate: str = ""
    message: str = ""
    tag: str = ""
    names: tuple[str, ...] = ()
    types: tuple[int, ...] = ()
    """Oids of built-in types, and 0 for others.  The native driver has none."""
    rows: tuple[Row, ...] = ()

    def __str__(self) -> str:
        if self.sqlstate:
            return f"{self.sqlstate} {self.message}"
        return f"{self.tag} {self.names} {self.types} {list(self.rows)}"[:600] if self.names else self.tag


class PsycopgClient:
    """A connection to PostgreSQL or dsdb."""

    def __init__(self, target: str, database: str, driver: str = "psycopg", options: str = "") -> None:
        """driver: the one whose answers those of this connection are compared with."""
        self._driver = driver
        self.connection = psycopg.connect(
            target, dbname=database, user="root", options=options, autocommit=True, prepare_threshold=None, cursor_factory=psycopg.RawCursor
        )

    @property
    def status(self) -> str:
        """idle, open or failed."""
        return {"INTRANS": "open", "INERROR": "failed"}.get(self.connection.info.transaction_status.name, "idle")

    def run(self, sql: str, parameters: Row = ()) -> Answer:
        try:
            with self.connection.cursor() as cursor:
                if sql.startswith("COPY"):
                    return self._copy(cursor, sql, parameters)
                cursor.execute(sql, parameters or None, binary=self._driver == "binary")
                return self._answer(cursor)
        except psycopg.Error as error:
            parts = (error.diag.message_primary or str(error), error.diag.message_detail, error.diag.internal_query)
            return Answer(error.sqlstate or NO_ANSWER, "  ".join(filter(None, parts)))

    def _copy(self, cursor: Any, sql: str, parameters: Row) -> Answer:
        lines: list[bytes] = []
        with cursor.copy(sql) as copy:
            if parameters:
                copy.write(parameters[0])
            else:
                lines = b"".join(copy).splitlines()
        if self._driver == "native":
            lines = [_in_utc(line) for line in lines]
        return Answer(tag=f"COPY {cursor.rowcount}", names=("line",), rows=tuple((line,) for line in lines))

    def _answer(self, cursor: Any) -> Answer:
        result, tag = cursor.pgresult, cursor.statusmessage or ""
        if cursor.description is None:
            return Answer(tag=tag)
        names = tuple(column.name for column in cursor.description)
        types = tuple(column.type_code if column.type_code < FIRST_USER_OID else 0 for column in cursor.description)
        if self._driver == "psycopg":
            rows = [[result.get_value(row, column) for column in range(result.nfields)] for row in range(result.ntuples)]
            texts = tuple(tuple(None if value is None else value.decode() for value in row) for row in rows)
            return Answer(tag=tag, names=names, types=types, rows=texts)
        return Answer(tag=tag, names=names, types=() if self._driver == "native" else types, rows=_comparable(cursor.fetchall()))

    def close(self) -> None:
        self.connection.close()


class NativeClient:
    """A connection to dsdb by its own driver."""

    def __init__(self, address: str, database: str) -> None:
        self.connection = dsdb.connect(f"dsdb://root@{address}/{database}", autocommit=True)

    @property
    def status(self) -> str:
        """idle, open or failed."""
        return {"ACTIVE": "open", "FAILED": "failed"}.get(self.connection.transaction_status.name, "idle")

    def run(self, sql: str, parameters: Row = ()) -> Answer:
        try:
            with self.connection.cursor() as cursor:
                if sql.startswith("COPY"):
                    file = io.BytesIO(parameters[0].encode() if parameters else b"")
                    count = cursor.copy(sql, file)
                    lines = [] if parameters else map(_in_utc, file.getvalue().splitlines())
                    return Answer(tag=f"COPY {count}", names=("line",), rows=tuple((line,) for line in lines))
                cursor.execute(sql, parameters)
                names = tuple(column[0] for column in cursor.description or ())
                types = [column[1] for column in cursor.description or ()]
                rows = _comparable([tuple(map(_as_psycopg_has, row, types)) for row in cursor.fetchall()]) if names else ()
                return Answer(tag=cursor.statusmessage or "", names=names, rows=rows)
        except dsdb.Error as error:
            return Answer(error.sqlstate or NO_ANSWER, str(error).replace("\n", "  "))

    def close(self) -> None:
        self.connection.close()


Client = PsycopgClient | NativeClient


def _as_psycopg_has(value: Any, type_name: TypeName) -> Any:
    """Return a value of the composite type, or an hstore, as its text, which psycopg gives."""
    if type_name is TypeName.HSTORE and value is not None:
        return hstore_of(value)
    return format_text(value, row_of("nt", (INT, TEXT))) if isinstance(value, tuple) else value


def _in_utc(line: bytes) -> bytes:
    """Convert the times in a line of COPY, because the native driver writes them in UTC."""

    def converted(match: re.Match[bytes]) -> bytes:
        return datetime.datetime.fromisoformat(match[0].decode()).astimezone(datetime.UTC).isoformat().encode()

    return re.sub(rb"\d{4}-\d\d-\d\d [\d:.]+[+-][\d:]+", converted, line)


def _comparable(rows: list[Row]) -> tuple[Row, ...]:
    return tuple(tuple(map(_plain, row)) for row in rows)


def _plain(value: Any) -> Any:
    """Return a value that equals another only if their types and digits do."""
    match value:
        case list():
            return [_plain(element) for element in value]
        case dict():
            return {key: _plain(value[key]) for key in sorted(value)}
        case datetime.datetime() if value.tzinfo:
            return value.astimezone(datetime.UTC).isoformat()
        case decimal.Decimal() | float() | bool():
            return repr(value)
        case _ if hasattr(value, "bounds"):  # each driver has its own class of ranges
            return "empty" if not value else (_plain(value.lower), _plain(value.upper), value.bounds)
    return value
