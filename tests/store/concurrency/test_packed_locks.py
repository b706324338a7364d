"""Packed locks keep others out as single ones do, within their memory, and end with a silent holder, a split or the lease."""

from dsdb.kv.ids import AttemptId
from dsdb.kv.lock_requests import LockMode, LockWait
from dsdb.storage.timestamp import Timestamp
from dsdb.store.concurrency.lock_table import ClaimState, LockClaim, LockTable

LARGE, OTHER = AttemptId(b"large"), AttemptId(b"other")
KEYS = [b"k%03d" % number for number in range(0, 400, 2)]


def claim(table: LockTable, attempt: AttemptId, key: bytes, mode: LockMode = LockMode.UPDATE, now: float = 0) -> LockClaim:
    return table.claim(LockClaim(attempt, Timestamp(1), [key], [mode], LockWait.WAIT), now)


def table_with_packs(mode: LockMode = LockMode.UPDATE, bytes_max: int = 10_000) -> LockTable:
    table = LockTable(silence_max_s=5, locks_max=10, packed_bytes_max=bytes_max)
    granted = claim(table, LARGE, b"a")
    for keys in (KEYS[:100], KEYS[100:], KEYS[100:]):
        table.lock_further(granted, keys, mode, 0)
    return table


def locked(table: LockTable) -> list[bytes]:
    keys = [b"k%03d" % number for number in range(400)]
    return table.locked_keys(OTHER, keys, [b""] * len(keys))


def test_only_the_packed_keys_are_locked_and_only_against_their_conflicts() -> None:
    table = table_with_packs(LockMode.SHARE)
    assert (locked(table), len(table)) == (KEYS, len(KEYS) + 1)
    assert table.count_free(OTHER, [b"k001", b"k003", b"k004", b"k005"], LockMode.UPDATE) == 2
    assert table.count_free(OTHER, KEYS, LockMode.SHARE) == table.count_free(LARGE, KEYS, LockMode.UPDATE) == len(KEYS)
    waiting = claim(table, OTHER, KEYS[7])
    assert table.blockers(waiting).parties == (LARGE,)
    table.release(LARGE, 0)
    assert (waiting.state, len(table)) == (ClaimState.GRANTED, 1)


def test_the_oldest_pack_is_dropped_beyond_the_limit() -> None:
    table = table_with_packs(bytes_max=1_000)
    assert (locked(table), table.dropped) == (KEYS[100:], 100)


def test_packs_end_with_a_silent_holder_a_split_and_the_lease() -> None:
    table = table_with_packs()
    assert claim(table, OTHER, KEYS[7], now=6).state is ClaimState.GRANTED
    assert locked(table) == []
    table = table_with_packs()
    table.clip(KEYS[30], 0)
    assert locked(table) == KEYS[:30]
    table.clear()
    assert (locked(table), len(table)) == ([], 0)
