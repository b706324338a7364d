"""Reads of the past give a column's stored values or 55000, never NULL in place of values that older rows lack."""

import pytest
import trio

from dsdb.sql.errors import SqlError
from dsdb.sql.session.state.session_state import SessionState
from tests.sql.conformance import LocalDatabase

REFUSED = "55000"


@pytest.mark.parametrize(
    ("change", "column", "expected"),
    [
        ("ALTER TABLE t ALTER qty TYPE DECIMAL(12,2)", "qty", REFUSED),
        ("ALTER TABLE t ALTER price TYPE INT USING price * 100", "price", REFUSED),
        ("BEGIN; ALTER TABLE t ALTER price TYPE TEXT; ALTER TABLE t RENAME price TO cost; COMMIT", "cost", REFUSED),
        ("ALTER TABLE t ADD twice INT GENERATED ALWAYS AS (qty * 2) STORED", "twice", REFUSED),
        ("BEGIN; ALTER TABLE t ADD luck FLOAT DEFAULT random(); COMMIT", "luck", REFUSED),
        ("ALTER TABLE t ADD n SERIAL", "n", REFUSED),
        ("ALTER TABLE t ADD n INT DEFAULT 7|ALTER TABLE t ALTER n DROP DEFAULT|ALTER TABLE t ALTER n TYPE TEXT", "n", REFUSED),
        ("ALTER TABLE t ADD n INT|UPDATE t SET n = 1|ALTER TABLE t ALTER n SET NOT NULL", "n", REFUSED),
        ("ALTER TABLE t ALTER qty TYPE BIGINT", "qty", 5),
        ("ALTER TABLE t RENAME qty TO amount", "amount", 5),
        ("ALTER TABLE t ADD n INT NOT NULL DEFAULT 7", "n", 7),
        ("ALTER TABLE t ADD n INT|ALTER TABLE t ALTER n SET DEFAULT 7", "n", None),
        ("BEGIN; ALTER TABLE t DROP qty; ALTER TABLE t ADD n INT; COMMIT", "n", None),
    ],
)
def test_a_column_of_the_past_has_its_values_or_is_refused(change: str, column: str, expected: object) -> None:
    async def scenario() -> None:
        database, session = LocalDatabase(), SessionState()

        async def value(query: str) -> object:
            try:
                return (await database.run(session, query))[0][1][0][0]
            except SqlError as error:
                return error.sqlstate

        await database.found()
        try:
            await database.run(session, "CREATE TABLE t (id INT PRIMARY KEY, qty INT NOT NULL, price DECIMAL(6,2))")
            empty = await value("SELECT system_timestamp()")
            await database.run(session, "INSERT INTO t VALUES (1, 5, 2.5)")
            then = await value("SELECT system_timestamp()")
            for statement in change.split("|"):
                await database.run(session, statement)
            await database.run(session, f"CREATE VIEW v AS SELECT {column} FROM t")
            past = f"AS OF SYSTEM TIME {then}"
            for source in (f"t {past}", f"t {past} WHERE id = 1", f"v {past}", f"changes(t, {empty}, {then})", f"diff(t, {empty}, {then})"):
                assert await value(f"SELECT {column} FROM {source}") == expected, source
            assert await value(f"SELECT count(*) FROM t {past} WHERE {column} IS NULL") == {REFUSED: REFUSED, None: 1}.get(expected, 0)
            # A transaction writes the whole table anew.  Otherwise the other columns can be read.
            for source in () if "BEGIN" in change else (f"t {past}", f"t {past} WHERE id = 1", f"changes(t, NULL, {then})"):
                assert [await value(f"SELECT {item} FROM {source}") for item in ("id", "count(*)")] == [1, 1]
            now = await value("SELECT system_timestamp()")
            assert await value(f"SELECT {column} FROM t AS OF SYSTEM TIME {now}") == await value(f"SELECT {column} FROM t")
        finally:
            database.close()

    trio.run(scenario)
