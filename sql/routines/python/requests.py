"""Does what a function asks for through plpy: statements, cursors, notices and the ends of transactions.

Invariants:
- Each request with a statement runs in a subtransaction, so that the function can catch its error and go on.
"""

import re
from collections.abc import Sequence
from functools import lru_cache
from itertools import count
from typing import Any

from dsdb.sql.bind.statements.nested import NestedStatement, nested_statements
from dsdb.sql.catalog.code.named_types import without_domains
from dsdb.sql.catalog.object_ids import type_oid
from dsdb.sql.errors import SqlSyntaxError, UndefinedParameterError
from dsdb.sql.execute.calls.frame import Frame
from dsdb.sql.execute.operators.run import ALL
from dsdb.sql.parse.parser import parse_type
from dsdb.sql.python.messages import ROWS_PER_MESSAGE, EndTransaction, Execute, Log, MoreRows, Prepare, Table
from dsdb.sql.resources.memory_budget import HeldRows
from dsdb.sql.resources.worker_thread import SYNCHRONOUS_CHARS_MAX, run_in_thread
from dsdb.sql.routines.python.values import from_python, shape_of, to_python
from dsdb.sql.session.state.result import Notice, Parameter, Result
from dsdb.sql.table.table_rows import Row
from dsdb.sql.types.sql_type import SqlType
from dsdb.sql.types.type_ids import type_modifier

TEXTS_MAX = 256
"""Short texts whose parsed statements the node keeps."""
_STATUSES = {"SELECT": (5, 5), "INSERT": (7, 11), "DELETE": (8, 12), "UPDATE": (9, 13), "MERGE": (18, 18), "FETCH": (3, 3)}
"""SPI's numbers for statements, without and with rows."""
_OTHER_STATUS = 4
_cursor_numbers = count(1)
_parsed_type = lru_cache(TEXTS_MAX)(parse_type)


def _parse(text: str) -> tuple[NestedStatement, ...]:
    return nested_statements(text, is_variable=lambda name: re.fullmatch(r"\$\d+", name[0]) is not None and len(name) == 1)


_parse_short = lru_cache(TEXTS_MAX)(_parse)


async def _statements(text: str, parameter_count: int) -> tuple[NestedStatement, ...]:
    statements = _parse_short(text) if len(text) <= SYNCHRONOUS_CHARS_MAX else await run_in_thread(_parse, text)
    for (name,) in [name for statement in statements for name in statement.variables]:
        if int(name[1:]) > parameter_count:
            raise UndefinedParameterError(f"there is no parameter {name}")
    return statements


class Requests:
    """Answers the requests of one call."""

    def __init__(self, frame: Frame) -> None:
        self._frame = frame
        self._result = Result("")
        """Of the last statement, until the worker has all its rows."""
        self._sent = 0

    async def answer(self, request: Log | Prepare | Execute | MoreRows | EndTransaction) -> Any:
        """Return the value for the worker.  Raises SqlErrors, and the errors of statements."""
        match request:
            case Log(severity, message, sqlstate, fields):
                sqlstate = sqlstate or ("01000" if severity == "WARNING" else "00000")
                self._frame.notice(Notice(message.replace("\0", ""), sqlstate, severity, fields.get("detail"), fields.get("hint")))
            case Prepare():
                await _statements(request.text, len(request.types))
                return list(map(shape_of, self._types(request.types)))
            case Execute():
                async with self._frame.subtransaction():
                    return await (self._open_cursor(request) if request.is_cursor else self._execute(request))
            case MoreRows():
                return self._next_rows()
            case EndTransaction():
                await self._frame.end_transaction(commit=request.commit)
        return None

    def _types(self, names: Sequence[str]) -> list[SqlType]:
        binder = self._frame.binder() if names else None
        return [] if binder is None else [binder.type_named(_parsed_type(name)) for name in names]

    async def _parameters(self, request: Execute) -> list[Parameter]:
        formats, found = self._frame.execution.session.settings.formats, []
        for type_, value in zip(self._types(request.types), request.values):
            datum = from_python(type_.shown, formats)(value)
            found.append(Parameter(type_, await self._frame.convert(datum, without_domains(type_.shown), type_)))
        return found

    async def _execute(self, request: Execute) -> Table:
        given, result = await self._parameters(request), Result("")
        for statement in await _statements(request.text, len(given)):
            result = await self._frame.run(statement, _own(statement, given), request.limit or ALL, stops=bool(request.limit))
        if request.limit and result.rows is not None and len(result.rows) > request.limit:
            result.rows = HeldRows("the rows of a function's statement need", result.rows[: request.limit])
        self._result, self._sent = result, 0
        length, has_rows = len(result.rows or ()), result.rows is not None
        status = _STATUSES.get(result.tag.partition(" ")[0], (_OTHER_STATUS, _OTHER_STATUS))[has_rows]
        columns = [(column.name, type_oid(column.type), type_modifier(column.type)) for column in result.columns]
        return Table(status, length if has_rows else result.row_count or 0, columns if has_rows else None, length, self._next_rows())

    def _next_rows(self) -> list[list[Any]]:
        rows: Sequence[Row] = self._result.rows or ()
        converters = [to_python(column.type, self._frame.execution.session.settings.formats) for column in self._result.columns]
        part = rows[self._sent : self._sent + ROWS_PER_MESSAGE]
        self._sent += len(part)
        if self._sent >= len(rows):
            self._result = Result("")
        return [[convert(value) for convert, value in zip(converters, row)] for row in part]

    async def _open_cursor(self, request: Execute) -> str:
        given, name = await self._parameters(request), f"<unnamed portal {next(_cursor_numbers)} of Python>"
        # As in PostgreSQL, it outlasts the commits of a procedure.
        hold = "WITH HOLD " if self._frame.nesting.control is not None and not self._frame.nesting.atomic else ""
        statements = await _statements(f'DECLARE "{name}" CURSOR {hold}FOR {request.text}', len(given))
        if len(statements) != 1:
            raise SqlSyntaxError("cannot open multi-query plan as cursor")
        await self._frame.run(statements[0], _own(statements[0], given))
        return name


def _own(statement: NestedStatement, given: Sequence[Parameter]) -> list[Parameter]:
    return [given[int(name[1:]) - 1] for (name,) in statement.variables]
