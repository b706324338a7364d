"""Every function, operator and cast returns PostgreSQL's answer in every evaluator.

Each run takes a share of the expressions.  `make differential` takes all, with other rows and more errors.
"""

from __future__ import annotations

import contextlib
import random
from collections.abc import Iterator

import pytest

from tests.differential.compare_calls import Comparison
from tests.differential.postgres import NoPostgresError

SEED = 1


@pytest.fixture(scope="module")
def comparison() -> Iterator[Comparison]:
    with contextlib.closing(Comparison(SEED)) as comparison:
        yield comparison


@pytest.mark.long
def test_duckdb_agrees_with_the_evaluator(comparison: Comparison) -> None:
    comparison.over_rows(random.Random(SEED).sample(comparison.cases, 300), errors_each=0)
    comparison.check()


@pytest.mark.long
def test_errors_over_rows_agree(comparison: Comparison) -> None:
    comparison.over_rows(random.Random(SEED).sample(comparison.cases, 40), errors_each=1)
    comparison.check()


@pytest.mark.long
def test_statements_over_constants_agree(comparison: Comparison) -> None:
    comparison.constants(random.Random(SEED).sample(comparison.cases, 75))
    comparison.check()


def test_postgres_agrees(comparison: Comparison) -> None:
    try:
        comparison.postgres(random.Random(SEED).sample(comparison.cases, 150))
    except NoPostgresError as error:
        pytest.skip(str(error))
    comparison.check()
