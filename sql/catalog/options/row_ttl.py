"""The row TTL of a table: when its rows expire, and when a job deletes them.

Not here: its options in SQL (`dsdb.sql.bind.definitions.row_ttl`), and the job (`dsdb.jobs.row_ttl`).
"""

import msgspec

DEFAULT_CRON = "@hourly"
DEFAULT_BATCH_ROWS = 10_000
"""Enough for a DELETE by blocks, and few enough that its transaction lasts for a fraction of a second."""


class RowTtl(msgspec.Struct, frozen=True, kw_only=True):
    """A part of a table's descriptor."""

    expression: str
    """Stored text that gives the time at which a row expires; NULL: never."""
    cron: str = DEFAULT_CRON
    is_paused: bool = False
    batch_rows: int = DEFAULT_BATCH_ROWS
    """Most rows, expired or not, that one transaction examines."""
