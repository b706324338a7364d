"""The overloads of ranges and multiranges.  Each is written once, as a function of spans (`dsdb.sql.types.ranges.spans`).

DuckDB has fast paths for conditions on ranges of integers and times, which are many times faster than a call of Python:

    r && '[3,7)'   ─▶  coalesce(low(r) < high('[3,7)') AND low('[3,7)') < high(r), <the call of Python>)

A cut (`dsdb.sql.types.ranges.spans`) is a number here: twice its value, and one more if it is after that.  It is NULL for a year
before 1, which Python takes.
"""

import functools
import itertools
import operator
from collections.abc import Callable, Sequence
from typing import Any

from dsdb.sql.errors import InvalidDataError, NullNotAllowedError, SqlSyntaxError
from dsdb.sql.functions.folds import of_values
from dsdb.sql.functions.ranges.signatures import MULTIRANGE, RANGE, SUBTYPE
from dsdb.sql.functions.registry import Fold, FunctionKind, define
from dsdb.sql.functions.rows.duckdb_calls import duckdb_rule, strict_maker
from dsdb.sql.types.builtin.ranges import family_of, forms_of
from dsdb.sql.types.duckdb_operands import DuckdbRule, Operand, PrintedCall, once
from dsdb.sql.types.ranges import spans
from dsdb.sql.types.ranges.spans import Spans
from dsdb.sql.types.ranges.values import BRACKETS, EMPTY
from dsdb.sql.types.sql_type import SqlType, array_of
from dsdb.storage.datum import Kind

# ---- Fast paths in DuckDB ----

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


def with_fast_path(name: str, python: DuckdbRule) -> DuckdbRule:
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
            # Constants stay in their places, where DuckDB computes their cuts only once.
            left = iter(names)
            named = call.with_texts([next(left) if each.value is None else each for each in call.operands])
            return _fast_path(name, named.operands, subtype, python(named))

        return once(printed, *[each for each in call.operands if each.value is None])

    return rule if name in (*_CONDITIONS, *_SIDES, "isempty") else python


def _fast_path(name: str, arguments: Sequence[Operand], subtype: SqlType, called: str) -> str:
    if name in _SIDES:
        bound = f"TRY_CAST({_bound(arguments[0], _SIDES[name])} AS {_stored(subtype)})"
        value = f"CAST({bound} AS {subtype.definition.duckdb_type(subtype)})"
        return f"(CASE WHEN contains({arguments[0]}, 'BC') THEN {called} ELSE {value} END)"
    cuts = {f"{end}{at}": _cut(each, subtype, side) for at, each in enumerate(arguments) for side, end in enumerate(("low", "high"))}
    is_present = " AND ".join([f"{each} IS NOT NULL" for each in arguments])
    is_empty = [f"{text} = '{EMPTY}'" if text.type.subtype else "false" for text in arguments]
    for_empty = is_empty[1] if name == "@>" else is_empty[0] if name == "<@" else "false"
    found = f"CASE WHEN {' OR '.join(is_empty)} THEN {for_empty} ELSE coalesce({_CONDITIONS[name].format(**cuts)}, {called}) END"
    return f"(CASE WHEN {is_present} THEN {found} END)"


def _stored(subtype: SqlType) -> str:
    """Return DuckDB's type that reads a bound.  The text of a TIMESTAMPTZ is in UTC."""
    return "TIMESTAMP" if subtype.definition.is_utc else subtype.definition.duckdb_type(subtype)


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


# ---- Overloads ----

_WORDS = {RANGE: "range", MULTIRANGE: "multirange"}
"""How the names of PostgreSQL's functions call the operands."""


def _define(name: str, codes: Sequence[str], result: str, function: Callable[..., Any]) -> None:
    """Register an overload whose function gets spans, also for a value of the subtype, and returns spans for a range."""

    def make(types: Sequence[SqlType], returned: SqlType) -> Callable[..., Any]:
        point = forms_of(next(type_ for code, type_ in zip(codes, types) if code != SUBTYPE)).point
        first, *others = [point if code == SUBTYPE else forms_of(type_).spans for code, type_ in zip(codes, types)]
        second = others[0] if others else first
        compute = (lambda one, other: function(first(one), second(other))) if others else lambda one: function(first(one))
        if result not in _WORDS:
            return compute
        text = forms_of(returned).text
        return lambda *values: text(compute(*values))

    signature = f"{name}({', '.join(codes)}) -> {result}"
    define(signature, duckdb=with_fast_path(name, duckdb_rule(signature, strict_maker(make))), evaluate=make, typed=True)


def _swapped(test: Callable[[Spans, Spans], bool]) -> Callable[[Spans, Spans], bool]:
    return lambda one, other: test(other, one)


def _contiguous(word: str, combine: Callable[[Spans, Spans], Spans]) -> Callable[[Spans, Spans], Spans]:
    def evaluate(one: Spans, other: Spans) -> Spans:
        if len(found := combine(one, other)) > 1:
            raise InvalidDataError(f"result of range {word} would not be contiguous")
        return found

    return evaluate


def _union(one: Spans, other: Spans) -> Spans:
    return spans.merged(one + other)


def _define_operators() -> None:
    for symbol, verb, test in (
        ("@>", "contains", spans.contains),
        ("<@", "contained_by", _swapped(spans.contains)),
        ("&&", "overlaps", spans.overlaps),
        ("<<", "before", spans.is_before),
        (">>", "after", _swapped(spans.is_before)),
        ("&<", "overleft", spans.ends_no_later),
        ("&>", "overright", spans.begins_no_earlier),
        ("-|-", "adjacent", spans.is_adjacent),
    ):
        for left, right in itertools.product(_WORDS, repeat=2):
            for name in (symbol, f"range_{verb}" if left == right == RANGE else f"{_WORDS[left]}_{verb}_{_WORDS[right]}"):
                _define(name, (left, right), "bool", test)
    for code, word in _WORDS.items():
        for name in ("@>", f"{word}_contains_elem"):
            _define(name, (code, SUBTYPE), "bool", spans.contains)
        for name in ("<@", f"elem_contained_by_{word}"):
            _define(name, (SUBTYPE, code), "bool", _swapped(spans.contains))
        for symbol, verb, noun, combine in (
            ("+", "union", "union", _union),
            ("-", "minus", "difference", spans.difference),
            ("*", "intersect", "intersection", spans.intersection),
        ):
            for name in (symbol, f"{word}_{verb}"):
                _define(name, (code, code), code, _contiguous(noun, combine) if code == RANGE else combine)


def _define_functions() -> None:
    for code in _WORDS:
        _define("lower", [code], SUBTYPE, lambda value: value[0].lower if value else None)
        _define("upper", [code], SUBTYPE, lambda value: value[-1].upper if value else None)
        _define("isempty", [code], "bool", operator.not_)
        _define("lower_inc", [code], "bool", lambda value: bool(value) and value[0].has_lower)
        _define("upper_inc", [code], "bool", lambda value: bool(value) and value[-1].has_upper)
        _define("lower_inf", [code], "bool", lambda value: bool(value) and value[0].lower is None)
        _define("upper_inf", [code], "bool", lambda value: bool(value) and value[-1].upper is None)
    _define("range_merge", [RANGE, RANGE], RANGE, lambda one, other: spans.hull(one + other))
    _define("range_merge", [MULTIRANGE], RANGE, spans.hull)
    _define("multirange", [RANGE], MULTIRANGE, lambda value: value)


# Constructors, which the binder calls for the names of the types.  It also sets the types of their results.


def _range_maker(_: Sequence[SqlType], result: SqlType) -> Callable[..., str]:
    forms = forms_of(result)

    def make(lower: Any, upper: Any, brackets: str | None) -> str:
        if brackets is None:
            raise InvalidDataError("range constructor flags argument must not be null")
        if brackets not in BRACKETS:
            raise SqlSyntaxError("invalid range bound flags", hint='Valid values are "[]", "[)", "(]", and "()".')
        return forms.text(forms.bounded(lower, upper, brackets[0] == "[", brackets[1] == "]"))

    return make


def _multirange_maker(_: Sequence[SqlType], result: SqlType) -> Callable[[Any], str]:
    read, text = forms_of(family_of(result).single).spans, forms_of(result).text

    def make(ranges: Any) -> str:
        if None in ranges:
            raise NullNotAllowedError("multirange values cannot contain null members")
        return text(spans.merged([span for each in ranges for span in read(each)]))

    return make


def _ranges_maker(types: Sequence[SqlType], _: SqlType) -> Callable[[str], tuple[str, ...]]:
    read, text = forms_of(types[0]).spans, forms_of(family_of(types[0]).single).text
    return lambda value: tuple([text((span,)) for span in read(value)])


# Aggregates.


def _define_aggregate(name: str, code: str, result: str, combine: Callable[[list[Spans]], Spans]) -> None:
    def fold(types: Sequence[SqlType], returned: SqlType) -> Fold:
        read, text = forms_of(types[0].element or types[0]).spans, forms_of(returned).text
        return of_values(lambda values: text(combine(list(map(read, values)))))

    def of_list(types: Sequence[SqlType], returned: SqlType) -> Callable[[Any], Any]:
        folded = fold(types, returned)
        return lambda values: folded([(value,) for value in values or ()])

    rule = duckdb_rule(f"{name}({code})", of_list)

    def duckdb(call: PrintedCall) -> str:
        return rule(PrintedCall.of([call.printed("list_distinct(list({0}){c})")], [array_of(call.types[0])], call.result))

    define(f"{name}({code}) -> {result}", kind=FunctionKind.AGGREGATE, strict=False, duckdb=duckdb, fold=fold)


_define_operators()
_define_functions()
define("RANGE_OF(each, each, text) -> any", duckdb="{python}", evaluate=_range_maker, typed=True, strict=False)
define("MULTIRANGE_OF(each) -> any", duckdb="{python}", evaluate=_multirange_maker, typed=True)
define("RANGES_OF(each) -> any", duckdb="{python}", evaluate=_ranges_maker, typed=True)
for _code in _WORDS:
    _define_aggregate("range_agg", _code, MULTIRANGE, lambda values: spans.merged(itertools.chain(*values)))
    _define_aggregate("range_intersect_agg", _code, _code, functools.partial(functools.reduce, spans.intersection))
