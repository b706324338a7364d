"""Reads keys of a transaction at one timestamp, with one request for each range.

    the timestamp is known, or the oracle is on this node ───────────────────────────────────────────────▶ read all ranges
    there is one key, or the oracle's node leads one of the ranges ─▶ read there; the reply has a timestamp ─▶ read the others
    otherwise ──────────────────────────────────────────────────────▶ ask the oracle ────────────────────▶ read all ranges

Invariants:
- All keys are read at the same timestamp.  If none was given, the oracle issued it after the read began (rule 5).
"""

from collections.abc import Sequence
from functools import partial
from typing import Any

import msgspec
import trio

from dsdb.env.pending import Pending
from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.errors import KvError, RangeKeyMismatch
from dsdb.kv.ids import AttemptId
from dsdb.kv.requests import ReadReply, ReadRequest, Reply
from dsdb.ranges import CachedRange
from dsdb.storage.timestamp import Timestamp
from dsdb.txn.first_tries import FirstTries
from dsdb.txn.isolation.rows_ahead import ExpectedLookups
from dsdb.txn.sender import FEW_ITEMS, Sender

READ_KEYS_MAX = 512
"""Keys of one read request: 3 to 5 ms of work for its leaseholder."""
READS_AT_ONCE = 8
"""Concurrent requests of one read."""


async def read_in_one_range(
    sender: Sender, owner: AttemptId, keys: tuple[bytes, ...], ts: Timestamp | None, sequence: int | None, expected: ExpectedLookups
) -> ReadReply | None:
    """Read a few ascending keys with one request, as most reads can.  Return None if they need `KeyReads`.  Raises KvError."""
    router = sender.router
    entry = router.cache.lookup(keys[0])
    if entry is None or keys[-1] >= entry.end_key:
        return None
    if ts is None and (ts := sender.oracle.fresh_nowait()) is None and entry.leaseholder != sender.oracle.store_id:
        ts = await sender.fresh()
    lookups = None if expected is None or sender.is_led_locally(entry) else expected()
    request = ReadRequest(entry.desc.range_id, keys, ts, owner, False, True, sequence, lookups)
    first = router.begin_at(entry, request, sender.budget_s)
    if first is None:
        return None
    reply: object = first.answer
    if isinstance(reply, Pending):
        reply = await sender.first_reply(first, reply)
    if type(reply) is not ReadReply:
        try:
            reply = await sender.send(keys[0], partial(_for_range, request), None, first)
        except KvError as error:
            if isinstance(error.detail, RangeKeyMismatch):
                return None
            raise
        assert isinstance(reply, ReadReply)
    return reply if len(reply.values) == len(keys) else None


def _for_range(request: ReadRequest, desc: RangeDescriptor) -> ReadRequest:
    """Return the request for another try, if one range still has its keys.  Raises RangeKeyMismatch."""
    if not desc.span.contains(request.keys[-1]):
        raise KvError(RangeKeyMismatch((desc,)))
    return msgspec.structs.replace(request, range_id=desc.range_id)


class KeyReads(FirstTries):
    """One read of some keys."""

    __slots__ = ("_began", "_found", "_groups", "_issued", "_keys", "_lead", "_owner", "_sender", "_sequence", "_ts")

    def __init__(
        self,
        sender: Sender,
        owner: AttemptId | None,
        keys: Sequence[bytes],
        ts: Timestamp | None,
        sequence: int | None = None,
    ) -> None:
        """Make the first tries if there are few keys.  owner: None for a read of the past."""
        self._sequence = sequence
        """As in `ReadRequest`."""
        self._sender, self._owner, self._keys = sender, owner, keys
        self._ts = sender.oracle.fresh_nowait() if ts is None else ts
        self._found: dict[bytes, bytes | None] = {}
        self._began = sender.now()
        self._firsts = ()
        self._issued: Pending[Timestamp] | None = None
        """The oracle's answer, if it was asked."""
        self._lead: tuple[bytes, ...] = (keys[0],) if self._ts is None and len(keys) == 1 else ()
        """The keys whose read brings the timestamp."""
        groups = sender.router.cached_groups(sorted(set(keys))) if len(keys) <= FEW_ITEMS else None
        self._groups: list[tuple[CachedRange, tuple[bytes, ...]]] = groups or []
        """The keys beside `_lead`, by range.  Empty if they cannot be read without waiting."""
        if groups is not None:
            (self._begin_timestamp if self._ts is None else self._begin_reads)()

    def _begin_timestamp(self) -> None:
        sender, groups = self._sender, self._groups
        store = sender.oracle.store_id
        for at, (entry, group) in enumerate(groups):
            if self._lead or (store is not None and entry.leaseholder == store):
                self._firsts = sender.begin_by_range([(entry, group)], self._request)
                if self._firsts[0] is not None:
                    self._lead = groups.pop(at)[1]
                    return
                break
        self._lead, self._firsts, self._issued = (), (), sender.oracle.begin_fresh()

    def _begin_reads(self) -> None:
        self._firsts = self._sender.begin_by_range(self._groups, self._request)

    def _request(self, desc: RangeDescriptor, group: tuple[bytes, ...]) -> ReadRequest:
        return ReadRequest(desc.range_id, group, self._ts, self._owner, self._owner is None, may_cut=True, sequence=self._sequence)

    def _note(self, group: tuple[bytes, ...], reply: Reply) -> int:
        """Keep the values of a reply, and return their number."""
        assert isinstance(reply, ReadReply)
        self._ts = reply.ts
        self._found.update(zip(group, reply.values))
        return len(reply.values)

    def _awaited(self) -> Pending[Any] | None:
        """Also begin the reads that have waited for the timestamp."""
        if self._ts is None:
            if self._issued is not None:
                if not self._issued.is_settled:
                    return self._issued
                self._ts = self._issued.peek()
            elif (replies := self._replies()) is not None:
                self._note(self._lead, replies[0])
            if self._ts is not None:
                self._begin_reads()
        return FirstTries._awaited(self)

    def peek(self) -> tuple[Timestamp, list[bytes | None]] | None:
        """Return the timestamp and the values, if the first tries have read all keys."""
        if self._awaited() is not None or self._ts is None:
            return None
        for (_, group), reply in zip(self._groups, self._replies() or ()):
            self._note(group, reply)
        return self._result() if all(map(self._found.__contains__, self._keys)) else None

    async def finish(self) -> tuple[Timestamp, list[bytes | None]]:
        """Return the timestamp and the values.  Raises KvError."""
        sender = self._sender
        if self._ts is None:
            await self._finish_timestamp()
        begun = (self._groups, self._firsts) if self._groups else None
        rest, items_max = sorted(set(self._keys).difference(self._found)), READ_KEYS_MAX
        cut = sender.router.group_keys_by_range
        while rest:
            keys, rest = rest[: items_max * READS_AT_ONCE], rest[items_max * READS_AT_ONCE :]
            for group, reply in await sender.send_by_range(keys, cut, self._request, items_max=items_max, is_reading=True, begun=begun):
                if (count := self._note(group, reply)) < len(group):
                    items_max = min(items_max, count)  # the values are large, so ask for fewer
            rest[:0], begun = [key for key in keys if key not in self._found], None
            if len(self._keys) > FEW_ITEMS:
                await trio.lowlevel.checkpoint()
        return self._result()

    async def _finish_timestamp(self) -> None:
        sender, lead = self._sender, self._lead
        if lead:
            first = self._firsts[0] if self._firsts else None
            try:
                self._note(lead, await sender.send(lead[0], lambda desc: self._request(desc, lead), None, first))
            except KvError as error:
                if not isinstance(error.detail, RangeKeyMismatch):
                    raise
                self._groups = []
        elif self._issued is not None:
            await self._issued.wait_settled()
            sender.count_wait(self._began)
            self._ts = self._issued.peek()
        if self._ts is None:
            self._ts = await sender.fresh()
        self._begin_reads()

    def _result(self) -> tuple[Timestamp, list[bytes | None]]:
        assert self._ts is not None
        return self._ts, list(map(self._found.__getitem__, self._keys))
