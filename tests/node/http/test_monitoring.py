"""The statistics views over several nodes, the limits of sessions, and clients with other encodings."""

import logging
import struct

import pytest
import trio

from dsdb.env import Address
from dsdb.protocol.postgres.frames import message
from dsdb.sql.catalog.virtual.statistics_views import STATISTICS_VIEWS
from tests.node.hosts import Host, Hosts, simulate
from tests.node.protocol_clients import values
from tests.session.postgres_client import Client, query, text


async def connect(hosts: Hosts, address: Address, **settings: str) -> Client:
    client = Client(await hosts.network.host("client").connect(address))
    await client.open(**{"user": "root", **settings})
    return client


def test_counts_progress_and_limits_cover_all_nodes() -> None:
    async def body(hosts: Hosts) -> None:
        first = await hosts.start(Host("a", Address("10.0.0.1", 7432)))
        second = await hosts.start(Host("b", Address("10.0.0.2", 7432)), first)
        one, two = await connect(hosts, first.address), await connect(hosts, second.address)
        await values(one, "CREATE TABLE t (id INT PRIMARY KEY, a INT)")
        await values(one, "SELECT pg_stat_reset()")
        await values(one, "INSERT INTO t VALUES (1, 1), (2, 2)")
        await two.ask(query("COPY t FROM STDIN"), until="G")
        await trio.sleep(1)
        assert await values(one, "SELECT pid, relid::regclass, command FROM pg_stat_progress_copy") == ["200001 t COPY FROM"]
        assert await two.ask(message(b"d", b"3\t3\n"), message(b"c")) == ["C COPY 1", "Z I"]
        assert await values(one, "SELECT count(*) FROM pg_stat_progress_copy") == ["0"]
        await values(two, "SET executor = engine; SELECT sum(a) FROM t; RESET executor")
        assert await values(one, "SELECT n_tup_ins, seq_scan, seq_tup_read FROM pg_stat_user_tables") == ["3 1 3"]

        for client, key in ((one, 1), (two, 2)):
            await values(client, f"SET isolation_mode = postgres; BEGIN; UPDATE t SET a = 0 WHERE id = {key}")
        await one.stream.send_all(query("UPDATE t SET a = 0 WHERE id = 2; COMMIT"))
        await trio.sleep(0.1)
        assert "E 40P01" in [*await two.ask(query("UPDATE t SET a = 0 WHERE id = 1; COMMIT")), *await one.ask()]
        for client in (one, two):
            await values(client, "ROLLBACK")
        assert await values(one, "SELECT deadlocks FROM pg_stat_database WHERE datname = 'defaultdb'") == ["1"]

        for version, absent in ((18, "-"), (15, "+")):
            await values(two, f"SET postgres_version = {version}")
            for name in [each.split()[0].lstrip("+-") for each in STATISTICS_VIEWS if not each.startswith(absent)]:
                assert not [each for each in await values(two, f"SELECT * FROM {name}") if each.startswith("E ")], name
        await values(two, "SELECT pg_stat_reset()")
        assert await values(one, "SELECT n_tup_ins FROM pg_stat_user_tables") == ["0"]

        await values(one, "CREATE ROLE ann LOGIN IN ROLE pg_signal_backend; CREATE ROLE bob LOGIN")
        await values(one, "ALTER DATABASE defaultdb CONNECTION LIMIT 4")
        ann, bob = await connect(hosts, first.address, user="ann"), await connect(hosts, second.address, user="bob")
        with pytest.raises(AssertionError, match="too many connections for database"):
            await connect(hosts, second.address, user="ann")
        ending = "SELECT pg_terminate_backend(min(pid)) FROM pg_stat_activity WHERE usename = '{}'"
        assert await values(bob, ending.format("ann")) == await values(ann, ending.format("root")) == ["E 42501"]
        assert await values(ann, ending.format("bob")) == ["t"]
        assert await bob.ask() == ["E 57P01"]
        await bob.stream.aclose()
        await trio.sleep(2)
        assert await values(one, "SELECT sessions, sessions_killed FROM pg_stat_database WHERE datname = 'defaultdb'") == ["2 1"]

    simulate(body)


def test_timeouts_end_sessions_and_slow_statements_are_logged(caplog: pytest.LogCaptureFixture) -> None:
    async def body(hosts: Hosts) -> None:
        address = (await hosts.start(Host("a", Address("10.0.0.1", 7432)))).address
        idle = await connect(hosts, address, idle_session_timeout="2s")
        await idle.ask(query("BEGIN"))
        await trio.sleep(3)
        assert await idle.ask(query("COMMIT")) == ["C COMMIT", "Z I"]
        assert await idle.ask() == await (await connect(hosts, address, idle_session_timeout="2s")).ask() == ["E 57P05"]

        busy = await connect(hosts, address, transaction_timeout="2s", log_min_duration_statement="1s")
        for statement in ("SELECT pg_sleep(1.5)", "BEGIN", "SELECT pg_sleep(1.5)", "COMMIT; BEGIN", "SELECT pg_sleep(1.5)"):
            assert (await busy.ask(query(statement)))[-1][0] == "Z"
        assert await values(busy, "SELECT pg_sleep(1.5)") == ["E 25P04"]
        pausing = await connect(hosts, address)
        await pausing.ask(query("BEGIN; SET LOCAL transaction_timeout = '2s'"))
        assert await pausing.ask() == ["E 25P04"]

    with caplog.at_level(logging.INFO, "dsdb.session"):
        simulate(body)
    assert sum("statement: 'SELECT pg_sleep(1.5)'" in line for line in caplog.messages) == 3


def test_a_client_uses_latin1() -> None:
    async def answers(client: Client, *messages: bytes, kinds: bytes = b"DEd") -> list[bytes]:
        await client.stream.send_all(b"".join(messages))
        found = []
        while (heard := await client.next()) is not None and heard[0] != ord("Z"):
            found += [heard[1]] if heard[0] in kinds else []
        return found

    def raw(data: bytes) -> bytes:
        return message(b"Q", data + b"\0")

    def with_value(statement: str, value: bytes, form: int) -> list[bytes]:
        bound = message(b"B", b"\0\0", struct.pack(">hhhi", 1, form, 1, len(value)), value, struct.pack(">hh", 1, form))
        return [message(b"P", text("", statement), b"\0\0"), bound, message(b"E", bytes(5)), message(b"S")]

    async def body(hosts: Hosts) -> None:
        address = (await hosts.start(Host("a", Address("10.0.0.1", 7432)))).address
        old, new = await connect(hosts, address, client_encoding="iso-8859-1"), await connect(hosts, address)
        assert not await answers(old, raw(b"CREATE TABLE t (\xe4 TEXT); INSERT INTO t VALUES ('\xe9')"))
        for form in (0, 1):
            [row] = await answers(old, *with_value("INSERT INTO t VALUES ($1) RETURNING *", b"\xfc", form))
            assert row.endswith(b"\x01\xfc")
        assert not await answers(old, raw(b"COPY t FROM STDIN"), message(b"d", b"\xdf\n"), message(b"c"))
        assert await values(new, "SELECT ä FROM t ORDER BY 1") == ["ß", "é", "ü", "ü"]
        assert await answers(old, raw(b"COPY (SELECT min(\xe4) FROM t) TO STDOUT")) == [b"\xdf\n"]
        assert (await answers(old, raw(b"SELECT * FROM t"), kinds=b"T"))[0].startswith(b"\0\x01\xe4\0")
        assert b'"\xf6"' in (await answers(old, raw(b"SELECT \xf6")))[0]
        assert (await answers(old, *with_value("SELECT $1::int", struct.pack(">i", 200), 1)))[0].endswith(struct.pack(">i", 200))
        assert await values(old, "SELECT chr(8364)") == ["E 22P05"]
        assert await values(old, "SET client_encoding = 'SJIS'") == ["E 0A000"]

    simulate(body)
