"""What the templates of DuckDB's SQL get: printed operands that know their type and, if they are constants, their value.

    t LIKE 'a%'   ─▶   PrintedCall([Operand(c1: text), Operand('a%': text, value "a%")], result: boolean)   ─▶   (c1 LIKE 'a%')

An operand is a `str`, so a template puts it into its text as it is.  The new text has none of these facts.

Invariants:
- No template parses SQL.  What it must know about an operand is a field of `Operand`, or of a subclass.
- SQL that has lost its facts is still right.  It only misses the fast paths for constants.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import NamedTuple, Self, TypeAlias

from dsdb.sql.types.sql_type import DEFINITIONS, SqlType
from dsdb.storage.datum import Datum


class Operand(str):
    """The SQL of a value."""

    type: SqlType
    value: Datum = None
    """Of a constant that stands in the SQL.  None for NULL, and for all other SQL."""

    @classmethod
    def of(cls, sql: str, type_: SqlType, **facts: object) -> Self:
        """Make an operand.  facts: its other fields."""
        made = cls(sql)
        vars(made).update(facts, type=type_)
        return made


def typed(sql: str, type_: SqlType) -> Operand:
    """Return some SQL as an operand of a type.  It keeps its facts, also after a cast that prints nothing."""
    return sql.of(sql, type_, **vars(sql)) if isinstance(sql, Operand) else Operand.of(sql, type_)


def render_constant(value: Datum, type_: SqlType) -> str:
    """Print a constant with its type."""
    definition = DEFINITIONS[type_.name]
    return f"CAST(NULL AS {definition.duckdb_type(type_)})" if value is None else definition.duckdb_constant(value, type_)


def constant_operand(value: Datum, type_: SqlType) -> Operand:
    """Print a constant as an operand that knows its value."""
    return Operand.of(render_constant(value, type_), type_, value=value)


def value_of_operand(sql: str) -> Datum:
    """Return the value of a `constant_operand`; None for any other SQL."""
    return sql.value if isinstance(sql, Operand) else None


def literal_of(operand: Operand) -> str | None:
    """Return the value of a constant whose datum is a text; None for other operands."""
    return operand.value if isinstance(operand.value, str) else None


class PrintedCall(NamedTuple):
    """The printed parts of a call.  The last three are for aggregates, and bring their blanks: `f(distinct x order)clause`."""

    operands: Sequence[Operand]
    result: SqlType
    distinct: str = ""
    order: str = ""
    clause: str = ""
    """FILTER and OVER."""

    @classmethod
    def of(cls, texts: Iterable[str], types: Iterable[SqlType], result: SqlType) -> Self:
        """Make the call of a scalar function."""
        return cls(list(map(typed, texts, types)), result)

    @property
    def types(self) -> list[SqlType]:
        """The types of its operands."""
        return [operand.type for operand in self.operands]

    @property
    def listed(self) -> str:
        """Its operands, with commas between them."""
        return ", ".join(self.operands)

    def with_texts(self, texts: Iterable[str]) -> Self:
        """Return it with other SQL for the same operands, such as the parameters of a lambda."""
        return self._replace(operands=list(map(typed, texts, self.types)))

    def printed(self, template: "str | DuckdbRule") -> str:
        """Print it by a rule, or by a format string: {0}, {1}, … are the operands, {all} is their list, {d}, {o} and {c} the clauses."""
        if isinstance(template, str):
            return template.format(*self.operands, all=self.listed, d=self.distinct, o=self.order, c=self.clause)
        return template(self)


DuckdbRule: TypeAlias = Callable[[PrintedCall], str]
"""Prints the calls of an overload."""


def once(body: Callable[..., str], *operands: str) -> str:
    """Print an expression that uses its operands several times.  body: prints it; it may use no other column, aggregate or sub-query.

        once(lambda text: f"CASE WHEN {text} <> '' THEN {text} END", "lower(c1)")
            ─▶  invoke(lambda operand_0: CASE WHEN operand_0 <> '' THEN operand_0 END, lower(c1))

    DuckDB evaluates each copy of an expression inside CASE.  `invoke` costs nothing measurable for each row.
    """
    if all(operand.isidentifier() for operand in operands):
        return body(*operands)
    names = [f"operand_{place}" for place in range(len(operands))]
    return invoked(body(*names), dict(zip(names, operands)))


def invoked(body: str, values: Mapping[str, str]) -> str:
    """Print an expression that has names for some values."""
    return f"invoke(lambda {', '.join(values)}: {body}, {', '.join(values.values())})"
