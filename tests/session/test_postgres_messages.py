"""The extended protocol, message by message.  PostgreSQL 15 gives the same answers: DSDB_POSTGRES=1 checks that."""

import os
import re
import struct

import pytest
import trio

from dsdb.protocol.postgres.frames import message
from tests.differential.postgres import run_postgres
from tests.session.memory_gateway import Gateway, run_session, run_with
from tests.session.postgres_client import SYNC, Client, bind, describe, execute, parse, query, text

RUN = bind() + execute()
ROWS = query("SELECT count(*) FROM t")
DESCRIBED = parse("SELECT * FROM d") + describe("S") + SYNC
INT4, INT4S, FLOAT4, TEXT, ACLITEM = 23, 1007, 700, 25, 1033


def raw(*values: bytes, is_binary: bool = True) -> bytes:
    encoded = [struct.pack(">i", len(value)) + value for value in values]
    return message(b"B", text("", ""), struct.pack(">hhh", 1, is_binary, len(values)), *encoded, b"\0\0") + execute()


def array(item_id: int, *items: bytes) -> bytes:
    return struct.pack(">iiiii", 1, 0, item_id, len(items), 1) + b"".join([struct.pack(">i", len(item)) + item for item in items])


def again(value: str | None) -> bytes:
    return bind(value, name="q") + execute() + SYNC


def counted(rows: int) -> str:
    return f"T count:20, D {rows}, C SELECT 1, Z I"


STEPS = [
    (query("CREATE TABLE t (a INT, s TEXT, v INT[])"), "C CREATE TABLE, Z I"),
    # A statement that repeats with the same bytes notices each change of the session in between.
    (parse("SELECT 6 / $1::int", "q") + SYNC, "1, Z I"),
    *[(again("2"), "2, D 3, C SELECT 1, Z I")] * 3,
    (again(None), "2, D NULL, C SELECT 1, Z I"),
    (query("BEGIN; SELECT 1 / 0"), "C BEGIN, E 22012, Z E"),
    (again("2"), "E 25P02, Z E"),
    (query("ROLLBACK; DEALLOCATE q"), "C ROLLBACK, C DEALLOCATE, Z I"),
    (again("2"), "E 26000, Z I"),
    (parse("SELECT 8 / $1::int", "q") + SYNC, "1, Z I"),
    (again("2"), "2, D 4, C SELECT 1, Z I"),
    (query("CREATE TABLE again (a INT)"), "C CREATE TABLE, Z I"),
    *[(parse("SELECT a FROM again") + RUN + SYNC, "1, 2, C SELECT 0, Z I")] * 3,
    (RUN + SYNC, "2, C SELECT 0, Z I"),
    (query("DROP TABLE again"), "C DROP TABLE, Z I"),
    (parse("SELECT a FROM again") + RUN + SYNC, "E 42P01, Z I"),
    # A failed Parse, and a Query, drop the unnamed statement.
    (parse("INSERT INTO t VALUES (1)") + RUN + SYNC, "1, 2, C INSERT 0 1, Z I"),
    (parse("SELEC") + SYNC + RUN + SYNC, "E 42601, Z I, E 26000, Z I"),
    (parse("INSERT INTO t VALUES (1)") + SYNC + ROWS + RUN + SYNC, f"1, Z I, {counted(1)}, E 26000, Z I"),
    # Parse finds the errors of a text, whatever follows it.
    (parse("SELECT * FROM nope") + SYNC, "E 42P01, Z I"),
    (parse("SELECT nope FROM t") + bind() + describe("P") + execute() + SYNC + RUN + SYNC, "E 42703, Z I, E 26000, Z I"),
    (parse("SELECT 1 / (a - 1) FROM t") + RUN + SYNC, "1, 2, E 22012, Z I"),
    (parse("DROP TABLE nope") + RUN + SYNC, "1, 2, E 42P01, Z I"),
    # A Query ends the transaction of the statements before it.
    (parse("INSERT INTO t VALUES (2)") + RUN + query("") + ROWS, f"1, 2, C INSERT 0 1, I, Z I, {counted(2)}"),
    (parse("INSERT INTO t VALUES (3)") + RUN + query("SELEC") + ROWS, f"1, 2, C INSERT 0 1, E 42601, Z I, {counted(2)}"),
    (parse("INSERT INTO t VALUES (3)") + RUN + parse("") + RUN + SYNC + ROWS, f"1, 2, C INSERT 0 1, 1, 2, I, Z I, {counted(3)}"),
    # Portals that have run.
    (parse("SELECT 5") + RUN + execute() + SYNC, "1, 2, D 5, C SELECT 1, C SELECT 0, Z I"),
    (parse("DELETE FROM t") + RUN + execute() + SYNC + ROWS, f"1, 2, C DELETE 3, E 55000, Z I, {counted(3)}"),
    (query("BEGIN"), "C BEGIN, Z T"),
    (parse("SELECT 5") + bind() + query("SELECT 6") + execute() + SYNC, "1, 2, T ?column?:23, D 6, C SELECT 1, Z T, E 34000, Z E"),
    (parse("SELECT 5") + RUN + SYNC + parse("SELECT 5", "n") + SYNC, "E 25P02, Z E, E 25P02, Z E"),
    (parse("ROLLBACK") + RUN + SYNC, "1, 2, C ROLLBACK, Z I"),
    # A description follows the catalogue, also within a transaction that changes it.
    (query("CREATE TABLE d (a INT)") + DESCRIBED * 2, "C CREATE TABLE, Z I, 1, t, T a:23, Z I, 1, t, T a:23, Z I"),
    (query("BEGIN; ALTER TABLE d ADD b TEXT") + DESCRIBED, "C BEGIN, C ALTER TABLE, Z T, 1, t, T a:23 b:25, Z T"),
    (query("ALTER TABLE d DROP a") + DESCRIBED, "C ALTER TABLE, Z T, 1, t, T b:25, Z T"),
    (query("ROLLBACK") + DESCRIBED, "C ROLLBACK, Z I, 1, t, T a:23, Z I"),
    (query("CREATE TEMP TABLE d (c TEXT)") + DESCRIBED, "C CREATE TABLE, Z I, 1, t, T c:25, Z I"),
    (query("DROP TABLE d; DROP TABLE d") + DESCRIBED, "C DROP TABLE, C DROP TABLE, Z I, E 42P01, Z I"),
    # Parameters.
    (parse("SELECT $1", types=(INT4, TEXT)) + describe("S") + SYNC, "1, t 23 25, T ?column?:23, Z I"),
    (bind("1", "x") + execute() + SYNC, "2, D 1, C SELECT 1, Z I"),
    (parse("SELECT $1", types=(INT4, TEXT)) + bind("1") + execute() + SYNC, "1, E 08P01, Z I"),
    (parse("SELECT a FROM t WHERE a = 2", types=(INT4,)) + bind("1") + execute() + SYNC, "1, 2, D 2, C SELECT 1, Z I"),
    (parse("INSERT INTO t (v) VALUES ($1)", types=(INT4S,)) + raw(array(FLOAT4, struct.pack(">f", 1.5))) + SYNC, "1, E 42804, Z I"),
    (parse("INSERT INTO t (v) VALUES ($1)") + raw(array(FLOAT4, struct.pack(">f", 1.5))) + SYNC, "1, E 42804, Z I"),
    (parse("SELECT $1::int[]") + raw(array(INT4, struct.pack(">i", 7))) + SYNC, "1, 2, D {7}, C SELECT 1, Z I"),
    (parse("SELECT $1::int") + raw(b"\0\1") + SYNC, "1, E 08P01, Z I"),
    (parse("SELECT $1::int") + raw(bytes(8)) + SYNC, "1, E 22P03, Z I"),
    # A sequence is the origin of its columns.
    (query("CREATE SEQUENCE q; SELECT last_value FROM q"), "C CREATE SEQUENCE, T last_value:20, D 1, C SELECT 1, Z I"),
    # Texts that are not UTF-8.
    (parse("SELECT $1::text") + raw(b"\xff") + SYNC, "1, E 22021, Z I"),
    (parse("SELECT $1::text") + raw(b"a\0", is_binary=False) + SYNC, "1, E 22021, Z I"),
    (message(b"Q", b"SELECT '\xe4'\0") + ROWS, f"E 22021, Z I, {counted(3)}"),
    (message(b"P", b"\0SELECT '\xe4'\0\0\0") + RUN + SYNC, "E 22021, Z I"),
]  # fmt: skip
"""Messages that are sent at once, and their answers without the positions of errors."""


async def replay(client: Client) -> None:
    differences = []
    for messages, expected in STEPS:
        answers = await client.ask(messages)
        for _ in range(expected.count("Z ") - 1):
            answers += await client.ask()
        found = re.sub(r"(E \w{5}) \d+", r"\1", ", ".join(answers))
        if found != expected:
            differences.append(f"{messages!r}: {found}")
    assert not differences, "\n".join(differences)


def test_messages_get_the_answers_of_postgres() -> None:
    run_session(replay)


@pytest.mark.skipif(not os.environ.get("DSDB_POSTGRES"), reason="checks the expected answers, not dsdb")
def test_postgres_gives_these_answers() -> None:
    async def main(port: int) -> None:
        async with await trio.open_tcp_stream("127.0.0.1", port) as stream:
            client = Client(stream)
            await client.open(user="postgres", database="postgres")
            await replay(client)

    with run_postgres() as target:
        trio.run(main, int(dict(word.split("=") for word in target.split())["port"]))


def test_binary_parameters_of_types_that_dsdb_lacks_are_refused() -> None:
    async def test(client: Client) -> None:
        amount = b"\0\0\0\0\0\0\0\x7f"
        assert await client.ask(parse("SELECT $1::bytea", types=(ACLITEM,)), raw(amount), SYNC) == ["1", "E 0A000", "Z I"]
        assert await client.ask(parse("SELECT $1::text", types=(ACLITEM,)), bind("$1.27"), execute(), SYNC) == [
            *("1", "2", "D $1.27", "C SELECT 1", "Z I")
        ]

    run_session(test)


def test_a_client_of_a_newer_protocol_is_told_the_whole_version_first() -> None:
    async def test(gateway: Gateway) -> None:
        client, body = gateway.connect(), struct.pack(">hh", 3, 9) + text("user", "u", "database", "defaultdb", "_pq_.x", "1", "")
        await client.stream.send_all(struct.pack(">i", len(body) + 4) + body)
        assert await client.next() == (ord("v"), struct.pack(">ii", 0x00030002, 1) + text("_pq_.x"))

    run_with(test)


def test_options_are_split_at_blanks_and_keep_their_quotes() -> None:
    async def test(gateway: Gateway) -> None:
        client = gateway.connect()
        await client.open(options=r"""-c search_path="Shop",public -capp.who=o'brien\ jr --app.dir=a\\b -c TimeZone=CET""", timezone="UTC")
        shown = await client.ask(query("SHOW search_path; SHOW app.who; SHOW app.dir; SHOW timezone"))
        assert [each[2:].replace(", ", ",") for each in shown if each[0] == "D"] == ['"Shop",public', "o'brien jr", "a\\b", "UTC"]

    run_with(test)
