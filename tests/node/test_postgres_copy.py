"""COPY over PostgreSQL's protocol."""

import logging

import pytest
import trio

from dsdb.env import Address
from dsdb.protocol.postgres.frames import message
from tests.node.hosts import Host, Hosts, simulate
from tests.session.postgres_client import COPY_DONE, Client, query, text
from tests.sim.features.advisory_sessions import open_session


def test_copy_reads_and_writes_rows(caplog: pytest.LogCaptureFixture) -> None:
    async def body(hosts: Hosts) -> None:
        host = await hosts.start(Host("a", Address("10.0.0.1", 7432)))
        client = Client(await hosts.network.host("client").connect(host.address))
        await client.open()
        await client.ask(query("CREATE TABLE t (id INT PRIMARY KEY, name TEXT, twice INT GENERATED ALWAYS AS (id * 2) STORED)"))
        rows = [message(b"d", part) for part in (b"1\ta", b"\\tb\n2\t", b"\\N\n")]
        assert await client.ask(query("COPY t FROM STDIN"), until="G") == ["G"]
        assert await client.ask(*rows, COPY_DONE) == ["C COPY 2", "Z I"]
        assert await client.ask(query("-- rows\n/* ; */ COPY t (id) FROM STDIN; SELECT 1"), message(b"d", b"1\n"), COPY_DONE) == [
            "G",
            "E 23505 t_pkey",
            "Z I",
        ]
        assert await client.ask(query("COPY t (id) FROM STDIN"), message(b"d", b"5\n"), message(b"f", text("no"))) == [
            "G",
            "E 57014",
            "Z I",
        ]
        assert await client.ask(query("COPY t (id) FROM STDIN"), query("SELECT 1")) == ["G", "E 08P01", "Z I"]
        assert await client.ask(query("COPY nope FROM STDIN"), *rows, COPY_DONE) == ["E 42P01", "Z I"]
        assert await client.ask(query("COPY t TO STDOUT (FORMAT csv, HEADER)")) == [
            *("H", "d id,name\n", "d 1,a\tb\n", "d 2,\n", "c", "C COPY 2", "Z I"),
        ]
        options = "FORMAT csv, FREEZE, HEADER MATCH, FORCE_NULL (name), ENCODING 'win1252'"
        for data, answer in ((b"name,id\n", "E 22P04"), (b'id,name\n-1,""\n-2,\x80\n', "C COPY 2")):
            assert await client.ask(query(f"COPY t FROM STDIN ({options})"), message(b"d", data), COPY_DONE) == ["G", answer, "Z I"]
        assert await client.ask(query("COPY (SELECT * FROM t WHERE id < 0 ORDER BY id) TO STDOUT CSV FORCE QUOTE id, name")) == [
            *("H", 'd "-2","€",-4\n', 'd "-1",,-2\n', "c", "C COPY 2", "Z I"),
        ]
        assert await client.ask(query("COPY t TO STDOUT (ENCODING 'latin1')")) == ["H", "E 22P05", "Z I"]
        assert await client.ask(query("COPY t TO STDOUT WHERE id = 1")) == ["E 42601", "Z I"]
        await client.ask(query("COPY t (id) FROM STDIN"), message(b"d", b"9\n"), until="G")
        await client.stream.aclose()
        other = Client(await hosts.network.host("client").connect(host.address))
        await other.open()
        assert await other.ask(query("SELECT max(id) FROM t")) == ["T max:23", "D 2", "C SELECT 1", "Z I"]
        assert not caplog.records

    with caplog.at_level(logging.ERROR):
        simulate(body)


def test_the_deferred_check_of_a_copy_outlives_a_new_version_of_the_catalogue() -> None:
    async def body(hosts: Hosts) -> None:
        host = await hosts.start(Host("a", Address("10.0.0.1", 7432)))
        client, other = [Client(await hosts.network.host("client").connect(host.address)) for _ in range(2)]
        for each in (client, other):
            await each.open()
            await each.ask(query("SET isolation_mode = postgres"))
        await other.ask(query("CREATE TABLE p (id INT PRIMARY KEY); CREATE TABLE t (id INT REFERENCES p DEFERRABLE INITIALLY DEFERRED)"))
        await other.ask(query("INSERT INTO p VALUES (1)"))
        await other.ask(query("BEGIN; SELECT * FROM p FOR UPDATE"))

        async def change_and_unlock() -> None:
            await trio.sleep(1)
            await (await open_session(host.node)).run("CREATE TABLE unrelated (id INT)")
            await other.ask(query("COMMIT"))

        async with trio.open_nursery() as nursery:
            nursery.start_soon(change_and_unlock)
            assert await client.ask(query("COPY t FROM STDIN"), message(b"d", b"1\n"), COPY_DONE) == ["G", "C COPY 1", "Z I"]

    simulate(body)


def test_a_text_is_split_by_the_sessions_kind_of_strings() -> None:
    async def body(hosts: Hosts) -> None:
        host = await hosts.start(Host("a", Address("10.0.0.1", 7432)))
        client = Client(await hosts.network.host("client").connect(host.address))
        await client.open()
        await client.ask(query("SET standard_conforming_strings = off"))
        assert await client.ask(query(r"COPY (SELECT '\';', 1) TO STDOUT DELIMITER '\174'")) == ["H", "d ';|1\n", "c", "C COPY 1", "Z I"]

    simulate(body)
