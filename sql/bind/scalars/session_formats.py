"""Binds the casts and calls that depend on the session's formats (`dsdb.sql.functions.formats`), with the formats as constants.

    SET TIME ZONE 'Europe/Berlin'
    CAST(moment AS date)           ─▶  CAST(timezone(':Europe/Berlin', moment) AS date)
    extract(hour FROM moment)      ─▶  extract(hour FROM timezone(':Europe/Berlin', moment))

    SET DateStyle = German
    CAST(day AS text)              ─▶  IN_FORMATS(day, 'UTC|hex|German, DMY|postgres')

So neither DuckDB nor other nodes know sessions, and with the defaults nothing changes.  IN_FORMATS takes all types.  The common casts
of TIMESTAMPTZ have faster functions of their own.

Invariants:
- Indexes and generated columns are bound with the defaults, so that all sessions compute the same values.
"""

from collections.abc import Callable, Sequence
from typing import Any

from dsdb.sql.bind.literal_parameters import converted
from dsdb.sql.functions.formats import current_formats, formatted_cast, zone_cast, zone_step, zone_step_codes
from dsdb.sql.functions.times.to_char import shows_zone
from dsdb.sql.ir.scalars import Scalar, call_by_key, constant, constant_of, is_constant, is_literal, parameter
from dsdb.sql.types.sql_type import TEXT, TIMESTAMP, TIMESTAMPTZ, SqlType, array_of
from dsdb.sql.types.styles.formats import DEFAULT_FORMATS
from dsdb.sql.types.times.time_zone import TimeZone
from dsdb.storage.datum import Datum


def _name(zone: TimeZone) -> Scalar:
    return constant(f":{zone.name}", TEXT)


def _folded(node: Scalar, function: Callable[[Any], Datum], type_: SqlType) -> Scalar | None:
    """Convert a constant, or a literal without making the plan depend on its value.  Return None for other nodes."""
    if is_literal(node):
        return converted(node, function, type_)
    if is_constant(node):
        return constant(None if constant_of(node) is None else function(constant_of(node)), type_)
    return None


def to_local(node: Scalar, zone: TimeZone) -> Scalar:
    """Convert a TIMESTAMPTZ node to a TIMESTAMP in the zone."""
    if (folded := _folded(node, zone.to_local, TIMESTAMP)) is not None:
        return folded
    return call_by_key("timezone(text,timestamptz)", [_name(zone), node], TIMESTAMP, nullable=node.is_nullable)


def to_moment(node: Scalar, zone: TimeZone) -> Scalar:
    """Convert a TIMESTAMP node in the zone to a TIMESTAMPTZ."""
    if (folded := _folded(node, zone.to_utc, TIMESTAMPTZ)) is not None:
        return folded
    return call_by_key("timezone(text,timestamp)", [_name(zone), node], TIMESTAMPTZ, nullable=node.is_nullable)


def cast_in_formats(node: Scalar, target: SqlType, cast: Callable[[Scalar, SqlType], Scalar]) -> Scalar | None:
    """Cast a node in the current formats; None if the cast does not depend on them.  cast: the cast in the defaults."""
    formats, source = current_formats(), node.type
    if formats == DEFAULT_FORMATS:
        return None
    items = (source.element or source, target.element or target)
    wide = target if not items[1].is_text else array_of(TEXT) if target.is_array else TEXT
    function = formatted_cast(source, wide)
    has_own_call = formats.dates == DEFAULT_FORMATS.dates and any(item.is_text for item in items) and zone_step(source, target)
    if function is None or has_own_call:
        return None if formats.zone.is_utc else _cast_in_zone(node, target, formats.zone, cast)
    if (folded := _folded(node, function, wide)) is not None:
        return cast(folded, target)
    made = formatted_call("IN_FORMATS", node, wide)
    return made if wide == target else cast(made, target)


def formatted_call(name: str, node: Scalar, result: SqlType) -> Scalar:
    """Make a call of a function of `define_formatted`."""
    arguments = [node, constant("|".join(current_formats().shortened), TEXT)]
    return call_by_key(f"{name}(each,text)", arguments, result, nullable=node.is_nullable)


_SCALAR_CASTS = {("timestamptz", "text"): "TEXT_IN_ZONE", ("text", "timestamptz"): "MOMENT_IN_ZONE"}


def _cast_in_zone(node: Scalar, target: SqlType, zone: TimeZone, cast: Callable[[Scalar, SqlType], Scalar]) -> Scalar | None:
    """Cast a node to or from TIMESTAMPTZ or its array; None for a cast that does not depend on the zone.  cast: the cast without a zone."""
    way = zone_step(node.type, target)
    if way is None:
        return None
    before, after = way
    node = node if node.type.plain == before else cast(node, before)
    if (folded := _folded(node, zone_cast(before, after, zone), after)) is not None:
        return cast(folded, target)
    codes = zone_step_codes(before, after)
    name = f"ITEMS_IN_ZONE_AS_{codes[1].upper()}" if before.is_array else _SCALAR_CASTS.get(codes, "timezone")
    key = f"{name}(text,{codes[0]}{'[]' if before.is_array else ''})"
    return cast(call_by_key(key, [_name(zone), node], after, nullable=node.is_nullable), target)


MakeCall = Callable[[str, Sequence[Scalar]], Scalar]
"""Binds a call of a function."""


def zone_field(field: str, moment: Scalar, make: MakeCall) -> Scalar:
    """Return the call that computes one of ZONE_FIELDS for a TIMESTAMPTZ node."""
    return make("ZONE_FIELD", [constant(field, TEXT), _name(current_formats().zone), moment])


def zone_of_to_char() -> TimeZone | None:
    """Return the session's zone, unless it is UTC by that name.  to_char() can also print another name, such as GMT."""
    zone = current_formats().zone
    return None if zone.name == "UTC" else zone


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
        case "age(timestamptz,timestamptz)" | "to_char(timestamptz,text)" if not zone.is_utc:
            return make(name, [to_local(node, zone) if node.type.definition.is_utc else node for node in arguments])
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


# ---- Special inputs: now, today and the like ----


_NOW = -1
"""The number of the parameter that has the value of now() (`binder.STATEMENT_VALUES`)."""


def clock_reading(text: Scalar, target: SqlType) -> Scalar:
    """Make the call that parses a TEXT node as a type, in the current formats.

    The text may have a word such as `now`, which each execution evaluates again:

        '[now,)'::tstzrange      ─▶  READ_BY_CLOCK('[now,)', now())
        ('today'::text)::date    ─▶  READ_BY_CLOCK('today', now())
        $1::date, for a text     ─▶  READ_BY_CLOCK($1, now())

    `leaves` binds a literal that is a single date or time.
    `dsdb.sql.statements.plan_cache` converts parameters without a declared type.
    """
    arguments = [text, parameter(_NOW, TIMESTAMPTZ, nullable=False), constant("|".join(current_formats().shortened), TEXT)]
    return call_by_key("READ_BY_CLOCK(text,timestamptz,text)", arguments, target, nullable=text.is_nullable)
