"""Random sequences of ALTER TABLE, with writes between them, leave the rows that a model in Python has, in a table equal to a new one."""

import random
from collections.abc import Iterator
from decimal import Decimal
from typing import Any

import pytest

import dsdb
from dsdb.driver.connection import Connection
from dsdb.errors import IntegrityError

ROWS = 2_200
"""Enough for a columnar block."""
STEPS = 8

VALUES: dict[str, tuple[Any, ...]] = {
    "INT": (0, -7, 2**31 - 1),
    "TEXT": ("", "x", "Ünï 'quoted'"),
    "VARCHAR(9)": ("7", "nine char"),
    "DECIMAL(8,2)": (Decimal("0.10"), Decimal("-999999.99")),
    "REAL": (0.5, -2.25),
    "BOOLEAN": (True, False),
    "CHAR(3)": ("a  ", "bcd"),
}
WIDER = {"INT": "BIGINT", "VARCHAR(9)": "TEXT", "DECIMAL(8,2)": "DECIMAL(12,2)", "REAL": "DOUBLE PRECISION"}
NARROWER = {wide: narrow for narrow, wide in WIDER.items()}


def literal(value: Any) -> str:
    return "NULL" if value is None else "'" + str(value).replace("'", "''") + "'"


class Model:
    """The table's columns and rows as they should be."""

    def __init__(self, connection: Connection, seed: int) -> None:
        self.chance = random.Random(seed)
        self.connection = connection
        self.types = {"id": "INT", "a": "INT", "b": "TEXT"}
        self.defaults: dict[str, Any] = {}
        self.rows = {at: {"id": at, "a": at % 10, "b": f"r{at}"} for at in range(ROWS)}
        self.names = (f"New {number}" for number in range(100))
        connection.execute("DROP TABLE IF EXISTS t")
        connection.execute("CREATE TABLE t (id INT PRIMARY KEY, a INT, b TEXT)")
        connection.execute(f"INSERT INTO t SELECT g, g % 10, 'r' || g FROM generate_series(0, {ROWS - 1}) g")

    def column(self) -> str:
        return self.chance.choice([*self.types][1:] or ["id"])

    def value(self, column: str) -> Any:
        return self.chance.choice(VALUES[NARROWER.get(self.types[column], self.types[column])])

    def add(self) -> str:
        name, kind = next(self.names), self.chance.choice([*VALUES])
        self.types[name] = kind
        default = self.defaults[name] = self.chance.choice([None, *VALUES[kind]])
        for row in self.rows.values():
            row[name] = default
        return f'ADD "{name}" {kind}' + ("" if default is None else f" NOT NULL DEFAULT {literal(default)}")

    def drop(self) -> str:
        name = self.column()
        if name == "id":
            return "ADD CHECK (id >= 0)"
        for column in (self.types, self.defaults, *self.rows.values()):
            column.pop(name, None)
        return f'DROP "{name}"'

    def rename(self) -> str:
        old, new = self.column(), next(self.names)
        if old == "id":
            return "ADD CHECK (id >= 0)"
        self.types = {new if name == old else name: kind for name, kind in self.types.items()}
        self.defaults = {new if name == old else name: value for name, value in self.defaults.items()}
        self.rows = {at: {new if name == old else name: value for name, value in row.items()} for at, row in self.rows.items()}
        return f'RENAME "{old}" TO "{new}"'

    def widen(self) -> str:
        name = self.column()
        self.types[name] = WIDER.get(self.types[name], self.types[name])
        return f'ALTER "{name}" TYPE {self.types[name]}'

    def rewrite(self) -> str:
        name = self.column()
        if self.types[name] not in ("INT", "BIGINT") or name == "id":
            return "DROP CONSTRAINT t_pkey, ADD PRIMARY KEY (id)"
        self.types[name] = "TEXT"
        for values in (self.defaults, *self.rows.values()):
            values[name] = None if values.get(name) is None else str(values[name])
        return f'ALTER "{name}" TYPE TEXT'

    def write(self) -> None:
        """Update some old rows, delete one, and insert one with defaults."""
        name, first = self.column(), self.chance.randrange(ROWS)
        if name != "id":
            value = self.value(name)
            self.connection.execute(f'UPDATE t SET "{name}" = {literal(value)} WHERE id BETWEEN {first} AND {first + 30}')
            for at in range(first, first + 31):
                if at in self.rows:
                    self.rows[at][name] = value
        new = max(self.rows) + 1
        self.connection.execute(f"DELETE FROM t WHERE id = {first}")
        self.connection.execute(f"INSERT INTO t (id) VALUES ({new})")
        self.rows.pop(first, None)
        self.rows[new] = {name: self.defaults.get(name) for name in self.types} | {"id": new}

    def check(self) -> None:
        """Compare a scan, a point read, a condition, and the indexes."""
        query, wanted = self.connection.execute, [tuple(row.values()) for _, row in sorted(self.rows.items())]
        assert query("SELECT * FROM t ORDER BY id").fetchall() == wanted
        at, name = self.chance.choice([*self.rows]), self.column()
        assert query(f"SELECT * FROM t WHERE id = {at}").fetchall() == [tuple(self.rows[at].values())]
        value = self.rows[at][name]
        found = query(f'SELECT count(*) FROM t WHERE "{name}" IS NOT DISTINCT FROM {literal(value)}').fetchall()
        assert found == [(sum(row[name] == value for row in self.rows.values()),)]


@pytest.fixture(scope="module")
def connection() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as connection:
        yield connection


@pytest.mark.parametrize("seed", range(2))
def test_altered_table_equals_the_model_and_a_new_table(connection: Connection, seed: int) -> None:
    model = Model(connection, seed)
    for step in range(STEPS):
        if step % 5 == 2:
            connection.execute(f'CREATE INDEX ON t ("{model.column()}", id)')
        change = model.chance.choice([model.add, model.add, model.drop, model.rename, model.widen, model.rewrite])
        connection.execute(f"ALTER TABLE t {change()}")
        model.write()
        model.check()
    assert connection.execute("SHOW CONSISTENCY FROM INDEXES").fetchall() == []
    [[_, definition]] = connection.execute("SHOW CREATE TABLE t").fetchall()
    connection.execute("CREATE SCHEMA IF NOT EXISTS old; DROP TABLE IF EXISTS old.t; ALTER TABLE t SET SCHEMA old")
    connection.execute(definition)
    connection.execute("INSERT INTO t SELECT * FROM old.t")
    model.check()


def test_a_failed_change_leaves_the_table_as_it_was(connection: Connection) -> None:
    model = Model(connection, 0)
    [[_, definition]] = connection.execute("SHOW CREATE TABLE t").fetchall()
    with pytest.raises(IntegrityError):
        connection.execute("ALTER TABLE t ADD c INT DEFAULT 1, ADD UNIQUE (a), DROP b")
    model.check()
    assert connection.execute("SHOW CREATE TABLE t").fetchall() == [("t", definition)]
