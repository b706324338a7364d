"""Sessions as PostgreSQL 15 and 18 share a database, and each sees the catalogue of its version."""

import pytest

from dsdb.sql.errors import FeatureNotSupportedError, InsufficientPrivilegeError, UndefinedColumnError, UndefinedTableError
from tests.sql.pg_catalog.catalogue_client import Client, run


async def newer_client(older: Client) -> Client:
    newer = Client(older.database)
    await newer.rows("SET postgres_version = 18")
    return newer


def test_each_session_has_the_columns_and_values_of_its_version() -> None:
    async def scenario(older: Client) -> None:
        newer = await newer_client(older)
        await older.rows("CREATE TABLE t (a int CHECK (a > 0))")
        target = "SELECT attstattarget FROM pg_attribute WHERE attrelid = 't'::regclass"
        listed = "SELECT count(*) FROM pg_class WHERE relname LIKE '%stat_io'"
        assert [await each.rows(target) for each in (older, newer, older)] == [[(-1,)], [(None,)], [(-1,)]]
        assert [await each.rows(listed) for each in (older, newer, older)] == [[(0,)], [(1,)], [(0,)]]
        assert await newer.rows("SELECT conenforced, conperiod FROM pg_constraint WHERE conrelid = 't'::regclass") == [(True, False)]
        with pytest.raises(UndefinedColumnError):
            await newer.rows("SELECT daticulocale FROM pg_database")
        with pytest.raises(UndefinedTableError):
            await older.rows("SELECT * FROM pg_stat_checkpointer")

    run(scenario)


def test_stored_queries_of_one_version_work_in_the_other() -> None:
    async def scenario(older: Client) -> None:
        newer = await newer_client(older)
        await older.rows("CREATE VIEW a AS SELECT * FROM pg_database")
        await newer.rows("CREATE VIEW b AS SELECT d.*, num_done FROM pg_catalog.pg_database d, pg_stat_checkpointer")
        await newer.rows("CREATE FUNCTION f() RETURNS bool RETURN (SELECT bool_or(dathasloginevt) FROM pg_database)")
        await newer.rows("CREATE MATERIALIZED VIEW m AS SELECT attndims FROM pg_attribute WHERE attrelid = 1262 AND attname = 'datacl'")
        for each in (older, newer):
            await each.rows("REFRESH MATERIALIZED VIEW m")
            assert await each.rows("SELECT DISTINCT daticulocale, num_done, f(), attndims FROM a, b, m") == [(None, 0, False, 1)]
            assert await each.rows("SELECT pg_get_viewdef('a') ~ 'daticulocale' AND pg_get_viewdef('b') ~ 'datlocale'") == [(True,)]

    run(scenario)


@pytest.mark.parametrize("query", ["* FROM pg_database", "(d).* FROM pg_database d", "* FROM (pg_database CROSS JOIN (SELECT 1 x) q) j"])
def test_one_statement_reads_a_table_in_both_versions(query: str) -> None:
    async def scenario(older: Client) -> None:
        newer = await newer_client(older)
        await older.rows(f"CREATE VIEW v AS SELECT {query}")
        assert await newer.rows("SELECT DISTINCT v.datconnlimit, d.datconnlimit FROM v JOIN pg_database d USING (oid)") == [(-1, -1)]

    run(scenario)


@pytest.mark.parametrize(
    "query",
    [
        "h::text FROM pg_database d (a, b, c, d, e, f, g, h)",
        "h::text FROM (pg_database CROSS JOIN (SELECT 1) q) j (a, b, c, d, e, f, g, h)",
        "* FROM pg_stat_get_wal()",
        "* FROM pg_get_publication_tables('p')",
        "a::int8 FROM pg_get_publication_tables('p') f (a)",
        "(pg_get_publication_tables('p')).*",
    ],
)
def test_a_view_reads_the_columns_that_its_author_saw(query: str) -> None:
    async def scenario(older: Client) -> None:
        clients = (older, await newer_client(older))
        await older.script("CREATE TABLE t (a int); CREATE PUBLICATION p FOR TABLE t")
        for author in clients:
            await author.script(f"DROP VIEW IF EXISTS v; CREATE VIEW v AS SELECT {query}")
            assert [await each.rows("TABLE v") for each in clients] == [await author.rows(f"SELECT {query}")] * 2

    run(scenario)


def test_an_index_on_a_cast_of_json_serves_both_versions() -> None:
    async def scenario(older: Client) -> None:
        newer, key = await newer_client(older), "((j -> 'a')::int)"
        await newer.script(f"CREATE TABLE t (j jsonb); CREATE UNIQUE INDEX by_a ON t ({key}) WHERE {key} > 0")
        for each in (older, newer):
            await each.rows(f"""INSERT INTO t VALUES ('{{"a": 1}}') ON CONFLICT ({key}) WHERE {key} > 0 DO NOTHING""")
            assert "by_a" in str(await each.rows(f"EXPLAIN SELECT * FROM t WHERE {key} = 1"))
            assert await each.rows(f"SELECT {key} FROM t WHERE {key} = 1") == [(1,)]

    run(scenario)


@pytest.mark.parametrize("value", ["# a", "a # 2", "a + 1 + a", "a - 1", "a | 3 | a", "a & a"])
def test_an_operator_of_intarray_brings_its_extension_into_dumps(value: str) -> None:
    async def scenario(client: Client) -> None:
        query = f"SELECT {value} FROM (VALUES (ARRAY[2, 1])) t (a)"
        await client.rows(f"CREATE VIEW v AS {query}")
        assert await client.rows("""SELECT "?column?" FROM v, pg_extension WHERE extname = 'intarray'""") == await client.rows(query)

    run(scenario)


def test_set_not_null_is_refused_if_it_cannot_reach_the_children() -> None:
    async def scenario(older: Client) -> None:
        newer = await newer_client(older)
        await newer.script("CREATE TABLE t (a int NOT NULL NO INHERIT); CREATE TABLE c () INHERITS (t)")
        await newer.rows("ALTER TABLE ONLY t ALTER a SET NOT NULL")
        with pytest.raises(FeatureNotSupportedError):
            await newer.rows("ALTER TABLE t ALTER a SET NOT NULL")

    run(scenario)


@pytest.mark.parametrize("granted", ["ALL ON t, m", "MAINTAIN ON t, m", "pg_maintain"])
def test_maintain_allows_maintenance_but_no_schema_change(granted: str) -> None:
    async def scenario(older: Client) -> None:
        newer, ann = await newer_client(older), Client(older.database)
        await older.script("CREATE ROLE ann; CREATE TABLE t (a int); CREATE INDEX i ON t (a); CREATE MATERIALIZED VIEW m AS SELECT 1")
        await older.rows("GRANT ALL ON t, m TO ann")
        await ann.rows("SET ROLE ann")
        maintenance = ("REINDEX TABLE t", "REINDEX INDEX i", "CLUSTER t USING i", "REFRESH MATERIALIZED VIEW m")
        for statement in maintenance:
            with pytest.raises(InsufficientPrivilegeError):
                await ann.rows(statement)
        listed = "SELECT relacl::text FROM pg_class WHERE relname = 't'"
        assert await older.rows(listed) == [("{root=arwdDxt/root,ann=arwdDxt/root}",)]
        assert await newer.rows(listed) == [("{root=arwdDxtm/root,ann=arwdDxt/root}",)]
        await newer.script(f"REVOKE ALL ON t, m FROM ann; GRANT {granted} TO ann")
        await ann.script(";".join([*maintenance, "BEGIN; LOCK t; COMMIT"]))
        with pytest.raises(InsufficientPrivilegeError):
            await ann.rows("DROP INDEX i")
        await older.rows(f"REVOKE {granted} FROM ann")
        assert await ann.rows("SELECT has_table_privilege('t', 'MAINTAIN')") == [(False,)]

    run(scenario)
