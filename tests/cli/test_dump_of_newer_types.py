"""A dump keeps built-in types that tables hide, and loads XML whatever the session's xmloption is."""

from pathlib import Path

import pytest

import dsdb
from dsdb.cli.dump import dump, load
from dsdb.testing.server import Server

SCHEMA = """
    CREATE TABLE box (side int);
    CREATE DOMAIN frame AS pg_catalog.box CHECK (VALUE && '0,0,9,9');
    CREATE TABLE t (own box, shapes pg_catalog.box[], f frame, x xml DEFAULT 'no document');
    CREATE FUNCTION sized(b box, shape pg_catalog.box) RETURNS float8 RETURN b.side * area(shape);
    CREATE VIEW v AS SELECT sized(own, shapes[1]), x::text FROM t WHERE f && '0,0,1,1';
    INSERT INTO t VALUES (ROW(3), '{(2,2),(0,0)}', '0,0,1,1')
"""


@pytest.mark.long
def test_the_copy_has_the_same_types(tmp_path: Path) -> None:
    with Server() as server:
        url = server.url.replace("postgresql:", "dsdb:")
        with dsdb.connect(url, autocommit=True) as source:
            source.execute("CREATE DATABASE loaded")
            source.execute(SCHEMA)
            list(dump(source, str(tmp_path / "dump"), "parquet"))
        with dsdb.connect(f"{url.rpartition('/')[0]}/loaded", autocommit=True) as target:
            target.execute("SET xmloption = document")
            list(load(target, str(tmp_path / "dump")))
            assert target.execute("TABLE v").fetchall() == [(12.0, "no document")]
