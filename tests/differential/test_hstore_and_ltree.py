"""hstore, ltree, intarray and crypt() give PostgreSQL's answers for generated values: by rows, in DuckDB, and through their indexes."""

import contextlib
import random
from collections.abc import Callable, Iterator, Sequence

import pytest

from dsdb.sql.functions import OVERLOADS
from tests.differential.evaluators import quoted
from tests.differential.peers import EXECUTORS, Dsdb, Peer, Postgres
from tests.differential.postgres import NoPostgresError, run_postgres

pytestmark = pytest.mark.long

SEED = 1
ROWS = 60
TEXTS = 300
"""Of each type, most of them malformed."""
WORDS = ("a", "b", "ab", "", "é", "a b", 'q"', "\\", "NULL", "t", "01", "1.5e3", "=>")
LABELS = ("a", "a", "b", "ab", "A", "a_b", "b_ab", "É", "1")
PIECES = {
    "hstore": ("a=>b", "a=>b", "a", "nuLL", "=>", "=>", "=", ">", ",", ",", " ", '"', '""', "\\", "\n", "é"),
    "ltree": ("a", "a", "B_", "1", ".", ".", " ", "é", "*"),
    "lquery": ("a", "a", "b", ".", ".", "*", "@", "%", "|", "!", "{", "}", ",", "2", "{1,}", "{,}", "{3,2}"),
    "ltxtquery": ("a", "a", "b*", "@", "%", " ", "&", "|", " & a", " | b", "!", "(", ")"),
    "query_int": ("1", "1", "20", " -3", " ", "&", "|", " & 1", " | 010", "!", "(", ")", "a", " 2147483648", "\n"),
}
"""PostgreSQL 15 has no hyphens in labels."""


class Values:
    """Draws the texts of values."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)

    def some(self, draw: Callable[[], str], least: int, most: int) -> list[str]:
        return [draw() for _ in range(self.random.randint(least, most))]

    def one(self, *items: str) -> str:
        return self.random.choice(items)

    def of(self, code: str) -> str:
        if code.endswith("[]"):
            items = self.some(lambda: "NULL" if self.random.random() < 0.03 else in_quotes(self.of(code[:-2])), 0, 4)
            return "{" + ",".join(items) + "}"
        if code == "hstore":
            keys = self.random.sample(WORDS[:7], self.random.randint(0, 3))
            return ",".join([f"{in_quotes(key)}=>{self.one('NULL', 'a', in_quotes(self.one(*WORDS)))}" for key in keys])
        if code == "ltree":
            return ".".join(self.some(lambda: self.one(*LABELS), 0, 4))
        if code == "lquery":
            return ".".join(self.some(self.level, 1, 3))
        if code == "ltxtquery":
            return self.terms(3, self.word)
        if code == "query_int":
            return self.terms(2, lambda: self.of("int4"))
        return self.one(*WORDS) if code == "text" else str(self.random.randint(-6, 5))

    def word(self) -> str:
        return self.one(*LABELS) + self.one("", "", "", "*", "@", "%", "*@%")

    def level(self) -> str:
        words = self.one("", "", "!") + "|".join(self.some(self.word, 1, 2))
        return self.one("*", "a", words, words) + self.one("", "", "", "", "{2}", "{,1}", "{1,}", "{,}", "{1,2}", "{0}")

    def terms(self, depth: int, word: Callable[[], str]) -> str:
        if not depth or self.random.random() < 0.3:
            return self.one("", "", "!") + word()
        return self.one("{}", "({})", "!({})").format(self.terms(depth - 1, word) + self.one("&", " | ") + self.terms(depth - 1, word))


def in_quotes(text: str) -> str:
    return '"' + text.replace("\\", "\\\\").replace('"', '\\"') + '"'


def written(name: str, arguments: Sequence[str]) -> str:
    if name[0].isidentifier():
        return f"{name}({', '.join(arguments)})"
    return f"{name} {arguments[0]}" if len(arguments) == 1 else f" {name} ".join(arguments)


def answer(peer: Peer, sql: str) -> object:
    outcome = peer.run(sql)
    # PostgreSQL 15 reports a malformed hstore as an internal error, and later versions as dsdb does.
    return "42601" if isinstance(peer, Postgres) and outcome.sqlstate == "XX000" else outcome.sqlstate or outcome.rows


@pytest.fixture(scope="module")
def peers() -> Iterator[tuple[Dsdb, Postgres]]:
    try:
        with run_postgres() as target, contextlib.closing(Dsdb()) as ours, contextlib.closing(Postgres(target)) as theirs:
            change(
                (ours, theirs),
                "CREATE EXTENSION hstore",
                "CREATE EXTENSION ltree",
                "CREATE EXTENSION intarray",
                "CREATE EXTENSION pgcrypto",
            )
            yield ours, theirs
    except NoPostgresError as error:
        pytest.skip(str(error))


def change(peers: Sequence[Peer], *statements: str) -> None:
    for peer in peers:
        for sql in statements:
            assert not (outcome := peer.run(sql)).sqlstate, (sql, outcome.message)


def check(peers: tuple[Dsdb, Postgres], queries: Sequence[str], executors: Sequence[str] = EXECUTORS) -> None:
    ours, theirs = peers
    expected = {sql: answer(theirs, sql) for sql in queries}
    different = []
    for executor in executors:
        ours.use(executor)
        different += [(executor, sql, found, wanted) for sql, wanted in expected.items() if (found := answer(ours, sql)) != wanted]
    assert not different, "\n".join(map(str, different[:8]))


def fill(peers: Sequence[Peer], table: str, columns: dict[str, str], values: Values) -> None:
    def cell(code: str) -> str:
        return quoted(None if values.random.random() < 0.05 else values.of(code))

    rows = ", ".join([f"({key}, {', '.join(map(cell, columns.values()))})" for key in range(ROWS)])
    definitions = ", ".join([f"{name} {code}" for name, code in columns.items()])
    change(peers, f"CREATE TABLE {table} (k int PRIMARY KEY, {definitions})", f"INSERT INTO {table} VALUES {rows}")


@pytest.mark.parametrize("code", PIECES)
def test_texts_are_read_and_printed_alike(peers: tuple[Dsdb, Postgres], code: str) -> None:
    values = Values(SEED)
    texts = ["".join(values.some(lambda: values.one(*PIECES[code]), 0, 5)) for _ in range(TEXTS)]
    check(peers, [f"SELECT {quoted(text)}::{code}::text" for text in (*texts, *[values.of(code) for _ in range(ROWS)])], ["rows"])


def test_every_overload_agrees(peers: tuple[Dsdb, Postgres]) -> None:
    overloads = [
        each for each in OVERLOADS.values() if {each.extension, each.result} & {"hstore", "ltree", "intarray"} and not each.name.isupper()
    ]
    columns = {f"{code.replace('[]', 's')}_{at}": code for each in overloads for at, code in enumerate(each.arguments)}
    fill(peers, "given", columns, Values(SEED))
    queries = []
    for each in overloads:
        call = written(each.name, [f"{code.replace('[]', 's')}_{at}" for at, code in enumerate(each.arguments)])
        query = f"SELECT k, ({call})::text FROM given WHERE k {{}} ORDER BY k"
        # One error would hide all other rows.
        states = {key: peers[1].run(query.format(f"= {key}")).sqlstate for key in range(ROWS)}
        sound = [str(key) for key, state in states.items() if not state]
        assert sound, each.key
        failing = {state: key for key, state in states.items() if state}
        queries += [query.format(f"IN ({', '.join(sound)})"), *[query.format(f"= {key}") for key in failing.values()]]
    check(peers, queries)


@pytest.mark.parametrize("code", ["hstore", "ltree", "hstore[]", "ltree[]"])
def test_values_sort_alike(peers: tuple[Dsdb, Postgres], code: str) -> None:
    fill(peers, table := f"sorted_{code.replace('[]', 's')}", {"v": code}, Values(SEED))
    queries = [f"SELECT k FROM {table} ORDER BY v, k", f"SELECT v::text AS t, count(*) FROM {table} GROUP BY v ORDER BY v DESC"]
    check(peers, queries)
    change(peers, f"CREATE INDEX ON {table} (v, k)")
    check(peers, [f"SELECT k FROM {table} ORDER BY v, k LIMIT 40"])


@pytest.mark.parametrize(("code", "method"), [("hstore", "gin"), ("hstore", "gist"), ("ltree", "gist"), ("ltree[]", "gist")])
def test_indexes_change_no_result(peers: tuple[Dsdb, Postgres], code: str, method: str) -> None:
    values, table = Values(SEED), f"{method}_{code.replace('[]', 's')}"
    fill(peers, table, {"v": code}, values)
    change(peers, f"UPDATE {table} SET v = {'array_remove(v, NULL)' if code.endswith('[]') else 'v'}")
    change(peers[:1], f"CREATE INDEX ON {table} USING {method} (v)")
    tests = [each for each in OVERLOADS.values() if each.result == "bool" and not each.name[0].isidentifier() and code in each.arguments]
    conditions = []
    for name, codes in [*[(each.name, each.arguments) for each in tests], *[(name, (code, code)) for name in ("=", "@>", "<@")]] * 6:
        texts = [quoted(values.of(each).replace(",NULL", "").replace("{NULL", '{"a"')) + f"::{each}" for each in codes]
        conditions += [written(name, [*texts[:at], "v", *texts[at + 1 :]]) for at in (0, 1) if codes[at] == code]
    check(peers, [f"SELECT k FROM {table} WHERE {condition} ORDER BY k" for condition in conditions], ["rows"])
    selective = "v ? 'a'" if code == "hstore" else "v <@ 'a'"
    assert f"{table}_v_idx" in str(peers[0].run(f"EXPLAIN SELECT k FROM {table} WHERE {selective}").rows)


@pytest.mark.parametrize("index", ["gin (v gin__int_ops)", "gist (v)", "gist (v gist__intbig_ops (siglen = 32))"])
def test_indexes_of_integer_arrays_change_no_result(peers: tuple[Dsdb, Postgres], index: str) -> None:
    values = Values(SEED)
    change(peers, "DROP TABLE IF EXISTS sets")
    fill(peers, "sets", {"v": "int4[]"}, values)
    change(peers, "UPDATE sets SET v = array_remove(v, NULL)", f"CREATE INDEX ON sets USING {index}")
    conditions = [form.format(values.of("query_int")) for form in ("v @@ '{}'", "'{}'::query_int ~~ v") * 8]
    conditions += [f"v {name} '{{1,2}}'" for name in ("&&", "@>", "<@", "=")]
    queries = [f"SELECT k FROM sets WHERE {condition} ORDER BY k" for condition in conditions]
    check(peers, [*queries, "SELECT pg_get_indexdef('sets_v_idx'::regclass)"], ["rows"])
    assert "sets_v_idx" in str(peers[0].run("EXPLAIN SELECT k FROM sets WHERE v @@ '1 & !2'").rows)


def test_integer_arrays_keep_their_shapes_alike(peers: tuple[Dsdb, Postgres]) -> None:
    calls = ("sort({}, 'DESC')", "uniq({})", "{} - 3", "{} + 1", "{} | '{{1}}'", "subarray({}, 2)", "#{}")
    arrays = ("'[0:2]={3,3,1}'::int[]", "'{{3,3},{1,2}}'::int[]", "'{3,1}'::int2[]")
    check(peers, [f"SELECT ({call.format(array)})::text" for call in calls for array in arrays])


def test_overlapping_integer_arrays_exclude_each_other_alike(peers: tuple[Dsdb, Postgres]) -> None:
    change(peers, "CREATE TABLE seats (v int4[], EXCLUDE USING gist (v WITH &&))")
    chance = random.Random(SEED)
    arrays = [chance.sample(range(-150, 150), size) for size in (20, 0, 1, 3, 3) * 8]
    check(peers, [f"INSERT INTO seats VALUES (ARRAY{each}::int4[]) RETURNING 1" for each in arrays], ["rows"])


def test_a_users_names_come_before_those_of_intarray() -> None:
    with contextlib.closing(Dsdb()) as ours:
        change(
            [ours],
            "CREATE FUNCTION idx(anyarray, anyelement) RETURNS int LANGUAGE sql AS 'SELECT 7'",
            "CREATE OPERATOR - (LEFTARG = anyarray, RIGHTARG = anyelement, FUNCTION = idx)",
            "CREATE VIEW v AS WITH uniq(a) AS (SELECT idx(ARRAY[1], 1) + (ARRAY[1] - 1)) SELECT a FROM uniq, generate_series(1, 1) sort(i)",
        )
        assert answer(ours, "SELECT a, extname::text FROM v, pg_extension") == answer(ours, "SELECT 14, 'plpgsql'")


def test_password_hashes_agree(peers: tuple[Dsdb, Postgres]) -> None:
    [drawn] = peers[0].run("SELECT gen_salt('bf', 4), gen_salt('MD5')").rows
    salts = (*drawn, "$2a$04$" + "z" * 30, "$2a$03$" + "z" * 22, "$2a$04$short", "$1$", "$1$a$b", "$1$longer than 8", "", None)
    queries = [f"SELECT crypt({quoted(password)}, {quoted(salt)})" for password in ("", "pass", "xé" * 40) for salt in salts]
    queries += [f"SELECT left(gen_salt({given}), 7)" for given in ("'bf'", "'bf', 0", "'bf', 12", "'bf', 3", "'bf', 32", "'x'", "NULL")]
    check(peers, [*queries, "SELECT count(DISTINCT gen_salt('bf')) FROM generate_series(1, 9)"])
