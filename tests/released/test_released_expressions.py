"""The expressions, views and policies that 86c58855 stored keep their meaning in every session, and follow renames."""

import json
import subprocess
from datetime import date
from pathlib import Path
from typing import Any

import pytest

import dsdb
from dsdb.sql.catalog.released.later_relations import FIRST_CALLABLE, LATER_RELATIONS
from dsdb.sql.catalog.virtual.information_schema import INFORMATION_TABLES
from dsdb.sql.catalog.virtual.pg_catalog import CATALOG_TABLES
from dsdb.sql.functions import OVERLOADS
from dsdb.sql.functions.json.path_parser import parse_path
from dsdb.storage import formats

STORE = Path(__file__).parent / "expressions" / "store.tar.xz"


def test_released_expressions_migrate(tmp_path: Path) -> None:
    subprocess.run(["tar", "-xf", str(STORE), "-C", str(tmp_path)], check=True)
    with dsdb.connect(tmp_path / "store", autocommit=True) as connection:

        def rows(text: str) -> list[tuple[Any, ...]]:
            return connection.execute(text).fetchall()

        def state_of(text: str) -> str | None:
            with pytest.raises(dsdb.Error) as caught:
                connection.execute(text)
            return caught.value.sqlstate

        # The reader's search_path lacks the types, and its zone is not UTC, in which the indexes were computed.
        connection.execute("SET TIME ZONE 'Asia/Tokyo'")
        assert rows("SELECT id FROM app.t WHERE at::date = '2020-03-02' ORDER BY id") == [(1,), (2,)]
        assert rows("SELECT id FROM app.t WHERE at < '2020-03-02' AND id < 5") == []
        assert rows("INSERT INTO app.t (id, at) VALUES (3, '2020-01-02 03:00') RETURNING day, is_calm") == [(date(2020, 1, 1), True)]
        assert state_of("INSERT INTO app.t (id, at) VALUES (4, '2020-01-01 08:59')") == "23514"
        assert rows("SELECT label FROM app.typed") == [("a",)]
        assert state_of("DROP TYPE app.lone") == "2BP01"

        # New definitions need no newer format, so nodes of that version can go on beside this one.
        connection.execute("CREATE TABLE new (m app.mood DEFAULT 'calm' CHECK (m > 'sad'), n int DEFAULT current_setting('app.n')::int)")
        assert rows("SHOW CLUSTER SETTING version") == [("2",)]

        assert state_of("ALTER TYPE app.mood RENAME VALUE 'calm' TO 'easy'") == "2BP01"
        connection.execute("DROP INDEX app.by_label")
        for text in ("TYPE app.mood RENAME VALUE 'calm' TO 'easy'", "TYPE app.mood RENAME VALUE 'sad' TO 'calm'", "SCHEMA app RENAME TO b"):
            connection.execute(f"ALTER {text}")
        connection.execute("ALTER TYPE b.lone RENAME TO single")
        assert rows("INSERT INTO b.t (id, at) VALUES (5, '2020-05-01') RETURNING feels, s, is_calm") == [("easy", "calm", True)]
        assert state_of("INSERT INTO b.t (id, at) VALUES (6, '2020-05-01')") == "23505"
        assert state_of("INSERT INTO b.t (id, feels) VALUES (6, 'calm')") == "23514"
        connection.execute("REFRESH MATERIALIZED VIEW b.counted")
        assert rows("SELECT * FROM b.counted, b.typed") == [(3, "a")]
        for number in (1, 2, 3):
            connection.execute("SELECT set_config('app.n', ?, false)", [str(number)])
            connection.execute("INSERT INTO new DEFAULT VALUES")
        assert rows("SELECT * FROM new ORDER BY n") == [("easy", 1), ("easy", 2), ("easy", 3)]
        assert rows("SHOW CONSISTENCY FROM INDEXES") == []
        connection.execute("SET ROLE ann")
        assert rows("SELECT id FROM b.calm ORDER BY id") == [(1,), (3,), (5,)]


def test_an_operator_ends_the_upgrade_without_a_schema_change(tmp_path: Path) -> None:
    subprocess.run(["tar", "-xf", str(STORE), "-C", str(tmp_path)], check=True)
    with dsdb.connect(tmp_path / "store", autocommit=True) as connection:
        for text in ("SET CLUSTER SETTING version = 2", "SET CLUSTER SETTING version = 3"):
            assert connection.execute("SHOW CLUSTER SETTING version").fetchall() == [("2",)]
            connection.execute(text)
        assert connection.execute("SHOW CLUSTER SETTING version").fetchall() == [("3",)]


def test_expressions_that_86c58855_cannot_read_need_format_3(tmp_path: Path) -> None:
    subprocess.run(["tar", "-xf", str(STORE), "-C", str(tmp_path)], check=True)
    with dsdb.connect(tmp_path / "store", autocommit=True) as connection:
        connection.execute("""CREATE VIEW old AS SELECT 'unaccent(a::inet)' COLLATE "C" < 'b' AS "host(", now()::timestamptz""")
        assert connection.execute("SHOW CLUSTER SETTING version").fetchall() == [("2",)]
        connection.execute("CREATE TABLE new (s text CHECK (s::inet IS NOT NULL))")
        assert connection.execute("SHOW CLUSTER SETTING version").fetchall() == [("3",)]


VALUES = (
    "unaccent(s)",
    "to_tsvector(s)",
    "int4range(a, a)",
    "s::inet[]",
    "s::vector(3)",
    "s::timetz(3)",
    's COLLATE "de-x-icu"',
    "s <-> s",
)
LATER_DEFINITIONS = (
    *(f"CREATE VIEW later AS SELECT ({value})::text FROM plain" for value in VALUES),
    "CREATE INDEX ON plain (hashtext(s))",
    "CREATE POLICY later ON plain USING (s % s)",
    "ALTER TABLE plain ALTER a SET DEFAULT gcd(1.0, 2.0)",
    "ALTER TABLE plain ALTER s TYPE int USING hashtext(s)",
    "BEGIN; ALTER TABLE plain ADD CHECK (num_nulls(a) = 0); COMMIT",
)
LATER_SYNTAX = (
    "CREATE TABLE later (j jsonb CHECK (jsonb_path_exists(j, '$.a.integer()')))",
    "CREATE VIEW later AS SELECT * FROM pg_stat_progress_copy",
    "CREATE VIEW later AS SELECT mode FROM pg_lock_status()",
    "CREATE VIEW later AS SELECT cpu_percent FROM system.ranges",
    "CREATE INDEX ON plain (JSON_VALUE(s, '$.a'))",
    "CREATE VIEW v AS SELECT JSON_ARRAYAGG(a NULL ON NULL) FROM plain",
    "CREATE VIEW later AS SELECT @ a AS size FROM plain",
    "CREATE VIEW later AS SELECT count(*) OVER (ORDER BY a RANGE '1'::bigint PRECEDING) FROM plain",
)


@pytest.mark.long
@pytest.mark.parametrize("text", LATER_DEFINITIONS + LATER_SYNTAX)
def test_later_functions_operators_and_types_raise_the_format(text: str, tmp_path: Path) -> None:
    subprocess.run(["tar", "-xf", str(STORE), "-C", str(tmp_path)], check=True)
    with dsdb.connect(tmp_path / "store", autocommit=True) as connection:
        connection.execute("CREATE TABLE plain (id serial PRIMARY KEY, a int CHECK (gcd(a, 2) % 2 = 0), s text)")
        assert connection.execute("SHOW CLUSTER SETTING version").fetchall() == [("2",)]
        connection.execute(text)
        assert connection.execute("SHOW CLUSTER SETTING version").fetchall() == [("4" if text in LATER_SYNTAX else "3",)]


def test_later_virtual_tables_and_json_paths_are_known_as_such() -> None:
    released = json.loads((Path(__file__).parent / "b55d6884" / "surface.json").read_text())["catalogue"]
    assert {*CATALOG_TABLES, *INFORMATION_TABLES} - {name.partition(".")[2] for name in released} - FIRST_CALLABLE == LATER_RELATIONS
    assert {parse_path(text).since for text in ("$.a_b.abs().floor().ceiling()", "$.integer", r'$."\n\u00e4\\x"')} == {1}
    assert {parse_path(text).since for text in ("$.keyvalue().size()", "$[0x1]", "$ ? (@ > 1_000)", r'$."\x41"')} == {4}


def test_a_column_of_objects_gets_a_notice_until_the_upgrade_is_finished(tmp_path: Path) -> None:
    subprocess.run(["tar", "-xf", str(STORE), "-C", str(tmp_path)], check=True)
    with dsdb.connect(tmp_path / "store", autocommit=True) as connection:
        connection.execute("CREATE VIEW old AS SELECT relname, '$.a.size()' AS path, '$ 5' AS price FROM pg_class, pg_get_keywords()")
        connection.execute("CREATE TABLE new (r regclass)")
        assert "type regclass is stored as bigint" in connection.notices[-1]
        connection.execute("ALTER TABLE new ADD t regtype")
        assert "type regtype is stored as bigint" in connection.notices[-1]
        assert connection.execute("SHOW CLUSTER SETTING version").fetchall() == [("2",)]
        connection.execute("INSERT INTO new VALUES ('new'::regclass); SET CLUSTER SETTING version = 4")
        connection.execute("ALTER TABLE new ALTER r TYPE regclass")
        assert connection.execute("SELECT r FROM new").fetchall() == [("new",)]


def test_a_new_function_declares_the_version_that_is_not_released_yet() -> None:
    # Names in capitals are the binder's own, and never stored.
    released = [each for each in OVERLOADS.values() if each.since < formats.CLUSTER and not each.name[0].isupper()]
    assert len(released) == 1377, f"give a new function or operator since={formats.CLUSTER}"


def test_a_type_keeps_its_meaning_when_a_built_in_one_takes_its_name() -> None:
    with dsdb.connect(autocommit=True) as connection:
        connection.execute("CREATE TYPE inet AS ENUM ('lan'); CREATE TABLE t (a public.inet DEFAULT 'lan', b public.inet[], c inet)")
        types = "SELECT atttypid, format_type(atttypid, NULL) FROM pg_attribute WHERE attrelid = 't'::regclass AND attnum > 0 ORDER BY 2"
        before = connection.execute(types).fetchall()
        assert [name for _, name in before] == ["inet", "public.inet", "public.inet[]"]
        text = connection.execute("SHOW CREATE TABLE t").fetchall()[0][-1]
        connection.execute(f"DROP TABLE t; {text}")
        assert connection.execute(types).fetchall() == before


def test_an_old_index_on_a_function_that_is_now_parsed_otherwise_waits_for_reindex(monkeypatch: pytest.MonkeyPatch) -> None:
    with dsdb.connect(autocommit=True) as connection:
        connection.execute("CREATE TABLE t (id int PRIMARY KEY, x int)")
        with monkeypatch.context() as as_released:
            as_released.setattr("dsdb.sql.bind.definitions.indexes.newly_filled", lambda index: index)
            for name, value in (("plain", "x * 2"), ("named", "x OPERATOR(pg_catalog.*) 2 + 1")):
                connection.execute(f"CREATE FUNCTION {name}(x int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN {value}; END'")
                connection.execute(f"CREATE INDEX by_{name} ON t ({name}(x))")

        def is_used(name: str) -> bool:
            return f"by_{name}" in str(connection.execute(f"EXPLAIN SELECT id FROM t WHERE {name}(x) = 12").fetchall())

        assert (is_used("plain"), is_used("named")) == (True, False)
        connection.execute("REINDEX INDEX by_named")
        assert is_used("named")
