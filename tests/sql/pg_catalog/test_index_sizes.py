"""An index that shares its range with its table has an estimated size."""

import dsdb


def test_a_small_index_has_the_size_of_its_columns_and_the_primary_key() -> None:
    with dsdb.connect(autocommit=True) as connection:
        connection.execute("CREATE TABLE z (id INT PRIMARY KEY, s TEXT, n INT); CREATE INDEX wide ON z (s); CREATE INDEX narrow ON z (n)")
        connection.execute("INSERT INTO z SELECT g, md5(g::text), g FROM generate_series(1, 1000) g; ANALYZE z")
        sizes = "pg_relation_size('wide'), pg_relation_size('narrow'), pg_indexes_size('z'), "
        sizes += "pg_table_size('z'), pg_total_relation_size('z')"
        wide, narrow, indexes, table, total = connection.execute(f"SELECT {sizes}").fetchone()
    assert 8_000 <= narrow < 36_000 <= wide < 60_000
    assert (indexes, total) == (wide + narrow, table + wide + narrow)
