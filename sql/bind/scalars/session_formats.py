"""The session's formats (`dsdb.sql.types.styles.formats`), to which the binder converts whatever depends on them.

    SET TIME ZONE 'Europe/Berlin'
    CAST(moment AS date)           ─▶  CAST(timezone(':Europe/Berlin', moment) AS date)
    extract(hour FROM moment)      ─▶  extract(hour FROM timezone(':Europe/Berlin', moment))

    SET DateStyle = German
    CAST(day AS text)              ─▶  IN_FORMATS(day, 'UTC|hex|German, DMY|postgres')

So neither the engine nor other nodes know sessions, and with the defaults nothing changes.  IN_FORMATS takes all types.  The common casts
of TIMESTAMPTZ have faster functions of their own.

Invariants:
- Indexes and generated columns are bound with the defaults, so that all sessions compute the same values.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager
from contextvars import ContextVar
from functools import partial
from typing import Any

from dsdb.sql.functions.casts import cast_context, cast_function, chained
from dsdb.sql.functions.rows.casts import row_cast
from dsdb.sql.functions.rows.general import define_of_rows
from dsdb.sql.functions.times.time_zones import ZONE_CASTS, cast_items
from dsdb.sql.functions.times.to_char import shows_zone
from dsdb.sql.ir.scalars import Scalar, call_by_key, constant, constant_of, is_constant
from dsdb.sql.types.sql_type import CASTS, TEXT, TIMESTAMP, TIMESTAMPTZ, SqlType, TypeName, array_of
from dsdb.sql.types.styles.formats import DEFAULT_FORMATS, FORMAT_SETTINGS, Formats
from dsdb.sql.types.text_format import text_reader, text_writer
from dsdb.sql.types.times.time_zone import TimeZone
from dsdb.storage.arrays import map_items
from dsdb.storage.datum import Datum

_formats: ContextVar[Formats] = ContextVar("session formats", default=DEFAULT_FORMATS)
current_formats = _formats.get
enter_formats, leave_formats = _formats.set, _formats.reset
"""Do as `in_formats`, for a caller that runs for each statement.  The second takes the result of the first."""


def formats_of(settings: Mapping[str, str]) -> Formats:
    """Return the formats of a session's settings."""
    found = Formats(*[settings[name] for name in FORMAT_SETTINGS])
    return found._replace(float_digits=DEFAULT_FORMATS.float_digits) if int(found.float_digits) > 0 else found


@contextmanager
def in_formats(formats: Formats) -> Iterator[None]:
    """Bind with a session's formats."""
    token = enter_formats(formats)
    try:
        yield
    finally:
        leave_formats(token)


def in_iso_style() -> AbstractContextManager[None]:
    """Bind with the default DateStyle, which JSON always has."""
    return in_formats(_formats.get()._replace(dates=DEFAULT_FORMATS.dates))


def session_zone() -> TimeZone | None:
    """Return the time zone to bind in, None if it is UTC."""
    zone = _formats.get().zone
    return None if zone.is_utc else zone


def _name(zone: TimeZone) -> Scalar:
    return constant(f":{zone.name}", TEXT)


def to_local(node: Scalar, zone: TimeZone) -> Scalar:
    """Convert a TIMESTAMPTZ node to a TIMESTAMP in the zone."""
    if is_constant(node):
        value = constant_of(node)
        return constant(zone.to_local(value) if isinstance(value, int) else None, TIMESTAMP)
    return call_by_key("timezone(text,timestamptz)", [_name(zone), node], TIMESTAMP, nullable=node.is_nullable)


def to_moment(node: Scalar, zone: TimeZone) -> Scalar:
    """Convert a TIMESTAMP node in the zone to a TIMESTAMPTZ."""
    if is_constant(node):
        value = constant_of(node)
        return constant(zone.to_utc(value) if isinstance(value, int) else None, TIMESTAMPTZ)
    return call_by_key("timezone(text,timestamp)", [_name(zone), node], TIMESTAMPTZ, nullable=node.is_nullable)


def text_parser(type_: SqlType) -> Callable[[str], Datum]:
    """Return the function that parses text of a type in the present formats."""
    return text_reader(type_, _formats.get())


def text_printer(type_: SqlType) -> Callable[[Any], str]:
    """Return the function that writes values of a type as clients get them, in the present formats."""
    return text_writer(type_, _formats.get())


def is_formatted(type_: SqlType) -> bool:
    """Tell whether the present formats change how a type is read or written."""
    formats, definition = _formats.get(), type_.definition
    return formats != DEFAULT_FORMATS and bool(definition.writer_in(type_, formats) or definition.reader_in(type_, formats))


def _formatted_cast(source: SqlType, target: SqlType) -> Callable[[Any], Any] | None:
    """Return the function of an assignment cast that depends on the present formats; None for others, and for `_zone_step`."""
    formats = _formats.get()
    if formats == DEFAULT_FORMATS or source == target:
        return None
    if source.element is not None and target.element is not None:
        of_item = _formatted_cast(source.element, target.element)
        return None if of_item is None else partial(map_items, of_item)
    if source.is_row and target.is_row:
        return row_cast(source, target, assignment_function, cast_context) if is_formatted(source) or is_formatted(target) else None
    if source.is_text:
        return target.definition.reader_in(target, formats)
    convert: Callable[[Any], Any] | None = source.definition.writer_in(source, formats) if target.is_text else None
    if (cast := CASTS.get((source.name, target.name))) is not None and cast.in_zone is not None and not formats.zone.is_utc:
        convert = partial(cast.in_zone, formats.zone)
    return None if convert is None else chained(convert, cast_function(TEXT if target.is_text else target.plain, target, explicit=False))


def cast_in_formats(node: Scalar, target: SqlType, cast: Callable[[Scalar, SqlType], Scalar]) -> Scalar | None:
    """Cast a node in the present formats; None if the cast does not depend on them.  cast: the cast in the defaults."""
    formats, source = _formats.get(), node.type
    if formats == DEFAULT_FORMATS:
        return None
    items = (source.element or source, target.element or target)
    wide = target if not items[1].is_text else array_of(TEXT) if target.is_array else TEXT
    function = _formatted_cast(source, wide)
    has_own_call = formats.dates == DEFAULT_FORMATS.dates and any(item.is_text for item in items) and _zone_step(source, target)
    if function is None or has_own_call:
        return None if formats.zone.is_utc else _cast_in_zone(node, target, formats.zone, cast)
    if is_constant(node):
        return cast(constant(None if constant_of(node) is None else function(constant_of(node)), wide), target)
    made = formatted_call("IN_FORMATS", node, wide)
    return made if wide == target else cast(made, target)


def formatted_call(name: str, node: Scalar, result: SqlType) -> Scalar:
    """Make a call of a function of `define_formatted`."""
    arguments = [node, constant("|".join(_formats.get()).removesuffix(f"|{DEFAULT_FORMATS.float_digits}"), TEXT)]
    return call_by_key(f"{name}(each,text)", arguments, result, nullable=node.is_nullable)


def define_formatted(name: str, make: Callable[[SqlType, SqlType], Callable[[Any], Any]]) -> None:
    """Register a function that depends on the formats.  make: returns it for (argument type, result type) in the present ones."""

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

    define_of_rows(f"{name}(each, text) -> any", typed)


def assignment_function(source: SqlType, target: SqlType) -> Callable[[Any], Any] | None:
    """Return the function that casts a value for an assignment, in the present formats; None if the value does not change."""
    if (formatted := _formatted_cast(source, target)) is not None:
        return formatted
    zone = session_zone()
    way = None if zone is None else _zone_step(source, target)
    if zone is None or way is None:
        return cast_function(source, target, explicit=False)
    before, after = way
    to_zone = chained(cast_function(source, before, explicit=False), _zone_cast(before, after, zone))
    return chained(to_zone, cast_function(after, target, explicit=False))


define_formatted("IN_FORMATS", lambda source, target: assignment_function(source, target) or (lambda value: value))


def _zone_step(source: SqlType, target: SqlType) -> tuple[SqlType, SqlType] | None:
    """Return the types before and after the step of a cast that needs the time zone; None if it has no such step.

    date[] ─▶ timestamp[] ═▶ timestamptz[] ─▶ timestamptz(3)[]          timestamptz[] ═▶ text[] ─▶ text
    """
    items = (source.element or source, target.element or target)
    if sum(item.name is TypeName.TIMESTAMPTZ for item in items) != 1:
        return None
    before, after = [TIMESTAMPTZ if item.name is TypeName.TIMESTAMPTZ else TEXT if item.is_text else TIMESTAMP for item in items]
    return (array_of(before), array_of(after)) if source.is_array or target.is_array else (before, after)


_CODES = {TEXT: "text", TIMESTAMP: "timestamp", TIMESTAMPTZ: "timestamptz"}
_SCALAR_CASTS = {("timestamptz", "text"): "TEXT_IN_ZONE", ("text", "timestamptz"): "MOMENT_IN_ZONE"}


def _codes(before: SqlType, after: SqlType) -> tuple[str, str]:
    return _CODES[before.element or before], _CODES[after.element or after]


def _zone_cast(before: SqlType, after: SqlType, zone: TimeZone) -> Callable[[Any], Any]:
    cast = ZONE_CASTS[_codes(before, after)]
    return partial(cast_items, cast, f":{zone.name}") if before.is_array else partial(cast, f":{zone.name}")


def _cast_in_zone(node: Scalar, target: SqlType, zone: TimeZone, cast: Callable[[Scalar, SqlType], Scalar]) -> Scalar | None:
    """Cast a node to or from TIMESTAMPTZ or its array; None for a cast that does not depend on the zone.  cast: the cast without a zone."""
    way = _zone_step(node.type, target)
    if way is None:
        return None
    before, after = way
    node = node if node.type.plain == before else cast(node, before)
    if is_constant(node):
        value = constant_of(node)
        return cast(constant(None if value is None else _zone_cast(before, after, zone)(value), after), target)
    codes = _codes(before, after)
    name = f"ITEMS_IN_ZONE_AS_{codes[1].upper()}" if before.is_array else _SCALAR_CASTS.get(codes, "timezone")
    key = f"{name}(text,{codes[0]}{'[]' if before.is_array else ''})"
    return cast(call_by_key(key, [_name(zone), node], after, nullable=node.is_nullable), target)


MakeCall = Callable[[str, Sequence[Scalar]], Scalar]
"""Binds a call of a function."""


def zone_field(field: str, moment: Scalar, make: MakeCall) -> Scalar:
    """Return the call that computes one of ZONE_FIELDS for a TIMESTAMPTZ node."""
    return make("ZONE_FIELD", [constant(field, TEXT), _name(_formats.get().zone), moment])


def call_in_zone(key: str, arguments: Sequence[Scalar], zone: TimeZone, make: MakeCall) -> Scalar | None:
    """Return the call of an overload in the zone; None if it does not depend on it."""
    name = key.split("(")[0]
    match key:
        case "extract(text,timestamptz)" | "date_part(text,timestamptz)" if constant_of(arguments[0]) != "epoch":
            return make(name, [arguments[0], to_local(arguments[1], zone)])
        case "to_char(timestamptz,text)" if not is_constant(arguments[1]) or shows_zone(str(constant_of(arguments[1]))):
            return make("CHAR_IN_ZONE", [_name(zone), *arguments])
        case "make_timestamptz(int4,int4,int4,int4,int4,float8)":
            return make(name, [*arguments, _name(zone)])
        case "age(timestamptz,timestamptz)" | "to_char(timestamptz,text)":
            return make(name, [to_local(node, zone) if node.type.name is TypeName.TIMESTAMPTZ else node for node in arguments])
        case "to_timestamp(text,text)":
            return make("TIMESTAMP_IN_ZONE", [*arguments, _name(zone)])
        case "date_trunc(text,timestamptz)" | "date_add(timestamptz,interval)" | "date_subtract(timestamptz,interval)":
            return make(name, [*arguments, _name(zone)])
        case "+(timestamptz,interval)":
            return make("ADD_IN_ZONE", [_name(zone), *arguments])
        case "+(interval,timestamptz)":
            return make("ADD_IN_ZONE", [_name(zone), *arguments[::-1]])
        case "-(timestamptz,interval)":
            return make("ADD_IN_ZONE", [_name(zone), arguments[0], make("neg", [arguments[1]])])
    return None
