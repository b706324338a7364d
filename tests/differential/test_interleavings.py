"""In `postgres` mode, sessions on three nodes wait, fail and read as they do in PostgreSQL, at each isolation level."""

from collections.abc import Sequence

import pytest

from dsdb.sql.duckdb.runtime.query_runner import DuckdbRunner
from tests.differential.interleavings import Script, on_postgres, play_all, scripts, written
from tests.differential.postgres import NoPostgresError, run_postgres
from tests.differential.simulated_sessions import Nodes
from tests.sim.rare_events import _in_the_loop
from tests.txn.three_ranges import Cluster, on_nodes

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
