"""Cuts the rows of a round into pieces, after each of which a changefeed notes its progress.

Invariants:
- All changes of a row are in one piece, so a feed continues at a key.
- The cuts depend only on the rows, not on the batches in which they arrive.  So a repeated piece replaces its files with the same rows.
"""

from collections.abc import Iterator

from dsdb.sql.history.table_changes import ChangedRows


class Cutter:
    """Cuts one stream of rows.  rows_min: size of each piece but the last."""

    def __init__(self, rows_min: int) -> None:
        self._rows_min = rows_min
        self._count = 0
        """Rows of the current piece."""

    def cut(self, rows: ChangedRows) -> Iterator[ChangedRows | bytes]:
        """Yield the next rows, and between two pieces the first key of the later one."""
        begin, end = 0, rows.batch.num_rows
        while rows.key_at is not None and (at := begin + max(self._rows_min - self._count, 0)) < end:
            while 0 < at < end and rows.key_at(at) == rows.key_at(at - 1):
                at += 1
            if at == end:
                break
            if at > begin:
                yield _part(rows, begin, at)
            yield rows.key_at(at)
            begin, self._count = at, 0
        self._count += end - begin
        if begin < end:
            yield _part(rows, begin, end)


def _part(rows: ChangedRows, begin: int, end: int) -> ChangedRows:
    return ChangedRows(rows.batch[begin:end], None if rows.row_ids is None else rows.row_ids[begin:end])
