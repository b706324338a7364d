"""The expressions, views and policies that 86c58855 stored keep their meaning in every session, and follow renames."""

import subprocess
from datetime import date
from pathlib import Path
from typing import Any

import pytest

import dsdb
from dsdb.sql.functions import OVERLOADS
from dsdb.sql.functions.newer_names import YIELDING_FUNCTIONS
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

        connection.execute("CREATE TABLE new (m app.mood DEFAULT 'calm' CHECK (m > 'sad'), n int DEFAULT current_setting('app.n')::int)")
        assert rows("SHOW CLUSTER SETTING version") == [(str(formats.CLUSTER),)]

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


def test_a_new_function_declares_the_version_that_is_not_released_yet() -> None:
    # Names in capitals are the binder's own, and never stored.
    released = [each for each in OVERLOADS.values() if each.since < formats.CLUSTER and not each.name[0].isupper()]
    assert len(released) == 1720, f"give a new function or operator since={formats.CLUSTER}"


def test_a_new_function_leaves_the_calls_to_a_users_function_of_its_name() -> None:
    released = {each.name for each in OVERLOADS.values() if each.since < formats.CLUSTER}
    new = {each.name for each in OVERLOADS.values() if each.name[0].islower()} - released
    assert new <= YIELDING_FUNCTIONS, "add the new names to YIELDING_FUNCTIONS"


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
            as_released.setattr("dsdb.sql.bind.definitions.indexes.newly_filled", lambda table, index, catalog: index)
            for name, value in (("plain", "x * 2"), ("named", "x OPERATOR(pg_catalog.*) 2 + 1")):
                connection.execute(f"CREATE FUNCTION {name}(x int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN {value}; END'")
                connection.execute(f"CREATE INDEX by_{name} ON t ({name}(x))")

        def is_used(name: str) -> bool:
            return f"by_{name}" in str(connection.execute(f"EXPLAIN SELECT id FROM t WHERE {name}(x) = 12").fetchall())

        assert (is_used("plain"), is_used("named")) == (True, False)
        connection.execute("REINDEX INDEX by_named")
        assert is_used("named")
