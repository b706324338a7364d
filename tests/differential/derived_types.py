"""Compares the types that are derived from expressions, and what they then store, with PostgreSQL's.

    python -m tests.differential.derived_types --minutes 20 --seed 1

A seed makes a query with one column, and another that differs in its numbers.  The column becomes that of a table, of a materialised
view and of a view that is replaced, and the field of a record.  Each then gets a value with more digits or letters.  Some numbers are so
large that their sums and products need more than 38 digits.

Five differences are left out:
- Of 1.5 and 1.50, max(), GROUP BY and EXCEPT may keep either.  In PostgreSQL too, that depends on the plan and the order of the rows.
- For speed, a CASE or COALESCE within sum() has the largest scale of its alternatives, so the sum may end with more zeros.
- Except in views, PostgreSQL takes the modifier from the plan, in which `coalesce(a, NULL)` has become `a`.
- A polymorphic function returns the base type of a domain.
- The name of a type of texts may differ, as for an item of VARCHAR[], which is TEXT.  Neither side may then have a length.
"""

import argparse
import random
import re
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from typing import NamedTuple

from tests.differential.expressions import Expressions
from tests.differential.peers import EXECUTORS, Dsdb, Outcome, Postgres
from tests.differential.postgres import run_postgres


class Family(NamedTuple):
    """Types that differ in their modifiers.  value: fits all of them; longer: fits only the first."""

    types: tuple[str, ...]
    value: str
    longer: str


FAMILIES = {
    "numeric": Family(("numeric", "numeric(6,2)", "numeric(9,2)", "numeric(5,0)", "numeric(50,3)", "price"), "1.5", "12.3456789"),
    "varchar": Family(("varchar", "varchar(3)", "varchar(8)", "code"), "ab", "abcdefghijkl"),
    "char": Family(("bpchar", "char(2)", "char(4)"), "ab", "abcdefghijkl"),
    "timestamp": Family(("timestamp", "timestamp(0)", "timestamp(3)", "timestamp(6)"), "2020-01-02", "2021-02-03 04:05:06.654321"),
    "time": Family(("time", "time(1)", "time(4)"), "01:02:03", "04:05:06.654321"),
    "interval": Family(("interval", "interval(1)", "interval day"), "2 days", "3 days 04:05:06.654321"),
    "varbit": Family(("varbit", "varbit(3)", "varbit(5)"), "101", "1010101"),
}
LARGE = {"numeric(20,8)": "50000", "numeric(38,0)": "9" * 38, "numeric(38,18)": "-" + "8" * 20 + ".5", "numeric(19,0)": "9" * 19}

FORMS = (
    *("({a})", "coalesce({a}, {b})", "coalesce({a}, NULL)", "greatest({a}, {b})", "least({a}, {a})", "nullif({a}, {b})"),
    *("CASE WHEN id = 1 THEN {a} ELSE {b} END", "CASE WHEN id = 1 THEN {a} END", "({a})::{type}", "({a})::{plain}", "(SELECT {a})"),
    *("(ARRAY[{a}, {b}])[1]", "(ARRAY(SELECT {a}))[1]", "(ROW({a}, 1)).f1", "same({a})", "(array_append(ARRAY[{a}], {a}))[2]"),
)
QUERIES = (
    *["SELECT {a} AS x FROM t"] * 4,
    "SELECT * FROM (SELECT {a} AS x FROM t) q",
    "SELECT (q).x FROM (SELECT {a} AS x FROM t) q",
    "WITH w AS (SELECT {a} AS x FROM t) SELECT x FROM w GROUP BY x",
    "SELECT {a} AS x FROM t UNION ALL SELECT {b} FROM t",
    "SELECT {a} AS x FROM t EXCEPT ALL SELECT {b} FROM t WHERE false",
    "SELECT x FROM t, LATERAL (VALUES ({a}), ({b})) v (x)",
    "SELECT x FROM (SELECT {a} AS x FROM t) p LEFT JOIN (SELECT {b} AS x FROM t) q USING (x)",
    "SELECT max(x) AS x FROM (SELECT {a} AS x FROM t) q",
    "SELECT first_value({a}) OVER (ORDER BY id) AS x FROM t",
    "SELECT x FROM t, unnest(ARRAY[{a}]) x",
    "SELECT ARRAY[{a}, {b}] AS x FROM t",
    "SELECT array_agg(x) AS x FROM (SELECT {a} AS x FROM t WHERE id = 1) q",
)
SUMS = (
    "SELECT sum(y) AS x FROM (SELECT {a} AS y FROM t) q",
    "SELECT sum(y) OVER () AS x FROM (SELECT {a} AS y FROM t) q",
    "SELECT {a} AS x FROM t WHERE {a} >= {b} OR id = 1",
)
ASSIGNMENTS = (
    "SELECT * INTO r FROM ({query}) q",
    "FOR r IN {query} LOOP END LOOP",
    "EXECUTE $q${query}$q$ INTO r",
    "OPEN c FOR {query}; FETCH c INTO r; CLOSE c",
    "r := (WITH m AS MATERIALIZED ({query}) SELECT m FROM m LIMIT 1)",
)
_TYPE_OF = "SELECT format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = '{}'::regclass AND attname = 'x'"
_CLEAR = ("DROP TABLE IF EXISTS made", "DROP VIEW IF EXISTS shown", "DROP MATERIALIZED VIEW IF EXISTS kept")
_POLYMORPHIC = re.compile(r"same|array_a|first_value|unnest")
_CHOOSING = re.compile(r"(SELECT max\(x\) AS x FROM \(|WITH w AS \(|(?=.* EXCEPT ALL ))(?P<input>SELECT .*? AS x FROM t)")
_DOMAINS = re.compile(r"price|code|numeric5|varchar3")
_TEXTS = re.compile(r"^(text|character varying|bpchar)(?=(\[\])?$)")


def setup() -> list[str]:
    columns = {f"{name}{at} {type_}": each.value for name, each in FAMILIES.items() for at, type_ in enumerate(each.types)}
    columns |= {f"large{at} {type_}": value for at, (type_, value) in enumerate(LARGE.items())}
    values = ", ".join([f"'{value}'" for value in columns.values()])
    return [
        "CREATE DOMAIN price AS numeric(7,1)",
        "CREATE DOMAIN code AS varchar(4)",
        "CREATE FUNCTION same(anyelement) RETURNS anyelement LANGUAGE plpgsql IMMUTABLE AS 'BEGIN RETURN $1; END'",
        f"CREATE TABLE t (id int PRIMARY KEY, {', '.join(columns)})",
        f"INSERT INTO t VALUES (1, {values}), (2, {values})",
    ]


def expression(rng: random.Random, name: str, depth: int) -> str:
    family = FAMILIES[name]
    columns = [f"{name}{at}" for at in range(len(family.types))]
    if name == "numeric" and rng.random() < 0.35:
        return Expressions(rng, [("id", "int4"), *[(each, name) for each in columns]]).make(name, rng.randint(0, 2))
    if not depth:
        return rng.choice([*columns, f"'{family.value}'::{rng.choice(family.types)}"])
    a = expression(rng, name, depth - 1)
    b = rng.choice([a, expression(rng, name, depth - 1)])
    return rng.choice(FORMS).format(a=a, b=b, type=rng.choice(family.types), plain=family.types[0])


def large_number(rng: random.Random, depth: int) -> str:
    if not depth:
        return rng.choice(["id", "1.25", "large0", *[f"large{at}" for at in range(len(LARGE))]])
    forms = ("({} * {})", "({} * {})", "({} + {})", "({} - {})", "({} % 0.7)", "round({}, 22)", "round({}, -1)", "ceil({})")
    return rng.choice([*forms, "coalesce({}, {})"]).format(large_number(rng, depth - 1), large_number(rng, rng.randrange(depth)))


def draw_query(rng: random.Random) -> tuple[str, str]:
    """Return a query, and a literal that its column holds only without a modifier."""
    name = rng.choice([*FAMILIES, *["numeric"] * 6])
    if name == "numeric" and rng.random() < 0.3:
        form, a, b = rng.choice([*QUERIES, *SUMS * 3]), large_number(rng, rng.randint(0, 2)), large_number(rng, rng.randint(0, 1))
    else:
        form, a = rng.choice(QUERIES), expression(rng, name, rng.randint(0, 2))
        b = rng.choice([a, expression(rng, name, rng.randint(0, 1))])
    query, longer = form.format(a=a, b=b), FAMILIES[name].longer
    if _POLYMORPHIC.search(query) and _DOMAINS.search(query):
        return draw_query(rng)
    return query, f"""'{{"{longer}"}}'""" if form.lower().startswith("select array") else f"'{longer}'"


def with_other_numbers(query: str) -> str:
    return re.sub(r"(?<![:\d])\d+\.\d+", r"\g<0>9", query)


def scripts(rng: random.Random, query: str, longer: str, type_: str) -> dict[str, list[str]]:
    """Return the statements for each use of a query.  type_: that of its column in PostgreSQL."""
    body = f"DECLARE r record; c refcursor; BEGIN {rng.choice(ASSIGNMENTS).format(query=query)}; r.x := {longer}; RETURN r.x; END"
    create = rng.choice([f"CREATE TABLE made AS {query}", f"SELECT * INTO made FROM ({query}) q"])
    view = [f"CREATE VIEW shown AS {query}", f"CREATE OR REPLACE VIEW shown AS {with_other_numbers(query)}", _TYPE_OF.format("shown")]
    dump = [f"CREATE VIEW shown AS SELECT NULL::{type_} AS x", f"CREATE OR REPLACE VIEW shown AS {query}"]
    kept = [f"CREATE MATERIALIZED VIEW kept AS {query}", "REFRESH MATERIALIZED VIEW kept", _TYPE_OF.format("kept")]
    return {
        "table": [create, f"INSERT INTO made VALUES ({longer})", "SELECT x::text FROM made", _TYPE_OF.format("made")],
        "view": [*(view if _TEXTS.match(type_) else rng.choice([view, dump])), "SELECT x::text, pg_typeof(shown)::text FROM shown"],
        "materialised view": [*kept, "SELECT x::text FROM kept"],
        "record": [f"CREATE OR REPLACE FUNCTION field() RETURNS text LANGUAGE plpgsql AS $${body}$$", "SELECT field()"],
    }


def _compared(outcome: Outcome) -> object:
    return outcome.sqlstate or sorted([[_TEXTS.sub("text", str(value)) for value in row] for row in outcome.rows])


class Search(NamedTuple):
    postgres: Postgres
    ours: Dsdb

    def findings(self, seed: int) -> list[str]:
        """Return the first difference of each use of a seed's query.  There are none if PostgreSQL refuses the query."""
        rng = random.Random(seed)
        (query, longer), executor = draw_query(rng), rng.choice(EXECUTORS)
        if self._has_ties(query) or self._has_ties(with_other_numbers(query)):
            return []
        made = self.postgres.run(f"CREATE TABLE made AS {query}; {_TYPE_OF.format('made')}")
        if made.sqlstate:
            return []
        written = self.postgres.run(f"CREATE VIEW shown AS {query}; {_TYPE_OF.format('shown')}")
        self.postgres.run("; ".join(_CLEAR))
        found, uses = [], scripts(rng, query, longer, written.rows[0][0])
        for use, script in uses.items() if made.rows == written.rows else [("view", uses["view"])]:
            for at, text in enumerate(script):
                self.ours.use("rows" if "pg_attribute" in text else executor)
                wanted, given = self.postgres.run(text), self.ours.run(text)
                if _compared(wanted) != _compared(given):
                    lines = [f"{use}, by {executor}; replay with --minutes 0 --seed {seed}", *script[: at + 1]]
                    lines += [f"PostgreSQL: {wanted.message or wanted.rows}", f"dsdb: {given.message or given.rows}"]
                    found.append("\n    ".join(lines))
                    break
        self.run_on_both(*_CLEAR)
        return found

    def _has_ties(self, query: str) -> bool:
        """Tell whether a query chooses among equal values with different texts."""
        if (found := _CHOOSING.match(query)) is None:
            return False
        return self.postgres.run(f"SELECT count(DISTINCT x) < count(DISTINCT x::text) FROM ({found['input']}) q").rows == (("t",),)

    def run_on_both(self, *texts: str) -> None:
        for peer in self:
            for text in texts:
                assert not (message := peer.run(text).message), (text, message)


@contextmanager
def run_search() -> Iterator[Search]:
    """Run both databases.  Raises NoPostgresError."""
    with run_postgres() as target, closing(Postgres(target)) as postgres, closing(Dsdb()) as ours:
        search = Search(postgres, ours)
        search.run_on_both(*setup())
        yield search


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--minutes", type=float, default=1.0)
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 30))
    options = parser.parse_args()
    until, seeds, findings = time.monotonic() + options.minutes * 60, 0, 0
    with run_search() as search:
        while not seeds or time.monotonic() < until:
            for text in search.findings(options.seed + seeds):
                print(text, flush=True)
                findings += 1
            seeds += 1
    print(f"{seeds} seeds, {findings} findings")
    raise SystemExit(1 if findings else 0)


if __name__ == "__main__":
    main()
