"""`python -m bench.grown`: changes of 10 to 200,000 rows in a grown schema, on three nodes beside one PostgreSQL.

The tables have foreign keys with cascades, a trigger that notes the time of a change, an audit log, a counter that a trigger keeps,
partitions and an inverted index.  One psycopg client sends each statement to both databases in turns, each time for other rows.

Goals, as multiples of PostgreSQL's time; the exit code is 1 if one is missed:

    rows of a statement     geometric mean     worst
    up to 500               5                  10
    up to 20,000            3                  8
    more                    2
"""

import math
import statistics
import sys
import tempfile
import time
from collections.abc import Mapping, Sequence
from contextlib import closing
from pathlib import Path
from typing import Any, NamedTuple

import click
import psycopg

from bench.bulk import wait_idle
from bench.sides.port import end_servers_on_sigterm
from bench.sides.postgres import PostgresSide
from bench.table import keep
from dsdb.cli.processes import ProcessCluster

TABLE_ROWS = 200_000
SIZES = (10, 500, 5_000, 20_000)
TURNS = 3
SMALL_ROWS_MAX, SMALL_TURNS = 500, 5
"""Small statements get so many times the turns.  Their first two runs are planned, which would decide the median."""
GOALS = {500: (5.0, 10.0), 20_000: (3.0, 8.0), math.inf: (2.0, math.inf)}
"""By the most rows of a statement."""
LINES_OF_ORDER = 10

SCHEMA = """
    CREATE TABLE shops (id int PRIMARY KEY, name text NOT NULL);
    CREATE TABLE products (id bigint PRIMARY KEY, returns int NOT NULL DEFAULT 0);
    CREATE TABLE orders (id bigint PRIMARY KEY, shop int NOT NULL REFERENCES shops, note text);
    CREATE TABLE lines (
        id bigint PRIMARY KEY, order_id bigint NOT NULL REFERENCES orders ON DELETE CASCADE, shop int NOT NULL REFERENCES shops,
        quantity int NOT NULL CHECK (quantity > 0), price numeric(10,2), data jsonb, changed timestamptz NOT NULL DEFAULT now());
    CREATE TABLE stock (id bigint PRIMARY KEY, quantity int NOT NULL, data jsonb, changed timestamptz NOT NULL DEFAULT now());
    CREATE TABLE returns (id bigint PRIMARY KEY, product bigint NOT NULL, reason text);
    CREATE TABLE audit (id bigserial PRIMARY KEY, at timestamptz NOT NULL DEFAULT now(), name text, command text, old jsonb, new jsonb);
    CREATE TABLE parcels (id bigint, state int, weight int, PRIMARY KEY (id, state)) PARTITION BY LIST (state);
    CREATE TABLE parcels_open PARTITION OF parcels FOR VALUES IN (0);
    CREATE TABLE parcels_done PARTITION OF parcels DEFAULT;
    CREATE TABLE reviews (id bigint PRIMARY KEY, words tsvector)"""
LOAD = f"""
    INSERT INTO shops SELECT g, 'shop ' || g FROM generate_series(0, 99) g;
    INSERT INTO orders SELECT g, g % 100, 'order ' || g FROM generate_series(0, {{rows}} / {LINES_OF_ORDER}) g;
    INSERT INTO products SELECT id FROM orders;
    INSERT INTO lines SELECT g, g / {LINES_OF_ORDER}, g % 100, 1 + g % 7, g % 9973 / 4.0,
        jsonb_build_object('colour', g % 12, 'gift', g % 5 = 0) FROM generate_series(0, {{rows}} - 1) g;
    INSERT INTO stock SELECT id, quantity, data FROM lines;
    INSERT INTO parcels SELECT id, 0, quantity FROM lines;
    CREATE INDEX ON lines (order_id);
    CREATE INDEX ON lines (shop, price);
    CREATE INDEX ON lines (changed);
    CREATE INDEX ON reviews USING gin (words);
    ANALYZE"""
ROUTINES = (
    "CREATE FUNCTION touch() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN NEW.changed := now(); RETURN NEW; END$$",
    """CREATE FUNCTION record() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN
        IF TG_OP = 'DELETE' THEN
            INSERT INTO audit (name, command, old) VALUES (TG_TABLE_NAME, TG_OP, to_jsonb(OLD));
        ELSE
            INSERT INTO audit (name, command, old, new) VALUES (TG_TABLE_NAME, TG_OP, to_jsonb(OLD), to_jsonb(NEW));
        END IF;
        RETURN NULL;
    END$$""",
    """CREATE FUNCTION count_return() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN
        UPDATE products SET returns = returns + 1 WHERE id = NEW.product;
        RETURN NULL;
    END$$""",
    """CREATE FUNCTION mean_price(wanted bigint) RETURNS numeric LANGUAGE plpgsql STABLE AS $$DECLARE mean numeric; BEGIN
        SELECT avg(price) INTO mean FROM lines WHERE order_id = wanted;
        RETURN round(mean, 2);
    END$$""",
    "CREATE TRIGGER touch BEFORE UPDATE ON lines FOR EACH ROW EXECUTE FUNCTION touch()",
    "CREATE TRIGGER touch BEFORE UPDATE ON stock FOR EACH ROW EXECUTE FUNCTION touch()",
    "CREATE TRIGGER record AFTER INSERT OR UPDATE OR DELETE ON lines FOR EACH ROW EXECUTE FUNCTION record()",
    "CREATE TRIGGER counted AFTER INSERT ON returns FOR EACH ROW EXECUTE FUNCTION count_return()",
)
_SOME, _NEW = "id >= {first} AND id < {end}", "generate_series({first}, {end} - 1) g"
STATEMENTS = {
    "UPDATE with a BEFORE trigger": f"UPDATE stock SET quantity = quantity + 1 WHERE {_SOME}",
    "the same of jsonb": f"UPDATE stock SET data = data || jsonb_build_object('count', quantity) WHERE {_SOME}",
    "UPDATE with that and a log": f"UPDATE lines SET quantity = quantity + 1 WHERE {_SOME}",
    "a function with a query": f"SELECT sum(mean_price(order_id)) FROM lines WHERE {_SOME}",
    "DELETE, logged": f"DELETE FROM lines WHERE {_SOME}",
    "INSERT, logged": f"INSERT INTO lines SELECT g, g / {LINES_OF_ORDER}, g % 100, 1, g % 977, '{{{{}}}}' FROM {_NEW}",
    "a cascade, logged": f"DELETE FROM orders WHERE id >= {{first}} / {LINES_OF_ORDER} AND id < {{end}} / {LINES_OF_ORDER}",
    "INSERT with a counter": f"INSERT INTO returns SELECT g, g / {LINES_OF_ORDER}, 'broken' FROM {_NEW}",
    "a move to another partition": f"UPDATE parcels SET state = 1 WHERE {_SOME}",
    "INSERT into an inverted index": f"""
        INSERT INTO reviews SELECT g, to_tsvector('simple', concat_ws(' ', 'a' || g % 7, 'b' || g % 97, 'c' || g % 997, 'd' || g))
        FROM {_NEW}""",
}
CHECK = """
    SELECT (SELECT sum(returns) FROM products), (SELECT count(*) FROM lines), (SELECT sum(quantity) FROM stock),
        (SELECT sum(state) FROM parcels), (SELECT count(*) FROM reviews WHERE words @@ 'a3'),
        max(id), sum((new ->> 'quantity')::int), sum((old ->> 'id')::int8) FROM audit"""


class Times(NamedTuple):
    """The medians of one statement."""

    own_s: float
    peer_s: float
    ratio: float


def run(connection: psycopg.Connection[Any], statement: str) -> tuple[float, object]:
    """Return the seconds and the result of a statement."""
    begun, cursor = time.perf_counter(), connection.execute(statement.encode())
    return time.perf_counter() - begun, cursor.fetchall() if cursor.description else cursor.rowcount


def measure(sides: Sequence[psycopg.Connection[Any]], statements: Mapping[str, str], spans: Sequence[range]) -> dict[str, Times]:
    """Run all statements for each span of ids."""
    seconds: dict[str, list[tuple[float, float]]] = {name: [] for name in statements}
    for span in spans:
        for name, statement in statements.items():
            (own_s, own), (peer_s, peer) = [run(side, statement.format(first=span.start, end=span.stop)) for side in sides]
            if own != peer:
                raise click.ClickException(f"{name}: dsdb gives {own}, and PostgreSQL {peer}")
            seconds[name].append((own_s, peer_s))
    return {name: _medians(pairs) for name, pairs in seconds.items()}


def _medians(pairs: Sequence[tuple[float, float]]) -> Times:
    own, peer = zip(*pairs)
    return Times(statistics.median(own), statistics.median(peer), statistics.median([one / other for one, other in pairs]))


def report(size: int, found: Mapping[str, Times], *, is_kept: bool) -> bool:
    """Print the times for one size, and return whether they meet its goals."""
    click.echo(f"{f'{size:,} rows':34}{'dsdb ms':>10}{'PostgreSQL':>12}{'ratio':>8}")
    for name, (own_s, peer_s, ratio) in found.items():
        click.echo(f"  {name:32}{own_s * 1e3:10.1f}{peer_s * 1e3:12.1f}{ratio:8.2f}")
    mean, worst = statistics.geometric_mean([each.ratio for each in found.values()]), max(found, key=lambda name: found[name].ratio)
    mean_goal, worst_goal = next(goals for most, goals in GOALS.items() if size <= most)
    click.echo(f"  geometric mean {mean:.2f} (goal {mean_goal:g}); worst {found[worst].ratio:.1f} (goal {worst_goal:g})")
    if is_kept:
        compared = f"{mean:.1f}× PostgreSQL's time (geometric mean); worst {found[worst].ratio:.1f}×: {worst}"
        keep(f"a grown schema, {size:,} rows a statement", f"{sum([each.own_s for each in found.values()]):.2f} s", compared)
    return mean <= mean_goal and found[worst].ratio <= worst_goal


@click.command()
@click.option("--rows", "sizes", type=click.IntRange(min=LINES_OF_ORDER), multiple=True, default=SIZES, help="Of a statement.  Repeatable.")
@click.option("--turns", type=click.IntRange(min=1), default=TURNS, show_default=True)
@click.option("--nodes", type=click.IntRange(min=1), default=3, show_default=True)
@click.option("--only", default="", help="Only the statements whose names have this text.")
@click.option("--postgres-18", "newer", type=click.Path(exists=True, path_type=Path), help="Compare with the programs in this folder.")
def main(sizes: Sequence[int], turns: int, nodes: int, only: str, newer: Path | None) -> None:
    """Compare the statements.  dsdb runs as PostgreSQL 18."""
    end_servers_on_sigterm()
    statements, first, is_met = {name: text for name, text in STATEMENTS.items() if only in name}, 0, True
    counts = {size: turns * (SMALL_TURNS if size <= SMALL_ROWS_MAX else 1) for size in sizes}
    rows = max(TABLE_ROWS, sum([size * count for size, count in counts.items()]))
    with (
        tempfile.TemporaryDirectory(prefix="dsdb-bench-") as name,
        closing(PostgresSide(Path(name), kv_rows=0, wide_rows=0, programs=newer)) as postgres,
    ):
        Path(name).chmod(0o755)  # PostgreSQL may run as another user
        postgres.start()
        with ProcessCluster(Path(name), nodes=nodes, options=("--postgres", "18")) as cluster, postgres.connect() as theirs:
            cluster.wait_replicated(min(nodes, 3))
            with psycopg.connect(f"postgresql://root@{cluster.nodes[0].address}/defaultdb", autocommit=True) as ours:
                for statement in (*SCHEMA.split(";"), *LOAD.format(rows=rows).split(";"), *ROUTINES):
                    for side in (ours, theirs):
                        side.execute(statement.encode())
                wait_idle([node.pid for node in cluster.nodes])
                for size, count in counts.items():
                    spans = [range(first + turn * size, first + (turn + 1) * size) for turn in range(count)]
                    first = spans[-1].stop
                    is_met &= report(size, measure((ours, theirs), statements, spans), is_kept=nodes == 3 and not only)
                if run(ours, CHECK)[1] != run(theirs, CHECK)[1]:
                    raise click.ClickException("the tables differ from PostgreSQL's")
    sys.exit(not is_met)


if __name__ == "__main__":
    main()
