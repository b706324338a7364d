"""An entry of the plan cache, and how it converts the parameters of a run.

Invariants:
- A cached plan keeps alive the descriptors of its own tables only.
"""

from collections.abc import Callable, Iterable, Sequence, Set
from contextlib import closing
from typing import Any, NamedTuple, cast

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.statements.shared_plans import SharedPlan
from dsdb.sql.errors import IndeterminateTypeError
from dsdb.sql.functions.formats import in_formats, text_parser
from dsdb.sql.locks.lock_rows import Lock
from dsdb.sql.resources.memory_budget import hold_items
from dsdb.sql.session.context.execution import Plan
from dsdb.sql.session.state.result import Parameter, value_of_parameter
from dsdb.sql.types.builtin.integers import SAFE_DIGITS
from dsdb.sql.types.builtin.strings import PLAIN_TEXTS
from dsdb.sql.types.bulk_parsing import parse_long_array
from dsdb.sql.types.sql_type import TEXT, SqlType, TypeName
from dsdb.sql.types.styles.formats import Formats
from dsdb.sql.types.times.clock import ClockWordError, read_by_clock
from dsdb.sql.types.times.time_zone import TimeZone
from dsdb.storage.datum import Datum


class Conversion(NamedTuple):
    """How the text of a parameter without a type becomes a value.  Most are short integers or plain texts, which need no parser."""

    at: int
    convert: Callable[[Any], Datum]
    digits: int
    """Of the longest integer that surely fits the type; 0 if that is no integer type."""
    is_text: bool


class CachedPlan(SharedPlan, frozen=True, kw_only=True):
    """A plan with the version of the catalogue that it was made for.

    tables: ids of its tables, except those that are only found while it runs; converts: from the client's parameters to the plan's;
    size: estimate in bytes; is_long: the text is long, so run it as a heavy statement (`worker_thread`).
    """

    version: int
    plan: Plan
    tables: Set[int]
    locks: dict[Lock, None]
    """The implicit locks on its tables."""
    changed: Sequence[Lock] = ()
    """Of a schema change: those of these locks that are on the tables which it changes."""
    zone: TimeZone
    """The session's, for a parameter such as 'today'."""
    converts: Sequence[Conversion]
    size: int
    is_long: bool
    may_be_heavy: bool
    """Whether its parameters may be many or large."""
    is_plain_read: bool
    """Whether it is a query that writes nothing, locks no rows, and calls no function with effects or of a user."""
    duties: dict[object, Any] = msgspec.field(default_factory=dict)
    """Its steps in each situation in which it has run (`duties`).  Its copies for other literals and versions share them."""

    def values(self, parameters: Sequence[Parameter], last: tuple[Datum, ...]) -> tuple[Datum, ...]:
        """Return the plan's parameter values: the converted parameters, the literals, the statement values (`binder.STATEMENT_VALUES`)."""
        given = map(value_of_parameter, parameters)
        try:
            return (*(converted(given, self.converts) if self.converts else given), *self.literals, *last)
        except ClockWordError:
            return read_by_clock(cast(int, last[-2]), self.zone, self.values, parameters, last)


def parameter_conversions(declared: Sequence[SqlType], binder: StatementBinder) -> list[Conversion]:
    """Return a conversion for each parameter without a declared type: its text is parsed as the type that the context decided."""
    found = []
    for at, (given, decided) in enumerate(zip(declared, binder.parameter_types.types(len(declared)))):
        if given.name is TypeName.UNKNOWN:
            type_ = TEXT if decided.name is TypeName.UNKNOWN else decided
            is_text = type_ in PLAIN_TEXTS
            found.append(Conversion(at, _text_parser(type_, binder.session.settings.formats), SAFE_DIGITS.get(type_, 0), is_text))
    return found


def converted(values: Iterable[Datum], conversions: Sequence[Conversion]) -> list[Datum]:
    """Convert the values of parameters.  Raises SqlErrors, ClockWordError."""
    found: list[Any] = list(values)
    for at, convert, digits, is_text in conversions:
        if type(value := found[at]) is str and len(value) <= digits and value.isdigit() and value.isascii():
            found[at] = int(value)
        elif value is not None and not (is_text and type(value) is str and "\0" not in value):
            found[at] = convert(value)
    return found


def _text_parser(type_: SqlType, formats: Formats) -> Callable[[Any], Datum]:
    with in_formats(formats):
        parse, is_array = text_parser(type_), type_.is_array

    def read(value: Any) -> Datum:
        if not isinstance(value, str):
            raise IndeterminateTypeError(f"a parameter without a type must be text, not {type(value).__name__}")
        if not is_array:
            return parse(value)
        with closing(hold_items(value.count(","))):
            return parse_long_array(value, type_) or parse(value)

    return read
