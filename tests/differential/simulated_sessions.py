"""Sessions of a simulated cluster, which play the scripts of `interleavings`."""

from collections.abc import Callable, Sequence

import trio

from dsdb.kv.requests import TransferLeaseRequest
from dsdb.sql.errors import SqlError
from dsdb.sql.session.state.session_state import SessionState
from tests.differential.interleavings import SESSIONS, outcome_of
from tests.txn.three_ranges import Cluster

BLOCKED_S = 2.5
"""A statement that has not ended after so much simulated time waits.  Deadlocks are found sooner."""


class Nodes:
    """Sessions of a simulated cluster, spread over its nodes."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._sessions = {name: (cluster.of(cluster.hosts[at % 3]).executor, SessionState()) for at, name in enumerate(SESSIONS)}
        for _, state in self._sessions.values():
            state.change_setting("isolation_mode", "postgres")

    async def run(self, session: str, text: str) -> str:
        executor, state = self._sessions[session]
        try:
            result = await executor.run(state, executor.prepare(text)[0], ())
            if result.batches is not None:
                return outcome_of(result.tag, [tuple(row.values()) async for batch in result.batches for row in batch.to_pylist()])
        except SqlError as error:
            return error.sqlstate
        return outcome_of(result.tag, result.rows if result.columns else None)

    async def settle(self, running: Callable[[], Sequence[str]]) -> None:
        with trio.move_on_after(BLOCKED_S):
            while running():  # noqa: ASYNC110 (simulated time)
                await trio.sleep(0.01)

    async def move_leases(self) -> None:
        cluster = self._cluster
        stores = [cluster.of(host).store for host in cluster.hosts]
        held = [(at, desc) for at, store in enumerate(stores) for desc in store.descriptors() if store.holds_lease(desc.range_id)]
        for at, desc in held:
            target = cluster.of(cluster.hosts[(at + 1) % 3])
            await target.router.send(desc.start_key, lambda now, to=target.identity.store_id: TransferLeaseRequest(now.range_id, to))
