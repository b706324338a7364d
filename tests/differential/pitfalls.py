"""Generates queries for what random expressions over small tables seldom meet, and compares both executors with PostgreSQL.

    modifiers    a value beside a column whose length or precision would round or cut it
    volatile     an operand with two possible values: a second evaluation gives a result that neither value gives
    guards       an operand that fails for the rows that another operand excludes
    spellings    equal values with different texts, such as 1.0 and 1.00, or '1 month' and '30 days'
    sizes        the order of a sorted sub-query, with enough rows for DuckDB to use threads

Each query combines a value with a form and a place.  Its outputs are texts, so that spellings count.

python -m tests.differential.pitfalls --minutes 5 [--seed N]
"""

from __future__ import annotations

import argparse
import random
import time
from collections.abc import Callable

from tests.differential.compare_queries import Differences, run_databases
from tests.differential.queries import Query

THREADED_ROWS = 130_000
"""DuckDB gives each thread 122,880 rows."""

MODIFIED = (
    ("timestamp(0)", "2024-03-02", "2024-03-01 23:59:59.999", "timestamp(3)"),
    ("timestamptz(1)", "2024-03-02", "2024-03-02 00:00:00.04", "timestamp"),
    ("time(0)", "10:00", "09:59:59.9", "time(2)"),
    ("timetz(0)", "10:00+00", "10:00:00.4+00", "timetz"),
    ("interval(0)", "1 s", "1.1 s", "interval(1)"),
    ("interval day", "1 day", "1 day 1 hour", "interval"),
    ("numeric(5,1)", "1.5", "1.54", "numeric(6,2)"),
    ("varchar(3)", "abc", "abcd", "varchar(4)"),
    ("char(3)", "ab", "ab d", "char(5)"),
    ("char(3)", "ab", "ab", "bpchar"),
    ("bit(3)", "101", "1011", "bit(4)"),
    ("varbit(3)", "101", "1011", "varbit"),
)
"""A column's type and value, a value that this type would change, and another type that holds it."""
SPELLED = (
    ("interval", "1 month", "30 days", "720 hours", "1 day"),
    ("numeric", "2", "2.0", "2.00", "1"),
    ("float8", "0", "-0", "0", "1"),
    ("jsonb", "2", "2.0", "2.00", "1"),
    ("bpchar", "b", "b ", "b  ", "a"),
    ("numeric[]", "{2}", "{2.0}", "{2.00}", "{1}"),
    ("interval[]", "{1 month}", "{30 days}", "{720 hours}", "{1 day}"),
)
"""A type, three equal values, and another value, which is more frequent than each of them."""


def statements() -> list[str]:
    """Return the statements that make the tables."""
    modified = [
        f"'{value}'::{type_} AS m{at}, ARRAY['{value}'::{type_}]::{type_}[] AS a{at}, '{near}'::{other} AS o{at}"
        for at, (type_, value, near, other) in enumerate(MODIFIED)
    ]
    spelled = [f"(ARRAY{[*values, other, other]})[n % 5 + 1]::{type_} AS e{at}" for at, (type_, *values, other) in enumerate(SPELLED)]
    return [
        f"CREATE TABLE modified AS SELECT {', '.join(modified)}",
        f"CREATE TABLE spelled AS SELECT n AS id, {', '.join(spelled)} FROM generate_series(1, 20) n",
        "CREATE TABLE thirds AS SELECT id, k, CASE k WHEN 0 THEN 'x' ELSE id::text END AS s "
        "FROM (SELECT n AS id, n % 3 AS k FROM generate_series(1, 300) n) q",
        "CREATE TABLE pairs AS SELECT * FROM (VALUES (0, 0), (0, 1), (1, 1), (2, 2)) v(who, w)",
    ]


_BESIDE = (
    *(f"{{m}} {symbol} {{x}}" for symbol in ("=", "<", ">=", "IS DISTINCT FROM")),
    *("{x} = {m}", "{m} IN ({x}, {x})", "{x} IN ({m}, {m})", "{m} BETWEEN {x} AND {x}", "{x} BETWEEN {m} AND {m}"),
    *("CASE {m} WHEN {x} THEN 1 ELSE 0 END", "CASE WHEN false THEN {m} ELSE {x} END", "nullif({m}, {x}) IS NULL", "greatest({m}, {x})"),
    *("coalesce(nullif({m}, {m}), {x})", "({m}, 1) > ({x}, 1)", "{x} IN (SELECT {m})", "{x} < ALL (SELECT {m})", "ARRAY[{m}, {x}]"),
    *("{x} = ANY ({a})", "array_append({a}, {x})", "array_position({a}, {x})", "array_remove({a}, {x})", "lag({m}, 1, {x}) OVER ()"),
    *("{m} = ANY ({xs})", "{m} <> ALL ({xs})", "{a} @> {xs}", "{a} && {xs}", "{a} = {xs}", "{a} || {xs}", "array_cat({a}, {xs})"),
    "(SELECT count(*) FROM (SELECT {m} UNION SELECT {x}) q)",
)


def modifiers(rng: random.Random) -> str:
    """Put a literal, or a column of a wider type, beside a column with a modifier."""
    at, form = rng.randrange(len(MODIFIED)), rng.choice(_BESIDE)
    type_, _, near, other = MODIFIED[at]
    # Functions of arrays take one type in PostgreSQL.
    is_typed = rng.random() < 0.4 and ("{a}" not in form or type_.startswith(other.partition("(")[0] + "("))
    value, values = (f"o{at}", f"ARRAY[o{at}]") if is_typed else (f"'{near}'", f"'{{\"{near}\"}}'")
    return f"SELECT concat({form.format(m=f'm{at}', a=f'a{at}', x=value, xs=values)}, '|') AS v FROM modified"


_DRAWN = (
    ("int", "1", "7", ("{} % 7", "abs({} - 4)", "{} / 2", "substr('abcdefg', {}, 1)", "(ARRAY[5, 6])[{}]", "lpad('a', {}, 'x')")),
    ("numeric", "1.5", "20.25", ("round({})", "{} * 2", "{}::int", "{}::float8", "{} / 4")),
    ("float8", "0.5", "2", ("{} * 3 + 1", "{}::numeric", "{}::int", "sqrt({} * 2)", "{}::real")),
    ("text", "a", "Bcd", ("upper({})", "{}::char(2)", "to_json({})", "ascii({})", "{} LIKE 'a%'", "quote_literal({})")),
    ("bool", "t", "f", ("concat({})", "{} AND 1 / (id + 1) = 0", "to_jsonb({})", "{} IS TRUE")),
    ("interval", "1 day", "2 months 1 hour", ("{} * 2", "extract(epoch FROM {})", "date '2020-01-31' + {}", "justify_hours({})")),
    ("int[]", "{1}", "{2,3}", ("{} || 4", "cardinality({})", "2 = ANY ({})", "array_to_string({}, '-')")),
)
"""A type, two values, and forms for it."""
_REPEATING = (
    *("CASE {0} WHEN {1} THEN 'first' WHEN {2} THEN 'second' END", "nullif({0}, {1})", "greatest({0}, {1})", "least({0}, {2})"),
    *("coalesce(nullif({0}, {1}), {1})", "{0} = {1}", "({0}, 1) <= ({2}, 1)", "{0} IS DISTINCT FROM {1}", "ARRAY[{0}]"),
    "CASE (SELECT {0} WHERE id > 0) WHEN {1} THEN 'first' WHEN {2} THEN 'second' END",
)
_DRAWN_IN = (
    "SELECT DISTINCT concat({}) AS v FROM thirds",
    "SELECT concat(x) AS v FROM (SELECT DISTINCT {} AS x FROM thirds) q",
    "SELECT concat(x) AS v FROM (SELECT {} AS x FROM thirds GROUP BY 1) q",
    "SELECT DISTINCT concat({}) AS v FROM thirds GROUP BY id",
    "SELECT DISTINCT concat(x) AS v FROM (SELECT first_value({}) OVER (PARTITION BY id) AS x FROM thirds) q",
    "SELECT string_agg(DISTINCT concat({}), ';') AS v FROM thirds",
)


def volatile(rng: random.Random) -> str:
    """Ask for all results of a form over an operand that has one of two values by chance."""
    type_, one, other, forms = rng.choice(_DRAWN)
    one, other = f"'{one}'::{type_}", f"'{other}'::{type_}"
    form = rng.choice(rng.choice((forms, _REPEATING)))
    place = rng.choice(_DRAWN_IN[:1] if "to_json(" in form else _DRAWN_IN)
    return place.format(form.format(f"(CASE WHEN random() < 0.5 THEN {one} ELSE {other} END)", one, other))


_FAILING = (
    *("10 / k", "id % k", "ln(k)::int", "s::int", "s::numeric::int", "s::jsonb::int", "(10.0 / k)::int", "(SELECT 10 / k)"),
    *(
        "(SELECT w FROM pairs WHERE who = k)",
        "(SELECT count(*)::int FROM pairs WHERE w < 10 / k)",
        "(10 / k IN (SELECT w FROM pairs))::int",
    ),
)
"""Integers that fail where k is 0."""
_GUARDS = ("k <> 0", "s <> 'x'", "k IN (1, 2)", "id % 3 > 0", "k > 0 AND id > 5", "k IN (SELECT who FROM pairs WHERE who > 0)")
_GUARDED = (
    *("({g} AND {f} > 1)", "(NOT ({g}) OR {f} > 1)", "(NOT ({g} AND {f} > 1))", "({g} AND id > 0 AND ({f} > 1 OR {f} < 0))"),
    *("(CASE WHEN {g} THEN {f} END > 1)", "(CASE WHEN NOT ({g}) THEN false ELSE {f} > 1 END)"),
    "(coalesce(CASE WHEN NOT ({g}) THEN 0 END, {f}) > coalesce(CASE WHEN NOT ({g}) OR id < 9 THEN 1 END, {f} - 1))",
)
_COMPARED_WITH_NOTHING = (
    *("({f} NOT IN (SELECT w FROM pairs WHERE w <> w))", "({f} > ALL (SELECT w FROM pairs WHERE who > k + 1000))"),
    *("(NOT {f} < ANY (SELECT w FROM pairs LIMIT 0))", "(({f}, 1) NOT IN (SELECT w, who FROM pairs WHERE w <> w))"),
)
"""A query without rows guards the value that is compared with them."""
_GUARDED_IN = (
    "SELECT id, {} AS v FROM thirds",
    "SELECT count(*) FILTER (WHERE {}) AS v FROM thirds",
    "SELECT sum({}::int) AS v FROM thirds",
    "SELECT count(*) AS v FROM thirds WHERE {} IS TRUE",
    "SELECT count(*) AS v FROM thirds GROUP BY {}",
    "SELECT id FROM thirds ORDER BY {}, id LIMIT 3",
    "SELECT id, count(*) OVER (PARTITION BY {}) AS v FROM thirds",
)


def guards(rng: random.Random) -> str:
    """Put an operand that may fail behind a guard."""
    guard, failing = rng.choice(_GUARDS), rng.choice(_FAILING)
    if rng.random() < 0.1:
        return f"SELECT sum({failing}) FILTER (WHERE {guard}) AS v FROM thirds"
    forms = _COMPARED_WITH_NOTHING if rng.random() < 0.15 else _GUARDED
    return rng.choice(_GUARDED_IN).format(rng.choice(forms).format(g=guard, f=failing))


_SPELLED_IN = (
    "SELECT id, (SELECT concat({e}, w) FROM pairs ORDER BY w LIMIT 1) AS v FROM spelled",
    "SELECT id, (SELECT (SELECT concat({e}, max(w)) FROM pairs) FROM pairs LIMIT 1) AS v FROM pairs RIGHT JOIN spelled ON who = id",
    "SELECT id, v FROM spelled, LATERAL (SELECT concat({e}, w) AS v FROM pairs) q",
    "SELECT id FROM spelled WHERE EXISTS (SELECT FROM pairs WHERE concat({e}, w) = concat({x}, 1))",
    "SELECT id, (SELECT concat({e}, max(w)) FROM pairs) AS v FROM spelled GROUP BY id, {e}",
    "SELECT id, concat({e}) AS v FROM spelled WHERE {e} = {x}",
    "SELECT id, concat({e}) AS v FROM spelled WHERE {e} IN (SELECT {x})",
    "SELECT concat(a.{e}, b.{e}) AS v FROM spelled a JOIN spelled b USING ({e}) WHERE a.id < 5",
    "SELECT id, concat(nullif({e}, {x}), greatest({e}, {x})) AS v FROM spelled",
    "SELECT id, dense_rank() OVER (ORDER BY {e}) AS v, count(*) OVER (PARTITION BY {e}) AS n FROM spelled",
    "SELECT percentile_disc(0.5) WITHIN GROUP (ORDER BY {e}) = {x} AS v FROM spelled",
    "SELECT id, row_number() OVER (ORDER BY {e}, id) AS v FROM spelled",
    "SELECT string_agg(id::text, ',' ORDER BY {e}, id) AS v FROM spelled",
    "SELECT id FROM spelled ORDER BY {e} DESC, id LIMIT 5",
    "SELECT count(*) AS v FROM spelled GROUP BY {e}",
    "SELECT count(*) AS v FROM spelled GROUP BY ROLLUP ({e})",
    "SELECT count(*) AS v FROM (SELECT DISTINCT {e} FROM spelled) q",
    "SELECT count(DISTINCT {e}) AS v, jsonb_array_length(jsonb_agg(DISTINCT {e})) AS n FROM spelled",
    "SELECT array_length(array_agg(DISTINCT {e}), 1) AS v FROM spelled",
    "SELECT mode() WITHIN GROUP (ORDER BY {e}) = {x} AS v FROM spelled",
    "SELECT rank({x}) WITHIN GROUP (ORDER BY {e}) AS v FROM spelled",
    *(
        f"SELECT count(*) AS v FROM (SELECT {{e}} FROM spelled {word} SELECT {{x}}) q"
        for word in ("UNION", "EXCEPT", "EXCEPT ALL", "INTERSECT")
    ),
)


def spellings(rng: random.Random) -> str:
    """Show, compare or group equal values that have different texts."""
    at = rng.randrange(len(SPELLED))
    type_, *values, _ = SPELLED[at]
    return rng.choice(_SPELLED_IN).format(e=f"e{at}", x=f"'{rng.choice(values)}'::{type_}")


_ORDERS = ("k DESC, id", "id DESC", "id % 1000, id DESC", "nullif(k, 1) NULLS FIRST, id")
_LAYERS = (
    "({}) q",
    "(SELECT id, k FROM ({}) inner_q WHERE id > 5) q",
    "(WITH sorted AS MATERIALIZED ({}) SELECT * FROM sorted) q",
    "({} LIMIT 1000000) q LEFT JOIN LATERAL (SELECT k + 1 AS next) l ON true",
    "(SELECT 0 AS id, 0 AS k UNION ALL ({})) q",
)
_ORDERED_IN = (
    *(f"SELECT md5({call}::text) AS v FROM {{}}" for call in ("json_agg(id)", "array_agg(id)", "json_object_agg(id, k)")),
    "SELECT k, md5(string_agg(id::text, ',') FILTER (WHERE id > 9)) AS v FROM {} GROUP BY k",
    "SELECT md5(string_agg(DISTINCT (id / 7)::text, ',')) AS v FROM {}",
    "SELECT md5(ARRAY(SELECT id FROM {})::text) AS v",
    "SELECT sum(id * place) AS v FROM (SELECT id, row_number() OVER () AS place FROM {}) numbered",
    "SELECT w, (SELECT id FROM {} WHERE k = w LIMIT 1) AS v FROM pairs WHERE who = 1",
)


def sizes(rng: random.Random, rows: int) -> str:
    """Use the order of a sorted sub-query of so many rows."""
    source = f"SELECT id, k FROM (SELECT n AS id, n % 3 AS k FROM generate_series(1, {rows}) n) g ORDER BY {rng.choice(_ORDERS)}"
    return rng.choice(_ORDERED_IN).format(rng.choice(_LAYERS).format(source))


KINDS: dict[str, Callable[[random.Random], str]] = {
    "modifiers": modifiers,
    "volatile": volatile,
    "guards": guards,
    "spellings": spellings,
    "sizes": lambda rng: sizes(rng, 50),
}


def make_tables(differences: Differences) -> None:
    """Make the tables in both databases."""
    for peer in (differences.postgres, differences.ours):
        for sql in statements():
            outcome = peer.run(sql)
            assert not outcome.sqlstate, (sql, outcome)


def compare_kind(differences: Differences, kind: str, seed: int) -> None:
    """Compare the query of a kind and a seed."""
    differences.with_postgres(Query(KINDS[kind](random.Random(seed))), f"{kind} {seed}")


def compare_threaded(differences: Differences, seed: int) -> None:
    """Compare a query over many rows.  The row executor has one thread, so only DuckDB runs it."""
    differences.with_postgres(Query(sizes(random.Random(seed), THREADED_ROWS)), f"threads {seed}", executors=["engine"])


def main() -> None:
    """Compare queries of new seeds for the given time."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--minutes", type=float, default=1.0)
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 30))
    options = parser.parse_args()
    until, seed = time.monotonic() + options.minutes * 60, options.seed
    with run_databases() as differences:
        make_tables(differences)
        while time.monotonic() < until:
            for kind in KINDS:
                compare_kind(differences, kind, seed)
            if seed % 10 == 0:
                compare_threaded(differences, seed)
            for text in differences.found:
                print(text, flush=True)
            differences.found.clear()
            seed += 1
        print(f"seeds {options.seed} to {seed - 1}: {dict(differences.counts)}")
        if differences.counts["different"]:
            raise SystemExit(1)


if __name__ == "__main__":
    main()
