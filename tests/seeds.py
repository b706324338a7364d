"""The numbers of seeds and examples that long tests try.  `DSDB_SCALE=10 make test-long` multiplies them."""

import os

import pytest

SCALE = int(os.environ.get("DSDB_SCALE", "1"))


def seeds(*, quick: int, long: int, first: int = 0) -> list[object]:
    """Return consecutive seeds as parameters of a test: so many for `make test`, and so many more for `make test-long`."""
    end = first + quick
    return [*range(first, end), *[pytest.param(seed, marks=pytest.mark.long) for seed in range(end, end + long * SCALE)]]


def counts(*, quick: int, long: int) -> list[object]:
    """Return two numbers of examples as parameters of a test: one for `make test`, and one for `make test-long`."""
    return [quick, pytest.param(long * SCALE, marks=pytest.mark.long)]


def long_cases(*values: object) -> list[object]:
    """Return values as parameters of a test that only `make test-long` tries."""
    return [pytest.param(value, marks=pytest.mark.long) for value in values]
