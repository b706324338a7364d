"""Evaluates the path language of JSONB, such as `$.items[*] ? (@.price > 10).name`.

A path is compiled to nested functions (`path_parser`), of three kinds:

    Items       (run) → values              $  @.a  a + b
    Step        (run, value) → values       .a  [0 to 2]  ? (…)  .size()
    Predicate   (run) → True, False, None   ==  &&  exists(…)  starts with  like_regex

Invariants:
- A lax path, the default, unwraps arrays where it needs objects, wraps values where it needs arrays, and skips what is missing.
  A strict path raises an error for each of these.
- Values are found one by one, so those before an error count, and a search for any value stops at the first.
- One of VALUE_ERRORS inside a predicate makes it unknown (None).  Other errors, such as a missing variable, always end the statement.

Not here: the methods of scalars, dates and times (`path_methods`).
"""

import operator
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from decimal import Decimal
from functools import partial
from typing import Any, NamedTuple, TypeAlias

from dsdb.sql.errors import (
    DatetimeOverflowError,
    DivisionByZeroError,
    InvalidDatetimeError,
    JsonPathError,
    MissingArrayError,
    MissingMemberError,
    MissingNumberError,
    MissingObjectError,
    NonNumericItemError,
    NumericOutOfRangeError,
    PathDatetimeError,
    SubscriptError,
    UndefinedObjectError,
    ZoneOffsetError,
)
from dsdb.sql.functions.decimals import check_digits, quotient, remainder
from dsdb.sql.functions.json.path_methods import (
    SCALAR_METHODS,
    TIME_METHODS,
    Moment,
    by_template,
    converted,
    is_number,
    recognised,
    sort_keys,
    type_of_item,
)
from dsdb.sql.functions.texts.regex import regexp_like
from dsdb.sql.types.builtin.numeric import EXACT
from dsdb.sql.types.json_text import key_order
from dsdb.sql.types.times.time_zone import TimeZone

VALUE_ERRORS = (
    *(JsonPathError, MissingArrayError, MissingMemberError, MissingNumberError, MissingObjectError, NonNumericItemError),
    *(SubscriptError, DivisionByZeroError, NumericOutOfRangeError),
    *(PathDatetimeError, InvalidDatetimeError, DatetimeOverflowError, ZoneOffsetError),
)
"""The errors that depend on the document.  Predicates and silent calls suppress them."""


class Run(NamedTuple):
    """One evaluation.

    skips_missing: a member or element that is not there is no error, as in a lax path and after `.**`.  current: the value of `@`.
    last: the last index of the array whose subscripts are evaluated.  zone: None if the call may not depend on the session's.
    objects: those that have an id for .keyvalue(), by their identity.
    """

    root: Any
    variables: Mapping[str, Any]
    is_lax: bool
    skips_missing: bool
    current: Any = None
    last: int = 0
    zone: TimeZone | None = None
    objects: dict[int, tuple[int, Any]] | None = None


Items: TypeAlias = Callable[[Run], Iterable[Any]]
Step: TypeAlias = Callable[[Run, Any], Iterable[Any]]
Predicate: TypeAlias = Callable[[Run], bool | None]


def _unwrapped(run: Run, items: Iterable[Any]) -> list[Any]:
    """Replace arrays by their elements, in a lax path."""
    return [part for item in items for part in (item if run.is_lax and isinstance(item, list) else (item,))]


def variable(name: str) -> Items:
    """Return the value of `$name`."""

    def items(run: Run) -> list[Any]:
        if name not in run.variables:
            raise UndefinedObjectError(f'could not find jsonpath variable "{name}"')
        return [run.variables[name]]

    return items


def followed(source: Items, step: Step, *, skips_missing: bool) -> Items:
    """Return the results of a step for each value.  skips_missing: also in a strict path."""

    def items(run: Run) -> Iterator[Any]:
        inner = run._replace(skips_missing=True) if skips_missing else run
        for item in source(run):
            yield from step(inner, item)

    return items


def member(key: str | None) -> Step:
    """Return the member of a name, or all members for None."""

    def step(run: Run, value: Any) -> Iterator[Any]:
        for item in _unwrapped(run, [value]):
            if isinstance(item, dict) and (key is None or key in item):
                yield from item.values() if key is None else (item[key],)
            elif run.skips_missing:
                continue
            elif key is None:
                raise MissingObjectError("jsonpath wildcard member accessor can only be applied to an object")
            elif isinstance(item, dict):
                raise MissingMemberError(f'JSON object does not contain key "{key}"')
            else:
                raise MissingMemberError("jsonpath member accessor can only be applied to an object")

    return step


def elements(ranges: list[tuple[Items, Items | None]] | None) -> Step:
    """Return the elements in ranges of subscripts, or all elements for None."""

    def step(run: Run, item: Any) -> Iterator[Any]:
        if not isinstance(item, list) and not run.is_lax:
            if run.skips_missing:
                return
            raise MissingArrayError("jsonpath array accessor can only be applied to an array")
        array = item if isinstance(item, list) else [item]
        if ranges is None:
            yield from array
        for first, final in ranges or ():
            inner = run._replace(last=len(array) - 1)
            start = _index(list(first(inner)))
            end = start if final is None else _index(list(final(inner)))
            if not run.skips_missing and not 0 <= start <= end < len(array):
                raise SubscriptError("jsonpath array subscript is out of bounds")
            yield from array[max(start, 0) : max(end + 1, 0)]

    return step


def _index(found: list[Any]) -> int:
    if len(found) != 1 or not is_number(found[0]):
        raise SubscriptError("jsonpath array subscript is not a single numeric value")
    if not -(2**31) <= int(found[0]) < 2**31:
        raise SubscriptError("jsonpath array subscript is out of integer range")
    return int(found[0])


def descendants(least: int | None, most: int | None) -> Step:
    """Return the values at some levels below one.  None stands for `last`, which alone means the scalars at any level."""

    def walk(_: Run, value: Any) -> Iterator[Any]:
        waiting = [(value, 0)]
        while waiting:
            item, level = waiting.pop()
            is_scalar = not isinstance(item, dict | list)
            if level >= least if least is not None else (most is None and is_scalar and level > 0):
                yield item
            if not is_scalar and (most is None or level < most):
                waiting += [(part, level + 1) for part in reversed(item.values() if isinstance(item, dict) else item)]

    return walk


def filtered(test: Predicate) -> Step:
    """Return the values for which a predicate is true."""
    return lambda run, value: (item for item in _unwrapped(run, [value]) if test(run._replace(current=item)) is True)


def _size(run: Run, item: Any) -> list[int]:
    if isinstance(item, list) or run.is_lax:
        return [len(item) if isinstance(item, list) else 1]
    if run.skips_missing:
        return []
    raise MissingArrayError("jsonpath item method .size() can only be applied to an array")


def _pairs(run: Run, value: Any) -> Iterator[Any]:
    """Yield the results of .keyvalue().  The document has the id 0, and other objects are numbered as they are met."""
    for item in _unwrapped(run, [value]):
        if not isinstance(item, dict):
            raise MissingObjectError("jsonpath item method .keyvalue() can only be applied to an object")
        assert run.objects is not None, "`JsonPath.run` has made it"
        number = 0 if item is run.root else run.objects.setdefault(id(item), (len(run.objects) + 1, item))[0]
        yield from ({"id": number, "key": key, "value": item[key]} for key in sorted(item, key=key_order))


METHODS = frozenset({"type", "size", "keyvalue", "datetime", *SCALAR_METHODS, *TIME_METHODS})


def method(name: str, arguments: Sequence[Any]) -> Step:
    """Return the result of a method."""

    def of_time(run: Run, item: Any) -> Moment:
        if not isinstance(item, str):
            raise PathDatetimeError(f"jsonpath item method .{name}() can only be applied to a string")
        if name == "datetime":
            return by_template(item, *arguments) if arguments else recognised(item, name)
        if arguments and arguments[0] >= 2**31:
            raise PathDatetimeError(f"time precision of jsonpath item method .{name}() is out of range for type integer")
        return converted(item, name, arguments[0] if arguments else None, run.zone)

    if name == "type":
        return lambda _, item: [type_of_item(item)]
    if name in SCALAR_METHODS:
        return lambda run, value: (SCALAR_METHODS[name](item, *arguments) for item in _unwrapped(run, [value]))
    return {"size": _size, "keyvalue": _pairs}.get(name) or (lambda run, value: (of_time(run, item) for item in _unwrapped(run, [value])))


def plain_value(item: Any) -> Any:
    """Return a value that a path has found as one of JSON."""
    return str(item) if type(item) is Moment else item


_ARITHMETIC: dict[str, Callable[[Decimal, Decimal], Decimal]] = {
    "+": EXACT.add,
    "-": EXACT.subtract,
    "*": EXACT.multiply,
    "/": quotient,
    "%": remainder,
}


def arithmetic(symbol: str, left: Items, right: Items) -> Items:
    """Return the result of an operator on two numbers."""

    def operand(side: str, found: list[Any]) -> Decimal:
        if len(found) != 1 or not is_number(found[0]):
            raise JsonPathError(f"{side} operand of jsonpath operator {symbol} is not a single numeric value")
        return Decimal(found[0])

    def items(run: Run) -> list[Decimal]:
        ones, others = _unwrapped(run, left(run)), _unwrapped(run, right(run))
        return [check_digits(_ARITHMETIC[symbol](operand("left", ones), operand("right", others)))]

    return items


class Signed:
    """The Items with a sign before each number of `source`."""

    def __init__(self, symbol: str, source: Items) -> None:
        self.symbol = symbol
        self.source = source

    def __call__(self, run: Run) -> Iterator[Any]:
        """Return the numbers."""
        for item in _unwrapped(run, self.source(run)):
            if not is_number(item):
                raise MissingNumberError(f"operand of unary jsonpath operator {self.symbol} is not a numeric value")
            yield EXACT.minus(item) if self.symbol == "-" else item


def finds_any(source: Items, run: Run) -> bool:
    """Return whether a path finds a value.  A lax path stops at the first, and at its end skips values that can have no sign."""
    if not run.is_lax:
        return bool(list(source(run)))
    if isinstance(source, Signed):
        return any(map(is_number, _unwrapped(run, source.source(run))))
    return any(True for _ in source(run))


_TESTS: dict[str, Callable[[Any, Any], bool]] = {
    "==": operator.eq,
    "!=": operator.ne,
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
}


def _compare(symbol: str, run: Run, left: Any, right: Any) -> bool | None:
    if type(left) is type(right) is Moment:
        keys = sort_keys(left, right, run.zone)
        return None if keys is None else _TESTS[symbol](*keys)
    kinds = type_of_item(left), type_of_item(right)
    if kinds[0] != kinds[1]:
        return symbol == "!=" if "null" in kinds else None
    if kinds[0] in ("array", "object"):
        return None
    if kinds[0] == "null":
        return symbol in ("==", "<=", ">=")
    return _TESTS[symbol](left, right)


def comparison(symbol: str, left: Items, right: Items) -> Predicate:
    """Compare each value of one side with each of the other."""
    return _any_pair(left, lambda run: _unwrapped(run, right(run)), partial(_compare, symbol))


def _any_pair(left: Items, right: Items, test: Callable[[Run, Any, Any], bool | None]) -> Predicate:
    """Return the predicate that is true if a test is true for any pair.  In a strict path, an unknown pair makes it unknown."""

    def predicate(run: Run) -> bool | None:
        try:
            ones, others = _unwrapped(run, left(run)), list(right(run))
        except VALUE_ERRORS:
            return None
        results = [test(run, one, other) for one in ones for other in others]
        if None in results and not run.is_lax:
            return None
        return True if True in results else None if None in results else False

    return predicate


def starts_with(source: Items, prefix: Items) -> Predicate:
    """Return whether a string begins with another."""

    def test(_: Run, item: Any, start: Any) -> bool | None:
        return item.startswith(start) if isinstance(item, str) and isinstance(start, str) else None

    return _any_pair(source, prefix, test)


def like_regex(source: Items, pattern: str, flags: str) -> Predicate:
    """Return whether a string matches a regular expression.  flags: as `regexp_like` takes them."""

    def test(_: Run, item: Any, __: Any) -> bool | None:
        return regexp_like(item, pattern, flags) if isinstance(item, str) else None

    regexp_like("", pattern, flags)  # an invalid pattern is an error even without a string
    return _any_pair(source, lambda run: [None], test)


def exists(source: Items) -> Predicate:
    """Return whether a path finds anything."""

    def predicate(run: Run) -> bool | None:
        try:
            return finds_any(source, run)
        except VALUE_ERRORS:
            return None

    return predicate


def conjunction(left: Predicate, right: Predicate) -> Predicate:
    """Return `left && right`."""

    def predicate(run: Run) -> bool | None:
        first = left(run)
        return False if first is False else (second if (second := right(run)) is not True else first)

    return predicate


def negation(inner: Predicate) -> Predicate:
    """Return `!(inner)`."""

    def predicate(run: Run) -> bool | None:
        result = inner(run)
        return None if result is None else not result

    return predicate
