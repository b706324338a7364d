"""The cache of texts and plans keeps small values while large ones pass through."""

from dsdb.sql.resources.sized_cache import SizedCache


def test_a_stream_of_large_values_evicts_only_large_ones() -> None:
    cache = SizedCache[int](bytes_max=1_000, entries_max=100)
    for number in range(20):
        cache.keep(("small", number), number, 5)
    for number in range(50):
        cache.keep(("large", number), number, 100)
    assert [cache.get(("small", number)) for number in range(20)] == list(range(20))
    assert [number for number in range(50) if cache.get(("large", number)) is not None] == list(range(41, 50))
    assert cache.size == 1_000
