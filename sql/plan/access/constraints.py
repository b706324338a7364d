"""Reads a condition as a constraint on the values of one column.  Spans, bounds of blocks and estimates all come from constraints.

    a = 1, a IN (…), a = ANY (…), a = 1 OR a IS NULL, flag, NOT flag       some values
    id::numeric = 1.0                                                      the integer with that value, if there is one
    a > 1, a IS NOT NULL                                                   an interval
    name LIKE 'ab%c', name ~ '^ab', starts_with(name, 'ab')                an interval that has more: 'ab' ≤ name < 'ac'
    day > now(), at::date = $1, id > 1.5                                   the same, by a search (`monotonic`)

Invariants:
- A row that satisfies a condition satisfies its constraint.  The converse holds if the constraint is exact.
- A constraint has no parameter's value: it computes its values for each run.
"""

from __future__ import annotations  # each plan makes closures, which would evaluate and keep theirs

from collections.abc import Callable, Mapping, Sequence
from decimal import Decimal
from typing import Any, TypeAlias

import msgspec

from dsdb.large_imports import deferrable_pattern
from dsdb.sql.bind.scalars.database_order import before_ordering
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.ir.evaluate import compile_scalar, is_fixed
from dsdb.sql.ir.scalars import (
    MIRRORED,
    Cast,
    ColumnRef,
    Comparator,
    Comparison,
    Constant,
    InList,
    IsNull,
    Not,
    Or,
    Parameter,
    Scalar,
    call_of,
    comparator_of,
    constant,
    disjuncts_of,
)
from dsdb.sql.plan.access.monotonic import Limit, monotonic_column, searched_limits
from dsdb.sql.text.pattern_letters import without_letters
from dsdb.sql.types.key_forms import compare_alike, keeps_order
from dsdb.sql.types.sql_type import BIGINT, BOOL, DOUBLE, TEXT, SqlType
from dsdb.storage.datum import INT64_MAX, INT64_MIN, Datum, Kind
from dsdb.storage.encoding.key_codec import Bound

Value: TypeAlias = Callable[[Sequence[Datum], Sequence[Datum]], Datum]
"""A compiled scalar without columns: (no row, parameters) → datum."""


class Constraint(msgspec.Struct, frozen=True):
    """The column at a position has one of some values.  Without values, it is not NULL and lies within the limits.

    operands: the scalars that give the values or limits.
    """

    position: int
    operands: Sequence[Scalar] = ()
    values: tuple[Value, ...] = ()
    lower: Limit | None = None
    upper: Limit | None = None
    is_exact: bool = True


Conjunct: TypeAlias = tuple[Scalar, Constraint | None]
"""A condition, and its constraint if it has one."""


class Items(msgspec.Struct, frozen=True):
    """The items of an array, as in `a = ANY ($1)`, among the values of a constraint."""

    array: Value
    condition: Scalar

    def __call__(self, row: Sequence[Datum], parameters: Sequence[Datum]) -> Datum:
        """Return the array."""
        return self.array(row, parameters)


class Compared(msgspec.Struct, frozen=True):
    """The `Limit` of a comparison with a value."""

    value: Value
    is_inclusive: bool

    def __call__(self, parameters: Sequence[Datum]) -> Bound:
        """Return the bound."""
        return Bound(self.value((), parameters), self.is_inclusive)


def values_for(value: Value, parameters: Sequence[Datum]) -> Sequence[Datum]:
    """Return the value for these parameters; for an array each of its items."""
    found: Any = value((), parameters)
    return (found,) if not isinstance(value, Items) else () if found is None else tuple(found)


def fixed_value(value: Datum) -> Value:
    """Return the compiled form of a datum."""
    return lambda row, parameters: value


NULL_VALUE = fixed_value(None)
"""The NULL of IS NULL, which unlike the value of a parameter finds rows."""


def may_constrain(condition: Scalar) -> bool:
    """Tell whether a condition other than an OR has the form of a constraint, whatever its operands are."""
    tested = condition.operands[0] if isinstance(condition, Not) else condition
    is_comparison = comparator_of(condition) in MIRRORED or isinstance(condition, InList)
    return is_comparison or isinstance(tested, ColumnRef | IsNull) or call_of(condition) in ("=ANY(any,anyarray)", *_PREFIXES)


class ConstraintReader:
    """Reads the conditions on one use of a table.  Its paths and estimates share this object, so that each condition is read once.

    columns: the position in `table.columns` of each DuckDB name that is a column of the table.
    """

    def __init__(self, table: TableDescriptor, columns: Mapping[str, int]) -> None:
        self.table, self.columns = table, columns
        self._known: dict[int, Conjunct] = {}
        """By the ids of the conditions."""
        self.derived: dict[tuple[object, ...], Any] = {}
        """Cache of accesses and paths, which the plans for several orders share.  Keys have the ids of conditions."""

    def read(self, condition: Scalar) -> Conjunct:
        """Return a bound condition with the constraint that it implies."""
        if (found := self._known.get(id(condition))) is None:
            found = self._known[id(condition)] = (condition, self._implied(condition))
        return found

    def _implied(self, node: Scalar) -> Constraint | None:
        match node:
            case Comparison() if node.operator in MIRRORED:
                left, right = node.operands
                return self._compared(left, node.operator, right) or self._compared(right, MIRRORED[node.operator], left)
            case ColumnRef():
                return self._among(node, [constant(True, BOOL)])
            case Not(operands=(ColumnRef() as flag,)):
                return self._among(flag, [constant(False, BOOL)])
            case InList():
                return self._among(node.operands[0], node.operands[1:])
            case IsNull() if (position := self._position(node.operands[0])) is not None:
                return Constraint(position, values=(NULL_VALUE,))
            case Not(operands=(IsNull() as test,)) if (position := self._nullable(test.operands[0])) is not None:
                return Constraint(position)
            case Or():
                return self._either(disjuncts_of(node))
        key = call_of(node) or ""
        return self._among_items(node) if key == "=ANY(any,anyarray)" else self._beginning(node, key) if key in _PREFIXES else None

    def _position(self, node: Scalar) -> int | None:
        """Return the position of the column that an operand is, through casts that keep value and order.

        It may have got the database's order.  The other operand has that too, and `_value` compares it with the order of the keys.
        """
        node = before_ordering(node)
        while isinstance(node, Cast) and keeps_order(node.operands[0].type, node.type):
            node = node.operands[0]
        return self.columns.get(node.name) if isinstance(node, ColumnRef) else None

    def _nullable(self, node: Scalar) -> int | None:
        position = self._position(node)
        return position if position is not None and self.table.columns[position].nullable else None

    def _value(self, node: Scalar, position: int, *, only_equality: bool) -> Value | None:
        """Compile an operand to a value of a column; None if the column's keys do not compare as the operand does."""
        column, type_ = self.table.columns[position].type, node.type
        if not is_value(node):
            return None
        if compare_alike(type_, column, only_equality=only_equality):
            return compile_scalar(node, {})
        if not (type_.is_integer and column.kind is Kind.DECIMAL):
            return None
        integer: Any = compile_scalar(node, {})
        return lambda row, parameters: None if (found := integer(row, parameters)) is None else Decimal(found)

    def _among(self, subject: Scalar, operands: Sequence[Scalar]) -> Constraint | None:
        subject = subject.operands[0] if _widens_integer(subject) else subject
        if (position := self._position(subject)) is None:
            return None
        values = [value for each in operands if (value := self._value(each, position, only_equality=True) or _as_integer(each, subject))]
        return Constraint(position, operands, tuple(values)) if values and len(values) == len(operands) else None

    def _among_items(self, node: Scalar) -> Constraint | None:
        subject, array = node.operands
        position, element = self._position(subject), array.type.element
        if position is None or element is None or not is_value(array):
            return None
        is_alike = compare_alike(element, self.table.columns[position].type, only_equality=True)
        return Constraint(position, [array], (Items(compile_scalar(array, {}), node),)) if is_alike else None

    def _either(self, branches: Sequence[Scalar]) -> Constraint | None:
        found: list[Constraint] = []
        for branch in branches:
            if (each := self._implied(branch)) is None or not each.values or (found and each.position != found[0].position):
                return None
            found.append(each)
        operands, values = [node for each in found for node in each.operands], [value for each in found for value in each.values]
        return Constraint(found[0].position, operands, tuple(values))

    def _compared(self, subject: Scalar, operator: Comparator, operand: Scalar) -> Constraint | None:
        if operator is Comparator.EQ:
            if (pinning := self._among(subject, [operand])) is not None:
                return pinning
        elif (position := self._position(subject)) is not None and (value := self._value(operand, position, only_equality=False)):
            limit, is_lower = Compared(value, operator in (Comparator.LE, Comparator.GE)), operator in (Comparator.GT, Comparator.GE)
            return Constraint(position, [operand], lower=limit if is_lower else None, upper=None if is_lower else limit)
        column = monotonic_column(subject)
        if column is None or column.name not in self.columns or not is_value(operand):
            return None
        lower, upper = searched_limits(subject, operator, operand, column)
        return Constraint(self.columns[column.name], [operand], lower=lower, upper=upper, is_exact=False)

    def _beginning(self, node: Scalar, key: str) -> Constraint | None:
        """Read a match with a pattern.  Keys must have the order of code points."""
        subject, *operands = node.operands
        position = self._position(subject)
        if position is None or not all(map(is_value, operands)):
            return None
        if not (type_ := self.table.columns[position].type).is_text or type_.definition.is_padded or not compare_alike(type_, TEXT):
            return None
        compiled = [compile_scalar(each, {}) for each in operands]

        def prefix(parameters: Sequence[Datum]) -> str | None:
            texts = [each((), parameters) for each in compiled]
            return None if None in texts else _PREFIXES[key](*texts)

        def upper(parameters: Sequence[Datum]) -> Bound | None:
            if not (text := prefix(parameters)):
                return None
            is_whole = _PREFIXES[key] is _like_prefix and text == compiled[0]((), parameters)
            return Bound(text, True) if is_whole else _after(text)

        return Constraint(position, operands, lower=lambda parameters: Bound(prefix(parameters), True), upper=upper, is_exact=False)


class EntryReader(ConstraintReader):
    """The constraints on the entries of an index that has only columns of its table, in their types.  They are those on the rows.

    places: the position in an entry by the position in a row.
    """

    def __init__(self, entries: TableDescriptor, columns: Mapping[str, int], of_rows: ConstraintReader, places: Mapping[int, int]) -> None:
        super().__init__(entries, columns)
        self._of_rows, self._places = of_rows, places

    def _implied(self, node: Scalar) -> Constraint | None:
        _, found = self._of_rows.read(node)
        if found is None or found.position not in self._places:
            return None
        return msgspec.structs.replace(found, position=self._places[found.position])


def _widens_integer(node: Scalar) -> bool:
    """Tell whether a node casts an integer to a decimal or a double that has the same value."""
    return isinstance(node, Cast) and _holds_exactly(node.type, node.operands[0].type) and (node.type.scale or 0) >= 0


def _holds_exactly(type_: SqlType, integer: SqlType) -> bool:
    return integer.is_integer and (type_.kind is Kind.DECIMAL or (type_ == DOUBLE and integer != BIGINT))


def _as_integer(operand: Scalar, subject: Scalar) -> Value | None:
    """Compile a decimal or a double to the integer that equals it, or to NULL if none does; None unless the subject is an integer."""
    if not _holds_exactly(operand.type, subject.type) or not is_value(operand):
        return None
    number: Any = compile_scalar(operand, {})

    def value(row: Sequence[Datum], parameters: Sequence[Datum]) -> Datum:
        found = number(row, parameters)
        return int(found) if found is not None and found == found and INT64_MIN <= found <= INT64_MAX and found == int(found) else None

    return value


def _like_prefix(pattern: str, escape: str = "\\") -> str:
    found, chars = [], iter(pattern)
    for char in chars:
        if char != escape and char in "%_":
            break
        found.append(next(chars, "") if char == escape else char)
    return "".join(found)


_ANCHORED = deferrable_pattern(r"\^((?:[\w @:/,=-](?![*?{]))*)")


def _regex_prefix(pattern: str) -> str:
    pattern, _ = without_letters(pattern)
    found = None if "|" in pattern or "(?#" in pattern else _ANCHORED.match(pattern)
    return "" if found is None else found[1]


_PREFIXES: dict[str, Callable[..., str]] = {
    "~~(text,text)": _like_prefix,
    "~~(text,text,text)": _like_prefix,
    "~(text,text)": _regex_prefix,
    "^@(text,text)": str,
    "starts_with(text,text)": str,
}
"""Give the text with which all matches of a pattern begin."""


def _after(prefix: str) -> Bound | None:
    """Return the bound above all texts that begin with a prefix."""
    if not (stem := prefix.rstrip("\U0010ffff")):
        return None
    # Surrogates are no characters.
    return Bound(stem[:-1] + ("\ue000" if stem[-1] == "\ud7ff" else chr(ord(stem[-1]) + 1)), False)


def is_value(node: Scalar) -> bool:
    """Return whether our evaluator can compute a scalar once for all rows."""
    return isinstance(node, Constant | Parameter) or is_fixed(node)
