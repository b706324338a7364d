"""The cases that measure within their own process.  `python -m bench.optimisations.programs NAME` prints a figure for each line of input.

Each imports its own libraries, because these make up its heap.
"""

import gc
import importlib
import os
import sys
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from itertools import chain, pairwise

CACHED_OBJECTS = 300_000
FILE_MIB = 64
"""The size of a memtable."""
FRAME_ROWS = 20_000


def collections() -> Iterator[float]:
    """Yield the longest step of passes over a node's modules and some cached objects.  A node would make one only every ten minutes."""
    from dsdb.env.frozen_cycles import CyclePass

    gc.disable()
    importlib.import_module("dsdb.cli.start")
    cached = [[[number] for number in range(100)] for _ in range(CACHED_OBJECTS // 100)]
    gc.collect()
    gc.freeze()
    while True:
        times = [time.thread_time() for _ in chain([None], CyclePass().steps([sys.modules, cached]), [None])]
        yield 1000 * max(end - begin for begin, end in pairwise(times))


def syncs() -> Iterator[float]:
    """Yield the longest sync of small appends, while a file is written, synced and deleted, as a table file of RocksDB is."""
    from dsdb.storage.file_pacing import PAUSE_S, DeletedFiles, begin_writing

    piece = os.urandom(1 << 20)

    def write_and_free() -> None:
        deleted = DeletedFiles()
        with tempfile.TemporaryFile(buffering=0) as file:
            for number in range(FILE_MIB):
                file.write(piece)
                begin_writing(file, number * len(piece), (number + 1) * len(piece))
                time.sleep(0.005)
            os.fsync(file.fileno())
            deleted.add(file)
            while deleted.sizes:
                deleted.step()
                time.sleep(PAUSE_S)
        time.sleep(2 * PAUSE_S)  # the file system frees the blocks with its next commit

    with tempfile.TemporaryFile(buffering=0) as log, ThreadPoolExecutor(1) as thread:
        while True:
            writing, longest_s = thread.submit(write_and_free), 0.0
            while not writing.done():
                time.sleep(0.005)
                began = time.perf_counter()
                log.write(piece[:200])
                os.fdatasync(log.fileno())
                longest_s = max(longest_s, time.perf_counter() - began)
            writing.result()
            yield 1000 * longest_s


def frames() -> Iterator[float]:
    """Yield the processor time of pandas' `to_sql` through SQLAlchemy, with that of the embedded node."""
    import pandas as pd
    import sqlalchemy

    numbers = pd.Series(range(FRAME_ROWS))
    frame = pd.DataFrame({"id": numbers, "customer": numbers % 1000, "weight": numbers / 2, "city": "city " + (numbers % 100).astype(str)})
    engine = sqlalchemy.create_engine("dsdb://")
    while True:
        frame.head(0).to_sql("sales", engine, index=False, if_exists="replace")
        began_s = time.process_time()
        frame.to_sql("sales", engine, index=False, if_exists="append")
        yield 1000 * (time.process_time() - began_s)


if __name__ == "__main__":
    for _, figure in zip(sys.stdin, globals()[sys.argv[1]]()):
        print(figure, flush=True)
