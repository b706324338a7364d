"""`python -m tests.peaks.small_budgets start …`: a node whose budgets in bytes are small, so that a few MiB of rows exceed them.

Limits in rows stay as they are, because the search looks for buffers that have only those.  The node may run an earlier version's code.
At SIGUSR1 it returns its free memory to the system.
"""

import importlib
import signal
import sys
from contextlib import suppress
from functools import partial

import msgspec

from dsdb.cli.free_memory import release_free_memory
from dsdb.cli.main import main
from dsdb.env import huge_pages
from dsdb.node import parts
from dsdb.storage.engine.rocksdb import RocksEngine

PART = 16
"""The budgets are this part of their usual size."""
BUDGETS = {
    "backup.incremental": "FILE_BYTES",
    "backup.table_files": "MEMORY_BYTES",
    "backup.writing": "GATHER_BYTES",
    "backup.index_copies": "PART_BYTES",
    "files.folders": "PIECE_BYTES",
    "files.writing": "_GROUP_BYTES",
    "flow.fragment": "QUERY_BYTES",
    "flow.scanning": "BATCH_BYTES",
    "flow.survey": "FEW_BYTES",
    "flow.task": "FILTERED_BYTES",
    "jobs.change_feeds.sinks": "FILE_BYTES",
    "jobs.subscriptions.applier": "BATCH_BYTES",
    "publishing.sorted_changes": "RUN_BYTES",
    "sql.ddl.tables.online.index_backfill": "CHUNK_BYTES",
    "sql.duckdb.runtime.query_runner": "RESULT_BATCH_BYTES",
    "sql.execute.operators.bulk_limits": "GATHER_BYTES BLOCK_BYTES_MAX BLOCK_BYTES_MIN SPAN_BYTES",
    "sql.execute.operators.duckdb_runs": "PART_BYTES_MAX",
    "sql.execute.writes.many_references": "JOINED_BYTES SINGLE_KEYS_BYTES",
    "sql.execute.writes.touched_keys": "MEMORY_BYTES",
    "sql.history.table_changes": "PAGE_BYTES",
    "sql.resources.mapped_files": "RESIDENT_BYTES_MAX LOOK_S",
    "sql.session.state.cursors": "KEPT_BYTES_MAX",
    "sql.table.kept_columns": "MEMORY_BYTES",
    "storage.batch_sizes": "BATCH_BYTES",
    "storage.columnar.scans.duckdb_scan": "TABLE_BYTES_MAX",
    "storage.columnar.scans.expansion": "EXPANDED_BYTES_MAX",
    "store.evaluation.changed_rows": "CHANGED_BYTES_MAX",
    "store.evaluation.evaluate": "EXPANDED_BYTES_MAX",
    "store.maintenance.folding": "CACHE_BYTES",
    "store.state.block_merging": "CACHE_BYTES",
    "txn.range_reads": "SCAN_BYTES_MAX",
    "txn.reads": "EXPANDED_BYTES_MAX",
}
SESSION_BYTES, ROCKSDB_BYTES, MESSAGE_BYTES = 16 << 20, 2 << 20, 256 << 10

if __name__ == "__main__":
    for module_name, names in BUDGETS.items():
        with suppress(ModuleNotFoundError):
            values = vars(importlib.import_module(f"dsdb.{module_name}"))
            values.update({name: type(values[name])(values[name] / PART) for name in names.split() if name in values})
    usual = parts.limits_of_node
    parts.limits_of_node = lambda size: msgspec.structs.replace(usual(size), memory_bytes_max=2 * SESSION_BYTES, batch_bytes=MESSAGE_BYTES)
    RocksEngine.open = partial(RocksEngine.open, cache_bytes=ROCKSDB_BYTES, write_buffer_bytes=ROCKSDB_BYTES)
    # A pass adds up to a sixteenth of the heap, to whichever case runs then.
    huge_pages.has_huge_pages = lambda: False
    signal.signal(signal.SIGUSR1, lambda *_: release_free_memory())
    main(sys.argv[1:], prog_name="dsdb")
