"""Backups, dumps and copies of a database have its publications, and no slots."""

from pathlib import Path

import dsdb
from dsdb.cli.dump import dump, load

SCHEMA = """
    CREATE SCHEMA app; CREATE TABLE app.notes (line TEXT); CREATE TABLE t (id INT PRIMARY KEY, n INT, secret TEXT);
    CREATE PUBLICATION chosen FOR TABLE t (id, n) WHERE (n > 1) WITH (publish = insert, origin = none);
    CREATE PUBLICATION wide FOR TABLES IN SCHEMA app, public; CREATE PUBLICATION "All" FOR ALL TABLES;
    COMMENT ON PUBLICATION wide IS 'two schemas'; ALTER TABLE t RENAME n TO m
"""
SHOWN = ("SHOW CREATE DATABASE", "SELECT * FROM pg_publication_tables ORDER BY 1, 2, 3")


def test_copies_have_publications_but_no_slots(tmp_path: Path) -> None:
    with dsdb.connect(autocommit=True) as source:
        source.execute(SCHEMA)
        source.execute("SELECT pg_create_logical_replication_slot('s', 'pgoutput')")
        expected = [source.execute(text).fetchall() for text in SHOWN]
        assert "origin" in str(expected[0])
        source.execute(f"BACKUP INTO '{tmp_path}/b'; RESTORE FROM '{tmp_path}/b' INTO restored")
        source.execute("CREATE DATABASE cloned TEMPLATE defaultdb")
        source.execute("CREATE DATABASE loaded")
        list(dump(source, f"{tmp_path}/d", "csv"))
        for name in ("restored", "cloned", "loaded"):
            with source.clone(name) as copy:
                copy.autocommit = True
                if name == "loaded":
                    list(load(copy, f"{tmp_path}/d"))
                assert [copy.execute(text).fetchall() for text in SHOWN] == expected
        assert source.execute("SELECT database FROM pg_replication_slots").fetchall() == [("defaultdb",)]
