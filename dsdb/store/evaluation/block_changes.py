"""Evaluates writes that concern block intents among other rows: writing one, and replacing its rows by later writes (rule 48).

    write under a latch over the span: look the keys up, some at a time ─▶ leave out the rows that need more than a block can do ─▶ command

A row is left out if its key is locked by another transaction or has the intent of a running one, if it must be absent and exists, or if
the attempt has a write there that the row cannot replace.  The gateway writes these rows as single intents, which wait, report a duplicate
key, or keep the earlier write.

Invariants:
- A row replaces only a row of an earlier block intent of its attempt, and only if no savepoint or reader's mark lies between them.
- A block intent is written even if all its rows are left out, so that a late copy of the request finds it.
- A block intent whose span was read checks its rows as in rule 37, so an attempt that must fail does so early (rule 61).
"""

from bisect import bisect_right
from collections.abc import Collection, Generator, Sequence
from itertools import compress
from typing import NamedTuple

import msgspec
import numpy as np
import numpy.typing as npt

from dsdb.kv.errors import InvalidRequest, KvError
from dsdb.kv.ids import AttemptId
from dsdb.kv.intent_requests import LayChangesReply, LayChangesRequest, PrewriteReply, RollBackRequest
from dsdb.storage import mvcc
from dsdb.storage.columnar.blocks.block_rows import Places
from dsdb.storage.columnar.blocks.provisional import RowAction, keys_among
from dsdb.storage.columnar.format.key_run import KeyRun
from dsdb.storage.columnar.point_reads import newest_in_blocks
from dsdb.storage.errors import CorruptionError
from dsdb.storage.keys import index_span_of
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp
from dsdb.storage.versions import Intent
from dsdb.store.evaluation import block_intents, validation
from dsdb.store.evaluation.evaluate import require_written
from dsdb.store.evaluation.obstacles import IntentConflict
from dsdb.store.replica.replica import Replica
from dsdb.store.state.commands import BlockRows, LayBlockCommand, LayChangesCommand, RollBackBlockCommand
from dsdb.store.state.provisional_blocks import ProvisionalBlock

LOOKED_UP_KEYS = 2_048
"""Keys that are looked up without a pause: a millisecond in blocks, and some in the delta."""

_WITH_VALUES = frozenset({RowAction.PUT, RowAction.INSERT})


def check_changes(request: LayChangesRequest) -> KeyRun:
    """Return the keys of a block to write.  Raises InvalidRequest if it is damaged or too large."""
    entry, actions = block_intents.check_request(request.block), set(request.actions)
    try:
        keys = keys_among(entry, request.block.chunks)
    except CorruptionError as error:
        raise KvError(InvalidRequest(str(error))) from error
    has_actions = len(request.actions) == entry.rows and max(actions) <= max(RowAction)
    first, last = keys.key(0), keys.key(keys.rows - 1)
    has_keys = (keys.rows, first, last) == (entry.rows, entry.first_key, entry.last_key) and index_span_of(first).contains(last)
    if not has_actions or not has_keys or len(entry.layouts) < bool(actions & _WITH_VALUES):
        raise KvError(InvalidRequest("a block of changes needs keys of one index, an action for each, and the columns of new rows"))
    return keys


def evaluate(
    replica: Replica, request: LayChangesRequest, key_run: KeyRun, running: Collection[bytes]
) -> Generator[None, None, LayBlockCommand | LayChangesCommand | LayChangesReply]:
    """Write a block intent, and yield between the parts of that work.  Raises IntentConflict, KvError.

    running: attempts that have not ended; the rows that meet their intents are left out.
    """
    block = request.block
    replica.require_writable(block.first_key, block.last_key)
    standing = replica.machine.provisional.find(block.last_key, block.meta.attempt, block.sequence)
    if standing is not None:
        # The request was sent twice.
        return LayChangesReply(standing.ts, standing.actions)
    is_new = request.actions.count(RowAction.INSERT) == key_run.rows
    if is_new and isinstance(exclusive := block_intents.evaluate(replica, block), LayBlockCommand):
        return exclusive
    term = replica.lease_term
    yield
    found = _Lookup(replica, request, keys := key_run.keys(), running)
    found.meet_foreign_blocks()
    end = 0
    while end < len(keys):
        begin, end = end, min(end + LOOKED_UP_KEYS, len(keys))
        # Scattered keys lie in many blocks, and reading the keys of each takes a millisecond or more.
        if replica.context.traffic.has_company and (entry := replica.context.blocks.entry_at(keys[begin])) is not None:
            end = bisect_right(keys, entry.last_key, begin + 1, end)
        found.add(begin, end)
        yield
        replica.require_writable()
        if replica.lease_term != term:
            # Another leaseholder may have written the keys in between.
            raise KvError(replica.lease_error())
    return found.command()


class _Lookup:
    """The state of the keys of a block that is being written."""

    def __init__(self, replica: Replica, request: LayChangesRequest, keys: list[bytes], running: Collection[bytes]) -> None:
        self._replica, self._request, self._keys, self._running = replica, request, keys, running
        self._attempt = request.block.meta.attempt
        self._actions = np.frombuffer(request.actions, np.uint8).copy()
        self._newest = np.zeros(len(keys), np.uint64)
        self._is_there = np.zeros(len(keys), np.bool_)
        self._met: list[tuple[bytes, Intent]] = []

    def meet_foreign_blocks(self) -> None:
        """Check the block intents of other attempts.  Raises IntentConflict.

        This comes first, because the latch does not keep them from being resolved: their versions would appear behind the lookup.
        """
        provisional = self._replica.machine.provisional
        for other, begin, end in provisional.around(self._keys):
            if other.meta.attempt != self._attempt:
                places = np.arange(end - begin) if other.is_exclusive else provisional.rows_of(other).find(self._keys[begin:end])[0]
                self._meet(other.first_key, other.intent(), places + begin)
        if self._met:
            raise IntentConflict(self._met, self._request.block.ts, is_write=True)

    def add(self, begin: int, end: int) -> None:
        """Look up the versions and single intents of some keys.  The latch keeps them unchanged.  Raises IntentConflict."""
        context, keys, ts = self._replica.context, self._keys[begin:end], self._request.block.ts
        if self._replica.has_blocks:
            only_newer = RowAction.INSERT not in self._request.actions[begin:end]
            self._newest[begin:end], self._is_there[begin:end] = newest_in_blocks(context.blocks, keys, ts, only_newer=only_newer)
        if in_delta := mvcc.stored_keys(context.engine, keys):
            places = list(compress(range(begin, end), map(in_delta.__contains__, keys)))
            for place, state in zip(places, mvcc.key_states(context.engine, sorted(in_delta))):
                if state.ts:
                    self._newest[place], self._is_there[place] = state.ts, state.is_there
                if state.intent is not None:
                    self._meet(self._keys[place], state.intent, [place])
        if self._met:
            raise IntentConflict(self._met, ts, is_write=True)

    def _meet(self, key: bytes, intent: Intent, places: Sequence[int] | Places) -> None:
        if intent.attempt_id == self._attempt or intent.attempt_id in self._running:
            self._actions[places] = RowAction.NOTHING
        elif (self._actions[places] != RowAction.NOTHING).any():
            self._met.append((key, intent))

    def command(self) -> LayChangesCommand:
        """Check own block intents, locks and the timestamp cache, which may have changed during the lookup.  Raises KvError."""
        replica, block, actions = self._replica, self._request.block, self._actions
        own = self._meet_own_blocks()
        actions[self._is_there & (actions == RowAction.INSERT)] = RowAction.NOTHING
        if replica.locks.has_others_in(self._attempt, block_intents.span_of(block)):
            values = [None if action == RowAction.DELETE else b"" for action in actions.tolist()]
            locked = set(replica.locks.locked_keys(self._attempt, self._keys, values))
            actions[np.fromiter(map(locked.__contains__, self._keys), np.bool_, len(actions))] = RowAction.NOTHING
        is_live = actions != RowAction.NOTHING
        replaced = tuple([_rows(earlier, rows[is_live[places]]) for earlier, places, rows in own])
        intent = block_intents.command_of(replica, block, self._bound(is_live), actions.tobytes())
        ts = max([intent.ts, *[earlier.ts for earlier, _, _ in own]])
        return LayChangesCommand(intent.generation, intent.lease_term, msgspec.structs.replace(intent, ts=ts), actions.tobytes(), replaced)

    def _meet_own_blocks(self) -> list[tuple[ProvisionalBlock, Places, Places]]:
        """Return the attempt's block intents around the keys, with the places and rows that may be replaced."""
        provisional, request = self._replica.machine.provisional, self._request
        own: list[tuple[ProvisionalBlock, Places, Places]] = []
        for other, begin, end in provisional.around(self._keys):
            if other.meta.attempt != self._attempt:
                continue
            places, rows = (intent := provisional.rows_of(other)).find(self._keys[begin:end])
            places += begin
            if request.mark < other.sequence < request.block.sequence:
                self._is_there[places] = intent.actions_of(rows) != RowAction.DELETE
            else:
                self._actions[places] = RowAction.NOTHING
            own.append((other, places, rows))
        return own

    def _bound(self, is_live: npt.NDArray[np.bool_]) -> Timestamp:
        """Return the timestamp that the block must exceed, or 0.  Raises KvError if a checked key has changed (rule 37)."""
        replica, ts = self._replica, self._request.block.ts
        place = int((self._newest * is_live).argmax())
        newest = Timestamp(int(self._newest[place])) if is_live[place] else MIN_TIMESTAMP
        if self._request.is_checked:
            validation.require_unchanged(replica, self._keys[place], newest, ts)
        read = replica.cache.bound(list(compress(self._keys, is_live.tolist())), ts, self._attempt)
        return max(read, newest if newest >= ts else MIN_TIMESTAMP)


def _rows(block: ProvisionalBlock, rows: Sequence[int] | Places) -> BlockRows:
    return BlockRows(block.last_key, block.sequence, np.asarray(rows, "<u4").tobytes())


# ---- Later writes of the attempt ----


class OwnRow(NamedTuple):
    """A live row of a block intent."""

    block: ProvisionalBlock
    row: int
    intent: Intent


def own_rows(replica: Replica, attempt: AttemptId, keys: Sequence[bytes]) -> dict[bytes, OwnRow]:
    """Return the rows that an attempt's block intents have for some keys (ascending).  Raises KvError."""
    provisional, found = replica.machine.provisional, dict[bytes, OwnRow]()
    for block, begin, end in provisional.around(keys):
        if block.meta.attempt == attempt:
            require_written(replica)
            places, rows = (intent := provisional.rows_of(block)).find(keys[begin:end])
            for place, row, single in zip(places.tolist(), rows.tolist(), intent.singles(replica.context.blocks, rows)):
                found[keys[begin + place]] = OwnRow(block, row, single)
    return found


def replaced_rows(replica: Replica, rows: Sequence[OwnRow]) -> tuple[BlockRows, ...]:
    """Group rows that single intents replace by their block intents.  Raises KvError."""
    groups: dict[bytes, list[OwnRow]] = {}
    for own in rows:
        groups.setdefault(own.block.name, []).append(own)
    return tuple([_rows(group[0].block, [own.row for own in group]) for group in groups.values()])


def roll_back(replica: Replica, request: RollBackRequest, asked: ProvisionalBlock) -> RollBackBlockCommand | PrewriteReply:
    """Take back all rows of a block intent that was written after a savepoint (rule 29).  Raises KvError."""
    replica.require_writable(asked.first_key, asked.last_key)
    provisional = replica.machine.provisional
    block = provisional.find(asked.last_key, asked.meta.attempt, asked.sequence)
    if block is None or not len(rows := provisional.rows_of(block).live_rows()):
        return PrewriteReply(MIN_TIMESTAMP)
    return RollBackBlockCommand(replica.descriptor.generation, replica.lease_term, request.meta.attempt, _rows(block, rows))
