"""A scan that keeps few rows decodes its further columns only for these, also if the table's rows have several layouts."""

import pytest

import dsdb
from dsdb.storage.encoding import datum_terms
from tests.sql.plan.query_outcomes import answer

ROWS = 6_000
SCHEMA = """
CREATE TABLE {0} (id int PRIMARY KEY, site int, price numeric, code text, note text);
INSERT INTO {0} SELECT g, nullif(g % 1000, 0), g / 4.0, md5(g::text), CASE WHEN g % 3000 = 7 THEN repeat(md5(g::text), 4000) END
    FROM generate_series(1, {1}) g;
"""
GROWTH = """
ALTER TABLE grown ADD COLUMN kind int DEFAULT 5, DROP COLUMN code; ALTER TABLE grown ADD COLUMN code text;
UPDATE grown SET kind = 6, code = 'changed' WHERE id % 2000 = 7;
"""
QUERIES = [
    "SELECT * FROM {} WHERE site = 7 ORDER BY id LIMIT 5",
    "SELECT * FROM {} WHERE site IS NULL OR site = 7 ORDER BY id DESC LIMIT 4 OFFSET 1",
    "SELECT * FROM {} WHERE site = 7 AND note <> '' ORDER BY id",
    "SELECT v.* FROM plain s JOIN {} v ON v.site = s.site AND v.id > s.id WHERE s.id = 7 ORDER BY v.id LIMIT 3",
]


@pytest.fixture(scope="module")
def decimals():
    """The texts of all plain decimals that have been decoded."""
    found, decimal = [], datum_terms.DECODER_SCOPE["Decimal"]
    with pytest.MonkeyPatch.context() as patch:
        patch.setitem(datum_terms.DECODER_SCOPE, "Decimal", lambda text: found.append(text) or decimal(text))
        yield found


@pytest.fixture(scope="module")
def database(decimals):
    with dsdb.connect(autocommit=True) as connection:
        connection.execute(f"{SCHEMA.format('plain', ROWS)} {SCHEMA.format('grown', ROWS)} {GROWTH} ANALYZE")
        yield connection


@pytest.mark.parametrize("table", ["plain", "grown"])
@pytest.mark.parametrize("query", QUERIES)
def test_dropped_rows_are_not_decoded(database, decimals, query, table):
    expected = answer(database, query.format(table), "engine")
    answer(database, query.format(table), "rows")
    decimals.clear()
    assert answer(database, query.format(table), "rows") == expected
    assert 0 < len(expected) <= len(decimals) < 50


def test_a_condition_sees_the_default_of_an_added_column(database):
    query = "SELECT id, kind, price, code FROM grown WHERE site = 7 AND kind = {} ORDER BY id"
    assert [row[0] for row in answer(database, query.format(5), "rows")] == [1007, 3007, 5007]
    assert [row[0] for row in answer(database, query.format(6), "rows")] == [7, 2007, 4007]
