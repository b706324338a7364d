"""Rewrites change no value, error or number of calls.  `make rewrites` runs longer, with other seeds."""

import pytest

from tests.differential.postgres import NoPostgresError
from tests.differential.rewrites import run_search
from tests.differential.rewritten_queries import KINDS

SEEDS = [pytest.param(range(3), id="few"), pytest.param(range(3, 15), id="many", marks=pytest.mark.long)]


@pytest.fixture(scope="module")
def search():
    try:
        with run_search() as running:
            yield running
    except NoPostgresError as error:
        pytest.skip(str(error))


@pytest.mark.parametrize("seeds", SEEDS)
@pytest.mark.parametrize("kind", KINDS)
def test_the_answers_are_those_of_postgres(search, kind, seeds):
    assert "\n".join([text for seed in seeds for text in search.differences(kind, seed)]) == ""


def test_a_condition_does_not_fail_for_a_row_that_intersect_removes(search):
    assert search.differences("filters", 2100831) == []
