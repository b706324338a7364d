"""A bulk write waits for ranges that are overloaded, but not for ever, and not for those without a quorum."""

from unittest import mock

import pytest
import trio

from dsdb.kv.errors import KvError, Unavailable
from dsdb.sql.ports.transactions import PortError
from dsdb.store.evaluation import block_intents
from dsdb.txn import sender
from dsdb.txn.locking.row_locks import LockHeartbeats
from tests.txn.changed_blocks import ROWS, change, commit, rows_of, stored
from tests.txn.three_ranges import Cluster, duckdb_in_the_loop, on_nodes  # noqa: F401 (a fixture)

CHANGES = dict.fromkeys(ROWS[:30], 1)


@pytest.mark.long
def test_a_load_outlasts_its_time_budget_only_while_the_nodes_answer(monkeypatch: pytest.MonkeyPatch) -> None:
    check, busy_until = block_intents.check_request, 0.0

    def refusing(request):
        if trio.current_time() < busy_until:
            raise KvError(Unavailable("the store is busy"))
        return check(request)

    async def body(cluster: Cluster) -> None:
        nonlocal busy_until
        busy_until = trio.current_time() + 3.5 * sender.BUDGET_S
        with pytest.raises(PortError, match="the store is busy"):
            await change(cluster.begin(), {ROWS[-1]: 1})
        assert trio.current_time() + sender.BUDGET_S < busy_until
        await commit(cluster, CHANGES)
        assert await rows_of(cluster.begin()) == stored(CHANGES)
        await change(txn := cluster.begin(), CHANGES)
        for host in cluster.hosts[1:]:
            cluster.kill(host)
        with trio.fail_after(sender.PATIENCE_S), pytest.raises(PortError, match="unreachable"):
            await change(txn, {ROWS[5]: 2})

    monkeypatch.setattr(block_intents, "check_request", refusing)
    monkeypatch.setattr(sender, "PATIENCE_S", 1.5 * sender.BUDGET_S)
    on_nodes(body)


@pytest.mark.long
def test_the_janitor_lets_an_old_load_miss_some_heartbeats() -> None:
    async def body(cluster: Cluster) -> None:
        await change(txn := cluster.begin(), CHANGES)
        await trio.sleep(45)
        with mock.patch.object(LockHeartbeats, "_send_heartbeats"):
            await trio.sleep(10)
        await txn.commit()
        assert await rows_of(cluster.begin()) == stored(CHANGES)

    on_nodes(body)
