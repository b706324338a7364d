"""Reads a condition on a virtual table as the keys that a scan looks up in its hash indexes.

    oid = $1, relname IN (…), oid = ANY (…)        keys of one column
    (a = $1 AND …) OR b = ANY ($2)                 the keys of all branches
    relname LIKE $1, relname ~ $1                  a key if the pattern matches only one text

Invariants:
- A row that satisfies a condition has one of its keys.  The converse holds if they are exact.
- Only types whose datums compare directly have keys.
"""

import enum
import re
from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

from dsdb.sql.errors import SqlError
from dsdb.sql.functions.casts import cast_function, comparison_key
from dsdb.sql.ir.evaluate import compile_scalar
from dsdb.sql.ir.scalars import Cast, ColumnRef, Comparator, InList, Or, Scalar, call_of, comparator_of, conjuncts_of, disjuncts_of
from dsdb.sql.plan.access.constraints import is_value
from dsdb.sql.types.sql_type import SqlType
from dsdb.storage.datum import Datum

_ONE_TEXT = re.compile(r"\^\(([\w ]+)\)\$|\^([\w ]+)\$")
"""Matches the regular expressions that match only one text."""


class Form(enum.Enum):
    """What the operand of a key is."""

    VALUE = enum.auto()
    ARRAY = enum.auto()
    LIKE = enum.auto()
    REGEX = enum.auto()


_CALLS = {"=ANY(any,anyarray)": Form.ARRAY, "~~(text,text)": Form.LIKE, "~(text,text)": Form.REGEX}


class Key(NamedTuple):
    """The column at a position has the value of an operand."""

    position: int
    operand: Scalar
    form: Form = Form.VALUE


class Lookup(NamedTuple):
    """The keys of a condition."""

    condition: Scalar
    keys: tuple[Key, ...]
    is_exact: bool

    def compiled(self) -> Callable[[Sequence[Datum]], list[tuple[int, Datum]] | None]:
        """Return a function from parameters to distinct pairs of position and value, or to None if any row may match."""
        keys: list[tuple[int, Any, Form]] = [(key.position, compile_scalar(key.operand, {}), key.form) for key in self.keys]

        def pairs(parameters: Sequence[Datum]) -> list[tuple[int, Datum]] | None:
            found: list[tuple[int, Datum]] = []
            for position, operand, form in keys:
                try:
                    value = operand((), parameters)
                except SqlError:
                    if self.is_exact:
                        raise
                    return None  # another part of the condition may guard the operand
                if value is None:
                    continue
                if form is Form.ARRAY:
                    found += [(position, item) for item in value if item is not None]
                elif form is Form.VALUE or (value := _only_match(value, form)) is not None:
                    found.append((position, value))
                else:
                    return None
            return found if len(found) < 2 else list(dict.fromkeys(found))

        if not self.is_exact or [key.form for key in self.keys] != [Form.VALUE]:
            return pairs
        [(at, only, _)] = keys
        return lambda parameters: [] if (value := only((), parameters)) is None else [(at, value)]


def lookup_of(condition: Scalar, columns: Mapping[str, int], rank: Callable[[Lookup], float]) -> Lookup | None:
    """Return the keys of a planned condition; None if it has none.  rank: of several lookups that would do, the least is taken."""
    if isinstance(condition, Or):
        keys: list[Key] = []
        for branch in disjuncts_of(condition):
            if not (found := [each for part in conjuncts_of(branch) if (each := lookup_of(part, columns, rank)) is not None]):
                return None
            keys += min(found, key=rank).keys
        return Lookup(condition, tuple(keys), is_exact=False)
    if comparator_of(condition) is Comparator.EQ:
        left, right = condition.operands
        return _among(condition, left, [right], columns) or _among(condition, right, [left], columns)
    if isinstance(condition, InList):
        return _among(condition, condition.operands[0], condition.operands[1:], columns)
    if (form := _CALLS.get(call_of(condition) or "")) is None:
        return None
    subject, operand = condition.operands
    return _among(condition, subject, [operand], columns, form)


def _among(
    condition: Scalar, subject: Scalar, operands: Sequence[Scalar], columns: Mapping[str, int], form: Form = Form.VALUE
) -> Lookup | None:
    column = subject
    while isinstance(column, Cast) and cast_function(column.operands[0].type, column.type) is None:
        column = column.operands[0]
    if not isinstance(column, ColumnRef) or column.name not in columns or not all(map(is_value, operands)):
        return None
    types = [subject.type, *[each.type.element if form is Form.ARRAY else each.type for each in operands]]
    if not all(map(_compares_directly, types)):
        return None
    return Lookup(condition, tuple([Key(columns[column.name], each, form) for each in operands]), form in (Form.VALUE, Form.ARRAY))


def _compares_directly(type_: SqlType | None) -> bool:
    return type_ is not None and type_.element is None and not type_.is_row and comparison_key(type_, only_equality=True) is None


def _only_match(pattern: str, form: Form) -> str | None:
    """Return the only text that a pattern matches; None if there may be others."""
    if form is Form.LIKE:
        return None if re.search(r"[%_\\]", re.sub(r"\\.", "", pattern)) else re.sub(r"\\(.)", r"\1", pattern)
    found = _ONE_TEXT.fullmatch(pattern)
    return None if found is None else found[1] or found[2]
