"""Generates tables and queries that need exchanges of all kinds.

Every relation has the same five columns, so that any operator fits on any other:

    id   few rows share a value       k   one very common value, and many NULLs       j   few values
    x    a text                       e   of a type that the seed chooses, often one in which equal values have several spellings

The widths of these differ between the tables.  One table is partitioned, one has a policy, and one an index.

Invariants:
- A query has one right answer, and none of its expressions can fail for any row.
"""

import random
from collections.abc import Iterator
from typing import NamedTuple

from tests.differential.queries import Query
from tests.differential.rewritten_queries import SPELLED
from tests.differential.tables import WORDS, quoted

ROWS = 36
ROWS_MAX = 150
"""A relation with more expected rows is thinned out."""
READER = "reader"
"""The role to which the policy applies."""
WIDTHS = {"plain": ("int", "bigint", "text"), "parted": ("smallint", "int", "varchar(9)"), "guarded": ("bigint", "smallint", "text")}
"""The types of k, j and x in each table."""
KEY_TYPES = (
    *[(type_, (*equal, other)) for type_, equal, other in SPELLED],
    ("float8", ("NaN", "-NaN", "Infinity", "0.5")),
    ("real", ("0", "-0", "NaN", "1.5")),
    ("numeric(30,2)", ("1", "-1", "1e20", "0")),
    ("numeric(6,2)", ("1", "-1", "0.25", "0")),
    ("numeric", ("NaN", "1e40", "0.0", "0")),
    ("text", ("long " * 30, "long " * 300, "", "é" * 50)),
    ("char(3)", ("a", "a ", "", "b")),
    ("boolean", ("true", "false", "true", "false")),
    ("date", ("infinity", "-infinity", "2020-02-29", "0044-03-15 BC")),
    ("timestamp", ("infinity", "-infinity", "2020-02-29 12:00", "1969-07-20")),
    ("timestamptz", ("2020-01-01 02:00+02", "2020-01-01 00:00+00", "infinity", "1969-07-20")),
    ("time", ("00:00", "24:00", "12:34:56.7", "01:00")),
    ("uuid", tuple(f"{digit * 8}-0000-0000-0000-{digit * 12}" for digit in "07af")),
    ("bytea", (r"\x", r"\x00", r"\xff00", r"\x61")),
    ("inet", ("10.0.0.1", "10.0.0.1/32", "9.0.0.0/8", "::1")),
    ("mood", ("sad", "fine", "glad", "fine")),
    ("int[]", ("{}", "{1,NULL}", "{1}", "{1,2}")),
    ("text[]", ("{}", "{a,NULL}", '{""}', "{a}")),
    ("uuid[]", ("{}", "{NULL}", "{a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11}", "{}")),
    ("pair", ("(1,a)", "(1.0,a)", "(2,b)", "(3,c)")),
    ("int4range", ("[1,3)", "[1,2]", "empty", "(,5)")),
    ("vector(2)", ("[0,1]", "[-0,1]", "[1,1]", "[2,1]")),
    ("bit(3)", ("101", "000", "111", "101")),
    ("oid", ("1", "4294967295", "0", "7")),
)
"""Types of the column e, each with four values."""
COLUMNS = ("id", "k", "j", "x", "e")
LISTED = ", ".join(COLUMNS)
_DIRECTIONS = ("", "", " DESC", " NULLS FIRST", " DESC NULLS LAST")
_KEYS = (
    *[("{}.id", "{}.id")] * 3,
    *(("{}.k", "{}.id"), ("{}.id", "{}.k"), ("{}.j", "{}.id"), ("{}.id + 1", "{}.id"), ("{}.id::text", "{}.k::text")),
    *(("{}.k", "{}.k"), ("{}.k", "{}.k"), ("{}.k", "{}.j"), ("{}.x", "{}.x"), ("{}.e", "{}.e"), ("lower({}.x)", "{}.x")),
    *(("coalesce({}.k, 0)", "{}.j"), ("{}.k::numeric", "{}.id"), ("{}.j::float8", "{}.id::real")),
)
"""The two sides of equalities."""
_GROUPED = ("k", "j", "x", "e", "id", "id % 5", "lower(x)", "k + j", "k::float8", "j > 2")
_JOINED_TO = ("a.j", "a.id", "b.j")
_JOINED_KEYS = ("b.x", "b.k", "lower(b.x)", "b.id % 3", "a.j", "a.k", "a.x", "a.j % 2", "a.j + b.j")
_JOINED_AGGREGATES = (
    *("count(*)", "count(a.k)", "count(DISTINCT a.j)", "sum(a.j)", "sum(a.k)", "sum(DISTINCT a.j)", "min(a.x)", "max(a.k)", "max(b.j)"),
    *("avg(a.j)", "avg(a.id) FILTER (WHERE a.j > 2)", "sum(a.j * 1.5 - a.id)", "avg(a.j * 0.25)", "sum(a.j / 3.0)", "sum(a.j::float8)"),
    *("sum((a.j - a.id) / 4.0)", "avg(a.j / 2.0)", "min(abs(a.j - 2.5))"),
    *("sum(CASE WHEN a.j > 2 THEN a.id END)", "sum(a.j) + count(*) FILTER (WHERE a.k = 1)", "array_agg(a.id ORDER BY a.id)"),
)
_OVER_GROUPS = (
    "rank() OVER (ORDER BY count(*))",
    "sum(sum(a.j)) OVER (PARTITION BY {0})",
    "(SELECT count(*) FROM plain WHERE x = {0}::text)",
)
_VOLATILE = (
    "WITH w AS (SELECT id, random() AS r FROM plain) SELECT count(*), count(*) FILTER (WHERE a.r <> b.r) FROM w a JOIN w b USING (id)",
    "WITH w AS (SELECT id FROM {0} a WHERE random() < 0.5) SELECT (SELECT count(id) FROM w) - (SELECT count(id + 1) FROM w)",
    "WITH w AS (SELECT id FROM {0} a LIMIT 3) SELECT id FROM w EXCEPT ALL SELECT id FROM w",
    "SELECT count(DISTINCT (SELECT random())) FROM {0} a",
    "SELECT count(DISTINCT r) FROM {0} a, (SELECT random() AS r) b",
    "SELECT count(DISTINCT r), count(DISTINCT b.id) FROM (SELECT id, random() AS r FROM parted) b, {0} a",
    "SELECT count(DISTINCT b.id) FROM {0} a, (SELECT id FROM plain ORDER BY random() LIMIT 1) b",
    "SELECT count(DISTINCT n) <= 1 FROM (SELECT count(*) AS n FROM plain a, (SELECT FROM {0} c WHERE random() < 0.5) b GROUP BY a.id) d",
    "SELECT count(*) = count(DISTINCT r), sum(n) FROM (SELECT floor(random() * 4) AS r, count(*) AS n FROM {0} a GROUP BY 1) b",
    "SELECT count(*) = count(DISTINCT r) FROM (SELECT DISTINCT (random() * 4)::int AS r FROM {0} a) b",
    "SELECT count(*) = count(DISTINCT r) FROM (SELECT DISTINCT ON (r) (random() * 4)::int AS r, id FROM {0} a) b",
    "SELECT count(*) = count(DISTINCT r) FROM (SELECT (random() * 4)::int AS r FROM {0} a UNION SELECT j FROM plain) b",
    "SELECT count(DISTINCT now()), count(DISTINCT gen_random_uuid()) = count(*) FROM {0} a",
)
"""Queries whose answer is certain only if each volatile value, and each choice of a LIMIT, is made once."""
_RARE = (
    "SELECT FROM {0} a JOIN plain b USING (id)",
    "SELECT count(*) FROM {0} a, pg_am",
    "SELECT 1 FROM {0} a JOIN parted b USING (k) HAVING true",
    "SELECT string_agg(id::text, ',') FROM (SELECT id FROM {0} a ORDER BY id DESC) b",
    "SELECT ARRAY(SELECT x FROM {0} a ORDER BY x, id), (SELECT count(*) FROM guarded)",
    "SELECT a::text, to_jsonb(b) FROM (SELECT id, k, x FROM {0} a) a FULL JOIN (SELECT id, j FROM plain) b USING (id)",
    "SELECT (k, j), ARRAY[k, j], count(*) FROM {0} a GROUP BY 1, 2",
    "SELECT k, jsonb_agg(x ORDER BY x), mode() WITHIN GROUP (ORDER BY j), round(stddev(j), 6), avg(j / 4.0) FROM {0} a GROUP BY k",
    "SELECT k, count(DISTINCT (j, x)), count(DISTINCT id) FILTER (WHERE j > 1), array_agg(DISTINCT j ORDER BY j) FROM {0} a GROUP BY k",
    "SELECT count(DISTINCT id), sum(DISTINCT id), count(*), avg(DISTINCT id) FROM {0} a GROUP BY ROLLUP (j % 2)",
    "SELECT DISTINCT count(*), max(count(*)) OVER (PARTITION BY j) FROM {0} a GROUP BY k, j",
    "SELECT DISTINCT k, sum(j) OVER (PARTITION BY k), count(*) OVER (PARTITION BY j) FROM {0} a",
    "SELECT k, (SELECT count(*) FROM plain b WHERE b.id = a.k), (SELECT max(a.j)) FROM {0} a GROUP BY k",
    "SELECT id, NULL, 'a', j / 3.0, j * interval '1 day', date '2020-01-01' + k::int FROM {0} a ORDER BY 6",
    "SELECT a.id, b.tableoid::int > 0 FROM {0} a JOIN parted b ON b.id = a.k",
    "SELECT a.id, b.id FROM {0} a JOIN plain b ON a.k = b.id OR a.j = b.id",
    "SELECT a.id, b.id FROM {0} a LEFT JOIN plain b ON b.id BETWEEN a.k AND a.j",
    "SELECT a.id, b.id FROM {0} a FULL JOIN guarded b ON false",
    "SELECT count(*) FROM {0} a JOIN plain b TABLESAMPLE BERNOULLI (50) REPEATABLE (1) USING (k)",
    "SELECT count(*) FROM {0} a WHERE CASE WHEN j > 0 THEN k IN (SELECT id FROM plain) ELSE EXISTS (SELECT FROM parted WHERE id = a.k) END",
    "WITH RECURSIVE r (n) AS (SELECT min(id)::bigint FROM {0} a UNION ALL SELECT n + (SELECT count(*) FROM plain) FROM r) "
    "SELECT n FROM r LIMIT 3",
)
"""Forms that the operators below do not make."""
BY_TYPE = (
    "SELECT a.id, b.id FROM {0} a JOIN plain b ON a.e = b.e AND b.id < 9",
    "SELECT a.id, b.id FROM {0} a FULL JOIN (SELECT * FROM plain WHERE id < 4) b ON a.e = b.e",
    "SELECT id, e FROM {0} a WHERE e IN (SELECT e FROM plain WHERE id < 3) AND NOT EXISTS (SELECT FROM guarded WHERE id = 0 AND e = a.e)",
    "SELECT count(*), sum(id), count(DISTINCT j) FROM {0} a GROUP BY e",
    "SELECT count(*), array_agg(id ORDER BY id), grouping(e) FROM {0} a GROUP BY j % 2, ROLLUP (e)",
    "SELECT count(*), grouping(e) FROM {0} a GROUP BY CUBE (e, j)",
    "SELECT count(DISTINCT e), count(e) FROM {0} a",
    "SELECT count(*) FROM (SELECT DISTINCT e FROM {0} a) b UNION ALL SELECT count(*) FROM (SELECT DISTINCT ON (e) id FROM plain) b",
    "SELECT count(*) FROM (SELECT e FROM {0} a UNION SELECT e FROM plain EXCEPT ALL SELECT e FROM guarded WHERE id < 2) b",
    "SELECT id, e, count(*) OVER (PARTITION BY e) FROM {0} a",
)
"""Each way in which an exchange brings equal values of e together."""
SETTINGS = (
    *("TimeZone = 'Asia/Kolkata'", "TimeZone = 'America/Lima'", "DateStyle = 'German'", "DateStyle = 'SQL, MDY'", "bytea_output = escape"),
    *("IntervalStyle = iso_8601", "extra_float_digits = -3", "app.n = '1'", "app.n = '2'", f"ROLE {READER}"),
)
OF_SESSION = (
    "SELECT (timestamptz '2020-01-01 00:00+00' + a.j * interval '5 hours')::date::text, count(*) FROM plain a JOIN parted b USING (k) "
    "GROUP BY 1",
    "SELECT b.e::text, (a.j * interval '1 day')::text, (a.j / 7.0::float8)::text, (date '2020-01-02' + a.id)::text, a.x::bytea::text "
    "FROM plain a JOIN guarded b ON a.k = b.id",
    "SELECT current_user, count(*) FROM plain a JOIN guarded b ON a.id::text = b.j || current_setting('app.n', true) OR a.id = b.k",
    "SELECT count(*) FROM plain a JOIN parted b USING (id) JOIN copied c ON c.x = extract(epoch FROM now())::text",
    "SELECT a.id, b.j * {0}.0 FROM plain a JOIN parted b USING (k) WHERE b.j < (SELECT max(j) FROM copied) ORDER BY 1, 2 LIMIT {0}",
)
"""Queries whose answers depend on SETTINGS, the time, a number in their text, or the rows of `copied`."""


class Relation(NamedTuple):
    """An item of FROM without its alias, and its expected rows."""

    text: str
    rows: float


class ExchangeTables:
    """The tables of a seed."""

    def __init__(self, seed: int) -> None:
        self._chance = random.Random(f"tables {seed}")
        self.key_type, self.values = KEY_TYPES[seed % len(KEY_TYPES)]

    def statements(self) -> Iterator[str]:
        """Yield the statements that create, fill and split them."""
        chance = self._chance
        yield from ("CREATE EXTENSION citext", "CREATE EXTENSION vector", f"CREATE ROLE {READER}")
        yield "CREATE COLLATION caseless (provider = icu, locale = 'und-u-ks-level2', deterministic = false)"
        yield from ("CREATE TYPE mood AS ENUM ('sad', 'fine', 'glad')", "CREATE TYPE pair AS (n numeric, t text)")
        for name, (k, j, x) in WIDTHS.items():
            tail = f" PARTITION BY {chance.choice(('HASH', 'RANGE'))} (id)" if name == "parted" else ""
            yield f"CREATE TABLE {name} (id int PRIMARY KEY, k {k}, j {j}, x {x}, e {self.key_type}){tail}"
            for at in range(3) if tail else ():
                bounds = f"WITH (MODULUS 3, REMAINDER {at})" if "HASH" in tail else f"FROM ({at * 12}) TO ({(12, 24, 'MAXVALUE')[at]})"
                yield f"CREATE TABLE parted_{at} PARTITION OF parted FOR VALUES {bounds}"
            yield f"INSERT INTO {name} VALUES {', '.join(self.row(chance, id_) for id_ in range(chance.choice((4, ROWS, ROWS, ROWS))))}"
        for name in ("plain", "parted_1", "guarded"):
            yield f"ALTER TABLE {name} SPLIT AT VALUES {', '.join(f'({at})' for at in chance.sample(range(ROWS), 2))}"
        yield f"CREATE TABLE copied (id bigint, k bigint, j bigint, x text, e {self.key_type})"
        yield from ("CREATE INDEX ON plain (j)", "ALTER TABLE guarded ENABLE ROW LEVEL SECURITY")
        yield f"CREATE POLICY few ON guarded USING ({chance.choice(('id % 4 <> 1', 'j IN (SELECT k FROM plain) OR k = 1'))})"
        yield f"GRANT SELECT ON plain, parted, guarded, copied TO {READER}"

    def row(self, chance: random.Random, id_: int) -> str:
        """Return a row for VALUES."""
        k = chance.choice((1, 1, 1, "NULL", "NULL", *[chance.randrange(-2, ROWS)] * 5))
        j, x, e = ("NULL" if chance.random() < 0.1 else quoted(str(chance.choice(values))) for values in (range(8), WORDS[:9], self.values))
        return f"({id_}, {k}, {j}, {x}, {e})"


class ExchangeQueries:
    """Makes a query from a seed."""

    def __init__(self, seed: int | str, tables: ExchangeTables) -> None:
        self._chance = random.Random(seed)
        self._tables = tables
        self._withs: list[str] = []
        self._shared: list[Relation] = []
        self._has_merged = False
        """Whether one of several equal values of e stands for all, so that its spelling is open."""

    def make(self) -> Query:
        """Make a query."""
        chance, rows = self._chance, self._relation(self._chance.choice((0, 1, 1, 2, 2, 3))).text
        if chance.random() < 0.3:
            text = chance.choice((*_VOLATILE, *_RARE, *BY_TYPE)).format(rows)
            return Query(f"{self._head()}SELECT * FROM ({text}) v" if self._withs else text)
        if chance.random() < 0.2:
            return Query(self._grouped_join())
        if chance.random() < 0.04:
            # Clients expect the sides of UNION ALL one after the other.
            return Query(f"{self._head()}SELECT 2, id FROM {rows} a UNION ALL SELECT 1, j FROM plain UNION ALL SELECT 3, 0", (0,))
        if chance.random() < 0.2:
            key, aggregates = chance.choice(("k", "j", "x", "id % 3")), ", ".join(self._aggregate() for _ in range(chance.randint(1, 3)))
            grouped = f"{key}, {aggregates} FROM {rows} a GROUP BY 1" if chance.random() < 0.6 else f"{aggregates} FROM {rows} a"
            return Query(f"{self._head()}SELECT {grouped}")
        order = chance.sample(range(4), chance.choice((0, 0, 1, 2, 4)))
        keys = [f"{COLUMNS[at]}{chance.choice(_DIRECTIONS)}" for at in order]
        if chance.random() < 0.2:
            # The order of e shows in that of the other columns.
            keys, order = self._all_keys("e"), list(range(4))
        return Query(f"{self._head()}SELECT {self._shown()} FROM {rows} a{' ORDER BY ' * bool(keys)}{', '.join(keys)}", tuple(order))

    def _grouped_join(self) -> str:
        """Make groups over a join of tables, by columns of one that the aggregates seldom read."""
        chance = self._chance
        a, b, c = chance.choices(list(WIDTHS), k=3)
        equalities = chance.sample(("a.k = b.id", "a.j = b.id", "a.k = b.k", "a.x = b.x", "a.j = b.j"), chance.choice((1, 1, 1, 2)))
        rows = f"{a} a JOIN {b} b ON {' AND '.join(equalities)}{self._perhaps(f' JOIN {c} c ON c.id = {chance.choice(_JOINED_TO)}')}"
        where = self._perhaps(f" WHERE {chance.choice(('b.j > 2', 'a.j < b.j', 'a.id > 9 OR b.k = 1', 'a.id IN (SELECT k FROM plain)'))}")
        keys = [chance.choice(("b.id", "b.id", "b.x", "b.j")), *chance.sample(_JOINED_KEYS, chance.choice((0, 1, 2)))]
        outputs = [*keys, *chance.sample(_JOINED_AGGREGATES, chance.randint(0, 3))]
        outputs += [chance.choice(_OVER_GROUPS).format(keys[0])] if chance.random() < 0.3 else []
        having = self._perhaps(f" HAVING {chance.choice(('count(*) > 1', 'max(a.j) > (SELECT min(j) FROM plain)', f'{keys[0]} IS NULL'))}")
        return f"SELECT {self._perhaps('DISTINCT ', 0.1)}{', '.join(outputs)} FROM {rows}{where} GROUP BY {', '.join(keys)}{having}"

    def copy(self) -> tuple[str, Query]:
        """Make a statement that writes the rows of a query, and a query for what it has written."""
        chance, rows = self._chance, self._relation(self._chance.choice((1, 2))).text
        source = f"{self._head()}SELECT {LISTED} FROM {rows} a"
        numbered = f"{self._head()}SELECT 100 + row_number() OVER (ORDER BY id, k, j, x), k % 100, j % 100, x, e FROM {rows} a"
        text, table = chance.choice(
            (
                (f"INSERT INTO copied {source}", "copied"),
                (f"CREATE TABLE made AS {source}", "made"),
                (f"CREATE TEMP TABLE made AS {source}", "made"),
                (f"INSERT INTO plain {numbered}", "(SELECT id % 1 AS id, k, j, x, e FROM plain) a"),
                (f"DELETE FROM parted WHERE id IN (SELECT id FROM ({source}) b)", "parted"),
            )
        )
        return text, Query(f"SELECT {self._shown()} FROM {table}")

    def changes(self) -> list[str]:
        """Make some writes."""
        chance, made = self._chance, []
        for table in chance.sample(list(WIDTHS), chance.randint(1, 3)):
            rows = ", ".join(self._tables.row(chance, id_) for id_ in chance.sample(range(ROWS + 9), chance.choice((1, 3, 9))))
            made += chance.sample(
                (
                    f"INSERT INTO {table} VALUES {rows} ON CONFLICT (id) DO UPDATE SET k = excluded.k, x = excluded.x",
                    f"UPDATE {table} SET k = j, j = id % 7 WHERE id % 5 = {chance.randrange(5)}",
                    f"DELETE FROM {table} WHERE id % 11 = {chance.randrange(11)}",
                ),
                chance.randint(1, 2),
            )
        return made

    def _head(self) -> str:
        return f"WITH RECURSIVE {', '.join(self._withs)} " if self._withs else ""

    def _shown(self) -> str:
        classes = [f"e = {quoted(value)}::{self._tables.key_type.partition(' ')[0]}" for value in self._tables.values[::3]]
        return f"id, k, j, x, {classes[0]} AS e1, {classes[1]} AS e2" if self._has_merged else LISTED

    # ---- Relations ----

    def _relation(self, depth: int) -> Relation:
        chance = self._chance
        if self._shared and chance.random() < 0.3:
            return chance.choice(self._shared)
        if depth <= 0:
            return Relation(chance.choice(list(WIDTHS)), ROWS) if chance.random() < 0.93 else self._without_table()
        operators = (self._joined, self._joined, self._joined, self._filtered, self._filtered, self._lateral, self._valued, self._grouped)
        others = (self._grouping_sets, self._distinct, self._windowed, self._cut, self._combined, self._recursive, self._expanded)
        text, rows = chance.choice((*operators, self._grouped, self._combined, *others))(depth - 1)
        if rows > ROWS_MAX:
            step = int(rows // ROWS)
            text, rows = f"SELECT * FROM ({text}) a ({LISTED}) WHERE (coalesce(id, 0) + coalesce(j, 0)) % {step} = 0", ROWS
        if chance.random() < 0.15:
            name = f"w{len(self._withs)}"
            self._withs.append(f"{name} ({LISTED}) AS {chance.choice(('', 'MATERIALIZED '))}({text})")
            self._shared.append(Relation(name, rows))
            return self._shared[-1]
        return Relation(f"(SELECT * FROM ({text}) a ({LISTED}))", rows)

    def _below(self, depth: int) -> Relation:
        return self._relation(self._chance.randint(0, depth))

    def _without_table(self) -> Relation:
        sources = ("generate_series(0, 9)", "(VALUES (1), (1), (NULL), (3))", "(SELECT 1)", "(SELECT typlen FROM pg_type WHERE oid < 24)")
        rows = f"{self._chance.choice(sources)} g (n)"
        return Relation(f"(SELECT n AS id, n % 3 AS k, 2 AS j, 'a' AS x, {self._constant()} AS e FROM {rows})", 5)

    def _constant(self) -> str:
        return f"{quoted(self._chance.choice(self._tables.values))}::{self._tables.key_type}"

    def _equal(self, one: str, other: str) -> str:
        keys = self._chance.sample(_KEYS, self._chance.choice((1, 1, 1, 2)))
        operator = self._chance.choice(("=",) * 15 + ("IS NOT DISTINCT FROM",))
        return " AND ".join(f"{left.format(one)} {operator} {right.format(other)}" for left, right in keys)

    def _test(self, alias: str) -> str:
        tests = ("{}.k IS NULL", "{}.k IS NOT NULL", "{}.j < 4", "{}.id % 3 <> 0", "{}.x >= 'a'", "{}.id BETWEEN 5 AND 20", "{}.j = 2")
        listed = (
            "{}.id IN (1, 2, 17, 30)",
            f"{{}}.{self._chance.choice(('id', 'k'))} IN {tuple(range(1, self._chance.choice((50, 450)), 2))}",
        )
        return self._chance.choice((*tests, *listed, "{}.id < 0", "{}.k <> 1")).format(alias)

    def _perhaps(self, text: str, share: float = 0.3) -> str:
        return text if self._chance.random() < share else ""

    def _mixed(self, aliases: str) -> str:
        """Return the five columns, each from any of some relations."""
        return ", ".join(f"{self._chance.choice(aliases)}.{name}" for name in COLUMNS)

    def _joined(self, depth: int) -> Relation:
        chance, (text, rows) = self._chance, self._relation(depth)
        text, aliases, has_multiplied = f"{text} a", "abcde"[: chance.choice((2, 2, 2, 3, 3, 4, 5))], False
        for at, alias in enumerate(aliases[1:], 1):
            other, earlier = self._below(depth if at == 1 else 0), chance.choice(aliases[:at])
            kind = chance.choice(("JOIN", "JOIN", "JOIN", "LEFT JOIN", "LEFT JOIN", "RIGHT JOIN", "FULL JOIN"))
            on = f"{earlier}.{chance.choice(('id', 'k', 'j'))} = {alias}.id" if has_multiplied else self._equal(earlier, alias)
            on = on.replace("IS NOT DISTINCT FROM", "=") if kind == "FULL JOIN" else on
            on += self._perhaps(f" AND {self._test(chance.choice(aliases[: at + 1]))}", 0.2)
            on += self._perhaps(f" AND {alias}.j IN (SELECT k FROM plain)", 0.04 * (kind != "FULL JOIN"))
            rows *= max(other.rows / (ROWS if ".id" in on else 6), 1)
            has_multiplied |= ".id" not in on
            text += f" {kind} {other.text} {alias} ON {on}"
        where = self._perhaps(f" WHERE {chance.choice((self._test(chance.choice(aliases)), self._sub_query_test(aliases, 0)))}", 0.4)
        return Relation(f"SELECT {self._mixed(aliases)} FROM {text}{where}", rows)

    def _sub_query_test(self, aliases: str, depth: int) -> str:
        chance, outer, rows = self._chance, self._chance.choice(aliases), self._below(depth).text
        left, right = chance.choice(_KEYS)
        left, right, own = left.format(outer), right.format("s"), self._perhaps(f" WHERE {self._test('s')}", 0.5)
        matching = f"FROM {rows} s WHERE {self._equal(outer, 's')}" + self._perhaps(f" AND {self._test(chance.choice(outer + 's'))}")
        return chance.choice(
            (
                f"EXISTS (SELECT {matching})",
                f"NOT EXISTS (SELECT {matching})",
                f"NOT EXISTS (SELECT {matching} AND s.id <> {outer}.id)",
                f"{left} IN (SELECT {right} FROM {rows} s{own})",
                f"{left} NOT IN (SELECT {right} FROM {rows} s{own})",
                f"({left} IN (SELECT {right} FROM {rows} s{own})) IS NULL",
                f"({outer}.k, {outer}.j) {self._perhaps('NOT ')}IN (SELECT k, j FROM {rows} s{own})",
                f"{outer}.j {self._perhaps('NOT ')}IN (SELECT s.j {matching})",
                f"{outer}.id >= ALL (SELECT j FROM {rows} s{own})",
                f"{outer}.id > (SELECT avg(j) FROM {rows} s{own})",
                f"{outer}.j < (SELECT count(*) {matching})",
                f"EXISTS (SELECT FROM {rows} s{own})",
                f"EXISTS (SELECT {matching} AND EXISTS (SELECT FROM parted t WHERE t.id = s.j AND t.k <> {outer}.j))",
            )
        )

    def _filtered(self, depth: int) -> Relation:
        text, rows = self._relation(depth)
        tests = [self._sub_query_test("a", depth) for _ in range(self._chance.choice((1, 1, 2)))]
        where = self._chance.choice((" AND ", " AND ", " OR ")).join([*tests, *filter(None, [self._perhaps(self._test("a"))])])
        return Relation(f"SELECT * FROM {text} a WHERE {where}", rows)

    def _valued(self, depth: int) -> Relation:
        text, rows = self._relation(depth)
        matching = f"FROM {self._below(depth).text} s WHERE {self._equal('a', 's')}"
        values = (
            f"(SELECT {self._aggregate('s.')} {matching})",
            f"(SELECT s.j {matching} ORDER BY 1 LIMIT 1)",
            f"cardinality(ARRAY(SELECT s.id {matching}))",
            f"({self._sub_query_test('a', 0)})::int",
        )
        return Relation(f"SELECT id, k, {self._chance.choice(values)}, x, e FROM {text} a", rows)

    def _lateral(self, depth: int) -> Relation:
        text, rows = self._relation(depth)
        matching = f"FROM {self._below(depth).text} s WHERE {self._equal('a', 's')}"
        inner = f"SELECT s.id, s.j {matching} ORDER BY 1, 2 LIMIT 2", f"SELECT min(s.id) AS id, {self._aggregate('s.')} AS j {matching}"
        joined = f"{self._perhaps('LEFT ', 0.5)}JOIN LATERAL ({self._chance.choice(inner)}) b ON true"
        later = self._perhaps(f" JOIN {self._below(0).text} c ON c.id = {self._chance.choice(('a.k', 'b.id'))}")
        return Relation(f"SELECT b.id, a.k, b.j, a.x, a.e FROM {text} a {joined}{later}", rows * 2)

    def _aggregate(self, alias: str = "") -> str:
        """Return an aggregate that gives a small integer."""
        calls = ("count(*)", "count({0}k)", "count(DISTINCT {0}k)", "count(DISTINCT {0}id)", "count(DISTINCT {0}e)", "max({0}j)")
        more = ("count(DISTINCT {0}x)", "sum({0}j)::bigint", "sum(DISTINCT {0}j)::bigint", "(avg({0}j) * 4)::int", "min({0}k)")
        ordered = ("(array_agg({0}id ORDER BY {0}id DESC))[1]", "percentile_disc(0.5) WITHIN GROUP (ORDER BY {0}id)")
        return self._chance.choice((*calls, *more, *ordered, "count(DISTINCT {0}id) FILTER (WHERE {0}j > 2)")).format(alias)

    def _outputs_of_groups(self, keys: list[str]) -> str:
        self._has_merged |= "e" in keys
        others = {"x": "max(x)", "e": self._constant()}
        return ", ".join(name if name in keys else others.get(name) or self._aggregate() for name in COLUMNS)

    def _grouped(self, depth: int) -> Relation:
        text, rows = self._relation(depth)
        keys = self._chance.sample(_GROUPED, self._chance.choice((0, 1, 1, 1, 2, 3)))
        outputs = self._outputs_of_groups(keys)
        if "id" not in keys and self._chance.random() < 0.2:
            partition = self._perhaps(f"PARTITION BY {self._chance.choice([*keys, 'count(*)'])}", 0.7)
            outputs = outputs.replace(", ", f" + rank() OVER ({partition} ORDER BY count(*)), ", 1)
        having = self._perhaps(f" HAVING {self._aggregate()} > {self._chance.choice(('1', '(SELECT min(j) FROM plain)'))}")
        return Relation(f"SELECT {outputs} FROM {text} a GROUP BY {', '.join(keys) or '()'}{having}", min(rows, ROWS))

    def _grouping_sets(self, depth: int) -> Relation:
        text, rows = self._relation(depth)
        keys = self._chance.sample(COLUMNS, 2)
        forms = ("ROLLUP ({}, {})", "CUBE ({}, {})", "{}, ROLLUP ({})", "GROUPING SETS (({}), ({}))", "GROUPING SETS (({0}, {1}), ({0}))")
        having = self._perhaps(f" HAVING grouping({keys[1]}) = 1")
        grouped = self._chance.choice(forms).format(*keys)
        return Relation(f"SELECT {self._outputs_of_groups(keys)} FROM {text} a GROUP BY {grouped}{having}", rows * 2)

    def _all_keys(self, *first: str) -> list[str]:
        """Return an order in which only equal rows tie."""
        return [f"{key}{self._chance.choice(_DIRECTIONS)}" for key in dict.fromkeys((*first, *self._chance.sample(COLUMNS, 5)))]

    def _distinct(self, depth: int) -> Relation:
        (text, rows), self._has_merged = self._relation(depth), True
        if self._chance.random() < 0.5:
            return Relation(f"SELECT DISTINCT {self._coarse()} FROM {text} a", rows)
        keys = self._chance.sample(_GROUPED, self._chance.choice((1, 1, 2)))
        return Relation(f"SELECT DISTINCT ON ({', '.join(keys)}) * FROM {text} a ORDER BY {', '.join(self._all_keys(*keys))}", rows)

    def _coarse(self) -> str:
        """Return columns in which many rows are equal."""
        kept = self._chance.sample(COLUMNS, self._chance.randint(1, 2))
        others = {"id": "id % 2", "k": "1", "j": "j / 4", "x": "'a'::text", "e": self._constant()}
        return ", ".join(name if name in kept else others[name] for name in COLUMNS)

    def _windowed(self, depth: int) -> Relation:
        chance, (text, rows), self._has_merged = self._chance, self._relation(depth), True
        shared = chance.sample(_GROUPED, chance.choice((0, 1, 1, 1, 2)))

        def window(keys: list[str]) -> str:
            call = chance.choice(("row_number()", "rank()", "dense_rank()", "count(*)", "max(id)", "lag(id)", "ntile(3)"))
            return f"{call} OVER ({'PARTITION BY ' * bool(keys)}{', '.join(keys)} ORDER BY {', '.join(self._all_keys())})"

        # Of equal rows any may come first, so only one window tells them apart.
        second = self._perhaps(f" + count(*) OVER (PARTITION BY {', '.join([*shared[:1], chance.choice(_GROUPED)])})")
        numbered = f"SELECT id, k, {window(shared)}{second} AS j, x, e FROM {text} a"
        return Relation(f"SELECT * FROM ({numbered}) a{self._perhaps(' WHERE j <= 2', 0.5)}", rows)

    def _cut(self, depth: int) -> Relation:
        chance, (text, rows), self._has_merged = self._chance, self._relation(depth), True
        order = ", ".join(self._all_keys(*chance.sample(_GROUPED, 1)))
        cuts = ("LIMIT 0", "LIMIT 1", "LIMIT 7", "LIMIT 9 OFFSET 5", "OFFSET 3", "LIMIT (SELECT max(j) FROM plain)", "LIMIT NULL")
        tail = chance.choice((*[f"{order} {cut}" for cut in cuts], "k FETCH FIRST 3 ROWS WITH TIES"))
        return Relation(f"SELECT * FROM {text} a ORDER BY {tail}", rows)

    def _combined(self, depth: int) -> Relation:
        chance, sides = self._chance, [self._relation(depth), *[self._below(depth) for _ in range(self._chance.choice((1, 1, 2)))]]
        outputs = chance.choice((LISTED, self._coarse()))
        text = f"SELECT {outputs} FROM {sides[0].text} a"
        for side in sides[1:]:
            operator = chance.choice(("UNION ALL", "UNION ALL", "UNION", "INTERSECT", "INTERSECT ALL", "EXCEPT", "EXCEPT ALL"))
            self._has_merged |= operator != "UNION ALL"
            text += f" {operator} SELECT {outputs} FROM {side.text} a" + self._perhaps(f" WHERE {self._test('a')}")
        return Relation(text, sum(side.rows for side in sides))

    def _recursive(self, depth: int) -> Relation:
        first, step, self._has_merged = self._relation(depth).text, self._below(0).text, True
        start = f"SELECT id::bigint, k::bigint, 0, x::text, e FROM {first} a WHERE id % 4 = 0"
        further = f"SELECT s.id::bigint, s.k::bigint, r.j + 1, r.x, r.e FROM r JOIN {step} s ON s.id = r.k WHERE r.j < 3"
        return Relation(f"WITH RECURSIVE r ({LISTED}) AS ({start} UNION ALL {further}) SELECT * FROM r", ROWS)

    def _expanded(self, depth: int) -> Relation:
        text, rows = self._relation(depth)
        forms = ("SELECT id, unnest(ARRAY[k, j]), j, x, e FROM {} a", "SELECT id, k, g, x, e FROM {} a, generate_series(1, a.j % 3) g")
        return Relation(self._chance.choice(forms).format(text), rows * 2)
