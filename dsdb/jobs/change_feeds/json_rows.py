"""The rows of a round as JSON, for sinks that limit the size of a message."""

import io
from collections.abc import Iterator
from typing import Any

import pyarrow as pa

from dsdb.files.writing import JsonLinesWriter, json_value
from dsdb.jobs.change_feeds.rounds import RefusedError, Round
from dsdb.storage.batch_sizes import MESSAGE_BYTES, cut

ROWS = 1_000
"""Rows that are converted to JSON at once."""
KEY_CHARS_MAX = 150
"""Longest key in a message about a row."""


class _KeyWriter(JsonLinesWriter):
    """Writes the values of each row as an array."""

    def _line(self, row: tuple[Any, ...]) -> str:
        return f"[{', '.join([json_value(value, column.type) for value, column in zip(row, self._columns)])}]\n"


class JsonRows:
    """Some rows.  lines: an object for each."""

    def __init__(self, batch: pa.RecordBatch, work: Round, row_ids: pa.Array | None) -> None:
        self._batch = batch
        self._row_ids = row_ids
        self._round = work
        self._key = [[column.name for column in work.columns].index(name) for name in work.key]
        self.lines = self._written(JsonLinesWriter, list(range(len(work.columns))), batch)

    def keys(self) -> list[bytes]:
        """Return the primary key of each row as an array.  Without one it has the row's hidden number, if that was given."""
        if self._row_ids is not None:
            # As a string, because it may have more digits than readers of JSON keep.
            return [b'["%d"]' % number for number in self._row_ids.to_pylist()]
        return self._written(_KeyWriter, self._key, self._batch) if self._key else [b"[]"] * len(self.lines)

    def kinds(self) -> list[str]:
        """Return `_change` of each row."""
        return list(self._batch.column(self._batch.num_columns - 2).to_pylist())

    def without_values(self, at: int) -> bytes:
        """Return the object for a row that is too large: its key, `_change`, `_timestamp`, and its size in `_omitted_bytes`."""
        width = len(self._round.columns)
        [line] = self._written(JsonLinesWriter, [*self._key, width - 2, width - 1], self._batch.slice(at, 1))
        return line[:-1] + b', "_omitted_bytes": %d}' % len(self.lines[at])

    def _written(self, writer: type[JsonLinesWriter], places: list[int], batch: pa.RecordBatch) -> list[bytes]:
        out = io.BytesIO()
        writer(out, [self._round.columns[place] for place in places]).write(batch.select(places))
        return out.getvalue().splitlines()


def json_rows(batch: pa.RecordBatch, work: Round, row_ids: pa.Array | None = None) -> Iterator[JsonRows]:
    """Convert a batch, some rows at a time."""
    begin = 0
    for part in cut(batch, MESSAGE_BYTES, ROWS):
        yield JsonRows(part, work, None if row_ids is None else row_ids.slice(begin, len(part)))
        begin += len(part)


def too_large(key: bytes, size: int, limit: str, remedy: str) -> RefusedError:
    """Return the error for a row that a sink cannot take."""
    return RefusedError(
        f"the row with the key {key.decode()[:KEY_CHARS_MAX]} has {size} bytes, more than {limit}.  {remedy}, "
        "or send only the keys of such rows: ALTER CHANGEFEED ... SET (large_rows 'key')."
    )
