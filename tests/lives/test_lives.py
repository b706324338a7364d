"""A short run of `make lives`: one generated life, one that makes every kind of copy, and one with a planted difference."""

import collections
import contextlib
from collections.abc import Iterator

import pytest

from tests.differential.postgres import NoPostgresError
from tests.lives.life import Life
from tests.lives.machine import Counts, live
from tests.lives.script import call, parse_script
from tests.lives.servers import Servers, run_servers
from tests.lives.shrink import replay

SEED = 2
RULES = 60

COPIES = r"""
\locale de
\connect a psycopg 3
\connect b native 2
a> CREATE TYPE mood AS ENUM ('calm', 'open')
a> CREATE TABLE "Order" (id serial PRIMARY KEY, m mood DEFAULT 'open', at timestamptz CHECK (at < now()))
b> INSERT INTO "Order" (id, at) SELECT i, '2020-03-01' FROM generate_series(1, 20) AS series (i)
a> ALTER TABLE "Order" ADD body text, ADD data bytea
b> UPDATE "Order" SET body = repeat(md5(id::text), 150 * id), data = repeat('ab', 20 * id)::bytea
a> SELECT lo_from_bytea(1, 'large')
\ingest public t kept 5 calm open
\duckdb b 'CREATE VIEW v AS FROM t SELECT * EXCLUDE (a, d)' 'CREATE VIEW v AS SELECT "Qty", c FROM t'
\round_trip v pl '"Qty"' c
\file parquet 'SELECT a FROM t' 'SELECT a FROM FILE AS f WHERE a > 2'
\divide 'SELECT id::text, m::text FROM "Order"' NONE 2
\bounds SPLIT 2
\place 0 three
\place 1 anywhere
\backup CLUSTER
\feed 'public."Order"' 0
\mark
\moment
\subscribe
b> DELETE FROM "Order" WHERE id % 2 = 0
a> UPDATE "Order" SET m = 'calm' WHERE id < 12
b> UPDATE "Order" SET body = body || 'x' WHERE id = 3
\subscribed_copy
\bounds UNSPLIT 2
\feed_copy
\past 1
\old_partitions
\increment
\restore_moment
\restore_cluster
a> ALTER TABLE "Order" ADD size int GENERATED ALWAYS AS (length(body)) STORED
\scheduled 'public."Order"'
\clone
\dump parquet
\pg_dump out ""
\health
"""


@pytest.fixture(scope="module")
def servers() -> Iterator[Servers]:
    try:
        with run_servers() as running:
            yield running
    except NoPostgresError as error:
        pytest.skip(str(error))


def report(life: Life) -> str:
    """Return the first finding, with its script for `make lives ARGS="--replay FILE"`."""
    return "\n".join(line for each in life.findings[:1] for line in (each.title, each.detail, *map(str, each.script)))


@pytest.mark.long
def test_a_generated_life_equals_postgres(servers: Servers) -> None:
    counts: Counts = collections.defaultdict(collections.Counter)
    life = live(servers, SEED, counts, rules=RULES)
    assert not life.findings, report(life)
    assert sum(1 for outcomes in counts.values() if outcomes["ok"]) >= 15, "few kinds of steps succeed: choose another SEED"


@pytest.mark.long
def test_every_copy_equals_its_database(servers: Servers) -> None:
    life = replay(servers, parse_script(COPIES))
    assert not life.findings, report(life)
    assert set(life.outcomes) == {"ok"}


def test_a_row_that_only_dsdb_has_is_found(servers: Servers) -> None:
    with contextlib.closing(Life(servers)) as life:
        for step in parse_script("\\connect a binary 1\na> CREATE TABLE t (id int PRIMARY KEY)"):
            life.run(step)
        life.ask("INSERT INTO t VALUES (1)")
        assert life.run(call("rows")) == "FAULT"
    assert [finding.title for finding in life.findings] == ["\\rows: other rows"]
