"""A schema change gets its way before it runs, and only three places restart it in another one."""

import ast
from collections.abc import Iterator

import pytest
from msgspec.structs import replace

from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.ddl import statement_ways
from dsdb.sql.ddl.core.ways import Way, ways_of_edit
from dsdb.sql.parse.parser import parse_statements
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.statements import executor
from tests.house_rules.tree import ROOT
from tests.sql.ddl.abandoned_jobs import abandon, table_of, take_over
from tests.sql.ddl.two_gateways import Client, run

may_run_in_one_commit = statement_ways.may_run_in_one_commit
FAMILIES = """
    CREATE TABLE parted (a INT) PARTITION BY LIST (a); CREATE INDEX of_parted ON parted (a);
    CREATE TABLE parent (a INT); CREATE TABLE child () INHERITS (parent)
"""
WAYS = {
    "SET work_mem = '1MB'": "ONLINE",
    "GRANT SELECT ON parted TO public": "ONLINE",
    "CREATE INDEX CONCURRENTLY ON t (a)": "ONLINE",
    "CREATE DOMAIN d AS INT CHECK (VALUE > 0)": "ONLINE",
    "CREATE TYPE pair AS (a INT)": "ONLINE",
    "CREATE VIEW v AS SELECT 1": "ONLINE",
    "CREATE TABLE new (a INT)": "ONE_COMMIT ONLINE",
    "CREATE INDEX ON t (a)": "ONE_COMMIT ONLINE",
    "CREATE INDEX ON parent (a)": "ONE_COMMIT ONLINE",
    "ALTER TABLE t ADD c INT": "ONE_COMMIT ONLINE",
    "ALTER TABLE parent ADD UNIQUE (a)": "ONE_COMMIT ONLINE",
    "ALTER TABLE other.public.t ADD c INT": "ONE_COMMIT ONLINE",
    "DROP INDEX old": "ONE_COMMIT ONLINE",
    "DROP INDEX old, old_unique": "ONE_COMMIT DRAFT",
    "CREATE TABLE part PARTITION OF parted DEFAULT": "ONE_COMMIT DRAFT",
    "CREATE TABLE new () INHERITS (t)": "ONE_COMMIT DRAFT",
    "ALTER TABLE parent ADD c INT": "DRAFT",
    "ALTER TABLE parted ADD c INT": "DRAFT",
    "CREATE INDEX ON parted (a)": "DRAFT",
    "DROP INDEX of_parted": "DRAFT",
    "DROP TRIGGER any_name ON parted": "DRAFT",
    "ALTER TABLE parted ATTACH PARTITION t DEFAULT": "DRAFT",
    "ALTER TABLE t INHERIT parent": "DRAFT",
    "ALTER DOMAIN d SET NOT NULL": "DRAFT",
    "ALTER TYPE pair ADD ATTRIBUTE b INT": "DRAFT",
    "CREATE FUNCTION f() RETURNS INT RETURN 1": "DRAFT",
    "CREATE MATERIALIZED VIEW m AS SELECT 1": "DRAFT",
    "REFRESH MATERIALIZED VIEW m": "DRAFT",
    "CREATE SCHEMA s CREATE TABLE inner_table (a INT)": "DRAFT",
    "CREATE EXTENSION pg_cron": "DRAFT",
}


def test_the_statement_and_the_catalogue_decide_the_ways(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario(one: Client, two: Client) -> None:
        await one.run(FAMILIES)
        with monkeypatch.context() as patch:
            patch.setattr(statement_ways, "may_run_in_one_commit", may_run_in_one_commit)
            session, catalog = SessionState(database="defaultdb"), one.database.catalogs.newest
            chosen = {text: statement_ways.choose_ways(parse_statements(text)[0], session, catalog) for text in WAYS}
        assert {text: " ".join([way.name for way in ways]) for text, ways in chosen.items()} == WAYS

    run(scenario)


def test_a_change_reaches_descendants_that_the_choice_has_not_known(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario(one: Client, two: Client) -> None:
        await one.run(f"{FAMILIES}; CREATE TABLE part PARTITION OF parted DEFAULT")
        with monkeypatch.context() as patch:
            patch.setattr(statement_ways, "may_run_in_one_commit", may_run_in_one_commit)
            patch.setattr(executor, "choose_ways", lambda statement, session, _: statement_ways.choose_ways(statement, session, None))
            for above, below in (("parent", "child"), ("parted", "part")):
                await one.run(f"ALTER TABLE {above} ADD late INT")
                assert await two.run(f"SELECT late FROM {below}") == []

    run(scenario)


def test_an_edit_of_a_job_s_fields_cannot_be_published_beside_the_job() -> None:
    async def scenario(one: Client, two: Client) -> None:
        await abandon("CREATE INDEX i ON t (gone)", one, two)
        table, catalogs = await table_of(two), two.database.catalogs

        async def comment(editor: CatalogEditor) -> None:
            editor.put(replace(table, comment="newer"))
            assert ways_of_edit(editor) == [Way.DRAFT]

        with pytest.raises(AssertionError, match="would undo this change"):
            await catalogs.change(comment)
        await two.run("GRANT SELECT ON t TO public")
        await take_over(two)
        assert (await table_of(two)).grants != table.grants

    run(scenario)


RESTARTS_MAX = 3
OWN_EXCEPTIONS = ["ChangeGoneError"]
"""It ends a job's work that another node has done, and restarts no statement."""


def nodes_of_ddl() -> Iterator[tuple[str, ast.AST]]:
    for path in sorted((ROOT / "sql" / "ddl").rglob("*.py")):
        yield from [(str(path.relative_to(ROOT)), node) for node in ast.walk(ast.parse(path.read_text("utf-8")))]


def test_few_places_restart_a_schema_change_in_another_way() -> None:
    """Count the calls of `check_way`, and each other `raise` of its errors.  No further exception may take their place."""
    places, raised_by_check, exceptions = [], [], []
    for path, node in nodes_of_ddl():
        if isinstance(node, ast.Call) and ast.unparse(node.func) == "check_way":
            places.append(f"{path}:{node.lineno}")
        elif isinstance(node, ast.Raise) and any(name in ast.unparse(node) for name in ("TxnBlockNeededError", "NotAtOnceError")):
            (raised_by_check if path == "sql/ddl/core/ways.py" else places).append(f"{path}:{node.lineno}")
        elif isinstance(node, ast.ClassDef) and "Exception" in map(ast.unparse, node.bases):
            exceptions.append(node.name)
    assert 0 < len(places) <= RESTARTS_MAX, f"{places}: choose the way in `statement_ways`, or note the need in the editor"
    assert (len(raised_by_check), exceptions) == (1, OWN_EXCEPTIONS)
