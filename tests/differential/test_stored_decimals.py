"""Plain DECIMALs give PostgreSQL's answers in every kind of block, and after changes of their table."""

import pytest

from dsdb.testing.server import Server
from tests.differential.postgres import NoPostgresError, run_postgres
from tests.differential.stored_decimals import differences

pytestmark = pytest.mark.long


def test_stored_decimals_equal_postgresql() -> None:
    try:
        with run_postgres() as postgres, Server() as server:
            found = list(differences(postgres, server.url, seed=1, count=120))
    except NoPostgresError as error:
        pytest.skip(str(error))
    assert not found, "\n".join(found)
