"""An INSERT that is too long for the general parser takes the casts and escape strings that drivers write."""

import pytest

import dsdb

_PAD = " " * 600_000
_ROWS = r"""1, E'{"a": "\\u00e9''s"}'::jsonb, '{x,"y z"}'::text[], '2024-01-31 10:00:00.6+01:00'::timestamptz, 'ab'::text, true),
    (2, NULL::jsonb, '{}', NULL, E'\\\\n', false)"""


def test_a_long_insert_stores_what_a_short_one_does() -> None:
    with dsdb.connect(autocommit=True) as connection:
        connection.execute("CREATE TABLE t (id INT PRIMARY KEY, j JSONB, a TEXT[], at TIMESTAMPTZ(0), v VARCHAR(3), b BOOL)")
        short = connection.execute(f"INSERT INTO t VALUES ({_ROWS} RETURNING *").fetchall()
        connection.execute("DELETE FROM t")
        assert connection.execute(f"INSERT INTO t VALUES ({_PAD}{_ROWS} ON CONFLICT DO NOTHING RETURNING *").fetchall() == short
        # These casts would change the values.
        for rows in ("3, '2024-01-31 10:00'::date)", "3, '2024-01-31 10:00'::date), (4, '2024-01-31'::timestamptz)"):
            with pytest.raises(dsdb.Error) as caught:
                connection.execute(f"INSERT INTO t (id, at) VALUES ({_PAD}{rows}")
            assert caught.value.sqlstate == "54000"
