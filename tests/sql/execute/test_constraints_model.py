"""Random statements on tables with random constraints, beside a model in Python.

After each statement all constraints hold, and the rows are those of the model.  A refused statement has changed nothing.  Each index has
exactly the entries of the rows.
"""

from __future__ import annotations

import random
from collections.abc import Callable
from typing import Any

import pytest
import trio

from dsdb.sql.errors import (
    CheckViolationError,
    ForeignKeyViolationError,
    NotNullViolationError,
    SqlError,
    UniqueViolationError,
)
from dsdb.sql.session.state.session_state import SessionState
from tests.seeds import SCALE
from tests.sql.conformance import LocalDatabase
from tests.sql.execute.index_check import check_indexes

SEEDS = 6 * SCALE
STATEMENTS = 60
TABLES = ("ta", "tb", "tc")
COLUMNS = ("id", "a", "b", "c")
Row = tuple[Any, ...]
Rows = dict[str, list[Row]]


class ForeignKey:
    """A foreign key of `table (column)` to `parent (parent_column)`."""

    def __init__(self, chance: random.Random, table: str, parent: str, uniques: list[tuple[str, ...]]) -> None:
        singles = [unique[0] for unique in uniques if len(unique) == 1]
        self.table, self.parent = table, parent
        self.column, self.parent_column = chance.choice("abc"), chance.choice(["id", *singles])
        actions = ["NO ACTION", "RESTRICT", "CASCADE", "SET NULL", "SET DEFAULT"]
        self.on_delete, self.on_update = chance.choice(actions), chance.choice(actions)

    def __str__(self) -> str:
        actions = f"ON DELETE {self.on_delete} ON UPDATE {self.on_update}"
        return f"FOREIGN KEY ({self.column}) REFERENCES {self.parent} ({self.parent_column}) {actions}"


class Schema:
    """Three tables with random constraints."""

    def __init__(self, chance: random.Random) -> None:
        self.uniques: dict[str, list[tuple[str, ...]]] = {}
        self.required: dict[str, list[str]] = {}
        self.keys: list[ForeignKey] = []
        self.statements: list[str] = []
        for number, table in enumerate(TABLES):
            self.uniques[table] = [tuple(chance.sample("abc", chance.choice((1, 1, 2)))) for _ in range(chance.randrange(3))]
            self.required[table] = [column for column in "abc" if chance.random() < 0.1]
            own = [ForeignKey(chance, table, parent, self.uniques[parent]) for parent in chance.choices(TABLES[: number + 1], k=2)]
            self.keys += own
            columns = [f"{column} INT DEFAULT 1 {'NOT NULL' if column in self.required[table] else ''}" for column in "abc"]
            parts = ["id INT PRIMARY KEY", *columns, "CHECK (a < 9)", *(f"UNIQUE ({', '.join(unique)})" for unique in self.uniques[table])]
            self.statements.append(f"CREATE TABLE {table} ({', '.join([*parts, *map(str, own)])})")
            if chance.random() < 0.5:
                self.statements.append(f"CREATE INDEX ON {table} ({chance.choice('abc')})")

    def has_actions(self, table: str) -> bool:
        """Tell whether foreign keys to a table may change other rows, or refuse a key that moves to another row."""
        return any({key.on_delete, key.on_update} != {"NO ACTION"} for key in self.keys if key.parent == table)

    def faults(self, rows: Rows) -> list[str]:
        """Return the constraints that rows violate."""
        found = []
        for table in TABLES:
            for unique in [("id",), *self.uniques[table]]:
                keys = [tuple(row[COLUMNS.index(column)] for column in unique) for row in rows[table]]
                keys = [key for key in keys if None not in key]
                if len(set(keys)) < len(keys):
                    found.append(f"{table} unique {unique}")
            for column in self.required[table]:
                if any(row[COLUMNS.index(column)] is None for row in rows[table]):
                    found.append(f"{table}.{column} not null")
            if any(row[1] is not None and row[1] >= 9 for row in rows[table]):
                found.append(f"{table} check")
        for key in self.keys:
            known = {row[COLUMNS.index(key.parent_column)] for row in rows[key.parent]}
            used = {row[COLUMNS.index(key.column)] for row in rows[key.table]} - {None}
            if not used <= known:
                found.append(f"{key.table} {key}: {sorted(used - known)}")
        return found


def value_text(value: int | None) -> str:
    return "NULL" if value is None else str(value)


def random_statement(chance: random.Random) -> tuple[str, str, Callable[[list[Row]], list[Row]]]:
    """Return a statement, its table, and what it does to the rows if nothing refuses it and no action follows."""
    table = chance.choice(TABLES)

    def value() -> int | None:
        return chance.choice((None, *range(10)))

    kind = chance.choice(("insert", "insert", "insert", "update", "update", "delete", "nothing"))
    limit = chance.randrange(12)
    if kind in ("insert", "nothing"):
        given = [(chance.randrange(12), value(), value(), value()) for _ in range(chance.choice((1, 1, 2, 4)))]
        text = ", ".join(f"({', '.join(map(value_text, row))})" for row in given)
        conflict = " ON CONFLICT DO NOTHING" if kind == "nothing" else ""
        return f"INSERT INTO {table} VALUES {text}{conflict}", table, lambda rows: rows + given
    if kind == "delete":
        return f"DELETE FROM {table} WHERE id >= {limit}", table, lambda rows: [row for row in rows if row[0] < limit]
    position, step = chance.randrange(4), chance.choice((1, -1, 3))
    column = COLUMNS[position]

    def changed(rows: list[Row]) -> list[Row]:
        return [
            (*row[:position], row[position] + step, *row[position + 1 :]) if row[0] < limit and row[position] is not None else row
            for row in rows
        ]

    return f"UPDATE {table} SET {column} = {column} + {step} WHERE id < {limit}", table, changed


def ordered(rows: list[Row]) -> list[Row]:
    return sorted(rows, key=str)


async def run(database: LocalDatabase, session: SessionState, statement: str, *, is_in_txn_block: bool) -> SqlError | None:
    """Run a statement, and return the error if a constraint refuses it."""
    try:
        for text in ("BEGIN", statement, "COMMIT") if is_in_txn_block else (statement,):
            await database.run(session, text)
    except (CheckViolationError, ForeignKeyViolationError, NotNullViolationError, UniqueViolationError) as error:
        if is_in_txn_block:
            await database.run(session, "ROLLBACK")
        return error
    return None


@pytest.mark.parametrize("seed", range(SEEDS))
def test_constraints_hold_after_random_statements(seed: int) -> None:
    async def main() -> None:
        chance = random.Random(seed)
        database, session, schema = LocalDatabase(), SessionState(), Schema(chance)
        await database.found()
        for statement in schema.statements:
            await database.run(session, statement)

        async def read() -> Rows:
            return {table: ordered((await database.run(session, f"SELECT * FROM {table}"))[0][1]) for table in TABLES}

        outcomes = [0, 0]
        rows = await read()
        for number in range(STATEMENTS):
            statement, table, change = random_statement(chance)
            plain = {**rows, table: ordered(change(rows[table]))}
            error = await run(database, session, statement, is_in_txn_block=chance.random() < 0.3)
            outcomes[error is None] += 1
            before, rows = rows, await read()
            where = (statement, error, schema.statements, before, rows)
            assert error is None or rows == before, where
            assert not schema.faults(rows), where
            if statement.startswith("INSERT") or not schema.has_actions(table):
                is_skipping = statement.endswith("DO NOTHING")
                assert is_skipping or (error is None) == (not schema.faults(plain)), where
                assert error is not None or rows == plain or (is_skipping and schema.faults(plain)), where
            if number % 5 == 0:
                await check_indexes(database)
        assert all(outcomes), outcomes
        database.close()

    trio.run(main)
