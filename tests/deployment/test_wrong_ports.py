"""Whoever mistakes the HTTP port for the node's own learns that, and a node that is refused again and again is logged once."""

import contextlib
import logging
from functools import partial
from pathlib import Path

import psycopg
import pytest
import trio

import dsdb
from dsdb.cli.deployment.init import initialize
from dsdb.env import Address, SystemClock, TcpNetwork, TlsNetwork
from dsdb.node.cluster import joining
from dsdb.node.cluster.founding import WaitingNode, peers_of_stranger
from dsdb.node.http.application import HttpApplication
from dsdb.node.http.metrics import NodeMetrics, unavailable
from dsdb.node.http.server import HttpServer
from dsdb.node.node_config import StartError
from dsdb.rpc import Peers
from dsdb.tls.authority import Authority, Validity
from dsdb.tls.credentials import NodeCredentials
from tests.deployment.loopback import PATIENCE_S, free_ports

SAID = r"port for the console and metrics \(--http\)"


@pytest.fixture(scope="module")
def certs(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("certs")
    authority = Authority.create(tmp_path_factory.mktemp("ca"), Validity(100))
    authority.create_node(directory, ["127.0.0.1"], Validity(99))
    authority.create_client(directory, "root", Validity(99))
    return directory


@pytest.mark.parametrize("has_tls", [False, True])
def test_drivers_commands_and_nodes_are_told_of_the_http_port(has_tls: bool, certs: Path, capsys: pytest.CaptureFixture[str]) -> None:
    credentials = NodeCredentials(certs) if has_tls else None
    network = TcpNetwork() if credentials is None else TlsNetwork(credentials)
    application = HttpApplication(partial(unavailable, "it starts"), NodeMetrics(dict))
    with contextlib.closing(HttpServer(Address("127.0.0.1", 0), application, credentials)) as server:
        for options in ("", f"?certs_dir={certs}")[: 1 + has_tls]:
            with pytest.raises(dsdb.OperationalError, match=SAID):
                dsdb.connect(f"dsdb://{server.address}/{options}")
        for mode in ("disable", "prefer", "require")[: 2 + has_tls]:
            with pytest.raises(psycopg.OperationalError, match=SAID):
                psycopg.connect(f"postgresql://root@{server.address}/defaultdb?sslmode={mode}")
        peers_of = partial(peers_of_stranger, network, SystemClock())
        assert trio.run(initialize, peers_of, [server.address], PATIENCE_S) == 1
        assert "(--http): name the port of --listen" in capsys.readouterr().err
        with pytest.raises(StartError, match=SAID):
            trio.run(joining.ask_to_join, network, peers_of, (server.address,), PATIENCE_S)


@pytest.mark.parametrize("has_tls", [False, True])
def test_init_and_join_wait_behind_a_proxy_whose_node_starts(has_tls: bool, certs: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """Such a proxy accepts a connection, and closes it."""
    network = TlsNetwork(NodeCredentials(certs)) if has_tls else TcpNetwork()
    peers_of, accepted = partial(peers_of_stranger, network, SystemClock()), []

    async def hang_up(scope: trio.CancelScope, stream: trio.SocketStream) -> None:
        with contextlib.suppress(trio.BrokenResourceError):
            accepted.append(await stream.receive_some())
        if len(accepted) == 3:
            scope.cancel()

    async def call_until_the_third_try(call) -> None:
        accepted.clear()
        async with trio.open_nursery() as nursery:
            (listener,) = await nursery.start(partial(trio.serve_tcp, partial(hang_up, nursery.cancel_scope), 0, host="127.0.0.1"))
            raise AssertionError(await call([Address(*listener.socket.getsockname())], PATIENCE_S))

    trio.run(call_until_the_third_try, partial(initialize, peers_of))
    assert "closed the connection" in capsys.readouterr().err
    trio.run(call_until_the_third_try, partial(joining.ask_to_join, network, peers_of))


def test_both_sides_log_a_repeated_refusal_once(certs: Path, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(joining, "JOIN_PAUSE_S", 0.0)
    strict, silent = (Address("127.0.0.1", port) for port in free_ports(2))

    async def main() -> None:
        asked: list[Address] = []

        def peers_of(address: Address) -> Peers:
            asked.append(address)
            if asked.count(strict) > 4:
                nursery.cancel_scope.cancel()
            return peers_of_stranger(TcpNetwork(), SystemClock(), address)

        async with contextlib.aclosing(await TcpNetwork().listen(strict)) as listener, trio.open_nursery() as nursery:
            nursery.start_soon(WaitingNode(strict, (strict,), TcpNetwork(), SystemClock(), NodeCredentials(certs)).wait, listener)
            await joining.ask_to_join(TcpNetwork(), peers_of, (strict, silent), PATIENCE_S)

    with caplog.at_level(logging.WARNING):
        trio.run(main)
    assert sorted(record.name for record in caplog.records if "TLS only" in record.getMessage()) == ["dsdb.node", "dsdb.rpc.refusals"]
