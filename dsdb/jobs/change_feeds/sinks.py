"""Where the rows of a changefeed go: files in a directory, an HTTP server (`http_sink`), or a Kafka topic (`kafka_sink`).

    DIRECTORY/00471304160130105344-00001.jsonl      timestamp of the round, number of the file in it

Invariants:
- `flush` and `end` return when the sink has everything: files are complete and synced, and the server has answered each request with 2xx.
- Files in the order of their names have the changes of each row in their order, if repetitions are left out.
- An unfinished local file has its node's id in its name.  The next node of the feed removes it, so the former one cannot complete it.

All methods block, so they run in worker threads.  Those that return `Effects` work only while the caller iterates.
"""

import re
import zlib
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from typing import Any, Protocol

import numpy as np
import numpy.typing as npt
import pyarrow as pa
import pyarrow.compute as pc

from dsdb.errors import DatabaseError
from dsdb.files.folders import Folder
from dsdb.files.locations import url_parts
from dsdb.files.options import FileOptions
from dsdb.files.writing import PARTIAL, created, writer_of
from dsdb.jobs.change_feeds.http_sink import HttpSink
from dsdb.jobs.change_feeds.kafka_sink import KafkaSink
from dsdb.jobs.change_feeds.rounds import NO_ROUND, RefusedError, Round, SinkError
from dsdb.jobs.job_claim import Effects
from dsdb.protocol.messages import Column
from dsdb.sql.admin import feed_commands
from dsdb.sql.catalog.jobs.change_feeds import ChangeFeed
from dsdb.sql.errors import InvalidParameterError
from dsdb.sql.history.table_changes import ChangedRows
from dsdb.sql.rows.row_structs import as_texts
from dsdb.sql.types.builtin.vectors import vector_type
from dsdb.sql.types.vector_arrays import as_lists
from dsdb.storage.encoding.array_lists import headers_in

FILE_BYTES = 64 << 20
"""Bytes of the values in one file.  A larger round becomes several files."""


class Sink(Protocol):
    """Takes the rows of one round after the other."""

    piece_rows: int
    """Rows after which the feed notes its progress."""
    files: int
    """Files of the round so far."""

    def begin(self, work: Round, files: int) -> Effects:
        """Begin a round, or continue it after some files.  What is left of an unfinished one is dropped."""

    def write(self, rows: ChangedRows) -> Effects:
        """Send rows, or keep them until `flush` or `end`.  Raises SinkError."""

    def flush(self) -> Effects:
        """End when the sink has the rows so far.  Raises SinkError."""

    def end(self) -> Effects:
        """End the round.  Raises SinkError."""

    def close(self) -> None:
        """Drop an unfinished round."""


def sink_of(feed: ChangeFeed, *, is_shared: bool) -> Sink:
    """Return the sink of a changefeed.  is_shared: another one has the same place.

    Raises RefusedError for a bad URL, which version 0.1.0 may have stored.
    """
    try:
        if feed.format == feed_commands.HTTP:
            return HttpSink(feed)
        return KafkaSink(feed) if feed.format == feed_commands.KAFKA else FileSink(feed, is_shared=is_shared)
    except InvalidParameterError as error:
        raise RefusedError(f"{error}.  Mend it with ALTER CHANGEFEED ... INTO.") from error


def _with_labels(batch: pa.RecordBatch, columns: Sequence[Column]) -> pa.RecordBatch:
    """Return a batch in which enums and rows are texts, and so is a column with an array that is not flat.  Vectors are lists."""
    for place, column in enumerate(columns):
        item = column.type.element or column.type
        if item.labels is not None or item.is_row or (column.type.is_array and headers_in(batch.column(place))):
            batch = batch.set_column(place, column.name, as_texts(batch.column(place), column.type))
        elif vector_type(item):
            batch = batch.set_column(place, column.name, as_lists(batch.column(place), column.type))
    return batch


def _value_sizes(array: pa.Array) -> npt.NDArray[np.int64]:
    """Estimate the bytes of each value.  Unlike `nbytes`, the result does not depend on the array that holds it."""
    sizes = np.full(len(array), 8, np.int64)
    if pa.types.is_string(array.type) or pa.types.is_binary(array.type):
        sizes += pc.binary_length(array).fill_null(0).to_numpy()
    elif pa.types.is_list(array.type):
        totals = np.concatenate([[0], _value_sizes(array.flatten()).cumsum()])
        sizes += np.diff(totals[pc.list_value_length(array).fill_null(0).to_numpy().cumsum()], prepend=0)
    return sizes


class FileSink:
    """Writes files.  A round without changes writes none."""

    piece_rows = 250_000

    def __init__(self, feed: ChangeFeed, *, is_shared: bool) -> None:
        self._feed = feed
        self._suffix = f"-{zlib.crc32(feed.key):08x}.{feed.format}" if is_shared else f".{feed.format}"
        """Of its files.  Two feeds may have rounds of the same timestamp, and must not replace each other's files."""
        self._is_tidy = False
        self._round = NO_ROUND
        self.files = 0
        self._file = ExitStack()
        self._writer: Any = None
        self._types: list[pa.DataType] = []
        """Of the columns in the current file."""
        self._size = 0

    def begin(self, work: Round, files: int) -> Effects:
        """Begin a round.  Before the first one, remove the unfinished file of a node that was killed or paused."""
        self.close()
        self._round, self.files = work, files
        if not self._is_tidy:
            yield
            with suppress(DatabaseError):  # a write will report it
                self._tidy()
                self._is_tidy = True

    def _tidy(self) -> None:
        folder, own = Folder(self._feed.place), re.compile(rf"\d{{20}}-\d{{5,}}{re.escape(self._suffix)}(\.\d+)?{re.escape(PARTIAL)}")
        is_local = url_parts(self._feed.place) is None or self._feed.place.lower().startswith("file:")
        for name in filter(own.fullmatch, folder.sizes() if is_local else ()):
            folder.remove(name)

    def write(self, rows: ChangedRows) -> Effects:
        """Write rows to the current file, and to further ones if it gets full."""
        # A repeated piece may come in other batches.  Its files must end at the same rows, or a reader of the earlier ones would miss some.
        sizes, begin = sum(map(_value_sizes, rows.batch.columns), np.zeros(rows.batch.num_rows, np.int64)), 0
        while begin < len(sizes):
            end = begin + int(sizes[begin:].cumsum().searchsorted(FILE_BYTES - self._size)) + 1
            yield from self._write(rows.batch[begin:end], int(sizes[begin:end].sum()))
            begin = end

    def _write(self, batch: pa.RecordBatch, size: int) -> Effects:
        with self._reporting():
            written = batch if self._feed.format == "jsonl" else _with_labels(batch, self._round.columns)
            if written.schema.types != self._types:
                yield from self.flush()
            if self._writer is None:
                self._open(written.schema)
            self._writer.write(written)
            self._size += size
            if self._size >= FILE_BYTES:
                yield from self.flush()

    def flush(self) -> Effects:
        """Complete the current file."""
        if self._writer is not None:
            with self._reporting():
                self._writer.finish()
                yield
                self._file.close()
            self._writer, self._size = None, 0

    def end(self) -> Effects:
        """Complete the current file."""
        return self.flush()

    @contextmanager
    def _reporting(self) -> Iterator[None]:
        """Remove the unfinished file after any failure, and raise SinkError."""
        try:
            yield
        except Exception as error:  # raises bare Exception: file systems have their own errors
            self.close()
            raise SinkError(str(error)) from error

    def _open(self, schema: pa.Schema) -> None:
        self.files += 1
        name = f"{self._round.until:020}-{self.files:05}{self._suffix}"
        folder = Folder(self._feed.place)
        folder.make()
        # The feed repeats a failed piece itself, and can be paused meanwhile.
        out = self._file.enter_context(created(folder.file(name, retries=False), suffix=f".{self._feed.node_id}{PARTIAL}"))
        self._writer, self._types = writer_of(out, FileOptions(format=self._feed.format), self._round.columns, schema), schema.types

    def close(self) -> None:
        """Remove the unfinished file."""
        self._writer, self._size = None, 0
        file, self._file = self._file, ExitStack()
        file.__exit__(SinkError, SinkError("the round was not finished"), None)
