"""Prints planned scalars for people: with the user's names, the values of parameters, and PostgreSQL's parentheses.

The text is never parsed again.  It leaves out casts that change no value, and calls dsdb's internal functions by their names.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import TypeAlias

from sqlglot import exp

from dsdb.sql.bind.bound import arguments_of, call_of, constant_of, is_constant, is_distinct, routine_of, type_of
from dsdb.sql.bind.call_clauses import order_by_of
from dsdb.sql.bind.facts import COMPUTED_VALUE, OUTER_COLUMN, PARAMETER
from dsdb.sql.bind.reductions import reduction_of
from dsdb.sql.bind.relational import SubQueryKind
from dsdb.sql.bind.scalars.binder import STATEMENT_VALUES
from dsdb.sql.bind.stored.expression_printer import ExpressionPrinter, Level, Printed, Style
from dsdb.sql.functions import OVERLOADS
from dsdb.sql.parse.dialect.nodes import SYMBOLS
from dsdb.sql.plan.operators import Subplan, subplan_of, subplans_in
from dsdb.sql.text.names import quoted_name, quoted_text
from dsdb.sql.types.sql_type import SqlType, TypeName
from dsdb.sql.types.text_format import format_text
from dsdb.storage.datum import Datum

VALUE_CHARS_MAX = 1_000
"""A longer value, or list of values, is cut."""


Parameters: TypeAlias = Sequence[Datum]
"""The values of the statement's parameters, without the statement values."""


class ScalarPrinter(ExpressionPrinter):
    """Prints the scalars of one node.  columns: the text of each, by engine name.  name_subplan: adds a sub-query to the plan."""

    def __init__(self, columns: Mapping[str, str], parameters: Parameters, name_subplan: Callable[[Subplan], str]) -> None:
        super().__init__(Style.POSTGRES)
        self._columns = columns
        self._values = parameters
        self.name_subplan = name_subplan

    def conjunction(self, conditions: Sequence[exp.Expr]) -> str:
        """Print conditions that must all hold."""
        return joined_by_and(list(map(self.text, conditions)))

    def name_subplans(self, scalars: Sequence[exp.Expr]) -> None:
        """Add the sub-queries of scalars that are not printed to the plan."""
        for subplan in [subplan for node in scalars for subplan in subplans_in(node)]:
            self.name_subplan(subplan)

    def sort_key(self, node: exp.Expr) -> str:
        """Print a key of an order as any other scalar."""
        return self.text(node)

    def _printed(self, node: exp.Expr) -> Printed:
        if is_constant(node):
            return _value(constant_of(node), type_of(node))
        if isinstance(node, exp.Column):
            return Printed(self._columns.get(node.name, node.name))
        if isinstance(node, exp.Parameter):
            return self._parameter(node)
        if (subplan := subplan_of(node)) is not None:
            return Printed(self._subplan(subplan, node.expressions))
        if (called := routine_of(node)) is not None:
            return Printed(f"{quoted_name(called.routine.name)}({self.listed(node.expressions)})")
        if (reduction := reduction_of(node)) is not None:
            return Printed(f"{reduction.name}({'DISTINCT ' * reduction.is_distinct}{self.listed(node.expressions)})")
        if (key := call_of(node)) is not None:
            overload = OVERLOADS[key]
            return Printed(self._bound_call(node, overload.name, reads_session=overload.reads_catalog or overload.setting is not None))
        return self._plain(node) or super()._printed(node)

    def _plain(self, node: exp.Expr) -> Printed | None:
        """Print the nodes that differ from their parsed forms."""
        match node:
            case exp.Cast():
                source, target = type_of(node.this), type_of(node)
                is_silent = (source.is_integer and target.is_integer) or (source.is_text and target.is_text and target.length is None)
                return self._printed(node.this) if is_silent else Printed(f"({self.text(node.this)})::{target}", Level.CAST)
            case exp.Coalesce():
                return Printed(f"COALESCE({self.listed([node.this, *node.expressions])})")
            case exp.Not(this=exp.Is(expression=exp.Null())):
                return Printed(f"({self.text(node.this.this)} IS NOT NULL)")
            case exp.In():
                return Printed(f"({self.text(node.this)} = ANY (ARRAY[{_cut(self.listed(node.expressions))}]))")
        return None

    def _parameter(self, node: exp.Expr) -> Printed:
        name, number = OUTER_COLUMN.get(node), PARAMETER.of(node)
        if name is not None:
            return Printed(self._columns.get(name, name))
        if COMPUTED_VALUE.is_on(node):
            return self._printed(COMPUTED_VALUE.of(node))
        if number <= 0:
            return Printed(f"{STATEMENT_VALUES[max(number - 1, -len(STATEMENT_VALUES))][0]}()")
        return _value(self._values[number - 1], type_of(node)) if number <= len(self._values) else Printed(f"${number}")

    def _subplan(self, subplan: Subplan, operands: Sequence[exp.Expr]) -> str:
        name = self.name_subplan(subplan)
        if subplan.comparison is not None:
            return f"({self.listed(operands)} {SYMBOLS[type(subplan.comparison)]} {subplan.kind.name} ({name}))"
        return f"({name})" if subplan.kind is SubQueryKind.VALUE else f"{subplan.kind.name}({name})"

    def _bound_call(self, node: exp.Expr, name: str, *, reads_session: bool) -> str:
        arguments = list(map(self.text, arguments_of(node)[: -1 if reads_session else None]))
        name = "-" if name == "neg" else name
        if name in ("ARRAY", "ARRAY_OF_ARRAYS"):
            return f"ARRAY[{_cut(', '.join(arguments))}]"
        if name.isidentifier() or len(arguments) > 2:
            listed = ", ".join(arguments) or ("*" if name == "count" else "")
            order = f" ORDER BY {self.listed(order_by_of(node))}" if order_by_of(node) else ""
            return f"{name.lower()}({'DISTINCT ' if is_distinct(node) else ''}{listed}{order})"
        if name.endswith(("ANY", "ALL")):
            return f"({arguments[0]} {name[:-3]} {name[-3:]} ({arguments[1]}))"
        return f"({' '.join([*arguments[:-1], name, arguments[-1]])})"


def joined_by_and(conditions: Sequence[str]) -> str:
    """Join printed conditions."""
    return f"({' AND '.join(conditions)})" if len(conditions) > 1 else "".join(conditions)


def _value(value: Datum, type_: SqlType) -> Printed:
    if value is None or isinstance(value, bool):
        return Printed("NULL" if value is None else str(value).lower())
    text = _cut(format_text(value, type_))
    if type_.is_integer or type_.name is TypeName.DECIMAL:
        return Printed(text)
    return Printed(f"{quoted_text(text)}::{type_}", Level.CAST)


def _cut(text: str) -> str:
    return text if len(text) <= VALUE_CHARS_MAX else f"{text[:VALUE_CHARS_MAX]}…"
