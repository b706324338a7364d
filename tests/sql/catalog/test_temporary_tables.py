"""Temporary tables belong to one session."""

import pytest

import dsdb


def test_a_temporary_table_belongs_to_its_session() -> None:
    with dsdb.connect(autocommit=True) as mine:
        other = mine.clone()
        mine.execute("CREATE TABLE t (id INT PRIMARY KEY, name TEXT)")
        mine.execute("INSERT INTO t VALUES (1, 'shared')")
        mine.execute("CREATE TEMP TABLE t (id INT, n SERIAL)")
        other.execute("CREATE TEMP TABLE t (x TEXT)")
        mine.execute("INSERT INTO t VALUES (7), (8)")
        other.execute("INSERT INTO t VALUES ('other')")
        assert mine.execute("SELECT * FROM t ORDER BY id").fetchall() == [(7, 1), (8, 2)]
        assert other.execute("SELECT * FROM t").fetchall() == [("other",)]
        assert other.execute("SELECT name FROM public.t").fetchall() == [("shared",)]
        other.execute("DROP TABLE t")
        assert other.execute("SELECT name FROM t").fetchall() == [("shared",)]
        assert other.execute("SHOW TABLES").fetchall() == [("public", "t")]
        other.close()
        mine.execute("DROP TABLE public.t")
        assert mine.execute("SELECT count(*) FROM t").fetchone() == (2,)


def test_a_temporary_table_ends_with_its_session() -> None:
    with dsdb.connect(autocommit=True) as staying:
        with staying.clone() as ending:
            ending.execute("CREATE TEMP TABLE t AS SELECT 1 AS id")
            version = staying.execute("SHOW TABLES").fetchall()
            assert version == []
        with pytest.raises(dsdb.ProgrammingError, match='"t" does not exist'):
            staying.execute("SELECT * FROM t")


def test_a_temporary_table_follows_a_type_that_another_session_alters() -> None:
    with dsdb.connect(autocommit=True) as mine, mine.clone() as other:
        mine.execute("CREATE TYPE mood AS ENUM ('calm')")
        mine.execute("CREATE TEMP TABLE t AS SELECT 'calm'::mood AS m")
        other.execute("ALTER TYPE mood RENAME VALUE 'calm' TO 'quiet'")
        other.execute("ALTER TYPE mood ADD VALUE 'sad' BEFORE 'quiet'")
        mine.execute("INSERT INTO t VALUES ('sad')")
        assert mine.execute("SELECT m FROM t ORDER BY m").fetchall() == [("sad",), ("quiet",)]


def test_a_commit_that_a_temporary_sequence_fails_ends_its_transaction() -> None:
    with dsdb.connect(autocommit=True) as mine:
        mine.execute("CREATE TEMP SEQUENCE s; BEGIN; CREATE TABLE t (id INT DEFAULT nextval('s'))")
        with pytest.raises(dsdb.NotSupportedError, match="uses a temporary sequence"):
            mine.execute("COMMIT")
        assert mine.execute("SHOW TABLES").fetchall() == []
