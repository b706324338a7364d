"""Sessions over PostgreSQL's protocol, with in-memory streams and the SQL layers of one node."""

import struct
import threading
from functools import partial

import pyarrow as pa
import pytest
import trio
import trio.testing

from dsdb.protocol.postgres.frames import message
from dsdb.session.postgres.portals import slices_of
from dsdb.sql.resources.worker_thread import THREADS_MAX, evaluate_in_thread
from tests.session.memory_gateway import Gateway, run_session, run_with
from tests.session.postgres_client import COPY_DONE, FLUSH, SYNC, Client, bind, describe, execute, parse, query, text

SLOW = "SELECT sum(a.g * b.g % 7) FROM generate_series(1, 300000) a(g), generate_series(1, 300000) b(g)"


def test_a_client_that_asks_for_encryption_goes_on_without_it() -> None:
    async def test(gateway: Gateway) -> None:
        client = gateway.connect()
        for code in (80877104, 80877103):
            await client.stream.send_all(struct.pack(">ii", 8, code))
            assert await client.stream.receive_some(10) == b"N"
        await client.open(client_encoding="'utf-8'", options="-c statement_timeout=5s --application-name=tool")
        assert await client.ask(query("SHOW statement_timeout; SHOW application_name")) == [
            *("T statement_timeout:25", "D 5s", "C SHOW"),
            *("T application_name:25", "D tool", "C SHOW", "Z I"),
        ]
        late = gateway.connect()
        body = struct.pack(">i", 196608) + text("user", "u", "nonsense", "1") + b"\0"
        assert await late.ask(struct.pack(">i", len(body) + 4) + body) == ["R", "E 42704"]
        await late.stream.aclose()
        await trio.testing.wait_all_tasks_blocked()
        assert gateway.server.statistics().sessions == 1

    run_with(test)


def test_the_statements_of_a_query_are_one_transaction() -> None:
    async def test(client: Client) -> None:
        assert await client.ask(query("CREATE TABLE t (id INT PRIMARY KEY)"), until="Z") == ["C CREATE TABLE", "Z I"]
        assert await client.ask(query("INSERT INTO t VALUES (1); INSERT INTO t VALUES (1)")) == ["C INSERT 0 1", "E 23505 t_pkey", "Z I"]
        assert await client.ask(query("INSERT INTO t VALUES (2); BEGIN; INSERT INTO t VALUES (3)")) == [
            *("C INSERT 0 1", "C BEGIN", "C INSERT 0 1", "Z T"),
        ]
        assert await client.ask(query("SELECT nope")) == ["E 42703 8", "Z E"]
        assert await client.ask(query("SELECT 1")) == ["E 25P02", "Z E"]
        assert await client.ask(query("COMMIT")) == ["C ROLLBACK", "Z I"]
        assert await client.ask(query("INSERT INTO t VALUES (4); COMMIT; INSERT INTO t VALUES (5); SELECT 1/0")) == [
            *("C INSERT 0 1", "C COMMIT", "C INSERT 0 1", "E 22012", "Z I"),
        ]
        assert await client.ask(query("SELECT id FROM t"), query(" ; "), until="I") == ["T id:23", "D 4", "C SELECT 1", "Z I", "I"]

    run_session(test)


def test_a_statement_is_described_before_it_runs() -> None:
    async def test(client: Client) -> None:
        await client.ask(query("CREATE TABLE t (id INT PRIMARY KEY, name VARCHAR(5), n NUMERIC); CREATE SEQUENCE s"))
        statements = {
            "SELECT name, n + $2 FROM t WHERE id = $1": ["t 23 1700", "T name:1043 ?column?:1700"],
            "INSERT INTO t VALUES ($1, $2) RETURNING id, upper(name) AS u": ["t 23 25", "T id:23 u:25"],
            "DELETE FROM t WHERE name = $1": ["t 25", "n"],
            "SELECT nextval('s'), $1::date": ["t 1082", "T nextval:20 date:1082"],
            "SELECT pg_backend_pid()": ["t", "T pg_backend_pid:23"],
            "SHOW timezone": ["t", "T TimeZone:25"],
            "BEGIN": ["t", "n"],
            "": ["t", "n"],
        }
        for sql, expected in statements.items():
            assert await client.ask(parse(sql, "x"), describe("S", "x"), message(b"C", text("Sx")), SYNC) == ["1", *expected, "3", "Z I"]
        assert await client.ask(parse("SELECT * FROM nope", "x"), describe("S", "x"), SYNC) == ["E 42P01 15", "Z I"]

    run_session(test)


def test_messages_up_to_sync_are_one_transaction() -> None:
    async def test(client: Client) -> None:
        await client.ask(query("CREATE TABLE t (id INT PRIMARY KEY)"))
        insert = parse("INSERT INTO t VALUES ($1)", "i")
        assert await client.ask(insert, bind("1", name="i"), execute(), bind("1", name="i"), execute(), bind("2", name="i"), SYNC) == [
            *("1", "2", "C INSERT 0 1", "2", "E 23505 t_pkey", "Z I"),
        ]
        assert await client.ask(bind("7", name="i"), execute(), bind("8", name="i"), execute(), SYNC) == [
            *("2", "C INSERT 0 1", "2", "C INSERT 0 1", "Z I"),
        ]
        select = [parse("SELECT count(*), min(id) FROM t"), bind(), describe("P"), execute(), SYNC]
        assert await client.ask(*select) == ["1", "2", "T count:20 min:23", "D 2 7", "C SELECT 1", "Z I"]
        await client.ask(query("DEALLOCATE i"))
        assert await client.ask(bind("9", name="i"), execute(), SYNC) == ["E 26000", "Z I"]
        binary = message(b"B", text("", ""), struct.pack(">hhhiih", 1, 1, 1, 4, 7, 0))
        assert await client.ask(parse("SELECT id FROM t WHERE id = $1"), binary, execute(), SYNC) == ["1", "2", "D 7", "C SELECT 1", "Z I"]
        assert await client.ask(parse("SELECT $1::int", types=(23,)), bind(), SYNC) == ["1", "E 08P01", "Z I"]

    run_session(test)


def test_a_portal_sends_its_rows_in_parts_while_other_statements_run() -> None:
    async def test(client: Client) -> None:
        await client.ask(query("BEGIN"))
        rows = parse("SELECT g FROM generate_series(1, 5) g ORDER BY g")
        assert await client.ask(rows, bind(portal="p"), execute(2, "p"), SYNC) == ["1", "2", "D 1", "D 2", "s", "Z T"]
        assert await client.ask(query("SELECT 'x'")) == ["T ?column?:25", "D x", "C SELECT 1", "Z T"]
        assert await client.ask(execute(2, "p"), execute(0, "p"), SYNC) == ["D 3", "D 4", "s", "D 5", "C SELECT 1", "Z T"]
        assert await client.ask(query("COMMIT"), execute(0, "p"), until="E") == ["C COMMIT", "Z I", "E 34000"]
        await client.ask(SYNC)
        await client.ask(query("BEGIN"))
        many = parse("SELECT g FROM generate_series(1, 1000000) g")
        assert await client.ask(many, bind(portal="p"), execute(1, "p"), SYNC) == ["1", "2", "D 1", "s", "Z T"]
        assert await client.ask(query("MOVE ABSOLUTE 999998 p; FETCH p")) == ["C MOVE 1", "T g:23", "D 999999", "C FETCH 1", "Z T"]
        assert await client.ask(execute(0, "p"), SYNC) == ["D 1000000", "C SELECT 1", "Z T"]
        binary = query("DECLARE c BINARY CURSOR FOR SELECT 7; FETCH c")
        assert await client.ask(binary) == ["C DECLARE CURSOR", "T ?column?:23", "D \0\0\0\7", "C FETCH 1", "Z T"]
        assert await client.ask(describe("P", "c"), message(b"C", text("Pc")), SYNC) == ["T ?column?:23", "3", "Z T"]

    run_session(test)


def test_a_failed_transaction_is_listed_as_aborted_and_its_portals_send_no_more_rows() -> None:
    async def test(gateway: Gateway) -> None:
        client = gateway.connect()
        await client.open()
        await client.ask(query("BEGIN"))
        await client.ask(parse("SELECT g FROM generate_series(1, 5) g"), bind(portal="p"), execute(2, "p"), SYNC)
        assert await client.ask(query("SELEC")) == ["E 42601 1", "Z E"]
        assert [info.state for info in gateway.server.describe(0)] == ["idle in transaction (aborted)"]
        assert await client.ask(execute(2, "p"), SYNC) == ["E 25P02", "Z E"]

    run_with(test)


def test_only_short_batches_of_a_result_become_tuples(monkeypatch: pytest.MonkeyPatch) -> None:
    async def test(client: Client) -> None:
        await client.ask(query("BEGIN"))
        await client.ask(parse("SELECT g, nullif(g % 3, 0) || 'é' FROM generate_series(1, 1500) g ORDER BY g"), bind(portal="p"), SYNC)
        rows = [f"D {g} {g % 3}é" if g % 3 else f"D {g} NULL" for g in range(1, 1501)]
        assert await client.ask(execute(5, "p"), SYNC) == [*rows[:5], "s", "Z T"]
        monkeypatch.delattr("dsdb.session.postgres.portals.rows_in_parts")
        assert await client.ask(execute(700, "p"), execute(0, "p"), SYNC) == [*rows[5:705], "s", *rows[705:], "C SELECT 795", "Z T"]

    monkeypatch.setattr("dsdb.session.postgres.portals.SLICE_ROWS", 300)
    monkeypatch.setattr("dsdb.protocol.postgres.data_rows.SENT_BYTES", 1_000)
    run_session(test)


def test_a_large_result_does_not_wait_for_the_slow_functions_of_other_sessions() -> None:
    async def test(client: Client) -> None:
        await client.ask(query("BEGIN"))
        await client.ask(parse("SELECT g FROM generate_series(1, 1500) g ORDER BY g"), bind(portal="p"), execute(1, "p"), SYNC)
        ended = threading.Event()
        async with trio.open_nursery() as nursery:
            for _ in range(THREADS_MAX):
                nursery.start_soon(evaluate_in_thread, ended.wait)
            try:
                await trio.testing.wait_all_tasks_blocked()
                assert "C SELECT 1499" in await client.ask(execute(0, "p"), SYNC)
            finally:
                ended.set()

    run_session(test)


@pytest.mark.parametrize(("value", "rows", "columns"), [(True, 16_000, 400), ("x" * 1_000, 1_000, 100)], ids=["bits", "repeated"])
def test_a_batch_that_is_far_smaller_than_its_messages_is_encoded_in_slices(value: object, rows: int, columns: int) -> None:
    lengths = [*map(len, slices_of(pa.record_batch([pa.array([value] * rows)] * columns, ["c"] * columns)))]
    assert sum(lengths) == rows
    assert max(lengths) < rows / 20


def test_a_message_above_the_limit_fails_only_its_statement() -> None:
    async def test(gateway: Gateway) -> None:
        client, large = gateway.connect(), "x" * (3 << 20)
        await client.open()
        await client.ask(query("CREATE TABLE t (word TEXT PRIMARY KEY)"))
        assert await client.ask(query(f"SELECT '{large}'")) == ["E 54000", "Z I"]
        assert await client.ask(parse(f"SELECT '{large}'"), bind(large), execute(), SYNC) == ["E 54000", "Z I"]
        await client.ask(query("COPY t FROM STDIN"), until="G")
        rows = [message(b"d", row.encode()) for row in ("a\n", large, large)]
        assert await client.ask(*rows, COPY_DONE) == ["E 54000", "Z I"]
        await client.ask(query("BEGIN; INSERT INTO t VALUES ('b')"))
        assert await client.ask(parse("INSERT INTO t VALUES ($1)"), bind(large), execute(), SYNC) == ["1", "E 54000", "Z E"]
        assert await client.ask(query("COMMIT; SELECT count(*) FROM t")) == ["C ROLLBACK", "T count:20", "D 0", "C SELECT 1", "Z I"]

    # The session has less memory than such a message would need.
    run_with(test, memory_bytes_max=8 << 20)


@pytest.mark.parametrize("is_extended", [False, True])
def test_a_cancel_request_needs_the_secret(is_extended: bool) -> None:
    async def test(gateway: Gateway) -> None:
        client = gateway.connect()
        pid, secret = await client.open()

        async def cancel() -> None:
            while not gateway.server.statistics().running:  # noqa: ASYNC110
                await trio.sleep(0.01)
            for key in (secret ^ 1, secret):
                other = gateway.connect()
                await other.stream.send_all(struct.pack(">iiII", 16, 80877102, pid, key))
                assert await other.next() is None

        async with trio.open_nursery() as nursery:
            nursery.start_soon(cancel)
            messages = [parse(SLOW), bind(), execute(), SYNC] if is_extended else [query(SLOW)]
            assert (await client.ask(*messages))[-2:] == ["E 57014", "Z I"]
        assert await client.ask(query("SELECT 1")) == ["T ?column?:23", "D 1", "C SELECT 1", "Z I"]

    run_with(test)


def test_the_end_of_a_session_is_an_error_for_its_client() -> None:
    async def test(gateway: Gateway) -> None:
        client, busy = gateway.connect(), gateway.connect()
        await client.open()
        await busy.open()
        await busy.stream.send_all(query(SLOW))
        await trio.testing.wait_all_tasks_blocked(0.01)
        async with trio.open_nursery() as nursery:

            async def drain() -> None:
                await gateway.server.drain(grace_seconds=0.2)

            nursery.start_soon(drain)
            assert await client.ask() == ["E 57P01"]
            await client.stream.aclose()
            assert await busy.ask() == ["E 57P01"]
            await busy.stream.aclose()

    run_with(test)


def test_a_session_that_ends_after_its_statement_has_committed_says_so() -> None:
    async def test(gateway: Gateway) -> None:
        client = gateway.connect()
        await client.open()
        await client.ask(query("CREATE TABLE t (id int)"))
        await client.stream.send_all(query("DO $$BEGIN INSERT INTO t VALUES (1); COMMIT; PERFORM pg_sleep(60); END$$"))
        await (reader := gateway.connect()).open()
        while "C SELECT 1" not in await reader.ask(query("TABLE t")):
            pass
        await reader.stream.aclose()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(partial(gateway.server.drain, grace_seconds=0))
            assert await client.ask() == ["E 40003"]
            await client.stream.aclose()

    run_with(test)


def test_a_statement_that_has_run_is_answered_whole_before_its_session_ends() -> None:
    async def test(gateway: Gateway) -> None:
        client = gateway.connect()
        await client.open()
        async with trio.open_nursery() as nursery:
            await client.stream.send_all(b"".join([parse("SELECT pg_sleep(0.05)"), bind(), execute(), SYNC]))
            await trio.testing.wait_all_tasks_blocked(0.01)
            nursery.start_soon(partial(gateway.server.drain, grace_seconds=5))
            assert (await client.ask())[-2:] == ["C SELECT 1", "Z I"]
            assert await client.ask() == ["E 57P01"]
            await client.stream.aclose()

    run_with(test)


def test_each_statement_of_a_text_has_the_timeout_that_is_set_when_it_begins() -> None:
    async def test(client: Client) -> None:
        assert await client.ask(query("SET statement_timeout = 50; SELECT pg_sleep(30)")) == ["C SET", "E 57014", "Z I"]

    run_session(test)


def test_answers_wait_for_flush_or_an_error() -> None:
    async def test(client: Client) -> None:
        await client.stream.send_all(parse("SELECT 1"))
        with trio.move_on_after(0.1) as silence:
            await client.next()
        assert silence.cancelled_caught
        assert await client.ask(FLUSH, until="1") == ["1"]
        assert await client.ask(parse("SELEC"), until="E") == ["E 42601 1"]

    run_session(test)
