"""Planted faults in merges of ranges, that the protocol simulator must find: `make mutants`."""

from contextlib import suppress
from typing import Any

import pytest

from dsdb.coordinator.merge_protocol import RangeMerges
from dsdb.kv.errors import KvError
from dsdb.kv.merge_requests import MergeStep
from dsdb.store import store
from dsdb.store.raft_loop import loop
from dsdb.store.range_changes import merge
from dsdb.store.replica.replica import Replica
from dsdb.store.state import merging, state_machine
from dsdb.store.store import Store
from tests.sim.mutants.protocol_mutants import Mutant


def merged_ranges_keep_their_low_water(patch: pytest.MonkeyPatch) -> None:
    """The left range does not know what the right one has served, so it writes below those reads (B4)."""
    on_merge_step = Store.on_merge_step

    def keep(self: Store, replica: Replica, term: int) -> None:
        if replica.lease_term and not merging.is_frozen(replica.machine.state):
            replica.look_for_blocks()
        else:
            on_merge_step(self, replica, term)

    patch.setattr(Store, "on_merge_step", keep)


def frozen_ranges_serve(patch: pytest.MonkeyPatch) -> None:
    """The right range serves until the left one has its contents."""
    for module in (store, merging):
        patch.setattr(module, "is_frozen", lambda state: False)


def right_ranges_are_unfrozen_without_asking(patch: pytest.MonkeyPatch) -> None:
    """Whoever finds a frozen range unfreezes it, although the left one may have merged it."""

    async def end_here(self: RangeMerges, range_id: Any, attempt: Any) -> None:
        with suppress(KvError):
            await self._step(MergeStep.UNFREEZE, attempt)

    patch.setattr(RangeMerges, "_end_here", end_here)


def attempts_merge_after_they_were_given_up(patch: pytest.MonkeyPatch) -> None:
    """The left range takes late contents, although the right one serves again."""
    for module in (loop, merge, merging):
        patch.setattr(module, "may_absorb", lambda state, attempt: True)


def merges_lose_outcomes(patch: pytest.MonkeyPatch) -> None:
    """The outcomes of the right range are lost, so a late copy of a commit is applied again (rule 9)."""
    put_contents = state_machine.put_contents

    def without(*args: Any) -> Any:
        list(put_contents(*args))
        return ()

    patch.setattr(state_machine, "put_contents", without)


MUTANTS = (
    Mutant(frozen_ranges_serve, ("merge", "split")),
    Mutant(right_ranges_are_unfrozen_without_asking, ("merge", "merge", "members"), seconds=40.0),
    Mutant(attempts_merge_after_they_were_given_up, ("late merge", "split"), seconds=20.0),
)
"""`tests/store/range_changes/test_merges.py` finds the others, which need a certain order of requests."""
