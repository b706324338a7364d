"""Plans become Python source.  It has none of the users' words, and plans of any size compile."""

import builtins
import random
import traceback

import pytest

import dsdb
from dsdb.sql.ir.evaluate import OPERANDS_MAX
from dsdb.storage.python_source import Source

MARK = "zq9"
PIECES = [
    "'",
    '"',
    "'''",
    '"""',
    "\\",
    "\n",
    "{0}",
    "{call}",
    "}",
    "{",
    "%s",
    "#",
    "); raise SystemExit #",
    "__import__",
    "é",
    " ",
    "row",
    ":",
]


@pytest.fixture(scope="module")
def connection():
    with dsdb.connect(autocommit=True) as opened:
        opened.execute(
            "CREATE TABLE n (id int PRIMARY KEY, v int); INSERT INTO n VALUES (1, 10), (2, NULL), (3, 30); SET executor = 'rows'"
        )
        yield opened


@pytest.fixture
def compiled_texts(monkeypatch):
    texts = []

    def recording(original):
        def call(text, *others, **options):
            texts.append(text if isinstance(text, str) else "")
            return original(text, *others, **options)

        return call

    monkeypatch.setattr(builtins, "compile", recording(compile))
    monkeypatch.setattr(builtins, "exec", recording(exec))
    return texts


@pytest.mark.parametrize("seed", range(6))
def test_names_and_values_never_enter_the_source(connection, compiled_texts, seed: int) -> None:
    chance = random.Random(seed)
    words = [f"{MARK}{seed}{at}{''.join(chance.choices(PIECES, k=2))}" for at in range(8)]
    table, key, text, function, variable, alias = ['"' + word.replace('"', '""') + '"' for word in words[:6]]
    one, other = ["'" + word.replace("'", "''") + "'" for word in words[6:]]
    # The number of columns gives each seed shapes that are not in the cache.
    padding = "".join(f", c{at} int GENERATED ALWAYS AS (length({text} || {one}) + {at}) STORED" for at in range(seed + 1))
    for statement in (
        f"CREATE TABLE {table} ({key} text PRIMARY KEY, {text} text DEFAULT {other} CHECK ({text} <> {one}) {padding})",
        f"CREATE INDEX ON {table} (({text} || {one})) WHERE {text} > {one}",
        f"""CREATE FUNCTION {function}({variable} text) RETURNS text LANGUAGE plpgsql
            AS $body$ BEGIN IF {variable} = {one} THEN {variable} := {other}; END IF; RETURN {variable}; END $body$""",
        f"INSERT INTO {table} ({key}) VALUES ({one}), ({other})",
        f"UPDATE {table} SET {text} = {function}({key}) WHERE {key} = {one}",
        f"INSERT INTO {table} ({key}) VALUES ({one}) ON CONFLICT ({key}) DO UPDATE SET {text} = excluded.{text}",
    ):
        connection.execute(statement)
    query = f"""
        SELECT CASE WHEN a.{key} IN ({one}, 'x') THEN {function}(a.{key}) ELSE coalesce(b.{text}, {one}) END AS {alias}
        FROM {table} a LEFT JOIN {table} b ON b.{key} = a.{text} WHERE a.{text} = {other} ORDER BY a.{key} LIMIT 5"""
    assert connection.execute(query).fetchall() == [(words[7],), (words[7],)]
    assert any(compiled_texts)
    assert not [each for each in compiled_texts if MARK in each]


def _nested(template: str, inner: str, depth: int) -> str:
    for _ in range(depth):
        inner = template.format(inner)
    return inner


WIDE = 3 * OPERANDS_MAX + 1
EXPRESSIONS = {
    "long sum": (" + ".join(["v"] * 150), [1_500, None, 4_500]),
    "deep CASE": (_nested("CASE WHEN id > 0 THEN {} END", "v", 25), [10, None, 30]),
    "deep CASE that waits": (_nested("CASE WHEN id > 0 THEN {} END", "(SELECT v FROM n o WHERE o.id = n.id)", 25), [10, None, 30]),
    "wide OR": (" OR ".join(f"v + {at} = {WIDE + 9}" for at in range(WIDE)), [True, None, True]),
    "wide AND": (" AND ".join(f"v + {at} <> {WIDE + 29}" for at in range(WIDE)), [True, None, False]),
    "wide CASE": (f"CASE {' '.join(f'WHEN v < {at} THEN id + {at}' for at in range(WIDE))} ELSE -1 END", [12, -1, 34]),
    "CASE by lookup": (f"CASE v {' '.join(f'WHEN {at % 20} THEN id + {at}' for at in range(WIDE))} ELSE -1 END", [11, -1, -1]),
    "wide COALESCE": (f"coalesce({'v + 1, ' * WIDE} id)", [11, 2, 31]),
    "wide IN": (f"30 IN ({', '.join(f'v * {at}' for at in range(2, WIDE))})", [True, None, False]),
    "wide call": (f"length(concat({'v, ' * WIDE} id))", [2 * WIDE + 1, 1, 2 * WIDE + 1]),
    "wide call that waits": (f"length(concat({'(SELECT n.v FROM n o WHERE o.id = 1), ' * 40} id))", [81, 1, 81]),
}


@pytest.mark.parametrize("name", EXPRESSIONS)
def test_large_expressions_are_cut_into_functions(connection, name: str) -> None:
    expression, expected = EXPRESSIONS[name]
    assert [value for (value,) in connection.execute(f"SELECT {expression} FROM n ORDER BY id").fetchall()] == expected


def test_wide_rows_and_long_chains_of_operators_compile(connection) -> None:
    assert connection.execute(f"SELECT {', '.join(f'v + {at}' for at in range(WIDE))} FROM n WHERE id = 1").fetchall() == [
        tuple(range(10, 10 + WIDE))
    ]
    chain = _nested("SELECT id, v + 1 AS v FROM ({}) s WHERE v > 0 LIMIT 5", "SELECT * FROM n", 15)
    assert connection.execute(chain).fetchall() == [(1, 25), (3, 45)]


def test_a_limit_keeps_later_partitions_and_lookups_from_failing(connection) -> None:
    connection.execute("""
        CREATE TABLE p (id int PRIMARY KEY, x int) PARTITION BY RANGE (id);
        CREATE TABLE p1 PARTITION OF p FOR VALUES FROM (0) TO (200); CREATE TABLE p2 PARTITION OF p FOR VALUES FROM (200) TO (400);
        INSERT INTO p SELECT g, (g < 200)::int FROM generate_series(0, 399) g;
        CREATE TABLE o (id int PRIMARY KEY, k int); INSERT INTO o SELECT g, g FROM generate_series(1, 400) g;
        CREATE TABLE i (id int PRIMARY KEY, z int); INSERT INTO i SELECT g, (g <> 200)::int FROM generate_series(1, 3000) g; ANALYZE""")
    assert len(connection.execute("SELECT id FROM p WHERE 1 / x = 1 LIMIT 10").fetchall()) == 10
    joined = "SELECT o.id FROM o JOIN i ON i.id = o.k AND o.k / i.z > 120 ORDER BY o.id LIMIT 3"
    assert connection.execute(joined).fetchall() == [(121,), (122,), (123,)]


def test_window_functions_get_only_their_arguments_beside_computed_keys(connection) -> None:
    connection.execute("""
        CREATE TABLE numbers (x int PRIMARY KEY); INSERT INTO numbers VALUES (1), (2), (3);
        CREATE TABLE pairs (a int PRIMARY KEY, b int); INSERT INTO pairs VALUES (1, 1), (2, 2), (3, 1);
        CREATE TABLE flags (flag bool PRIMARY KEY); INSERT INTO flags VALUES (false), (true)""")
    for query, rows in (
        ("SELECT x, lag(x) OVER (ORDER BY x * 2) FROM numbers", [(1, None), (2, 1), (3, 2)]),
        ("SELECT a, lead(a, b) OVER (ORDER BY a * 2) FROM pairs", [(1, 2), (2, None), (3, None)]),
        ("SELECT flag, count(*) FILTER (WHERE flag) OVER (ORDER BY flag::int + 1) FROM flags", [(False, 0), (True, 1)]),
    ):
        assert connection.execute(f"{query} ORDER BY 1").fetchall() == rows, query


def test_explain_shows_the_code(connection) -> None:
    lines = [line for (line,) in connection.execute("EXPLAIN (CODE) SELECT v + 1 FROM n WHERE id = 1").fetchall()]
    assert "n_pkey" in lines[0]
    assert {"async def collect(run, wanted):", "def loop(items, parameters):"} <= set(lines)
    with pytest.raises(dsdb.Error, match="CODE requires FORMAT TEXT"):
        connection.execute("EXPLAIN (CODE, FORMAT JSON) SELECT 1")


def test_equal_texts_share_their_code_and_show_in_tracebacks() -> None:
    def divider(divisor: int):
        source = Source("divide", "value")
        source.line(f"return value // {source.bind(divisor, 'divisor')}")
        return source.function()

    assert divider(2)(6) == 3
    assert divider(2).__code__ is divider(0).__code__
    with pytest.raises(ZeroDivisionError) as raised:
        divider(0)(6)
    assert "return value // divisor_0" in "".join(traceback.format_exception(raised.value))
