"""The literals of a hypothetical row are read by the types of the sort keys, also in statements that share a fingerprint."""

import dsdb


def test_each_statement_ranks_its_own_quoted_number() -> None:
    with dsdb.connect(autocommit=True) as connection:
        for number in (3, 4, 2, 3):
            query = f"SELECT rank('{number}') WITHIN GROUP (ORDER BY x) FROM generate_series(1, 5) x"
            assert connection.execute(query).fetchall() == [(number,)]
