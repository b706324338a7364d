"""Files of other programs give their writers' values: some seeds of the search."""

from collections.abc import Iterator

import pytest

from tests.files.writers.search import Reader, findings_of, started


@pytest.fixture(scope="module")
def reader() -> Iterator[Reader]:
    with started() as found:
        yield found


@pytest.mark.parametrize("seeds", [range(4), pytest.param(range(4, 130), marks=pytest.mark.long)])
def test_seeds(reader: Reader, seeds: range) -> None:
    assert [(seed, line) for seed in seeds for line in findings_of(reader, seed)] == []
