"""The queue benchmark notices jobs that were done twice or lost."""

import pytest

from bench.queue import faults_of


@pytest.mark.parametrize(
    ("done", "waiting", "counted", "faults"),
    [
        ([2, 1], [3], 2, []),
        ([1, 2, 1], [3], 3, ["1 jobs were done twice, or are done and still wait"]),
        ([1, 2], [2, 3], 2, ["1 jobs were done twice, or are done and still wait"]),
        ([1], [], 1, ["2 jobs were lost"]),
        ([1, 2], [3, 4], 1, ["1 jobs were never added", "1 jobs are counted wrongly"]),
    ],
)
def test_faults_are_named(done: list[int], waiting: list[int], counted: int, faults: list[str]) -> None:
    assert faults_of([1, 2, 3], done, waiting, counted) == faults
