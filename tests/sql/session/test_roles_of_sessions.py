"""A session has the rights and limits of its own role, whatever happens to the role's name."""

import pytest
import trio

from dsdb.env import Address
from tests.node.hosts import Host, Hosts, simulate
from tests.session.postgres_client import Client, query


async def values(client: Client, text: str) -> list[str]:
    return [answer.removeprefix("D ")[:7] for answer in await client.ask(query(text)) if answer[0] in "DE"]


async def opened(hosts: Hosts, host: Host, user: str, **settings: str) -> Client:
    client = Client(await hosts.network.host("client").connect(host.address))
    await client.open(user=user, **settings)
    return client


def test_a_session_never_gets_a_new_role_by_its_name() -> None:
    async def body(hosts: Hosts) -> None:
        first = await hosts.start(Host("a", Address("10.0.0.1", 7432)))
        second = await hosts.start(Host("b", Address("10.0.0.2", 7432)), first)
        root = await opened(hosts, first, "root")
        await values(root, "CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t VALUES (1); CREATE ROLE staff")
        assert not await values(root, "CREATE ROLE sam LOGIN; CREATE ROLE ann LOGIN IN ROLE staff; CREATE ROLE joe LOGIN")
        idle, in_block, ann, joe, admin = [await opened(hosts, second, user) for user in ("sam", "sam", "ann", "joe", "root")]
        await values(in_block, "BEGIN; SELECT 1")
        assert not await values(ann, "SET ROLE staff") + await values(admin, "SET SESSION AUTHORIZATION sam")
        assert not await values(root, "DROP ROLE sam, staff; ALTER ROLE joe RENAME TO joseph")
        assert not await values(root, "CREATE ROLE sam LOGIN SUPERUSER; CREATE ROLE staff SUPERUSER; CREATE ROLE joe LOGIN SUPERUSER")

        # The plans of the new role are in the node's cache.
        read, new = "SELECT id FROM t WHERE id = 1", await opened(hosts, second, "sam")
        assert await values(new, read) == await values(new, read) == ["1"]
        for old in (idle, in_block, ann, admin):
            assert await values(old, read) == ["E 28000"]
        assert await values(idle, "DISCARD ALL") == await values(idle, "SET ROLE sam") == ["E 28000"]
        assert await values(ann, "RESET ROLE; SELECT current_user") == ["ann"]
        assert await values(admin, f"RESET SESSION AUTHORIZATION; {read}") == ["1"]
        await values(joe, "DISCARD ALL")
        assert await values(joe, "SELECT session_user") + await values(joe, read) == ["joseph", "E 42501"]

        # A node without statements has an old catalogue.
        assert not await values(root, "GRANT staff TO ann")
        assert await values(ann, f"SET ROLE staff; {read}; RESET ROLE") == ["1"]
        await trio.sleep(60)
        assert not await values(root, "REVOKE staff FROM ann")
        assert await values(ann, "SET ROLE staff") == ["E 42501"]

    simulate(body)


def test_a_role_may_lower_its_memory_but_not_raise_it() -> None:
    async def body(hosts: Hosts) -> None:
        host = await hosts.start(Host("a", Address("10.0.0.1", 7432)))
        root = await opened(hosts, host, "root")
        assert not await values(root, "CREATE ROLE ann LOGIN; ALTER ROLE ann SET session_memory = '8MB'")
        assert not await values(root, "ALTER ROLE ann IN DATABASE defaultdb SET statement_memory = '2MB'")
        ann = await opened(hosts, host, "ann", options="-c session_memory=6MB")
        for text in (
            "SET session_memory = '1GB'",
            "SET Session_Memory = 0",
            "SELECT set_config('statement_memory', '3MB', false)",
            "ALTER ROLE ann SET session_memory = '9MB'",
            "ALTER ROLE ann IN DATABASE postgres SET session_memory = 0",
            "ALTER ROLE ann IN DATABASE defaultdb RESET statement_memory",
            "ALTER ROLE current_user RESET ALL",
        ):
            assert await values(ann, text) == ["E 42501"], text
        assert await values(ann, "SET session_memory = '8MB'; SHOW session_memory; RESET ALL; SHOW session_memory") == ["8MB", "6MB"]
        assert not await values(ann, "ALTER ROLE ann SET session_memory = '4MB'; ALTER ROLE ann SET work_mem = '1GB'")
        with pytest.raises(AssertionError, match="42501"):
            await opened(hosts, host, "ann", options="-c session_memory=5MB")
        assert not await values(root, "ALTER ROLE ann RESET ALL")
        assert not await values(await opened(hosts, host, "ann"), "SET session_memory = '1GB'")

    simulate(body)
