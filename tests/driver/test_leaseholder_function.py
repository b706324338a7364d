"""dsdb_leaseholder() on one node: its arguments, rights and errors.  `tests/cluster/test_tenant_routing` moves leases."""

from collections.abc import Iterator

import pytest

import dsdb
from dsdb.driver.connection import Connection

SCHEMA = """
    CREATE TABLE t (tenant INT, day DATE, v INT, PRIMARY KEY (tenant, day DESC));
    CREATE TABLE keyless (v INT);
    CREATE TABLE parts (region TEXT, v INT) PARTITION BY LIST (region);
    CREATE TABLE eu PARTITION OF parts FOR VALUES IN ('eu');
    CREATE VIEW seen AS SELECT * FROM t;
    CREATE ROLE clerk;
    GRANT UPDATE (v) ON t TO clerk;
    GRANT SELECT ON keyless TO clerk
"""


@pytest.fixture(scope="module")
def connection() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as opened:
        for statement in SCHEMA.split(";"):
            opened.execute(statement)
        yield opened


@pytest.mark.parametrize("arguments", ["'t'", "'t', 7", "'public.t'::text, '7', current_date", "'keyless'", "'parts'", "'parts', 'eu'"])
def test_a_lone_node_names_itself(connection: Connection, arguments: str) -> None:
    assert connection.execute(f"SELECT node_id, locality FROM dsdb_leaseholder({arguments})").fetchall() == [(1, "")]


def test_it_takes_parameters_and_columns(connection: Connection) -> None:
    assert connection.execute("SELECT (dsdb_leaseholder(?, ?)).node_id", ("t", 7)).fetchall() == [(1,)]
    assert connection.execute("SELECT n, node_id FROM generate_series(1, 2) n, dsdb_leaseholder('t', n)").fetchall() == [(1, 1), (2, 1)]


@pytest.mark.parametrize(
    ("arguments", "sqlstate"),
    [
        *[("", "42883"), ("'missing'", "42P01"), ("'seen'", "42809"), ("'t_pkey'", "42809"), ("'pg_class'", "42809")],
        *[("NULL", "22004"), ("'t', NULL", "22004"), ("'t', 'x'", "22P02"), ("'t', 1e30", "22003")],
        *[("'t', 1, current_date, 3", "22023"), ("'keyless', 1", "22023"), ("'parts', 'us'", "22023")],
    ],
)
def test_wrong_arguments_are_refused(connection: Connection, arguments: str, sqlstate: str) -> None:
    with pytest.raises(dsdb.Error) as caught:
        connection.execute(f"SELECT * FROM dsdb_leaseholder({arguments})")
    assert caught.value.sqlstate == sqlstate


def test_any_right_on_the_table_is_enough(connection: Connection) -> None:
    with connection.clone() as clerk:
        clerk.execute("SET ROLE clerk")
        clerk.execute("BEGIN READ ONLY")
        clerk.execute("SELECT dsdb_leaseholder('t', 1), dsdb_leaseholder('keyless')")
        clerk.execute("COMMIT")
        with pytest.raises(dsdb.Error, match="permission denied for table parts"):
            clerk.execute("SELECT dsdb_leaseholder('parts')")
