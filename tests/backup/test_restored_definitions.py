"""A restore makes everything as it was at its moment, from descriptors, and checks no row again."""

import hashlib
import json
import re
import typing
from collections.abc import Iterator
from pathlib import Path

import msgspec
import pytest
from faulty_schemas import SCHEMA

import dsdb
from dsdb.backup import restoring, service, writing
from dsdb.backup.definitions import Definitions
from dsdb.backup.new_ids import OBJECT_FIELDS, ROLE_FIELDS
from dsdb.cli.dump import dump, load
from dsdb.driver.connection import Connection
from tests.backup.databases import SHOWN, entered, rows, state


@pytest.fixture(scope="module")
def node() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as opened:
        yield opened


def test_comments_on_all_objects_are_restored_and_dumped(node: Connection, tmp_path: Path) -> None:
    objects = ("SCHEMA app", "SCHEMA public", "TYPE app.mood", "TYPE gone", "SEQUENCE app.numbers", "SEQUENCE t_id_seq", "POLICY p ON t")
    comments = "SELECT description FROM pg_description WHERE objoid >= 16384 OR objoid = 2200 ORDER BY 1"
    with entered(node, "commented", is_new=True) as source, entered(node, "commented_dump", is_new=True) as loaded:
        source.execute("CREATE SCHEMA app; CREATE TYPE app.mood AS ENUM ('a'); CREATE TYPE gone AS ENUM (); CREATE SEQUENCE app.numbers")
        source.execute("CREATE TABLE t (id SERIAL PRIMARY KEY, m app.mood); CREATE POLICY p ON t USING (true)")
        source.execute("".join(f"COMMENT ON {each} IS $$it's {each}$$;" for each in objects) + "DROP TYPE gone")
        source.execute(f"BACKUP INTO '{tmp_path}/b'; RESTORE FROM '{tmp_path}/b' INTO commented_again")
        list(dump(source, f"{tmp_path}/d", "csv"))
        list(load(loaded, f"{tmp_path}/d"))
        with entered(node, "commented_again") as restored:
            expected = sorted((f"it's {each}",) for each in objects if each != "TYPE gone")
            assert rows(source, comments) == rows(restored, comments) == rows(loaded, comments) == expected
        with entered(node, "commented_table", is_new=True) as part:
            part.execute(f"RESTORE TABLE t FROM '{tmp_path}/b'")
            assert set(expected) - set(rows(part, comments)) == {("it's SCHEMA public",), ("it's SEQUENCE app.numbers",)}


def test_copies_have_schema_public_as_it_was_dropped_or_created_again(node: Connection, tmp_path: Path) -> None:
    public = "SELECT nspowner::regrole, nspacl FROM pg_namespace WHERE nspname = 'public'"
    with entered(node, "reset", is_new=True) as source:
        source.execute(f"CREATE ROLE keeper; CREATE TABLE t (id INT); BACKUP INTO '{tmp_path}/first'; DROP SCHEMA public CASCADE")
        with pytest.raises(dsdb.DatabaseError, match='schema "public" does not exist'):
            source.execute(f"RESTORE TABLE t FROM '{tmp_path}/first'")
        steps = {"absent": "CREATE SCHEMA app; CREATE TABLE app.t (id SERIAL)", "again": "CREATE SCHEMA public AUTHORIZATION keeper"}
        for name, step in steps.items():
            source.execute(step)
            source.execute(f"BACKUP INTO '{tmp_path}/{name}'; RESTORE FROM '{tmp_path}/{name}' INTO {name}_restored")
            source.execute(f"CREATE DATABASE {name}_copied TEMPLATE reset")
            for database in (f"{name}_restored", f"{name}_copied"):
                with entered(node, database) as copy:
                    assert rows(copy, public) == rows(source, public) == ([] if name == "absent" else [("keeper", None)])
            list(dump(source, f"{tmp_path}/{name}_dump", "csv"))
            with entered(node, f"{name}_loaded", is_new=True) as loaded:
                list(load(loaded, f"{tmp_path}/{name}_dump"))
                assert state(loaded) == state(source)


@pytest.mark.parametrize("first", ["CREATE SEQUENCE s", "DROP SCHEMA public"])
def test_nothing_is_created_in_schema_public_while_it_is_dropped(node: Connection, first: str) -> None:
    [second] = {"CREATE SEQUENCE s", "DROP SCHEMA public"} - {first}
    database = f"race_{first.split()[0].lower()}"
    with entered(node, database, is_new=True) as one, entered(node, database) as other:
        one.execute(f"BEGIN; {first}")
        other.execute(second)
        with pytest.raises(dsdb.DatabaseError, match='was created in schema "public" while that was dropped'):
            one.execute("COMMIT")


def test_schemas_that_sql_cannot_make_again_are_restored_as_they_are(node: Connection, tmp_path: Path) -> None:
    with entered(node, "faulty", is_new=True) as source:
        source.execute(f"SET check_immutability = off; {SCHEMA}")
        source.execute("ALTER DEFAULT PRIVILEGES IN SCHEMA app GRANT SELECT ON TABLES TO clerk")
        source.notices.clear()
        source.execute(f"BACKUP INTO '{tmp_path}/b'; CHECK BACKUP '{tmp_path}/b'; RESTORE FROM '{tmp_path}/b' INTO again")
        assert source.notices == []
        with entered(node, "again") as copy:
            assert state(copy) == state(source)
            assert rows(copy, "TABLE shares ORDER BY 1") == [(2,), (5,)]
            assert [rows(copy, text) for text in SHOWN] == [rows(source, text) for text in SHOWN]
            node.execute("CREATE DATABASE some")
            node.execute(f"RESTORE TABLE app.tickets, borrowers FROM '{tmp_path}/b' INTO some")
            later = "SELECT nextval('idle'), nextval('numbers'), has_table_privilege('clerk', 'app.later', 'SELECT')"
            for each in (copy, source):
                each.execute("CREATE TABLE app.later (); INSERT INTO borrowers DEFAULT VALUES; INSERT INTO owners (id) VALUES (3)")
                assert rows(each, later) == [(3, 140, True)]
            assert state(copy) == state(source)
            with pytest.raises(dsdb.IntegrityError, match="tasks_owner_fkey"):
                copy.execute("DELETE FROM owners")


@pytest.mark.long
def test_a_dump_orders_and_qualifies_its_statements_so_that_they_load(node: Connection, tmp_path: Path) -> None:
    with entered(node, "dumped", is_new=True) as source, entered(node, "loaded", is_new=True) as copy:
        source.execute(f"SET check_immutability = off; SET app.x = 1; {SCHEMA}".replace("clerk", "porter"))
        source.execute("""
            CREATE TABLE z (id SERIAL, n INT GENERATED BY DEFAULT AS IDENTITY, again INT);
            ALTER TABLE z ALTER again SET DEFAULT nextval('z_id_seq');
            CREATE TABLE a (id INT DEFAULT nextval('z_n_seq'), named TEXT DEFAULT 'z'::regclass::text);
            ALTER TABLE a ADD code TEXT DEFAULT nextval('app.codes'); ALTER TABLE a ADD shop INT DEFAULT current_setting('app.x')::int;
            INSERT INTO a DEFAULT VALUES; CREATE TABLE i (); ALTER DEFAULT PRIVILEGES IN SCHEMA app GRANT SELECT ON TABLES TO porter""")
        list(dump(source, str(tmp_path), "csv"))
        warnings: list[str] = []
        copy.execute("SET search_path = nowhere; SET TimeZone = 'Asia/Tokyo'")
        list(load(copy, str(tmp_path), warn=warnings.append))
        assert sorted(re.findall(r"shares|ahead|items_s_check", " ".join(warnings))) == ["ahead", "items_s_check", "shares"]
        copy.execute("RESET ALL; SET app.x = 1; DELETE FROM tasks; ALTER TABLE tasks VALIDATE CONSTRAINT ahead")
        copy.execute("SET app.hidden = ''; ALTER TABLE shop.items VALIDATE CONSTRAINT items_s_check")
        for each in (source, copy):
            each.execute("DELETE FROM tasks; DELETE FROM divisors WHERE n = 0; REFRESH MATERIALIZED VIEW shares")
            each.execute("REFRESH MATERIALIZED VIEW counted; REFRESH MATERIALIZED VIEW recounted")
            each.execute("INSERT INTO a DEFAULT VALUES; INSERT INTO z DEFAULT VALUES")
        assert state(copy) == state(source)
        for text in SHOWN:
            assert sorted(rows(copy, text), key=repr) == sorted(rows(source, text), key=repr)
        assert "ALTER DEFAULT PRIVILEGES FOR ROLE root IN SCHEMA app GRANT SELECT ON TABLES TO porter" in str(state(copy))
        assert rows(copy, "SELECT pg_get_serial_sequence('owners', 'unused'), nextval('idle')") == [("public.idle", 3)]


CHANGES = (
    "REVOKE SELECT ON t FROM ann; DROP POLICY p ON t; DROP INDEX by_a; DROP VIEW v; COMMENT ON COLUMN t.a IS 'new'",
    "ALTER TYPE mood RENAME VALUE 'ok' TO 'fine'; ALTER TYPE mood ADD VALUE 'ok' BEFORE 'sad'; INSERT INTO t VALUES (3, 3, 'ok')",
    "ALTER TABLE t ADD b INT DEFAULT 7; ALTER TABLE t ADD c SERIAL; ALTER TABLE t RENAME a TO z; REFRESH MATERIALIZED VIEW m",
    "CREATE TABLE u (n BIGINT DEFAULT nextval('s')); INSERT INTO u VALUES (DEFAULT), (DEFAULT); DROP MATERIALIZED VIEW m",
    "ALTER TABLE t ALTER z TYPE DECIMAL(9, 2) USING z * 1.5; DELETE FROM t WHERE id = 1; ALTER TABLE t DROP b",
    "TRUNCATE u; INSERT INTO u DEFAULT VALUES; ALTER TABLE t ALTER id TYPE BIGINT; ALTER TABLE t RENAME TO w",
)


def test_each_moment_between_increments_has_its_own_definitions_and_rows(node: Connection, tmp_path: Path) -> None:
    with entered(node, "changing", is_new=True) as source:
        source.execute("""
            CREATE ROLE ann; CREATE TYPE mood AS ENUM ('sad', 'ok'); CREATE SEQUENCE s;
            CREATE TABLE t (id INT PRIMARY KEY, a INT, feels mood); INSERT INTO t VALUES (1, 1, 'ok'), (2, 2, 'sad');
            CREATE INDEX by_a ON t (a); CREATE VIEW v AS SELECT a FROM t; CREATE MATERIALIZED VIEW m AS SELECT count(*) FROM t;
            GRANT SELECT ON t TO ann; CREATE POLICY p ON t TO ann USING (a > 1)""")
        source.execute(f"BACKUP INTO '{tmp_path}/b'")
        moments = []
        for number, change in enumerate(CHANGES):
            source.execute(change)
            [[value]] = rows(source, "SELECT nextval('s')")
            moments.append((rows(source, "SELECT system_timestamp()")[0][0], value, state(source)))
            if number == 1:
                source.execute(f"DELETE FROM t WHERE id = 2; BACKUP INTO '{tmp_path}/b' INCREMENTAL")
        source.execute(f"DROP TABLE u; SELECT setval('s', 100); BACKUP INTO '{tmp_path}/b' INCREMENTAL; CHECK BACKUP '{tmp_path}/b'")
    for number, (moment, value, wanted) in enumerate(moments):
        node.execute(f"RESTORE FROM '{tmp_path}/b' AS OF SYSTEM TIME {moment} INTO moment{number}")
        with entered(node, f"moment{number}") as copy:
            assert state(copy) == wanted, CHANGES[number]
            # It may skip the values that were reserved at that moment, but is not at the later setval.
            assert value <= rows(copy, "SELECT nextval('s') - 1")[0][0] < 100


def test_a_table_joins_the_types_tables_and_names_of_another_database(node: Connection, tmp_path: Path) -> None:
    with entered(node, "first", is_new=True) as source, entered(node, "second", is_new=True) as target:
        source.execute("""
            CREATE TYPE size AS ENUM ('s', 'l'); CREATE TABLE members (a INT, name TEXT);
            CREATE TABLE t (id SERIAL PRIMARY KEY, one size DEFAULT 'l'::size, many size[]);
            INSERT INTO t (one, many) VALUES ('s', '{l,NULL,s}'); CREATE POLICY p ON t USING (id IN (SELECT a FROM members))""")
        source.execute(f"BACKUP TABLE t INTO '{tmp_path}/b'; CHECK BACKUP '{tmp_path}/b'")
        target.execute(
            "CREATE TYPE size AS ENUM ('xs', 's', 'm', 'l'); CREATE TABLE t (id SERIAL PRIMARY KEY); ALTER TABLE t RENAME TO old"
        )
        with pytest.raises(dsdb.ProgrammingError, match=r'relation "public\.members" does not exist'):
            target.execute(f"RESTORE FROM '{tmp_path}/b'")
        target.execute(f"CREATE TABLE members (name TEXT, a INT); RESTORE FROM '{tmp_path}/b'; INSERT INTO t DEFAULT VALUES")
        assert rows(target, "SELECT id, one::text, many::text FROM t ORDER BY id") == [(1, "s", "{l,NULL,s}"), (2, "l", None)]
        assert sorted(re.findall(r'called "(\w+)"', " ".join(target.notices))) == ["t_id_seq1", "t_pkey1"]
        target.execute("INSERT INTO members VALUES ('x', 2); CREATE ROLE bob; GRANT SELECT ON t, members TO bob")
        target.execute("ALTER TABLE t ENABLE ROW LEVEL SECURITY; SET ROLE bob")
        assert rows(target, "SELECT id FROM t") == [(2,)]


def test_an_increment_of_another_cluster_is_refused_and_an_unfinished_one_is_named(node: Connection, tmp_path: Path) -> None:
    with dsdb.connect(autocommit=True) as other:
        for each in (node, other):
            each.execute("CREATE TABLE twin (id INT PRIMARY KEY); INSERT INTO twin VALUES (1)")
        node.execute(f"BACKUP INTO '{tmp_path}/b'")
        with pytest.raises(dsdb.DatabaseError, match="was made by another cluster") as refused:
            other.execute(f"BACKUP INTO '{tmp_path}/b' INCREMENTAL")
        assert (refused.value.sqlstate, (tmp_path / "b/0001").exists()) == ("55000", False)
    node.execute(f"INSERT INTO twin VALUES (2); BACKUP INTO '{tmp_path}/b' INCREMENTAL; DROP TABLE twin")
    (tmp_path / "b/0001/backup.json").unlink()
    for text in ("SHOW BACKUP '{}'", "CHECK BACKUP '{}'", "RESTORE TABLE twin FROM '{}'"):
        node.notices.clear()
        node.execute(text.format(tmp_path / "b"))
        assert [(each.severity, "b/0001 is not complete" in each) for each in node.notices] == [("WARNING", True)]
    assert rows(node, "TABLE twin") == [(1,)]


def test_a_user_who_is_no_superuser_owns_all_that_is_restored(node: Connection, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    # Let the directory pass for a URL with keys of her own.
    monkeypatch.setattr(service, "url_with_credentials", lambda place: place)
    with entered(node, "shared", is_new=True) as source:
        source.execute("CREATE ROLE eve CREATEDB; CREATE ROLE joe; CREATE SCHEMA s")
        source.execute("CREATE TABLE s.t (id SERIAL); GRANT SELECT ON s.t TO joe")
        source.execute(f"ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO eve; BACKUP INTO '{tmp_path}/b'; SET ROLE eve")
        with pytest.raises(dsdb.ProgrammingError, match="permission denied for database"):
            source.execute(f"RESTORE TABLE s.t FROM '{tmp_path}/b' INTO defaultdb")
        source.execute(f"RESTORE FROM '{tmp_path}/b' INTO hers")
    with entered(node, "hers") as copy:
        assert rows(copy, "SELECT DISTINCT pg_get_userbyid(relowner) FROM pg_class WHERE relnamespace = 's'::regnamespace") == [("eve",)]
        assert rows(copy, "SELECT has_table_privilege('joe', 's.t', 'SELECT'), count(*) FROM pg_default_acl") == [(True, 0)]
        # A table of somebody else that came and went makes only its own moments unknown.
        copy.execute(f"SET ROLE eve; BACKUP INTO '{tmp_path}/c'; RESET ROLE; CREATE TABLE secret AS SELECT 1")
        [[moment]] = rows(copy, "SELECT system_timestamp()")
        copy.execute(f"DROP TABLE secret, s.t; SET ROLE eve; BACKUP INTO '{tmp_path}/c' INCREMENTAL")
        with pytest.raises(dsdb.DataError, match=r'lacks the rows that "secret" had .* belonged to another role'):
            copy.execute(f"RESTORE FROM '{tmp_path}/c' AS OF SYSTEM TIME {moment} INTO other")
        copy.execute(f"RESTORE TABLE s.t FROM '{tmp_path}/c' AS OF SYSTEM TIME {moment}")


def test_only_a_superuser_restores_functions_in_python(node: Connection, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(service, "url_with_credentials", lambda place: place)
    with entered(node, "scripted", is_new=True) as source:
        source.execute("CREATE FUNCTION f() RETURNS int LANGUAGE plpython3u AS 'return 7'; CREATE ROLE ida CREATEDB")
        source.execute(f"BACKUP INTO '{tmp_path}/b'; SET ROLE ida")
        with pytest.raises(dsdb.ProgrammingError, match="permission denied for language plpython3u"):
            source.execute(f"RESTORE FROM '{tmp_path}/b' INTO scripted_copy")
        source.execute(f"RESET ROLE; RESTORE FROM '{tmp_path}/b' INTO scripted_copy")
    with entered(node, "scripted_copy") as copy:
        assert rows(copy, "SELECT f()") == [(7,)]


def test_a_check_finds_definitions_that_cannot_be_made(node: Connection, tmp_path: Path) -> None:
    node.execute(f"CREATE TABLE lone (id SERIAL); BACKUP TABLE lone INTO '{tmp_path}/b'; DROP TABLE lone")
    saved = json.loads((tmp_path / "b/backup.json").read_text())
    saved["definitions"]["sequences"], saved["checksum"] = [], ""
    saved["checksum"] = hashlib.sha256(json.dumps(saved).encode()).hexdigest()
    (tmp_path / "b/backup.json").write_text(json.dumps(saved))
    for text in ("CHECK BACKUP '{}'", "RESTORE FROM '{}'"):
        with pytest.raises(dsdb.DatabaseError, match="name an object that they lack: sequence_id"):
            node.execute(text.format(tmp_path / "b"))


ROUTINES = """
CREATE ROLE caller; CREATE SCHEMA app; CREATE TYPE app.mood AS ENUM ('calm', 'glad'); CREATE TYPE pair AS (n int, m app.mood);
CREATE FUNCTION twice(n int, m app.mood DEFAULT 'glad') RETURNS int LANGUAGE plpgsql IMMUTABLE AS 'BEGIN RETURN n * 2; END';
CREATE TABLE z (id int PRIMARY KEY DEFAULT twice(4), p pair, g int GENERATED ALWAYS AS (twice(id)) STORED);
CREATE FUNCTION id_of(r z) RETURNS int IMMUTABLE RETURN (r).id; CREATE VIEW v AS SELECT id_of(z) FROM z;
CREATE FUNCTION is_known(n int) RETURNS bool LANGUAGE sql AS 'SELECT n > 0';
CREATE TABLE a (id int CHECK (is_known(id)), copied v); CREATE FUNCTION app.total() RETURNS bigint RETURN (SELECT sum(id_of) FROM v);
CREATE TABLE b (n int); CREATE FUNCTION of_b(n int, r b DEFAULT NULL) RETURNS int IMMUTABLE RETURN n; CREATE INDEX ON b (of_b(n));
CREATE FUNCTION next_id() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.id = NEW.id + 1; RETURN NEW; END';
CREATE TRIGGER shift BEFORE INSERT ON z FOR EACH ROW EXECUTE FUNCTION next_id(); COMMENT ON FUNCTION twice IS 'doubles';
REVOKE ALL ON FUNCTION twice FROM PUBLIC; GRANT EXECUTE ON FUNCTION twice TO caller; REVOKE USAGE ON TYPE app.mood FROM PUBLIC;
INSERT INTO z (p) VALUES ((1, 'calm')); INSERT INTO a VALUES (9, ROW(3))"""


@pytest.mark.long
def test_routines_and_what_needs_them_are_restored_and_dumped(node: Connection, tmp_path: Path) -> None:
    with entered(node, "coded", is_new=True) as source, entered(node, "coded_dump", is_new=True) as loaded:
        source.execute(f"CREATE FUNCTION gone() RETURNS int RETURN 1; {ROUTINES}")
        source.execute(f"BACKUP INTO '{tmp_path}/b'")
        source.execute("DROP FUNCTION gone; ALTER FUNCTION twice RENAME TO doubled")
        source.execute(f"BACKUP INTO '{tmp_path}/b' INCREMENTAL")
        source.execute(f"RESTORE FROM '{tmp_path}/b' INTO coded_again")
        list(dump(source, f"{tmp_path}/d", "csv"))
        list(load(loaded, f"{tmp_path}/d"))
        with entered(node, "coded_again") as restored:
            for copy in (restored, loaded):
                assert rows(copy, "SHOW CREATE DATABASE") == rows(source, "SHOW CREATE DATABASE")
                copy.execute("INSERT INTO z (id) VALUES (1)")
                assert rows(copy, "SELECT id, g, app.total() FROM z ORDER BY id") == [(2, 4, 11), (9, 18, 11)]
        loaded.execute("DROP TABLE z CASCADE; DROP FUNCTION next_id; ALTER TYPE pair DROP ATTRIBUTE n")
        with pytest.raises(dsdb.DatabaseError, match='type pair differs from that of column "p"'):
            loaded.execute(f"RESTORE TABLE z FROM '{tmp_path}/b'")
        loaded.execute("DROP TYPE pair")
        loaded.execute(f"RESTORE TABLE z FROM '{tmp_path}/b'")
        assert rows(loaded, "INSERT INTO z (id, p) VALUES (2, (1, 'glad')) RETURNING g, (p).m") == [(6, "glad")]


WITHOUT_IDS = {
    "Definitions": "format roles stored",
    "DatabaseDescriptor": "connections_max",
    "TableDescriptor": "version layout_id next_column_id next_index_id estimated_rows child_generation child_moves",
    "ColumnDescriptor": "column_id initial statistics_target",
    "ExtensionDescriptor": "revision",
    "RowTtl": "batch_rows",
    "SqlType": "precision scale length modifier",
    "EnumLabels": "values adding",
    "IndexDescriptor": "index_id stored buckets rows_id hashed other_nulls statistics_targets filled_in_format",
    "IndexColumn": "column_id",
    "IndexExpression": "column_id",
    "PartitionKey": "columns generation moves truncations",
    "KeyExpression": "column_id",
    "PartitionOf": "narrowings",
    "PartitionBound": "values lower upper modulus remainder",
    "CheckDescriptor": "not_null",
    "ForeignKeyDescriptor": "columns parent_columns delete_columns",
    "PolicyDescriptor": "columns",
    "RuleDescriptor": "columns",
    "TriggerDescriptor": "update_columns condition_columns",
    "DomainDescriptor": "validations",
    "DomainName": "validations",
    "ViewReference": "columns",
    "StatisticsDescriptor": "target",
    "ListedTable": "columns",
    "Implementation": "state_bytes",
    "Grant": "rights grantable column_id",
    "SequenceDescriptor": "increment start minimum maximum cache owner_column_id generation",
}
"""Fields with numbers or bytes that mean the same in every cluster."""
LEFT_OUT = {"TableDescriptor": "pending layouts"}


def test_every_field_that_may_hold_an_id_is_renumbered_or_known_to_hold_none() -> None:
    """Add a new field to `dsdb.backup.new_ids` if it holds ids of objects or roles, and else to WITHOUT_IDS."""
    unknown: list[str] = []
    structs: list[type[msgspec.Struct]] = [Definitions]
    for struct in structs:
        for field in msgspec.structs.fields(struct):
            kinds = [] if field.name in LEFT_OUT.get(struct.__name__, "").split() else [field.type]
            for kind in kinds:
                kinds += typing.get_args(kind)
                if isinstance(kind, type) and issubclass(kind, msgspec.Struct) and kind not in structs:
                    structs.append(kind)
            is_known = field.name in (*OBJECT_FIELDS, *ROLE_FIELDS, *WITHOUT_IDS.get(struct.__name__, "").split())
            is_walked = not {dict, list, set, frozenset} & set(map(typing.get_origin, kinds))
            if not is_known and (int in kinds or bytes in kinds or not is_walked):
                unknown.append(f"{struct.__name__}.{field.name}")
    assert len(structs) > len(WITHOUT_IDS)
    assert unknown == []


NEEDED = """
CREATE DOMAIN small AS int CHECK (VALUE < 10); CREATE TABLE place (n small); CREATE TABLE counted (n int);
CREATE FUNCTION inner_step(n int) RETURNS int LANGUAGE sql IMMUTABLE AS 'SELECT n * 2';
CREATE FUNCTION outer_step(n int) RETURNS int LANGUAGE plpgsql IMMUTABLE AS 'BEGIN RETURN inner_step(n); END';
CREATE FUNCTION total() RETURNS bigint RETURN (SELECT count(*) FROM counted);
CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
CREATE TABLE t (n small); CREATE INDEX ON t (outer_step(n)); CREATE TRIGGER g AFTER INSERT ON t EXECUTE FUNCTION audit();
CREATE TABLE holder (p place, c bigint DEFAULT total()); INSERT INTO t VALUES (7)"""


def test_single_tables_are_restored_only_with_domains_and_functions_that_fit(node: Connection, tmp_path: Path) -> None:
    restore = f"RESTORE TABLE t FROM '{tmp_path}/b'"
    with entered(node, "needing", is_new=True) as source, entered(node, "needing_again", is_new=True) as target:
        source.execute(NEEDED)
        source.execute(f"BACKUP TABLE t, holder INTO '{tmp_path}/b'; CHECK BACKUP '{tmp_path}/b'")
        for kind, name, definition in (
            ("DOMAIN", "small", "AS int CHECK (VALUE < 5)"),
            ("DOMAIN", "small", "AS int NOT NULL"),
            ("FUNCTION", "audit()", "RETURNS int RETURN 1"),
            ("FUNCTION", "inner_step(n int)", "RETURNS int VOLATILE RETURN n"),
        ):
            target.execute(f"CREATE {kind} {name} {definition}")
            with pytest.raises(dsdb.DatabaseError, match="differs from that in the backup"):
                target.execute(restore)
            target.execute(f"DROP {kind} {name}")
        target.execute("CREATE DOMAIN small AS int CHECK (VALUE < 10)")
        target.execute("CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END'")
        target.execute(restore)
        assert target.notices[-1] == "function audit() is kept, although the backup has another body"
        assert rows(target, "SELECT n FROM t WHERE outer_step(n) = 14") == [(7,)]


@pytest.mark.parametrize("is_whole", [True, pytest.param(False, marks=pytest.mark.long)])
def test_the_indexes_of_a_large_table_are_loaded_after_its_rows(
    node: Connection, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_whole: bool
) -> None:
    monkeypatch.setattr(writing, "PIECE_BYTES", 1)
    monkeypatch.setattr(restoring, "COPY_BYTES", 1)
    monkeypatch.setattr(restoring, "index_writer", lambda *_: pytest.fail("entries were written with their rows"))
    name = f"large_{is_whole}".lower()
    with entered(node, name, is_new=True) as source, entered(node, f"{name}_again", is_new=True) as restored:
        source.execute("""
            CREATE TABLE t (id INT PRIMARY KEY, a INT UNIQUE, b TEXT, tags INT[], UNIQUE (b) DEFERRABLE);
            CREATE INDEX ON t (lower(b)) WHERE a > 5; CREATE INDEX ON t USING gin (tags)""")
        source.execute("INSERT INTO t SELECT n, n * 7 % 31, 'B' || n, ARRAY[n % 3, 7] FROM generate_series(1, 30) s (n)")
        source.execute("ALTER TABLE t SPLIT AT VALUES (10), (20)")
        source.execute(f"BACKUP INTO '{tmp_path}/b'")
        node.execute(f"RESTORE {'' if is_whole else 'TABLE t'} FROM '{tmp_path}/b' INTO {name}_again")
        assert rows(restored, "SHOW CONSISTENCY FROM INDEXES") == []
        assert state(restored) == state(source)


def test_columns_of_objects_name_the_restored_ones(node: Connection, tmp_path: Path) -> None:
    source = entered(node, "named", is_new=True)
    source.execute("""
        CREATE TABLE notes (rel regclass PRIMARY KEY, types regtype[], n oid); CREATE TABLE t (a int PRIMARY KEY);
        CREATE TYPE mood AS ENUM (); CREATE VIEW v AS SELECT a FROM t;
        INSERT INTO notes VALUES ('t', '{mood,t,mood[],int}', 7), ('t_pkey', '{}', NULL), ('pg_class', NULL, 0), ('v', NULL, 1)""")
    query = "SELECT * FROM notes ORDER BY rel::text"
    expected = [("pg_class", None, 0), ("t", ["mood", "t", "mood[]", "integer"], 7), ("t_pkey", [], None), ("v", None, 1)]
    assert rows(source, query) == expected
    assert source.execute("SELECT n FROM notes WHERE rel = ?::regclass OR rel = ?", ["t", 1_259]).fetchall() == [(0,), (7,)]
    source.execute(f"BACKUP INTO '{tmp_path}/b'; RESTORE FROM '{tmp_path}/b' INTO named_restored")
    list(dump(source, f"{tmp_path}/d", "parquet"))
    with source, entered(node, "named_restored") as restored, entered(node, "named_loaded", is_new=True) as loaded:
        list(load(loaded, f"{tmp_path}/d"))
        assert rows(restored, query) == rows(loaded, query) == expected


def test_the_statements_of_a_database_leave_out_temporary_objects(node: Connection) -> None:
    with entered(node, "with_temporary", is_new=True) as source:
        source.execute("CREATE TABLE kept (a int)")
        before = rows(source, "SHOW CREATE DATABASE")
        source.execute("""
            CREATE TEMP TABLE t (a serial PRIMARY KEY); CREATE TEMP VIEW v AS TABLE t; CREATE TEMP SEQUENCE s; COMMENT ON TABLE t IS 'x';
            CREATE FUNCTION pg_temp.two() RETURNS int RETURN 2""")
        assert rows(source, "SHOW CREATE DATABASE") == before
