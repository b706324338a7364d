"""`python -m tests.differential.duckdb_dialect`: generated queries must give DuckDB's answer under `dialect = 'duckdb'`, or an error.

A grammar makes them, with every signature of the dialect.  Parentheses are often left out, and some queries get a stray word.
Some also run on files and frames (`client_sources`).
"""

import itertools
import re
import sys
import time
from collections import Counter
from datetime import date, timedelta
from random import Random

import click

from bench.dialect.comparison import Verdict, pair
from dsdb.sql.bind.duckdb_dialect.signatures import AGGREGATES, SCALARS
from tests.differential.client_sources import READS, Sources, sources

TABLES = r"""
CREATE TABLE t (id int PRIMARY KEY, g int, i int, b bigint, n decimal(9, 2), x double precision,
    s text, d date, ts timestamp, f boolean, l int[]);
INSERT INTO t VALUES
    (1, 1, 7, 3000000000, 2.50, 2.5, 'Hello wörld ß', '2024-02-29', '2024-12-30 23:59:59.9996', true, ARRAY[3, 1, 2]),
    (2, 1, -7, -5, -0.35, -0.5, '', '1969-12-31', '1969-07-20 20:17:40.25', false, ARRAY[]::int[]),
    (3, 2, 0, 0, 0, 0, ' a,b,,a ', '2021-01-03', '2021-01-03 00:00:00', NULL, ARRAY[NULL, 2, 2]),
    (4, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
    (5, 2, 2, 25, 1234.56, 1.005, '12.5', '2000-01-31', '1999-12-31 12:30:00', true, ARRAY[NULL::int]),
    (6, 1, 3, -15, 0.07, 1234.125, 'a\b_%', '2023-10-01', '2024-03-01 01:02:03', false, ARRAY[0]),
    (7, 3, -1, 1, -10.01, -3.5, 'ab12ab', '2024-12-30', '2024-02-29 06:00:00', true, ARRAY[-1, 7]);
CREATE TABLE u (g int, i int, "W" text);
INSERT INTO u VALUES (1, 3, 'p'), (1, -8, 'q'), (2, 1, 'p'), (2, NULL, 'r'), (NULL, 0, NULL), (10, 2, 'Z')
"""
ROWS_SEEDS = 50
"""So many seeds share their random rows."""
_LEAVES = {
    "int": "i; i; g; id; b; 0; 1; 2; -2; 10",
    "small": "i; g; 0; 1; 2; -1; -3; 20",
    "decimal": "n; n; 1.5; -0.25",
    "double": "x; x; x; 1e15; 2.5e0; 2.675e0; 0.15e0",
    "text": "s; s; s; 'a'; ','; ''",
    "date": "d; d; DATE '2024-01-01'",
    "stamp": "ts; ts; d; TIMESTAMP '2020-05-31 10:00:00'",
    "bool": "f; true; (i > 0)",
    "list": "l; l; [1, 2]; [i, g]",
    "time": "ts::time",
    "span": "INTERVAL 2 <part>; INTERVAL (i) <part>; INTERVAL '1 month 2 days'",
    "number": "<int>; <decimal>; <double>",
    "any": "<int>; <decimal>; <double>; <text>; <date>; <stamp>; <bool>; <list>",
    "nested": """{a: <any>, b: <any>}; {a: <any>}.a; [<list>, <list>]; [[<any>], NULL][<small>]; {a: {b: [<any>]}}.a.b; to_json(<any>);
        MAP {'a': <any>}[<text>]; [{k: e} FOR e IN <list>]; json_object('k', <any>) ->> 'k'; [[<number>], [<number>]]""",
    "part": "year; quarter; month; week; day; hour; minute; second; millisecond",
    "field": "<part>; dow; isodow; doy; decade; century; isoyear; microsecond",
    "sign": "=; <>; <; >=; IS DISTINCT FROM",
    "digits": "0; 1; 2; -1; 3",
    "atom": r"a; b; .; \d; \w; \s; [a-l]; [^,]; \W",
    "piece": "<atom>; <atom>+; <atom>*; <atom>?; <atom>{2}",
    "pattern": "'(<piece>)<piece>'; '<piece>(<piece>)<piece>'; '^(<piece>)'; '(<piece>)$'; '(a|ab)'; '(l|ab)'",
    "way": "; DESC; DESC; NULLS FIRST; DESC NULLS FIRST",
    "frame": "; ROWS 1 PRECEDING; ROWS BETWEEN 1 FOLLOWING AND 3 FOLLOWING; ROWS BETWEEN 2 PRECEDING AND CURRENT ROW EXCLUDE CURRENT ROW",
    "over": "OVER (ORDER BY i <way>, id <frame>); OVER (PARTITION BY g ORDER BY id <way> <frame>)",
    "side": "; LEFT; RIGHT; FULL; SEMI; ANTI; ASOF; ASOF LEFT",
    "near": ">=; >; <; <=",
    "fraction": "0; 0.1; 0.33; 0.5; 1; [0.25, 0.75]",
    "set": "UNION; UNION ALL; EXCEPT; INTERSECT; EXCEPT ALL; UNION ALL BY NAME",
    "aggregate": """median(<number>); quantile_cont(<number>, <fraction>); quantile_disc(<any>, <fraction>); count(DISTINCT <any>);
        sum(<number>) FILTER (<bool>); list(<int> ORDER BY i <way>, id); last(<text> ORDER BY x <way>, id); arg_max(<text>, i);
        string_agg(<any>, '-' ORDER BY id); any_value(<bool> ORDER BY id <way>); arg_min(<text>, i, 2); median(<any>);
        quantile_cont(<stamp>, <fraction>); approx_quantile(<number>, <fraction>); list(<nested> ORDER BY id); arg_min(<any>, x)""",
    "window": """<aggregate>; <aggregate>; rank(); ntile(3); cume_dist(); lag(<any>); lead(<number>, 2, <number>); nth_value(<any>, 2);
        last_value(<int> IGNORE NULLS); first_value(<bool> IGNORE NULLS); last(<any>); lag(<any>, <small>);
        lag(<any> IGNORE NULLS); lead(<any>, 2 IGNORE NULLS); nth_value(<any>, 2 IGNORE NULLS)""",
    "query": """SELECT g, <aggregate> FROM t GROUP BY ALL; SELECT <aggregate> FROM t WHERE <bool>; SELECT id, <window> <over> FROM t;
        SELECT <any> AS k, count() FROM t GROUP BY ALL ORDER BY ALL <way>;
        FROM t SELECT id, <int> AS i WHERE <bool> ORDER BY i <way>, 1 LIMIT 4; SELECT g, sum(<int>) AS i FROM t GROUP BY g HAVING i > 0;
        SELECT id, <int> AS k, k + 1 FROM t QUALIFY rank() <over> < 3; SELECT DISTINCT ON (g) id FROM t ORDER BY x <way>;
        SELECT * EXCLUDE (l, s) FROM t <side> JOIN u USING (g, i); FROM u <side> JOIN t ON t.g = u.g AND t.i <near> u.i;
        SELECT <number> AS a, g FROM t <set> SELECT i, g FROM u <set> SELECT 1 a, 2 b; PIVOT t ON <small> USING <aggregate> GROUP BY f;
        UNPIVOT (SELECT id, <number> AS p, <number> AS q FROM t) ON p, q; SELECT column_type FROM (DESCRIBE SELECT <any> FROM t);
        SELECT id, <nested> AS v FROM t; SUMMARIZE SELECT <any> AS v FROM t; SELECT id, -id AS i FROM t ORDER BY i + 1 <way>, id""",
}
_BRANCHES = {
    "int": """<int> + <int>; <int> - <int>; <int> * <small>; <int> // <int>; <int> % <int>; - <int>; <number>::bigint; <bool>::int;
        round(<int>, <digits>); date_part('<field>', <stamp>); date_diff('<part>', <stamp>, <stamp>); <list>[<small>];
        TRY_CAST(<text> AS int); list_sum(<list>); list_count(<list>); nullif(<int>, <number>); (SELECT max(i) FROM u WHERE u.g = t.g);
        <int> & <int>; <date> - <date>; yearweek(<stamp>);
        <int> << <digits>; <int> >> <small>; ~ <int>; list_reduce([1] || <list>, lambda p, q: p * 2 - q)""",
    "decimal": """<decimal> * <decimal>; <decimal> - <int>; <decimal> % <decimal>; round(<decimal>, <digits>); floor(<decimal>);
        abs(<decimal>); <number>::decimal(18, 2); coalesce(<decimal>, <int>); if(<bool>, <int>, <decimal>); trunc(<decimal>)""",
    "double": """<number> / <number>; <number> / <number>; <double> // <number>; <double> + <number>; <number> ** 2;
        round(<double>, <digits>); ceil(<int>); greatest(<double>, <number>); epoch(<stamp>); epoch(<span>); TRY_CAST(<text> AS double);
        list_avg(<list>);
        <double> % <number>; round_even(<number>, <digits>)""",
    "text": r"""<any>::text; <text> || <any>; concat(<any>, <any>); concat_ws(<text>, <any>, <text>); <text>[<small>:<small>];
        <text>[<small>]; split_part(<text>, <text>, <small>); regexp_extract(<text>, <pattern>); regexp_extract(<text>, <pattern>, 1);
        dayname(<date>); regexp_replace(<text>, <pattern>, '[\1\0]', 'g'); regexp_replace(<text>, <pattern>, '');
        array_to_string(<list>, '-'); strftime(<stamp>, '%a %-d%m %B %y %I%p %j %V at %S.%g'); format('{}:{}', <any>, <text>);
        split(<text>, <text>)::text; regexp_extract_all(<text>, <pattern>, 1)::text; typeof(<any>);
        string_split_regex(<text>, <pattern>)::text; CASE <int> WHEN <number> THEN <text> ELSE 'z' END""",
    "date": "<date> + <small>; <stamp>::date; time_bucket(INTERVAL 5 <part>, <date>); TRY_CAST(<text> AS date)",
    "stamp": """<stamp> + <span>; <stamp> - <span>; date_trunc('<field>', <stamp>); time_bucket(INTERVAL 7 <part>, <stamp>);
        strptime(strftime(<stamp>, '%d/%m/%Y %H'), '%d/%m/%Y %H')""",
    "span": "<stamp> - ts; <span> * <small>; <span> + <span>; <span> / <small>; <span> * x",
    "bool": r"""<number> <sign> <number>; <text> <sign> <text>; <stamp> <sign> <date>; <bool> <sign> <bool>; <list> <sign> <list>;
        NOT <bool>; <bool> AND <bool>; <bool> OR <bool>; <any> IS NULL; <any> IS NOT NULL; <bool> IS NOT TRUE;
        <int> NOT IN (<number>, <int>); <int> IN <list>; <number> BETWEEN <number> AND <number>; <text> LIKE '%\_%';
        <text> NOT ILIKE <text>; <text> ~ <pattern>; <text> SIMILAR TO <pattern>; <number> IN (SELECT i FROM u);
        <int> > ALL (SELECT g FROM u WHERE u.i > t.i); <int> = ANY(<list>); <number>::boolean; <text> GLOB '[a-z]?*';
        (g, i) = (<int>, i); (g, <int>) IN ((1, 7), (2, <int>)); (g, i) NOT IN (SELECT g, i FROM u WHERE i > <small>)""",
    "list": """<list>[<small>:<small>]; <list> || <list>; [e + <int> FOR e IN <list> IF e > 0]; range(<small>, <small>, 3);
        list_apply(<list>, lambda e, p: p)""",
}
_SYMBOLS = {
    **dict.fromkeys(("T", "I", "BIGINT", "INTEGER", "TINYINT"), "int"),
    "INT": "small",
    "N": "number",
    "DOUBLE": "number",
    "DECIMAL": "decimal",
    "VARCHAR": "text",
    "BOOLEAN": "bool",
    "T[]": "list",
    "DATE": "date",
    "TIMESTAMP": "stamp",
    "INTERVAL": "span",
    "TIME": "time",
    "ANY": "any",
    "P": "any",
}
_NOT_GENERATED = re.compile(
    r"\W|random|current|version|val$|today|privilege|unnest|^arg|_by$|mode|rank|^lag|^lead|_value|row_n|ntile|cume|fill"
)
"""Operators and window functions have rules of their own.  The others depend on the session, or on ties."""
_UNSIGNED = ("list_unique", "array_unique")
"""Their type is UBIGINT, which dsdb lacks."""
_STRAY = ("ALL", "DISTINCT", "NOT", "ONLY", "SYMMETRIC", "AS", "ROWS", ",", "WHERE true", "LIMIT 0", "ISNULL", "+", "FIRST", "'x'", "0x1")


def _grammar() -> tuple[dict[str, list[str]], dict[str, list[str]]]:
    leaves, branches = [
        {name: [each.strip() for each in text.split(";")] for name, text in rules.items()} for rules in (_LEAVES, _BRANCHES)
    ]
    for name, signatures in (*SCALARS.items(), *AGGREGATES.items()):
        for parameters, result, template in signatures:
            # The two drivers convert the years of an average of intervals differently.
            if name in AGGREGATES and result == "INTERVAL":
                continue
            if not _NOT_GENERATED.search(name) and set(parameters) <= _SYMBOLS.keys():
                arguments = ", ".join([f"<{_SYMBOLS[each]}>" for each in parameters]) + " ORDER BY id" * ("{order}" in template)
                cast = "::bigint" * (name in _UNSIGNED)
                symbol = "double" if result == "DOUBLE" else _SYMBOLS.get(result, "")
                (leaves["aggregate"] if name in AGGREGATES else branches.get(symbol, [])).append(f"{name}({arguments}){cast}")
    return leaves, branches


LEAVES, BRANCHES = _grammar()


def expand(template: str, random: Random, depth: int) -> str:
    """Replace the symbols in a text."""

    def choice(found: re.Match[str]) -> str:
        if found[1] not in BRANCHES or random.random() > 0.45 * depth:
            return expand(random.choice(LEAVES[found[1]]), random, depth)
        text = expand(random.choice(BRANCHES[found[1]]), random, depth - 1)
        return text if random.random() < 0.4 else f"({text})"

    return re.sub(r"<([a-z]+)>", choice, template)


def query_of(seed: int) -> str:
    """Generate a query."""
    random = Random(seed)
    text = expand("<query>", random, 1) if seed % 2 else expand("SELECT id, <any> FROM t", random, random.choice((2, 3)))
    if random.random() < 0.1:
        words = text.split(" ")
        words.insert(random.randint(1, len(words)), random.choice(_STRAY))
        return " ".join(words)
    return text


def random_rows(seed: int) -> str:
    """Return statements that give the table t other values.  Those of `i` and `x` differ between rows, because queries sort by them."""
    random, changes = Random(f"rows {seed}"), []
    for key, small, units in zip((1, 2, 3, 5, 6, 7), random.sample(range(-12, 13), 6), random.sample(range(-999, 999), 6)):
        day = date(1890, 1, 1) + timedelta(random.choice([random.randrange(60_000), random.randrange(48_000, 50_000)]))
        clock = random.choice(["00:00:00", "23:59:59.999999", "12:00:00.0005", f"{random.randrange(24)}:{random.randrange(10, 60)}:07.5"])
        text = "".join(random.choices(["a", "b", "l", "A", " ", ",", "1", "-", ".", "é", "İ", "%", "''", "\n"], k=random.randrange(6)))
        items = ", ".join(random.choices(["NULL", "0", "1", "-4", "10"], k=random.randrange(5)))
        changes.append(
            f"UPDATE t SET i = {small}, b = {random.randint(-(10 ** random.randrange(13)), 999)}, n = {random.randint(-99999, 99999)}e-2, "
            f"x = {units}5e-{random.randint(1, 4)}, s = '{text}', d = '{day}', ts = '{day + timedelta(small * 15)} {clock}', "
            f"l = ARRAY[{items}]::int[] WHERE id = {key}"
        )
    return ";".join(changes)


def read_of(seed: int) -> str:
    """Generate a query by the rules READS."""
    random, text = Random(seed), "<read>"
    while found := re.search(r"<([a-z]+)>", text):
        text = text.replace(found[0], random.choice(READS[found[1]].split(";")).strip(), 1)
    return text.strip()


def fault_on_sources(places: Sources, seed: int) -> str | None:
    """Run a generated query on files or frames, and describe what is wrong."""
    is_plain = seed % 4 != 0
    return places.fault_of(read_of(seed) if is_plain else query_of(seed // 4), Random(f"source {seed}"), is_plain=is_plain)


@click.command()
@click.option("--minutes", default=1.0)
@click.option("--seed", default=0, help="That of the first query.")
def main(minutes: float, seed: int) -> None:
    end, counts = time.monotonic() + 60 * minutes, Counter[str]()
    with pair(TABLES) as both, pair(TABLES) as other_rows, sources(both) as places:
        for number in itertools.takewhile(lambda _: time.monotonic() < end, itertools.count(seed)):
            if number == seed or number % ROWS_SEEDS == 0:
                for connection in other_rows:
                    connection.execute(random_rows(number // ROWS_SEEDS))
            verdict, reason = (other_rows if number % 4 > 1 else both).compare(query_of(number))
            counts[verdict.value] += 1
            if verdict is Verdict.OTHER:
                print(f"seed {number}: {query_of(number)}\n    {reason}")
            if (fault := fault_on_sources(places, number)) is not None:
                counts[Verdict.OTHER.value] += 1
                print(f"seed {number}: {fault}")
    print(dict(counts))
    sys.exit(Verdict.OTHER.value in counts)


if __name__ == "__main__":
    main()
