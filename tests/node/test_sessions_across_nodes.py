"""What a session begins with, and how others find it, at any node of a cluster."""

import struct

import pytest
import trio

from dsdb.env import Address
from dsdb.session.server import SessionServer
from dsdb.sql.ports.cluster import process_id
from tests.node.hosts import Host, Hosts, has_replicas, simulate, until
from tests.node.protocol_clients import values
from tests.session.postgres_client import Client, query
from tests.sim.mutants.planting import check_guard, undo, undoes_a_fix


def test_process_ids_have_31_bits() -> None:
    assert all(0 <= process_id(node_id, 10**12 - 1) < 2**31 for node_id in (3, 19_999, 21_475, 2**40))


def test_settings_and_cancel_requests_pass_between_nodes() -> None:
    async def body(hosts: Hosts) -> None:
        first = await hosts.start(Host("a", Address("10.0.0.1", 7432)))
        await hosts.start(Host("b", Address("10.0.0.2", 7432)), first)
        third = await hosts.start(Host("c", Address("10.0.0.3", 7432)), first)
        network = hosts.network.host("client")
        root, ann = Client(await network.connect(first.address)), Client(await network.connect(third.address))
        await root.open(user="root", database="postgres")
        assert not await values(
            root,
            "CREATE ROLE staff; CREATE ROLE ann LOGIN IN ROLE staff; ALTER ROLE ann IN DATABASE defaultdb SET role = staff;"
            "ALTER DATABASE defaultdb SET app.a = 'database'; ALTER DATABASE defaultdb SET app.b = 'database';"
            "ALTER ROLE ann SET app.b = 'role'; ALTER ROLE ann SET app.c = 'role'; ALTER ROLE ann SET app.d = 'role';"
            "ALTER ROLE ann IN DATABASE defaultdb SET app.c = 'both'; ALTER ROLE ann IN DATABASE postgres SET app.c = 'other'",
        )
        pid, secret = await ann.open(user="ann", options="-c app.d=client -c statement_timeout=120000")
        shown = "SHOW app.a; SHOW app.b; SHOW app.c; SHOW app.d; SHOW statement_timeout; SELECT current_user; SHOW is_superuser"
        for reset in ("RESET ALL; RESET ROLE", "DISCARD ALL", "RESET app.d; SET ROLE DEFAULT"):
            await ann.ask(query("SET app.d = 'later'; SET ROLE NONE"))
            await ann.ask(query(reset))
            assert await values(ann, shown) == ["database", "role", "both", "client", "2min", "staff", "off"]

        assert await values(ann, "SELECT pg_backend_pid()") == [str(pid)] == ["300001"]
        assert await values(root, "SELECT pid FROM pg_stat_activity WHERE usename = 'ann'") == [str(pid)]

        async def cancel(key: int) -> None:
            await (await network.connect(first.address)).send_all(struct.pack(">iiiI", 16, 80877102, pid, key))

        async def sleeping(stop: object) -> list[str]:
            await ann.stream.send_all(query("SELECT pg_sleep(5)"))
            await trio.sleep(1)
            await (cancel(stop) if isinstance(stop, int) else root.ask(query(f"SELECT pg_cancel_backend({pid})")))
            return [answer for answer in await ann.ask() if answer[0] in "CE"]

        assert await sleeping(secret ^ 1) == ["C SELECT 1"]
        assert await sleeping(secret) == await sleeping(None) == ["E 57014"]

    simulate(body)


def test_a_restarted_node_does_not_reuse_the_process_id_of_a_lock_holder() -> None:
    async def body(hosts: Hosts) -> None:
        host = await hosts.start(Host("a", Address("10.0.0.1", 7432)))
        network = hosts.network.host("client")
        holder = Client(await network.connect(host.address))
        held_by, _ = await holder.open(user="root")
        await holder.ask(query("SELECT pg_advisory_lock(1)"))
        await trio.sleep(1)
        hosts.kill(host)
        await trio.sleep(1)
        await hosts.start(host)
        newcomer = Client(await network.connect(host.address))
        pid, _ = await newcomer.open(user="root")
        assert await values(newcomer, "SELECT pid FROM pg_locks WHERE locktype = 'advisory'") == [str(held_by)] != [str(pid)]

    simulate(body)


@pytest.mark.long
def test_sessions_do_not_take_turns_to_wait_for_a_lost_quorum() -> None:
    async def body(hosts: Hosts) -> None:
        first = await hosts.start(Host("a", Address("10.0.0.1", 7432)))
        others = [await hosts.start(Host(name, Address(f"10.0.0.{at}", 7432)), first) for at, name in enumerate("bc", 2)]
        await until(lambda: has_replicas(first, {1, 2, 3}))
        clients = [Client(await hosts.network.host("client").connect(first.address)) for _ in range(5)]
        for number, client in enumerate(clients):
            await client.open(user="root")
            await client.ask(query(f"SELECT pg_try_advisory_lock({number}); SELECT pg_advisory_unlock_all()"))
        for other in others:
            hosts.kill(other)

        async def try_lock(client: Client, number: int) -> None:
            assert await values(client, f"SELECT pg_try_advisory_lock({number})") == ["E 57P03"]

        with trio.fail_after(15):
            async with trio.open_nursery() as nursery:
                for number, client in enumerate(clients):
                    nursery.start_soon(try_lock, client, number)

    simulate(body)


@undoes_a_fix
def test_planted_a_restarted_node_reuses_the_process_ids_of_lock_holders() -> None:
    plant = undo(SessionServer.number_sessions_from, "restarted_ms // SESSION_ID_MS", "0")
    check_guard(plant, test_a_restarted_node_does_not_reuse_the_process_id_of_a_lock_holder)
