"""The cache of texts and plans keeps what is used most, and still follows a change of the workload."""

import random
from collections.abc import Iterable

from dsdb.sql.resources.sized_cache import UsageCache


def misses(cache: UsageCache[object], keys: Iterable[object]) -> int:
    count = 0
    for key in keys:
        if cache.get(key) is None:
            count += 1
            cache.keep(key, key, 1)
    return count


def test_values_that_are_used_at_most_once_evict_no_frequent_one() -> None:
    cache = UsageCache[object](bytes_max=1_000, entries_max=100)
    assert misses(cache, [*range(70)] * 3) == 70
    assert misses(cache, [("rare", number // 2) for number in range(2_000)]) == 1_000
    assert (misses(cache, range(70)), len(cache)) == (0, 100)


def test_a_new_workload_replaces_the_values_that_were_frequent() -> None:
    cache = UsageCache[object](bytes_max=1_000, entries_max=100)
    misses(cache, [*range(100)] * 10)
    assert [misses(cache, range(100, 170)) for _ in range(5)][3:] == [0, 0]


def test_a_value_inherits_the_uses_of_the_one_that_it_replaces() -> None:
    cache = UsageCache[object](bytes_max=1_000, entries_max=10)
    misses(cache, ["plan"] * 5)
    cache.keep("plan", "for a later catalogue", 1)
    misses(cache, range(100))
    assert cache.get("plan") == "for a later catalogue"


def test_it_returns_only_the_latest_value_of_a_key_and_keeps_its_limits() -> None:
    chance, cache, latest = random.Random(1), UsageCache[int](bytes_max=2_000, entries_max=20), dict[int, int]()
    for step in range(5_000):
        key, action = int(chance.expovariate(0.05)), chance.random()
        if action < 0.3:
            cache.keep(key, step, chance.choice((1, 10, 400, 600)))
            latest[key] = step
        elif action < 0.35:
            cache.evict(key)
            latest.pop(key, None)
        else:
            assert cache.get(key) in (None, latest.get(key))
        assert len(cache) <= 20
        assert cache.size <= 2_000
