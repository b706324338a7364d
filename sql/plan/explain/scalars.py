"""Prints planned scalars for people: with the user's names, the values of parameters, and PostgreSQL's parentheses.

The text is never parsed again.  It leaves out casts that change no value, and calls dsdb's internal functions by their names.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import TypeAlias

from dsdb.sql.bind.scalars.binder import STATEMENT_VALUES
from dsdb.sql.ir.relational import SubQueryKind
from dsdb.sql.ir.scalars import (
    AggregateCall,
    And,
    Call,
    Case,
    Cast,
    CellValue,
    Coalesce,
    ColumnRef,
    Comparator,
    Comparison,
    Constant,
    DuckdbSpelling,
    DuckdbText,
    InList,
    IsNull,
    Let,
    LetValue,
    Not,
    Or,
    Parameter,
    Scalar,
    SortKey,
    comparator_of,
    constant_of,
    is_constant,
    let_name,
)
from dsdb.sql.plan.operators import PlannedQuery, Subplan, subplans_in
from dsdb.sql.text.names import quoted_name, quoted_text
from dsdb.sql.types.sql_type import SqlType, TypeName
from dsdb.sql.types.text_format import format_text
from dsdb.storage.datum import Datum

VALUE_CHARS_MAX = 1_000
"""A longer value, or list of values, is cut."""


Parameters: TypeAlias = Sequence[Datum]
"""The values of the statement's parameters, without the statement values."""


class ScalarPrinter:
    """Prints the scalars of one node.  columns: the text of each, by DuckDB name.  name_subplan: adds a sub-query to the plan."""

    def __init__(self, columns: Mapping[str, str], parameters: Parameters, name_subplan: Callable[[Subplan], str]) -> None:
        self._columns = columns
        self._values = parameters
        self.name_subplan = name_subplan

    def conjunction(self, conditions: Sequence[Scalar]) -> str:
        """Print conditions that must all hold."""
        return joined_by_and(list(map(self.text, conditions)))

    def name_subplans(self, scalars: Sequence[Scalar]) -> None:
        """Add the sub-queries of scalars that are not printed to the plan."""
        for subplan in [subplan for node in scalars for subplan in subplans_in(node)]:
            self.name_subplan(subplan)

    def key(self, key: Scalar | SortKey) -> str:
        """Print a key of a group, or of an order with its direction."""
        if isinstance(key, Scalar):
            return self.text(key)
        nulls = "" if key.is_descending == key.nulls_first else " NULLS FIRST" if key.nulls_first else " NULLS LAST"
        return f"{self.text(key.value)}{' DESC' if key.is_descending else ''}{nulls}"

    def text(self, node: Scalar) -> str:
        """Print a scalar, so that it needs no further parentheses as an operand.  OVER is left out."""
        if is_constant(node):
            return _value(constant_of(node), node.type)
        match node:
            case ColumnRef() | CellValue() | LetValue():
                return self._columns.get(node.name, node.name)
            case Let():
                values = ", ".join([f"{let_name(at)} = {self.text(value)}" for at, value in enumerate(node.values)])
                return f"(LET {values} IN {self.text(node.body)})"
            case Parameter():
                return self._parameter(node)
            case PlannedQuery():
                return self._subplan(node.subplan, node.operands)
            case AggregateCall() if node.condition is not None:
                return f"{self._call(node)} FILTER (WHERE {self.text(node.condition)})"
            case Call():
                return self._call(node)
        return self._condition(node) or self._operation(node)

    def _listed(self, nodes: Sequence[Scalar]) -> str:
        return ", ".join(map(self.text, nodes))

    def _condition(self, node: Scalar) -> str | None:
        """Print a condition; None for other nodes."""
        match node:
            case Comparison(operator=Comparator.NOT_DISTINCT):
                return f"(NOT ({' IS DISTINCT FROM '.join(map(self.text, node.operands))}))"
            case Comparison():
                return f"({self.text(node.operands[0])} {node.operator} {self.text(node.operands[1])})"
            case InList():
                return f"({self.text(node.operands[0])} = ANY (ARRAY[{_cut(self._listed(node.operands[1:]))}]))"
            case IsNull():
                return f"({self.text(node.operands[0])} IS NULL)"
            case Not():
                return self._negation(node.operands[0])
            case And() | Or():
                return self._connected(type(node), node.operands)
        return None

    def _negation(self, node: Scalar) -> str:
        """Print NOT of a condition."""
        if isinstance(node, IsNull):
            return f"({self.text(node.operands[0])} IS NOT NULL)"
        if not isinstance(node, InList):
            return f"(NOT {self.text(node)})"
        left, items = self.text(node.operands[0]), node.operands[1:]
        if not all(map(_is_typed_item, items)):
            return f"({left} NOT IN ({self._listed(items)}))"
        return f"({left} <> {self.text(items[0])})" if len(items) == 1 else f"({left} <> ALL (ARRAY[{self._listed(items)}]))"

    def _connected(self, connective: type[Scalar], operands: Sequence[Scalar]) -> str:
        """Print AND or OR as a balanced tree of pairs, without parentheses around left sides."""
        if len(operands) == 1:
            return self.text(operands[0])
        sides: list[Sequence[Scalar]] = []
        while len(operands) > 1:
            middle = len(operands) // 2
            sides.append(operands[middle:])
            operands = operands[0].operands if middle == 1 and type(operands[0]) is connective else operands[:middle]
        word = " AND " if connective is And else " OR "
        return f"({word.join([self._connected(connective, side) for side in (operands, *reversed(sides))])})"

    def _operation(self, node: Scalar) -> str:
        match node:
            case Cast() | DuckdbSpelling():
                source, target, text = node.operands[0].type, node.type, self.text(node.operands[0])
                is_silent = (source.is_integer and target.is_integer) or (source.is_text and target.is_text and target.length is None)
                return text if is_silent else f"({text})::{target}"
            case Coalesce():
                return f"COALESCE({self._listed(node.operands)})"
            case Case():
                branches = [f"WHEN {self.text(condition)} THEN {self.text(value)}" for condition, value in node.branches]
                return f"CASE {' '.join(branches)} ELSE {self.text(node.default)} END"
        return node.text if isinstance(node, DuckdbText) else f"{type(node).__name__}({self._listed(node.operands)})"

    def _parameter(self, node: Parameter) -> str:
        name, number = node.outer_column, node.number
        if name is not None:
            return self._columns.get(name, name)
        if node.computed is not None:
            return self.text(node.computed)
        if number <= 0:
            return f"{STATEMENT_VALUES[max(number - 1, -len(STATEMENT_VALUES))][0]}()"
        return _value(self._values[number - 1], node.type) if number <= len(self._values) else f"${number}"

    def _subplan(self, subplan: Subplan, operands: Sequence[Scalar]) -> str:
        name = self.name_subplan(subplan)
        if subplan.comparison is not None:
            return f"({self._listed(operands)} {comparator_of(subplan.comparison)} {subplan.kind.name} ({name}))"
        return f"({name})" if subplan.kind is SubQueryKind.VALUE else f"{subplan.kind.name}({name})"

    def _call(self, node: Call) -> str:
        if node.routine is not None:
            return f"{quoted_name(node.routine.routine.name)}({self._listed(node.arguments)})"
        if node.reduction is not None:
            return f"{node.reduction.name}({'DISTINCT ' * node.reduction.is_distinct}{self._listed(node.arguments)})"
        has_session = node.overload.reads_catalog or node.overload.setting is not None
        arguments = list(map(self.text, node.arguments[: -1 if has_session else None]))
        name = "-" if node.name == "neg" else node.name
        if name in ("ARRAY", "ARRAY_OF_ARRAYS"):
            return f"ARRAY[{_cut(', '.join(arguments))}]"
        if name.isidentifier() or len(arguments) > 2:
            listed = ", ".join(arguments) or ("*" if name == "count" else "")
            keys, is_distinct = (node.order, node.is_distinct) if isinstance(node, AggregateCall) else ((), False)
            order = f" ORDER BY {', '.join(map(self.key, keys))}" if keys else ""
            return f"{name.lower()}({'DISTINCT ' if is_distinct else ''}{listed}{order})"
        if name.endswith(("ANY", "ALL")):
            return f"({arguments[0]} {name[:-3]} {name[-3:]} ({arguments[1]}))"
        return f"({' '.join([*arguments[:-1], name, arguments[-1]])})"


def joined_by_and(conditions: Sequence[str]) -> str:
    """Join printed conditions."""
    return f"({' AND '.join(conditions)})" if len(conditions) > 1 else "".join(conditions)


def _is_typed_item(node: Scalar) -> bool:
    """Tell whether an item of NOT IN shows its type: it is an integer, or a cast of a constant."""
    is_cast = isinstance(node, Cast) and not node.type.is_array
    inner = node.operands[0] if is_cast else node
    if not isinstance(inner, Constant) or inner.value is None or isinstance(inner.value, bool):
        return False
    return is_cast or inner.type.is_integer


def _value(value: Datum, type_: SqlType) -> str:
    if value is None or isinstance(value, bool):
        return "NULL" if value is None else str(value).lower()
    text = _cut(format_text(value, type_))
    return text if type_.is_integer or type_.name is TypeName.DECIMAL else f"{quoted_text(text)}::{type_}"


def _cut(text: str) -> str:
    return text if len(text) <= VALUE_CHARS_MAX else f"{text[:VALUE_CHARS_MAX]}…"
