"""Limits under which blocks of a few rows have several pages and several runs."""

import contextlib
from collections.abc import Iterator
from unittest import mock

from dsdb.storage.columnar.blocks import runs
from dsdb.storage.columnar.folding import maintenance, merge_changes
from dsdb.storage.columnar.format import pages, row_pages

SMALL_LIMITS = (
    (pages, "PAGE_BYTES", 24),
    (row_pages, "ROW_PAGE_BYTES", 100),
    (runs, "LATER_PERCENT", range(50, 600)),
    (runs, "RUNS_MAX", 3),
    (runs, "ENDINGS_MAX", 4),
    (merge_changes, "RUN_ROWS_MIN", 1),
    (maintenance, "LATER_PART", 2),
)


@contextlib.contextmanager
def small_pages() -> Iterator[None]:
    """Apply the limits to the whole process."""
    with contextlib.ExitStack() as stack:
        for module, name, value in SMALL_LIMITS:
            stack.enter_context(mock.patch.object(module, name, value))
        yield
