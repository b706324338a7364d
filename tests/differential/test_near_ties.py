"""Formulas with quotients give PostgreSQL's digits, orders and errors where estimates are least sure."""

import pytest

from dsdb.testing.server import Server
from tests.differential.near_ties import differences
from tests.differential.postgres import NoPostgresError, run_postgres

pytestmark = pytest.mark.long


def test_formulas_near_ties_equal_postgresql() -> None:
    try:
        with run_postgres() as postgres, Server() as server:
            found = list(differences(postgres, server.url, seed=1, count=300))
    except NoPostgresError as error:
        pytest.skip(str(error))
    assert not found, "\n".join(found)
