"""The overloads of ranges and multiranges.  Each is written once, as a function of spans (`dsdb.sql.types.ranges.spans`)."""

import functools
import itertools
import operator
from collections.abc import Callable, Sequence
from typing import Any

from dsdb.sql.errors import InvalidDataError, NullNotAllowedError, SqlSyntaxError
from dsdb.sql.functions.folds import of_values
from dsdb.sql.functions.ranges.engine import with_fast_path
from dsdb.sql.functions.ranges.signatures import MULTIRANGE, RANGE, SUBTYPE
from dsdb.sql.functions.registry import Fold, FunctionKind, define
from dsdb.sql.functions.rows.engine import engine_rule, strict_maker
from dsdb.sql.types.builtin.ranges import family_of, forms_of
from dsdb.sql.types.engine_operands import PrintedCall
from dsdb.sql.types.ranges import spans
from dsdb.sql.types.ranges.spans import Spans
from dsdb.sql.types.ranges.values import BRACKETS
from dsdb.sql.types.sql_type import SqlType, array_of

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
    define(signature, engine=with_fast_path(name, engine_rule(signature, strict_maker(make))), evaluate=make, typed=True)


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

    rule = engine_rule(f"{name}({code})", of_list)

    def engine(call: PrintedCall) -> str:
        return rule(PrintedCall.of([call.printed("list_distinct(list({0}){c})")], [array_of(call.types[0])], call.result))

    define(f"{name}({code}) -> {result}", kind=FunctionKind.AGGREGATE, strict=False, engine=engine, fold=fold)


_define_operators()
_define_functions()
define("RANGE_OF(each, each, text) -> any", engine="{python}", evaluate=_range_maker, typed=True, strict=False)
define("MULTIRANGE_OF(each) -> any", engine="{python}", evaluate=_multirange_maker, typed=True)
define("RANGES_OF(each) -> any", engine="{python}", evaluate=_ranges_maker, typed=True)
for _code in _WORDS:
    _define_aggregate("range_agg", _code, MULTIRANGE, lambda values: spans.merged(itertools.chain(*values)))
    _define_aggregate("range_intersect_agg", _code, _code, functools.partial(functools.reduce, spans.intersection))
