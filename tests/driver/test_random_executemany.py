"""`executemany` does what a loop of `execute` does: two databases get the same random rows, one in each way."""

import decimal
import random
from collections.abc import Iterator
from contextlib import ExitStack
from typing import Any

import pytest

import dsdb
from dsdb.driver.connection import Connection
from dsdb.driver.parameters import executemany, pipelines
from dsdb.session.native import runs
from dsdb.sql.execute.plans import point_runs
from dsdb.sql.statements import executemany as next_runs
from tests.seeds import seeds

KEYS = 24
SCHEMA = """
    CREATE TABLE parent (id INT PRIMARY KEY, n INT, ticket INT GENERATED ALWAYS AS IDENTITY);
    CREATE TABLE plain (id INT PRIMARY KEY, n INT NOT NULL CHECK (n >= 0), note TEXT, code INT UNIQUE, doc JSONB,
                        twice BIGINT GENERATED ALWAYS AS (n::BIGINT * 2) STORED);
    CREATE INDEX ON plain (n);
    CREATE TABLE child (id INT PRIMARY KEY, parent INT REFERENCES parent, late INT REFERENCES parent DEFERRABLE INITIALLY DEFERRED);
    CREATE TABLE tree (id INT PRIMARY KEY, up INT REFERENCES tree);
    CREATE TABLE chain (id INT PRIMARY KEY, up INT REFERENCES chain ON DELETE CASCADE);
    CREATE TABLE guarded (id INT PRIMARY KEY, n INT);
    CREATE TABLE asking (id INT PRIMARY KEY, n INT);
    CREATE SEQUENCE numbers;
    ALTER TABLE guarded ENABLE ROW LEVEL SECURITY;
    ALTER TABLE asking ENABLE ROW LEVEL SECURITY;
    CREATE POLICY few ON guarded USING (n % 5 <> 0) WITH CHECK (n < 40);
    CREATE POLICY few ON asking USING (n IN (SELECT id FROM parent)) WITH CHECK (true);
    GRANT ALL ON ALL TABLES IN SCHEMA public TO clerk;
    GRANT ALL ON SEQUENCE numbers TO clerk
"""
FILLS = {
    "parent": "(id, n) SELECT i, 0",
    "plain": "(id, n, code) SELECT i, i, i",
    "child": "(id, parent) SELECT i, CASE WHEN i % 8 = 0 THEN i END",
    "tree": "(id, up) SELECT i, CASE WHEN i % 8 = 1 THEN i - 1 END",
    "chain": "(id, up) SELECT i, CASE WHEN i % 3 > 0 THEN i - 1 END",
    "guarded": "(id, n) SELECT i, i",
    "asking": "(id, n) SELECT i, i",
}
STATEMENTS = [
    ("UPDATE plain SET n = n + ? WHERE id = ?", "step key"),
    ("UPDATE plain SET n = n * 2 % 1000 + ?, note = ? WHERE id = ? AND n % 3 <> ?", "step text key step"),
    ("UPDATE plain SET n = n + 100 / ? WHERE id IN (?, ?)", "step key key"),
    ("UPDATE plain SET n = n + 1, doc = ? WHERE id = ANY (?)", "json keys"),
    ("UPDATE plain SET n = n + 1 WHERE id = ?::INT", "digits"),
    ("UPDATE plain SET n = ? WHERE id = ?", "digits key"),
    ("UPDATE plain SET n = n + 1 WHERE id = 12 / ?", "step"),
    ("UPDATE plain SET n = n + 1 WHERE id = 3", ""),
    ("UPDATE plain SET n = n + ? WHERE code = ?", "step key"),
    ("UPDATE plain SET code = ? WHERE id = ?", "code key"),
    ("UPDATE plain SET code = 100 + ? WHERE id = ?", "key hot"),
    ("UPDATE plain SET id = ? WHERE id = ?", "code key"),
    # These never fail, because a run that fails in a group takes more numbers than a single one.
    ("UPDATE parent SET n = nextval('numbers') WHERE id = ?", "hot"),
    ("UPDATE parent SET ticket = DEFAULT WHERE id = ?", "hot"),
    ("INSERT INTO plain (id, n) VALUES (?, ?) ON CONFLICT (id) DO UPDATE SET n = plain.n + excluded.n", "key step"),
    ("DELETE FROM plain WHERE id = ? AND 100 / ? > 0", "key step"),
    ("UPDATE child SET parent = ? WHERE id = ?", "parent hot"),
    ("UPDATE child SET late = ? WHERE id = ?", "parent hot"),
    ("DELETE FROM child WHERE id = ?", "key"),
    ("UPDATE parent SET n = n + ? WHERE id = ?", "step key"),
    ("DELETE FROM parent WHERE id = ?", "key"),
    ("UPDATE tree SET up = ? WHERE id = ?", "parent hot"),
    ("DELETE FROM tree WHERE id = ?", "hot"),
    ("DELETE FROM chain WHERE id = ?", "hot"),
    ("UPDATE guarded SET n = n + ? WHERE id = ?", "step key"),
    ("UPDATE guarded SET id = id + 100 WHERE id = ?", "key"),
    ("DELETE FROM guarded WHERE id = ?", "key"),
    ("UPDATE asking SET n = n + ? WHERE id = ?", "step key"),
]
ODD: dict[str, list[Any]] = {
    "key": [None, -1, 2**40, "3", "x", 2.0, decimal.Decimal(4)],
    "hot": [None, -1],
    "keys": [[None, 1], [2, 2]],
    "step": [None, 0, -1000, 2**31 - 1, 2**40, 1.5, "2", "x"],
    "text": [None, 5],
    "digits": [None, "x", "-1"],
    "json": [None, {"a": "\0"}, "{"],
    "code": [None, 1, 2],
    "parent": [None, -1, -2, -3],
}
"""By kind of parameter: values that are wrong, missing, or of another type."""


def value_of(kind: str, chance: random.Random, odd_share: float) -> Any:
    if chance.random() < odd_share:
        return chance.choice(ODD[kind])
    key = chance.randrange(KEYS)
    usual = {"hot": key % 4, "keys": [key, key // 2], "step": 1 + key % 3, "text": f"t{key}", "digits": str(key), "json": {"a": key}}
    return chance.randrange(KEYS, 4 * KEYS) if kind == "code" else usual.get(kind, key)


@pytest.fixture(scope="module")
def twins() -> Iterator[list[Connection]]:
    with dsdb.connect(autocommit=True) as root, ExitStack() as stack:
        root.execute("CREATE ROLE clerk")
        opened = []
        for name in ("by_many", "by_loop"):
            root.execute(f"CREATE DATABASE {name}")
            opened.append(stack.enter_context(root.clone(name)))
            opened[-1].execute(SCHEMA)
        yield opened


def refill(connection: Connection) -> None:
    connection.execute("RESET ROLE")
    with connection.transaction():
        for table in reversed(FILLS):
            connection.execute(f"DELETE FROM {table}")
        for table, fill in FILLS.items():
            connection.execute(f"INSERT INTO {table} {fill} FROM generate_series(0, {KEYS - 1}) AS g(i)")


def outcome(connection: Connection, sql: str, rows: list[tuple], *, is_loop: bool, autocommit: bool) -> tuple:
    """Return the number of changed rows or the error, and then the table, also as its indexes have it."""
    table = next(word for word in sql.split() if word in FILLS)
    connection.execute("SET ROLE clerk")
    connection.autocommit = autocommit
    done = count = 0
    try:
        if is_loop:
            for row in rows:
                count += connection.execute(sql, row).rowcount
                done += 1
        else:
            count = connection.cursor().executemany(sql, rows).rowcount
        connection.commit()
        ended: object = count
    except dsdb.Error as error:
        ended = (error.sqlstate, error.message, error.detail, (done if is_loop else error.rows_done) if autocommit else None)
        connection.rollback()
    connection.autocommit = True
    connection.execute("RESET ROLE")
    by_index = "SELECT {0}, id FROM plain WHERE {0} = ANY (?) ORDER BY id"
    columns = ("n", "code") if table == "plain" else ()
    indexed = [connection.execute(by_index.format(name), [list(range(6 * KEYS))]).fetchall() for name in columns]
    return ended, connection.execute(f"SELECT * FROM {table} ORDER BY id").fetchall(), indexed


@pytest.mark.parametrize("seed", seeds(quick=1, long=3))
def test_executemany_equals_a_loop_of_execute(twins: list[Connection], seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    chance = random.Random(seed)
    for connection in twins:
        refill(connection)
    for sql, kinds in STATEMENTS:
        # Small limits, so that few rows cross the borders of chunks, messages, parts and slices.
        monkeypatch.setattr(executemany, "CHUNK_ROWS", chance.choice([4, 256]))
        monkeypatch.setattr(pipelines, "MESSAGE_BYTES", chance.choice([16, 1000, 1000, 1000]))
        monkeypatch.setattr(runs, "FEW_RUNS", chance.choice([3, 256]))
        monkeypatch.setattr(next_runs, "PART_RUNS_MAX", chance.choice([5, 256]))
        monkeypatch.setattr(point_runs, "SLICE_S", chance.choice([-1, 60, 60]))
        odd_share = chance.choice([0, 0.03, 0.15])
        rows = [tuple(value_of(kind, chance, odd_share) for kind in kinds.split()) for _ in range(chance.randrange(2, 24))]
        many, loop = (outcome(each, sql, rows, is_loop=each is twins[1], autocommit=seed % 2 == 0) for each in twins)
        assert many == loop, (sql, rows)
