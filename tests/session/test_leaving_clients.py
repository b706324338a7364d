"""A client may leave at any moment.  That ends its session, and is no error of the node."""

import contextlib
import logging
import os
import socket
import struct
from collections.abc import Callable
from functools import partial
from pathlib import Path

import psycopg
import pytest
import trio

import dsdb
from dsdb.env import Address
from dsdb.env.poller import install_poller
from dsdb.node.node import Node
from dsdb.node.node_config import NodeConfig
from dsdb.tls.authority import Authority, Validity
from tests.session import postgres_client as messages

ROWS = "SELECT g, repeat('x', 200) FROM generate_series(1, 20000) g"
LEAVE_AFTER_BYTES = (300, 5_000, 100_000)
"""In both directions together: in the handshake or the log-in, in the first rows, and in later ones."""


def copy_out(connection: psycopg.Connection, options: str = "") -> None:
    with connection.cursor().copy(f"COPY ({ROWS}) TO STDOUT {options}") as copy:
        list(copy)


def copy_in(connection: psycopg.Connection) -> None:
    connection.execute("CREATE TEMPORARY TABLE filled (t TEXT)")
    with connection.cursor().copy("COPY filled FROM STDIN") as copy:
        copy.write("a row\n" * 50_000)


def pipeline(connection: psycopg.Connection) -> None:
    with connection.pipeline():
        for _ in range(200):
            connection.execute("SELECT repeat('x', 1000)").fetchall()


def notices(connection: psycopg.Connection) -> None:
    connection.execute("DO $$ BEGIN FOR i IN 1..2000 LOOP RAISE NOTICE '%', repeat('x', 100); END LOOP; END $$")


def with_psycopg(work: Callable[[psycopg.Connection], object], port: int, certs: Path | None) -> None:
    tls = {} if certs is None else {"sslcert": certs / "client.root.crt", "sslkey": certs / "client.root.key", "sslmode": "require"}
    with pytest.raises(psycopg.OperationalError), psycopg.connect(f"postgresql://root@127.0.0.1:{port}/defaultdb", **tls) as connection:
        work(connection)


def with_driver(port: int, certs: Path | None) -> None:
    with pytest.raises(dsdb.OperationalError), dsdb.connect(f"dsdb://127.0.0.1:{port}/?{f'certs_dir={certs}' * bool(certs)}") as connection:
        connection.execute(ROWS).fetchall()


CLIENTS = (
    *[partial(with_psycopg, work) for work in (copy_out, partial(copy_out, options="(FORMAT binary)"), copy_in, pipeline, notices)],
    partial(with_psycopg, lambda connection: connection.execute(ROWS).fetchall()),
    with_driver,
)


def reset(stream: trio.SocketStream) -> None:
    stream.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))


async def pass_on(node: Address, left: int, client: trio.SocketStream) -> None:
    """Pass so many bytes between a client and its node, and then reset the connection."""

    async def copy(source: trio.SocketStream, sink: trio.SocketStream) -> None:
        nonlocal left
        with contextlib.suppress(trio.BrokenResourceError):
            while left > 0 and (data := await source.receive_some(left)):
                left -= len(data)
                await sink.send_all(data)
        nursery.cancel_scope.cancel()

    async with await trio.open_tcp_stream(*node) as server, trio.open_nursery() as nursery:
        reset(server)
        nursery.start_soon(copy, client, server)
        nursery.start_soon(copy, server, client)


async def leave_before_flush(node: Address) -> None:
    """Leave while the node still works on messages, of which a later one asks for the answers so far."""
    async with await trio.open_tcp_stream(*node) as stream:
        body = struct.pack(">i", 196608) + messages.text("user", "root", "database", "defaultdb") + b"\0"
        await stream.send_all(struct.pack(">i", len(body) + 4) + body)
        while not (await stream.receive_some()).endswith(b"Z\0\0\0\x05I"):
            pass
        reset(stream)
        # Without a checkpoint, so that the node reads the messages only when the client has left.
        os.write(stream.socket.fileno(), (messages.parse(f"COPY ({ROWS}) TO STDOUT") + messages.FLUSH) * 3)
        stream.socket.close()


@pytest.mark.long
@pytest.mark.parametrize("has_tls", [False, pytest.param(True, marks=pytest.mark.long)])
def test_a_client_that_leaves_is_a_lost_connection(has_tls: bool, tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    certs = tmp_path / "certs" if has_tls else None
    if certs is not None:
        authority = Authority.create(tmp_path / "ca", Validity(100))
        authority.create_node(certs, ["127.0.0.1"], Validity(99))
        authority.create_client(certs, "root", Validity(99))

    async def main() -> None:
        install_poller()
        node = Node(NodeConfig(store=None, listen=Address("127.0.0.1", 0), http=None, certs_dir=certs))
        async with trio.open_nursery() as nursery:
            await nursery.start(node.run)
            for size in LEAVE_AFTER_BYTES:
                serve = partial(trio.serve_tcp, partial(pass_on, node.address, size), 0, host="127.0.0.1")
                (listener,) = await nursery.start(serve)
                for client in CLIENTS:
                    await trio.to_thread.run_sync(client, listener.socket.getsockname()[1], certs)
            if certs is None:
                await leave_before_flush(node.address)
            while node.parts.sessions.statistics().sessions:  # noqa: ASYNC110 (no event to wait for)
                await trio.sleep(0.01)
            nursery.cancel_scope.cancel()

    trio.run(main)
    assert [record.getMessage() for record in caplog.records if record.name.startswith("dsdb") and record.levelno >= logging.WARNING] == []
