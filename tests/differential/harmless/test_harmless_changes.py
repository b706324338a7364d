"""Brackets, sub-queries and time zones change an answer only as they do in PostgreSQL."""

import pytest

from tests.differential.harmless.search import KINDS, run_search
from tests.differential.harmless.statements import FORMS
from tests.differential.postgres import NoPostgresError

SEEDS = [pytest.param(range(5), id="few"), pytest.param(range(5, len(FORMS)), id="many", marks=pytest.mark.long)]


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
    search.counts.clear()
    assert "\n".join([text for seed in seeds for text in search.findings(kind, seed)]) == ""
    assert search.counts["same"] >= len(seeds), search.counts
