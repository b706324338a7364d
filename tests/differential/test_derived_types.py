"""Columns and fields that are made from expressions have PostgreSQL's types.  `tests.differential.derived_types` tries other seeds."""

import pytest

from tests.differential.derived_types import run_search
from tests.differential.postgres import NoPostgresError

SEEDS = [pytest.param(range(1, 11), id="few"), pytest.param(range(11, 45), id="many", marks=pytest.mark.long)]


@pytest.mark.long
@pytest.mark.parametrize("seeds", SEEDS)
def test_types_and_stored_values_are_those_of_postgres(seeds):
    try:
        with run_search() as search:
            assert "\n".join([text for seed in seeds for text in search.findings(seed)]) == ""
    except NoPostgresError as error:
        pytest.skip(str(error))
