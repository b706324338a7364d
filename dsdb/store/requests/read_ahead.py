"""Serves the requests of other nodes, and adds to a read the rows that its gateway will ask for next.  So a small join is one message.

Invariants:
- Each added row comes from an ordinary local read of the same attempt at the same timestamp, so rules 3 and 4 hold for it.  The rows
  added to a latched reply are latched at the same moment (rule 62).  If a range here refuses that, the whole read takes a timestamp.
- It never fails for an added row, and waits only for the disk.  It leaves the row out, and the gateway asks for it.
"""

from bisect import bisect_left
from collections.abc import Iterable
from functools import partial
from itertools import islice
from operator import itemgetter
from typing import Protocol

import msgspec
from msgspec.structs import replace

from dsdb.env.pending import Pending
from dsdb.kv.ids import AttemptId
from dsdb.kv.requests import ReadAhead, ReadReply, ReadRequest, Reply, Request, ScanReply, ScanRequest
from dsdb.storage.encoding.lookups import Lookups, compile_chain
from dsdb.storage.engine.cache_misses import CacheMiss
from dsdb.storage.errors import CorruptionError, ValueRangeError
from dsdb.storage.keys import prefix_span
from dsdb.storage.timestamp import Timestamp
from dsdb.storage.wanted_columns import WantedColumns
from dsdb.store.evaluation.operation import Started
from dsdb.store.requests.cold_requests import run_read
from dsdb.store.requests.local_reads import LocalReads

ROWS_MAX = 64
"""A read of more rows gets none added: a further message costs little beside so many."""
SCANNED_ROWS_MAX = 4 * ROWS_MAX
"""Of all spans of a step, which get equal shares."""
BYTES_MAX = 256 * 1024
"""Of the added values."""
_READS = (ReadRequest, ScanRequest)


class ServingStore(Protocol):
    """The methods of `Store` that this module uses."""

    def try_start(self, request: Request) -> Started:
        """Serve or begin a request that needs no wait."""

    async def serve(self, request: Request) -> Reply:
        """Serve any request."""


class ReadAheadServer:
    """One for each store."""

    def __init__(self, store: ServingStore, local: LocalReads) -> None:
        self._store, self._local, self._disk = store, local, local.disk

    def try_start(self, request: Request) -> Started:
        """Do as `Store.try_start`, and read ahead."""
        if not isinstance(request, _READS):
            return self._store.try_start(request)
        if self._disk.is_slow and self._disk.guard.loaded is None:
            return self._disk.if_cached(partial(self.try_start, request), request)
        reply = self._store.try_start(request)
        return self._extended(request, reply) if request.lookups is not None and isinstance(reply, (ReadReply, ScanReply)) else reply

    async def serve(self, request: Request) -> Reply:
        """Do as `Store.serve`, and read ahead."""
        if self._disk.is_slow and isinstance(request, _READS):
            # Only `try_start` gives latched replies, which save the gateway a timestamp.
            started = await run_read(self._disk, request, self.try_start)
            if started is not None:
                assert not isinstance(started, Pending), "a read proposes nothing"
                return started
        reply = await self._store.serve(request)
        if not isinstance(reply, (ReadReply, ScanReply)):
            return reply
        extend = partial(self._extended, request, reply)
        return (self._disk.if_cached(extend) if self._disk.is_slow else extend()) or reply

    def _extended(self, request: Request, reply: ReadReply | ScanReply) -> Reply | None:
        """Add rows to a reply.  Return None if they need a timestamp, which `serve` takes.  That saves the gateway two requests."""
        if not isinstance(request, _READS) or request.lookups is None:
            return reply
        if isinstance(request, ReadRequest):
            rows: Iterable[tuple[bytes, bytes | None]] = zip(request.keys, reply.values)
        else:
            assert isinstance(reply, ScanReply)
            rows = (row for part in (reply, *reply.more) for row in zip(part.keys, part.values))
        rows = list(islice(rows, ROWS_MAX + 1))
        if len(rows) > ROWS_MAX:
            return reply
        reader = _Reader(self._local, request.attempt, reply.ts, reply.valid_to)
        try:
            ahead = reader.follow(request.lookups, rows)
        except CorruptionError, ValueRangeError:
            return reply  # the gateway meets the same error if it needs the row
        return None if reader.needs_timestamp else replace(reply, ahead=ahead, ts=reader.ts, valid_to=reader.valid_to)


class _Reader(msgspec.Struct):
    """Reads ahead for one reply."""

    _local: LocalReads
    _attempt: AttemptId | None
    ts: Timestamp
    valid_to: Timestamp
    """Both of that reply.  If it is latched, newer rows raise them."""
    needs_timestamp: bool = False
    _wanted: WantedColumns = None
    """Of the present step."""

    def follow(self, lookups: Lookups, first_rows: Iterable[tuple[bytes, bytes | None]]) -> ReadAhead | None:
        """Return the rows that some lookups lead to; None if this store has none of them."""
        codec, (first, *steps) = compile_chain(lookups.chain)
        given = codec.decode(lookups.given) if lookups.given else ()
        rows = [given + (first.decode(value) if first.nulls else ()) for key, value in first_rows if value and key.startswith(first.prefix)]
        found = ReadAhead()
        for prefix, positions, encode_key, decode, nulls, is_scan, self._wanted in steps:
            columns = [map(itemgetter(at), rows) for at in positions]
            keys = [b"" if None in values else encode_key(values, prefix) for values in zip(*columns)]
            if wanted := sorted(set(filter(None, keys))):
                read = self._scan if is_scan else self._read
                try:
                    read(wanted, found)
                except CacheMiss as miss:
                    miss.add_those_of([partial(read, [key], found) for key in wanted[1:]])
                    raise
            if sum(map(len, filter(None, found.values.values()))) > BYTES_MAX:
                return None
            if nulls:
                joined = list(zip(rows, keys))
                if is_scan:
                    joined = [(row, key) for row, start in joined for key in (start and found.spans.get(prefix_span(start))) or (b"",)]
                if len(joined) > ROWS_MAX:
                    break
                rows = [row + (decode(value) if (value := found.values.get(key)) else nulls) for row, key in joined]
        return found if found.values or found.spans else None

    def _read(self, keys: list[bytes], found: ReadAhead) -> None:
        """Read ascending keys, if this store can serve them without a wait."""
        if not self.valid_to:
            found.values.update(zip(keys, self._local.read(keys, self.ts, self._attempt, None, self._wanted) or ()))
        elif (reply := self._local.read_latched(keys, self.ts, self._wanted)) is not None:
            self.ts, self.valid_to = reply.ts, max(self.valid_to, reply.valid_to)
            found.values.update(zip(keys, reply.values))
        elif (desc := next(self._local.descriptors_from(keys[0]), None)) and (count := bisect_left(keys, desc.end_key)) < len(keys):
            self._read(keys[:count], found)
            self._read(keys[count:], found)
        else:
            self.needs_timestamp |= self._local.serves(keys[0])

    def _scan(self, prefixes: list[bytes], found: ReadAhead) -> None:
        """Read the rows that begin with some prefixes.  Leave out the spans that have too many."""
        rows_max, size_bytes = min(ROWS_MAX, SCANNED_ROWS_MAX // len(prefixes)), 0
        for span in map(prefix_span, prefixes):
            if not self.valid_to:
                reply = self._local.scan(span, self.ts, self._attempt, None, rows_max, False, False, self._wanted)
            elif (reply := self._local.scan_latched(span, self.ts, rows_max, False, False, self._wanted)) is not None:
                self.ts, self.valid_to = reply.ts, max(self.valid_to, reply.valid_to)
            else:
                self.needs_timestamp |= self._local.serves(span.start, span.end)
            if reply is None or (size_bytes := size_bytes + sum(map(len, reply.values))) > BYTES_MAX:
                return
            if reply.resume is None:
                found.values.update(zip(reply.keys, reply.values))
                found.spans[span] = reply.keys
