"""How long does a statement take that no cache knows?  `python -m bench.first_runs OTHER` compares this checkout with another.

OTHER is a checkout with its own `.venv`.  Each side runs an embedded node with small tables, and both get each statement in turn.  A new
alias makes each text new.  The times are medians of the processor time of client and node.

Goal: at most 1.3 times as long as with the compiled sqlglot, which commit f03e3a7f has.
"""

import statistics
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import click

WARM_UP = 3
"""Rounds that do not count, because they import modules."""

TABLES = (
    "CREATE TABLE customer (id bigint PRIMARY KEY, email varchar(80) UNIQUE, name text, city text, joined timestamptz DEFAULT now())",
    "CREATE TABLE purchase (id bigserial PRIMARY KEY, customer_id bigint REFERENCES customer, status text DEFAULT 'open', "
    "total numeric(10, 2) CHECK (total >= 0), notes jsonb)",
    "CREATE INDEX ON purchase (customer_id)",
    "CREATE VIEW unpaid AS SELECT p.id, c.name, p.total FROM purchase p JOIN customer c ON c.id = p.customer_id WHERE p.status = 'open'",
    "INSERT INTO customer SELECT g, g || '@example.com', 'Customer ' || g, 'city ' || g % 20 FROM generate_series(1, 1000) g",
    "INSERT INTO purchase (customer_id, total) SELECT g % 1000 + 1, g % 90 FROM generate_series(1, 5000) g",
    "ANALYZE",
)
STATEMENTS = {
    "row by key": "SELECT {t}.id, {t}.email, {t}.name, {t}.city, {t}.joined FROM customer {t} WHERE {t}.id = 7 LIMIT 21",
    "page by index": "SELECT * FROM purchase {t} WHERE customer_id = 7 AND status IN ('open', 'paid') ORDER BY id DESC LIMIT 10",
    "expressions": "SELECT CASE WHEN total BETWEEN 1 AND 9 THEN 'low' ELSE upper(status) END, coalesce(notes ->> 'a', '') || '!', "
    "round(total * 1.19, 2), id::text FROM purchase {t} WHERE id = 7",
    "join": "SELECT p.id, p.total, {t}.name FROM purchase p JOIN customer {t} ON {t}.id = p.customer_id WHERE email = '7@example.com'",
    "sub-queries": "SELECT name, (SELECT max(total) FROM purchase WHERE customer_id = {t}.id) FROM customer {t} "
    "WHERE id = 7 AND EXISTS (SELECT 1 FROM purchase WHERE customer_id = {t}.id AND status = 'open')",
    "groups": "SELECT status, count(*), sum(total) FROM purchase {t} WHERE customer_id = 7 GROUP BY status HAVING count(*) > 1 ORDER BY 1",
    "window": "WITH {t} AS (SELECT id, rank() OVER (ORDER BY total) FROM purchase WHERE customer_id = 7) SELECT * FROM {t} WHERE rank < 3",
    "view": "SELECT * FROM unpaid {t} WHERE id = 7",
    "report": "SELECT city, count(*), avg(total) FROM purchase JOIN customer {t} ON {t}.id = customer_id GROUP BY city ORDER BY 2, 1",
    "catalogue": "SELECT attname, format_type(atttypid, atttypmod) FROM pg_attribute JOIN pg_class {t} ON {t}.oid = attrelid "
    "WHERE relname = 'customer' AND attnum > 0 ORDER BY attnum",
    "insert": "INSERT INTO purchase AS {t} (customer_id, total) VALUES (9, 99.50) RETURNING id",
    "upsert": "INSERT INTO customer AS {t} (id, name) VALUES (8, 'Ann') ON CONFLICT (id) DO UPDATE SET name = excluded.name",
    "update": "UPDATE purchase {t} SET status = 'paid', total = total + 1 WHERE id = 20",
    "delete": "DELETE FROM purchase {t} WHERE customer_id = 9 AND total > 99",
}

_CLIENT = """
import sys, time, dsdb
with dsdb.connect() as connection:
    connection.autocommit = True
    for line in sys.stdin:
        begun = time.process_time()
        cursor = connection.execute(line)
        if cursor.description:
            cursor.fetchall()
        print((time.process_time() - begun) * 1000, flush=True)
"""
"""Uses only the public interface, so that it runs on any commit."""


@contextmanager
def _side(checkout: Path, python: Path) -> Iterator[Callable[[str], float]]:
    """Yield a function that runs a statement on the code of a checkout, and returns its milliseconds."""
    with subprocess.Popen([python, "-c", _CLIENT], cwd=checkout, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as client:

        def run(text: str) -> float:
            assert client.stdout is not None
            print(text, file=client.stdin, flush=True)
            return float(client.stdout.readline())

        for text in TABLES:
            run(text)
        yield run


@click.command()
@click.argument("other", type=click.Path(exists=True, file_okay=False, resolve_path=True, path_type=Path))
@click.option("--rounds", default=40, show_default=True)
def main(other: Path, rounds: int) -> None:
    """Measure, and print a line per statement."""
    ratios = []
    with _side(Path(__file__).parent.parent, Path(sys.executable)) as here, _side(other, other / ".venv/bin/python") as there:
        click.echo(f"{'ms':14}{'first':>8}{'other':>8}{'ratio':>8}{'again':>8}{'other':>8}")
        for name, form in STATEMENTS.items():
            firsts, repeats = {here: list[float](), there: []}, {here: list[float](), there: []}
            for number in range(WARM_UP + rounds):
                # The order alternates, because a process is slower after another has used the processor's caches.
                for side in (here, there) if number % 2 else (there, here):
                    firsts[side].append(side(text := form.format(t=f"t{number}")))
                    repeats[side].append(side(text))
            ours, theirs, *again = [statistics.median(times[WARM_UP:]) for times in (*firsts.values(), *repeats.values())]
            ratios.append(ours / theirs)
            click.echo(f"{name:14}" + "".join(f"{value:8.2f}" for value in (ours, theirs, ratios[-1], *again)))
    click.echo(f"first runs: {statistics.geometric_mean(ratios):.2f} times as long in the geometric mean, {max(ratios):.2f} at most")


if __name__ == "__main__":
    main()
