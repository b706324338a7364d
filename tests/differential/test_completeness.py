"""The list of what is absent has all that PostgreSQL has and dsdb lacks, and nothing else.  The manual's page is made from it."""

import pytest

from dsdb.sql.catalog.absent import Absent, absent
from tests.clients.install import find_newer
from tests.differential import completeness
from tests.differential.postgres import NoPostgresError

_MEND = "run python -m tests.differential.completeness"


def test_the_manual_has_the_list() -> None:
    assert completeness.PAGE.read_text() == completeness.page(absent()), _MEND


def test_no_listed_function_exists() -> None:
    names = [
        name
        for each in absent()
        for kind in ("functions", completeness.NEWER, completeness.OF_EXTENSIONS)
        for name in each.names.get(kind, ())
    ]
    assert not list(filter(completeness.has_function, names)), _MEND


def test_a_renewed_list_loses_what_exists_and_gains_what_is_absent() -> None:
    listed = [Absent("One.", {"functions": ["built", "kept"]}), Absent("Two.", {"functions": ["kept"], "roles": ["built"]})]
    lacked = {kind: {"kept", "new"} if kind == "functions" else set() for kind in completeness.KINDS}
    expected = [Absent("One.", {"functions": ["kept"]}), Absent(completeness.NOT_YET, {"functions": ["new"]})]
    assert completeness.renewed(listed, lacked) == expected


@pytest.mark.long
def test_all_that_postgres_has_exists_or_is_listed() -> None:
    try:
        listed, faults = completeness.compare()
    except NoPostgresError as error:
        pytest.skip(str(error))
    assert not faults, "\n".join(faults)
    assert completeness.list_text(absent()) == completeness.list_text(listed), _MEND


@pytest.mark.long
def test_each_function_of_postgres_18_exists_or_is_listed() -> None:
    if (programs := find_newer()) is None:
        pytest.skip("PostgreSQL 18 is not installed")
    assert completeness.lacking_newer(programs) == completeness.listed_names(completeness.NEWER)
