"""Programs and their tools can evaluate the type hints of the methods that run statements."""

import typing
from string.templatelib import Template

import pytest

from dsdb.driver.connection import Connection
from dsdb.driver.cursor import Cursor


@pytest.mark.parametrize("method", [Connection.execute, Cursor.execute, Cursor.copy])
def test_the_hint_of_a_statement_can_be_evaluated(method) -> None:
    assert typing.get_type_hints(method)["sql"] == str | Template
