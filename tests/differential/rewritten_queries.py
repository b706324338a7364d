"""Generates queries whose answers a careless rewrite changes.  Each puts a delicate expression above or below a few random layers.

    filters    a condition that fails for some rows, or tells equal values apart, above layers that remove or merge such rows
    draws      random values in sub-queries that must run for each outer row, or in a query of WITH that must run once
    calls      calls with effects below a reader that stops early
    growth     aggregates and windows with columns for all arguments; copies of a table by ranges of blocks

A layer's text has `§` wherever OFFSET 0 would keep PostgreSQL's planner from moving a condition.
"""

import random
from collections.abc import Callable
from typing import NamedTuple

SIZES = {"few": 36, "many": 6_000}
"""Rows of the tables.  Left to itself, dsdb reads the first by rows and the second in DuckDB."""
SPELLED = (
    ("interval", ("1 mon", "30 days", "720 hours"), "1 day"),
    ("numeric", ("1", "1.0", "1.00"), "2"),
    ("float8", ("0", "-0", "0"), "1"),
    ("citext", ("oslo", "Oslo", "OSLO"), "Bern"),
    ("bpchar", ("b", "b ", "b  "), "a"),
    ("text COLLATE caseless", ("rome", "Rome", "ROME"), "Bern"),
    ('text COLLATE "en-x-icu"', ("a", "B", "b"), "Z"),
    ("jsonb", ("1", "1.0", "1.00"), "2"),
    ("interval[]", ("{1 mon}", "{30 days}", "{720 hours}"), "{1 day}"),
    ("int", ("1", "1", "1"), "2"),
)
"""A type, three values that are equal in most of them, and another value."""
KEYS = {"uuid": "md5(n::text)::uuid", "text": "'key ' || n", "int": "n", "bigint": "n + 5000000000"}


class Case(NamedTuple):
    """A query, after some statements.  may_refuse: dsdb may answer 0A000.  probe: a query for its effects."""

    text: str
    before: tuple[str, ...] = ()
    probe: str = ""
    may_refuse: bool = False

    @property
    def plain(self) -> str:
        return self.text.replace("§", "")

    @property
    def fenced(self) -> str:
        """The text that PostgreSQL must evaluate layer by layer."""
        return self.text.replace("§", " OFFSET 0")


def statements() -> list[str]:
    """Return the statements that make the tables.  k and s are bad for some expressions where k < 1; sp chooses the spelling."""
    made = [
        "CREATE EXTENSION IF NOT EXISTS citext",
        "CREATE COLLATION caseless (provider = icu, locale = 'und-u-ks-level2', deterministic = false)",
        "CREATE SEQUENCE counter",
        "CREATE TABLE stored (r text)",
        "CREATE FUNCTION drawn(i int) RETURNS text LANGUAGE sql AS 'SELECT random()::text'",
        "CREATE TABLE changed AS SELECT n AS id, n % 3 AS g, '' AS r FROM generate_series(1, 12) n",
        "CREATE FUNCTION counted(i int) RETURNS int LANGUAGE plpgsql AS $$BEGIN PERFORM nextval('counter'); RETURN i; END$$",
    ]
    columns = ", ".join(f"e{at} {type_}" for at, (type_, _, _) in enumerate(SPELLED))
    values = [f"(ARRAY{[*same, *[other] * 3]})[n % 6 + 1]::{type_.split()[0]}" for type_, same, other in SPELLED]
    for name, rows in SIZES.items():
        made += [
            f"CREATE TABLE {name} (id int PRIMARY KEY, g int, k int, s text, sp int, {columns})",
            f"INSERT INTO {name} SELECT n, n % 5, k, CASE WHEN k < 1 THEN 'x' ELSE k::text END, n % 3, {', '.join(values)} "
            f"FROM (SELECT n, n / 6 % 6 - 1 AS k FROM generate_series(1, {rows}) n) q",
        ]
    for type_, key in KEYS.items():
        for name, rows in (("short", 20), ("long", 1_000)):
            made += [f"CREATE TABLE {name}_{type_} (key {type_} PRIMARY KEY)"]
            made += [f"INSERT INTO {name}_{type_} SELECT {key} FROM generate_series(1, {rows}) n"]
    return [*made, "ANALYZE few", "ANALYZE many"]


def _table(rng: random.Random) -> str:
    return "many" if rng.random() < 0.15 else "few"


def _layered(rng: random.Random, query: str, layers: tuple[str, ...], most: int) -> str:
    for _ in range(rng.randint(0, most)):
        query = rng.choice(layers).replace("{}", query)
    return query


_PASSING = (
    "SELECT * FROM ({}§) q",
    "WITH w AS ({}§) SELECT * FROM w",
    "WITH w AS MATERIALIZED ({}) SELECT * FROM w",
    "WITH w AS NOT MATERIALIZED ({}§) SELECT * FROM w",
    "SELECT * FROM ({} OFFSET 0) q",
)
"""Layers that give the rows of any query as they are."""

# ---- Filters: all layers have the columns k, s and e ----

SEMI_JOIN = "k IN (SELECT id FROM few)"
_KEEPING = (
    *_PASSING,
    "SELECT l.* FROM ({}§) q, LATERAL (SELECT q.k, q.s, q.e§) l",
    "SELECT k, s, e FROM (SELECT *, count(*) OVER (PARTITION BY k, s, e) AS n FROM ({}§) q§) q WHERE n > 1",
    "SELECT k + 9 * n::int AS k, s, e FROM (SELECT *, count(*) OVER (PARTITION BY e) AS n FROM ({}§) q§) q",
    "SELECT * FROM ({}§) q WHERE " + SEMI_JOIN,
    "SELECT * FROM (SELECT * FROM ({}§) q WHERE k > 0 LIMIT 100000) q",
)
_MERGING = (
    "SELECT DISTINCT * FROM ({}§) q",
    "SELECT DISTINCT ON (k, e) * FROM ({}§) q",
    "SELECT k, s, e FROM ({}§) q GROUP BY k, s, e",
    "SELECT max(k) AS k, min(s) AS s, e FROM ({}§) q GROUP BY e",
    "SELECT k, s, e FROM ({}§) q GROUP BY ROLLUP (k, s, e)",
)
"""They show any one of equal values, so their rows must have one spelling."""
_FAILING = ("sqrt(k) > 1", "12 / k > 3", "s::int > 1", "ln(k) >= 0 OR e IS NULL", "(k = 2 OR 12 / k = 4)", "k IN (2, 12 / k)")
_TELLING = ("concat(e, '|') = concat({x}, '|')", "concat(e, '|') <> concat({x}, '|')", "length(concat(e)) % 2 = 0", "e = {x}", "e > {x}")
_FILTERED = (
    "SELECT {shown} FROM ({rows}§) q WHERE {test} GROUP BY 1, 2",
    "WITH f AS ({rows}§) SELECT {shown} FROM f WHERE {test} GROUP BY 1, 2",
    "SELECT {shown} FROM (VALUES (1), (2)) v(n) LEFT JOIN ({rows}§) q ON {test} GROUP BY 1, 2",
    "SELECT {shown} FROM (VALUES (1), (2)) v(n), LATERAL (SELECT * FROM ({rows}§) q WHERE CASE WHEN n > 0 THEN {test} END) l GROUP BY 1, 2",
    "SELECT n, (SELECT count(*) FROM ({rows}§) q WHERE {test} AND k <> n) AS v FROM (VALUES (1), (2)) v(n)",
)


def filters(rng: random.Random) -> Case:
    """Filter the result of set operations, groups and windows."""
    at, table = rng.randrange(len(SPELLED)), _table(rng)
    type_, same, _ = SPELLED[at]

    def rows(depth: int, spelling: int | None) -> str:
        """spelling: the only one that the rows may have."""
        own = rng.randrange(3) if spelling is None else spelling
        if not depth:
            tests = [rng.choice(("true", "true", "k < 1", "k < 2", "k > 0")), "true" if spelling is None else f"sp = {spelling}"]
            return f"SELECT k, s, e{at} AS e FROM {table} WHERE {' AND '.join(tests)}"
        if (chance := rng.random()) < 0.5:
            word = rng.choice(("UNION", "UNION ALL", "INTERSECT", "INTERSECT ALL", "EXCEPT", "EXCEPT", "EXCEPT ALL"))
            left, right = (spelling, spelling) if word == "UNION ALL" else (own, rng.randrange(3) if "EXCEPT" in word else own)
            return f"SELECT * FROM (({rows(depth - 1, left)}) {word} ({rows(rng.randrange(depth), right)})§) q"
        layer, below = (rng.choice(_KEEPING), spelling) if chance < 0.8 else (rng.choice(_MERGING), own)
        return layer.replace("{}", rows(depth - 1, below))

    test = rng.choice(rng.choice((_FAILING, _TELLING))).format(x=f"'{rng.choice(same)}'::{type_.split()[0]}")
    shown = "k, concat(e, '|') AS e, count(*) AS n".replace("concat(e, '|')", "concat(e, '|') COLLATE \"C\"")
    test = test.replace("concat(e, '|')", "concat(e, '|') COLLATE \"C\"")
    return Case(rng.choice(_FILTERED).format(shown=shown, rows=rows(rng.randint(1, 3), None), test=f"({test})"))


# ---- Draws: all layers have the column r ----

_DRAWS = ("random()::text", "gen_random_uuid()::text", "md5(random()::text)", "nextval('counter')::text")
_CORRELATED = (
    "SELECT {draw} || {outer} AS r",
    "SELECT {draw} AS r WHERE {outer} >= 0",
    "SELECT {draw} AS r FROM few i WHERE i.g = {outer} % 5 LIMIT 1",
    "SELECT max({draw}) AS r FROM few i WHERE i.id = {outer} % 5 + 1",
    "SELECT string_agg({draw}, ',') AS r FROM generate_series(0, {outer} % 2)",
    "SELECT r FROM (SELECT {draw} AS r FROM few i WHERE i.id <= {outer} % 2 + 1) d ORDER BY r LIMIT 1",
    "SELECT r FROM (SELECT {draw} AS r) d WHERE {outer} >= 0 OFFSET 0",
    "SELECT {draw} AS r WHERE {outer} >= 0 UNION ALL SELECT 'none' WHERE false",
    "SELECT 'none' AS r WHERE {outer} < 0 UNION SELECT {draw}",
)
_SEEMINGLY_CORRELATED = (
    "SELECT {outer} AS m, {draw} AS r",
    "SELECT {outer} AS m, {draw} AS r FROM few i WHERE i.id = 1",
    "SELECT {draw} AS r WHERE 1 = 1 OR {outer} > 0",
    "SELECT {draw} AS r WHERE true OR {outer} > 0",
    "SELECT CASE WHEN true THEN {draw} ELSE {outer}::text END AS r",
    "SELECT {draw} AS r FROM few i LEFT JOIN few j ON j.id = {outer} WHERE i.id = 1",
    "SELECT {outer} AS m, {draw} AS r UNION ALL SELECT 0, 'none' WHERE false",
    "SELECT * FROM (VALUES ({outer}, {draw})) v(m, r)",
    "SELECT {draw} AS r WHERE EXISTS (SELECT {outer} FROM few)",
    "SELECT drawn({outer}) AS r",
    "SELECT coalesce('', {outer}::text) || {draw} AS r",
    "WITH unused AS (SELECT {outer}) SELECT {draw} AS r",
)
"""Nothing needs their outer column.  PostgreSQL still runs them for each row if they are LATERAL."""
_LATERAL = ("{rows}, LATERAL ({inner}) l", "{rows} LEFT JOIN LATERAL ({inner}) l ON true", "{rows} JOIN LATERAL ({inner}) l ON r <> ''")
_CALLED = ("{rows}, unnest(ARRAY[o.g || random()::text]) r", "{rows}, concat(o.g, random()) r")
_SHARING = (
    "WITH c AS ({}) SELECT r FROM c UNION ALL SELECT r FROM c",
    "WITH c AS NOT MATERIALIZED ({}) SELECT r FROM c INTERSECT SELECT r FROM c",
    "WITH c AS ({}) SELECT a.r FROM c a JOIN c b ON a.r = b.r",
    "SELECT r FROM ({}) q WHERE r = r",
    "SELECT r FROM ({}) q, generate_series(1, 2)",
    "SELECT DISTINCT r FROM ({}) q",
    "SELECT r FROM ({}) q GROUP BY r",
    "SELECT first_value(r) OVER (PARTITION BY r) AS r FROM ({}) q",
)
_CHANGES = (
    "UPDATE changed o SET r = ({})",
    "UPDATE changed c SET r = l.r FROM changed o, LATERAL ({}) l WHERE c.id = o.id",
    "MERGE INTO changed c USING few o ON c.id = o.id WHEN MATCHED THEN UPDATE SET r = ({})",
)
_COUNTS = "SELECT count(*) AS n, count(DISTINCT r) AS v FROM"


def draws(rng: random.Random) -> Case:
    """Count the different values that a query draws."""
    if rng.random() < 0.1:
        inner = rng.choice(_CORRELATED).format(draw=rng.choice(_DRAWS), outer="o.g")
        return Case(rng.choice(_CHANGES).format(inner), ("UPDATE changed SET r = ''",), f"{_COUNTS} changed")
    table = _table(rng)
    rows = rng.choice(
        ("few o", f"(SELECT id, g FROM {table} WHERE id % {SIZES[table] // 18} < 2) o", "generate_series(1, 9) id, abs(id % 2) g")
    )
    parts = {"draw": rng.choice(_DRAWS), "outer": rng.choice(("o.id", "o.g")) if rows.endswith(" o") else "o.g"}
    rows = rows if rows.endswith(" o") else f"(SELECT * FROM {rows}) o"
    if (chance := rng.random()) < 0.6:
        inner = _layered(rng, rng.choice(rng.choice((_CORRELATED, _SEEMINGLY_CORRELATED))).format(**parts), _PASSING[:1], 1)
        query = f"SELECT r FROM {rng.choice((*_LATERAL * 4, *_CALLED)).format(rows=rows, inner=inner)}"
    elif chance < 0.9:
        query = f"SELECT ({rng.choice(_CORRELATED).format(**parts)}) AS r FROM {rows} OFFSET 0"
        query = f"SELECT * FROM ({query}) q"
    else:
        query = f"SELECT {parts['draw']} AS r FROM {rows}"
    query = _layered(rng, query, (*_PASSING, *_SHARING), 2).replace("§", "")
    if rng.random() < 0.25:
        return Case(f"INSERT INTO stored {query}", ("DELETE FROM stored",), f"{_COUNTS} stored")
    return Case(f"{_COUNTS} ({query}) q")


# ---- Calls: all layers have the columns id and got ----

_CALLS = ("nextval('counter') > 0", "counted(id) % 3 = 0", "pg_try_advisory_lock(id)", "id % 2 = 0 AND counted(id) > 0")
_STREAMING = (
    *_PASSING,
    "SELECT * FROM ({}) q WHERE got",
    "SELECT * FROM ({}) q WHERE id > 3",
    "WITH w AS ({}) SELECT * FROM w WHERE id % 2 = 0",
    "WITH w AS ({}), v AS (SELECT * FROM w WHERE got) SELECT * FROM v",
    "WITH w AS ({}) SELECT * FROM w UNION ALL SELECT * FROM w",
    "WITH w AS ({}), unused AS (SELECT nextval('counter')) SELECT * FROM w",
    "WITH w AS ({}) SELECT id, got AND counted(id) > 0 AS got FROM w",
    "SELECT * FROM ({} LIMIT 7) q",
)
_READERS = (
    "SELECT id, got FROM ({}) q LIMIT 1",
    "WITH c AS ({}) SELECT id FROM c WHERE got LIMIT 1",
    "WITH c AS ({}) SELECT id FROM c LIMIT 2 OFFSET 1",
    "WITH c AS ({}) SELECT id FROM c LIMIT 0",
    "WITH c AS ({}) SELECT EXISTS (SELECT FROM c WHERE got) AS v",
    "WITH c AS ({}) SELECT (SELECT id FROM c LIMIT 1) AS v, (SELECT id FROM c LIMIT 1 OFFSET 2) AS w",
    "WITH c AS ({}) INSERT INTO stored SELECT id FROM c WHERE got LIMIT 2",
    "SELECT count(*) FILTER (WHERE got) AS v FROM ({} LIMIT 20) q",
)
_RESET = ("SELECT setval('counter', 1, false)", "SELECT pg_advisory_unlock_all()::text")
_EFFECTS = "SELECT nextval('counter') AS calls, (SELECT count(*) FROM pg_locks WHERE locktype = 'advisory') AS locks"


def calls(rng: random.Random) -> Case:
    """Count the calls that a query makes for its first rows."""
    rows = f"SELECT id, {rng.choice(_CALLS)} AS got FROM (SELECT id FROM {_table(rng)} ORDER BY id LIMIT 500) t"
    return Case(rng.choice(_READERS).replace("{}", _layered(rng, rows, _STREAMING, 2)).replace("§", ""), _RESET, _EFFECTS)


# ---- Growth ----

_AGGREGATES = (
    *("string_agg({text}, {other} ORDER BY id)", "string_agg({text}::bytea, {other}::bytea ORDER BY id DESC)"),
    *("string_agg(DISTINCT {text}, {other})", "length(string_agg({text}, {text}))", "string_agg({text}, chr(44) ORDER BY id)"),
    *("array_agg({text} ORDER BY id)", "json_object_agg(id, {text} ORDER BY id)", "jsonb_agg(DISTINCT {text})", "max({text} || {other})"),
)
_WINDOWS = ("string_agg({text}, {other})", "lag({text}, g, {other})", "nth_value({text}, g + 1)", "lead({text}, k)", "ntile(g * 0 + 3)")
_TEXTS = ("s", "g::text", "nullif(s, 'x')", "nullif(g, 1)::text", "repeat('-', g)")


def growth(rng: random.Random) -> Case:
    """Give columns to arguments that are mostly constants, or copy a table in parts."""
    table, texts = rng.choice(list(SIZES)), {"text": rng.choice(_TEXTS), "other": rng.choice(_TEXTS)}
    if (chance := rng.random()) < 0.25:
        return _by_blocks(rng)
    if chance < 0.45:
        call = f"{rng.choice(_WINDOWS).format(**texts)} OVER (PARTITION BY id / 9 ORDER BY id)"
        return Case(f"SELECT md5(string_agg(concat(v), ',' ORDER BY id)) AS v FROM (SELECT id, {call} AS v FROM {table}) q")
    call = rng.choice(_AGGREGATES).format(**texts)
    call += rng.choice(("", " FILTER (WHERE k > g)")) if not call.startswith("length") else ""
    return Case(f"SELECT md5({call}::text) AS v FROM {table}{rng.choice(('', ' GROUP BY g', ' WHERE k < g'))}")


_RANGES = (
    "ctid BETWEEN format('(%s,0)', b)::tid AND format('(%s,65535)', b)::tid",
    "ctid >= format('(%s,0)', b)::tid AND ctid < format('(%s,0)', b + 1)::tid",
    "format('(%s,65535)', b)::tid >= ctid AND ctid > format('(%s,0)', b)::tid",
)


def _by_blocks(rng: random.Random) -> Case:
    type_, test = rng.choice(list(KEYS)), rng.choice(_RANGES)
    table = f"{rng.choice(('short', 'long'))}_{type_}"
    blocks = f"generate_series(0, pg_relation_size('{table}') / 8192 - 1) b"
    return Case(f"SELECT count(*) AS v FROM {blocks}, {table} WHERE {test}", may_refuse=type_ == "bigint" and "65535" in test)


KINDS: dict[str, Callable[[random.Random], Case]] = {"filters": filters, "draws": draws, "calls": calls, "growth": growth}
