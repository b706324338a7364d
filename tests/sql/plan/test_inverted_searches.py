"""Inverted indexes: random searches give the rows of a twin table without indexes, and read few entries.

DSDB_INDEX_SEEDS=200 runs more seeds.
"""

import json
import os
import random
from collections.abc import Awaitable, Callable

import pytest
import trio

from dsdb.sql.execute.operators import bulk_limits, inverted_search
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.table import inverted_entries
from dsdb.sql.text.names import quoted_text
from tests.sql.conformance import LocalDatabase
from tests.sql.local_txn import LocalTransaction
from tests.sql.plan.query_outcomes import outcome

SEEDS = int(os.environ.get("DSDB_INDEX_SEEDS", "6"))
STATEMENTS = 40
COLUMNS = "id int, g text NOT NULL, doc jsonb, ints int[], texts varchar(30)[], numbers numeric[], s text, n bigint, t text"
KEYS = [", PRIMARY KEY (id)", ", PRIMARY KEY (g, id DESC)", ", PRIMARY KEY (id) USING HASH WITH (buckets = 3)", ""]
INDEXES = [
    *("doc", "doc jsonb_path_ops", "(doc -> 'a')", "ints", "texts, numbers", "n, t, ints", "s gin_trgm_ops"),
    *("upper(s) gin_trgm_ops, doc", "to_tsvector('simple', s)"),
]
WORDS = ["a", "ab", "abc", "Abcd", "bcd", "cab", "İstanbul", "ΟΔΟΣ", "x_y", "50%", "", "a long common start 1", "a long common start 2"]
NUMBERS = ["0", "1", "1.0", "1.50", "1.5", "-0.0", "100", "1e2"]
TERMS = ["a", "ab:*", "abc", "!abc", "long", "b:*", "(cab | !a)", "οδ:*", "bcd:A"]
REGEX_PARTS = ["abc", "bcd", "cab", "a", " ", "b?", "c*", "d+", ".", "[a-c]", r"\w", "(abc|bcd)", "(cab)?", "|", "^", "$", "c{0,2}", "οδος"]


class Writer:
    """Writes random statements.  `TABLE` stands for the table's name."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.choose = self.random.choice

    def some(self, items: list[str], most: int = 3) -> list[str]:
        return self.random.choices(items, k=self.random.randint(0, most))

    def document(self, depth: int = 2) -> str:
        match self.random.randrange(6 if depth else 3):
            case 0:
                return self.choose([*NUMBERS, "true", "false", "null"])
            case 1 | 2:
                return json.dumps(self.choose(WORDS))
            case 3:
                return f"[{', '.join(self.document(depth - 1) for _ in self.some(WORDS, 2))}]"
        return "{" + ", ".join(f"{json.dumps(key)}: {self.document(depth - 1)}" for key in self.some(["a", "ab", WORDS[-1]], 2)) + "}"

    def value(self, column: str) -> str:
        if self.random.random() < 0.05:
            return "NULL"
        items = {"ints": list("012345"), "texts": list(map(json.dumps, WORDS)), "numbers": NUMBERS}.get(column)
        if items is not None:
            listed = "{" + ",".join(found := self.some([*items, "NULL"])) + "}"
            return quoted_text(f"{{{listed},{listed}}}" if found and self.random.random() < 0.1 else listed)
        texts = {"doc": self.document(), "s": self.choose([" ", "", "-"]).join(self.some(WORDS)), "t": self.choose(WORDS)}
        return quoted_text(texts.get(column, str(self.random.randint(-3, 300))))

    def row(self, number: int) -> str:
        values = map(self.value, ["doc", "ints", "texts", "numbers", "s", "n", "t"])
        return f"({number}, '{self.choose(['x', 'yy'])}', {', '.join(values)})"

    def pattern(self) -> str:
        return quoted_text("".join(self.some([*WORDS[:8], "%", "%", "%", "_", " ", r"\_", r"50\%"], 4)))

    def condition(self, depth: int = 2) -> str:
        choose, array, scalar = self.choose, self.choose(["ints", "texts", "numbers"]), self.choose("nt")
        if depth and self.random.random() < 0.35:
            return f"({self.condition(depth - 1)} {choose(['AND', 'AND', 'OR', 'AND NOT'])} {self.condition(depth - 1)})"
        document = choose(["doc", "doc", "doc -> 'a'"])
        return choose(
            [
                f"{document} @> {self.value('doc')}",
                f"{self.value('doc')} <@ doc",
                f"{document} ? ({self.value('t')})",
                f"doc {choose(['?|', '?&'])} ({self.value('texts')})",
                f"{array} {choose(['@>', '<@', '&&', '='])} {self.value(array)}",
                f"{self.value(array)} {choose(['@>', '<@', '&&'])} {array}",
                f"{self.random.randrange(6)} = ANY ({choose(['ints', 'numbers'])})",
                f"{choose(['s', 'upper(s)'])} {choose(['LIKE', 'ILIKE'])} {self.pattern()}",
                f"s ILIKE ANY (ARRAY[{self.pattern()}, {self.pattern()}])",
                f"s {choose(['~', '~*'])} {quoted_text(''.join(self.some(REGEX_PARTS, 4)))}",
                f"s {choose(['%', '%>', '%>>', '=', '^@'])} {self.value('s')}",
                f"{scalar} {choose(['=', '<', '<=', '>', '>='])} {self.value(scalar)}",
                f"to_tsvector('simple', s) @@ to_tsquery('simple', '{choose(TERMS)} {choose(['&', '|', '<->'])} {choose(TERMS)}')",
                f"{scalar} IN ({self.value(scalar)}, {self.value(scalar)})",
                choose(["id > 20", "g = 'x'", "id BETWEEN 10 AND 70", "n > 100"]),
            ]
        )

    def statement(self) -> str:
        column, where = self.choose(["doc", "ints", "texts", "s", "n"]), self.condition()
        return self.choose(
            [
                *[f"SELECT id FROM TABLE WHERE {where}"] * 5,
                f"SELECT id FROM TABLE WHERE {where} ORDER BY {self.choose(['id', 'g, id DESC', 'id DESC'])} LIMIT 7",
                "SELECT a.id, count(b.id) FROM TABLE a LEFT JOIN TABLE b ON b.ints @> a.ints WHERE a.id IN (1, 2, 3) GROUP BY 1",
                f"UPDATE TABLE SET {column} = {self.value(column)}{self.choose(['', ', id = -id'])} WHERE {where}",
                f"DELETE FROM TABLE WHERE {where} AND id % 3 = 0",
                f"INSERT INTO TABLE VALUES {self.row(self.random.randrange(200, 2_000_000))}",
            ]
        )


def run(scenario: Callable[[LocalDatabase, SessionState], Awaitable[None]]) -> None:
    async def main() -> None:
        database = LocalDatabase()
        try:
            await database.found()
            await scenario(database, SessionState())
        finally:
            database.close()

    trio.run(main)


@pytest.mark.parametrize("seed", [pytest.param(seed, marks=[pytest.mark.long] if seed else []) for seed in range(SEEDS)])
def test_inverted_indexes_change_no_result(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    writer = Writer(seed)
    # Small tables must take several steps, and be written by columns.
    for name, values in {
        "FIRST_ROWS": (2, 4, 32),
        "RARE_ROWS_MAX": (4, 100),
        "TESTED_ROWS_MAX": (0, 4),
        "STEP_ROWS_MAX": (8, 1_000),
        "ENTRIES_OF_SPAN": (0, 300),
        "ENTRIES_OF_ROW": (2, 100),
    }.items():
        monkeypatch.setattr(inverted_search, name, writer.choose(values))
    monkeypatch.setattr(inverted_entries, "BATCH_ENTRIES", 300)
    if seed % 3 == 2:
        monkeypatch.setattr(bulk_limits, "ROWS_ONE_BY_ONE_MAX", 4)

    async def scenario(database: LocalDatabase, session: SessionState) -> None:
        key, rows = writer.choose(KEYS), ", ".join(map(writer.row, range(100 if seed else 50)))
        partial = ["", "", "", " WHERE n > 100"]
        steps = [f"CREATE INDEX ON i USING gin ({keys}){writer.choose(partial)}" for keys in writer.random.sample(INDEXES, 5)]
        steps.insert(writer.random.randint(0, 5), "INSERT INTO i SELECT * FROM p")
        await database.run(session, f"CREATE TABLE i ({COLUMNS}{key}); CREATE TABLE p ({COLUMNS}{key}); INSERT INTO p VALUES {rows}")
        await database.run(session, "; ".join([*steps, f"SET pg_trgm.similarity_threshold = {writer.choose([0, 0.3, 0.5, 1])}"]))
        await database.run(session, f"SET executor = {'auto' if seed % 3 == 2 else 'rows'}")
        for _ in range(STATEMENTS if seed else STATEMENTS // 2):
            text = writer.statement()
            if writer.random.random() < 0.1:
                await database.run(session, "BEGIN" if session.transaction is None else "COMMIT")
            found, plain = [await outcome(database, session, text.replace("TABLE", name), in_order="ORDER" in text) for name in "ip"]
            assert found == plain, "\n".join([text, *steps])
            assert not plain[0][0].isdigit(), (text, plain)
        await database.run(session, "COMMIT")
        assert await outcome(database, session, "SHOW CONSISTENCY FROM INDEXES", in_order=True) == ["SHOW"]

    run(scenario)


def test_a_frequent_entry_beside_a_rare_one_costs_little(monkeypatch: pytest.MonkeyPatch) -> None:
    read, scan = [], LocalTransaction.scan

    async def counted(*arguments, **options):
        read.append(len(found := await scan(*arguments, **options)))
        return found

    async def scenario(database: LocalDatabase, session: SessionState) -> None:
        await database.run(session, "CREATE TABLE t (id int PRIMARY KEY, tags int[]); CREATE INDEX ON t USING gin (tags)")
        await database.run(session, "INSERT INTO t SELECT n, ARRAY[-1, n % 200] FROM generate_series(1, 1000) n")
        monkeypatch.setattr(inverted_search, "FIRST_ROWS", 32)
        monkeypatch.setattr(LocalTransaction, "scan", counted)
        for query, rows in ("tags @> '{-1, 77}'", 5), ("tags @> '{-1}' ORDER BY id LIMIT 3", 3):
            read.clear()
            [(_, found)] = await database.run(session, f"SELECT id FROM t WHERE {query}")
            assert len(found) == rows
            assert 0 < sum(read) <= 2 * inverted_search.FIRST_ROWS

    run(scenario)
