"""The set of open intents of a range: its oldest timestamp, and the cost with very many intents."""

from random import Random

import pytest

from dsdb.storage.keys import Span
from dsdb.storage.timestamp import MAX_TIMESTAMP, Timestamp
from dsdb.store.state import open_intents
from dsdb.store.state.open_intents import HEAP_SLACK, OpenIntents


def test_open_intents_know_their_oldest() -> None:
    intents = OpenIntents(is_complete=True)
    assert intents.oldest_ts() == MAX_TIMESTAMP
    for number in range(300):
        intents.add([b"%03d" % number], Timestamp(1000 - number))
    intents.add([b"299"], Timestamp(2000))
    assert (intents.oldest_ts(), intents.count) == (702, 300)
    right = intents.hand_over(b"200")
    assert (intents.oldest_ts(), right.oldest_ts(), right.count) == (801, 702, 100)
    intents.clear(Span(b"100", b"300"))
    assert (intents.oldest_ts(), intents.count) == (901, 100)
    for number in range(100):
        intents.drop(b"%03d" % number)
    assert (intents.oldest_ts(), intents.count) == (MAX_TIMESTAMP, 0)


def test_whoever_asks_for_the_oldest_does_not_pay_for_all_that_were_resolved() -> None:
    intents = OpenIntents(is_complete=True)
    many = 10_000
    for number in range(many):
        intents.add([b"%05d" % number], Timestamp(1000))
    intents.add([b"last"], Timestamp(2000))
    for number in range(many):
        intents.drop(b"%05d" % number)
    assert len(intents._by_ts) <= HEAP_SLACK, "all of them on top of the heap"
    assert intents.oldest() == (2000, b"last")


def test_a_large_transaction_is_listed_by_its_commands_and_asks_for_a_scan_at_its_end(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(open_intents, "LISTED_MAX", 100)
    intents, commands = OpenIntents(is_complete=True), [[bytes([first, second]) for second in range(100)] for first in range(20)]
    for ts, keys in enumerate(commands, start=1000):
        intents.add(keys, Timestamp(ts))
    assert len(intents._at) == 119
    monkeypatch.setattr(open_intents, "LISTED_MAX", 0)
    for number, keys in enumerate(commands):
        assert intents.is_complete
        if number > 1:
            intents.add([b"later", b"transaction"], Timestamp(2000 + number))
        intents.drop(*keys)
        intents.expire_unlisted()
    assert not intents.is_complete


def test_unlisted_intents_stay_covered_through_splits_and_scans(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(open_intents, "LISTED_MAX", 1)
    chance, intents, stored = Random(0), OpenIntents(is_complete=True), dict[bytes, Timestamp]()
    keys, scanned, scans = [bytes([number]) for number in range(8)], 0, 0
    for _ in range(5_000):
        some, step = chance.sample(keys, 3), chance.randrange(10)
        if step < 2:
            intents.add(some, ts := Timestamp(chance.randrange(10, 15)))
            stored |= dict.fromkeys(some, ts)
        elif step < 5:
            intents.drop(*[key for key in some if stored.pop(key, None)])
        elif step == 5:
            intents, stored, scanned = intents.hand_over(some[0]), {key: ts for key, ts in stored.items() if key >= some[0]}, 0
        elif not intents.is_complete:
            for ts in sorted(set(stored.values())):
                intents.add([key for key in keys[scanned : scanned + 4] if stored.get(key) == ts], ts)
            scanned, scans = (scanned + 4) % len(keys), scans + 1
            intents.is_complete = not scanned
        intents.expire_unlisted()
        assert intents.oldest_ts() <= min(stored.values(), default=MAX_TIMESTAMP)
        assert intents.few_in(Span(b"", b"z")) in (None, sorted(stored))
        assert intents.count or not stored
    assert scans > 100
