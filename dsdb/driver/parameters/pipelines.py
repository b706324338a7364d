"""Packs the rows of `executemany` into pipelines: messages that are sent together, before the first answer is read.

    chunks of rows ─▶ groups of rows with the same types ─▶ an Execute for each, with `runs`
                                                            └▶ an Execute for each row, if the node is older than that field

Invariants:
- If a row cannot be converted, or the iterator fails, the earlier chunks are still sent.
- A message has at most MESSAGE_BYTES of values, and no more than the node accepts, unless it has a single row.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import Any

import msgspec

from dsdb.driver.adapt import dump_rows
from dsdb.driver.outcomes import encode_execute
from dsdb.driver.wire import Wire
from dsdb.errors import DatabaseError
from dsdb.protocol.messages import Execute
from dsdb.sql.ports.transaction_status import Begin

CHUNK_ROWS = 256
"""Rows that are converted together."""
PIPELINE_ROWS_MAX = 2_048
"""Rows of one pipeline."""
MESSAGES_MAX = 256
"""Messages of a pipeline with several chunks.  Their answers must fit into the sockets' buffers while the client still sends."""
MESSAGE_BYTES = 64 << 10
"""Size of the values of a message, and of a pipeline with several chunks.  This size does not count towards a session's memory."""
_HEAD_BYTES = 64
"""Most bytes of an Execute besides its text, types and values."""


class Runs(msgspec.Struct):
    """Rows whose parameters have the same types.  values: of one row after those of the other; size: their bytes on the wire."""

    types: bytes
    values: list[Any]
    count: int
    size: int


def pipelines(chunks: Iterable[Sequence[Sequence[Any]]], runs_max: int) -> Iterator[list[Runs]]:
    """Convert chunks of rows, and join them to pipelines.  runs_max: of the node.  Raises the errors of `dump_rows` and of the iterator."""
    pipeline: list[Runs] = []
    rows = size = 0
    rows_max = min(PIPELINE_ROWS_MAX, MESSAGES_MAX * runs_max)
    try:
        for chunk in chunks:
            stretches = packed(chunk)
            more = sum([runs.size for runs in stretches])
            if pipeline and (size + more > MESSAGE_BYTES or len(pipeline) + len(stretches) > MESSAGES_MAX):
                yield pipeline
                pipeline, rows, size = [], 0, 0
            _extend(pipeline, stretches)
            rows, size = rows + len(chunk), size + more
            # Take no further chunk from the iterator if one like this would not fit.
            if rows + CHUNK_ROWS > rows_max or size + more > MESSAGE_BYTES:
                yield pipeline
                pipeline, rows, size = [], 0, 0
    except BaseException as error:
        # After Ctrl-C nothing more is sent.
        if pipeline and isinstance(error, Exception):
            yield pipeline
        raise
    if pipeline:
        yield pipeline


def packed(rows: Sequence[Sequence[Any]]) -> list[Runs]:
    """Convert rows to one pipeline.  Raises the errors of `dump_rows`."""
    return [Runs(types, values, count, _size_of(values)) for types, values, count in dump_rows(rows)]


def _size_of(values: list[Any]) -> int:
    try:
        return len(msgspec.msgpack.encode(values))
    except UnicodeEncodeError, msgspec.EncodeError:
        # So the chunk gets its own pipeline, whose encoding reports the error.
        return MESSAGE_BYTES + 1


def _extend(pipeline: list[Runs], stretches: list[Runs]) -> None:
    if pipeline and pipeline[-1].types == stretches[0].types:
        last, first = pipeline[-1], stretches.pop(0)
        last.values += first.values
        last.count, last.size = last.count + first.count, last.size + first.size
    pipeline += stretches


def encode_pipeline(wire: Wire, sql: str, pipeline: Sequence[Runs], begin: Begin) -> tuple[list[int], bytes]:
    """Encode a pipeline as chained statements.  Return their streams and frames.  Raises as `encode_execute`."""
    # A character takes up to four bytes.
    room = wire.welcome.request_bytes_max - 4 * len(sql) - _HEAD_BYTES
    # Only a text without parameters can have several statements, and those cannot share a message.
    runs_max = 1 if ";" in sql and not pipeline[0].types else wire.welcome.runs_max
    parts = [part for runs in pipeline for part in _parts(runs, runs_max, min(MESSAGE_BYTES, room - len(runs.types)))]
    streams = [wire.side.open_stream() for _ in parts]
    executes = [
        Execute(stream=stream, sql=sql, types=part.types, values=part.values, chained=at > 0, begin=begin, runs=part.count)
        for at, (stream, part) in enumerate(zip(streams, parts))
    ]
    try:
        return streams, b"".join([encode_execute(wire, execute) for execute in executes])
    except DatabaseError:
        for stream in streams:
            wire.side.drop_stream(stream)
        raise


def _parts(runs: Runs, count_max: int, size_max: int) -> Iterator[Runs]:
    """Cut rows into the parts that fit into one message each."""
    if runs.count == 1 or (runs.count <= count_max and runs.size <= size_max):
        yield runs
        return
    step, width = min(count_max, (runs.count + 1) // 2), len(runs.types)
    for begin in range(0, runs.count, step):
        values = runs.values[begin * width : (begin + step) * width]
        yield from _parts(Runs(runs.types, values, min(step, runs.count - begin), _size_of(values)), count_max, size_max)
