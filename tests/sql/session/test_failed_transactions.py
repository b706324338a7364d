"""A transaction that has failed keeps others waiting only if a savepoint lets it continue."""

import pytest
import trio

from dsdb.env import Address
from dsdb.sql.errors import FailedTransactionError, SqlError
from tests.node.hosts import Host, Hosts, simulate
from tests.sim.nodes.clients.sql_clients import Session

LOCK = "SELECT n FROM t WHERE id = 1 FOR UPDATE NOWAIT"


async def _sessions(hosts: Hosts) -> tuple[Session, Session]:
    """Return a session whose open transaction has changed row 1, on a node without replicas, and another session."""
    one = await hosts.start(Host("a", Address("10.0.0.1", 7432)))
    two = await hosts.start(Host("b", Address("10.0.0.2", 7432)), one)
    assert one.node is not None
    assert two.node is not None
    holder, other = Session(two.node), Session(one.node)
    await other.run("CREATE TABLE t (id INT PRIMARY KEY, n INT)")
    await other.run("INSERT INTO t VALUES (1, 0)")
    await holder.run("BEGIN")
    await holder.run("UPDATE t SET n = 1 WHERE id = 1")
    return holder, other


async def _fail(session: Session) -> None:
    with pytest.raises(SqlError, match="nope"):
        await session.run("SELECT nope")
    await trio.sleep(0.1)


@pytest.mark.parametrize("is_flushed", [False, True])
def test_an_error_releases_locks_and_intents(is_flushed: bool) -> None:
    async def body(hosts: Hosts) -> None:
        holder, other = await _sessions(hosts)
        if is_flushed:
            assert holder.state.transaction is not None
            await holder.state.transaction.txn.flush()
        await _fail(holder)
        assert await other.run(LOCK) == [(0,)]
        with pytest.raises(FailedTransactionError):
            await holder.run("SELECT 1")
        await holder.run("COMMIT")
        assert await holder.run(LOCK) == [(0,)]

    simulate(body)


def test_a_transaction_with_a_savepoint_keeps_its_locks_and_writes() -> None:
    async def body(hosts: Hosts) -> None:
        holder, other = await _sessions(hosts)
        await holder.run("SAVEPOINT a")
        await _fail(holder)
        with pytest.raises(SqlError) as caught:
            await other.run(LOCK)
        assert caught.value.sqlstate == "55P03"
        await holder.run("ROLLBACK TO a")
        await holder.run("COMMIT")
        assert await other.run(LOCK) == [(1,)]

    simulate(body)
