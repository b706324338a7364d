"""Statistics objects, tablespaces, casts, dictionaries and the rights on languages come back from each kind of copy."""

from collections.abc import Iterator
from pathlib import Path

import pytest

import dsdb
from dsdb.driver.connection import Connection

SCHEMA = """
    CREATE TABLESPACE fast LOCATION '/mnt/a'; REVOKE ALL ON LANGUAGE plpgsql FROM PUBLIC; CREATE TYPE mood AS ENUM ('calm');
    CREATE FUNCTION rank_of(mood) RETURNS int IMMUTABLE RETURN 7; CREATE CAST (mood AS int) WITH FUNCTION rank_of AS IMPLICIT;
    COMMENT ON CAST (mood AS int) IS 'its rank'; CREATE TEXT SEARCH DICTIONARY stems (TEMPLATE = snowball, language = english);
    CREATE TEXT SEARCH CONFIGURATION words (PARSER = default); ALTER TEXT SEARCH CONFIGURATION words ADD MAPPING FOR asciiword WITH stems;
    SET default_tablespace = fast; CREATE TABLE t (id int PRIMARY KEY, m mood CHECK (m > 0), body text);
    CREATE INDEX ON t USING gin (to_tsvector('words', body)); CREATE INDEX ON t USING bloom (id, body); RESET default_tablespace;
    CREATE STATISTICS pairs ON id, rank_of(m) FROM t; INSERT INTO t VALUES (1, 'calm', 'the cats')
"""
SEARCH = "SELECT id FROM t WHERE to_tsvector('words', body) @@ 'the & cat'"


@pytest.fixture(scope="module")
def source() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as opened:
        opened.execute(SCHEMA)
        yield opened


def statements(connection: Connection) -> list[str]:
    return [row[3] for row in connection.execute("SHOW CREATE DATABASE").fetchall()]


def test_copies_of_a_database_have_all(source: Connection, tmp_path: Path) -> None:
    source.execute(f"BACKUP DATABASE defaultdb INTO '{tmp_path}'; RESTORE FROM '{tmp_path}' INTO restored")
    source.execute("CREATE DATABASE cloned TEMPLATE defaultdb")
    for name in ("restored", "cloned"):
        with source.clone(name) as copy:
            assert statements(copy) == statements(source)
            assert copy.execute(f"{SEARCH} AND m = 7").fetchall() == [(1,)]


def test_a_dump_loads_into_another_cluster_in_one_transaction(source: Connection) -> None:
    with dsdb.connect() as other:
        for text in statements(source):
            other.execute(text)
        other.commit()
        assert statements(other) == statements(source)


def test_a_table_comes_with_its_statistics_and_without_a_missing_tablespace(source: Connection, tmp_path: Path) -> None:
    source.execute(f"BACKUP TABLE t INTO '{tmp_path}'; CHECK BACKUP '{tmp_path}'")
    with dsdb.connect(autocommit=True) as other:
        other.execute(f"RESTORE TABLE t FROM '{tmp_path}'")
        assert other.execute(SEARCH).fetchall() == [(1,)]
        found = other.execute("SELECT stxname, reltablespace FROM pg_statistic_ext JOIN pg_class c ON c.oid = stxrelid").fetchall()
        assert found == [("pairs", 0)]
