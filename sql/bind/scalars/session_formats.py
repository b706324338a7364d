"""The session's time zone and its format of BYTEA, to which the binder converts whatever depends on them.

    SET TIME ZONE 'Europe/Berlin'
    CAST(moment AS date)           ─▶  CAST(timezone(':Europe/Berlin', moment) AS date)
    extract(hour FROM moment)      ─▶  extract(hour FROM timezone(':Europe/Berlin', moment))

    SET bytea_output = escape
    CAST(data AS text)             ─▶  ESCAPED(data)

So neither the engine nor other nodes know sessions, and with the defaults nothing changes.

Invariants:
- Indexes and generated columns are bound with the defaults, so that all sessions compute the same values.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from functools import partial
from typing import Any, TypeAlias

from sqlglot import exp

from dsdb.sql.bind.bound import call, constant, constant_of, is_constant, nullable_of, type_of
from dsdb.sql.functions.casts import cast_context, cast_function
from dsdb.sql.functions.rows.casts import row_cast
from dsdb.sql.functions.rows.general import define_of_rows
from dsdb.sql.functions.strings import escaped
from dsdb.sql.functions.time_zones import ZONE_CASTS, cast_items, moment_in_zone
from dsdb.sql.functions.to_char import shows_zone
from dsdb.sql.types.array_format import items_of_text, text_of_items
from dsdb.sql.types.record_format import row_reader, row_writer
from dsdb.sql.types.sql_type import TEXT, TIMESTAMP, TIMESTAMPTZ, SqlType, TypeName, array_of
from dsdb.sql.types.text_format import text_reader, text_writer
from dsdb.sql.types.time_format import round_seconds
from dsdb.sql.types.time_zone import UTC, TimeZone, time_zone
from dsdb.storage.arrays import map_items
from dsdb.storage.datum import Datum

DEFAULT_FORMATS = ("UTC", "hex")
Formats: TypeAlias = tuple[str, str]
"""Values of the settings timezone and bytea_output."""
_formats: ContextVar[Formats] = ContextVar("session formats", default=DEFAULT_FORMATS)
enter_formats, leave_formats = _formats.set, _formats.reset
"""Do as `in_formats`, for a caller that runs for each statement.  The second takes the result of the first."""


def formats_of(settings: Mapping[str, str]) -> Formats:
    """Return the formats of a session's settings."""
    return settings["timezone"], settings["bytea_output"]


@contextmanager
def in_formats(formats: Formats) -> Iterator[None]:
    """Bind with a session's formats."""
    token = enter_formats(formats)
    try:
        yield
    finally:
        leave_formats(token)


def _zone() -> TimeZone:
    name = _formats.get()[0]
    return UTC if name == "UTC" else time_zone(f":{name}")


def _is_escaped() -> bool:
    return _formats.get()[1] == "escape"


def escape(node: exp.Expr) -> exp.Expr:
    """Convert a BYTEA node to text with escapes, if that is the session's format."""
    if not _is_escaped():
        return node
    if is_constant(node):
        data = constant_of(node)
        return constant(escaped(data) if isinstance(data, bytes) else None, TEXT)
    return call(exp.Anonymous(this="ESCAPED", expressions=[node]), "ESCAPED(bytea)", TEXT, nullable=nullable_of(node))


def session_zone() -> TimeZone | None:
    """Return the time zone to bind in, None if it is UTC."""
    zone = _zone()
    return None if zone.is_utc else zone


def _name(zone: TimeZone) -> exp.Expr:
    return constant(f":{zone.name}", TEXT)


def to_local(node: exp.Expr, zone: TimeZone) -> exp.Expr:
    """Convert a TIMESTAMPTZ node to a TIMESTAMP in the zone."""
    if is_constant(node):
        value = constant_of(node)
        return constant(zone.to_local(value) if isinstance(value, int) else None, TIMESTAMP)
    key, arguments = "timezone(text,timestamptz)", [_name(zone), node]
    return call(exp.Anonymous(this="timezone", expressions=arguments), key, TIMESTAMP, nullable=nullable_of(node))


def to_moment(node: exp.Expr, zone: TimeZone) -> exp.Expr:
    """Convert a TIMESTAMP node in the zone to a TIMESTAMPTZ."""
    if is_constant(node):
        value = constant_of(node)
        return constant(zone.to_utc(value) if isinstance(value, int) else None, TIMESTAMPTZ)
    key, arguments = "timezone(text,timestamp)", [_name(zone), node]
    return call(exp.Anonymous(this="timezone", expressions=arguments), key, TIMESTAMPTZ, nullable=nullable_of(node))


def parse_moment(text: str, zone: TimeZone) -> int:
    """Parse a TIMESTAMPTZ, in the zone if the text names none."""
    return moment_in_zone(f":{zone.name}", text)


def text_parser(type_: SqlType) -> Callable[[str], Datum]:
    """Return the function that parses text of a type, in the present zone if it is TIMESTAMPTZ."""
    if type_.is_row:
        return row_reader(type_, text_parser)
    if type_.element is not None and type_.element.name in (TypeName.TIMESTAMPTZ, TypeName.RECORD):
        parse = text_parser(type_.element)
        return lambda text: map_items(parse, items_of_text(text))
    zone = session_zone() if type_.name is TypeName.TIMESTAMPTZ else None
    if zone is None:
        return text_reader(type_)
    if type_.has_second_digits:
        return lambda text: round_seconds(parse_moment(text, zone), type_)
    return lambda text: parse_moment(text, zone)


def text_printer(type_: SqlType) -> Callable[[Any], str]:
    """Return the function that writes values of a type as clients get them, in the present formats."""
    if type_.is_row:
        return row_writer(type_, text_printer)
    if type_.element is not None and type_.element.name in _FORMATTED:
        write = text_printer(type_.element)
        return lambda items: text_of_items(map_items(write, items))
    return (assignment_function(type_, TEXT) if type_.name in _FORMATTED else None) or text_writer(type_)


_FORMATTED = (TypeName.TIMESTAMPTZ, TypeName.BYTEA, TypeName.RECORD)
"""Types whose texts can depend on the formats."""


def _has_formatted_rows(source: SqlType, target: SqlType) -> bool:
    """Tell whether a cast is from or to rows, and depends on formats other than the defaults."""
    has_rows = (source.element or source).is_row or (target.element or target).is_row
    return has_rows and source != target and _formats.get() != DEFAULT_FORMATS and (_is_formatted(source) or _is_formatted(target))


def _is_formatted(type_: SqlType) -> bool:
    item = type_.element or type_
    return item.name in _FORMATTED if item.fields is None else any(map(_is_formatted, item.fields.types))


def _row_assignment(source: SqlType, target: SqlType) -> Callable[[Any], Any]:
    if source.element is not None and target.element is not None:
        cast = _row_assignment(source.element, target.element)
        return partial(map_items, cast)
    if source.is_text:
        return text_parser(target)
    if not target.is_text:
        return row_cast(source, target, assignment_function, cast_context) or (lambda row: row)
    write, fit = text_printer(source), cast_function(TEXT, target, explicit=False) or str
    return lambda value: fit(write(value))


def rows_in_formats(node: exp.Expr, target: SqlType) -> exp.Expr | None:
    """Cast a node from or to rows in the present formats; None if the cast does not depend on them."""
    return formatted_call("ROW_IN_FORMATS", node, target) if _has_formatted_rows(type_of(node), target) else None


def formatted_call(name: str, node: exp.Expr, result: SqlType) -> exp.Expr:
    """Make a call of a function of `define_formatted`."""
    arguments = [node, *(constant(setting, TEXT) for setting in _formats.get())]
    return call(exp.Anonymous(this=name, expressions=arguments), f"{name}(each,text,text)", result, nullable=nullable_of(node))


def define_formatted(name: str, make: Callable[[SqlType, SqlType], Callable[[Any], Any]]) -> None:
    """Register a function of rows that depends on the formats.  make: returns it for (argument type, result type) in the present ones."""

    def typed(types: Sequence[SqlType], result: SqlType) -> Callable[..., Any]:
        functions: dict[Formats, Callable[[Any], Any]] = {}

        def evaluate(value: Any, zone: str, output: str) -> Any:
            # A value of RECORD has its own fields, whose functions are made when it is first seen.
            token = enter_formats((zone, output))
            try:
                return (functions.get((zone, output)) or functions.setdefault((zone, output), make(types[0], result)))(value)
            finally:
                leave_formats(token)

        return evaluate

    define_of_rows(f"{name}(each, text, text) -> any", typed)


define_formatted("ROW_IN_FORMATS", _row_assignment)


def _escaped_to(fit: Callable[[str], Any], data: bytes) -> Any:
    return fit(escaped(data))


def assignment_function(source: SqlType, target: SqlType) -> Callable[[Any], Any] | None:
    """Return the function that casts a value for an assignment, in the present zone; None if the value does not change."""
    if _has_formatted_rows(source, target):
        return _row_assignment(source, target)
    zone = session_zone()
    if _is_escaped() and source.name is TypeName.BYTEA and target.is_text:
        fit = cast_function(TEXT, target, explicit=False)
        return escaped if fit is None else partial(_escaped_to, fit)
    way = None if zone is None else _way_through_zone(source, target)
    if zone is None or way is None:
        return cast_function(source, target, explicit=False)
    before, after = way
    steps = [cast_function(source, before, explicit=False), _zone_cast(before, after, zone), cast_function(after, target, explicit=False)]

    def convert(value: Any) -> Any:
        for step in steps:
            value = value if step is None else step(value)
        return value

    return convert


def _way_through_zone(source: SqlType, target: SqlType) -> tuple[SqlType, SqlType] | None:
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


def cast_in_zone(node: exp.Expr, target: SqlType, zone: TimeZone, cast: Callable[[exp.Expr, SqlType], exp.Expr]) -> exp.Expr | None:
    """Cast a node to or from TIMESTAMPTZ or its array; None for a cast that does not depend on the zone.  cast: the cast without a zone."""
    way = _way_through_zone(type_of(node), target)
    if way is None:
        return None
    before, after = way
    node = node if type_of(node).plain == before else cast(node, before)
    if is_constant(node):
        value = constant_of(node)
        return cast(constant(None if value is None else _zone_cast(before, after, zone)(value), after), target)
    codes = _codes(before, after)
    name = f"ITEMS_IN_ZONE_AS_{codes[1].upper()}" if before.is_array else _SCALAR_CASTS.get(codes, "timezone")
    key = f"{name}(text,{codes[0]}{'[]' if before.is_array else ''})"
    return cast(call(exp.Anonymous(this=name, expressions=[_name(zone), node]), key, after, nullable=nullable_of(node)), target)


MakeCall = Callable[[str, Sequence[exp.Expr]], exp.Expr]
"""Binds a call of a function."""
ZONE_FIELDS = frozenset({"timezone", "timezone_hour", "timezone_minute"})
"""Fields of EXTRACT that describe the session's time zone."""


def zone_field(field: str, moment: exp.Expr, make: MakeCall) -> exp.Expr:
    """Return the call that computes one of ZONE_FIELDS for a TIMESTAMPTZ node."""
    return make("ZONE_FIELD", [constant(field, TEXT), _name(_zone()), moment])


def call_in_zone(key: str, arguments: Sequence[exp.Expr], zone: TimeZone, make: MakeCall) -> exp.Expr | None:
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
            return make(name, [to_local(node, zone) if type_of(node).name is TypeName.TIMESTAMPTZ else node for node in arguments])
        case "to_timestamp(text,text)":
            return make("TIMESTAMP_IN_ZONE", [*arguments, _name(zone)])
        case _ if name == "array_to_string" and type_of(arguments[0]).plain == array_of(TIMESTAMPTZ):
            texts = cast_in_zone(arguments[0], array_of(TEXT), zone, lambda node, _: node)
            return None if texts is None else make(name, [texts, *arguments[1:]])
        case "date_trunc(text,timestamptz)":
            return make(name, [*arguments, _name(zone)])
        case "+(timestamptz,interval)":
            return make("ADD_IN_ZONE", [_name(zone), *arguments])
        case "+(interval,timestamptz)":
            return make("ADD_IN_ZONE", [_name(zone), *arguments[::-1]])
        case "-(timestamptz,interval)":
            return make("ADD_IN_ZONE", [_name(zone), arguments[0], make("neg", [arguments[1]])])
    return None
