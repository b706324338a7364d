"""JSONB that is put together from pieces has the text that parsing its JSON gives, and the common types are not parsed."""

from collections.abc import Iterator
from unittest import mock

import pytest

import dsdb
from dsdb.driver.connection import Connection
from dsdb.sql.execute.operators import bulk_limits
from dsdb.sql.types import json_text

COMMON = {
    "zz": ("int8", ["0", "-9223372036854775808"]),
    "b": ("bool", ["t", "f"]),
    '"é"': ("text", ["", 'a"\\b\n\x01\x7f', "é😀{0}"]),
    '"{a}"': ("char(4)", ["a", ""]),
    "price": ("numeric(10,2)", ["-0.05", "0", "12345678.9"]),
    "plain": ("numeric", ["1.500", "-0.001", "1e40"]),
    "day": ("date", ["2024-02-29", "0044-03-15 BC", "infinity"]),
    "changed": ("timestamptz", ["2024-02-29 01:02:03.5+00", "1850-01-01 00:00+00", "-infinity"]),
    "local": ("timestamp", ["2024-02-29 01:02:03", "0044-03-15 12:00 BC"]),
    "data": ("jsonb", ['{"bb": [1.0, {}], "c": null}', "null", '"x"']),
    "ab": ("uuid", ["a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"]),
    "weight": ("float8", ["1.5", "-0.25", "0"]),
    "mood": ("mood", ['so "so"']),
    "amount": ("positive", ["7"]),
}
"""The type and some values of each column.  They have no piece that is parsed."""
RARE = {
    "f": ("float8", ["1e100", "-0", "NaN", "1.5e-7", "-Infinity"]),
    "r": ("real", ["1e10", "0.1"]),
    "n": ("numeric", ["NaN", "1e-200"]),
    "j": ("json", [' {"bb":1, "a":1e2, "bb":2} ', "null"]),
    "list": ("float8[]", ["{{1e30,NULL},{2,3}}", "{}"]),
    "words": ("text[]", ['{"a,b",NULL}']),
    "host": ("inet", ["10.0.0.1"]),
    "span": ("interval", ["1 mon -2 days"]),
    "bytes": ("bytea", ["\\x00ff"]),
    "cash": ("money", ["1.5"]),
    "o": ("oid", ["12"]),
    "pairs": ("hstore", ["bb=>1, c=>NULL"]),
    "during": ("tstzrange", ["[2024-01-01,)"]),
    "inner_row": ("pair", ['(1e30,"x y")', "(,)"]),
    "inner_rows": ("pair[]", ['{"(1,a)",NULL}']),
}
SETTINGS = ["TimeZone = UTC", "TimeZone = 'Asia/Kolkata'; SET DateStyle = German; SET IntervalStyle = iso_8601"]
ROWS = 24
LOGGER = """CREATE FUNCTION logged() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN
    INSERT INTO log VALUES (NEW.id, to_jsonb(NEW), row_to_json(NEW)); RETURN NULL; END$$"""


def definitions() -> Iterator[str]:
    yield """CREATE EXTENSION hstore; CREATE TYPE mood AS ENUM ('so "so"'); CREATE DOMAIN positive AS int CHECK (VALUE > 0)"""
    yield f"CREATE TYPE pair AS (second float8, first text); CREATE TABLE log (id int, b jsonb, j json); {LOGGER}"
    for table, columns in (("common", COMMON), ("rare", COMMON | RARE)):
        yield f"CREATE TABLE {table} (id int PRIMARY KEY, {', '.join([f'{name} {type_}' for name, (type_, _) in columns.items()])})"
        choices = [[*map("'{}'".format, values), "NULL"] for _, values in columns.values()]
        rows = [f"({at}, {', '.join([own[at % len(own)] for own in choices])})" for at in range(ROWS)]
        yield f"INSERT INTO {table} VALUES {', '.join(rows)}"
        yield f"CREATE TABLE {table}_values AS SELECT id, t AS whole FROM {table} t"
        yield f"CREATE TRIGGER logged AFTER UPDATE ON {table} FOR EACH ROW EXECUTE FUNCTION logged()"


def queries(table: str) -> Iterator[str]:
    """Yield queries that call the functions of a type `{json}`."""
    names = list(COMMON if table == "common" else COMMON | RARE)
    members = ", ".join([f"'{name}', {name}" for name in names])
    for value in (
        "to_{json}(t)",
        "to_{json}(whole)",
        f"{{json}}_build_object({members}, 'whole', whole, '', ROW(id, 'x', NULL), 'none', {{json}}_build_object())",
        f"{{json}}_build_array({', '.join(names)}, 1.50, 'x', NULL)",
        ", ".join([f"to_{{json}}({name})::jsonb::text" for name in names]) + ", to_{json}(id)",
    ):
        yield f"SELECT {value}::jsonb::text FROM {table} t JOIN {table}_values USING (id) ORDER BY id"
    yield f"SELECT to_{{json}}(t)::jsonb::text FROM generate_series(-1, 1) g LEFT JOIN {table} t ON id = g ORDER BY g"


@pytest.fixture(scope="module")
def db() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as opened:
        for statement in definitions():
            opened.execute(statement)
        yield opened


@pytest.mark.parametrize("executor", ["rows", "engine"])
@pytest.mark.parametrize(
    ("table", "settings"), [("common", SETTINGS[0]), *[pytest.param("rare", each, marks=pytest.mark.long) for each in SETTINGS]]
)
def test_pieces_give_the_text_of_the_parser(db: Connection, table: str, settings: str, executor: str) -> None:
    db.execute(f"RESET ALL; SET {settings}; SET executor = {executor}")
    for query in queries(table):
        expected = db.execute(query.replace("{json}", "json")).fetchall()
        with mock.patch.object(json_text, "_read_texts", wraps=json_text._read_texts) as parse:
            assert db.execute(query.replace("{json}", "jsonb")).fetchall() == expected, query
        # A constant is parsed when it is bound.
        assert table == "rare" or parse.call_count <= 2, query


@pytest.mark.long
@pytest.mark.parametrize("limit", [4, ROWS], ids=["columns", "rows"])
@pytest.mark.parametrize("table", ["common", "rare"])
@pytest.mark.parametrize("settings", SETTINGS)
def test_a_trigger_logs_the_same(db: Connection, table: str, settings: str, limit: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(bulk_limits, "ROWS_ONE_BY_ONE_MAX", limit)
    db.execute(f"RESET ALL; SET {settings}; DELETE FROM log")
    with mock.patch.object(json_text, "_read_texts", wraps=json_text._read_texts) as parse:
        db.execute(f"UPDATE {table} SET b = b")
    assert table == "rare" or not parse.called
    expected = db.execute(f"SELECT to_json(t)::jsonb::text, to_json(t)::text FROM {table} t ORDER BY id").fetchall()
    assert db.execute("SELECT b::text, j::text FROM log ORDER BY id").fetchall() == expected


def test_values_are_evaluated_in_their_order_and_the_last_of_equal_keys_counts(db: Connection) -> None:
    db.execute("RESET ALL; CREATE SEQUENCE s")
    calls = "jsonb_build_object('bb', nextval('s'), 'a', nextval('s'))::text, jsonb_build_object('a', nextval('s'), 'a', 0)::text"
    assert db.execute(f"SELECT {calls}, nextval('s')").fetchall() == [('{"a": 2, "bb": 1}', '{"a": 0}', 4)]


@pytest.mark.parametrize("executor", ["rows", "engine"])
@pytest.mark.parametrize("call", ["jsonb_build_object('a', {})", "to_jsonb(ROW({}))", "jsonb_set('{{}}', '{{a}}', {})"])
def test_a_piece_cannot_make_a_document_too_deep(db: Connection, call: str, executor: str) -> None:
    db.execute(f"RESET ALL; SET executor = {executor}")
    query = f"SELECT length({call.format('''(repeat('[', id + ?) || repeat(']', id + ?))::jsonb''')}::text) FROM common WHERE id = 0"
    assert db.execute(query, (999, 999)).fetchone()[0] > 2_000
    with pytest.raises(dsdb.DatabaseError, match="more than 1000 levels"):
        db.execute(query, (1_000, 1_000)).fetchall()
