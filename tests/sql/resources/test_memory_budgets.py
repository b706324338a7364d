"""The memory budgets of a statement, a session and a node: what exceeds one waits in files or is refused, and all memory is returned."""

import http.client
import json
from collections.abc import Callable
from typing import Any

import psycopg
import pyarrow as pa
import pytest
import trio

import dsdb
from dsdb.driver.connection import Connection
from dsdb.env import Address
from dsdb.errors import Error
from dsdb.node.node import Node
from dsdb.node.node_config import NodeConfig

QUERY_BYTES = 8 << 20
LOW = ("SET statement_memory = '1MB'", "SET session_memory = '1MB'")
COUNT = "SELECT count(*) FROM ? AS given"
WIDE = "SELECT repeat('x', 2000000) AS wide"


def numbers(size: int) -> pa.Table:
    return pa.table({"n": pa.array(range(size // 8), pa.int64())})


LARGE = numbers(6 << 20)
REFUSED: dict[str, Callable[[Connection], Any]] = {
    "writing many rows needs": lambda client: client.execute("INSERT INTO t SELECT n, 1 FROM generate_series(10000, 50000) AS g(n)"),
    "the rows to change need": lambda client: client.execute("WITH d AS (DELETE FROM t WHERE id = 0) UPDATE t SET id = -id"),
    "the written rows need": lambda client: client.execute("UPDATE t SET a = 1 RETURNING *"),
    "the rows that wait for the client need": lambda client: client.execute(WIDE),
    "the prepared statements of the session need": lambda client: [
        client.execute(f"PREPARE p{number} AS SELECT length('{'x' * 60_000}')") for number in range(6)
    ],
    "the long statement needs": lambda client: client.execute(f"SELECT 1 IN ({'1,' * 30_000}1)"),
    "the settings of the session need": lambda client: client.execute(
        "SELECT set_config('a.b' || id, repeat('x', 300000), false) IS NULL FROM t"
    ),
    "ts_headline of so long a value needs": lambda client: client.execute("SELECT ts_headline(repeat('a b ', 70000), 'b')"),
    "the results of a function need": lambda client: client.execute(
        "SET executor = engine; SELECT avg(array_fill(id::real, ARRAY[16000])::vector) FROM t"
    ),
    "the values that the statement computes need": lambda client: client.execute(
        "SET executor = rows; SELECT count(x) FROM (SELECT repeat('x', 300000 + id) FROM t LIMIT 50) q (x)"
    ),
    "a request needs": lambda client: client.execute("SELECT length(?)", ["x" * 700_000]),
}


def use(node: Node) -> None:
    assert node.parts is not None
    memory, url = node.parts.sessions.memory, f"dsdb://127.0.0.1:{node.address.port}"
    with dsdb.connect(url, autocommit=True) as other:
        other.execute("CREATE TABLE t (id INT PRIMARY KEY, a INT)")
        other.execute("INSERT INTO t SELECT n, 0 FROM generate_series(1, 4000) AS g(n)")
        for what, run in REFUSED.items():
            with dsdb.connect(url, autocommit=True) as client:
                for setting in LOW:
                    client.execute(setting)
                with pytest.raises(Error, match=f"{what} .* more than (statement|session)_memory allows") as caught:
                    run(client)
                assert caught.value.sqlstate == "53200"
                # The client can go on, and others too.
                assert client.execute("SELECT 1").fetchone() == other.execute("SELECT 1").fetchone()
        with dsdb.connect(url, autocommit=True) as client:
            for setting in LOW:
                client.execute(setting)
            # These need no more memory than there is.
            assert client.execute(COUNT, [LARGE]).fetchone() == (len(LARGE),)
            assert len(client.execute("SELECT id, repeat('x', 400) FROM t ORDER BY a, id").fetchall()) == 4000
            client.execute("DO $$ BEGIN FOR i IN 1..20 LOOP PERFORM set_config('a.b', repeat('x', 300000 + i), false); END LOOP; END $$")
            with pytest.raises(Error, match="the settings of the session need"):
                client.execute("SELECT set_config('a.c' || id, repeat('x', 50000), true) IS NULL FROM t")
            held = memory.taken_bytes
            client.execute("SELECT 'a plan that was made beside the large value'; RESET a.b")
            assert memory.taken_bytes < held
            client.execute("BEGIN; UPDATE t SET a = 2; DECLARE c SCROLL CURSOR FOR SELECT id, repeat('x', 400) FROM t ORDER BY id")
            assert client.execute("FETCH LAST FROM c").fetchall()[0][0] == 4000
            client.execute("COMMIT")
        with psycopg.connect(f"host=127.0.0.1 port={node.address.port} user=root dbname=defaultdb", autocommit=True) as client:
            for setting in LOW:
                client.execute(setting)
            with pytest.raises(psycopg.errors.OutOfMemory, match="wait for the client"):
                client.execute(WIDE)
            with pytest.raises(psycopg.errors.OutOfMemory), client.cursor().copy(f"COPY ({WIDE}) TO STDOUT") as rows:
                rows.read()
        console = http.client.HTTPConnection(str(node.http_address), timeout=10)
        console.request("POST", "/console/sql", json.dumps({"sql": f"{LOW[0]}; {WIDE}"}), {"Content-Type": "application/json"})
        assert json.loads(console.getresponse().read())["error"]["sqlstate"] == "53200"
        console.close()

        # The memory of the node is shared.
        with dsdb.connect(url) as client:
            client.execute("DECLARE c SCROLL CURSOR FOR SELECT repeat('x', 1000000) FROM generate_series(1, 7)")
            assert memory.taken_bytes > 6 << 20
            with pytest.raises(Error, match="more than the node has left") as caught:
                other.execute("SELECT cardinality(?)", [[1] * 60_000])
            assert other.execute(COUNT, [LARGE]).fetchone() == (len(LARGE),)
        assert other.execute("SELECT cardinality(?)", [[1] * 60_000]).fetchone() == (60_000,)
        assert other.execute(COUNT, [pa.concat_tables([LARGE] * 3)]).fetchone() == (3 * len(LARGE),)
        assert other.execute("SELECT count(*), sum(a) FROM t").fetchone() == (4000, 8000)
        assert memory.taken_bytes == 0


def test_memory_beyond_the_budgets_is_refused_and_returned() -> None:
    async def main() -> None:
        addresses = {"listen": Address("127.0.0.1", 0), "http": Address("127.0.0.1", 0)}
        node = Node(NodeConfig(store=None, query_bytes=QUERY_BYTES, **addresses))
        async with trio.open_nursery() as nursery:
            await nursery.start(node.run)
            await trio.to_thread.run_sync(use, node)
            nursery.cancel_scope.cancel()

    trio.run(main)
