"""Rows that arrive in bulk pass the table's policies, also those with sub-queries."""

import pyarrow as pa
import pytest

import dsdb

SETUP = """
CREATE ROLE ann; CREATE TABLE members (name TEXT, tenant INT); INSERT INTO members VALUES ('ann', 1), ('bob', 2);
CREATE TABLE docs (id INT PRIMARY KEY, tenant INT); ALTER TABLE docs ENABLE ROW LEVEL SECURITY;
CREATE POLICY own ON docs USING (tenant IN (SELECT tenant FROM members WHERE name = current_user));
GRANT ALL ON docs, members TO ann; SET ROLE ann
"""


def test_each_ingest_asks_the_policy_anew():
    with dsdb.connect(autocommit=True) as connection:
        connection.execute(SETUP)

        def ingest(number, *tenants):
            connection.cursor().adbc_ingest("docs", pa.table({"id": [number, number + 1], "tenant": tenants}), mode="append")

        ingest(1, 1, 1)
        with pytest.raises(dsdb.ProgrammingError, match=r"(?s)row-level security.*Row 2"):
            ingest(3, 1, 2)
        with pytest.raises(dsdb.ProgrammingError, match="row-level security"):
            connection.execute("INSERT INTO docs SELECT g, 2 FROM generate_series(100, 3000) g")
        connection.execute("UPDATE members SET tenant = 2 WHERE name = 'ann'")
        ingest(5, 2, 2)
        assert connection.execute("SELECT id FROM docs ORDER BY id").fetchall() == [(5,), (6,)]
