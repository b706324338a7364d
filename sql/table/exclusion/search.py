"""Searches the index of an EXCLUDE constraint for rows that conflict.

    some rows     their spans ─▶ the rows that have entries there ─▶ the operators decide
    many rows     the lists of their groups, in order ─▶ *suspects*, which overlap an earlier entry ─▶ as above

Invariants:
- Unless it finds a conflict, a search has read all spans of its rows, or the lists of their groups, and each row that it has tested.
- Of two rows that conflict, at least one is a suspect.
"""

import math
from collections.abc import AsyncGenerator, Iterable, Mapping, Sequence
from contextlib import aclosing
from typing import NamedTuple, cast

from dsdb.scheduler import turn
from dsdb.sql.ports.transactions import SpanScan, Transaction
from dsdb.sql.table.exclusion.operators import DIFFERS
from dsdb.sql.table.exclusion.rule import Claim, ExclusionRule, NewRows
from dsdb.storage.keys import Span, key_after

ROWS_AT_ONCE = 32
"""Rows whose spans are read together, up to 17 for each."""
SPAN_ENTRIES = 32
"""Entries that are read from such a span at a time.  The first entry of another row usually ends the search."""
LISTS_AT_ONCE = 256
LIST_ENTRIES = 4_096
"""Lists that are read together, and entries of them all."""
ENTRIES_FOR_ROW = 64
"""A list is read as long as it has at most so many entries for each new row.  Beyond that, the spans of these rows cost less."""


class Conflict(NamedTuple):
    """Two rows that conflict.  existing_key: the primary key of the second."""

    new: Claim
    existing: Claim
    existing_key: bytes


async def stored_claims(rule: ExclusionRule, keys: Sequence[bytes], txn: Transaction) -> dict[bytes, Claim]:
    """Read rows by their primary keys, and return the claims of those that have one."""
    rows = [(key, rule.table_rows.decode(value)) for key, value in zip(keys, await txn.get(keys) if keys else ()) if value is not None]
    return {key: claim for key, row in rows if (claim := rule.claim(row)) is not None}


async def conflicts_of(
    rule: ExclusionRule, claims: Sequence[Claim], txn: Transaction, order: Mapping[bytes, int] | None = None, begin: int = 0
) -> dict[int, Conflict]:
    """Return a conflict for each of some claims that has one, by its position.

    order: of stored rows, among which these claims begin at `begin`.  A claim then ignores its own row, and the later ones.
    """
    found: dict[int, Conflict] = {}
    unread = [(at, span) for at, claim in enumerate(claims) for span in rule.spans(claim)]
    while unread:
        scanned = await txn.scan_many([SpanScan(span, SPAN_ENTRIES) for _, span in unread])
        met = {(at, rule.row_key(rule.rows.decode(value))) for (at, _), pairs in zip(unread, scanned) for _, value in pairs}
        tested = sorted([(at, key) for at, key in met if order is None or order.get(key, -1) < begin + at])
        others = await stored_claims(rule, sorted({key for _, key in tested}), txn)
        for at, key in tested:
            if at not in found and key in others and rule.conflicts(claims[at], others[key]):
                found[at] = Conflict(claims[at], others[key], key)
        full = [(at, span, pairs) for (at, span), pairs in zip(unread, scanned) if len(pairs) == SPAN_ENTRIES and at not in found]
        unread = [(at, Span(key_after(pairs[-1][0]), span.end)) for at, span, pairs in full]
        if unread:
            await turn()
    return found


async def first_conflict(rule: ExclusionRule, claims: Mapping[bytes, Claim], txn: Transaction) -> Conflict | None:
    """Return the conflict of the first of some stored rows that has one.  Within them, a row conflicts only with those before it."""
    order, listed = {key: at for at, key in enumerate(claims)}, list(claims.values())
    for begin in range(0, len(listed), ROWS_AT_ONCE):
        if begin:
            await turn()
        if found := await conflicts_of(rule, listed[begin : begin + ROWS_AT_ONCE], txn, order, begin):
            return found[min(found)]
    return None


async def any_conflict(rule: ExclusionRule, new: NewRows | None, txn: Transaction) -> Conflict | None:
    """Return a conflict of many new rows, or of any rows; None if they have none."""
    async with aclosing(_suspects(rule, new, txn)) as suspects:
        async for keys in suspects:
            for begin in range(0, len(keys), ROWS_AT_ONCE):
                claims = await stored_claims(rule, keys[begin : begin + ROWS_AT_ONCE], txn)
                if found := await first_conflict(rule, claims, txn):
                    return found
                await turn()
    return None


class _List:
    """The list of a group, or all lists, while they are read.  new: the keys of its new rows, if they are known."""

    def __init__(self, rule: ExclusionRule, group: bytes | None, new: Iterable[bytes] | None) -> None:
        self._rule, self._new = rule, list(new or ())
        self.rest = rule.list_span(group)
        self._entries_left = math.inf if new is None else ENTRIES_FOR_ROW * len(self._new)
        self._group = self._reach = b""
        """The group of the last entry, and in it the greatest end of an interval, or the first value."""

    def take(self, pairs: Sequence[tuple[bytes, bytes]], *, is_last: bool) -> list[bytes]:
        """Take the next entries, and return the keys of the suspects among them.  If the list is too long, all new rows are suspects."""
        rule, found = self._rule, []
        for entry in [rule.rows.decode(value) for _, value in pairs]:
            group, place = cast("tuple[bytes, bytes]", entry[:2])
            if rule.has_intervals:
                first, last = place[: len(place) // 2], place[len(place) // 2 :]
                is_suspect = group == self._group and first <= self._reach
                self._reach = max(self._reach, last) if is_suspect else last
            else:
                self._reach = self._reach if group == self._group else place
                is_suspect = group == self._group and (place != self._reach or DIFFERS not in rule.index.exclusion)
            self._group = group
            if is_suspect:
                found.append(rule.row_key(entry))
        self._entries_left -= len(pairs)
        is_left = not is_last and self._entries_left < 0
        self.rest = Span(self.rest.end if is_last or is_left else key_after(pairs[-1][0]), self.rest.end)
        return self._new if is_left else found


async def _suspects(rule: ExclusionRule, new: NewRows | None, txn: Transaction) -> AsyncGenerator[list[bytes]]:
    groups: list[tuple[bytes | None, Iterable[bytes] | None]] = [(None, None)]
    if new is not None and new.groups is not None:
        groups = [(group, new.groups[group] if new.has_keys else None) for group in sorted(new.groups)]
    for begin in range(0, len(groups), LISTS_AT_ONCE):
        lists = [_List(rule, *each) for each in groups[begin : begin + LISTS_AT_ONCE]]
        while lists := [each for each in lists if not each.rest.is_empty]:
            limit, found = LIST_ENTRIES // len(lists), list[bytes]()
            for each, pairs in zip(lists, await txn.scan_many([SpanScan(each.rest, limit) for each in lists])):
                found += each.take(pairs, is_last=len(pairs) < limit)
            yield found
            await turn()
