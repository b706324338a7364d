"""Draws names, values and expressions that fit the present schema, and registers the kinds of steps that use them.

Names and values come from short lists, so that they collide: keys repeat, references find their rows, names are taken.
"""

import random
from collections.abc import Callable, Iterable, Sequence
from typing import NamedTuple

from tests.lives.life import Life
from tests.lives.schema import Column, Named, Relation, Schema, quoted
from tests.lives.script import Step

COLUMN_NAMES = ("a", "b", "c", "d", "e", "f", "g", "h", "Qty", "two words", "select", "größe", "call$x", "it's", 'q"q', "value")
RELATION_NAMES = ("t", "u", "v", "w", "x", "y", "z", "Order", "my table", "a.b", "user", "o'clock")
TYPES = (
    *("int", "int", "int", "bigint", "smallint", "numeric(8,2)", "numeric", "double precision", "text", "text", "varchar(3)"),
    *("varchar(20)", "bool", "date", "timestamp", "timestamptz", "timestamptz", "uuid", "bytea", "jsonb", "int[]", "timestamptz[]"),
    *("macaddr", "inet", "int4range", "tstzrange", "tsvector"),
    *("timestamptz(6)", "timetz", "interval day to second(1)", "numeric(50,2)"),
)
TEXTS = ("", "a", "b", "ab", "Ab", "7", "12", "longer text", "it's", "(", "ß€", "a,b", '"', "--", "overriding", "value", "$1 ?", "\\")
_TIMES = ("2020-03-01 00:00", "2020-02-29 20:30", "2020-03-08 12:00:00.5", "1999-12-31 23:59:59", "2090-07-01 06:00")
VALUES: dict[str, Sequence[str]] = {
    "int": tuple(map(str, (*range(12), 0, 1, 2, 3, -1, 100))),
    "numeric": ("0", "1", "2", "1.5", "-2.25", "19.99", "0.125", "1000"),
    "float": ("0", "1", "2.5", "-0.25", "1024"),
    "text": TEXTS,
    "bool": ("true", "false"),
    "date": ("2020-03-01", "2020-02-29", "1999-12-31", "2090-07-01"),
    "timestamp": _TIMES,
    "timetz": ("10:00+01", "09:00+00", "23:59:59.5-03:30", "00:00+14"),
    "interval": ("1 day", "24:00", "-1 days +02:00:00.26", "0"),
    "timestamptz": (*_TIMES, "2020-03-01 00:00+00", "2020-03-01 08:00+09"),
    "uuid": tuple(f"{digit * 8}-0000-4000-8000-00000000000{digit}" for digit in "01af"),
    "macaddr": ("08:00:2b:01:02:03", "08002B-010204", "ff-ff-ff-ff-ff-ff", "0:0:0:0:0:0"),
    "inet": ("10.1.2.3", "10.1.2.3/8", "10.0.0.0/8", "9.255.0.1/32", "::1", "2001:DB8:0::1/64"),
    "int4range": ("empty", "[1,5)", "(0,4]", "[1,10]", "(,3)", "[2,)"),
    "tstzrange": ("empty", "[2020-03-01,2020-03-08 12:00:00.5)", "(,2020-03-01 08:00+09]", "[2020-02-29 20:30,)"),
    "tsvector": ("", "a", "a:1 b:2A", "b:1 'it''s':3", "ab:2,5C größe"),
    "hstore": ("", "k=>a", "k=>NULL,m=>1", 'm=>1, "it\'s"=>"a\\"b"', "k=>ab,k=>c"),
    "money": ("0", "1", "$1,234.505", "(2.50)", "9"),
    "xml": ("", "a", "<b/>", "<b k='1'>ß &amp;</b><c/>"),
    "point": ("0,0", "(1,1.5)", "(-3,1e20)", "(2,2)"),
    "polygon": ("0,0", "((0,0),(0,3),(3,0))", "(5,5),(6,7),(7,5.5)"),
    "ltree": ("", "a", "a.b", "a.b.größe", "a_b", "B.a"),
    "bytea": ("\\x", "\\x00", "\\x61ff", "abc"),
    "jsonb": ('{"k": 1}', '{"k": "a", "m": [1, 2]}', "{}", "[1]", '"12"', '{"k": null}'),
    "int[]": ("{}", "{1}", "{1,2,3}", "{2,NULL}", "{{1,2},{NULL,3}}", "[0:1]={1,2}"),
    "row": ("(1,a)", "(1,)", "(,)", '(2,"a,b")', '(,"")', "(7,ab)"),
    "timestamp[]": ("{}", "{2020-03-01}"),
    "timestamptz[]": ("{}", "{2020-03-01}", '{"2020-02-29 20:30+00",NULL}'),
}
"""For each class of types, values as text."""
_EXPRESSIONS: dict[str, Sequence[tuple[str, str]]] = {
    "int": (("int", "{} % 5"), ("int", "({} / 2 + 1)"), ("int", "coalesce({}, 0)"), ("text", "length({})"), ("bool", "{}::int"),
            ("row", "({}).n"), ("int[]", "cardinality({})"), ("int[]", "{}[1]"), ("date", "({} - DATE '2020-01-01')")),
    "numeric": (("numeric", "({} + 1)"), ("numeric", "round({}, 1)"), ("int", "({} * 0.5)"), ("timestamptz", "extract(hour FROM {})")),
    "float": (("float", "({} / 2)"), ("int", "{}::float8")),
    "text": (("text", "lower({})"), ("text", "({} || 'x')"), ("text", "left({}, 2)"), ("int", "{}::text"), ("jsonb", "({} ->> 'k')"),
             ("enum", "{}::text"), ("timestamptz", "{}::text"), ("text", "nullif({}, '')"), ("hstore", "({} -> 'k')")),
    "bool": (("int", "({} > 2)"), ("text", "({} !~ 'a' IS NULL)"), ("bool", "(NOT {})"), ("tsvector", "({} @@ 'a:* & !b')"),
             ("jsonb", "({} ? E'k')"), ("hstore", "({} ? 'k')"), ("ltree", "({} <@ 'a')"), ("ltree", "({} ~ '*.b.*')")),
    "date": (("date", "({} + 1)"), ("timestamp", "{}::date"), ("timestamptz", "{}::date")),
    "timestamp": (("timestamp", "({} + INTERVAL '1 day')"), ("timestamptz", "({} AT TIME ZONE 'UTC')"), ("timestamptz", "{}::timestamp")),
    "timestamptz": (("timestamptz", "date_trunc('day', {})"), ("timestamp", "{}::timestamptz"), ("date", "{}::timestamptz")),
    "jsonb": (("jsonb", "({} -> 'm')"),),
    "hstore": (("hstore", "({} || 'n=>1')"), ("hstore", "delete({}, 'k')"), ("hstore", "hstore('k', {} -> 'm')")),
    "ltree": (("ltree", "({} || 'c')"),),
    "int[]": (("int[]", "array_replace({}, 2, 1)"), ("int[]", "({})[1:2]")),
    "tsvector": (("text", "to_tsvector('english', {})"), ("tsvector", "setweight({}, 'B')")),
}  # fmt: skip
"""For each class, expressions of it that cannot fail: the class of the argument, and the text."""


class UnfitError(Exception):
    """The database has nothing to which this kind of step applies."""


def literal(text: str) -> str:
    return "'" + text.replace("'", "''") + "'"


def listed(items: Iterable[object]) -> str:
    return ", ".join(map(str, items))


class Draw:
    """The choices of one step."""

    def __init__(self, chance: random.Random, life: Life, session: str) -> None:
        self.random, self.life = chance, life
        self.session = life.sessions[session]

    @property
    def schema(self) -> Schema:
        return self.life.schema(self.session)

    def chance(self, share: float) -> bool:
        return self.random.random() < share

    def maybe(self, text: str, share: float = 0.3) -> str:
        return text if self.chance(share) else ""

    def pick[T](self, items: Iterable[T]) -> T:
        """Raises UnfitError if there is none."""
        if not (items := list(items)):
            raise UnfitError
        return self.random.choice(items)

    def one[T](self, *items: T) -> T:
        return self.pick(items)

    def some[T](self, items: Iterable[T], most: int = 2) -> list[T]:
        """Return at least one of the items.  Raises UnfitError."""
        if not (items := list(items)):
            raise UnfitError
        return self.random.sample(items, self.random.randint(1, min(most, len(items))))

    # Names

    def relation(self, kinds: str = "r") -> Relation:
        return self.pick(self.schema.of_kind(kinds))

    def name(self, named: Named) -> str:
        """Name an object, without its schema mostly if the search path finds it."""
        return quoted(named.name) if named.is_visible and self.chance(0.7) else str(named)

    def fresh(self, names: Sequence[str], taken: Iterable[str]) -> str:
        """Return a name that is not taken, or rarely any."""
        taken = set() if self.chance(0.04) else set(taken)
        return self.pick(name for name in names if name not in taken)

    def new_name(self, names: Sequence[str] = RELATION_NAMES) -> str:
        """Name a new object, with or without a schema.  Other schemas may have the name."""
        schema = self.pick(self.schema.schemas) if self.chance(0.4) else None
        others = (*self.schema.relations, *self.schema.enums, *self.schema.domains)
        name = quoted(self.fresh(names, (each.name for each in others if (each.schema == schema if schema else each.is_visible))))
        return f"{quoted(schema)}.{name}" if schema else name

    def new_column(self, others: Iterable[Column]) -> Column:
        name = self.fresh(COLUMN_NAMES, (column.name for column in others))
        if self.schema.enums and self.chance(0.15):
            enum = self.pick(self.schema.enums)
            return Column(name, self.name(enum), enum.labels)
        if self.schema.of_kind("c") and self.chance(0.15):
            return Column(name, self.name(self.relation("c")), is_row=True)
        if self.schema.domains and self.chance(0.15):
            return Column(name, self.name(self.pick(self.schema.domains)), is_domain=True)
        return Column(name, self.pick(TYPES))

    def role(self) -> str:
        return quoted(self.pick(self.schema.roles))

    # Values

    def text_for(self, column: Column) -> str:
        """Return a value as text.  Most fit the column."""
        if column.type == "bigint" and self.chance(0.1):
            return "5000000000"
        if column.sort == "int" and (column.is_key or column.is_unique) and self.chance(0.5):
            return str(self.random.randrange(60))
        values = column.labels or VALUES.get(column.sort, ())
        return self.pick(value for value in values if "(3)" not in column.type or len(value) <= 3 or self.chance(0.1))

    def constant(self, column: Column) -> str:
        text = self.text_for(column)
        if column.sort in ("int", "numeric", "bool") and self.chance(0.9):
            return text
        if column.sort == "timestamptz[]" and self.chance(0.3):
            return "'{2020-03-01}'::timestamp[]::timestamptz[]"
        if column.sort == "row" or (column.sort == "enum" and self.chance(0.3)):
            return f"{literal(text)}::{column.type}"
        return f"$q${text}$q$" if self.chance(0.05) else literal(text)

    def value(self, column: Column) -> str:
        """Return a constant or NULL."""
        return "NULL" if self.chance(0.02 if column.is_required else 0.15) else self.constant(column)

    # Expressions

    def expression(self, sort: str, columns: Sequence[Column], prefix: str = "") -> str:
        """Return an expression of a class over one of the columns.  It cannot fail, but may depend on the time zone."""
        forms = (*_EXPRESSIONS.get(sort, ()), *([(sort, "{}")] if sort != "enum" else []))
        return self.pick(form.format(f"{prefix}{column}") for needed, form in forms for column in columns if column.sort == needed)

    def any_expression(self, columns: Sequence[Column]) -> str:
        sorts = {column.sort for column in columns}
        sort = self.pick(sort for sort, forms in _EXPRESSIONS.items() if sorts & {each for each, _ in forms})
        return self.expression(sort, columns)

    def condition(self, columns: Sequence[Column], prefix: str = "") -> str:
        """Return a condition that cannot fail."""
        if self.chance(0.2):
            return f"({self.condition(columns, prefix)} {self.one('AND', 'OR')} {self.condition(columns, prefix)})"
        column = self.pick(columns)
        name = f"{prefix}{column}"
        if self.chance(0.12):
            return f"{name} IS {self.maybe('NOT ', 0.7)}NULL"
        if column.sort == "text" and self.chance(0.3):
            return self.one(f"{name} <> ''", f"{name} LIKE 'a%'", f"lower({name}) = 'ab'", f"length({name}) < 5")
        if column.sort == "int" and self.chance(0.2):
            return self.one(f"{name} % 2 = 0", f"{name} BETWEEN 1 AND 8", f"{name} = ANY ('{{1,2,5}}')")
        if column.sort == "timestamptz" and self.chance(0.15):
            return f"{name} < now()"
        if self.chance(0.15):
            return f"{name} {self.maybe('NOT ')}IN ({self.constant(column)}, {self.constant(column)})"
        return f"{name} {self.one('=', '=', '<>', '<>', '<', '>=', 'IS DISTINCT FROM')} {self.constant(column)}"

    def where(self, columns: Sequence[Column], prefix: str = "") -> str:
        """Return a WHERE, often on the primary key, or nothing."""
        key = [column for column in columns if column.is_key]
        if key and self.chance(0.3):
            return " WHERE " + " AND ".join(f"{prefix}{column} = {self.constant(column)}" for column in key)
        return f" WHERE {self.condition(columns, prefix)}" if self.chance(0.75) else ""

    def matching(self, column: Column, columns: Sequence[Column]) -> Column:
        """Return one of the columns that can be compared with a column."""
        return self.pick(each for each in columns if each.sort == column.sort and (each.sort != "enum" or each.type == column.type))


Steps = str | Step | Iterable[str | Step]
"""A text is a statement of the current session.  Each step of a generator runs before the next is drawn."""


class Kind(NamedTuple):
    name: str
    draw: Callable[[Draw], Steps]
    weight: int


KINDS: dict[str, Kind] = {}
HABITS: list[Callable[[Draw], Steps]] = []


def kind(weight: int = 1) -> Callable[[Callable[[Draw], Steps]], Callable[[Draw], Steps]]:
    """Define a kind of step.  weight: how often it is drawn, relative to the others."""

    def register(function: Callable[[Draw], Steps]) -> Callable[[Draw], Steps]:
        assert function.__name__ not in KINDS, function.__name__
        KINDS[function.__name__] = Kind(f"{function.__module__.rpartition('.')[2]}.{function.__name__}", function, weight)
        return function

    return register


def habit(function: Callable[[Draw], Steps]) -> Callable[[Draw], Steps]:
    """Define steps that may come before any other, to leave a state in which most steps fail."""
    HABITS.append(function)
    return function
