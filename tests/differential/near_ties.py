"""Searches for wrong digits, comparisons, orders and errors of formulas with quotients, on values that tie or nearly do.

    python -m tests.differential.near_ties --seed 7 --count 2000

DuckDB decides these by estimates (`dsdb.sql.duckdb.formulas`).  The reference is PostgreSQL.  Variances are doubles in dsdb, so for them
it is the row executor.  Every third query also runs with its rows divided between two nodes, another third as graphs
of stages, and those of the plain DECIMAL with its numbers (`scaled_decimals`).
"""

import re
import sys
from collections.abc import Iterator, Sequence
from random import Random
from unittest import mock

import click
import psycopg
import trio

from dsdb.sql.errors import NumericOutOfRangeError, SqlError
from dsdb.sql.execute.duckdb_queries import scaled_scans
from dsdb.sql.functions.decimals import decimal_of
from dsdb.sql.plan.strategy import Distribute
from dsdb.sql.table.table_rows import primary_key, rows_of
from dsdb.sql.types.sql_type import BIGINT, INT, NUMERIC
from dsdb.sql.types.text_format import format_text, parse_text
from dsdb.testing.server import Server
from tests.differential.answers import answer
from tests.differential.pg_dump import new_database
from tests.differential.postgres import run_postgres
from tests.sql.select_session import FixedCatalog, SelectSession, table

ROWS, GROUPS, QUERIES_PER_TABLE = 150, 45, 50
_TYPES = {"id": INT, "g": INT, "i": INT, "j": INT, "b": BIGINT, "d": decimal_of(12, 2), "w": decimal_of(30, 12), "n": NUMERIC}
TABLE = table(9, "t", list(_TYPES.items()), ["id"])
Texts = list[str | None]
_LARGE = [10**15, 10**15 + 1, 2**53, 2**53 + 1, 3 * 10**17, 3 * 10**17 + 1, -(10**16), 9999, 10000, 10001, 10**8, 123456789012]
_ODD = ["NaN", "Infinity", "-Infinity", "1e60", "1e-60", "1e400", "1e-400"]
_THIRDS = ["0.3333333333333333", "0.33333333333333333333", "0.66666666666666666667", "1.3333333333333333", "1.33333333333333333333"]
CONSTANTS = ["0", "1", "2", "3", "7", "100", "0.5", "1.5", "0.1", "0.25", "1.3", "0.001", "(-1)", "10000", *_THIRDS]
OPERATORS = ["<", "<=", "=", "<>", ">=", ">"]


def draw_rows(chance: Random) -> list[Texts]:
    """Return the rows of the table.  Most values are small, so that their quotients tie."""
    spread, plain = chance.choice([3, 3, 12, 30_000]), chance.choice(["odd", "long", "short", "short", "uniform"])

    def small() -> int:
        return chance.randint(-spread // 3, spread)

    def plain_number() -> object:
        if plain in ("short", "uniform"):
            return f"{small() * chance.choice([1, 10, 100])}e-{2 if plain == 'uniform' else chance.randint(0, 3)}"
        return chance.choice(_ODD if plain == "odd" and chance.random() < 0.1 else [*_THIRDS, "1.50", "0", *[small()] * 6])

    def row(number: int) -> Texts:
        values = [
            small(),
            small() or chance.choice([0, 1, 3]),
            chance.choice(_LARGE) * chance.choice([1, 1, 3]) if chance.random() < 0.5 else small(),
            f"{small() * chance.choice([1, 5, 25, 100])}e-2",
            f"{small() * 10**12 + chance.randint(-1, 1)}e-12",
            plain_number(),
        ]
        return [str(number), str(chance.randrange(GROUPS)), *[None if chance.random() < 0.08 else str(value) for value in values]]

    return list(map(row, range(ROWS)))


class Generator:
    """Draws queries whose rows are sorted completely."""

    def __init__(self, chance: Random) -> None:
        self._chance = chance

    def _one(self, *choices: str) -> str:
        return self._chance.choice(choices)

    def column(self) -> str:
        return self._one(*"iiijjddbwnnn")

    def aggregates(self, over: str = "") -> list[str]:
        """Return the terms of a formula over groups, or over a window."""
        chosen = self._one("", "", "", " FILTER (WHERE j > 0)")
        plain = [f"{self._one('sum', 'sum', 'count')}({self.column()}){over}::numeric", f"max({self._one(*'ijd')}){over}"]
        plain.append(f"{self._one('sum', 'avg')}(CASE WHEN i > 0 THEN d {self._one('', '', 'ELSE 0.10')} END){over}")
        divisor = self._one("2", "(-8)", "100.0", "1024", "0.04", "10000", "1e9", "3")
        plain += [f"{self._one('sum', 'sum', 'avg')}({self.column()}::numeric / {divisor}){chosen}{over}"] * 2
        return [*[f"avg({self.column()}){chosen}{over}" for _ in range(3)], *plain]

    def formula(self, terms: Sequence[str], depth: int = 2) -> str:
        if not depth or self._chance.random() < 0.25:
            return self._one(*terms)
        one = self.formula(terms, depth - 1)
        other = self.formula(terms, depth - 1) if self._chance.random() < 0.6 else self._one(*CONSTANTS)
        return self._one(
            *[f"({one}::numeric {symbol} {other})" for symbol in "+--*"],
            f"({other} - {one}::numeric)",
            f"({one}::numeric / {self._one('3', '7', '0.3', '8')})",
            *[f"({one}::numeric / nullif({other}, 0))"] * 3,
            f"({one}::numeric / {other})",
            f"CASE WHEN {other} <> 0 THEN {one}::numeric / {other} {self._one('', 'ELSE 0')} END",
            f"CASE WHEN {self._one(*terms)} > 1 THEN {one} ELSE {other} END",
            f"abs({one})",
            f"(- {one})",
            f"coalesce({one}, {other})",
            f"{self._one('greatest', 'least')}({one}, {other})",
        )

    def condition(self, terms: Sequence[str]) -> str:
        one = self.formula(terms)
        other = self._one(self.formula(terms, 1), self._one(*terms), self._one(*CONSTANTS), f"{one} / 3.0 * 3")
        return self._one(
            *[f"{one} {self._one(*OPERATORS)} {other}"] * 6,
            f"{one} {self._one(*OPERATORS)} {self._one(*CONSTANTS)}::float8",
            f"{one} IS NULL",
        )

    def value(self, terms: Sequence[str]) -> str:
        one, scale = f"({self.formula(terms)})::numeric", self._one("0", "1", "2", "2", "6")
        return self._one(
            *[self.condition(terms)] * 4,
            *[f"float8send({one}::float8)"] * 3,
            *[f"{name}({one}, {scale})" for name in ("round", "round", "trunc")],
            f"{self._one('floor', 'ceil', 'round')}({one})",
            f"round({one}, {scale}) * 3 + 1",
            f"{one}::{self._one('numeric(40,2)', 'numeric(36,1)', 'numeric(9,2)', 'bigint')}",
            one,
        )

    def order(self, value: str) -> str:
        direction = self._one("", " DESC", " NULLS FIRST", " DESC NULLS LAST")
        return f"{value}{direction}"

    def limit(self) -> str:
        return f"LIMIT {self._chance.randint(1, 12)}{self._one('', '', ' OFFSET 3')}"

    def query(self) -> str:
        groups, rows = self.aggregates(), [self.column() for _ in range(3)]
        windows = [*self.aggregates(f" OVER ({self._one('PARTITION BY g', 'PARTITION BY g', 'PARTITION BY g ORDER BY id')})"), *rows]
        before = self._one("", "", "count(*) DESC, ", "(g % 2)::text, ")
        inner = f"SELECT g AS k, {self.formula(groups)} AS p, {self.formula(groups, 1)} AS q FROM t GROUP BY g"
        safe = f"SELECT g AS k, avg({self.column()}) AS p, coalesce(avg(d) / nullif(sum(j), 0), 1) AS q FROM t WHERE g > 4 GROUP BY g"
        outer, nested = ["p", "q"], f"(SELECT {self.formula(self.aggregates(), 1)} FROM t AS s WHERE s.g = t.g + 1)"
        extreme = f"trim_scale({self._one('min', 'max')}(({self.formula(outer)})::numeric))"
        plain = self._one("n", "n", f"n * {self.column()}", f"abs({self.column()} - n) * 0.50", "-n * n")
        fixed = self._one("int", "numeric(9,1)")
        chosen = f"CASE WHEN {self._one('i', 'n')} > 0 THEN {plain} {self._one('', 'ELSE 0', 'ELSE d', 'ELSE 1.500')} END"
        rounded = self._one(f"round({plain}, {self._one(*'0126')})", f"trunc({plain}, 1)", f"{self._one('floor', 'ceil', 'round')}(n)")
        plain = self._one(plain, plain, chosen, rounded, f"coalesce({plain}, {self._one('0', 'd', 'n * n, 0.1')})")
        factor, own = self._one("1", "1", self.column(), *CONSTANTS[:4], self._one(*CONSTANTS)), self.column()
        centred = f"({own} - {factor} * avg({self._one(own, self.column())}) OVER (PARTITION BY g))::float8"
        return self._one(
            f"SELECT id, {self.value(rows)} FROM t ORDER BY id",
            f"SELECT id FROM t WHERE {self.condition(rows)} ORDER BY id",
            f"SELECT id, {self.formula(rows)} AS v FROM t ORDER BY {self.order('v')}, id {self.limit()}",
            f"SELECT g, {self.value(groups)}, {self.value(groups)} FROM t GROUP BY g ORDER BY g",
            f"SELECT g FROM t GROUP BY g HAVING {self.condition(groups)} ORDER BY g",
            f"SELECT g, {self.formula(groups)} FROM t GROUP BY g ORDER BY {before}{self.order(self.formula(groups))}, g {self.limit()}",
            f"SELECT g, {self.formula(groups)} FROM t GROUP BY g ORDER BY count(*), g {self.limit()}",
            f"SELECT id, {self.value(windows)} FROM t ORDER BY id",
            f"SELECT id, float8send({centred}), float8send({self.formula(windows, 1)}::float8) FROM t ORDER BY id",
            f"SELECT g, float8send(max(({factor} * p - i)::float8)) FROM t LEFT JOIN ({safe}) m ON k = g GROUP BY g ORDER BY g",
            f"SELECT id, {self.value([nested, nested, 'i'])} FROM t ORDER BY id",
            f"SELECT k, p, q, {self.value(outer)} FROM ({inner}) m ORDER BY k",
            f"SELECT k, {self.value(outer)} FROM (SELECT k, {self.formula(outer, 1)} AS p, q FROM ({safe}) m) m ORDER BY k",
            f"SELECT k, q FROM ({safe}) m ORDER BY {self.order(self.formula(outer))}, k {self.limit()}",
            f"SELECT id, {self.value([*outer, 'i'])} FROM t {self._one('', 'LEFT', 'FULL')} JOIN ({safe}) m ON k = g ORDER BY id",
            f"SELECT count(*), sum(id * k) FROM t JOIN ({safe}) m ON {self._one('p', 'q', '3 * p')} {self._one(*OPERATORS)} i",
            f"WITH m AS ({safe}) SELECT m.k, {self.value(['m.p', 'n.p', 'n.q'])} FROM m LEFT JOIN m n ON n.k = m.k + 1 ORDER BY 1",
            f"WITH m AS ({safe}) SELECT * FROM m WHERE p > (SELECT avg(p) FROM m) UNION ALL SELECT * FROM m WHERE q < 1 ORDER BY 1",
            f"SELECT k % 4, {extreme}, sum(p), avg(q) FROM ({safe}) m GROUP BY {self._one('k % 4', 'ROLLUP (k % 4)')} ORDER BY 1",
            f"SELECT {extreme}, count(*) FILTER (WHERE {self.condition(outer)}) FROM ({safe}) m",
            f"SELECT g / 9, sum({plain}), avg({plain}), trim_scale(max({plain})), min(n + id * 100000) FROM t GROUP BY 1 ORDER BY 1",
            f"SELECT sum({plain}) FILTER (WHERE {plain} > i), count(*) FROM (SELECT * FROM t) t WHERE n <> {self._one(*CONSTANTS)}",
            f"SELECT id, n, ({plain})::{fixed}, float8send(({plain})::float8) FROM t ORDER BY {self.order('n')}, id",
            f"SELECT k, rank() OVER (ORDER BY {self.order(self.formula(outer, 1))}) FROM ({safe}) m ORDER BY k",
        )

    def spread_query(self) -> str:
        spread = f"{self._one('stddev', 'variance', 'var_pop', 'stddev_pop')}({self._one(*'ijbd', 'i * 1000', 'j * 70000::int8')})"
        return self._one(
            f"SELECT g % {self._one('1', '3', '99')} AS k, float8send({spread}) FROM t GROUP BY k ORDER BY k",
            f"SELECT g, {spread} {self._one(*OPERATORS)} {self.formula(self.aggregates(), 1)} FROM t GROUP BY g ORDER BY g",
            f"SELECT id, float8send((i - avg(i) OVER w) / nullif({spread} OVER w, 0)) FROM t WINDOW w AS (PARTITION BY g) ORDER BY id",
        )


def differences(postgres: str, node: str, seed: int, count: int) -> Iterator[str]:
    """Run about so many queries, and describe the wrong answers."""
    chance, targets = Random(seed), [new_database(each, f"ties_{seed}") for each in (postgres, node)]
    generator = Generator(chance)
    with psycopg.connect(targets[0], autocommit=True) as theirs, psycopg.connect(targets[1], autocommit=True) as ours:
        for _ in range(0, count, QUERIES_PER_TABLE):
            rows, expected = draw_rows(chance), {}
            for connection in (theirs, ours):
                _load(connection, rows)
            for number in range(QUERIES_PER_TABLE):
                query = generator.query() if number % 10 else generator.spread_query()
                expected[query] = answer(theirs, query) if number % 10 else answer(ours, f"SET executor = rows; {query}")
            given = [(query, answer(ours, f"SET executor = engine; {query}"), "one node") for query in expected]
            given += [(query, found, "two nodes") for query, found in trio.run(_in_process, rows, list(expected)[::3], False)]
            in_graphs = trio.run(_in_process, rows, list(expected)[1::3], chance.random() < 0.5, Distribute.ALWAYS)
            given += [(query, found, "as a graph") for query, found in in_graphs]
            with mock.patch.object(scaled_scans, "SCALED_ROWS_MIN", 1):
                of_plain = [query for query in expected if re.search(r"\bn\b", query)]
                given += [(query, found, "with scaled columns") for query, found in trio.run(_in_process, rows, of_plain, True)]
            for query, found, where in given:
                if found != expected[query]:
                    yield f"{query}\n    {where}: {first_difference(found, expected[query])}"


def _load(connection: psycopg.Connection, rows: Sequence[Texts]) -> None:
    columns = ", ".join([f"{name} {type_}" for name, type_ in _TYPES.items()])
    values = [", ".join(["NULL" if text is None else f"'{text}'" for text in row]) for row in rows]
    connection.execute(f"DROP TABLE IF EXISTS t; CREATE TABLE t ({columns}, PRIMARY KEY (id))".encode())
    connection.execute(f"INSERT INTO t VALUES ({'), ('.join(values)})".encode())


async def _in_process(
    rows: Sequence[Texts], queries: Sequence[str], is_local: bool, distribute: Distribute = Distribute.AUTO
) -> list[tuple[str, object]]:
    """Return the queries with their answers, as `answer` gives them."""
    answers: list[tuple[str, object]] = []
    async with SelectSession(has_all=is_local, distribute=distribute) as session:
        session.catalog, txn = FixedCatalog(TABLE), session.store.begin()
        for texts in rows:
            row = [None if text is None else parse_text(text, type_) for text, type_ in zip(texts, _TYPES.values())]
            txn.insert(primary_key(TABLE, row[:1]), rows_of(TABLE).value(row))
        await txn.commit()
        for query in queries:
            try:
                plan, found = await session.result(query)
            except SqlError as error:
                # A whole session would run the query again, with wide numbers.
                answers += [] if isinstance(error, NumericOutOfRangeError) else [(query, error.sqlstate.encode())]
                continue
            typed = [zip(row, [column.type for column in plan.columns]) for row in found]
            answers.append((query, [[None if each[0] is None else format_text(*each).encode() for each in row] for row in typed]))
    return answers


def first_difference(given: object, expected: object) -> str:
    """Describe the first row in which two answers differ."""
    if isinstance(given, list) and isinstance(expected, list) and len(given) == len(expected):
        given, expected = next(pair for pair in zip(given, expected) if pair[0] != pair[1])
    return f"gives {str(given)[:200]}, expected {str(expected)[:200]}"


@click.command()
@click.option("--seed", default=1, show_default=True)
@click.option("--count", default=1_000, show_default=True)
def main(seed: int, count: int) -> None:
    """Print the queries with wrong answers."""
    with run_postgres() as postgres, Server() as server:
        found = 0
        for found, difference in enumerate(differences(postgres, server.url, seed, count), start=1):  # noqa: B007
            click.echo(difference)
    click.echo(f"{found} of {count} queries differ")
    sys.exit(found > 0)


if __name__ == "__main__":
    main()
