"""In `postgres` mode, sessions on three nodes wait, fail and read as they do in PostgreSQL, at each isolation level."""

from collections.abc import Callable, Sequence

import pytest
import trio

from dsdb.kv.requests import TransferLeaseRequest
from dsdb.sql.duckdb.runtime.query_runner import DuckdbRunner
from dsdb.sql.errors import SqlError
from dsdb.sql.session.state.session_state import SessionState
from tests.differential.interleavings import SESSIONS, Script, on_postgres, outcome_of, play_all, scripts, written
from tests.differential.postgres import NoPostgresError, run_postgres
from tests.sim.rare_events import _in_the_loop
from tests.txn.test_large_transactions import Cluster, on_nodes

SAMPLE = (
    "P4",
    "G2-item",
    "get or create",
    "a statement that runs again",
    "a DELETE waits for a new",
    "each statement sees",
    "no lock stays on a",
)
"""The scripts that `make test` runs."""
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


def differences(played: Sequence[tuple[Script, list[list[str]]]], server: str) -> str:
    return "\n".join(
        f"line {step.line + 1}, {script.title}: {step.session}: {step.text[:60]}  ⇒ {written(found)}, not {written(getattr(step, server))}"
        for script, outcomes in played
        for step, found in zip(script.steps, outcomes)
        if any(one not in allowed.split(" or ") for one, allowed in zip(found, getattr(step, server), strict=True))
    )


@pytest.mark.long
@pytest.mark.parametrize("is_quick", [True, pytest.param(False, marks=pytest.mark.long)], ids=["sample", "others"])
def test_each_step_has_its_outcome(monkeypatch: pytest.MonkeyPatch, is_quick: bool) -> None:
    # The scripts move leases in order to lose their locks.
    monkeypatch.setattr("dsdb.store.leases.lock_handover.LockHandover.receive", lambda *_: None)
    chosen = [script for script in scripts() if script.title.startswith(SAMPLE) == is_quick]
    monkeypatch.setattr(DuckdbRunner, "_on_thread", _in_the_loop)

    async def body(cluster: Cluster) -> None:
        await cluster.wait_balanced()
        if found := differences(await play_all(Nodes(cluster), chosen), "dsdb"):
            pytest.fail(found)

    on_nodes(body)


@pytest.mark.long
def test_the_outcomes_are_those_of_postgres() -> None:
    try:
        with run_postgres() as target:
            assert not differences(on_postgres(target), "postgres")
    except NoPostgresError as error:
        pytest.skip(str(error))
