"""Draws a table with its constraints and indexes, and statements that change many of its rows.

    parents ◀── t ◀── children        a row of t is made from a number n, which decides its primary key

Sources have two columns: i, the number of a row, and w, its place in the source.  Numbers come from a short interval, so that keys
collide.  At most one expression of a statement can fail, because the two ways need not meet faults in the same order.
"""

import random
from typing import Any, NamedTuple

import pyarrow as pa

import dsdb
from dsdb.driver.connection import Connection

NUMBERS = 60
KEYS: tuple[tuple[dict[str, tuple[str, str]], str], ...] = (
    ({"k": ("int", "{}")}, "(k)"),
    ({"k": ("bigint", "({}) * 3000000000 - 9000000000")}, "(k DESC)"),
    ({"k": ("int", "{}")}, "(k) USING HASH WITH (buckets = 3)"),
    ({"k": ("text", "'k' || ({})")}, "(k)"),
    ({"k": ("char(6)", "({})::text || ' '")}, "(k)"),
    ({"k": ("uuid", "md5(({})::text)::uuid")}, "(k)"),
    ({"k": ("numeric", "({}) * 0.50")}, "(k)"),
    ({"k": ("float8", "({})::float8 / 4 - 2")}, "(k)"),
    ({"k": ("date", "DATE '1969-12-01' + ({})::int")}, "(k)"),
    ({"k": ("smallint", "({}) % 3"), "l": ("text", "repeat('é', ({})::int / 3)")}, "(k, l DESC)"),
    ({"k": ("int", "{}")}, ""),
)
"""Type and expression of each column of a key, and the PRIMARY KEY; without one, k is UNIQUE."""
VALUES: dict[str, tuple[str, tuple[str, ...]]] = {
    "u": ("int", ("{i}", "{i}", "{i}", "nullif({i}, {i} / 4 * 4)", "{i} + 1000")),
    "a": ("int NOT NULL DEFAULT 1 CHECK (a < 500)", ("{i} % 7", "{w} % 5", "3")),
    "b": ("varchar(8) DEFAULT 'new'", ("'B' || {w} % 9", "nullif('b' || {i} % 4, 'b0')", "NULL", "''")),
    "p": ("int", ("{w} % 5", "nullif({i} % 5, 2)", "4")),
    "d": ("numeric(8,2)", ("{w} * 1.005", "{i} / 3", "NULL")),
    "f": ("float8", ("{i}::float8 / 3", "CASE WHEN {w} % 4 = 0 THEN 'NaN'::float8 ELSE '-0'::float8 END")),
    "m": ("numeric", ("{w} * 0.10", "{i} / 4.0")),
    "j": ("jsonb", ("jsonb_build_object('w', {w})", "'[1.50]'::jsonb", "NULL")),
    "r": ("int[]", ("ARRAY[{i}, NULL, {w}]::int[]", "'{{}}'::int[]")),
    "z": ("timestamptz", ("TIMESTAMPTZ '2020-03-01 00:00+00' + {w} * INTERVAL '7 hours'", "DATE '2020-01-01' + {i}::int")),
}
"""Definition of each further column, and values for it."""
CHANGES = {
    "u": ("t.u + 1", "-t.u", "NULL"),
    "a": ("t.a + 1", "DEFAULT", "(SELECT max(id) FROM parents)", "CASE WHEN t.a = 0 THEN 0 ELSE 12 / t.a END"),
    "b": ("upper(t.b)", "DEFAULT", "left(t.b || t.n, 8)"),
    "p": ("(t.p + 1) % 5",),
    "d": ("t.d / 3", "nullif(t.f, 'NaN')"),
    "m": ("t.m + 0.500", "t.d"),
    "j": ("""t.j || '{"x": null}'""",),
    "r": ("t.r[2:] || t.a",),
    "z": ("t.z + INTERVAL '1 month'",),
}
"""New values that depend on the old row."""
FAULTS = {
    "a": ("nullif({i} % 9, 0)", "{i} * 10", "6 / ({i} % 11)"),
    "b": ("repeat('x', {i}::int % 10)",),
    "p": ("{i} % 6",),
    "u": ("{i} / 2",),
}
"""Values that some rows cannot have."""
INDEXES = (
    *("(a)", "(b DESC, a)", "(p) INCLUDE (d, j)", "(lower(b))", "(d) WHERE a > 2", "(f)", "(m, z DESC)", "((r[1]))", "(n)"),
    "USING HASH (a, b) WITH (buckets = 2)",
)
UNIQUE = (
    ("CREATE UNIQUE INDEX ON t (u)", "(u)"),
    ("CREATE UNIQUE INDEX ON t (u DESC) INCLUDE (b)", "(u)"),
    ("CREATE UNIQUE INDEX ON t (u) WHERE a < 4", "(u) WHERE a < 4"),
    ("CREATE UNIQUE INDEX ON t ((u * 2))", "((u * 2))"),
    ("CREATE UNIQUE INDEX ON t (n, u) NULLS NOT DISTINCT", "(n, u)"),
    ("ALTER TABLE t ADD UNIQUE (u) DEFERRABLE", None),
    ("ALTER TABLE t ADD UNIQUE (u) DEFERRABLE INITIALLY DEFERRED", None),
)
"""Unique indexes, each with its target for ON CONFLICT."""
ACTIONS = ("ON DELETE CASCADE ON UPDATE CASCADE", "ON DELETE SET NULL ON UPDATE CASCADE", "DEFERRABLE INITIALLY DEFERRED", "")


class Statement(NamedTuple):
    """is_ordered: its rows come in a known order."""

    sql: str
    parameters: tuple[Any, ...] = ()
    is_ordered: bool = False


class RandomChanges:
    """One table, and statements for it."""

    def __init__(self, seed: int) -> None:
        self.random = chance = random.Random(seed)
        self.key, primary = KEYS[seed % len(KEYS)]
        key = ", ".join(self.key)
        columns = [f"{name} {kind}" for name, (kind, _) in (self.key | VALUES).items()]
        columns += ["n int NOT NULL", f"PRIMARY KEY {primary}" if primary else "UNIQUE (k)", "s serial"]
        generated = self.chance(0.5)
        self.shown = ", ".join(f"t.{name}" for name in [*self.key, "n", *VALUES, *["g"] * generated])
        """All columns but s: a statement that fails may take more numbers in one way than in the other."""
        columns += ["g int GENERATED ALWAYS AS (a * 2 + length(b)) STORED"] * generated
        columns += ["FOREIGN KEY (p) REFERENCES parents ON DELETE SET NULL"] * self.chance(0.6)
        self.targets = [f"({key})"] * 2
        self.definitions = [
            "CREATE TABLE parents (id int PRIMARY KEY)",
            "INSERT INTO parents SELECT generate_series(0, 4)",
            f"CREATE TABLE t ({', '.join(columns)})",
            *(f"CREATE INDEX ON t {index}" for index in chance.sample((*INDEXES, *["(g)"] * generated), chance.randrange(4))),
        ]
        self.is_deferrable = False
        if self.chance(0.7):
            definition, target = chance.choice(UNIQUE)
            self.definitions.append(definition)
            self.targets += [target] if target else []
            self.is_deferrable = target is None
        references = f", FOREIGN KEY ({key}) REFERENCES t ({key}) {chance.choice(ACTIONS)}" * self.chance(0.5)
        self.definitions.append(f"CREATE TABLE children ({', '.join(columns[: len(self.key)])}, n int PRIMARY KEY{references})")
        self._may_fail = False

    def chance(self, share: float) -> bool:
        return self.random.random() < share

    def statement(self) -> Statement:
        """Draw a statement."""
        self._may_fail = self.chance(0.2)
        kinds = [self.upsert] * 5 + [self.merge] * 4 + [self.update] * 3 + [self.delete, self.insert, self.change_others]
        return self.random.choice(kinds)()

    def first_rows(self) -> Statement:
        """Return the statement that fills the table."""
        row = self._row("i", "i") | {"u": "i"}
        return Statement(f"INSERT INTO t ({', '.join(row)}) SELECT {', '.join(row.values())} FROM generate_series(0, 40, 2) AS q (i)")

    def schema_change(self, number: int) -> Statement:
        """Draw a change after which the table has rows of an older layout, or another index."""
        return Statement(self.random.choice((f"ALTER TABLE t ADD x{number} int DEFAULT 7", "CREATE INDEX ON t (z, p)")))

    def _source(self) -> tuple[str, tuple[Any, ...]]:
        chance, first = self.random, self.random.randrange(NUMBERS)
        numbers = list(range(first, min(first + chance.choice((3, 20, 50)), NUMBERS), chance.choice((1, 1, 3))))
        numbers += chance.choices(numbers, k=3) if self.chance(0.2) else []
        numbers = chance.sample(numbers, len(numbers)) if self.chance(0.5) else numbers
        places = list(range(len(numbers)))
        return chance.choice(
            (
                ("$1 AS q", (pa.table({"i": numbers, "w": places}),)),
                ("unnest($1::int[], $2::int[]) AS q (i, w)", (numbers, places)),
                (f"(SELECT i, i - {first} AS w FROM generate_series({first}, {NUMBERS}, 2) AS series (i)) AS q", ()),
                (f"(SELECT DISTINCT (n + {first}) % {NUMBERS} AS i, n % {NUMBERS} AS w FROM t) AS q", ()),
            )
        )

    def _key(self, number: str) -> dict[str, str]:
        return {name: f"({value.format(number)})::{kind}" for name, (kind, value) in self.key.items()}

    def _value(self, name: str, i: str, w: str) -> str:
        values = VALUES[name][1]
        if self._may_fail and name in FAULTS and self.chance(0.4):
            self._may_fail, values = False, FAULTS[name]
        return self.random.choice(values).format(i=i, w=w)

    def _row(self, i: str, w: str) -> dict[str, str]:
        return self._key(i) | {"n": i} | {name: self._value(name, i, w) for name in VALUES if self.chance(0.9 if name == "u" else 0.6)}

    def _changes(self, i: str, w: str, others: dict[str, str] | None = None) -> str:
        changes = {}
        for name in self.random.sample(list(VALUES), self.random.randint(1, 4)):
            if others is not None and self.chance(0.5):
                changes[name] = others[name]
            else:
                changes[name] = self.random.choice(CHANGES[name]) if name in CHANGES and self.chance(0.5) else self._value(name, i, w)
        if self.chance(0.15):
            number = self.random.choice(("t.n + 1", f"t.n + {NUMBERS}", "t.n"))
            changes |= self._key(number) | {"n": number}
        return ", ".join(f"{name} = {value}" for name, value in changes.items())

    def _condition(self) -> str:
        low = self.random.randrange(NUMBERS)
        conditions = ("t.a < 3", "t.b IS NULL", "t.u % 2 = 0", f"t.n BETWEEN {low} AND {low + 25}", "t.n % 3 > 0", "t.p <> 4", "t.d > 5")
        return self.random.choice((*conditions, "t.n IN (SELECT n FROM children)"))

    def _matches(self) -> str:
        return " AND ".join(f"t.{name} = {value}" for name, value in self._key("q.i").items())

    def _returning(self, *more: str) -> str:
        return f" RETURNING {', '.join([self.shown, *more])}" * self.chance(0.3)

    def insert(self) -> Statement:
        (source, parameters), row = self._source(), self._row("i", "w")
        where = f" WHERE NOT EXISTS (SELECT FROM t WHERE {self._matches()})" * self.chance(0.8)
        return Statement(f"INSERT INTO t ({', '.join(row)}) SELECT {', '.join(row.values())} FROM {source}{where}", parameters)

    def upsert(self) -> Statement:
        (source, parameters), row, target = self._source(), self._row("i", "w"), self.random.choice(self.targets)
        if self.chance(0.3):
            clause = f"{target if self.is_deferrable or self.chance(0.5) else ''} DO NOTHING"
        else:
            where = self.random.choice((self._condition(), "excluded.a > t.a", "t.b IS DISTINCT FROM excluded.b"))
            changes = self._changes("excluded.n", "t.n", {name: f"excluded.{name}" for name in VALUES})
            clause = f"{target} DO UPDATE SET {changes}" + f" WHERE {where}" * self.chance(0.4)
        query = f"SELECT {', '.join(row.values())} FROM {source} ORDER BY q.w, q.i"
        return Statement(f"INSERT INTO t ({', '.join(row)}) {query} ON CONFLICT {clause}{self._returning()}", parameters, is_ordered=True)

    def merge(self) -> Statement:
        (source, parameters), whens = self._source(), []
        for case in self.random.sample(("MATCHED", "NOT MATCHED", "NOT MATCHED BY SOURCE"), self.random.randint(1, 3)):
            for is_last in (False, True)[self.random.randrange(2) :]:
                if case == "NOT MATCHED":
                    row, condition = self._row("q.i", "q.w"), "q.w % 3 = 1"
                    actions = [f"INSERT ({', '.join(row)}) VALUES ({', '.join(row.values())})"] * 4
                else:
                    changes = self._changes("q.i", "q.w") if case == "MATCHED" else self._changes("t.n", "t.a")
                    actions, condition = [f"UPDATE SET {changes}"] * 3 + ["DELETE"], self._condition()
                when = f"WHEN {case}" + f" AND {condition}" * (not is_last or self.chance(0.3))
                whens.append(f"{when} THEN {self.random.choice([*actions, 'DO NOTHING'])}")
        return Statement(f"MERGE INTO t USING {source} ON {self._matches()} {' '.join(whens)}{self._returning('q.i')}", parameters)

    def update(self) -> Statement:
        if self.chance(0.3):
            source, parameters = self._source()
            return Statement(f"UPDATE t SET {self._changes('q.i', 't.n')} FROM {source} WHERE {self._matches()}", parameters)
        return Statement(f"UPDATE t SET {self._changes('n', 'a')}" + f" WHERE {self._condition()}" * self.chance(0.6) + self._returning())

    def delete(self) -> Statement:
        if self.chance(0.3):
            source, parameters = self._source()
            return Statement(f"DELETE FROM t USING {source} WHERE {self._matches()}{self._returning()}", parameters)
        return Statement(f"DELETE FROM t WHERE {self._condition()}{self._returning()}")

    def change_others(self) -> Statement:
        key = ", ".join(self.key)
        statements = (
            f"INSERT INTO children SELECT DISTINCT ON (n) {key}, n FROM t WHERE n % 3 = 1 ORDER BY n, {key} ON CONFLICT DO NOTHING",
            "DELETE FROM children WHERE n % 2 = 0",
        )
        return Statement(self.random.choice(statements))


def outcome(session: Connection, statement: Statement) -> tuple[list[str], int] | str:
    try:
        cursor = session.execute(statement.sql, statement.parameters)
        rows = list(map(repr, cursor.fetchall())) if cursor.description else []
    except dsdb.DatabaseError as error:
        return error.sqlstate
    return rows if statement.is_ordered else sorted(rows), cursor.rowcount
