"""A node with clients of both protocols, and copies of its database by a backup and a dump."""

import re
from collections.abc import Iterator
from pathlib import Path

import psycopg
import pytest

import dsdb
from dsdb.cli.dump import dump, load
from dsdb.driver.connection import Connection
from dsdb.node.embedded import open_embedded

MANY = 1_200
"""From 1,000 rows on, `executemany` sends an Arrow table."""


@pytest.fixture(scope="module")
def port() -> Iterator[int]:
    node = open_embedded(None)
    yield node.address[1]
    node.close()


def connect(port: int, database: str = "defaultdb") -> Connection:
    return dsdb.connect(f"dsdb://root@127.0.0.1:{port}/{database}", autocommit=True)


@pytest.fixture
def clients(port: int, request: pytest.FixtureRequest) -> Iterator[tuple[Connection, psycopg.Connection]]:
    name = re.sub(r"\W", "_", request.node.name)
    with connect(port) as first:
        first.execute(f"CREATE DATABASE {name}")
    with connect(port, name) as own, psycopg.connect(f"host=127.0.0.1 port={port} user=root dbname={name}", autocommit=True) as other:
        yield own, other


def copies(connection: Connection, place: Path) -> Iterator[Connection]:
    """Yield the database as a backup restores it, and as a dump does."""
    name = connection.execute("SELECT current_database()").fetchall()[0][0]
    connection.execute(f"BACKUP INTO '{place}/backup'; RESTORE FROM '{place}/backup' INTO {name}_b; CREATE DATABASE {name}_d")
    list(dump(connection, f"{place}/dump", "parquet"))
    for suffix in "bd":
        with connection.clone(f"{name}_{suffix}") as copy:
            copy.autocommit = True
            if suffix == "d":
                list(load(copy, f"{place}/dump"))
            yield copy
