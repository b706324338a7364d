"""Finds the large values that a store has lost, or keeps without a row (rule 67)."""

from dsdb.storage import large_values
from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.caches.column_cache import ColumnCache
from dsdb.storage.engine.port import Reader
from dsdb.storage.keys import EVERYTHING
from dsdb.store.state.stored_state import ReplicaKeys, range_ids, read_installing, read_replicated
from dsdb.store.state.value_references import live_names
from tests.checkers.history import Violation


def stored_names(engine: Reader) -> set[bytes]:
    """Return the names of all values of a store."""
    return {name for payloads in large_values.stored_payloads(engine, EVERYTHING) for name in payloads}


def check_large_values(engine: Reader) -> set[bytes]:
    """Return the orphans, which the next garbage collection removes.  Raises Violation if a value is lost, or lies in no replica."""
    rest, orphans = stored_names(engine), set[bytes]()
    for range_id in range_ids(engine):
        keys = ReplicaKeys(range_id)
        if (state := read_replicated(engine, keys)) is None:
            continue
        span = state.descriptor.span
        rest -= (own := set(filter(span.contains, rest)))
        if read_installing(engine, keys) is None:
            live = {name for names in live_names(Blocks(engine, ColumnCache()), keys, span, state.threshold) for name in names}
            if lost := live - own:
                raise Violation(f"range {range_id} has lost large values: {sorted(lost)}")
            orphans |= own - live
    if rest:
        raise Violation(f"large values lie in no replica: {sorted(rest)}")
    return orphans
