"""ANALYZE describes large values by their references, without reading them."""

from unittest import mock

import dsdb
from dsdb.storage.encoding import references


def test_sizes_nulls_and_distinct_values_are_known_without_the_values() -> None:
    with dsdb.connect(autocommit=True) as connection:
        connection.execute("CREATE TABLE t (id int PRIMARY KEY, body text, data bytea, doc jsonb)")
        connection.execute(
            """INSERT INTO t SELECT i, CASE WHEN i <= 20 THEN repeat('x', 9999) || i % 4 WHEN i <= 30 THEN '' END,
            repeat('y', 5000)::bytea, jsonb_build_array(repeat('z', 2000 * (i / 40))) FROM generate_series(1, 40) i"""
        )
        with mock.patch.object(references, "unpacked", wraps=references.unpacked) as unpacked:
            connection.execute("ANALYZE t")
        assert not unpacked.called
        query = "SELECT null_frac, avg_width >= 5000, n_distinct, most_common_vals::text FROM pg_stats WHERE attname = '{}'"
        assert connection.execute(query.format("body")).fetchall() == [(0.25, True, -5 / 40, '{""}')]
        assert connection.execute(query.format("data")).fetchall() == [(0, True, 1, None)]
        for condition, rows in {"body LIKE 'x%'": 20, "body > 'a' OR data IS NULL": 20, "doc ->> 0 = ''": 39}.items():
            assert connection.execute(f"SELECT count(*) FROM t JOIN (SELECT id FROM t) u USING (id) WHERE {condition}").fetchone() == (
                rows,
            )
