"""Every column of `pg_catalog` and `information_schema` equals PostgreSQL's, unless `catalogue_differences` gives a reason."""

import pytest

from tests.differential import catalogue
from tests.differential.postgres import NoPostgresError


@pytest.mark.long
def test_the_catalogue_of_a_rich_schema_equals_that_of_postgres() -> None:
    try:
        found = catalogue.compare()
    except NoPostgresError as error:
        pytest.skip(str(error))
    assert not found, "\n".join(map(str, found))
