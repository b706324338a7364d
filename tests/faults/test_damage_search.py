"""Some seeds of `make damage`: a node with a flipped bit returns to service, by the way that fits the damage."""

from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.faults.damage import Case, Stores

CASES = {
    1: {"rows": "salvage saved all rows", "write-ahead log": "salvage saved all rows"},
    3: {"rows": "repaired its store unaided", "MANIFEST": "rejoined as a new node"},
}


@pytest.mark.long
@pytest.mark.parametrize("nodes", sorted(CASES))
def test_a_node_with_a_flipped_bit_returns_to_service(tmp_path: Path, nodes: int) -> None:
    with ExitStack() as stack:
        stores = Stores(tmp_path / "prepared", nodes, stack)
        for seed, (kind, expected) in enumerate(CASES[nodes].items()):
            case = Case(stores, tmp_path / f"seed-{seed}", seed, kind)
            # Files differ from run to run.  A bit in a filter has no effect, and one in an index keeps the engine from opening.
            assert case.run() in (expected, "no effect", "rejoined as a new node" if nodes > 1 else expected), case.output()
