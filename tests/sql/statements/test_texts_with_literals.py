"""Sessions share cached plans, but never each other's role or settings."""

from collections.abc import Iterator

import pytest

import dsdb
from dsdb.driver.connection import Connection


@pytest.fixture
def sessions() -> Iterator[tuple[Connection, Connection]]:
    with dsdb.connect(autocommit=True) as first, first.clone() as second:
        yield first, second


def test_a_plan_does_not_follow_the_role_of_the_session_that_made_it(sessions: tuple[Connection, Connection]) -> None:
    first, second = sessions
    first.execute("CREATE ROLE ann; CREATE SEQUENCE s; GRANT USAGE ON SEQUENCE s TO ann; SET ROLE ann")
    second.execute("SET ROLE ann")
    queries = [f"SELECT current_user, {call}" for call in ("current_setting('TimeZone')", "nextval('s')")]
    for query in queries:
        first.execute(query)
    first.execute("RESET ROLE")
    assert [second.execute(query).fetchall()[0][0] for query in queries] == ["ann", "ann"]


def test_a_plan_does_not_follow_the_zone_of_the_session_that_made_it(sessions: tuple[Connection, Connection]) -> None:
    first, second = sessions
    first.execute("CREATE TABLE t (id INT PRIMARY KEY, at TIMESTAMPTZ, day TEXT); INSERT INTO t VALUES (1, '2020-02-29 20:30+00')")
    update = "UPDATE t SET day = at::date::text || (SELECT '') RETURNING day, (SELECT '2020-02-29 20:30+00'::timestamptz::date::text)"
    expected = first.execute(update).fetchall()
    first.execute("SET TIME ZONE 'Asia/Tokyo'")
    assert second.execute(update).fetchall() == expected == [("2020-02-29", "2020-02-29")]
