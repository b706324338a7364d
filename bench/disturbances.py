"""Long work that an application does beside its small statements.  dsdb and PostgreSQL get the same statements, through psycopg.

No disturbance changes a row of `loaded` whose key is a multiple of SPARED, so small statements may use these rows.
"""

import functools
import itertools
import random
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

import psycopg

SPARED = 30
FILL_ROWS = 250_000
SMALL_ROWS, JOINED_TABLES, JOINED_ROWS = 1_000, 8, 100
NEW_JOINS = 64
SPLITS = 16
COLUMNS = "(id BIGINT PRIMARY KEY, customer INT, amount INT, v TEXT)"
INDEX = "INDEX by_customer ON loaded (customer)"

_numbers = itertools.count(1)
"""Each number is used once, so that no cache knows a join and no range begins at a key."""


class Database(NamedTuple):
    """A database with the tables of `schema` and `fill`."""

    url: str
    rows: int
    """Of `loaded`."""
    folder: Path
    """For files that the server writes."""

    def run(self, *statements: str) -> None:
        """Run statements on a new connection."""
        with psycopg.connect(self.url, autocommit=True) as connection:
            for statement in statements:
                connection.execute(statement)


class Disturbance(NamedTuple):
    """One kind of long work."""

    title: str
    run: Callable[[Database], object]
    before: tuple[str, ...] = ()
    after: tuple[str, ...] = ()
    """Statements around it, which are not measured."""
    spoils_table: bool = False
    """Whether `loaded` must be filled anew afterwards."""
    is_in_postgres: bool = True
    has_time_goal: bool = False


def schema() -> Iterator[str]:
    """Yield the statements that make the small tables."""
    yield "CREATE TABLE small (id BIGINT PRIMARY KEY, v TEXT)"
    yield f"INSERT INTO small SELECT n, 'name ' || n FROM generate_series(0, {SMALL_ROWS - 1}) AS numbers(n)"
    for number in range(JOINED_TABLES):
        yield f"CREATE TABLE j{number} (id INT PRIMARY KEY, next INT, amount INT, name TEXT)"
        values = f"n, (n * 7 + {number}) % {JOINED_ROWS}, n % 10, 'name ' || n"
        yield f"INSERT INTO j{number} SELECT {values} FROM generate_series(0, {JOINED_ROWS - 1}) AS numbers(n)"
        yield f"ANALYZE j{number}"


def fill(rows: int, text: str = "'name ' || n") -> Iterator[str]:
    """Yield the statements that make the large table, in place of an earlier one.  text: the value of `v` in row n."""
    yield "DROP TABLE IF EXISTS loaded"
    yield f"CREATE TABLE loaded {COLUMNS}"
    for first in range(0, rows, FILL_ROWS):
        numbers = f"generate_series({first}::BIGINT, {min(first + FILL_ROWS, rows) - 1}) AS numbers(n)"
        yield f"INSERT INTO loaded SELECT n, n * 7919 % 100000, n % 1000, {text} FROM {numbers}"
    yield "ANALYZE loaded"


def new_join(tables: int = JOINED_TABLES) -> str:
    """Return a join that follows some rows through the small tables, in a random order."""
    number = next(_numbers)
    chance = random.Random(number)
    order = chance.sample(range(JOINED_TABLES), tables)
    columns = ", ".join(f"t{at}.{chance.choice(('name', 'amount'))} AS c{at}_{number}" for at in range(tables))
    joins = "".join(f" JOIN j{order[at]} t{at} ON t{at}.id = t{at - 1}.next" for at in range(1, tables))
    return f"SELECT {columns} FROM j{order[0]} t0{joins} WHERE t0.amount = {chance.randrange(10)}"


@functools.cache
def copy_text(rows: int) -> bytes:
    """Return rows like those of `loaded`, in the text format of COPY."""
    return b"".join([b"%d\t%d\t%d\tname %d\n" % (key, key * 7919 % 100_000, key % 1000, key) for key in range(rows)])


def _copy_in(database: Database) -> None:
    text = copy_text(database.rows)
    with psycopg.connect(database.url, autocommit=True) as connection, connection.cursor().copy("COPY copied FROM STDIN") as copy:
        for begin in range(0, len(text), 1 << 16):
            copy.write(text[begin : begin + (1 << 16)])


def _program(*command: str) -> None:
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL)


def _psql(statement: str) -> Callable[[Database], None]:
    """Return work with a large output.  psql reads it, because a client in Python would take longer than the server."""
    return lambda database: _program("psql", "--no-psqlrc", "--no-align", "--command", statement, database.url)


def _statement(text: str) -> Callable[[Database], None]:
    return lambda database: database.run(text)


def _split(database: Database) -> None:
    offset = next(_numbers)
    database.run(*[f"ALTER TABLE loaded SPLIT AT VALUES ({database.rows * at // SPLITS + offset})" for at in range(SPLITS)])


def _insert_values(database: Database) -> None:
    batches = [range(first, first + 5_000) for first in range(0, database.rows // 20, 5_000)]
    database.run(*["INSERT INTO copied VALUES " + ",".join([f"({key},{key % 977},7,'name {key}')" for key in keys]) for keys in batches])


_COPIED, _DROP_COPIED, _DROP_INDEX = (f"CREATE TABLE copied {COLUMNS}",), ("DROP TABLE copied",), ("DROP INDEX by_customer",)
DISTURBANCES = {
    "joins": Disturbance(f"{NEW_JOINS} new joins of eight tables", lambda database: database.run(*[new_join() for _ in range(NEW_JOINS)])),
    "dump": Disturbance("pg_dump", lambda database: _program("pg_dump", database.url), has_time_goal=True),
    "copy-out": Disturbance("COPY TO", _psql("COPY loaded TO STDOUT"), has_time_goal=True),
    "select": Disturbance("SELECT of all rows", _psql("SELECT * FROM loaded")),
    "aggregate": Disturbance(
        "an aggregate over a join",
        _statement("SELECT customer, j0.name, sum(l.amount) FROM loaded l JOIN j0 ON j0.id = l.amount GROUP BY 1, 2 ORDER BY 3 LIMIT 9"),
    ),
    "analyze": Disturbance("ANALYZE", _statement("ANALYZE loaded")),
    "backup": Disturbance(
        "BACKUP", lambda database: database.run(f"BACKUP TABLE loaded INTO '{database.folder}/{next(_numbers)}'"), is_in_postgres=False
    ),
    "copy-in": Disturbance("COPY FROM", _copy_in, _COPIED, _DROP_COPIED, has_time_goal=True),
    "insert": Disturbance("INSERTs of 5,000 rows each", _insert_values, _COPIED, _DROP_COPIED),
    "insert-select": Disturbance("INSERT … SELECT", _statement("INSERT INTO copied SELECT * FROM loaded"), _COPIED, _DROP_COPIED),
    "index": Disturbance("CREATE INDEX", _statement(f"CREATE {INDEX}"), after=_DROP_INDEX, has_time_goal=True),
    "concurrently": Disturbance(
        "CREATE INDEX CONCURRENTLY",
        _statement(f"CREATE {INDEX}".replace("INDEX", "INDEX CONCURRENTLY")),
        after=_DROP_INDEX,
        has_time_goal=True,
    ),
    "update": Disturbance(
        "UPDATE of a scattered tenth, with an index",
        _statement("UPDATE loaded SET customer = customer + 1 WHERE id % 10 = 1"),
        before=(f"CREATE {INDEX}",),
        spoils_table=True,
        has_time_goal=True,
    ),
    "delete": Disturbance(
        "DELETE of a scattered third", _statement("DELETE FROM loaded WHERE id % 3 = 1"), spoils_table=True, has_time_goal=True
    ),
    "splits": Disturbance(f"{SPLITS} splits", _split, spoils_table=True, is_in_postgres=False),
}
