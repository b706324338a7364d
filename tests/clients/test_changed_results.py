"""A schema change alters the result of a statement whose description the client has kept."""

import asyncio

import asyncpg
import psycopg
import pytest

from dsdb.driver.connection import Connection
from tests.clients.connected_clients import clients, port

__all__ = ["clients", "port"]


@pytest.mark.parametrize(
    ("old", "new", "value"), [("int", "real", "1"), ("int[]", "real[]", "{1}"), ("int4range", "daterange", "[2020-01-01,)")]
)
def test_a_client_gets_the_new_type_and_writes_once(clients: tuple[Connection, psycopg.Connection], old: str, new: str, value: str) -> None:
    own, info = clients[0], clients[1].info
    own.execute(f"CREATE TABLE t (id int, v {old})")

    async def main() -> None:
        client = await asyncpg.connect(host=info.host, port=info.port, user=info.user, database=info.dbname)
        try:
            insert = "INSERT INTO t (id) VALUES (1) RETURNING v"
            await client.fetch(insert)
            own.execute(f"ALTER TABLE t DROP v; ALTER TABLE t ADD v {new} DEFAULT '{value}'")
            # After the error 0A000, asyncpg prepares the statement again and repeats it.
            assert (await client.fetch(insert))[0][0] == await client.fetchval(f"SELECT '{value}'::{new}")
            assert await client.fetchval("SELECT count(*) FROM t") == 2
        finally:
            await client.close()

    asyncio.run(main())


def test_a_refused_execute_writes_nothing(clients: tuple[Connection, psycopg.Connection]) -> None:
    client = clients[1]
    for text in ("CREATE TABLE t (id int)", "PREPARE p AS INSERT INTO t VALUES (1) RETURNING *", "ALTER TABLE t ADD v int"):
        client.execute(text)
    with pytest.raises(psycopg.NotSupportedError, match="must not change result type"):
        client.execute("EXECUTE p")
    assert client.execute("SELECT * FROM t").fetchall() == []
