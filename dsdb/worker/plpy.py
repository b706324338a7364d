"""The module plpy, as PostgreSQL has it.  Each of its calls is a request to the node."""

import contextlib
import sys
import types
from collections.abc import Iterator, Sequence
from functools import partial
from typing import Any, NoReturn

import msgspec

from dsdb.sql.condition_names import is_sqlstate
from dsdb.sql.python import messages
from dsdb.sql.python.messages import Execute, Log, MoreRows, Prepare, Shape, Table
from dsdb.sql.text.names import ALL_KEYWORDS, quoted_name
from dsdb.worker.channel import Channel
from dsdb.worker.exceptions import ATTRIBUTES, Error, Fatal, SPIError, spiexceptions
from dsdb.worker.values import converted

_FIELDS = {name: field for field, name in ATTRIBUTES.items()}
_dropped_cursors: list[str] = []
"""Names of open cursors that no variable has any more."""


class PLyResult(list[dict[str, Any]]):
    """The rows of a statement."""

    def __init__(self, table: Table, rows: Sequence[Sequence[Any]]) -> None:
        names = [name for name, _, _ in table.columns or ()]
        super().__init__([dict(zip(names, row)) for row in rows])
        self._table = table

    def __repr__(self) -> str:
        return f"<PLyResult status={self.status()} nrows={self.nrows()} rows={list(self)}>"

    def nrows(self) -> int:
        """Return the number of rows that the statement has returned or changed."""
        return self._table.count

    def status(self) -> int:
        """Return SPI's number for the kind of statement."""
        return self._table.status

    def colnames(self) -> list[str]:
        """Return the names of the columns."""
        return [name for name, _, _ in self._columns()]

    def coltypes(self) -> list[int]:
        """Return the oids of their types."""
        return [oid for _, oid, _ in self._columns()]

    def coltypmods(self) -> list[int]:
        """Return the modifiers of their types."""
        return [modifier for _, _, modifier in self._columns()]

    def _columns(self) -> list[tuple[str, int, int]]:
        if self._table.columns is None:
            raise Error("command did not produce a result set")
        return self._table.columns


def _run(channel: Channel, request: Execute) -> PLyResult:
    table = Table(*channel.ask(request))
    rows = table.rows
    while len(rows) < table.length:
        rows += channel.ask(MoreRows())
    return PLyResult(table, rows)


class PLyCursor:
    """An open cursor."""

    _name: str | None = None

    def __init__(self, channel: Channel, request: Execute) -> None:
        self._channel = channel
        self._name = channel.ask(msgspec.structs.replace(request, is_cursor=True))

    def __del__(self) -> None:
        # A finalizer may run in the middle of a request.
        if self._name is not None:
            _dropped_cursors.append(self._name)

    def __iter__(self) -> Iterator[dict[str, Any]]:
        return self

    def __next__(self) -> dict[str, Any]:
        if self._name is None:
            raise ValueError("iterating a closed cursor")
        return next(iter(self.fetch(1)))

    def fetch(self, count: int) -> PLyResult:
        """Return the next rows."""
        if self._name is None:
            raise ValueError("fetch from a closed cursor")
        return _run(self._channel, Execute(f"FETCH FORWARD {count:d} FROM {quoted_name(self._name)}", [], []))

    def close(self) -> None:
        """Close it before its transaction does."""
        name, self._name = self._name, None
        if name is not None:
            _run(self._channel, Execute(f"CLOSE {quoted_name(name)}", [], []))


class PLyPlan:
    """A prepared statement.  The node finds its plan by its text, so it holds nothing there."""

    def __init__(self, channel: Channel, query: str, argtypes: Sequence[str] = ()) -> None:
        if not isinstance(query, str) or not all(isinstance(name, str) for name in argtypes):
            raise TypeError("plpy.prepare takes a text and a sequence of names of types")
        self._channel, self._text, self._types = channel, query, list(argtypes)
        self._shapes = msgspec.convert(channel.ask(Prepare(query, self._types)), list[Shape])

    def execute(self, arguments: Sequence[Any] = (), limit: int = 0) -> PLyResult:
        """Run it."""
        return _run(self._channel, self._request(arguments, limit))

    def cursor(self, arguments: Sequence[Any] = ()) -> PLyCursor:
        """Open a cursor for it."""
        return PLyCursor(self._channel, self._request(arguments, 0))

    def status(self) -> bool:
        """Return True, as PostgreSQL does."""
        return True

    def _request(self, arguments: Sequence[Any], limit: int) -> Execute:
        if isinstance(arguments, str) or not hasattr(arguments, "__len__"):
            raise TypeError("plpy.execute takes a sequence as its second argument")
        if len(arguments) != (count := len(self._shapes)):
            raise TypeError(f"Expected sequence of {count} argument{'s' * (count != 1)}, got {len(arguments)}: {arguments}")
        return Execute(self._text, self._types, list(map(converted, arguments, self._shapes)), _limit(limit))


def _limit(limit: object) -> int:
    if not isinstance(limit, int) or not 0 <= limit < 1 << 63:
        raise Error("plpy.execute expected a query or a plan")
    return int(limit)


class PLySubtransaction:
    """Undoes its statements if an exception leaves it."""

    def __init__(self, plpy: "Plpy") -> None:
        self._plpy = plpy
        self._is_entered = self._is_exited = False

    def enter(self) -> "PLySubtransaction":
        """Begin it."""
        if self._is_entered:
            raise ValueError("this subtransaction has already been entered")
        self._plpy.channel.ask(messages.Subtransaction())
        self._is_entered = True
        self._plpy.subtransactions += 1
        return self

    def exit(self, kind: object, _value: object, _traceback: object) -> None:
        """End it.  kind: of the exception, None to keep its effects."""
        if not self._is_entered or self._is_exited:
            raise ValueError(f"this subtransaction has {'already been exited' if self._is_exited else 'not been entered'}")
        if not self._plpy.subtransactions:
            raise ValueError("there is no subtransaction to exit from")
        self._is_exited = True
        self._plpy.end_subtransaction(commit=kind is None)

    __enter__ = enter
    __exit__ = exit


def quote_literal(text: str) -> str:
    """Return a text as an SQL literal."""
    return "E" * ("\\" in text) + "'" + text.replace("'", "''").replace("\\", "\\\\") + "'"


class Plpy:
    """The state behind the module."""

    def __init__(self, channel: Channel) -> None:
        self.channel = channel
        self.subtransactions = 0
        """Those that the innermost call has open."""
        self.module = sys.modules["plpy"] = types.ModuleType("plpy")
        sys.modules["spiexceptions"] = sys.modules["plpy.spiexceptions"] = spiexceptions
        vars(self.module).update(
            {level: partial(self._log, level.upper()) for level in ("debug", "log", "info", "notice", "warning")},
            error=partial(_raise, Error),
            fatal=partial(_raise, Fatal),
            execute=self._execute,
            prepare=partial(PLyPlan, channel),
            cursor=self._cursor,
            subtransaction=partial(PLySubtransaction, self),
            commit=lambda: channel.ask(messages.EndTransaction(commit=True)),
            rollback=lambda: channel.ask(messages.EndTransaction(commit=False)),
            quote_literal=quote_literal,
            quote_nullable=lambda text: "NULL" if text is None else quote_literal(text),
            quote_ident=partial(quoted_name, keywords=ALL_KEYWORDS),
            Error=Error,
            Fatal=Fatal,
            SPIError=SPIError,
            spiexceptions=spiexceptions,
        )

    def end_subtransaction(self, *, commit: bool) -> None:
        """End the innermost subtransaction."""
        self.subtransactions -= 1
        self.channel.ask(messages.EndSubtransaction(commit))

    def end_call(self) -> None:
        """Undo the subtransactions that a call has left open, and close the cursors that it has dropped."""
        while self.subtransactions:
            self._log("WARNING", "forcibly aborting a subtransaction that has not been exited")
            self.end_subtransaction(commit=False)
        while _dropped_cursors:
            with contextlib.suppress(SPIError):  # its transaction may have ended
                self._execute(f"CLOSE {quoted_name(_dropped_cursors.pop())}")

    def _execute(self, query: str | PLyPlan, *more: Any) -> PLyResult:
        if isinstance(query, PLyPlan):
            return query.execute(*more)
        if not isinstance(query, str) or len(more) > 1:
            raise Error("plpy.execute expected a query or a plan")
        return _run(self.channel, Execute(query, [], [], _limit(more[0] if more else 0)))

    def _cursor(self, query: str | PLyPlan, *more: Any) -> PLyCursor:
        if isinstance(query, PLyPlan):
            return query.cursor(*more)
        if not isinstance(query, str) or more:
            raise Error("plpy.cursor expected a query or a plan")
        return PLyCursor(self.channel, Execute(query, [], []))

    def _log(self, severity: str, *parts: object, **given: object) -> None:
        message, attributes = _report(parts, given)
        sqlstate = attributes.pop("sqlstate", None)
        self.channel.ask(Log(severity, message, sqlstate, {_FIELDS[name]: value for name, value in attributes.items()}))


def _report(parts: tuple[object, ...], given: dict[str, object]) -> tuple[str, dict[str, str]]:
    """Return the message and the other attributes for the arguments of plpy.notice() and its relatives."""
    attributes = {name: str(value) for name, value in given.items() if value is not None}
    if "message" in attributes and parts:
        raise TypeError("argument 'message' given by name and position")
    message = attributes.pop("message", None) or str(parts[0] if len(parts) == 1 else parts)
    for name in attributes:
        if name != "sqlstate" and name not in _FIELDS:
            raise TypeError(f"'{name}' is an invalid keyword argument for this function")
    if not is_sqlstate(attributes.get("sqlstate", "00000")):
        raise ValueError("invalid SQLSTATE code")
    return message, attributes


def _raise(kind: type[Exception], *parts: object, **given: object) -> NoReturn:
    message, attributes = _report(parts, given)
    error = kind(message)
    vars(error).update(dict.fromkeys(("sqlstate", *_FIELDS)) | attributes)
    raise error
