"""Planted faults in the waits for locks and the search for deadlocks, which the protocol simulator must find (rules 30 and 41).

Not here: a search that trusts its first round.  The simulator rarely hits the moment that shows it; `tests/txn/test_deadlocks.py` does.
"""

from collections.abc import Collection, Mapping
from typing import Any

import pytest
from msgspec.structs import replace

from dsdb.storage.timestamp import Timestamp
from dsdb.store.concurrency import wait_graph
from dsdb.store.concurrency.lock_table import LockTable
from dsdb.store.concurrency.wait_graph import Blockers, WaitGraph, WaitState
from dsdb.txn.locking import deadlocks
from dsdb.txn.locking.deadlocks import DeadlockDetector
from tests.sim.mutants.protocol_mutants import Mutant
from tests.sim.protocol.lock_clients import CALM


def only_local_cycles_are_found(patch: pytest.MonkeyPatch) -> None:
    """A search asks no other node."""
    patch.setattr(DeadlockDetector, "_reachable_nodes", lambda self: [self._node_id])


def the_oldest_is_the_victim(patch: pytest.MonkeyPatch) -> None:
    """A deadlock ends the wait of its oldest transaction."""
    original = wait_graph.victims

    def victims(waits: Collection[WaitState], sessions: Mapping[bytes, bytes] | None = None) -> list[WaitState]:
        mirrored = {replace(wait, start_ts=Timestamp(-wait.start_ts)): wait for wait in waits}
        return [mirrored[wait] for wait in original(mirrored, sessions)]

    for module in (wait_graph, deadlocks):
        patch.setattr(module, "victims", victims)


def waits_for_intents_are_not_reported(patch: pytest.MonkeyPatch) -> None:
    """A wait for a flushed transaction names no blocker."""
    original = WaitGraph.waiting

    def waiting(self: WaitGraph, waiter: bytes, start_ts: Timestamp, event: str, look: Any, *rest: Any) -> Any:
        return original(self, waiter, start_ts, event, look if event == "tuple" else lambda: Blockers(()), *rest)

    patch.setattr(WaitGraph, "waiting", waiting)


def writes_overtake_locks(patch: pytest.MonkeyPatch) -> None:
    """A write without a lock ignores the locks of others."""
    patch.setattr(LockTable, "locked_keys", lambda *_: [])


def silent_holders_keep_their_locks(patch: pytest.MonkeyPatch) -> None:
    """The locks of a dead gateway stay."""
    patch.setattr(LockTable, "_take_from_silent", lambda *_: None)


LOCKERS = ("lockers",)
MUTANTS = (
    Mutant(only_local_cycles_are_found, (CALM,), LOCKERS, seconds=20.0),
    Mutant(the_oldest_is_the_victim, (CALM,), LOCKERS, seconds=20.0),
    Mutant(waits_for_intents_are_not_reported, (CALM,), LOCKERS, seconds=20.0),
    Mutant(writes_overtake_locks, (CALM,), LOCKERS, seconds=20.0),
    Mutant(silent_holders_keep_their_locks, (CALM, "crash"), LOCKERS),
)
