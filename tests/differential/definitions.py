"""Schemas made from seeds that have every kind of definition, in the spellings that migrations use.  They have no rows.

The statements need not be valid: those that PostgreSQL refuses are left out (`pg_dump.compare`).
"""

import random
import re
from collections.abc import Iterator, Sequence
from typing import NamedTuple

ROLES = ("ann", '"bob B"')
_FIELDS = ("year", "month", "day", "hour", "minute", "second", "second(2)", "year to month", "day to hour", "day to second(6)")
TYPES = {
    "int": "int | integer | int4",
    "big": "bigint | int8 | smallint",
    "num": "numeric | numeric(10,2) | decimal(5) | numeric(50,3)",
    "float": "float8 | double precision | float | real | float(10)",
    "text": 'text | text COLLATE "C" | text COLLATE "POSIX"',
    "var": "varchar | varchar(40) | character varying(255)",
    "char": "char | char(3) | character(12)",
    "bool": "bool | boolean",
    "date": "date",
    "stamp": "timestamp | timestamp(0) | timestamp(6) | timestamp(3) without time zone",
    "zoned": "timestamptz | timestamptz(6) | timestamp(2) with time zone",
    "time": "time | time(6) | time(0) | timetz | time(6) with time zone",
    "span": " | ".join(["interval", "interval(3)", "interval(6)", *[f"interval {each}" for each in _FIELDS]]),
    "uuid": "uuid",
    "doc": "jsonb",
    "ints": "int[] | integer[][] | int ARRAY | int[3]",
    "texts": "text[] | varchar[] | varchar(9)[]",
    "mood": "mood",
    "other": 'bytea | bit(3) | varbit(5) | inet | cidr | macaddr | tsvector | int4range | tstzrange | oid | name | "char" | regclass'
    " | regtype[] | regprocedure | regconfig | timestamp(6)[] | numeric(4,1)[] | mood[] | positive | pair | app.code",
}
"""The spellings of types, by their kind."""
CONSTANTS = {
    "int": "0 | 7 | -1 | '3'",
    "big": "0 | -5 | '12'",
    "num": "0 | 0.5 | 1.50 | -2.25 | '0.0' | 1e3",
    "float": "0 | 1.5 | '2.5' | -1",
    "text": "'' | 'a' | 'it''s'",
    "var": "'new' | ''",
    "char": "'x'",
    "bool": "true | false | 't'",
    "date": "'2020-01-02' | DATE '2001-02-03'",
    "stamp": "'2020-01-02 03:04' | 'infinity'",
    "zoned": "'2020-01-02 03:04+02' | '-infinity'",
    "time": "'12:00'",
    "span": "'1 day' | INTERVAL '2 hours'",
    "uuid": "'00000000-0000-0000-0000-000000000000'",
    "doc": """'{}' | '{"b":1, "a":[]}'::jsonb""",
    "ints": "'{}' | '{1,2}' | ARRAY[1, 2] | ARRAY[]::int[]",
    "texts": "'{}' | ARRAY['a', 'b'] | ARRAY[]::text[]",
    "mood": "'calm' | 'sad'::mood",
    "other": "NULL",
}
DEFAULTS = {
    "int": "nextval('counter') | 1 + 2 | floor(random() * 10)",
    "big": "nextval('counter'::regclass) | extract(epoch FROM now())",
    "num": "3000000000",
    "float": "random()",
    "text": "current_user | md5(random()::text) | current_setting('search_path') | NULL",
    "var": "NULL | gen_random_uuid() | 'a'::text",
    "date": "CURRENT_DATE | now() | now()::date | CURRENT_DATE + 7",
    "stamp": "now() | CURRENT_TIMESTAMP | LOCALTIMESTAMP(3) | (now() AT TIME ZONE 'utc') | timezone('utc', now())",
    "zoned": "now() | CURRENT_TIMESTAMP(6) | clock_timestamp() | now() + interval '1 day'",
    "uuid": "gen_random_uuid()",
    "doc": "jsonb_build_object('a', 1)",
}
"""Besides the constants."""
FORMS = {
    "int": "<int> + <int> | <int> * 2 | -<int> | length(<text>) | char_length(<var>) | abs(<int>) | <num>::int | cardinality(<ints>)"
    " | <ints>[1] | <date> - <date> | coalesce(<int>, 0) | (<doc> ->> 'n')::int | twice(<int>) | position('a' IN <text>) | <int> % 2",
    "big": "<big> + <int> | coalesce(<big>, 0) | mod(<big>, 2) | greatest(<big>, <int>)",
    "num": "<num> * <int> | <num> + <num> | round(<num>, 2) | <num> / 100 | coalesce(<num>, 0) | extract(year FROM <date>)"
    " | CASE WHEN <bool> THEN <num> ELSE 0 END | <int>::numeric(8,2) | nullif(<num>, 0)",
    "float": "<float> * 2 | <float> + <num> | sqrt(<int>) | date_part('year', <stamp>)",
    "text": "lower(<text>) | upper(<var>) | <text> || <var> | <var> || ' ' || <var> | trim(<var>) | substring(<text> FROM 1 FOR 2)"
    " | substr(<var>, 2) | substring(<var>, 1, 2) | substring(<text> FROM '.')"
    " | <doc> ->> 'a' | <doc> #>> '{a,b}' | <int>::text | coalesce(<text>, '') | left(<char>, 1) | md5(<text>)"
    " | CASE WHEN <bool> THEN 'a' ELSE <text> END | CASE <int> WHEN 1 THEN 'one' END | replace(<var>, 'a', 'b') | nullif(<text>, '')",
    "var": "coalesce(<var>, '') | coalesce(<var>, <text>) | CAST(<text> AS varchar(5))",
    "date": "<date> + 1 | <stamp>::date | date(<stamp>)",
    "stamp": "<stamp> + <span> | date_trunc('day', <stamp>) | <zoned> AT TIME ZONE 'UTC'",
    "doc": "<doc> -> 'a' | <doc> - 'b'",
    "bool": "<int> > 0 | <big> >= <int> | <num> >= 0 | <num> < <int> | <float> <= 1.5 | <float> > 0 | <text> <> '' | <var> = 'a'"
    " | <var> = <text> | <char> = 'x' | <int> BETWEEN 1 AND 9"
    " | <num> BETWEEN 0 AND 1 | <int> IN (1, 2) | <big> IN (1, 2) | <num> IN (1, 2.5)"
    " | <text> IN ('a', 'b') | <var> IN ('a', 'b') | <var> NOT IN ('a', 'b') | <char> IN ('a', 'b') | <mood> IN ('calm', 'sad')"
    " | <mood> = 'calm' | <text> LIKE 'a%' | <var> NOT ILIKE '%b' | <var> ~ '^a' | <text> !~* 'b' | <text> SIMILAR TO 'a%' | <uuid> IS NULL"
    " | <zoned> IS NOT NULL | NOT <bool> | <bool> AND <bool> | <bool> OR <bool> | <bool> IS TRUE | <bool> = false | <date> > '2000-01-01'"
    " | <stamp> < <stamp> | <date> <= <stamp> | <span> > '0' | <doc> ? 'a' | <doc> @> '{}' | <int> = ANY (<ints>) | 'a' = ANY (<texts>)"
    " | <ints> && '{1}' | <int> IS DISTINCT FROM <int> | <var> IS NOT DISTINCT FROM <text> | num_nonnulls(<int>, <var>) = 1"
    " | <text> LIKE 'a!%' ESCAPE '!' | <var> NOT SIMILAR TO 'a' | <int> IN (1) | (<int>, <big>) = (1, 2) | (<int>, <big>) > (1, 2)"
    " | <char> = <var> | <char> LIKE 'a%' | <doc> ?| ARRAY['a'] | <stamp> - <date> > <int> * interval '1 day'"
    " | (<int> IS NULL) = (<text> IS NULL) | jsonb_typeof(<doc>) = 'object' | <int> NOT BETWEEN 1 AND 2",
}
"""Immutable expressions by the kind of their type.  <kind> stands for an operand."""
QUERIES = """
    SELECT * FROM <t>
    SELECT <text> AS a, <num> AS b FROM <t> WHERE <bool>
    SELECT DISTINCT <int> AS a, 'x' AS b, NULL AS c, 1.5 AS d FROM <t> ORDER BY 1 DESC LIMIT 10 OFFSET 2
    SELECT DISTINCT ON (id) id, <var> AS b FROM <t> ORDER BY id, b NULLS FIRST
    SELECT id, count(*), sum(<num>) AS s, max(<date>) FILTER (WHERE <bool>) AS m FROM <t> GROUP BY id HAVING count(*) > 1
    SELECT <int> AS a, string_agg(<var>, ', ' ORDER BY id) AS b, count(DISTINCT <big>) AS c FROM <t> GROUP BY 1
    SELECT id, row_number() OVER (PARTITION BY <int> ORDER BY id DESC) AS n, sum(id) OVER w AS s FROM <t> WINDOW w AS (ORDER BY id)
    SELECT a.id, b.id AS other FROM <t> a JOIN <u> b ON a.id = b.id LEFT OUTER JOIN <t> c ON c.id > b.id
    SELECT id FROM <t> a JOIN <u> b USING (id)
    SELECT a.id FROM <t> a, <u> b CROSS JOIN <t> c WHERE a.id = b.id
    SELECT id FROM <t> a WHERE EXISTS (SELECT 1 FROM <u> b WHERE b.id = a.id) AND id NOT IN (SELECT id FROM <u> c)
    SELECT id, (SELECT max(id) FROM <u> b) AS top FROM <t> a
    SELECT id FROM <t> WHERE id IN (SELECT id FROM <t>)
    SELECT id FROM <t> a UNION ALL SELECT id FROM <u> b
    SELECT id, 'a' AS kind FROM <t> a UNION SELECT id + 1, 'b' FROM <u> b EXCEPT SELECT 1, 'c' ORDER BY 1
    WITH few AS (SELECT id FROM <t> WHERE <bool>) SELECT * FROM few
    WITH RECURSIVE up(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM up WHERE n < 3) SELECT n FROM up
    SELECT lower(<var>) AS l, count(*) AS n, json_agg(a) AS j FROM <t> a GROUP BY l ORDER BY n DESC, 1 FETCH FIRST 3 ROWS ONLY
    SELECT id, grouping(id) AS g, percentile_cont(0.5) WITHIN GROUP (ORDER BY <num>) AS m FROM <t> GROUP BY ROLLUP (id)
    SELECT id, NULL AS z FROM <t> UNION ALL (SELECT id, <date> FROM <t> ORDER BY 1 LIMIT 1)
    SELECT e.key, x FROM <t>, jsonb_each(<doc>) e, unnest(<ints>) x
    WITH a AS MATERIALIZED (SELECT id FROM <t>), b AS (SELECT id FROM a UNION SELECT id FROM <u>) SELECT * FROM a NATURAL JOIN b
    SELECT s.id FROM (SELECT id FROM <t>) s
    SELECT id, n FROM <t>, generate_series(1, 3) n
    SELECT a.id, l.top FROM <t> a LEFT JOIN LATERAL (SELECT max(b.id) AS top FROM <u> b WHERE b.id < a.id) l ON true
    SELECT * FROM (VALUES (1, 'a'), (2, 'b')) v (n, label)
    SELECT id::text, now(), coalesce(id, 0), CASE WHEN id > 1 THEN 'a' WHEN id < 0 THEN 'b' ELSE 'c' END AS sign FROM <t>
""".strip().splitlines()
"""<t> and <u> stand for tables."""
FIRST = """
    CREATE SCHEMA app
    CREATE TYPE mood AS ENUM ('calm', 'sad')
    CREATE TYPE pair AS (a timestamp(6), b varchar(3) COLLATE "C", c oid)
    CREATE DOMAIN positive AS numeric(8,2) DEFAULT 1 NOT NULL CHECK (VALUE > 0)
    CREATE DOMAIN app.code AS varchar(8) CONSTRAINT upper_case CHECK (VALUE ~ '^[A-Z]+$')
    CREATE SEQUENCE counter
    CREATE TABLE documents (body json DEFAULT '{}', flags bit(3) DEFAULT '101', more bit varying DEFAULT B'1')
    CREATE FUNCTION twice(n int) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT 2 * n'
    CREATE FUNCTION touch() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END'
""".strip().splitlines()
_CLASSES = {
    "btree": {"text": "text_pattern_ops | text_ops", "var": "varchar_pattern_ops | varchar_ops", "char": "bpchar_pattern_ops"},
    "brin": {
        "int": "int4_bloom_ops (false_positive_rate = 0.05) | int4_minmax_ops",
        "date": "date_minmax_multi_ops (values_per_range = 16)",
    },
    "gin": {"doc": "jsonb_path_ops"},
}
_PARAMETERS = {
    "btree": "fillfactor = 70 | deduplicate_items = off",
    "hash": "fillfactor = 50",
    "brin": "pages_per_range = 32 | autosummarize = on, pages_per_range = 4",
    "gin": "fastupdate = false",
}
_ACTIONS = "CASCADE | RESTRICT | SET NULL | SET DEFAULT | NO ACTION"
_TIMINGS = "DEFERRABLE | DEFERRABLE INITIALLY DEFERRED | NOT DEFERRABLE"


class Table(NamedTuple):
    """kinds: of the columns, by name.  Each table has a key `id`, and a column of each kind."""

    name: str
    kinds: dict[str, str]


class Definitions:
    """Makes the statements of a schema from a seed."""

    def __init__(self, seed: int) -> None:
        self._rng = random.Random(seed)
        self._tables: list[Table] = []
        self._count = 0

    def make(self) -> Iterator[str]:
        """Yield all statements."""
        yield from map(str.strip, FIRST)
        for name in ("orders", 'app."Line Items"', '"user"'):
            yield from self._table(name)
        makers = (self._check, self._key, self._reference, self._index, self._index, self._view, self._trigger, self._policy, self._setting)
        for maker in (self._generated, self._sequence, self._function) * 4 + makers * 6:
            yield from maker(self._rng.choice(self._tables))

    def _one(self, choices: str) -> str:
        return self._rng.choice(choices.split(" | "))

    def _maybe(self, choices: str, chance: float = 0.3) -> str:
        return f" {self._one(choices)}" if self._rng.random() < chance else ""

    def _name(self, word: str) -> str:
        self._count += 1
        return self._rng.choice([f"{word}_{self._count}"] * 3 + [f'"{word.title()} {self._count}"'])

    def _column(self, table: Table, kinds: Sequence[str] = tuple(CONSTANTS)[:-1]) -> str:
        return self._rng.choice([name for name, kind in table.kinds.items() if kind in kinds])

    def _expression(self, kind: str, table: Table, depth: int = 2, prefix: str = "") -> str:
        if not depth or kind not in FORMS:
            return prefix + self._column(table, [kind])
        return self._filled(self._one(FORMS[kind]), table, depth - 1, prefix)

    def _filled(self, form: str, table: Table, depth: int, prefix: str = "") -> str:
        def operand(found: re.Match[str]) -> str:
            text = self._expression(found[1], table, depth if found[1] == "bool" or self._rng.random() < 0.3 else 0, prefix)
            return text if text.removeprefix(prefix) in table.kinds else f"({text})"

        return re.sub(r"<(\w+)>", operand, form)

    def _table(self, name: str) -> Iterator[str]:
        kinds = [*TYPES, "other", "other", *self._rng.sample(list(TYPES), 4)]
        table = Table(name, {f"{kind}_{at}" if at % 7 else f'"{kind.title()} {at}"': kind for at, kind in enumerate(kinds)})
        options = self._maybe("(START WITH 10 INCREMENT BY 5) | (CACHE 20 CYCLE MAXVALUE 999)")
        key = self._one(
            f"serial | bigserial | int | int GENERATED ALWAYS AS IDENTITY{options} | int8 GENERATED BY DEFAULT AS IDENTITY{options}"
        )
        lines = [f"id {key}"]
        for column, kind in table.kinds.items():
            defaults = " | ".join([CONSTANTS[kind], *DEFAULTS.get(kind, "").splitlines()])
            default = self._maybe(" | ".join([f"DEFAULT {each}" for each in defaults.split(" | ")]), 0.6)
            lines.append(f"{column} {self._one(TYPES[kind])}{default}{self._maybe('NOT NULL')}")
        included = self._maybe(f"INCLUDE ({self._column(table)})", 0.5)
        lines.append(f"{self._maybe('CONSTRAINT ' + self._name('key'))} PRIMARY KEY (id){included}{self._maybe('WITH (fillfactor = 90)')}")
        parameters = self._maybe("WITH (fillfactor = 80) | WITH (autovacuum_enabled = false, toast.autovacuum_enabled = off)")
        self._tables.append(table)
        yield f"CREATE TABLE {name} ({', '.join(lines)}){parameters}"

    def _constraint(self, table: Table, definition: str) -> Iterator[str]:
        name = self._name("rule") if self._rng.random() < 0.5 else ""
        yield f"ALTER TABLE {table.name} ADD {name and 'CONSTRAINT'} {name} {definition}"
        yield from self._comment(f"CONSTRAINT {name} ON {table.name}") if name else ()

    def _check(self, table: Table) -> Iterator[str]:
        yield from self._constraint(table, f"CHECK ({self._expression('bool', table, 3)}){self._maybe('NOT VALID | NO INHERIT')}")

    def _key(self, table: Table) -> Iterator[str]:
        columns = ", ".join(dict.fromkeys([self._column(table), self._column(table)]))
        clauses = self._maybe(f"INCLUDE ({self._column(table)})") + self._maybe("WITH (fillfactor = 75)") + self._maybe(_TIMINGS)
        yield from self._constraint(table, f"UNIQUE{self._maybe('NULLS NOT DISTINCT')} ({columns}){clauses}")

    def _reference(self, table: Table) -> Iterator[str]:
        column, parent = self._column(table, ["int", "big"]), self._rng.choice(self._tables).name + self._maybe("(id)")
        actions = self._maybe(f"ON DELETE {self._one(f'{_ACTIONS} | SET NULL ({column})')}", 0.7) + self._maybe(
            f"ON UPDATE {self._one(_ACTIONS)}"
        )
        clauses = self._maybe("MATCH FULL | MATCH SIMPLE") + actions + self._maybe(_TIMINGS) + self._maybe("NOT VALID")
        yield from self._constraint(table, f"FOREIGN KEY ({column}) REFERENCES {parent}{clauses}")

    def _generated(self, table: Table) -> Iterator[str]:
        kind = self._rng.choice(list(FORMS))
        column = f"{self._name('made')} {self._one(TYPES[kind])}"
        yield f"ALTER TABLE {table.name} ADD {column} GENERATED ALWAYS AS ({self._expression(kind, table)}) STORED"

    def _index(self, table: Table) -> Iterator[str]:
        method, name = self._one("btree | btree | btree | hash | brin | gin"), self._name("index") if self._rng.random() < 0.7 else ""
        keys = [self._index_key(table, method) for _ in range(1 if method == "hash" else self._rng.randint(1, 3))]
        unique = self._maybe("UNIQUE") if method == "btree" else ""
        clauses = self._maybe(f"INCLUDE ({self._column(table)})") if method == "btree" else ""
        clauses += (unique and self._maybe("NULLS NOT DISTINCT")) + self._maybe(f"WITH ({self._one(_PARAMETERS[method])})")
        clauses += f" WHERE {self._expression('bool', table)}" if self._rng.random() < 0.4 else ""
        yield f"CREATE{unique} INDEX {name} ON {table.name} USING {method} ({', '.join(keys)}){clauses}"
        yield from self._comment(f"INDEX {'app.' * table.name.startswith('app.')}{name}") if name else ()

    def _index_key(self, table: Table, method: str) -> str:
        kinds = ["doc", "ints", "texts"] if method == "gin" else ["int", "num", "text", "var", "char", "date", "stamp", "zoned", "uuid"]
        kind = self._rng.choice(kinds)
        key = f"({self._expression(kind, table)})" if kind in FORMS and self._rng.random() < 0.3 else self._column(table, [kind])
        key += self._maybe('COLLATE "C" | COLLATE "POSIX" | COLLATE "default"') if kind in ("text", "var") else ""
        key += self._maybe(_CLASSES[method][kind], 0.5) if kind in _CLASSES.get(method, ()) else ""
        return key + (self._maybe("ASC | DESC") + self._maybe("NULLS FIRST | NULLS LAST") if method == "btree" else "")

    def _view(self, table: Table) -> Iterator[str]:
        name, kind = self._name("view"), self._one("VIEW | VIEW | MATERIALIZED VIEW")
        query = self._rng.choice(QUERIES).strip().replace("<t>", table.name).replace("<u>", self._rng.choice(self._tables).name)
        options = self._maybe("WITH (security_barrier) | WITH (security_invoker = true)" if kind == "VIEW" else "WITH (fillfactor = 60)")
        ending = self._maybe("WITH CHECK OPTION | WITH LOCAL CHECK OPTION", 0.1) if kind == "VIEW" else " WITH NO DATA"
        yield f"CREATE {kind} {name}{options} AS {self._filled(query, table, 2)}{ending}"
        yield from self._comment(f"{kind} {name}")
        yield from self._grant(name, "SELECT | ALL")

    def _trigger(self, table: Table) -> Iterator[str]:
        name, events = self._name("trigger"), self._one(f"INSERT | UPDATE | UPDATE OR INSERT | UPDATE OF {self._column(table)}, id")
        when = f" WHEN ({self._expression('bool', table, prefix='NEW.')})" if self._rng.random() < 0.5 else ""
        yield self._rng.choice(
            [
                f"CREATE TRIGGER {name} {self._one('BEFORE | AFTER')} {events} ON {table.name} FOR EACH ROW{when}",
                f"CREATE TRIGGER {name} BEFORE UPDATE ON {table.name} FOR ROW WHEN (OLD.* IS DISTINCT FROM NEW.*)",
                f"CREATE TRIGGER {name} AFTER TRUNCATE OR DELETE ON {table.name}",
                f"CREATE TRIGGER {name} AFTER UPDATE ON {table.name} REFERENCING NEW TABLE AS newer OLD TABLE older",
                f"CREATE CONSTRAINT TRIGGER {name} AFTER {events} ON {table.name}{self._maybe(_TIMINGS, 0.7)} FOR EACH ROW{when}",
            ]
        ) + self._one(" EXECUTE FUNCTION touch() |  EXECUTE PROCEDURE touch(1, 'it''s', word)")
        if change := self._maybe("DISABLE | ENABLE REPLICA | ENABLE ALWAYS"):
            yield f"ALTER TABLE {table.name}{change} TRIGGER {name}"
        yield from self._comment(f"TRIGGER {name} ON {table.name}")

    def _policy(self, table: Table) -> Iterator[str]:
        name, command = self._name("policy"), self._one("ALL | SELECT | INSERT | UPDATE | DELETE")
        own = f"{self._column(table, ['text', 'var'])} = current_user | id = current_setting('app.id')::int | true"
        using = "" if command == "INSERT" else f" USING ({self._expression('bool', table) if self._rng.random() < 0.6 else self._one(own)})"
        check = "" if command in ("SELECT", "DELETE") else f" WITH CHECK ({self._expression('bool', table)})"
        roles = self._maybe(f"TO PUBLIC | TO {ROLES[0]} | TO {ROLES[1]}, {ROLES[0]}", 0.6)
        yield f"CREATE POLICY {name} ON {table.name}{self._maybe('AS RESTRICTIVE')} FOR {command}{roles}{using}{check}"
        yield from self._comment(f"POLICY {name} ON {table.name}")

    def _setting(self, table: Table) -> Iterator[str]:
        column = self._column(table, ["text", "var", "doc"])
        actions = f"""
            ENABLE ROW LEVEL SECURITY | FORCE ROW LEVEL SECURITY | REPLICA IDENTITY FULL | OWNER TO {ROLES[0]} | SET (parallel_workers = 2)
            | ALTER {column} SET STATISTICS 500 | ALTER {column} SET STORAGE EXTERNAL | ALTER {column} SET (n_distinct = -0.5)
            | ALTER {column} SET COMPRESSION pglz | ALTER {column} DROP DEFAULT | ALTER {column} SET NOT NULL"""
        yield f"ALTER TABLE {table.name} {self._one(' '.join(actions.split()))}"
        yield from self._comment(self._one(f"TABLE {table.name} | COLUMN {table.name}.{column} | TYPE mood | DOMAIN positive | SCHEMA app"))
        yield from self._grant(
            table.name, f"SELECT | ALL | INSERT, UPDATE | SELECT ({column}), UPDATE (id) | TRUNCATE, REFERENCES, TRIGGER"
        )

    def _sequence(self, table: Table) -> Iterator[str]:
        name = self._name("sequence")
        clauses = (
            "AS int | AS smallint",
            "INCREMENT 2 | INCREMENT BY -1",
            "MINVALUE -9 | NO MINVALUE",
            "MAXVALUE 900",
            "START 5",
            "CACHE 256",
        )
        options = "".join(map(self._maybe, (*clauses, "CYCLE", f"OWNED BY {table.name}.{self._column(table, ['int', 'big'])}")))
        yield f"CREATE{self._maybe('UNLOGGED', 0.1)} SEQUENCE {name}{options}"
        yield from self._comment(f"SEQUENCE {name}")
        yield from self._grant(f"SEQUENCE {name}", "USAGE | ALL")

    def _function(self, table: Table) -> Iterator[str]:
        name, kind = self._name("routine"), self._rng.choice(list(TYPES)[:-1])
        type_ = self._one(TYPES[kind]).partition(" COLLATE")[0]
        more = self._maybe(f", b {type_} DEFAULT {self._one(CONSTANTS[kind])} | , VARIADIC rest int[] | , text | , t {table.name}", 0.7)
        clauses = (
            "IMMUTABLE | STABLE",
            "STRICT",
            "SECURITY DEFINER",
            "PARALLEL SAFE",
            "COST 5",
            "SET search_path = app, public",
            "LEAKPROOF",
        )
        options = "".join(map(self._maybe, clauses))
        bodies = [
            f"FUNCTION {name}(a {type_}{more}) RETURNS {type_}{options} LANGUAGE sql AS 'SELECT a'",
            f"FUNCTION {name}(a {type_}{more}) RETURNS SETOF {table.name}{options} ROWS 5 LANGUAGE plpgsql AS $$ BEGIN END $$",
            f"FUNCTION {name}(a {type_}{more}) RETURNS TABLE (x int, y {type_}){options} LANGUAGE sql AS 'SELECT 1, a'",
            f"FUNCTION {name}(OUT x int, INOUT a {type_}{more}){options} LANGUAGE plpgsql AS 'BEGIN x := 1; END'",
            f"FUNCTION {name}(n int{more}) RETURNS int{options} RETURN n + 1",
            f"PROCEDURE {name}(a {type_}{more}) LANGUAGE plpgsql AS 'BEGIN NULL; END'",
        ]
        yield f"CREATE {self._rng.choice(bodies)}"
        yield from self._comment(f"ROUTINE {name}")
        yield from [f"REVOKE ALL ON ROUTINE {name} FROM PUBLIC"] if self._rng.random() < 0.3 else ()
        yield from self._grant(f"ROUTINE {name}", "EXECUTE")

    def _comment(self, what: str) -> Iterator[str]:
        if self._rng.random() < 0.4:
            yield f"COMMENT ON {what} IS 'it''s number {self._count}'"

    def _grant(self, what: str, rights: str) -> Iterator[str]:
        if self._rng.random() < 0.5:
            yield f"GRANT {self._one(rights)} ON {what} TO {self._one(f'PUBLIC | {ROLES[0]} | {ROLES[1]} WITH GRANT OPTION')}"
