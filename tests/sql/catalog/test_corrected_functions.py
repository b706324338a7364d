"""Indexes and views that a released version made with other results of a function stay right."""

import pytest
import trio

from dsdb.sql.bind.definitions import indexes
from dsdb.sql.bind.scalars import set_functions
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.types import json_text
from dsdb.sql.types.sql_type import TIMESTAMP
from tests.sql.conformance import LocalDatabase
from tests.sql.golden_scripts import shown

QUERY = "SELECT id FROM t WHERE jsonb_typeof(d) = 'number' AND d::int = 7"


def test_an_outdated_index_hides_no_row(monkeypatch: pytest.MonkeyPatch) -> None:
    async def run() -> None:
        database, session = LocalDatabase(), SessionState()
        await database.found()
        with monkeypatch.context() as released:
            released.setitem(json_text._TYPE_NAMES, int, "numeric")
            released.setattr(indexes, "newly_filled", lambda table, index, catalog: index)
            await database.run(session, "CREATE TABLE t (id INT PRIMARY KEY, d JSONB)")
            await database.run(session, "CREATE INDEX numbers ON t ((d::int)) WHERE jsonb_typeof(d) = 'number'")
            await database.run(session, "INSERT INTO t VALUES (1, '7'), (2, '8')")
        assert await shown(database, session, "DELETE FROM t WHERE id = 2") == "DELETE 1"
        assert await shown(database, session, QUERY) == "id\n1\nSELECT 1"
        assert "REINDEX" in await shown(database, session, f"EXPLAIN {QUERY}")
        await database.run(session, "REINDEX TABLE t")
        assert await shown(database, session, QUERY) == "id\n1\nSELECT 1"
        plan = await shown(database, session, f"EXPLAIN {QUERY}")
        assert "using numbers" in plan
        assert "REINDEX" not in plan
        database.close()

    trio.run(run)


@pytest.mark.parametrize(
    ("key", "is_outdated"),
    [
        ("substring(s FROM '^(http|https)')", True),
        ("regexp_replace(s, 'a|b', '')", True),
        ("(s ~* 's')::text", True),
        ("(tr ILIKE 'i')::text", True),
        ("(tr ~ 'i')::text", True),
        ("(s::text[])[1]", True),
        ("(c > 'a')::text", True),
        ('lower(id::"char")', True),
        ("b::int::text", True),
        ("to_char(id::float8, '9')", True),
        ("quote_ident(s)", True),
        ("format('%I', s)", True),
        ("format('%s', s)", False),
        ("to_char(make_interval(secs => id), 'HH24:MI')", False),
        ("width_bucket(id, 0, 100, 100)::text", True),
        ("((id, s) BETWEEN (1, 'a') AND (2, 'b'))::text", True),
        ("(ROW(s) NOT BETWEEN SYMMETRIC ROW('a'::text) AND ROW('b'::text))::text", True),
        ("(length(s) BETWEEN (id + 1) AND 9)::text", False),
        ("(b = 'a')::text", False),
        ("greatest(c, 'a')", True),
        ("(s::char(2) BETWEEN 'a' AND 'b')::text", True),
        ("(c = 'a' AND id > 0 OR c NOT IN ('b', 'e') OR c <> 'd' OR c IS NULL)::text", False),
        ("(ARRAY[s]::text[])[1]", False),
        ("substring(s FROM 1 FOR 3)", False),
        ("(s ILIKE 'i' OR s ~ 'i')::text", False),
        ("(tr LIKE 'i')::text", False),
    ],
)
def test_indexes_on_corrected_patterns_wait_for_reindex(key: str, is_outdated: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    async def run() -> None:
        database, session, query = LocalDatabase(), SessionState(), f"EXPLAIN SELECT id FROM t WHERE {key} = 'x'"
        await database.found()
        await database.run(session, 'CREATE TABLE t (id INT PRIMARY KEY, s TEXT, c CHAR(2), b "char", tr TEXT COLLATE "tr-x-icu")')
        with monkeypatch.context() as released:
            released.setattr(indexes, "newly_filled", lambda table, index, catalog: index)
            await database.run(session, f"CREATE INDEX matched ON t (({key}))")
        plan = await shown(database, session, query)
        assert ("REINDEX" in plan, "using matched" in plan) == (is_outdated, not is_outdated)
        await database.run(session, "REINDEX TABLE t")
        assert "using matched" in await shown(database, session, query)
        database.close()

    trio.run(run)


@pytest.mark.parametrize("kind", ["VIEW", "MATERIALIZED VIEW"])
def test_a_view_of_a_series_of_dates_keeps_its_type(kind: str, monkeypatch: pytest.MonkeyPatch) -> None:
    async def run() -> None:
        database, session = LocalDatabase(), SessionState()
        await database.found()
        with monkeypatch.context() as released:
            released.setattr(set_functions, "TIMESTAMPTZ", TIMESTAMP)
            await database.run(session, f"CREATE {kind} v AS SELECT d FROM generate_series(date '2020-03-29', '2020-03-29', '1 day') d")
        await database.run(session, "SET TIME ZONE 'Asia/Tokyo'")
        if kind != "VIEW":
            await database.run(session, "REFRESH MATERIALIZED VIEW v")
        assert await shown(database, session, "SELECT d::text FROM v") == "d\n2020-03-29 00:00:00\nSELECT 1"
        database.close()

    trio.run(run)
