"""The current formats (time zone, DateStyle and the like), and the casts and functions that depend on them.

A statement sets its session's formats while it is bound.  The binder passes them to a call as a constant, so evaluation needs no session.

Not here: the calls that the binder makes of casts (`dsdb.sql.bind.scalars.session_formats`).
"""

from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager
from contextvars import ContextVar
from functools import lru_cache, partial
from typing import Any

from dsdb.sql.functions.casts import cast_context, cast_function, chained
from dsdb.sql.functions.rows.casts import row_cast
from dsdb.sql.functions.rows.general import define_of_rows
from dsdb.sql.functions.times.time_zones import ZONE_CASTS, cast_items
from dsdb.sql.resources.context_values import ContextValues
from dsdb.sql.types.sql_type import CASTS, TEXT, TIMESTAMP, TIMESTAMPTZ, SqlType, TypeName, array_of
from dsdb.sql.types.styles.formats import DEFAULT_FORMATS, FORMAT_SETTINGS, Formats
from dsdb.sql.types.text_format import text_reader, text_writer
from dsdb.sql.types.times.clock import read_by_clock
from dsdb.sql.types.times.time_zone import TimeZone
from dsdb.storage.arrays import map_items
from dsdb.storage.datum import Datum

_formats: ContextVar[Formats] = ContextVar("session formats", default=DEFAULT_FORMATS)
current_formats = _formats.get
enter_formats, leave_formats = _formats.set, _formats.reset
"""Do as `in_formats`, for a caller that runs for each statement.  The second takes the result of the first."""
_CODES = {TEXT: "text", TIMESTAMP: "timestamp", TIMESTAMPTZ: "timestamptz"}
_READERS_MAX = 8


def formats_of(settings: Mapping[str, str]) -> Formats:
    """Return the formats of a session's settings."""
    found = Formats(*[settings[name] for name in FORMAT_SETTINGS])
    found = found._replace(float_digits=DEFAULT_FORMATS.float_digits) if int(found.float_digits) > 0 else found
    return DEFAULT_FORMATS if found == DEFAULT_FORMATS else found


def in_formats(formats: Formats) -> ContextValues:
    """Work with a session's formats."""
    return ContextValues((_formats, formats))


def in_iso_style() -> AbstractContextManager[None]:
    """Work with the default DateStyle, which JSON always has."""
    return in_formats(_formats.get()._replace(dates=DEFAULT_FORMATS.dates))


def session_zone() -> TimeZone | None:
    """Return the current time zone, None if it is UTC."""
    zone = _formats.get().zone
    return None if zone.is_utc else zone


def text_parser(type_: SqlType) -> Callable[[str], Datum]:
    """Return the function that parses text of a type in the current formats."""
    return text_reader(type_, _formats.get())


def text_printer(type_: SqlType) -> Callable[[Any], str]:
    """Return the function that writes values of a type as clients get them, in the current formats."""
    return text_writer(type_, _formats.get())


def is_formatted(type_: SqlType) -> bool:
    """Tell whether the current formats change how a type is read or written."""
    formats, definition = _formats.get(), type_.definition
    return formats != DEFAULT_FORMATS and bool(definition.writer_in(type_, formats) or definition.reader_in(type_, formats))


# ---- Casts ----


def assignment_function(source: SqlType, target: SqlType) -> Callable[[Any], Any] | None:
    """Return the function that casts a value for an assignment, in the current formats; None if the value does not change."""
    if (formatted := formatted_cast(source, target)) is not None:
        return formatted
    zone = session_zone()
    way = None if zone is None else zone_step(source, target)
    if zone is None or way is None:
        return cast_function(source, target, explicit=False)
    before, after = way
    to_zone = chained(cast_function(source, before, explicit=False), zone_cast(before, after, zone))
    return chained(to_zone, cast_function(after, target, explicit=False))


def formatted_cast(source: SqlType, target: SqlType) -> Callable[[Any], Any] | None:
    """Return the function of an assignment cast that depends on the current formats; None for others, and for `zone_step`."""
    formats = _formats.get()
    if formats == DEFAULT_FORMATS or source == target:
        return None
    if source.element is not None and target.element is not None:
        of_item = formatted_cast(source.element, target.element)
        return None if of_item is None else partial(map_items, of_item)
    if source.is_row and target.is_row:
        return row_cast(source, target, assignment_function, cast_context) if is_formatted(source) or is_formatted(target) else None
    if source.is_text:
        return target.definition.reader_in(target, formats)
    convert: Callable[[Any], Any] | None = source.definition.writer_in(source, formats) if target.is_text else None
    if (cast := CASTS.get((source.name, target.name))) is not None and cast.in_zone is not None and not formats.zone.is_utc:
        convert = partial(cast.in_zone, formats.zone)
    return None if convert is None else chained(convert, cast_function(TEXT if target.is_text else target.plain, target, explicit=False))


def zone_step(source: SqlType, target: SqlType) -> tuple[SqlType, SqlType] | None:
    """Return the types before and after the step of a cast that needs the time zone; None if it has no such step.

    date[] ─▶ timestamp[] ═▶ timestamptz[] ─▶ timestamptz(3)[]          timestamptz[] ═▶ text[] ─▶ text
    """
    items = (source.element or source, target.element or target)
    if sum(item.name is TypeName.TIMESTAMPTZ for item in items) != 1:
        return None
    before, after = [TIMESTAMPTZ if item.name is TypeName.TIMESTAMPTZ else TEXT if item.is_text else TIMESTAMP for item in items]
    return (array_of(before), array_of(after)) if source.is_array or target.is_array else (before, after)


def zone_step_codes(before: SqlType, after: SqlType) -> tuple[str, str]:
    """Return the codes of the item types of a `zone_step`."""
    return _CODES[before.element or before], _CODES[after.element or after]


def zone_cast(before: SqlType, after: SqlType, zone: TimeZone) -> Callable[[Any], Any]:
    """Return the function of a `zone_step`."""
    cast = ZONE_CASTS[zone_step_codes(before, after)]
    return partial(cast_items, cast, f":{zone.name}") if before.is_array else partial(cast, f":{zone.name}")


# ---- Functions that take the formats as an argument ----


def define_formatted(name: str, make: Callable[[SqlType, SqlType], Callable[[Any], Any]], *, since: int = 1) -> None:
    """Register a function that depends on the formats.  make: returns it for (argument type, result type) in the current ones."""

    def typed(types: Sequence[SqlType], result: SqlType) -> Callable[..., Any]:
        functions: dict[str, tuple[Formats, Callable[[Any], Any]]] = {}

        def evaluate(value: Any, settings: str) -> Any:
            if settings not in functions:
                with in_formats(formats := Formats(*settings.split("|"))):
                    functions[settings] = formats, make(types[0], result)
            formats, function = functions[settings]
            # A value of RECORD has its own fields, whose functions are made when it is first seen.
            token = enter_formats(formats)
            try:
                return function(value)
            finally:
                leave_formats(token)

        return evaluate

    define_of_rows(f"{name}(each, text) -> any since={since}", typed)


def _clock_reader(_: Sequence[SqlType], target: SqlType) -> Callable[[str, int, str], Any]:
    @lru_cache(_READERS_MAX)
    def reader(settings: str) -> tuple[Formats, Callable[[str], Any]]:
        formats = Formats(*settings.split("|"))
        return formats, text_reader(target, formats)

    def evaluate(text: str, now: int, settings: str) -> Any:
        formats, read = reader(settings)
        return read_by_clock(now, formats.zone, read, text)

    return evaluate


define_formatted("IN_FORMATS", lambda source, target: assignment_function(source, target) or (lambda value: value))
define_of_rows("READ_BY_CLOCK(text, timestamptz, text) -> any since=5", _clock_reader)
