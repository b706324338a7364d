"""Queries of the catalogue read and make only the rows that they need, and kept rows equal those that are made anew."""

import json
from collections import Counter
from collections.abc import Iterator
from typing import Any

import pytest

from dsdb.sql.catalog.object_ids import relation_ids_of
from dsdb.sql.catalog.virtual.indexes import layout_of, names_holder
from dsdb.sql.catalog.virtual.information_schema import INFORMATION_TABLES
from dsdb.sql.catalog.virtual.pg_catalog import CATALOG_TABLES
from dsdb.sql.catalog.virtual.system_tables import SYSTEM_TABLES
from dsdb.sql.execute.operators.run import Run
from dsdb.sql.session.context.catalog_cache import CatalogCache
from dsdb.sql.session.state.result import Parameter
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.types.sql_type import array_of
from tests.sql.pg_catalog.catalogue_client import BY_RELATION, TABLES, Client, full_name, run

SCHEMA = """
    CREATE ROLE ann; CREATE SCHEMA other; CREATE TYPE mood AS ENUM ('sad', 'glad'); CREATE TYPE pair AS (a INT, b TEXT);
    CREATE DOMAIN positive AS INT CHECK (VALUE > 0); CREATE SEQUENCE numbers;
    CREATE FUNCTION twice(n INT) RETURNS INT LANGUAGE sql IMMUTABLE RETURN 2 * n;
    CREATE FUNCTION keep() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
    CREATE TABLE parent (id SERIAL PRIMARY KEY, code TEXT UNIQUE, mood mood DEFAULT 'sad') WITH (toast.autovacuum_enabled = false);
    CREATE TABLE child (id INT REFERENCES parent, n INT DEFAULT nextval('numbers') CHECK (twice(n) > 0), p positive);
    CREATE TABLE other.parent (id INT PRIMARY KEY); CREATE INDEX by_n ON child (n) WHERE n > 1;
    CREATE VIEW codes AS SELECT code FROM parent; CREATE MATERIALIZED VIEW counted AS SELECT count(*) FROM child;
    CREATE TRIGGER kept BEFORE INSERT ON child FOR EACH ROW EXECUTE FUNCTION keep(); CREATE POLICY own ON child TO ann USING (n > 0);
    COMMENT ON COLUMN parent.code IS 'a'; COMMENT ON INDEX by_n IS 'b'; COMMENT ON TRIGGER kept ON child IS 'c';
    COMMENT ON CONSTRAINT child_id_fkey ON child IS 'd'; COMMENT ON TYPE pair IS 'e'; GRANT SELECT ON parent TO ann;
    INSERT INTO parent (code) VALUES ('x'); ANALYZE parent
"""
CHANGES = (
    "ALTER TABLE parent RENAME TO elder; ALTER TABLE elder RENAME COLUMN code TO word; ALTER SEQUENCE numbers RENAME TO counter",
    "ALTER FUNCTION twice RENAME TO doubled; ALTER TYPE mood RENAME TO temper; ALTER ROLE ann RENAME TO ada",
    "SET search_path = other",
    "SET search_path = other, public",
    "CREATE TABLE other.counter (a INT); CREATE TEMP TABLE elder (a INT)",
    "BEGIN; ALTER TABLE child DROP COLUMN id; ALTER SCHEMA other RENAME TO another",
    "ROLLBACK; SET ROLE ada",
)
"""Each changes rows of other relations than those that it names."""
OF_ONE_TABLE = (
    """SELECT attname, format_type(atttypid, atttypmod), pg_get_expr(adbin, adrelid), collname
    FROM pg_attribute a LEFT JOIN pg_attrdef d ON adrelid = attrelid AND adnum = attnum JOIN pg_type t ON t.oid = atttypid
    LEFT JOIN pg_collation co ON co.oid = attcollation JOIN pg_class c ON c.oid = attrelid JOIN pg_namespace n ON n.oid = relnamespace
    WHERE relkind IN ('r', 'v') AND relname = 't7' AND nspname <> 'pg_catalog' AND pg_table_is_visible(c.oid)""",
    "SELECT attname FROM pg_attribute WHERE attrelid = 't7'::regclass AND attnum > 0",
    "SELECT attname FROM pg_class c JOIN pg_attribute ON attrelid = c.oid WHERE relname LIKE 't7' OR relname ~ '^(t8)$'",
    "SELECT (SELECT array_agg(conname) FROM pg_constraint WHERE conrelid = c.oid) FROM pg_class c WHERE relname = ANY ('{t7}')",
    """SELECT column_name, column_default FROM pg_attribute f JOIN pg_class c ON c.oid = attrelid
    LEFT JOIN information_schema.columns s ON column_name = attname AND table_name = relname
    WHERE relname = 't7' AND table_schema = 'public'""",
    """SELECT u.column_name FROM information_schema.table_constraints c JOIN information_schema.constraint_column_usage u
    USING (constraint_name, table_name) WHERE c.table_name = 't7'""",
    """WITH RECURSIVE tree AS (SELECT oid, typelem, typrelid FROM pg_type WHERE typname = '_t7' UNION ALL
    SELECT t.oid, t.typelem, t.typrelid FROM pg_type t, tree
    WHERE (tree.typelem <> 0 AND t.oid = tree.typelem) OR t.oid = ANY (ARRAY[tree.typrelid])) SELECT * FROM tree""",
)


def needs_all_rows(value: object) -> bool:
    return relation_ids_of(value) is None if isinstance(value, int) else str(value).startswith("pg_toast")


def nodes_of(plan: dict[str, Any]) -> Iterator[dict[str, Any]]:
    yield plan
    for child in plan.get("Plans", ()):
        yield from nodes_of(child)


def rows_read(node: dict[str, Any]) -> float:
    return float((node["Actual Rows"] + node.get("Rows Removed by Filter", 0)) * node["Actual Loops"])


def test_virtual_tables_have_distinct_names_and_ids() -> None:
    tables = [*SYSTEM_TABLES.values(), *CATALOG_TABLES.values(), *INFORMATION_TABLES.values()]
    assert len({table.table_id for table in tables}) == len(tables)
    assert all(sum(other.name == table.name for other in tables) == 1 for table in BY_RELATION)


def test_a_query_about_one_table_reads_and_makes_only_its_rows() -> None:
    async def scenario(client: Client) -> None:
        await client.create_tables()
        for query in OF_ONE_TABLE:
            assert await client.rows(query), query
            [(text,)] = await client.rows(f"EXPLAIN (ANALYZE, FORMAT JSON) {query}")
            nodes = list(nodes_of(json.loads(str(text))[0]["Plan"]))
            assert "Custom Scan" not in [node["Node Type"] for node in nodes], query
            scans = [node for node in nodes if "Relation Name" in node]
            read = sum(map(rows_read, scans))
            assert 0 < read < TABLES, text
        for table in BY_RELATION:
            # So the queries have not made the rows of any other table.
            if table.name in ("pg_attribute", "pg_class", "pg_type", "columns", "table_constraints", "constraint_column_usage"):
                assert await client.made_by(f"SELECT count(*) FROM {full_name(table)}") > TABLES, table.name

    run(scenario)


def test_a_join_with_a_list_of_oids_reads_each_row_once() -> None:
    async def scenario(client: Client) -> None:
        await client.create_tables()
        oids = ",".join([str(oid) for (oid,) in await client.rows("SELECT oid FROM pg_class WHERE relname ~ '^t[0-9]+$'")])
        query = f"SELECT conname FROM unnest('{{{oids}}}'::oid[]) t (id) JOIN pg_constraint ON conrelid = id WHERE conparentid = 0"
        [(text,)] = await client.rows(f"EXPLAIN (ANALYZE, FORMAT JSON) {query} AND contype = 'p'")
        assert max(map(rows_read, nodes_of(json.loads(str(text))[0]["Plan"]))) <= 4 * TABLES, text

    run(scenario)


@pytest.mark.parametrize(
    "query",
    [
        "SELECT relname, conname FROM {tables} LEFT JOIN pg_constraint ON conrelid = c.oid AND contype = 'u' AND relname <> 't3'",
        "SELECT relname, attname FROM {tables} JOIN pg_attribute ON attrelid = c.oid AND attnum >= relnatts",
        "SELECT relname, (SELECT adnum + relnatts FROM pg_attrdef WHERE adrelid = c.oid AND adnum = 2) FROM {tables}",
        "SELECT relname, 1 = ANY (SELECT indnatts FROM pg_index WHERE indrelid = c.oid) FROM {tables}",
    ],
)
def test_lookups_for_each_row_start_no_inner_plan(query: str, monkeypatch: pytest.MonkeyPatch) -> None:
    starts, with_arguments = [], Run.with_arguments
    monkeypatch.setattr(Run, "with_arguments", lambda *arguments: starts.append(1) or with_arguments(*arguments))

    async def scenario(client: Client) -> None:
        await client.create_tables()
        # One lookup finds more rows than a batch has.
        await client.rows(f"CREATE TABLE t99 ({', '.join(f'c{number} INT' for number in range(300))})")
        names = ",".join(f"t{number}" for number in (*range(TABLES), 99))
        text = query.format(tables=f"(SELECT * FROM pg_class WHERE relname = ANY ('{{{names}}}')) c")
        starts.clear()
        rows = await client.rows(text)
        assert len(rows) == TABLES + 1
        assert len(starts) <= 1
        await client.rows(f"EXPLAIN ANALYZE {text}")
        assert len(starts) > TABLES, "the plan has no lookup for each row"
        await client.rows("SET executor = engine")
        assert Counter(rows) == Counter(await client.rows(text))

    run(scenario)


def test_the_rows_of_dropped_databases_are_not_kept() -> None:
    async def scenario(client: Client) -> None:
        query, sizes, visitor = "SELECT count(*) FROM pg_class", set(), Client(client.database)
        await client.rows(query)
        for _ in range(3):
            await client.rows("CREATE DATABASE scratch")
            visitor.session = SessionState(database="scratch")
            await visitor.rows(query)
            sizes.add(client.database.services.catalog_rows.size)
            await client.rows("DROP DATABASE scratch")
        assert len(sizes) == 1
        assert await client.made_by(query) == 0

    run(scenario)


def test_a_schema_change_renews_only_the_rows_of_its_table() -> None:
    async def scenario(client: Client) -> None:
        await client.create_tables()
        queries = [f"SELECT count(*) FROM {name}" for name in ("pg_attribute", "pg_class", "pg_type", "information_schema.columns")]
        for query in queries:
            assert await client.made_by(query) > TABLES
            assert await client.made_by(query) == 0
        await client.script("BEGIN; ALTER TABLE t3 ADD COLUMN more INT")
        own = await client.rows("SELECT attname FROM pg_attribute WHERE attrelid = 't3'::regclass AND attnum > 0")
        assert own == [("id",), ("name",), ("more",)]
        assert await Client(client.database).rows("SELECT attname FROM pg_attribute WHERE attname = 'more'") == []
        await client.rows("COMMIT")
        for query in queries:
            assert 0 < await client.made_by(query) < TABLES // 2, query
        other = Client(client.database)
        await other.script("SET search_path = ''; SET TIME ZONE 'Asia/Tokyo'")
        assert await other.made_by(queries[0]) == 0

    run(scenario)


@pytest.mark.long
def test_lookups_find_the_rows_that_a_scan_finds() -> None:
    async def scenario(client: Client) -> None:
        await client.script(SCHEMA)
        for table in BY_RELATION:
            rows = await client.rows(f"SELECT * FROM {full_name(table)}")
            assert len(set(rows)) == len(rows), f"{table.name} repeats rows that belong to no relation"
            for name in (layout := layout_of(table)).holders or ():
                at = [column.name for column in table.columns].index(name)
                # In a new version, lookups do not use the index over all rows.
                await client.rows(f"COMMENT ON DATABASE defaultdb IS '{table.name} {name}'")
                values = {row[at] for row in rows if names_holder(layout, table.columns[at], row[at]) and not needs_all_rows(row[at])}
                given = Parameter(array_of(table.columns[at].type), tuple(values))
                found = await client.rows(f"SELECT * FROM {full_name(table)} WHERE {name} = ANY ($1)", given)
                assert Counter(found) == Counter([row for row in rows if row[at] in values]), (table.name, name)

    run(scenario)


@pytest.mark.long
def test_kept_rows_equal_new_ones_after_each_change() -> None:
    async def scenario(client: Client) -> None:
        services = client.database.services
        await client.script(SCHEMA)
        before = await client.all_rows()
        for change in CHANGES:
            await client.script(change)
            kept = await client.all_rows()
            cache, services.catalog_rows = services.catalog_rows, CatalogCache(bytes_max=0, entries_max=1)
            assert kept == await client.all_rows() != before, change
            before, services.catalog_rows = kept, cache

    run(scenario)


def test_kept_rows_show_the_present_statistics() -> None:
    async def scenario(client: Client) -> None:
        await client.script("CREATE TABLE t (a INT PRIMARY KEY); INSERT INTO t VALUES (1), (2)")
        query = "SELECT reltuples FROM pg_class WHERE relname IN ('t', 't_pkey')"
        assert await client.rows(query) == [(-1.0,), (-1.0,)]
        await client.rows("ANALYZE t")
        assert await client.rows(query) == [(2.0,), (2.0,)]

    run(scenario)
