"""Searches for wrong answers about plain DECIMALs in a table that is stored in blocks, while its rows and columns change.

    python -m tests.differential.stored_decimals --seed 7 --count 1000

DuckDB reads such a column as numbers of one scale if its arrays allow that (`dsdb.sql.duckdb.runtime.scaled_columns`).  So each block gets
values of another kind: few, which make a dictionary, or many, or only NULLs.  Changes then add patches, deltas, holes, a transaction's own
writes, and entries of dictionaries that no row has any more.  Those are values for which the queries would fail.
"""

import sys
from collections.abc import Iterator
from random import Random

import click
import psycopg

from dsdb.storage.columnar.blocks.block_rows import BLOCK_ROWS_MAX
from dsdb.testing.server import Server
from tests.differential.answers import answer
from tests.differential.near_ties import CONSTANTS, OPERATORS, Generator, first_difference
from tests.differential.pg_dump import new_database
from tests.differential.postgres import run_postgres

BLOCKS = 3
ROWS = (BLOCKS - 1) * BLOCK_ROWS_MAX + 3_000
CHANGES_PER_TABLE, QUERIES_PER_CHANGE = 10, 6
_FITTING = ["NULL", "1.50", "id % 7 * 0.25", "nullif(id % 5, 0) * 0.125", "id * 0.01 - 90", "nullif(id % 3, 0) * id * 0.1", "id % 2"]
_FITTING += ["round(id % 11 / 7.0, id % 4)", "id % 9 * 0.0001", "-id * 100000::int8", "0.000"]
_UNFIT = ["'NaN'", "'Infinity'", "'-Infinity'", "1e30", "1e-20", "999999999999999", "0.000000000000001", "1 / 3.0"]
_BOUNDS = [*CONSTANTS, "'NaN'", "'Infinity'", "1e3", "1e30", "1e-30", "NULL", "1.500"]
_FAILING = [
    "s::int",
    "s::numeric + 1",
    "s::float8",
    "sqrt(s::numeric)",
    "ln(p)",
    "1 / p",
    "p::int2",
    "p::float8",
    "p % 3",
    "to_char(p, '9')",
]
"""Values that fail for the rows which `StoredGenerator.table` changes at once."""


class StoredGenerator(Generator):
    """Draws changes of the table, and queries with few rows."""

    def _value(self, unfit_share: float = 0.0) -> str:
        return f"({self._chance.choice(_UNFIT if self._chance.random() < unfit_share else _FITTING)})::numeric"

    def table(self) -> list[str]:
        """Return the statements that make the table."""
        by_block = [" ".join([f"WHEN {at} THEN {self._value()}" for at in range(BLOCKS)]) for _ in "nm"]
        plain = ", ".join([f"CASE id / {BLOCK_ROWS_MAX} {each} END" for each in by_block])
        positive = "CASE WHEN id % 999 = 0 THEN 0 WHEN id % 999 = 1 THEN -1e9 ELSE nullif(id % 4, 0) * 1.5 END"
        digits = "CASE WHEN id % 999 < 2 THEN 'none' ELSE nullif(id % 4, 0)::text END"
        return [
            "DROP TABLE IF EXISTS t",
            "CREATE TABLE t (id int PRIMARY KEY, g int, i int, j int, d numeric(12,2), n numeric, m numeric, p numeric, s text)",
            f"""INSERT INTO t SELECT id, nullif(id % 13, 5), nullif(id % 17, 3) - 4, id % 5, id % 301 * 0.05, {plain}, {positive}, {digits}
                FROM generate_series(0, {ROWS - 1}) AS id""",
            self._one("DELETE FROM t WHERE id % 999 < 2", "UPDATE t SET p = 3, s = '3' WHERE id % 999 < 2"),
            "ANALYZE t",
        ]

    def _rows(self) -> str:
        first = self._chance.randrange(ROWS)
        return self._one(f"id = {first}", f"id BETWEEN {first} AND {first + 40}", f"id > {first}", "id % 7 = 1", f"id < {BLOCK_ROWS_MAX}")

    def change(self) -> str:
        column, few = self._one("n", "n", "m"), f"id = {self._chance.randrange(ROWS)}"
        added = f"ALTER TABLE t DROP COLUMN m; ALTER TABLE t ADD COLUMN m numeric {self._one('', 'DEFAULT 2.50', 'DEFAULT 7')}"
        first = self._chance.randrange(-ROWS, 2 * ROWS)
        return self._one(
            *[f"UPDATE t SET {column} = {self._value()} WHERE {self._rows()}"] * 3,
            f"UPDATE t SET {column} = {self._value(1.0)} WHERE {few}",
            f"UPDATE t SET {column} = {self._value()} WHERE NOT {column} BETWEEN -1e10 AND 1e10 OR scale({column}) > 9",
            f"DELETE FROM t WHERE {self._one(few, 'id % 23 = 2', f'id BETWEEN {first} AND {first + 900}')}",
            f"""INSERT INTO t (id, g, j, n) SELECT id, 1, 2, {self._value(0.1)}
                FROM generate_series({first}, {first + self._chance.choice([3, 3_000])}) AS id ON CONFLICT DO NOTHING""",
            added,
        )

    def column(self) -> str:
        return self._one(*"ijdnnnmp")

    def _plain(self) -> str:
        others = ["coalesce(n, m, 0)", "CASE WHEN m > 1 THEN n ELSE 0.5 END", "round(n * 1.19, 2)"]
        return self._one(*"nnnmmp", *others, f"n * {self.column()}", f"abs({self.column()} - m) * 0.50", "-n", f"n + {self._one(*_BOUNDS)}")

    def _list_test(self, value: str) -> str:
        items = [self._one(*_BOUNDS, "0.25", "1.5", "0.000") for _ in range(self._chance.randint(1, 8))]
        listed, array = ", ".join([*items, *self._one("", "", "m")]), f"ARRAY[{', '.join(items)}]::numeric[]"
        return self._one(f"{value} IN ({listed})", f"{value} NOT IN ({listed})", f"{value} = ANY ({array})", f"{value} <> ALL ({array})")

    def query(self) -> str:
        one, other, first = self._plain(), self._plain(), self._chance.randrange(9_000)
        test = f"{one} {self._one(*OPERATORS)} {self._one(other, 'i', 'd', *[self._one(*_BOUNDS)] * 3)}"
        test = self._one(test, test, self._list_test(one))
        rows = self._one("t", "t", "t", f"(SELECT * FROM t WHERE id > {first}) t", f"(SELECT * FROM t WHERE {test}) t")
        totals = f"sum({one}), avg({other}), trim_scale(min({one})), trim_scale(max({other})), count({one})"
        side = self._one("", "LEFT", "FULL")
        matches = f"(SELECT id, n AS k FROM t) u WHERE u.k = {other}"
        window = f"PARTITION BY {self._one(other, 'g')} ORDER BY {one} {self._one('', 'DESC', 'NULLS FIRST')}"
        scored = f"SELECT id, {self.formula([*self.aggregates(' OVER (PARTITION BY g)'), 'i', 'n'], 1)} AS z FROM t"
        return self._one(
            *[f"SELECT {totals} FROM {rows}"] * 2,
            f"SELECT id / 5000, {totals} FROM {rows} GROUP BY {self._one('1', 'ROLLUP (1)')} ORDER BY 1",
            f"SELECT g, sum({other}) FILTER (WHERE {test}), max(n + id * 1e10) FROM {rows} GROUP BY g ORDER BY g",
            f"SELECT g, {self.value(self.aggregates())} FROM {rows} GROUP BY g ORDER BY g",
            f"SELECT count(*), sum(id) FROM t WHERE {self._one(test, self.condition([self.column(), 'n']))}",
            f"SELECT id, n, m, n / 3 FROM t WHERE {test} ORDER BY {self._one('', 'n, ', 'm DESC, ')}id DESC LIMIT 5",
            f"SELECT count(*), sum(id) FROM ({scored}) t WHERE z > {self._one(*CONSTANTS)}",
            f"SELECT sum(t.n), avg(u.m), count(*) FILTER (WHERE t.n < u.n) FROM t {side} JOIN t u ON u.id = t.id + 9",
            f"SELECT count(*), sum(id) FROM t WHERE {self._one('', 'NOT ', 'g = 1 OR ')}EXISTS (SELECT FROM {matches})",
            f"SELECT sum(id * r), sum(s) FROM (SELECT id, rank() OVER w AS r, sum(m) OVER w AS s FROM t WINDOW w AS ({window})) t",
            f"SELECT g, count(DISTINCT {one}), count(DISTINCT {other}) FILTER (WHERE {test}) FROM {rows} GROUP BY g ORDER BY g",
            f"SELECT sum((SELECT count(*) FROM {matches} AND u.id = t.id + 7)) FROM t",
            f"SELECT sum(n) FROM (SELECT n FROM t WHERE {test} UNION ALL SELECT sum(m) FROM t) t",
            f"SELECT count(DISTINCT {self._one(*_FAILING)}), count(*) FILTER (WHERE ({self._one(*_FAILING)})::text > '1') FROM t",
        )


def differences(postgres: str, node: str, seed: int, count: int) -> Iterator[str]:
    """Run about so many queries, and describe the wrong answers."""
    chance, targets = Random(seed), [new_database(each, f"stored_{seed}") for each in (postgres, node)]
    generator, asked = StoredGenerator(chance), ["SELECT sum(n), avg(m) FROM t"] * 3
    with psycopg.connect(targets[0], autocommit=True) as theirs, psycopg.connect(targets[1], autocommit=True) as ours:

        def run(*statements: str) -> None:
            for statement in statements:
                history.append(statement)
                for connection in (theirs, ours):
                    connection.execute(statement.encode())

        for _ in range(0, count, CHANGES_PER_TABLE * QUERIES_PER_CHANGE):
            history: list[str] = []
            run(*generator.table())
            assert " blocks: 0 read" not in (plan := str(answer(ours, "EXPLAIN ANALYZE SELECT sum(n) FROM t"))), plan
            for _ in range(CHANGES_PER_TABLE):
                is_open = chance.random() < 0.3
                ours.execute("RESET ALL")
                run(*["BEGIN"] * is_open, generator.change(), *["SAVEPOINT changed"] * is_open)
                for _ in range(QUERIES_PER_CHANGE):
                    # A repeated query has a cached plan, which was made for other values.
                    asked.append(query := chance.choice(asked) if chance.random() < 0.3 else generator.query())
                    settings = f"SET executor = engine; SET distribute = {chance.choice(['auto', 'auto', 'always'])}"
                    found, expected = answer(ours, f"{settings}; {query}"), answer(theirs, query)
                    if found != expected:
                        yield "\n    ".join([f"{settings}; {query}", first_difference(found, expected), "after:", *history])
                    if is_open and bytes in (type(found), type(expected)):
                        run("ROLLBACK TO changed")
                run(*[chance.choice(["COMMIT", "ROLLBACK"])] * is_open)


@click.command()
@click.option("--seed", default=1, show_default=True)
@click.option("--count", default=600, show_default=True)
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
