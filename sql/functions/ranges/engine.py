"""Fast paths in the engine's SQL for conditions on ranges of integers and times.  They are many times faster than a call of Python.

    r && '[3,7)'   ─▶  coalesce(low(r) < high('[3,7)') AND low('[3,7)') < high(r), <the call of Python>)

A cut (`dsdb.sql.types.ranges.spans`) is a number here: twice its value, and one more if it is after that.  It is NULL for a year
before 1, which Python takes.
"""

from collections.abc import Sequence

from dsdb.sql.types.engine_operands import EngineRule, Operand, PrintedCall, once
from dsdb.sql.types.ranges.values import EMPTY
from dsdb.sql.types.sql_type import SqlType
from dsdb.storage.datum import Kind

_INFINITE = 2**80
_NUMBERS = {Kind.INT: "{}", Kind.DATE: "({} - DATE '1970-01-01')", Kind.TIMESTAMP: "epoch_us({})"}
_CONDITIONS = {
    "@>": "{low0} <= {low1} AND {high1} <= {high0}",
    "<@": "{low1} <= {low0} AND {high0} <= {high1}",
    "&&": "{low0} < {high1} AND {low1} < {high0}",
    "<<": "{high0} <= {low1}",
    ">>": "{high1} <= {low0}",
    "&<": "{high0} <= {high1}",
    "&>": "{low0} >= {low1}",
    "-|-": "{high0} = {low1} OR {high1} = {low0}",
}
_SIDES = {"lower": 0, "upper": 1}


def with_fast_path(name: str, python: EngineRule) -> EngineRule:
    """Return the rule of an overload.  python: prints the call of its Python function."""

    def rule(call: PrintedCall) -> str:
        types = call.types
        subtype = types[0].subtype or types[-1].subtype
        assert subtype is not None, name
        if subtype.kind not in _NUMBERS or any(type_.ranges or type_.definition.is_multirange for type_ in types):
            return python(call)
        if name == "isempty":
            return f"({call.operands[0]} = '{EMPTY}')"

        def printed(*names: str) -> str:
            # Constants stay in their places, where the engine computes their cuts only once.
            left = iter(names)
            named = call.with_texts([next(left) if each.value is None else each for each in call.operands])
            return _fast_path(name, named.operands, subtype, python(named))

        return once(printed, *[each for each in call.operands if each.value is None])

    return rule if name in (*_CONDITIONS, *_SIDES, "isempty") else python


def _fast_path(name: str, arguments: Sequence[Operand], subtype: SqlType, called: str) -> str:
    if name in _SIDES:
        bound = f"TRY_CAST({_bound(arguments[0], _SIDES[name])} AS {_stored(subtype)})"
        value = f"CAST({bound} AS {subtype.definition.engine_type(subtype)})"
        return f"(CASE WHEN contains({arguments[0]}, 'BC') THEN {called} ELSE {value} END)"
    cuts = {f"{end}{at}": _cut(each, subtype, side) for at, each in enumerate(arguments) for side, end in enumerate(("low", "high"))}
    is_present = " AND ".join([f"{each} IS NOT NULL" for each in arguments])
    is_empty = [f"{text} = '{EMPTY}'" if text.type.subtype else "false" for text in arguments]
    for_empty = is_empty[1] if name == "@>" else is_empty[0] if name == "<@" else "false"
    found = f"CASE WHEN {' OR '.join(is_empty)} THEN {for_empty} ELSE coalesce({_CONDITIONS[name].format(**cuts)}, {called}) END"
    return f"(CASE WHEN {is_present} THEN {found} END)"


def _stored(subtype: SqlType) -> str:
    """Return the engine's type that reads a bound.  The text of a TIMESTAMPTZ is in UTC."""
    return "TIMESTAMP" if subtype.definition.is_utc else subtype.definition.engine_type(subtype)


def _bound(text: str, side: int) -> str:
    return f"trim(split_part({text}, ',', {side + 1}), '[]()\"')"


def _number(value: str, subtype: SqlType) -> str:
    return f"2 * CAST({_NUMBERS[subtype.kind].format(value)} AS HUGEINT)"


def _cut(text: Operand, subtype: SqlType, side: int) -> str:
    """Print the lower or upper cut of a range, or the one before or after a value of the subtype."""
    if text.type.subtype is None:
        value = f"CAST({text} AS {_stored(subtype)})"
        number = f"{_number(value, subtype)} + {side}"
        return f"({number})" if subtype.kind is Kind.INT else f"(CASE WHEN isfinite({value}) THEN {number} END)"
    is_after, is_open = (f"suffix({text}, ']')", f"suffix({text}, ',)')") if side else (f"prefix({text}, '(')", f"prefix({text}, '(,')")
    number = _number(f"TRY_CAST({_bound(text, side)} AS {_stored(subtype)})", subtype)
    if subtype.kind is not Kind.INT:
        infinite = f"CASE {_bound(text, side)} WHEN 'infinity' THEN {_INFINITE} WHEN '-infinity' THEN {-_INFINITE} ELSE {number} END"
        number = f"CASE WHEN contains({text}, 'BC') THEN NULL WHEN contains({text}, 'inf') THEN {infinite} ELSE {number} END"
    return f"(CASE WHEN {is_open} THEN {(2 if side else -2) * _INFINITE} ELSE {number} + CAST({is_after} AS INTEGER) END)"
