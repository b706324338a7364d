"""Every planted fault can still be planted, because the code that it replaces exists.  `make mutants` checks that simulators find them."""

from collections.abc import Callable

import pytest

from tests.sim.mutants import (
    advisory_mutants,
    change_mutants,
    dead_span_mutants,
    doomed_mutants,
    elastic_mutants,
    exchange_mutants,
    exclusion_mutants,
    fold_mutants,
    ingest_mutants,
    level_mutants,
    link_mutants,
    lock_mutants,
    merge_mutants,
    node_commit_mutants,
    node_mutants,
    notify_mutants,
    protocol_mutants,
    read_mutants,
    replay_mutants,
    row_cache_mutants,
    schema_mutants,
    search,
    sequence_mutants,
)

PLANTED = (
    *protocol_mutants.MUTANTS,
    *advisory_mutants.MUTANTS,
    *doomed_mutants.MUTANTS,
    *elastic_mutants.MUTANTS,
    *exchange_mutants.MUTANTS,
    *exclusion_mutants.MUTANTS,
    *fold_mutants.MUTANTS,
    *ingest_mutants.MUTANTS,
    *change_mutants.MUTANTS,
    *level_mutants.MUTANTS,
    *link_mutants.MUTANTS,
    *lock_mutants.MUTANTS,
    *merge_mutants.MUTANTS,
    *node_commit_mutants.MUTANTS,
    *node_mutants.MUTANTS,
    *notify_mutants.MUTANTS,
    *read_mutants.MUTANTS,
    *replay_mutants.MUTANTS,
    *schema_mutants.MUTANTS,
    *sequence_mutants.MUTANTS,
)
PLANTS = [*(mutant.plant for mutant in PLANTED), *dead_span_mutants.PLANTS, *row_cache_mutants.PLANTS]


@pytest.mark.parametrize("plant", PLANTS, ids=lambda plant: f"{plant.__module__.rpartition('.')[2]}-{plant.__name__}")
def test_a_fault_can_be_planted(plant: Callable[[pytest.MonkeyPatch], None]) -> None:
    with pytest.MonkeyPatch.context() as patch:
        plant(patch)


def test_a_search_for_a_fault_ends_at_its_time_limit() -> None:
    assert [fault.name for fault in search.planted() if fault.find(-1.0) is not None] == []
