"""Runs a query on files and frames that hold the rows of stored tables.

The client reads a statement too, to leave out columns and rows.  So a query of a file must give DuckDB's answer for that file, may be
refused only if it is on the stored tables, and must give their answer in the default dialect.
"""

import re
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from random import Random
from typing import Any, NamedTuple

import dsdb
from bench.dialect.comparison import Pair, Verdict, answer_of, pair

PLAIN_TABLES = """
CREATE TABLE f (t text, z bigint, q bigint, "Up" bigint, w text);
INSERT INTO f VALUES ('a', 10, 1, 5, 'p'), ('b', 20, 2, NULL, 'r'), ('c', NULL, 3, 2, 'p'), ('d', 40, NULL, 1, NULL), ('e', 20, 5, 7, 'r');
CREATE TABLE h (q bigint, w text, y bigint);
INSERT INTO h VALUES (1, 'p', 100), (2, 'p', 200), (4, 'r', 400), (6, 'r', NULL), (NULL, 'p', 0)
"""
"""Their types survive in csv and JSON."""
READS = {
    "output": """#1; #1; #2; #2; #4 AS k; COLUMNS('^[tz]'); COLUMNS(*);
        COLUMNS(lambda c: c < 'r'); COLUMNS(['z', 'up']); * EXCLUDE (q); * LIKE 'z';
        * REPLACE (z + 1 AS q); * RENAME (z AS r); f.*; f; to_json(f); f.to_json(); f['z']; (f).z; F.Z; Z; "Z"; up; "Up"; "UP"; k: z;
        z AS q; z AS k, k + 1; t; t.upper(); f.t; {a: z}.a; coalesce(*COLUMNS('^[zq]')) AS k; z // 3; z / 3; U&"\\007A"; 1""",
    "total": "count(*); count(); count(f); count(COLUMNS(*)); max(COLUMNS('^[zq]')); list(z ORDER BY t); f.z.sum(); sum(z)",
    "number": 'q; Q; "Q"; f.q; F.q; z; up; "Up"',
    "test": """<number> > 1; <number> = 2; 3 > <number>; <number> IN (1, 5, 20); <number> BETWEEN 2 AND 20; w = 'p'; w = E'\\x70';
        <test> AND <test>; COLUMNS('^[zq]') > 1; <number> > 1 IS NULL; <number> = 2 = false; NOT <number> > 1; <number> < 3 OR z = 20""",
    "other": "h.q > 1; h.q = 1; h.q < 4; h.y >= 200; y = 100; h.w = 'p'; <test>",
    "join": """JOIN h USING (q); LEFT JOIN h USING (w); FULL JOIN h USING (q); NATURAL JOIN h; NATURAL LEFT JOIN h; ASOF JOIN h USING (q);
        ASOF JOIN h ON f.q >= h.q; ASOF LEFT JOIN h USING (w, q); SEMI JOIN h USING (q); ANTI JOIN h ON f.q = h.q; , h;
        RIGHT JOIN h ON f.q = h.q; , LATERAL (SELECT y FROM h WHERE h.q > f.q) AS h""",
    "tail": "; ; ORDER BY ALL; ORDER BY 1 LIMIT 9; LIMIT 2; LIMIT 2 OFFSET 1; LIMIT 40%; QUALIFY rank() OVER (ORDER BY t) < 3",
    "read": """SELECT <output> FROM f WHERE <test>; SELECT <output> FROM f WHERE <number> > 1; SELECT <output> FROM f WHERE <test> LIMIT 9;
        SELECT <output> FROM f <tail>; FROM f SELECT <output> WHERE <test>; FROM f WHERE <test>;
        SELECT <output>, <output> FROM f; SELECT <total> FROM f WHERE <test>; SELECT <total> FROM f LIMIT 1;
        SELECT <total> FROM f <join> WHERE <other>; SELECT t FROM f <join> WHERE <other>; SELECT <output> FROM f <join>;
        SELECT count(*), sum(y) FROM f ASOF JOIN h USING (q) WHERE <other>; SELECT z FROM f SEMI JOIN h USING (w) WHERE <test>;
        SELECT q FROM f AS f(q, t, z) WHERE z > 1; SELECT a FROM (FROM f) AS s(a) WHERE <test>; WITH s(a) AS (FROM f) SELECT a FROM s;
        WITH F AS (SELECT 1 AS z) SELECT z FROM F; SELECT y FROM h WHERE EXISTS (SELECT <output> FROM f WHERE <test> AND y > z);
        SELECT z FROM f WHERE <test> UNION ALL BY NAME SELECT t FROM f LIMIT 20; PIVOT f ON w USING sum(z); PIVOT f ON w GROUP BY q;
        SELECT t FROM f PIVOT (sum(z) FOR w IN ('p', 'r')) WHERE q > 1; SELECT count(*) FROM (PIVOT f ON w USING sum(z));
        UNPIVOT f ON z, q; SELECT t FROM f UNPIVOT (q FOR k IN (z, q)) WHERE q > 3; SELECT column_name FROM (DESCRIBE f);
        SELECT column_name, "max" FROM (SUMMARIZE f); DESCRIBE SELECT <output> FROM f; SELECT w, <total> FROM f GROUP BY ALL""",
}
"""The rules for queries that use columns without naming them, or that the two dialects read differently."""

_FORMATS = {"parquet": "", "csv": "(HEADER)", "json": ""}
_SOURCE = re.compile(
    r"(?P<before>(?:\b(?:FROM|JOIN|PIVOT|DESCRIBE|SUMMARIZE|UNPIVOT)|f ,) )(?<!DISTINCT FROM )(?P<name>[tufh])\b(?![.\[])(?P<alias> AS)?"
)
_FRAMES: dict[str, Any] = {}


def _with_frames(connection: Any, statement: str) -> Any:
    """Run a statement.  Both databases look for frames among the variables of their caller."""
    t, u, f, h = map(_FRAMES.get, "tufh")  # noqa: RUF059
    return connection.execute(statement)


class Sources(NamedTuple):
    """stored: databases with the tables.  empty: databases without them.  folder: has the files."""

    stored: Pair
    empty: Pair
    folder: str

    def fault_of(self, text: str, random: Random, *, is_plain: bool) -> str | None:
        """Run a query on one kind of source, and describe what is wrong.  is_plain: it reads only PLAIN_TABLES."""
        kind = random.choice(["frame", "parquet", *(_FORMATS if is_plain else ())])
        is_call = random.random() < 0.3
        moved = self._moved(text, kind, is_call=is_call, has_alias=is_call)
        verdict, reason = self.empty.compare(moved, _with_frames)
        if verdict is Verdict.OTHER or (verdict is Verdict.REFUSED and self.stored.compare(text)[0] is Verdict.SAME):
            return f"{moved}\n    {reason}"
        if not is_plain:
            return None
        moved = self._moved(text, kind, is_call=is_call, has_alias=True)
        found, expected = _default_answer(self.empty.ours, moved), _default_answer(self.stored.ours, text)
        return None if expected is None or found == expected else f"{moved}\n    in the default dialect: {found} instead of {expected}"

    def _moved(self, text: str, kind: str, *, is_call: bool, has_alias: bool) -> str:
        def source(found: re.Match[str]) -> str:
            path = f"'{self.folder}/{found['name']}.{kind}'"
            alias = found["alias"] or (f" AS {found['name']}" if has_alias and found["before"][0] not in "DS" else "")
            return found["before"] + (f"read_{kind}({path})" if is_call else path) + alias

        return text if kind == "frame" else _SOURCE.sub(source, text)


def _default_answer(connection: Any, text: str) -> list[Any] | None:
    """Return the answer in the default dialect; None for an error."""
    if text.startswith("DESCRIBE"):  # it shows a plan
        return None
    connection.execute("RESET dialect")
    try:
        return answer_of(connection, text, _with_frames)
    except dsdb.Error:
        return None
    finally:
        connection.execute("SET dialect = 'duckdb'")


@contextmanager
def sources(stored: Pair) -> Iterator[Sources]:
    """Add PLAIN_TABLES to databases that have the tables t and u, and let DuckDB write all four to files and frames."""
    for connection in stored:
        connection.execute(PLAIN_TABLES)
    with tempfile.TemporaryDirectory() as folder, pair("SELECT 1") as empty:
        for name in "tufh":
            _FRAMES[name] = stored.theirs.sql(f"FROM {name}").to_arrow_table()
            for kind, options in _FORMATS.items():
                stored.theirs.execute(f"COPY {name} TO '{folder}/{name}.{kind}' {options}")
        yield Sources(stored, empty, folder)
