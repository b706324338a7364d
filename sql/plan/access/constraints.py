"""Reads a condition as a constraint on the values of one column.  Spans, bounds of blocks and estimates all come from constraints.

    a = 1, a IN (…), a = ANY (…), a = 1 OR a IS NULL, flag, NOT flag       some values
    a > 1, a IS NOT NULL                                                   an interval
    name LIKE 'ab%c', name ~ '^ab', starts_with(name, 'ab')                an interval that has more: 'ab' ≤ name < 'ac'
    day > now(), at::date = $1, id > 1.5                                   the same, by a search (`monotonic`)

Invariants:
- A row that satisfies a condition satisfies its constraint.  The converse holds if the constraint is exact.
- A constraint has no parameter's value: it computes its values for each run.
"""

import re
from collections.abc import Callable, Mapping, Sequence
from decimal import Decimal
from typing import Any, TypeAlias

import msgspec
from sqlglot import exp

from dsdb.sql.bind.bound import arguments_of, call_of, constant, disjuncts_of, has_value, type_of
from dsdb.sql.bind.implication import MIRRORED
from dsdb.sql.bind.scalars.database_order import before_ordering
from dsdb.sql.bind.scalars.evaluate import compile_scalar, is_fixed
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.plan.access.monotonic import Limit, monotonic_column, searched_limits
from dsdb.sql.text.pattern_letters import without_letters
from dsdb.sql.types.key_forms import compare_alike, keeps_order
from dsdb.sql.types.sql_type import BOOL, TEXT
from dsdb.storage.datum import Datum, Kind
from dsdb.storage.encoding.key_codec import Bound

Value: TypeAlias = Callable[[Sequence[Datum], Sequence[Datum]], Datum]
"""A compiled scalar without columns: (no row, parameters) → datum."""


class Constraint(msgspec.Struct, frozen=True):
    """The column at a position has one of some values.  Without values, it is not NULL and lies within the limits.

    operands: the scalars that give the values or limits.
    """

    position: int
    operands: Sequence[exp.Expr] = ()
    values: tuple[Value, ...] = ()
    lower: Limit | None = None
    upper: Limit | None = None
    is_exact: bool = True


class Items(msgspec.Struct, frozen=True):
    """The items of an array, as in `a = ANY ($1)`, among the values of a constraint."""

    array: Value
    condition: exp.Expr

    def __call__(self, row: Sequence[Datum], parameters: Sequence[Datum]) -> Datum:
        """Return the array."""
        return self.array(row, parameters)


def values_for(value: Value, parameters: Sequence[Datum]) -> Sequence[Datum]:
    """Return the value for these parameters; for an array each of its items."""
    found: Any = value((), parameters)
    return (found,) if not isinstance(value, Items) else () if found is None else tuple(found)


def fixed_value(value: Datum) -> Value:
    """Return the compiled form of a datum."""
    return lambda row, parameters: value


NULL_VALUE = fixed_value(None)
"""The NULL of IS NULL, which unlike the value of a parameter finds rows."""


def constraint_of(condition: exp.Expr, table: TableDescriptor, columns: Mapping[str, int]) -> Constraint | None:
    """Return the constraint that a bound condition implies; None if there is none.

    columns: the position in `table.columns` of each engine name that is a column of the table.
    """
    return _Reader(table, columns).read(condition)


def may_constrain(condition: exp.Expr) -> bool:
    """Tell whether a condition other than an OR has the form of a constraint, whatever its operands are."""
    tested = condition.this if isinstance(condition, exp.Not) else condition
    is_comparison = type(condition) in MIRRORED or isinstance(condition, exp.In)
    return is_comparison or isinstance(tested, exp.Column | exp.Is) or call_of(condition) in ("=ANY(any,anyarray)", *_PREFIXES)


class _Reader(msgspec.Struct, frozen=True):
    table: TableDescriptor
    columns: Mapping[str, int]

    def read(self, node: exp.Expr) -> Constraint | None:
        if (class_ := type(node)) in MIRRORED:
            return self._compared(node.this, class_, node.expression) or self._compared(node.expression, MIRRORED[class_], node.this)
        match node:
            case exp.Column():
                return self._among(node, [constant(True, BOOL)])
            case exp.Not(this=exp.Column()):
                return self._among(node.this, [constant(False, BOOL)])
            case exp.In():
                return self._among(node.this, node.expressions)
            case exp.Is() if (position := self._position(node.this)) is not None:
                return Constraint(position, values=(NULL_VALUE,))
            case exp.Not(this=exp.Is()) if (position := self._nullable(node.this.this)) is not None:
                return Constraint(position)
            case exp.Or():
                return self._either(disjuncts_of(node))
        key = call_of(node) or ""
        return self._among_items(node) if key == "=ANY(any,anyarray)" else self._beginning(node, key) if key in _PREFIXES else None

    def _position(self, node: exp.Expr) -> int | None:
        """Return the position of the column that an operand is, through casts that keep value and order.

        It may have got the database's order.  The other operand has that too, and `_value` compares it with the order of the keys.
        """
        node = before_ordering(node)
        while isinstance(node, exp.Cast) and keeps_order(type_of(node.this), type_of(node)):
            node = node.this
        return self.columns.get(node.name) if isinstance(node, exp.Column) else None

    def _nullable(self, node: exp.Expr) -> int | None:
        position = self._position(node)
        return position if position is not None and self.table.columns[position].nullable else None

    def _value(self, node: exp.Expr, position: int, *, only_equality: bool) -> Value | None:
        """Compile an operand to a value of a column; None if the column's keys do not compare as the operand does."""
        column, type_ = self.table.columns[position].type, type_of(node)
        if not is_value(node):
            return None
        if compare_alike(type_, column, only_equality=only_equality):
            return compile_scalar(node, {})
        if not (type_.is_integer and column.kind is Kind.DECIMAL):
            return None
        integer: Any = compile_scalar(node, {})
        return lambda row, parameters: None if (found := integer(row, parameters)) is None else Decimal(found)

    def _among(self, subject: exp.Expr, operands: Sequence[exp.Expr]) -> Constraint | None:
        if (position := self._position(subject)) is None:
            return None
        values = [value for each in operands if (value := self._value(each, position, only_equality=True)) is not None]
        return Constraint(position, operands, tuple(values)) if values and len(values) == len(operands) else None

    def _among_items(self, node: exp.Expr) -> Constraint | None:
        subject, array = arguments_of(node)
        position, element = self._position(subject), type_of(array).element
        if position is None or element is None or not is_value(array):
            return None
        is_alike = compare_alike(element, self.table.columns[position].type, only_equality=True)
        return Constraint(position, [array], (Items(compile_scalar(array, {}), node),)) if is_alike else None

    def _either(self, branches: Sequence[exp.Expr]) -> Constraint | None:
        found: list[Constraint] = []
        for branch in branches:
            if (each := self.read(branch)) is None or not each.values or (found and each.position != found[0].position):
                return None
            found.append(each)
        operands, values = [node for each in found for node in each.operands], [value for each in found for value in each.values]
        return Constraint(found[0].position, operands, tuple(values))

    def _compared(self, subject: exp.Expr, class_: type[exp.Expr], operand: exp.Expr) -> Constraint | None:
        if class_ is exp.EQ:
            if (pinning := self._among(subject, [operand])) is not None:
                return pinning
        elif (position := self._position(subject)) is not None and (value := self._value(operand, position, only_equality=False)):
            is_inclusive = class_ in (exp.LTE, exp.GTE)

            def limit(parameters: Sequence[Datum]) -> Bound:
                return Bound(value((), parameters), is_inclusive)

            is_lower = class_ in (exp.GT, exp.GTE)
            return Constraint(position, [operand], lower=limit if is_lower else None, upper=None if is_lower else limit)
        column = monotonic_column(subject)
        if column is None or column.name not in self.columns or not is_value(operand):
            return None
        lower, upper = searched_limits(subject, class_, operand, column)
        return Constraint(self.columns[column.name], [operand], lower=lower, upper=upper, is_exact=False)

    def _beginning(self, node: exp.Expr, key: str) -> Constraint | None:
        """Read a match with a pattern.  Keys must have the order of code points."""
        subject, *operands = arguments_of(node)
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


def _like_prefix(pattern: str, escape: str = "\\") -> str:
    found, chars = [], iter(pattern)
    for char in chars:
        if char != escape and char in "%_":
            break
        found.append(next(chars, "") if char == escape else char)
    return "".join(found)


_ANCHORED = re.compile(r"\^((?:[\w @:/,=-](?![*?{]))*)")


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


def is_value(node: exp.Expr) -> bool:
    """Return whether our evaluator can compute a scalar once for all rows."""
    return has_value(node) or type(node) is exp.Parameter or is_fixed(node)
