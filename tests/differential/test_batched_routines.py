"""Generated triggers and functions have the same outcome in batches, one call after another, and in PostgreSQL."""

from collections import Counter

import pytest

from tests.differential.batched_routines import differences
from tests.differential.postgres import NoPostgresError, run_postgres

pytestmark = pytest.mark.long


def test_batches_equal_single_calls_and_postgresql() -> None:
    counts = Counter[str]()
    try:
        with run_postgres() as postgres:
            found = list(differences(postgres, iter(range(1, 31)), counts))
    except NoPostgresError as error:
        pytest.skip(str(error))
    assert not found, "\n".join(found)
    assert counts["with batches"] > 15
    assert counts["with errors"] > 5
    assert counts["beside a writer"] > 5
