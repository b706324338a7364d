"""Loads what requests will read, on a store whose disk is slow (`dsdb.store.shared.disk_reads`).

    a read or a scan            is evaluated again after each miss, because it has no effect before its reply
    a write or a locked read    is rehearsed: its keys are looked up, and the results dropped; then its handler runs, once

Invariants:
- A rehearsal holds no latch, takes no lock and records nothing.  What it leaves out, the handler reads in the event loop.
"""

from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from enum import IntEnum
from functools import partial
from itertools import zip_longest
from typing import TypeAlias

from msgspec.structs import replace

from dsdb.kv.intent_requests import PrewriteRequest, StageRequest
from dsdb.kv.lock_requests import LockedReadRequest
from dsdb.kv.requests import (
    NODE_COMMIT_ITEMS_MAX,
    CommitRequest,
    NodeCommitRequest,
    ReadRequest,
    RefreshRequest,
    Request,
    ScanRequest,
    Write,
)
from dsdb.large_imports import deferrable_imports
from dsdb.scheduler import turn
from dsdb.storage.encoding.references import decode_references, has_references, missing_names
from dsdb.storage.errors import StorageError
from dsdb.storage.keys import TABLE_PREFIX, Span, key_after
from dsdb.storage.timestamp import MAX_TIMESTAMP
from dsdb.storage.wanted_columns import WantedColumns
from dsdb.store.requests.commits import SLICE_KEYS
from dsdb.store.shared.context import StoreContext
from dsdb.store.shared.disk_reads import DiskReads

with deferrable_imports():
    from dsdb.storage import large_values


class Need(IntEnum):
    """What a request reads of a key."""

    CHANGES = 0
    """Recent versions, which are in the delta."""
    EXISTENCE = 1
    ROW = 2
    LISTED = 3
    """The key is the name of a large value, which a write checks."""


Lookup: TypeAlias = tuple[bytes, Need | WantedColumns]
"""A key, and what is read of it.  Columns stand for the row with their large values."""


async def run_read[T](disk: DiskReads, request: ReadRequest | ScanRequest, evaluate: Callable[[ReadRequest | ScanRequest], T]) -> T:
    """Evaluate a read until it misses nothing."""
    if isinstance(request, ReadRequest):
        return await disk.run(lambda keys: evaluate(replace(request, keys=tuple(keys))), request.keys, request)

    def scan(scans: Sequence[tuple[Span, int, bool]]) -> T:
        (span, rows_max, reverse), *more = scans
        return evaluate(replace(request, span=span, rows_max=rows_max, reverse=reverse, more=tuple(more)))

    return await disk.run(scan, [(request.span, request.rows_max, request.reverse), *request.more], request)


def lookups_of(request: Request) -> list[Lookup]:
    """Return the keys that the handler of a request looks up, unless it is a plain read."""
    match request:
        case CommitRequest():
            return _of_writes(request.writes)
        case NodeCommitRequest():
            rows = [key for part in request.parts if part.digests is not None for key in part.digests.keys]
            rows += [key for part in request.parts for key, _ in part.present]
            return [*_of_writes([write for part in request.parts for write in part.writes]), *[(key, Need.ROW) for key in rows]]
        case PrewriteRequest():
            own = [(key, Need.EXISTENCE if absent else Need.CHANGES) for key, absent in zip_longest(request.keys, request.absent) if key]
            return [*own, *_of_references(zip(request.keys, request.values))]
        case StageRequest():
            return [*[(key, Need.CHANGES) for key in request.laid], *_of_references(zip(request.laid, request.values))]
        case RefreshRequest():
            return [(start, Need.CHANGES) for start, end in request.spans if end == key_after(start)]
        case LockedReadRequest():
            return [(key, Need.ROW if request.write_modes else request.wanted) for key in request.keys]
        case _:
            return []


def _of_writes(writes: Sequence[Write]) -> list[Lookup]:
    own = [(write.key, Need.EXISTENCE if write.must_be_absent or len(writes) > NODE_COMMIT_ITEMS_MAX else Need.CHANGES) for write in writes]
    return [*own, *_of_references([(write.key, write.value) for write in writes])]


def _of_references(rows: Iterable[tuple[bytes, bytes | None]]) -> list[Lookup]:
    referring = [row for key, row in rows if row and has_references(row) and key >= TABLE_PREFIX]
    return [(name, Need.LISTED) for row in referring for name in decode_references(row).names]


def is_warm(context: StoreContext, lookups: Sequence[Lookup]) -> bool:
    """Tell whether some lookups are few, and need no disk."""
    return not lookups or (len(lookups) <= SLICE_KEYS and bool(context.disk_reads.if_cached(partial(_rehearse, context, lookups))))


async def warm(context: StoreContext, lookups: Sequence[Lookup]) -> None:
    """Load the data of some lookups."""
    for at in range(0, len(lookups), SLICE_KEYS):
        if at:
            await turn(is_urgent=True)
        await context.disk_reads.run(partial(_rehearse, context), lookups[at : at + SLICE_KEYS])


def _rehearse(context: StoreContext, lookups: Sequence[Lookup]) -> bool:
    with suppress(StorageError):  # the handler reports it, if it concerns the request
        if rows := {key: need for key, need in lookups if need is Need.ROW or not isinstance(need, Need)}:
            for (key, need), state in zip(rows.items(), context.folded_rows.newest(list(rows))):
                if not isinstance(need, Need) and state.value and has_references(state.value) and key >= TABLE_PREFIX:
                    large_values.find(context.engine, missing_names(state.value, need))
        if names := [name for name, need in lookups if need is Need.LISTED]:
            large_values.sizes(context.engine, names)
        if keys := sorted({key for key, need in lookups if need is Need.CHANGES or need is Need.EXISTENCE}):
            context.folded_rows.key_states(keys, MAX_TIMESTAMP, {key for key, need in lookups if need is Need.EXISTENCE})
    return True
