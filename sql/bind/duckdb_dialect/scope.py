"""The names that an expression can see, and the facts that a translation asks the database for.  Names match in any letter case."""

import enum
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple, TypeAlias

from dsdb.sql.bind.duckdb_dialect.nested import member, struct_of
from dsdb.sql.bind.duckdb_dialect.values import Has, Value, string
from dsdb.sql.errors import AmbiguousColumnError, UndefinedColumnError
from dsdb.sql.parse.duckdb_parser import refusal
from dsdb.sql.text.names import quoted_name
from dsdb.sqlglot_copy import exp

Answer: TypeAlias = Sequence[tuple[str, ...]]


class Wanted(enum.Enum):
    """What to find out about a query."""

    COLUMNS = "the name and the type of each column"
    ORIGINS = "for each column, the oid of its table and its number there"
    ROWS = "its rows, as texts"
    GIVEN = "for each column of the client's table with this name: its name, its type if it is JSONB, and a word if it is virtual"


class Question(NamedTuple):
    """Asks the database about a query."""

    sql: str
    wanted: Wanted


class QuestionError(Exception):
    """The translation needs an answer first."""

    def __init__(self, question: Question) -> None:
        self.question = question


class Column(NamedTuple):
    """A named value.  is_hidden: only a name with its table finds it, because USING has merged it.

    is_virtual: `*` leaves it out, and other columns of its name hide it, as the `filename` of a file.
    is_merged: USING has made it of two hidden columns, and positions such as `#2` count only those.
    """

    name: str
    value: Value
    table: str = ""
    is_hidden: bool = False
    is_virtual: bool = False
    is_merged: bool = False


class Query(NamedTuple):
    """A translated query."""

    sql: str
    names: Sequence[str]
    types: Sequence[str]


class Source(NamedTuple):
    """A translated part of FROM.  conditions: for WHERE, from its semi-joins."""

    sql: str
    columns: Sequence[Column]
    conditions: tuple[str, ...] = ()
    alias: str = ""


@dataclass
class Translation:
    """The state of one statement's translation.  The two functions let lower modules call those that import them."""

    parameters: Sequence[str]
    answers: Mapping[Question, Answer]
    query: Callable[[exp.Expr, "Scope"], Query]
    value: Callable[[exp.Expr, "Scope"], Value]
    is_stored: bool
    """Whether it is kept as a view or a prepared statement, and so must not depend on rows."""
    aliases: set[str] = field(default_factory=set)
    volatile_calls: int = 0
    expansions: int = 0
    """How many calls of macros it has."""
    as_of: str = ""
    """Its AS OF SYSTEM TIME, which also applies to the questions."""

    def ask(self, sql: str, wanted: Wanted = Wanted.COLUMNS) -> Answer:
        """Return the answer to a question.  Raises QuestionError."""
        if (question := Question(sql if wanted is Wanted.GIVEN else sql + self.as_of, wanted)) not in self.answers:
            raise QuestionError(question)
        return self.answers[question]

    def alias(self, name: str) -> str:
        """Return an alias that the statement has nowhere else."""
        while name in self.aliases or name.startswith("items"):
            name = f"_{name}{len(self.aliases)}"
        self.aliases.add(name)
        return quoted_name(name)


@dataclass
class Scope:
    """The names of one query or lambda."""

    translation: Translation
    outer: "Scope | None" = None
    columns: Sequence[Column] = ()
    outputs: list[Column] = field(default_factory=list)
    """Those with an alias, which other clauses may use."""
    windows: dict[str, exp.Expr] = field(default_factory=dict)
    tables: dict[str, Query] = field(default_factory=dict)
    """The queries of WITH, with their new names as their SQL."""
    definitions: tuple[str, ...] = ()
    """Their SQL."""
    grouped: Sequence[str] | None = None
    """In HAVING, outside of aggregates: the keys of GROUP BY.  An alias hides all other columns there."""
    expanded: Value | None = None
    """The column that COLUMNS(…) stands for at present."""
    cell: Sequence[str] = ()
    """In PIVOT: the conditions for the rows of aggregates."""
    used: list[Column] = field(default_factory=list)
    """The columns that expressions have named."""
    arguments: Mapping[str, Value] = field(default_factory=dict)
    """In a macro: the values of its parameters, which hide columns."""
    depth: int = 0

    def inner(self, columns: Sequence[Column] = ()) -> "Scope":
        """Return a scope within this one."""
        return Scope(
            self.translation,
            self,
            columns,
            tables=dict(self.tables),
            definitions=self.definitions,
            arguments=self.arguments,
            depth=self.depth + 1,
        )

    def alone(self, sql: str) -> str:
        """Return a query with the WITH that it needs to run by itself."""
        return f"WITH RECURSIVE {', '.join(self.definitions)} {sql}" if self.definitions else sql

    def value(self, node: exp.Expr) -> Value:
        """Translate an expression."""
        return self.translation.value(node, self)

    def query(self, node: exp.Expr) -> Query:
        """Translate a query within this scope."""
        return self.translation.query(node, self)

    def find(self, name: str, table: str = "") -> Column:
        """Resolve a name: to a column, else to an alias, else in the outer scope.  Raises SqlErrors."""
        if not table and name.lower() in self.arguments:
            return Column(name, self.arguments[name.lower()])
        columns, outputs = matching(self.columns, name, table), [] if table else matching(self.outputs, name)
        if outputs and (not columns or (self.grouped is not None and columns[0].value.sql not in self.grouped)):
            if Has.VOLATILE in outputs[0].value.has:
                raise refusal(f'using the alias "{name}" of a volatile expression')
            columns = [each._replace(name=name) for each in outputs]
        if not columns and not table:
            columns = [each for each in self.columns if each.is_virtual and each.name.lower() == name.lower()]
        if not columns and self.outer is not None:
            return self.outer.find(name, table)
        self.used.append(only(columns, f"{table}.{name}" if table else name))
        return self.used[-1]

    def find_path(self, names: Sequence[str]) -> Column:
        """Resolve names with dots: a column or the row of a table, and fields within it.  Raises SqlErrors."""
        try:
            column, rest = (self.find(names[1], names[0]), names[2:]) if names[1:] else (self.find(names[0]), names[1:])
        except UndefinedColumnError as error:
            if not names[1:] and (row := [each for each in stored_columns(self.columns) if each.table.lower() == names[0].lower()]):
                self.used += row
                return Column(names[0], struct_of([each.name for each in row], [each.value for each in row]))
            try:
                column, rest = self.find(names[0]), names[1:]
            except UndefinedColumnError:
                raise error from None
        for name in rest:
            column = Column(name, member(column.value, string(name)))
        return column

    def source(self, query: Query, table: str = "", names: Sequence[str] = ()) -> Source:
        """Return a query as a part of FROM.  names: new ones for its first columns."""
        return self.aliased(query._replace(sql=f"({query.sql})"), table, names)

    def aliased(self, relation: Query, table: str, names: Sequence[str]) -> Source:
        """Do the same for the name of a table, or a call."""
        alias, names = self.translation.alias(table or "subquery"), renamed(relation.names, names)
        columns = [
            Column(name, Value(f"{alias}.{quoted_name(name)}", type_, Has.COLUMN), table) for name, type_ in zip(names, relation.types)
        ]
        renaming = "" if names == list(relation.names) else f"({', '.join(map(quoted_name, names))})"
        return Source(f"{relation.sql} AS {alias}{renaming}", columns, alias=alias)


def matching(columns: Iterable[Column], name: str, table: str = "") -> list[Column]:
    """Return the columns that a name may mean."""
    name, table = name.lower(), table.lower()
    return [each for each in columns if each.name.lower() == name and (each.table.lower() == table if table else not each.is_hidden)]


def stored_columns(columns: Iterable[Column]) -> list[Column]:
    """Return the columns that are not virtual."""
    return [each for each in columns if not each.is_virtual]


def only(columns: Sequence[Column], name: str) -> Column:
    """Return the only match of a name.  Raises UndefinedColumnError, AmbiguousColumnError."""
    if not columns:
        raise UndefinedColumnError(f'column "{name}" does not exist')
    if len(columns) > 1:
        raise AmbiguousColumnError(f'column reference "{name}" is ambiguous')
    return columns[0]


def renamed(names: Sequence[str], first: Sequence[str] = ()) -> list[str]:
    """Replace the first names, and number repeated ones."""
    if len(first) > len(names):
        raise refusal("an alias with more names than its table has columns")
    found: dict[str, str] = {}
    for name in (*first, *names[len(first) :]):
        unique, number = name, 0
        while unique.lower() in found:
            number += 1
            unique = f"{name}_{number}"
        found[unique.lower()] = unique
    return list(found.values())


def select(outputs: Sequence[Column], clauses: str, verb: str = "SELECT") -> Query:
    """Return the query of some outputs."""
    items = ", ".join([f"{each.value.sql} AS {quoted_name(each.name)}" for each in outputs])
    return Query(f"{verb} {items} {clauses}", [each.name for each in outputs], [each.value.type for each in outputs])
