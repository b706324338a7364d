"""An index that another version of ICU has built gives no wrong result, and can be built again."""

import pytest
import trio

from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.types import collation
from tests.sql.conformance import LocalDatabase
from tests.sql.golden_scripts import shown

SCHEMA = """
CREATE TABLE indexed (id int PRIMARY KEY, word text COLLATE "de-x-icu" UNIQUE);
CREATE TABLE partial (id int PRIMARY KEY, word text);
CREATE INDEX ON partial (id) WHERE word COLLATE "de-x-icu" < 'b';
CREATE TABLE keyed (word text COLLATE "de-x-icu" PRIMARY KEY);
INSERT INTO indexed VALUES (1, 'b'), (2, 'ä');
INSERT INTO keyed VALUES ('b'), ('ä');
"""


def test_an_index_of_another_version_is_not_trusted(monkeypatch: pytest.MonkeyPatch) -> None:
    async def run() -> None:
        database, session = LocalDatabase(), SessionState()
        await database.found()
        with monkeypatch.context() as older:
            older.setattr(collation, "icu_version", lambda: "1.0")
            older.setattr(collation, "sort_key_of", lambda _: lambda text: text.encode() + b"\0")
            await database.run(session, SCHEMA)
        monkeypatch.setattr("dsdb.sql.table.table_rows._compiled", {})  # as after a restart

        async def answer(statement: str) -> str:
            return " ".join((await shown(database, session, statement)).split("\n"))

        search = "SELECT id FROM indexed WHERE word = 'ä'"
        assert await answer(search) == "id 2 SELECT 1"
        assert "another version of ICU" in await answer(f"EXPLAIN {search}")
        assert await answer("SELECT word FROM keyed ORDER BY word LIMIT 1") == "word ä SELECT 1"
        writes = ["INSERT INTO indexed VALUES (3, 'ä')", "INSERT INTO partial VALUES (1, 'a')", "INSERT INTO keyed VALUES ('ä')"]
        for statement in (*writes, "DELETE FROM indexed", "SELECT * FROM keyed WHERE word = 'ä'", "REINDEX TABLE keyed"):
            assert (await answer(statement)).startswith("55000 index"), statement

        await database.run(session, "REINDEX TABLE indexed")
        await database.run(session, "REINDEX TABLE partial")
        await database.run(session, """ALTER TABLE keyed ALTER word TYPE text COLLATE "de-x-icu" USING word || ''""")
        assert [(await answer(statement))[:6] for statement in writes] == ["23505 ", "INSERT", "23505 "]
        assert "using indexed_word_key" in await answer(f"EXPLAIN {search}")
        database.close()

    trio.run(run)


def test_built_in_collations_have_distinct_oids() -> None:
    names = [each.name for each in collation.built_in_collations()]
    assert len({collation.built_in_oid(name) for name in names}) == len(names) > 1_000
