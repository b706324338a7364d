"""Whatever the order of reports, exactly the ranges that were merged are found."""

import random

import pytest
from msgspec.structs import replace

from dsdb.coordinator.store_reports import MergedRanges
from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.ids import RangeId
from dsdb.raft.messages import ReplicaId

KEYS = 12


def history(chance: random.Random) -> tuple[list[RangeDescriptor], list[RangeDescriptor]]:
    """Split, merge and move ranges.  Return the current descriptors, and all that there were."""
    current = [RangeDescriptor(RangeId(1), b"", bytes([KEYS]), 1, (), ReplicaId(1))]
    past = list(current)
    for new_id in range(2, 30):
        key = bytes([chance.randrange(KEYS)])
        at, desc = next((at, desc) for at, desc in enumerate(current) if desc.span.contains(key))
        later = replace(desc, generation=desc.generation + 1)
        if chance.random() < 0.3:
            current[at] = later
        elif key != desc.start_key:
            current[at : at + 1] = [replace(later, end_key=key), replace(later, range_id=RangeId(new_id), start_key=key)]
        else:
            left = current[at - 1]
            current[at - 1 : at + 1] = [replace(left, end_key=desc.end_key, generation=max(left.generation, desc.generation) + 1)]
        past += current
    return current, past


@pytest.mark.parametrize("stale", [3, 30])
def test_stale_and_current_descriptors_in_any_order(stale: int) -> None:
    for seed in range(300):
        chance = random.Random(seed)
        current, past = history(chance)
        reports = current + chance.sample(past, stale)
        chance.shuffle(reports)
        merged, newest, found = MergedRanges(), dict[RangeId, RangeDescriptor](), list[RangeId]()
        for desc in reports:
            newest[desc.range_id] = max(desc, newest.get(desc.range_id, desc), key=lambda one: one.generation)
            found += merged.put(newest[desc.range_id])
        assert sorted(found) == sorted(merged.successors) == sorted(newest.keys() - {desc.range_id for desc in current}), seed
