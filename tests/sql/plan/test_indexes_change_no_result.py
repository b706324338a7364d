"""Random statements on a table with random indexes, and on its twin without any: both give the same rows, and leave the same rows.

DSDB_INDEX_SEEDS=200 runs more seeds.
"""

import os
import random
import re
from collections.abc import Sequence
from unittest import mock

import pytest
import trio

from dsdb.sql.execute.operators import scans as reads
from dsdb.sql.plan.tree import scans
from dsdb.sql.session.state.session_state import SessionState
from tests.sql.conformance import LocalDatabase
from tests.sql.plan.query_outcomes import outcome

SEEDS = int(os.environ.get("DSDB_INDEX_SEEDS", "6"))
STATEMENTS = 40

COLUMNS = {
    "id": "INT",
    "a": "INT",
    "b": "TEXT",
    "c": "CHAR(4)",
    "d": "DECIMAL(8,2)",
    "n": "DECIMAL",
    '"E f"': "DATE",
    "g": "BOOL",
    "h": "BIGINT NOT NULL",
}
VALUES = {
    "id": [str(number) for number in range(60)],
    "a": ["0", "1", "2", "3", "4", "5", "-2147483648", "2147483647"],
    "b": ["''", "'x'", "'X'", "'xy'", "'y'", "'é'", "'z '"],
    "c": ["''", "'p'", "'p '", "'pq'", "'Q'"],
    "d": ["0", "1.5", "1.50", "-2", "999999.99"],
    "n": ["0", "1.5", "1.500", "-2", "123456789012345678901234567890123456789012345.5"],
    '"E f"': ["'2024-02-29'", "'1999-12-31'", "'2024-03-01'"],
    "g": ["true", "false"],
    "h": ["0", "1", "2", "3", "9223372036854775807"],
}
EXPRESSIONS = ["lower(b)", "(a % 3)", "(h % 4)", "(b || c)"]
PREDICATES = ["g", "a > 1", "b IS NOT NULL", "h = 1 AND a IS NOT NULL"]


KEYS = [", PRIMARY KEY (id)", ", PRIMARY KEY (h, id DESC)", ", PRIMARY KEY (id) USING HASH WITH (buckets = 3)", ""]


class Writer:
    """Writes random statements.  `%` stands for the table's name."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)

    def value(self, column: str) -> str:
        return "NULL" if self.random.random() < 0.1 else self.random.choice(VALUES[column])

    def row(self, number: int) -> str:
        values = [str(number)] + [self.value(column) for column in list(COLUMNS)[1:-1]]
        return f"({', '.join(values)}, {self.random.choice(VALUES['h'])})"

    def index(self, number: int) -> str:
        chosen = self.random
        keys = [
            f"{key} {chosen.choice(['', '', 'DESC'])}"
            for key in chosen.sample([*list(COLUMNS)[1:], *EXPRESSIONS], chosen.choice([1, 1, 2, 3]))
        ]
        include = f" INCLUDE ({chosen.choice(list(COLUMNS)[1:])})" if chosen.random() < 0.3 else ""
        where = f" WHERE {chosen.choice(PREDICATES)}" if chosen.random() < 0.2 else ""
        using = ""
        if chosen.random() < 0.2:
            using, where = " USING HASH", f" WITH (buckets = {chosen.choice([2, 3, 17])}){where}"
        if chosen.random() < 0.3:
            # `id` makes the key unique.
            return f"CREATE UNIQUE INDEX i{number} ON i{using} ({', '.join(keys)}, id){include}{where}"
        return f"CREATE INDEX i{number} ON i{using} ({', '.join(keys)}){include}{where}"

    def condition(self, prefix: str = "") -> str:
        chosen = self.random
        column = chosen.choice(list(COLUMNS))
        name, value = prefix + column, self.value(column)
        match chosen.randrange(15):
            case 9:
                return f"({self.condition(prefix)} OR {self.condition(prefix)})"
            case 10:
                return f"({self.condition(prefix)} AND {self.condition(prefix)} OR NOT {self.condition(prefix)})"
            case 11:
                other = chosen.choice(["h", "id"])
                return f"({name}, {prefix}{other}) {chosen.choice(['<', '>=', '>'])} ({value}, {self.value(other)})"
            case 12:
                return prefix + chosen.choice(
                    ["g", "g IS FALSE", "b ^@ 'x'", "b ~ '^xy?'", "n > 1", "a < 2.5", "d = 0", f"{column} <> {value}"]
                )
            case 13:
                return f"{prefix}\"E f\" {chosen.choice('<=>')} TIMESTAMP '2024-02-29 {chosen.choice(['00', '12'])}:00'"
            case 0 | 1 | 2:
                return f"{name} = {value}"
            case 3:
                return f"{name} IN ({', '.join(self.value(column) for _ in range(chosen.randint(1, 4)))})"
            case 4:
                return f"{name} {chosen.choice(['<', '<=', '>', '>='])} {value}"
            case 5:
                return f"{name} IS {chosen.choice(['', 'NOT '])}NULL"
            case 6:
                return f"lower({prefix}b) = {self.value('b')}"
            case 7:
                return f"({prefix}a % 3) = {chosen.randrange(3)}"
            case _:
                return f"({prefix}a, {prefix}h) IN ((1, 2), ({chosen.randrange(5)}, {chosen.randrange(4)}))"

    def where(self, prefix: str = "") -> str:
        found = [self.condition(prefix) for _ in range(self.random.choice([0, 1, 1, 2, 2, 3]))]
        if self.random.random() < 0.2:
            found.append(self.random.choice(PREDICATES) if not prefix else "true")
        return f" WHERE {' AND '.join(found)}" if found else ""

    def query(self) -> tuple[str, bool]:
        """Return a query, and whether its rows come in order."""
        chosen = self.random
        columns = ", ".join(chosen.sample(list(COLUMNS), chosen.randint(1, 3)))
        key, way = chosen.choice(["a", "b", "c", "h", "n", "id"]), chosen.choice(["", " DESC", " NULLS FIRST", " DESC NULLS LAST"])
        # Equal values of `n` have several spellings.
        shown, limit = "count(*)" if key == "n" else key, f"LIMIT {chosen.randint(1, 9)}"
        match chosen.randrange(14):
            case 8:
                return f"SELECT {shown}, sum(a), max(id) FROM %{self.where()} GROUP BY {key} ORDER BY {key}{way} {limit}", True
            case 9:
                window = chosen.choice([f"PARTITION BY {key} ORDER BY id", f"ORDER BY {key}{way}, id"])
                call = chosen.choice(["row_number()", "sum(a)", "lag(id)", "lead(id)"])
                return f"SELECT id, {call} OVER ({window}) FROM %{self.where()} ORDER BY {key}{way}, id {limit}", True
            case 10:
                sides = [f"SELECT {key} AS k, id FROM %{self.where()}" for _ in range(2)]
                return f"SELECT id FROM ({sides[0]} UNION ALL {sides[1]}) s ORDER BY k{way}, id {limit}", True
            case 11:
                among = chosen.choice(["x.a IN (SELECT y.h FROM % y{})", "(x.a, x.b) IN (SELECT y.a, y.b FROM % y{})"])
                return f"SELECT x.id FROM % x WHERE {among.format(self.where('y.'))} AND {self.condition('x.')}", False
            case 12:
                tests = f"y.{key} = x.{key} AND {self.condition('y.')}"
                return f"SELECT x.id FROM % x WHERE EXISTS (SELECT FROM % y WHERE {tests}) ORDER BY x.id {limit}", True
            case 13:
                join = f"% x {chosen.choice(['', 'LEFT '])}JOIN % y ON y.{key} = x.{key}"
                return (
                    f"SELECT x.id, y.id FROM {join}{self.where('x.')} ORDER BY x.{key}{way}, x.id, y.id LIMIT {chosen.choice([5, 900])}",
                    True,
                )
            case 0 | 1:
                return f"SELECT {chosen.choice(['*', columns])} FROM %{self.where()}", False
            case 2 | 3:
                keys = chosen.sample(["a", "b", "d", '"E f"', "g", "h", "lower(b)"], chosen.choice([1, 1, 2]))
                way = chosen.choice(["", " DESC"])
                order = ", ".join(f"{key}{way if chosen.random() < 0.9 else ' NULLS FIRST'}" for key in keys)
                cut = f" LIMIT {chosen.randint(0, 9)}" + chosen.choice(["", f" OFFSET {chosen.randint(0, 5)}"])
                return f"SELECT {columns}, id FROM %{self.where()} ORDER BY {order}, id{way}{chosen.choice(['', cut, cut])}", True
            case 4:
                outputs = chosen.choice(["count(*), min(a), max(h), sum(d)", "max(a)", "min(a)", 'max("E f"), min(d)', "max(b)"])
                return f"SELECT {outputs} FROM %{self.where()}", False
            case 5:
                return f"SELECT g, count(DISTINCT b), max(id) FROM %{self.where()} GROUP BY g", False
            case 6:
                on = chosen.choice(["x.a = y.a", "x.h = y.h AND x.b = y.b", "x.id = y.a", "x.b = y.b"])
                side = chosen.choice(["", "LEFT "])
                return f"SELECT x.id, y.id, y.b FROM % x {side}JOIN % y ON {on}{self.where('x.')}", False
            case _:
                return f"SELECT id FROM %{self.where()} FOR UPDATE", False

    def change(self) -> str:
        chosen = self.random
        match chosen.randrange(4):
            case 0:
                return f"DELETE FROM %{self.where() or ' WHERE false'}"
            case 1:
                return f"INSERT INTO % VALUES {self.row(chosen.randrange(200, 2_000_000))}"
            case _:
                column = chosen.choice(list(COLUMNS)[1:-1])
                returning = " RETURNING id" if chosen.random() < 0.5 else ""
                return f"UPDATE % SET {column} = {self.value(column)}{self.where()}{returning}"


class IntersectingWriter(Writer):
    """Adds conditions on two columns that have indexes of their own."""

    def index(self, number: int) -> str:
        return super().index(number) + ("" if number else "; CREATE INDEX ON i (a DESC); CREATE INDEX ON i (h)")

    def where(self, prefix: str = "") -> str:
        return f"{super().where(prefix) or ' WHERE true'} AND {prefix}a >= {self.value('a')} AND {prefix}h IN (1, {self.value('h')})"


def named(statement: str, table: str) -> str:
    return re.sub(r"%(?! \d)", table, statement)


async def compare(seed: int, writer: type[Writer] = Writer) -> None:
    database = LocalDatabase()
    try:
        await database.found()
        await compare_in(database, writer(seed))
    finally:
        database.close()


async def compare_in(database: LocalDatabase, writer: Writer) -> None:
    session = SessionState()
    columns = ", ".join(f"{name} {type_}" for name, type_ in COLUMNS.items())
    key = writer.random.choice(KEYS)
    rows = [writer.row(number) for number in range(writer.random.choice([0, 5, 60, 150]))]
    indexes = [writer.index(number) for number in range(writer.random.randint(1, 5))]
    for table in "ip":
        await database.run(session, f"CREATE TABLE {table} ({columns}{key})")
        if rows:
            await database.run(session, f"INSERT INTO {table} VALUES {', '.join(rows)}")
    for index in indexes:
        await database.run(session, index)
    if writer.random.random() < 0.5:
        await database.run(session, "ANALYZE i")
    # The row executor is tried only where it is likely to win, unless it is forced.
    await database.run(session, f"SET executor = {writer.random.choice(['auto', 'rows'])}")
    is_open = False
    for _ in range(STATEMENTS):
        statement, in_order = (writer.change(), False) if writer.random.random() < 0.25 else writer.query()
        if writer.random.random() < 0.1:
            await database.run(session, "COMMIT" if is_open else "BEGIN")
            is_open = not is_open
        with_indexes, plain = [await outcome(database, session, named(statement, table), in_order=in_order) for table in "ip"]
        if with_indexes != plain:
            plan = await outcome(database, session, "EXPLAIN " + named(statement, "i"), in_order=True)
            assert with_indexes == plain, "\n".join([statement, *indexes, *plan])
        if len(plain) == 1 and len(plain[0]) == 5 and is_open:
            await database.run(session, "ROLLBACK")
            is_open = False


@pytest.mark.parametrize("seed", [pytest.param(seed, marks=[pytest.mark.long] if seed >= 3 else []) for seed in range(SEEDS)])
def test_indexes_change_no_result(seed: int) -> None:
    trio.run(compare, seed)


@pytest.mark.long
def test_intersections_change_no_result(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(scans, "INTERSECTION_COST", -2 * scans.SPAN_COST)
    monkeypatch.setattr(scans, "INTERSECTED_ENTRY_COST", 0.001)
    monkeypatch.setattr(reads, "READ_ROWS_MAX", 16)
    with mock.patch.object(reads.ScanReader, "_intersection", autospec=True, side_effect=reads.ScanReader._intersection) as runs:
        for seed in range(SEEDS // 3):
            trio.run(compare, seed, IntersectingWriter)
    assert runs.call_count > 20


__all__: Sequence[str] = ["Writer", "compare"]
