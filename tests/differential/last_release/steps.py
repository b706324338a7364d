"""Turns the generators of the other searches into steps for `program`.  A seed draws one family."""

import random
import re
from collections import defaultdict
from collections.abc import Iterator
from functools import cache
from typing import NamedTuple

from tests.differential import derived_types, every_call, tables
from tests.differential.compare_queries import DATA_SEED, point_queries
from tests.differential.evaluators import quoted
from tests.differential.peers import EXECUTORS
from tests.differential.queries import Queries, Query
from tests.differential.ways_out import cases

TEXT = "psycopg text"
WAYS = (
    *("psycopg binary", "copy text", "copy csv", "read_sql adbc", "read_sql frames"),
    *[f"driver {name}" for name in ("fetchall", "fetch_arrow_table", "fetch_record_batch", "fetch_df", "fetch_polars")],
    *[f"driver {name}" for name in ("df", "pl", "arrow", "stream")],
    *[f"export {form}" for form in ("csv", "jsonl", "parquet", "arrow", "xlsx")],
    *[f"shell {form}" for form in ("table", "csv", "json", "markdown", "arrow", "parquet")],
)
WAYS_EACH = 8
_STATES = (
    *("PREPARE p AS SELECT 7", "SELECT setseed(0.5)", "CREATE TEMP TABLE scratch (n int)", "SET timezone = 'Asia/Tokyo'"),
    *("DECLARE c CURSOR WITH HOLD FOR SELECT 1", "ALTER DATABASE defaultdb SET lock_timeout = '{}min'"),
)


class Step(NamedTuple):
    """A statement, and the way of its result.  query: if the order of its rows, or the last digits of its floats, may vary."""

    way: str
    sql: str
    query: Query | None = None


def setup() -> list[Step]:
    """Return the steps that come before all seeds."""
    texts = [cases.SCHEMA, *tables.statements(random.Random(DATA_SEED), is_split=False), *derived_types.setup()]
    return [Step(TEXT, text) for text in texts]


def queries(rng: random.Random) -> Iterator[Step]:
    for _ in range(5):
        seed = rng.getrandbits(30)
        for query in (Queries(seed).make(), Query(point_queries(seed)[0])):
            yield Step(TEXT, query.over(), query)
            yield Step("driver fetch_arrow_table", f"SELECT * FROM ({query.over()}) q LIMIT 0")


@cache
def _calls() -> list[list[every_call.Case]]:
    """Return the cases of each overload.  Statements cannot call those with names in capitals."""
    by_name = defaultdict(list)
    for case in (*every_call.calls(), *every_call.comparisons(), *every_call.casts()):
        by_name[case.name].append(case)
    return [found for name, found in by_name.items() if not name[0].isupper()]


def calls(rng: random.Random) -> Iterator[Step]:
    rows = {"edges": every_call.edge_rows(rng.getrandbits(30)), "texts": every_call.text_rows()}
    for case in map(rng.choice, rng.sample(_calls(), 40)):
        row = rng.choice(rows[case.table])
        written = {name: f"CAST({quoted(row[name])} AS {every_call.column_type(name)})" for name in case.columns}
        sql = re.sub(r"\w+", lambda word, written=written: written.get(word[0], word[0]), case.sql)
        yield Step(rng.choice((TEXT, TEXT, "driver fetchall")), f"SELECT {sql}")


def made_columns(rng: random.Random) -> Iterator[Step]:
    query, longer = derived_types.draw_query(rng)
    kind = rng.choice(("TABLE", "TABLE", "VIEW", "MATERIALIZED VIEW"))
    yield Step(TEXT, f"CREATE {kind} made AS {query}")
    if kind == "TABLE" and rng.random() < 0.3:
        yield Step(TEXT, f"INSERT INTO made VALUES ({longer})")
    read = rng.choice(("SELECT x FROM made ORDER BY x::text", "SELECT x FROM made ORDER BY x::text", "SELECT max(x) AS x FROM made"))
    yield from [Step(way, read) for way in (TEXT, *rng.sample(WAYS, WAYS_EACH))]
    yield Step(TEXT, f"DROP {kind} IF EXISTS made")


def ways_out(rng: random.Random) -> Iterator[Step]:
    case = cases.draw_case(rng.getrandbits(30))
    yield from [Step(TEXT, text) for text in ("DROP SCHEMA IF EXISTS own CASCADE", "CREATE SCHEMA own", *case.setup[1:])]
    # Long results come in batches.
    query = case.query if rng.random() < 0.9 else f"SELECT q.* FROM generate_series(1, 300) n, ({case.query} LIMIT 1) q"
    # The binary form of an array or a row has oids.
    ways = [way for way in WAYS if way != "psycopg binary" or not re.search(r"\[\]|row_|ROW|few|item|FROM \(SELECT", str(case))]
    yield from [Step(way, query) for way in (TEXT, *rng.sample(ways, WAYS_EACH))]


def long_numbers(rng: random.Random) -> Iterator[Step]:
    value = rng.choice(("exp(-x::numeric)", "exp(x::numeric)", "power(0.3, x)", "1 / power(7::numeric, x)", "sqrt(x::numeric) * 1e20"))
    query = f"SELECT {value} AS v FROM (VALUES (1), ({rng.choice((2, 30, 60, 200))})) q (x) ORDER BY x"
    yield from [Step(way, query) for way in (TEXT, *rng.sample(WAYS, WAYS_EACH))]


def lost_sessions(rng: random.Random) -> Iterator[Step]:
    states = [each.format(rng.randint(10, 99)) for each in rng.sample(_STATES, rng.randint(1, 2))]
    query = rng.choice(("SELECT count(*) FROM numbers", "SHOW timezone"))
    yield Step(f"reconnected {rng.choice(('run', 'connection'))}", "\n".join([*states, query]))
    yield Step(TEXT, "ALTER DATABASE defaultdb RESET ALL")


FAMILIES = {queries: 5, calls: 5, made_columns: 4, ways_out: 6, long_numbers: 1, lost_sessions: 1}
"""With their weights."""


def draw_steps(seed: int) -> list[Step]:
    """Return the steps of a seed.  They leave nothing that another seed reads."""
    rng = random.Random(seed)
    [family] = rng.choices(list(FAMILIES), list(FAMILIES.values()))
    return [Step("both", f"SET executor = {rng.choice(EXECUTORS)}"), *family(rng)]
