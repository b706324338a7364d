"""Translated expressions, their types in DuckDB, and the casts between those.

A type is DuckDB's name for it, in upper case.  Types that DuckDB lacks have dsdb's name, in lower case, and few operations.
`DECIMAL(*,2)` has an unknown precision.  `UNKNOWN` is a string or a parameter that takes its type from its context.
`STRUCT({"a": "INTEGER"})` and `MAP({"key": …, "value": …})` have the types of their parts as JSON.
`jsonb(STRUCT(…))` is a client's nested column.  It is JSONB, and is `opened` where that has no meaning, as for a field.
"""

import enum
import json
import re
from collections.abc import Iterable, Mapping, Sequence
from functools import reduce
from operator import or_
from typing import NamedTuple

from dsdb.sql.errors import StatementTooComplexError
from dsdb.sql.functions.duckdb_builtins import PREFIX
from dsdb.sql.parse.duckdb_parser import refusal, shown_name
from dsdb.sql.text.names import quoted_text
from dsdb.sql.types.sql_type import Shape, SqlType

SQL_CHARS_MAX = 1 << 20
"""Templates repeat their operands, so nested ones grow exponentially."""

INTEGERS = ("TINYINT", "SMALLINT", "INTEGER", "BIGINT", "HUGEINT")
EXACT = (*INTEGERS, "DECIMAL")
NUMBERS = (*EXACT, "FLOAT", "DOUBLE")
MOMENTS = ("DATE", "TIMESTAMP", "TIMESTAMPTZ")
UNTYPED = ("NULL", "UNKNOWN")

_OWN_NAMES = {
    **{name: name.lower() for name in ("BOOLEAN", "SMALLINT", "INTEGER", "BIGINT", "DATE", "INTERVAL", "UUID", "JSON")},
    "FLOAT": "real",
    "DOUBLE": "double precision",
    "VARCHAR": "text",
    "BLOB": "bytea",
    "DECIMAL": "numeric",
    "UNKNOWN": "unknown",
    "TIME": "time without time zone",
    "TIMESTAMP": "timestamp without time zone",
    "TIMESTAMPTZ": "timestamp with time zone",
}
_DUCKDB_NAMES = {own: name for name, own in _OWN_NAMES.items()}
_STAND_INS = {"TINYINT": "smallint", "HUGEINT": "numeric(38,0)", "NULL": "integer", "UNKNOWN": "text"}
_SORTED_KEYS = {"is_sorted": "BOOLEAN"}

_DAY, _TIME = r"[0-9]{4}-[0-9]{1,2}-[0-9]{1,2}", r"([01]?[0-9]|2[0-3]):[0-5][0-9](:[0-5][0-9](\.[0-9]{1,6})?)?"
_DECIMAL = r"[+-]?([0-9]+\.?[0-9]*|\.[0-9]+)"
_FORMATS = {
    **dict.fromkeys(EXACT, rf" *{_DECIMAL} *"),
    **dict.fromkeys(("FLOAT", "DOUBLE"), rf" *({_DECIMAL}(e[+-]?[0-9]+)?|nan|-?inf|-?infinity) *"),
    **dict.fromkeys(("DATE", "TIMESTAMP"), rf"{_DAY}([ T]{_TIME})?"),
    "TIMESTAMPTZ": rf"{_DAY}([ T]{_TIME}(Z|[+-][0-9][0-9](:[0-9][0-9])?)?)?",
    "TIME": _TIME,
    "INTERVAL": r"(-?[0-9]+ ?(year|month|week|day|hour|minute|min|second|sec|millisecond|microsecond)s? ?)+|[0-9]+(:[0-5][0-9]){2}",
    "BOOLEAN": "t|f|true|false|0|1|yes|no|y|n",
    "UUID": "[0-9a-f-]{36}",
}
"""The texts that both databases read alike."""
_DOUBTFUL = {
    **dict.fromkeys(NUMBERS, r"\s*[+-]?(0[xb].*|[0-9_.]+(e[0-9_.+-]*)?|inf|infinity|nan.*)\s*"),
    **dict.fromkeys(MOMENTS, r"\s*-?([0-9]+[-/\\ ][0-9]+[-/\\ ][0-9].*|inf|infinity|epoch)\s*"),
    "BOOLEAN": "t",
}
"""The texts that DuckDB may be able to read.  TRY_CAST gives NULL for all others."""
_DOUBLE_TEXT = (
    "CASE WHEN abs({0}) >= 1e15 AND abs({0}) < 1e16 THEN regexp_replace({0}::text::numeric::text, '^(-?[0-9]+)$', '\\1.0') "
    "ELSE replace(lower(regexp_replace({0}::text, '^(-?[0-9]+)$', '\\1.0')), 'infinity', 'inf') END"
)
_ITEM_TEXT = (
    r"""CASE WHEN {0} ~* '^$|^\s|\s$|^null$|[][{{}}(),:=\\''"]' """
    r"""THEN '''' || replace(replace({0}, '\', '\\'), '''', '\''') || '''' ELSE {0} END"""
)
ROUNDED = "CASE WHEN abs({0}) < 4.6e15 AND abs({0} - trunc({0})) = 0.5 THEN trunc({0}) + sign({0}) ELSE round({0}) END"
"""Rounds a DOUBLE, halves away from zero."""


class Has(enum.Flag):
    """The kinds of nodes within an expression."""

    NOTHING = 0
    COLUMN = enum.auto()
    AGGREGATE = enum.auto()
    WINDOW = enum.auto()
    VOLATILE = enum.auto()


class Value(NamedTuple):
    """An expression in dsdb's SQL, which needs no further parentheses.  literal: the text of a constant string or number."""

    sql: str
    type: str
    has: Has = Has.NOTHING
    literal: str | None = None
    is_argument: bool = False
    """Whether it is a parameter of PREPARE."""

    @property
    def kind(self) -> str:
        """Its type without parameters."""
        return kind_of(self.type)


NULL = Value("NULL", "NULL")


def string(text: str) -> Value:
    """Return a string literal."""
    return Value(quoted_text(text), "UNKNOWN", literal=text)


def constant(value: Value, what: str) -> str:
    """Return the text of a literal.  Raises FeatureNotSupportedError."""
    if value.literal is None:
        raise refusal(f"{what} that is not a literal")
    return value.literal


def object_type(kind: str, fields: Mapping[str, str]) -> str:
    """Return the type of a STRUCT or a MAP.  Raises StatementTooComplexError."""
    if len(text := json.dumps(fields)) > SQL_CHARS_MAX:
        raise StatementTooComplexError("a struct is nested too deeply")
    return f"{kind}({text})"


def fields_of(type_: str) -> dict[str, str]:
    """Return the parts of an `object_type`."""
    return dict(json.loads(type_.partition("(")[2][:-1]))


def is_nested(type_: str) -> bool:
    """Tell whether dsdb holds the values of a type, or the items of its lists, as JSON."""
    return type_.startswith(("STRUCT(", "MAP(")) or type_.endswith("[][]")


def kind_of(type_: str) -> str:
    """Return a type without parameters."""
    return "LIST" if type_.endswith("[]") else type_.partition("(")[0]


def scale_of(type_: str) -> int | None:
    """Return the digits after the point of an exact type; None for a numeric column without a scale."""
    return None if type_ == "DECIMAL" else int(type_.partition(",")[2][:-1] or 0)


def duckdb_type(type_: SqlType) -> str:
    """Return the type that a column or a parameter has in the dialect."""
    type_ = type_.base
    if type_.element is not None:
        return duckdb_type(type_.element) + "[]"
    if type_.is_text:
        return "VARCHAR"
    if type_.labels is not None:
        return f"enum({type_})"
    name = _DUCKDB_NAMES.get(str(type_.plain), str(type_))
    return f"DECIMAL({type_.precision},{type_.scale or 0})" if name == "DECIMAL" and type_.precision else name


def shaped_type(shape: Shape | None) -> str:
    """Return the type of a client's column of JSONB."""
    return "jsonb" if shape is None or (type_ := _type_of_shape(shape)).startswith("jsonb") or shape.kind == "scalar" else f"jsonb({type_})"


def _type_of_shape(shape: Shape) -> str:
    parts = {name: _type_of_shape(part) for name, part in shape.parts.items()}
    match shape.kind, list(parts):
        case "scalar", _:
            return "VARCHAR" if shape.type.is_unknown else duckdb_type(shape.type)
        case "list", ["item"] if parts["item"] != "jsonb":
            return list_of(parts["item"])
        case "struct", [_, *_]:
            return object_type("STRUCT", parts)
        case "map", ["key", "value"]:
            return object_type("MAP", {**parts, **_SORTED_KEYS})
    return "jsonb"


def opened(value: Value) -> Value:
    """Return a client's nested column as the struct, map or list that it was.  Other values stay."""
    if value.kind != "jsonb" or value.type == "jsonb":
        return value
    type_ = value.type[len("jsonb(") : -1]
    return unpacked(_plain(value, "JSON"), type_) if kind_of(type_) == "LIST" else _plain(value, type_)


def has_sorted_keys(map_type: str) -> bool:
    """Tell whether a map has been JSONB, which loses the order of its keys."""
    return _SORTED_KEYS.keys() <= fields_of(map_type).keys()


def own_type(type_: str) -> str:
    """Return the name of a type in dsdb's SQL."""
    if is_nested(type_):
        return "json[]" if kind_of(type_) == "LIST" else "json"
    if type_.endswith("[]"):
        return own_type(type_[:-2]) + "[]"
    if kind_of(type_) == "jsonb":
        return "jsonb"
    return type_[5:-1] if kind_of(type_) == "enum" else _STAND_INS.get(type_) or _OWN_NAMES.get(type_) or type_.replace("(*", "(38")


def shown_type(type_: str) -> str:
    """Return a type as DESCRIBE shows it.  Raises FeatureNotSupportedError."""
    match kind_of(type_):
        case "LIST":
            return shown_type(type_[:-2]) + "[]"
        case "jsonb" if type_ != "jsonb":
            return shown_type(type_[len("jsonb(") : -1])
        case "STRUCT":
            return f"STRUCT({', '.join([f'{shown_name(name)} {shown_type(part)}' for name, part in fields_of(type_).items()])})"
        case "MAP":
            return f"MAP({shown_type(fields_of(type_)['key'])}, {shown_type(fields_of(type_)['value'])})"
    if "*" in type_ or type_ == "NULL":
        raise refusal("naming the type of NULL or of a computed DECIMAL without a cast")
    return type_.replace("TIMESTAMPTZ", "TIMESTAMP WITH TIME ZONE") if type_.isupper() else own_type(type_)


def combined(sql: str, type_: str, operands: Iterable[Value]) -> Value:
    """Return an expression that has some operands.  Raises StatementTooComplexError."""
    if len(sql) > SQL_CHARS_MAX:
        raise StatementTooComplexError("an expression is too complex for the duckdb dialect", hint="Compute its parts in a sub-query.")
    return Value(f"({sql})", type_, reduce(or_, [each.has for each in operands], Has.NOTHING))


def filled(template: str, type_: str, *operands: Value, **clauses: str) -> Value:
    """Put operands into a template.  Raises FeatureNotSupportedError if it would evaluate a volatile one twice."""
    if any(Has.VOLATILE in each.has and template.count(f"{{{at}}}") > 1 for at, each in enumerate(operands)):
        raise refusal("a volatile function as this operand")
    return combined(template.format(*[each.sql for each in operands], **clauses), type_, operands)


def listed(values: Iterable[Value]) -> str:
    """Return expressions with commas between them."""
    return ", ".join([each.sql for each in values])


def is_plain(type_: str) -> bool:
    """Tell whether DuckDB's own functions can take a type, because dsdb gives it to DuckDB as what it is."""
    return type_ != "DECIMAL" and kind_of(type_) in (*NUMBERS, *MOMENTS, *UNTYPED, "VARCHAR", "BOOLEAN", "TIME", "INTERVAL", "UUID", "JSON")


def exactly_typed(value: Value) -> Value:
    """Cast a number whose type in dsdb may be another than its type in the dialect."""
    if value.kind == "HUGEINT":
        return _plain(value, "BIGINT")
    return _plain(value, value.type) if value.kind in NUMBERS else value


def native_name(name: str) -> str:
    """Return dsdb's name for one of DuckDB's own functions."""
    return f'"{PREFIX}{name.upper()}"'


def native(name: str, type_: str, *values: Value) -> Value:
    """Call one of DuckDB's own scalar functions."""
    return _plain(combined(f"{native_name(name)}({listed(map(exactly_typed, values))})", type_, values), type_)


def packed(value: Value) -> Value:
    """Convert a value to the JSON that holds it within a nested one."""
    if value.type == "DOUBLE[]":
        value = mapped(value, packed(item_of(value)))
    # A whole float needs its point.
    return _plain(_to_text(value), "JSON") if value.type == "DOUBLE" else filled("to_json({0})", "JSON", value)


def unpacked(value: Value, type_: str) -> Value:
    """Undo `packed`."""
    if type_ == "jsonb":
        return filled("nullif({0}::jsonb, 'null')", type_, value)
    if kind_of(type_.removesuffix("[]")) in ("JSON", "jsonb"):
        raise refusal("JSON within a struct, a map or a list of lists")
    if kind_of(type_) == "LIST":
        return native("json_texts", type_, unpacked(value, "VARCHAR"), string("$[*]"))
    return _plain(filled("{0} #>> '{{}}'", "VARCHAR", value), type_)


def as_item(value: Value) -> Value:
    """Convert a value to what an array holds for it."""
    return packed(value) if value.kind == "LIST" else value


def from_item(item: Value) -> Value:
    """Undo `as_item`.  item: has the type of the result."""
    return unpacked(item, item.type) if item.kind == "LIST" else item


def item_of(items: Value, alias: str = "items") -> Value:
    """Return the column `item` of an unnested list.  Raises FeatureNotSupportedError."""
    if items.kind != "LIST":
        raise refusal(f"{items.type} in the place of a list")
    return from_item(Value(f"{alias}.item", items.type[:-2]))


def is_implicit(source: str, target: str) -> bool:
    """Tell whether DuckDB converts an argument without a cast."""
    given, wanted = kind_of(source), kind_of(target)
    if given == wanted == "LIST":
        return is_implicit(source[:-2], target[:-2])
    is_wider = any(given in order and wanted in order[order.index(given) :] for order in (NUMBERS, MOMENTS))
    return is_wider or source in (target, *UNTYPED) or (given, wanted) in (("enum", "VARCHAR"), ("jsonb", "jsonb"))


def common_type(types: Iterable[str]) -> str:
    """Return the type that can hold the values of several.  Raises FeatureNotSupportedError."""
    found = reduce(_wider, types, "NULL")
    return "VARCHAR" if found == "UNKNOWN" else found


def _wider(one: str, other: str) -> str:
    kinds = {kind_of(one), kind_of(other)}
    if other in (one, "NULL"):
        return one
    if kinds == {"jsonb"}:
        return "jsonb"
    if kinds == {"LIST"}:
        return _wider(one[:-2], other[:-2]) + "[]"
    if kinds == {"STRUCT"} and list(ones := fields_of(one)) == list(others := fields_of(other)):
        return object_type("STRUCT", {name: _wider(ones[name], others[name]) for name in ones})
    if "DECIMAL" in kinds and kinds.issubset(EXACT):
        first, second = scale_of(one), scale_of(other)
        return "DECIMAL" if first is None or second is None else f"DECIMAL(*,{max(first, second)})"
    if not is_implicit(one, other) and not is_implicit(other, one):
        raise refusal(f"mixing {one} and {other} without a cast")
    return other if is_implicit(one, other) else one


def unified(values: Sequence[Value]) -> list[Value]:
    """Cast values to their common type."""
    type_ = common_type([each.type for each in values])
    return [cast(each, type_) for each in values]


def sortable(value: Value) -> Value:
    """Return a value, unless it is nested: its JSON has another order.  Raises FeatureNotSupportedError."""
    if is_nested(value.type):
        raise refusal("comparing or sorting structs, maps or lists of lists")
    return value


def comparable(values: Sequence[Value]) -> Sequence[Value]:
    """Do the same for a comparison.  Exact numbers need no cast, which would hide a column from its indexes."""
    values = list(map(sortable, map(opened, values) if any(each.kind == "LIST" for each in values) else values))
    if any(each.type in INTEGERS for each in values):
        values = [cast(each, "INTEGER") if each.type == "BOOLEAN" else each for each in values]
    return values if all(each.kind in EXACT for each in values) else unified(values)


def settled(value: Value) -> Value:
    """Give a type to a value that has no context."""
    return unified([value])[0]


def cast(value: Value, target: str) -> Value:
    """Convert a value as DuckDB does.  Raises FeatureNotSupportedError."""
    given, wanted = value.kind, kind_of(target)
    if given == "NULL":
        return Value(f"CAST(NULL AS {own_type(target)})", target, value.has) if value.sql == "NULL" else _through_text(value, target)
    if value.type == target:
        return value
    if wanted == "LIST" and opened(value) != value:
        return cast(opened(value), target)
    if (is_nested(value.type) or is_nested(target)) and value.type != "NULL[]":
        return _nested_cast(value, target)
    if given == "UNKNOWN":
        return _from_unknown(value, target)
    if wanted == "VARCHAR":
        return _to_text(value)
    if given == "VARCHAR":
        return _from_text(value, target)
    if (emulated := _emulated_cast(value, target)) is not None:
        return emulated
    if value.type == "NULL[]" and wanted == "LIST":
        return _through_text(value, target)
    if _converts_alike(value, target):
        return _plain(value, target)
    if given == wanted == "LIST":
        return mapped(value, cast(item_of(value), target[:-2]))
    raise refusal(f"a cast from {value.type} to {target}")


def _from_unknown(value: Value, target: str) -> Value:
    """Give a type to a string or a parameter."""
    wanted = kind_of(target)
    if value.is_argument and wanted in EXACT:
        # EXECUTE would round its argument, whereas DuckDB would compute in the argument's type.
        template = "CASE WHEN {0}::numeric = {0}::numeric::{type} THEN '' ELSE 'declare a type in PREPARE for ' END || {0}::numeric"
        return _plain(_plain(filled(template, "VARCHAR", value, type=own_type(target)), "DECIMAL"), target)
    if wanted == "VARCHAR" or value.literal is None:
        return _plain(value, target)._replace(literal=value.literal)
    return _from_text(value, target)


def _emulated_cast(value: Value, target: str) -> Value | None:
    """Spell out a cast of JSON, a number or a Boolean that dsdb lacks, or that gives other values there.  None for other casts."""
    given, wanted = value.kind, kind_of(target)
    if given == "JSON" and wanted in ("BOOLEAN", "DOUBLE"):
        return _from_text(unpacked(value, "VARCHAR"), target)
    if given == "JSON" and wanted in INTEGERS:
        return unpacked(value, target)
    if given == "DOUBLE" and wanted == "DECIMAL" and (scale := scale_of(target)) is not None:
        units = filled(ROUNDED, given, filled(f"{{0}} * 1e{scale}::float8", given, value))
        return _plain(filled(f"{{0}}::bigint * 1e-{scale}", wanted, units), target)
    if given in ("FLOAT", "DOUBLE") and wanted == "HUGEINT":
        return _plain(_plain(value, "BIGINT"), target)
    if given == "BOOLEAN" and wanted in NUMBERS:
        return _plain(_plain(value, "INTEGER"), target)
    if given in NUMBERS and wanted == "BOOLEAN":
        return filled("{0} <> 0", target, value)
    return None


def _converts_alike(value: Value, target: str) -> bool:
    """Tell whether dsdb's own CAST does what DuckDB's does."""
    given, wanted = value.kind, kind_of(target)
    is_number = given in NUMBERS and wanted in NUMBERS and (given, wanted) != ("FLOAT", "DECIMAL")
    is_time = (given in MOMENTS and wanted in MOMENTS) or (given, wanted) == ("TIMESTAMP", "TIME")
    return is_number or is_time or is_implicit(value.type, target)


def _nested_cast(value: Value, target: str) -> Value:
    if value.kind == kind_of(target) == "LIST":
        return mapped(value, cast(item_of(value), target[:-2]))
    if not value.kind == kind_of(target) == "STRUCT" or fields_of(value.type).keys() != fields_of(target).keys():
        raise refusal(f"a cast from {value.kind} to {kind_of(target)}")
    pairs = [part for name, type_ in fields_of(target).items() for part in (string(name), packed(cast(field_of(value, name), type_)))]
    return filled("CASE WHEN {0} IS NOT NULL THEN json_build_object({pairs}) END", target, value, pairs=listed(pairs))


def field_of(struct: Value, name: str) -> Value:
    """Return a field by its exact name."""
    return unpacked(filled("{0} -> {1}", "JSON", struct, string(name)), fields_of(struct.type)[name])


def mapped(items: Value, result: Value, alias: str = "items", condition: Value | None = None) -> Value:
    """Return the list of an expression over the column `item` of each item that meets a condition."""
    rows = "SELECT {1} FROM unnest({0}) WITH ORDINALITY {alias}(item, place) WHERE {2} ORDER BY {alias}.place"
    template = f"CASE WHEN {{0}} IS NOT NULL THEN ARRAY({rows}) END"
    return filled(template, list_of(result.type), items, as_item(result), condition or Value("TRUE", "BOOLEAN"), alias=alias)


def list_of(item: str) -> str:
    """Return the type of a list."""
    return item + "[]"


def _plain(value: Value, target: str) -> Value:
    return Value(f"(CAST({value.sql} AS {own_type(target)}))", target, value.has)


def _through_text(value: Value, target: str) -> Value:
    return value if value.type == target else _plain(_plain(value, "VARCHAR"), target)


def _to_text(value: Value) -> Value:
    if value.kind == "DOUBLE":
        return filled(_DOUBLE_TEXT, "VARCHAR", value)
    if value.kind == "DATE":
        return filled("replace(to_json({0}) #>> '{{}}', 'BC', '(BC)')", "VARCHAR", value)
    if value.kind in MOMENTS:
        # JSON has the ISO format under every DateStyle.
        text = filled("replace(regexp_replace(to_json({0}) #>> '{{}}', '(T.*) BC', ' (BC)\\1'), 'T', ' ')", "VARCHAR", value)
        return filled("regexp_replace({0}, '([+-]..):00$', '\\1')", "VARCHAR", text)
    if value.kind == "LIST":
        item = filled(_ITEM_TEXT, "VARCHAR", cast(item_of(value), "VARCHAR"))
        return filled("'[' || array_to_string({0}, ', ', 'NULL') || ']'", "VARCHAR", mapped(value, item))
    if re.fullmatch(r"DECIMAL\((\d+),\1\)", value.type):
        # A type without digits before the point shows none.
        return filled("replace({0}::text, '0.', '.')", "VARCHAR", _plain(value, value.type))
    if value.kind in (*EXACT, "BOOLEAN", "TIME", "UUID", "JSON") or not value.kind.isupper():
        return _plain(_plain(value, value.type) if value.kind == "DECIMAL" else value, "VARCHAR")
    if value.kind in ("FLOAT", "INTERVAL"):
        return native("text", "VARCHAR", value)
    raise refusal(f"a cast from {value.type} to VARCHAR")


def _from_text(value: Value, target: str) -> Value:
    kind = kind_of(target)
    if kind == "JSON" or not kind.isupper():
        return _plain(value, target)
    if kind == "LIST":
        return cast(native("list_of_text", "VARCHAR[]", value), target)
    if kind == "BLOB" or (kind == "INTERVAL" and value.literal and not re.fullmatch(_FORMATS[kind], value.literal, re.IGNORECASE)):
        return native(kind, target, value)
    if kind not in _FORMATS:
        raise refusal(f"a cast from VARCHAR to {target}")
    if value.literal is None:
        # The cast fails for the marked text, and its error shows the mark.
        template = "CASE WHEN {0} ~* '^({format})$' THEN {0} ELSE 'unsupported format: ' || {0} END"
        value = filled(template, "VARCHAR", value, format=_FORMATS[kind])
    elif not re.fullmatch(_FORMATS[kind], value.literal, re.IGNORECASE):
        raise refusal(f"reading {quoted_text(value.literal)} as {target}")
    return _plain(_plain(value, "DECIMAL") if kind in INTEGERS else value, target)._replace(
        literal=value.literal if kind == "INTERVAL" else None
    )


def try_cast(value: Value, target: str) -> Value:
    """Translate TRY_CAST.  A number out of range, and a text that only DuckDB might read, are errors instead of NULL."""
    value, kind = settled(value), kind_of(target)
    if value.type == "VARCHAR" and kind in _DOUBTFUL:
        check = "pg_input_is_valid({0}, 'timestamp')" if kind in MOMENTS else "TRUE"
        template = (
            f"CASE WHEN {{0}} ~* '^({{format}})$' THEN CASE WHEN {check} THEN {{0}} END WHEN {{0}} ~* '^({{doubtful}})$' THEN {{0}} END"
        )
        value = filled(template, "VARCHAR", value, format=_FORMATS[kind], doubtful=_DOUBTFUL[kind])
    return cast(value, target)
