"""`python -m bench.functions`: built-in functions over a million rows, and a result of two million, on one node beside PostgreSQL.

Each function runs inside an aggregate, whose value must be PostgreSQL's.  The figures are the servers' processor times, so PostgreSQL
runs without parallel workers.  The goals are 3 times PostgreSQL's time for each function, and twice its time for the result.
"""

import math
import re
import statistics
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any, NamedTuple

import click
import psycopg

from bench.machine import precise_cpu_s
from bench.sides.port import end_servers_on_sigterm
from bench.sides.postgres import PostgresSide
from bench.table import keep
from dsdb.cli.processes import ProcessCluster

ROWS, TURNS = 1_000_000, 3
FUNCTION_GOAL = 3.0
TABLE = """
CREATE TABLE facts AS SELECT n AS id, (n * 7919 % 100003)::int AS a, (n % 997 + 1)::int AS b, (n * 104729 % 1000003 + 1) / 7::float8 AS f,
    ((n * 7919 % 1000003 + 1) * 0.01)::numeric(12,2) AS p, 'order ' || n * 7919 % 1000003 || ' of shop-' || n % 100 AS s,
    DATE '2020-01-01' + (n % 2000)::int AS d, TIMESTAMP '2020-01-01' + n % 900000 * INTERVAL '151 s' AS t,
    (DATE '2020-01-01' + (n % 2000)::int)::text AS day, jsonb_build_object('k', n, 'tags', jsonb_build_array('x', 'y')) AS j,
    ARRAY[n % 7, n % 1000, n] AS l
FROM generate_series(1, {rows}::bigint) n"""
RESULT = " UNION ALL ".join(["SELECT id, a, f, p, s, d, t FROM facts"] * 2)
_SCALARS = r"""
abs(a - 500); ceil(f); floor(f); round(f); round(p, 1); round(f::numeric, 2); trunc(p); sign(f); mod(a, b); power(f, 2); sqrt(f); ln(f)
log(f); exp(f / 1e6); sin(f); cos(f); radians(f); width_bucket(f, 0, 100000, 20); p / b; greatest(a, b); least(a, b); coalesce(a, b)
nullif(a, b); length(s); lower(s); upper(s); initcap(s); trim(s); ltrim(s, 'or'); rtrim(s, '0'); left(s, 9); right(s, 9); lpad(s, 30)
rpad(s, 30); substring(s, 3, 9); substring(s FROM '[0-9]+'); position('of' IN s); replace(s, 'shop', 'store'); translate(s, 'o-', '0_')
split_part(s, ' ', 2); concat(s, a); concat_ws(',', s, a); format('%s: %s', s, a); reverse(s); repeat(s, 2); md5(s); ascii(s)
starts_with(s, 'order 1')::int; (s LIKE '%12%')::int; (s ILIKE '%SHOP-1%')::int; (s ~ '1[0-9]5')::int; regexp_replace(s, '\d+', '#', 'g')
regexp_replace(s, '(\d+) of', '\1'); (regexp_match(s, '(\d+) of'))[1]; (string_to_array(s, ' '))[2]; a::text; to_char(p, 'FM999,990.00')
to_char(t, 'YYYY-MM-DD HH24:MI'); to_char(d, 'Mon YYYY'); to_date(day, 'YYYY-MM-DD'); day::date; to_timestamp(a); date_trunc('month', t)
extract(year FROM d); extract(epoch FROM t); date_part('dow', t); age(t, TIMESTAMP '2000-05-17'); t + INTERVAL '1 month'; t::date
t AT TIME ZONE 'Europe/Berlin'; make_date(2000 + b, 1 + a % 12, 1); date_bin('15 min', t, TIMESTAMP '2020-01-01'); j ->> 'k'
(j @> '{"k": 5}')::int; jsonb_array_length(j -> 'tags'); jsonb_build_object('a', a)::text; array_length(l, 1); array_to_string(l, ',')
(5 = ANY (l))::int; row_number() OVER (ORDER BY a); rank() OVER (PARTITION BY b ORDER BY a); dense_rank() OVER (ORDER BY a)
lag(a) OVER (ORDER BY id); lead(a) OVER (ORDER BY id); ntile(10) OVER (ORDER BY f); sum(p) OVER (PARTITION BY b ORDER BY id)"""
_AGGREGATES = """
count(a); count(DISTINCT a); sum(p); avg(a); avg(a * 1.0 / b); min(s); max(t); stddev(f); variance(p); corr(f, a); bool_or(a = b)
percentile_cont(0.5) WITHIN GROUP (ORDER BY f); length(string_agg(s, ',')); cardinality(array_agg(a))"""
SCALARS, AGGREGATES = (re.split("; |\n", calls.strip()) for calls in (_SCALARS, _AGGREGATES))
"""A hundred calls that are common in analyses.  The choice is ours, and rests on no survey."""


class Server(NamedTuple):
    """A connection, and the process that serves it."""

    connection: psycopg.Connection[Any]
    pid: int

    def measure(self, query: str, turns: int, *, is_binary: bool = False) -> tuple[float, Any]:
        """Return the least processor time of a query, and its first value."""
        seconds = []
        for _ in range(turns):
            before = precise_cpu_s(self.pid)
            cursor = self.connection.execute(query.encode(), binary=is_binary)
            seconds.append(precise_cpu_s(self.pid) - before)
        return min(seconds), cursor.fetchmany(1)[0][0]


@contextmanager
def loaded_servers(rows: int) -> Iterator[tuple[Server, Server]]:
    """Start dsdb and PostgreSQL, each with the table."""
    with tempfile.TemporaryDirectory(prefix="dsdb-bench-") as name, closing(PostgresSide(Path(name), kv_rows=0, wide_rows=0)) as postgres:
        Path(name).chmod(0o755)  # PostgreSQL may run as another user
        postgres.start()
        with (
            ProcessCluster(Path(name), nodes=1) as cluster,
            postgres.connect() as theirs,
            psycopg.connect(f"postgresql://root@{cluster.nodes[0].address}/defaultdb", autocommit=True) as ours,
        ):
            theirs.execute("SET max_parallel_workers_per_gather = 0; SET jit = off; SET TimeZone = 'UTC'")
            for connection in (ours, theirs):
                connection.execute(TABLE.format(rows=rows).encode())
                connection.execute("VACUUM ANALYZE facts")
            yield Server(ours, cluster.nodes[0].pid), Server(theirs, theirs.info.backend_pid)


def _ratio(name: str, own_s: float, peer_s: float) -> float:
    click.echo(f"{name:50}{own_s * 1e3:8.0f} ms{peer_s * 1e3:8.0f} ms{own_s / peer_s:7.2f} ×")
    return own_s / peer_s


def _time_calls(servers: Sequence[Server], calls: Sequence[str], turns: int) -> dict[str, float]:
    """Return the ratio for each call.  Raises ClickException, after the last, if a value is not PostgreSQL's."""
    ratios, wrong = {}, []
    for call in calls:
        query = f"SELECT {call} FROM facts" if call in AGGREGATES else f"SELECT max(x) FROM (SELECT {call} AS x FROM facts) calls"
        (own_s, own), (peer_s, peer) = (server.measure(query, 1) for server in servers)
        if turns > 1 and own_s > peer_s * FUNCTION_GOAL / 2:
            own_s, peer_s = (min(first_s, server.measure(query, turns - 1)[0]) for server, first_s in zip(servers, (own_s, peer_s)))
        ratios[call] = _ratio(call, own_s, peer_s)
        if not (math.isclose(own, peer) if isinstance(own, float) else own == peer):
            wrong.append(f"{call} is {own!r}, and in PostgreSQL {peer!r}")
    if wrong:
        raise click.ClickException("\n".join(wrong))
    return ratios


@click.command()
@click.option("--rows", type=click.IntRange(min=1), default=ROWS, show_default=True, help="Of the table. The result has twice as many.")
@click.option(
    "--turns", type=click.IntRange(min=1), default=TURNS, show_default=True, help="A call within half of the goal runs only once."
)
@click.option("--call", "calls", multiple=True, help="Any expression over the table, such as 'cbrt(f)'. Default: 100 common ones.")
def main(rows: int, turns: int, calls: Sequence[str]) -> None:
    """Print the processor times of dsdb and PostgreSQL, and their ratio."""
    end_servers_on_sigterm()
    figures = []
    with loaded_servers(rows) as servers:
        for form in () if calls else ("text", "binary"):
            name = f"{2 * rows:,} rows to psycopg, {form}"
            own_s, peer_s = (server.measure(RESULT, turns, is_binary=form == "binary")[0] for server in servers)
            figures.append((name, f"{own_s:.2f} s of processor time", f"{_ratio(name, own_s, peer_s):.2f} × PostgreSQL"))
        ratios = _time_calls(servers, calls or [*SCALARS, *AGGREGATES], turns).values()
    within = f"{sum(ratio <= FUNCTION_GOAL for ratio in ratios)} of {len(ratios)}"
    spread = f"median {statistics.median(ratios):.2f} ×, worst {max(ratios):.1f} ×"
    for figure in [*figures, (f"functions within {FUNCTION_GOAL:.0f} times PostgreSQL's processor time", within, spread)]:
        click.echo("  ".join(figure))
        if rows == ROWS and not calls:
            keep(*figure)


if __name__ == "__main__":
    main()
