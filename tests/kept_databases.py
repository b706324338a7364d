"""Keeps the database of a closed query engine for the next node of the process, because opening one costs more than most tests.

Two engines never have the same database at the same time.  Node processes open their own, as do engines whose database had an error.
"""

import os
import tempfile
from collections import defaultdict
from pathlib import Path

from dsdb.sql.duckdb.runtime import query_runner
from dsdb.sql.duckdb.runtime.query_runner import DuckdbLimits, DuckdbRunner

KEPT_MAX = 3
"""Most databases to keep for the same limits."""


def install() -> None:
    """Make all query engines of this process do so from now on."""
    opened, close = query_runner._Database, DuckdbRunner.close
    kept: dict[DuckdbLimits, list[query_runner._Database]] = defaultdict(list)
    # The engine creates it when it first needs it.  A database keeps its settings, so it cannot use the directory of one node.
    spill_directory = str(Path(tempfile.gettempdir()) / f"dsdb-tests-{os.getpid()}")

    def take_or_open(limits: DuckdbLimits, _: str) -> query_runner._Database:
        return kept[limits].pop() if kept[limits] else opened(limits, spill_directory)

    def keep_or_close(engine: DuckdbRunner) -> None:
        found, others = engine._database, kept[engine._limits]
        if found is not None and len(found.idle) == engine._limits.connections and len(others) < KEPT_MAX:
            others.append(found)
            engine._database = None
        close(engine)

    query_runner._Database = take_or_open  # type: ignore[assignment,misc]
    DuckdbRunner.close = keep_or_close  # type: ignore[method-assign]
