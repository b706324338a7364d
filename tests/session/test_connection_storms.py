"""Many clients connect and leave at once.  The sockets and the poller are real, and the clock moves only when a test says so."""

import socket
import struct
import sys
from collections.abc import Callable
from contextlib import ExitStack, aclosing
from functools import partial, wraps

import psycopg
import pytest
import trio
import trio.testing
from msgspec.structs import replace

import dsdb
from dsdb.env import Address, open_files
from dsdb.env.network import TcpNetwork
from dsdb.env.poller import install_poller
from dsdb.env.tls import TlsNetwork, TlsStream, _shake_hands
from dsdb.node.connections import BURST_S, LOG_IN_GAP_S, OPENING_S, OVERLOAD_GAPS, PATIENT_S, STARVED_EVERY, ConnectionDispatcher
from dsdb.protocol.frames import SQL_MAGIC
from dsdb.protocol.messages import Execute, encode_message
from dsdb.protocol.postgres.messages import CANCEL_CODE, POSTGRES_TLS
from dsdb.rpc import Registry, RpcServer
from dsdb.rpc.frames import RPC_MAGIC, FrameKind, FrameReader, encode_frame
from dsdb.session import SessionServer
from dsdb.session.accept import serve_client
from dsdb.session.admission import Admission
from dsdb.session.overload import Tenant
from dsdb.session.server import RESERVED_SESSIONS
from dsdb.tls.authority import Authority, Validity
from dsdb.tls.channel import TlsChannel
from dsdb.tls.contexts import password_context
from dsdb.tls.credentials import NodeCredentials
from tests.session.native_client import HELLO, Client
from tests.session.scripted import NoRoles, ScriptedExecutor

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="the poller needs epoll")

BURST = round(BURST_S / LOG_IN_GAP_S)
both_transports = pytest.mark.parametrize("port", ["plain", "tls"], indirect=True)


class Port:
    """A node's port with sessions, but without their sweep."""

    def __init__(self, stack: ExitStack, certs) -> None:
        self.stack, self.certs, self.clock, self.executor = stack, certs, trio.testing.MockClock(), ScriptedExecutor()
        self.credentials = certs and NodeCredentials(certs)
        self.server = SessionServer(self.executor, node_id=1, roles=NoRoles())
        self.dispatcher = ConnectionDispatcher(RpcServer(Registry()), partial(serve_client, self.server), self.credentials)
        self.waiters = self.dispatcher.log_ins.waiters

    def connect(self, data: bytes = b"") -> socket.socket:
        sock = self.stack.enter_context(socket.create_connection(self.address, 30))
        sock.sendall(data)
        return sock

    def users(self) -> set[int]:
        return {int(info.user) for info in self.server.describe(0)}

    async def open_session(self) -> Client:
        stream = await TcpNetwork().connect(self.address)
        if self.certs:
            context = password_context(self.certs / "ca.crt")
            context.load_cert_chain(self.certs / "client.u.crt", self.certs / "client.u.key")
            await _shake_hands(stream, channel := TlsChannel(context, is_server=False, host="127.0.0.1"))
            stream = TlsStream(stream, channel)
        await (client := Client(stream)).open()
        return client


@pytest.fixture
def port(request, tmp_path):
    open_files.raise_limit()
    certs = None
    if getattr(request, "param", "") == "tls":
        authority, certs = Authority.create(tmp_path / "ca", Validity(100)), tmp_path / "certs"
        authority.create_node(certs, ["127.0.0.1"], Validity(99))
        authority.create_client(certs, "u", Validity(99))
    with ExitStack() as stack:
        yield Port(stack, certs)


def serving(test):
    async def main(port, arguments):
        install_poller()
        listener = await TcpNetwork().listen(Address("127.0.0.1", 0))
        async with aclosing(listener), trio.open_nursery() as port.nursery:
            port.address = listener.address
            port.nursery.start_soon(port.dispatcher.accept, listener, port.nursery)
            await test(port, **arguments)
            port.nursery.cancel_scope.cancel()

    return wraps(test)(lambda port, **arguments: trio.run(main, port, arguments, clock=port.clock))


def log_in(number: int) -> bytes:
    return SQL_MAGIC + encode_message(replace(HELLO, user=str(number)))


async def busy_until(condition: Callable[[], object]) -> None:
    """Keep the loop from being idle until a condition holds."""
    for _ in range(100_000):
        if condition():
            return
        await trio.lowlevel.checkpoint()
    raise AssertionError("the condition never held")


@serving
async def test_900_clients_that_connect_before_any_writes_all_get_in_without_a_pause(port):
    clients = [port.connect() for _ in range(900)]
    await busy_until(lambda: len(port.dispatcher._openings) == 900)
    for number, client in enumerate(clients):
        client.sendall(log_in(number))
    await trio.to_thread.run_sync(lambda: [client.recv(1) for client in clients])
    assert len(port.users()) == 900


@serving
async def test_a_busy_loop_takes_log_ins_at_a_fixed_rate_from_both_ends_and_skips_those_that_have_left(port):
    clients = []
    for number in range(100):
        clients.append(port.connect(log_in(number)))
        await busy_until(lambda: port.server.statistics().sessions + len(port.waiters) == len(clients))
    first = len(port.users())
    assert first in (BURST, BURST + 1)
    for client in clients[first:40]:
        client.close()
    await busy_until(lambda: len(port.waiters) == 60)
    port.clock.jump(port.dispatcher.log_ins._due_at + 3.5 * LOG_IN_GAP_S)
    await busy_until(lambda: len(port.users()) >= first + 4)
    assert port.users() == {*range(first), 40, 41, 98, 99}
    assert port.server._next_session_id == first + 5
    port.clock.jump(2 * OPENING_S)  # patient clients get no error
    await trio.to_thread.run_sync(lambda: [client.recv(1) for client in clients[40:]])
    assert len(port.users()) == first + 60


@serving
async def test_in_an_overload_even_an_idle_loop_takes_few_log_ins_and_mostly_the_newest(port):
    queue, clients = port.dispatcher.log_ins, []
    queue.is_overloaded, queue._due_at = lambda: True, 1.0
    for number in range(20):
        clients.append(port.connect(log_in(number)))
        await busy_until(lambda: len(port.waiters) == len(clients))
    for _ in range(4):
        port.clock.jump(1)  # however late the loop is, it takes one
        await trio.testing.wait_all_tasks_blocked()
    assert port.users() == {0, 17, 18, 19}
    queue.is_overloaded = lambda: False
    port.clock.jump(OVERLOAD_GAPS * LOG_IN_GAP_S)
    await trio.to_thread.run_sync(lambda: [client.recv(1) for client in clients])
    assert len(port.users()) == 20


@serving
async def test_a_starved_node_takes_fewer_log_ins_unless_their_clients_are_patient(port):
    queue = port.dispatcher.log_ins
    queue.is_overloaded, queue.is_starved, queue._due_at = lambda: True, lambda: True, 0.01
    for number in range(9):
        port.connect(log_in(number))
        await busy_until(lambda number=number: len(port.waiters) > number)
    for pauses, users in (([0.03] * STARVED_EVERY, {8}), ([PATIENT_S, 0.03, 0.03], {0, 1, 7, 8})):
        for seconds in pauses:
            port.clock.jump(seconds)
            await trio.testing.wait_all_tasks_blocked()
        assert port.users() == users


@serving
async def test_an_overload_delays_only_the_log_ins_of_its_own_clients(port, monkeypatch):
    monkeypatch.setattr(Admission, "is_overloaded", True)
    port.dispatcher.admission._overload.impatient[Tenant("d", "1", "")] = port.dispatcher.shed_log_ins._due_at = 1.0
    for number in (1, 2):
        fields = b"user\0%d\0database\0d\0\0" % number
        port.connect(struct.pack(">ii", len(fields) + 8, 3 << 16) + fields)
        port.connect(log_in(number))
    await busy_until(lambda: port.server.statistics().sessions + len(port.dispatcher.shed_log_ins.waiters) == 4)
    assert (port.users(), port.server.statistics().sessions) == ({2}, 2)


@both_transports
@serving
async def test_nodes_and_requests_to_cancel_pass_a_full_queue(port):
    passed = []

    async def cancel(pid, secret):
        passed.append((pid, secret))

    async def ping():
        async with await (TlsNetwork(port.credentials) if port.certs else TcpNetwork()).connect(port.address) as stream:
            await stream.send_all(RPC_MAGIC + encode_frame(FrameKind.PING, 0, 0, b""))
            passed.extend(frame.kind for frame in FrameReader().feed(await stream.receive_some()))

    port.server.cancel_elsewhere, port.dispatcher.log_ins._due_at = cancel, 1.0
    port.dispatcher._queued_max = 1
    port.connect(first := b"\x16\x03\x01\x02\x00" + bytes(20) if port.certs else log_in(0))
    await busy_until(lambda: port.waiters)
    surplus = port.connect(first)
    port.connect(POSTGRES_TLS * (not port.certs) + struct.pack(">4i", 16, CANCEL_CODE, 7, 8))
    port.nursery.start_soon(ping)
    await busy_until(lambda: len(passed) == 2)
    assert (set(passed), len(port.waiters)) == ({(7, 8), FrameKind.PONG}, 1)
    assert (b"\x15\x03" if port.certs else b"53300") in await trio.to_thread.run_sync(surplus.recv, 1000)


@both_transports
@serving
async def test_a_node_without_free_files_says_so(port, monkeypatch):
    monkeypatch.setattr(open_files, "reserved_files_start", lambda: 0)
    with pytest.raises(psycopg.OperationalError, match="too many open files"):
        await trio.to_thread.run_sync(psycopg.connect, f"postgresql://u@{port.address}/d")
    with pytest.raises(dsdb.OperationalError, match="too many open files"):
        await trio.to_thread.run_sync(dsdb.connect, f"dsdb://u@{port.address}/d?{f'certs_dir={port.certs}' * bool(port.certs)}")


@both_transports
@serving
async def test_a_statement_is_cancelled_when_its_client_leaves_also_behind_unread_messages(port):
    client = await port.open_session()
    await client.say(*[Execute(stream=number, sql="sleep 60") for number in range(1, 1100)])
    await busy_until(lambda: port.server.statistics().running)
    port.clock.jump(1)
    await client.stream.aclose()
    await busy_until(lambda: not port.server.statistics().sessions)
    assert port.executor.cancelled == ["sleep 60"]


@pytest.mark.parametrize(("setting", "age_s"), [("on", 0.01), ("off", 1)])
@serving
async def test_a_write_outlives_its_client_if_it_is_short_or_a_setting_says_so(port, setting, age_s):
    client = await port.open_session()
    await client.say(Execute(stream=1, sql=f"set cancel_on_disconnect {setting}"))
    await client.hear()
    await client.say(Execute(stream=2, sql=f"update {2 * age_s}"))
    await busy_until(lambda: port.server.statistics().running)
    port.clock.jump(age_s)
    await client.stream.aclose()
    await trio.testing.wait_all_tasks_blocked()
    port.server.running.sweep(trio.current_time())
    port.clock.jump(2 * age_s)
    await busy_until(lambda: not port.server.statistics().sessions)
    assert not port.executor.cancelled


def test_superusers_get_into_a_node_that_other_roles_fill(monkeypatch):
    monkeypatch.setattr("dsdb.session.limits.sessions_max", lambda _: 4)
    with dsdb.connect(autocommit=True) as owner, ExitStack() as stack:
        owner.execute("CREATE ROLE app LOGIN")
        address = Address(*owner._target.hosts[0])
        for user, room in (("app", 3), ("root", RESERVED_SESSIONS)):
            for _ in range(room):
                stack.enter_context(psycopg.connect(f"postgresql://{user}@{address}/defaultdb"))
            with pytest.raises(psycopg.OperationalError, match="its maximum"):
                psycopg.connect(f"postgresql://{user}@{address}/defaultdb")
