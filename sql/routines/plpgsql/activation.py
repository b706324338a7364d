"""The state of one call of a body: its variables, and the statement that it is at.

Invariants:
- A variable's value has the type in `types`.  Only the type of a `record` variable changes.
- Large values count as memory of the statement.
"""

import sys
from collections.abc import Awaitable, Callable
from typing import Any

from dsdb.sql.bind.context.session import SessionSettings
from dsdb.sql.errors import SqlError
from dsdb.sql.functions.formats import in_formats, text_printer
from dsdb.sql.resources.memory_budget import Holding
from dsdb.sql.routines.frame import Frame
from dsdb.sql.session.state.result import Notice
from dsdb.sql.types.sql_type import TEXT, SqlType
from dsdb.storage.arrays import ShapedArray

FOUND_SLOT = 0
UNCOUNTED_BYTES = 4096
"""A smaller value is not counted."""
SAMPLED_ITEMS = 32
"""Items whose size is determined, of a long array."""
BYTES_PER_WORK = 1_600
"""Making so much of a value is one unit of work, as `Pace` counts it."""
SIZED = frozenset({str, bytes, tuple})
"""The classes of values that can be large."""
_NESTED = (tuple, ShapedArray)

Typed = tuple[SqlType, Any]
"""A value with its type."""


class Jump:
    """Ends statements early, up to the loop or block that it belongs to."""


RETURN = Jump()


class SetRows(list[Any]):
    """The rows that a call returns, with their memory."""

    def __init__(self) -> None:
        self._holding = Holding()
        self._size = 0

    def take(self, rows: list[Any]) -> None:
        """Add rows.  Raises OutOfMemoryError."""
        self._size += size_of(tuple(rows))
        self._holding.cover_or_fail(self._size, "the rows that the function returns need")
        self.extend(rows)


class Activation:
    """One call."""

    error: SqlError | None = None
    """The error whose handler runs."""
    described: SqlError | None = None
    """The last error to which this call has added its place."""
    caller: "Activation | None" = None
    sql: str | None = None
    """The line for the context of the SQL statement that runs."""
    row_count = 0
    """Rows of the last SQL statement."""
    result: Any = None
    _sizes: dict[object, int] | None = None
    """Bytes of the large values, by their slots or fields."""
    _holding: Holding

    def __init__(self, frame: Frame, name: str, types: list[SqlType], values: list[Any]) -> None:
        self.frame = frame
        self.pace = frame.execution.attempt
        self.name = name
        """The routine, as contexts show it."""
        self.types = types
        self.values = values
        self.place = ""
        """Where it is, as in ` line 3 at RAISE`."""

    def context(self) -> str:
        """Return its line in the context of an error."""
        return f"PL/pgSQL function {self.name}{self.place}"

    def stack(self) -> list[str]:
        """Return the lines of an error's context for this call and for those around it."""
        lines: list[str] = []
        call: Activation | None = self
        while call is not None:
            lines += filter(None, (call.sql, call.context()))
            call = call.caller
        return lines

    def describe(self, error: SqlError) -> None:
        """Add the present place to an error, unless it has one of this call."""
        if error is not self.described:
            self.described, error.position = error, None
            error.add_context(self.context())

    def count_memory(self, key: object, value: Any) -> None:
        """Count the memory of the new value of a variable or of a field, and the work of making it.  Raises OutOfMemoryError."""
        size = size_of(value)
        if self._sizes is None:
            if size < UNCOUNTED_BYTES:
                return
            self._sizes, self._holding = {}, Holding()
        self._sizes[key] = size
        self.pace.work += size // BYTES_PER_WORK
        self._holding.cover_or_fail(sum(self._sizes.values()), "the variables of the function need")

    def setting(self, name: str) -> str:
        """Return the present value of a `plpgsql.*` setting."""
        return self.frame.execution.session.settings[f"plpgsql.{name}"]

    def report(self, check: str, error: SqlError) -> None:
        """Raise an error or send it as a warning, if the settings ask for an additional check."""
        if (warning := extra_check(self.frame.execution.session.settings, check, error)) is not None:
            self.frame.notice(warning)

    async def text_of(self, type_: SqlType, value: Any) -> str:
        """Return a value that is not NULL as clients see it."""
        if type_.is_text:
            return str(value)
        if type_ != type_.shown or (type(value) in _NESTED and not self.frame.has_short_items(value)):
            return str(await self.frame.convert(value, type_, TEXT))
        with in_formats(self.frame.execution.session.settings.formats):
            return text_printer(type_)(value)


CompiledStatement = Callable[[Activation], Awaitable[object]]
"""Runs a statement that does not jump."""


def has_extra_check(settings: SessionSettings, check: str) -> bool:
    """Tell whether the settings ask for an additional check."""
    named = settings["plpgsql.extra_errors"] + settings["plpgsql.extra_warnings"]
    return check in named or "all" in named


def extra_check(settings: SessionSettings, check: str, error: SqlError) -> Notice | None:
    """Raise an error if plpgsql.extra_errors names its check.  Return it as a warning if plpgsql.extra_warnings does."""
    for setting in ("extra_errors", "extra_warnings"):
        if {check, "all"} & set(settings[f"plpgsql.{setting}"].replace(",", " ").split()):
            if check != "shadowed_variables":
                error.detail = f"{check} check of {setting} is active." if check != "too_many_rows" else error.detail
            if setting == "extra_errors":
                raise error
            return Notice(error.message, error.sqlstate, "WARNING", detail=error.detail, hint=error.hint)
    return None


def size_of(value: Any) -> int:
    """Estimate the memory of a value."""
    if type(value) not in _NESTED or not value:
        return sys.getsizeof(value)
    sample = value[:: len(value) // SAMPLED_ITEMS + 1]
    size = sum([size_of(item) if type(item) in _NESTED else sys.getsizeof(item) for item in sample])
    return sys.getsizeof(value) + size * len(value) // len(sample)
