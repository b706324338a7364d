"""The numbers of rows that decide how a large write is done.

Read them as attributes of this module, so that a test can lower them and take every path with few rows.
"""

ROWS_ONE_BY_ONE_MAX = 2_048
"""A write of more rows of a query works on Arrow columns."""
CALLS_MIN = 4
"""So many calls of a routine are worth a batch."""
CALLS_GATHERED = 8_192
"""Rows of a query whose calls form one batch."""
JOINED_RUNS_MIN = 512
"""So many runs of a query in a batch of calls are worth a join."""
ENTRIES_MIN = 8_192
COMMITTED_KEYS_MAX = 24_576
"""Single rows that have so many keys write their index entries as blocks, once the transaction has more keys than suit one commit."""
LOOKED_UP_KEYS_MAX = 10_000
"""This many keys are looked up without a scan.  A transaction records these reads exactly, so writes between them are no conflict."""
GATHER_ROWS = 65_536
GATHER_BYTES = 16 << 20
"""Rows, or bytes of Arrow data, that are computed and sorted together, and written as some blocks."""
ENTRIES_GATHERED = 16
"""The factor for index entries that are sorted together.  They are small, and come in no order, so fewer need to wait in a file."""
BLOCK_ROWS_MAX = 16_384
BLOCK_BYTES_MAX = 8 << 20
"""Largest block, in rows and bytes of Arrow data.  Folding has the same limits."""
BLOCK_ROWS_MIN = 2_048
BLOCK_BYTES_MIN = 1 << 20
"""Fewer rows are not worth a block, unless they have this many bytes."""
PART_BLOCK_ROWS_MIN = 512
"""The same for a part of a schema change's work, which stays small beside writers."""
SPAN_BYTES = 32 << 20
"""Unsorted rows that are read from their file and sorted together."""
