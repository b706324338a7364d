"""The queries of the page on upgrades find what they promise."""

import re

import pytest

import dsdb
from tests.released.sources import ROOT

TABLES = "CREATE TABLE p (id int PRIMARY KEY); CREATE TABLE t (id int PRIMARY KEY, n int)"


@pytest.fixture(scope="module")
def connection():
    with dsdb.connect(autocommit=True) as connection:
        connection.execute(TABLES)
        yield connection


@pytest.mark.parametrize(
    "change",
    [
        "CREATE INDEX ON t (n)",
        "ALTER TABLE t ADD UNIQUE (n)",
        "ALTER TABLE t ADD EXCLUDE (n WITH =)",
        "ALTER TABLE t ADD CHECK (n > 0)",
        "ALTER TABLE t ADD FOREIGN KEY (n) REFERENCES p",
        "ALTER TABLE t ALTER n SET NOT NULL",
        "ALTER TABLE t ALTER n TYPE text",
        "ALTER TABLE t ADD r float8 DEFAULT random()",
    ],
)
def test_the_comparison_of_schemas_shows_a_change_that_was_undone(connection, change):
    section = (ROOT / "docs/operations/upgrades.md").read_text().partition("### A missing index or constraint")[2]
    query = re.findall("```sql\n(.*?)```", section, re.DOTALL)[1]
    without = connection.execute(query).fetchall()
    connection.execute(f"BEGIN; {change}")
    with_change = connection.execute(query).fetchall()
    connection.execute("ROLLBACK")
    assert {relation for relation, _, _ in set(with_change) - set(without)} == {"t"}
