"""Measures what the history behind the console's graphs costs a node: processor time of a sample, and memory of twelve busy hours.

python -m bench.history
"""

import itertools
import tempfile
import time
import tracemalloc
from functools import partial
from pathlib import Path

import msgspec

from dsdb.env.clock import SystemClock
from dsdb.node.http.history import STEP_S, LoadHistory, read_node
from dsdb.session.statement_outcomes import BOUNDS_S, StatementOutcomes
from dsdb.storage.engine.rocksdb import RocksEngine
from dsdb.txn import TxnCounters

SAMPLES = 5_000
"""More than those of twelve hours."""


def main() -> None:
    """Print the figures."""
    with tempfile.TemporaryDirectory() as name:
        engine, outcomes, clock = RocksEngine.open(Path(name), create=True), StatementOutcomes(), SystemClock()
        clock.now = partial(next, itertools.count(0.0, STEP_S))
        read = partial(read_node, outcomes, TxnCounters(), Path(name), engine)
        history, began = LoadHistory(1, clock, read), time.process_time()
        for _ in range(SAMPLES):
            history.take_sample()
        print(f"a sample of an idle node: {(time.process_time() - began) / SAMPLES * 1000:.2f} ms every {STEP_S:g} s")

        tracemalloc.start()
        history = LoadHistory(1, clock, read)
        for _ in range(SAMPLES):
            for bound in BOUNDS_S:
                outcomes.record(bound * 999, 1000)
            history.take_sample()
        kept, sent = tracemalloc.get_traced_memory()[0], len(msgspec.msgpack.encode(history.samples()))
        print(f"twelve hours with statements in every bucket: {kept / 2**20:.1f} MiB of memory, {sent / 2**10:.0f} KiB in an answer")
        engine.close()


if __name__ == "__main__":
    main()
