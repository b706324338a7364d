"""`dsdb migrate` between a PostgreSQL and a node."""

import contextlib
import os
import re
import signal
import socket
import subprocess
from pathlib import Path

import psycopg
import pytest
from click.testing import CliRunner
from psycopg.conninfo import make_conninfo

from dsdb.cli.main import main
from dsdb.cli.migrate import checksums, migration, schema, stream
from dsdb.cli.migrate.checksums import TableComparison
from dsdb.cli.migrate.relations import Columns
from dsdb.cli.migrate.servers import Server
from dsdb.cli.migrate.stream import Stream
from dsdb.cli.migrate.write_freeze import WriteFreeze
from dsdb.cli.processes import ProcessCluster
from tests.clients.install import find_newer
from tests.differential.postgres import PostgresServer
from tests.migrate.databases import LOGICAL, PATIENCE_S, migrate_command, run, wait_until
from tests.migrate.moves import NOTES, PATIENT, WRITE, Move, move, refuses_writes, servers

__all__ = ["move", "servers"]

pytestmark = pytest.mark.long

PASSWORD = "s3cret pass'word"
SHOP = """
    CREATE ROLE staff; CREATE ROLE "Ann" LOGIN PASSWORD 'correct horse' IN ROLE staff CONNECTION LIMIT 9;
    ALTER ROLE "Ann" SET search_path = "My Shop", public;
    CREATE SCHEMA "My Shop" AUTHORIZATION "Ann";
    CREATE TYPE mood AS ENUM ('good', 'bad');
    CREATE TABLE "My Shop"."order" (
        id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, total numeric(8, 2), twice numeric GENERATED ALWAYS AS (2 * total) STORED,
        at timestamptz DEFAULT now(), mood mood, tags text[], doc jsonb, raw bytea, share float8, span interval, code char(4));
    INSERT INTO "My Shop"."order" (total, mood, tags, doc, raw, share, span, code)
        VALUES (1.50, 'good', '{a,"b c",NULL}', '{"b": 1.0, "a": []}', '\\x00ff', 0.1, '1 mon 2 days 00:00:03.5', 'ä');
    INSERT INTO "My Shop"."order" DEFAULT VALUES;
    GRANT SELECT ON "My Shop"."order" TO staff;
    CREATE TABLE visits (page text); ALTER TABLE visits REPLICA IDENTITY FULL; INSERT INTO visits VALUES ('a'), ('a'), (NULL);
    CREATE TABLE events (id int PRIMARY KEY) PARTITION BY RANGE (id);
    CREATE TABLE early PARTITION OF events FOR VALUES FROM (0) TO (10); CREATE TABLE late PARTITION OF events DEFAULT;
    INSERT INTO events VALUES (1), (11);
    CREATE UNLOGGED TABLE cache (k text PRIMARY KEY); INSERT INTO cache VALUES ('warm');
    CREATE MATERIALIZED VIEW pages AS SELECT page, count(*) FROM visits GROUP BY page;
    CREATE MATERIALIZED VIEW busy AS SELECT count(*) FROM pages;
    CREATE TABLE plots (price money PRIMARY KEY, deed xml, at point, parts box[]); CREATE INDEX ON plots USING gist (at);
    INSERT INTO plots VALUES (-1234.5, E'<?xml version="1.0" encoding="UTF-8"?>\\n<a>ä</a>', '0.1,2', '{0,0,1,1;2,2,3,3}');
    CREATE SEQUENCE tickets; SELECT setval('tickets', 50, false);
    SELECT lo_from_bytea(7001, 'kept'), lo_from_bytea(7002, 'removed'); GRANT SELECT ON LARGE OBJECT 7001 TO staff;
"""


def test_the_check_lists_every_problem_and_leaves_nothing(move: Move) -> None:
    run(
        move.source,
        """SET password_encryption = md5; CREATE ROLE old_timer PASSWORD 'correct horse';
        CREATE TABLE shapes (id int PRIMARY KEY, at pg_node_tree); CREATE INDEX ON shapes (id); CREATE EXTENSION earthdistance CASCADE;
        CREATE TABLE keyless (n int); CREATE TABLE deferred (id int PRIMARY KEY DEFERRABLE); CREATE UNLOGGED TABLE cache (n serial);
        CREATE DOMAIN price AS numeric(5, 2); CREATE TABLE odd (id int PRIMARY KEY, price price, span interval, body text, fine numeric);
        INSERT INTO odd VALUES (1, 'NaN', '9999999:00:00', repeat('x', 9000000), 'NaN'), (2, 1, '1 day', '', 0.001)""",
    )
    objects = "SELECT datname FROM pg_database UNION ALL SELECT rolname FROM pg_roles ORDER BY 1"
    before = run(move.cluster, objects)
    said = move.migrate("--check", code=1)
    problems = [line for line in said.splitlines() if line.startswith("PROBLEM")]
    expected = (
        *("public.deferred has no replica identity", "public.keyless has no replica identity", "public.odd has a row of 9,000,0"),
        *("public.odd.price has a value", "public.odd.span has a value", "EXTENSION IF NOT EXISTS cube"),
        *("EXTENSION IF NOT EXISTS earthdistance", "CREATE TABLE public.shapes"),
    )
    assert len(problems) == len(expected), said
    assert all(text in line for text, line in zip(expected, problems)), said
    assert "(and with it 3 dependent statements)" in problems[-1]
    for note in ("unlogged tables are not followed: public.cache", "public.cache_n_seq", "MD5 do not move: old_timer"):
        assert note in said
    assert "8 problems" in move.migrate(code=1)
    assert run(move.cluster, objects) == before
    assert run(make_conninfo(move.cluster, dbname="postgres"), "SHOW TABLES") == []
    assert move.remains(move.source) == []
    run(move.source, "DROP TABLE keyless, deferred, odd; DROP ROLE old_timer")
    assert "can move" in move.migrate("--check", "--skip", r"public\.shapes|EXTENSION")


def test_the_check_names_missing_rights_and_programs(move: Move, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    run(move.source, f"{NOTES}; CREATE ROLE visitor LOGIN")
    move.source = make_conninfo(move.source, user="visitor")
    said = move.migrate("--check", code=1)
    for text in ("may not replicate", "does not own the database", "may not end sessions", "does not own public.notes"):
        assert text in said
    monkeypatch.setenv("PATH", str(tmp_path))
    assert "pg_dump was not found" in move.migrate("--check", code=1)
    (tmp_path / "pg_dump").write_text("#!/bin/sh\necho 'pg_dump (PostgreSQL) 9.6.1'")
    (tmp_path / "pg_dump").chmod(0o755)
    assert "is too old" in move.migrate("--check", code=1)


def test_wrong_addresses_are_explained(move: Move) -> None:
    postgres, move.source = move.source, move.url
    assert "Name PostgreSQL first" in move.migrate(code=2)
    move.source = move.url = postgres
    assert "TARGET must name a node of dsdb" in move.migrate(code=2)


def test_a_trigger_that_would_fire_on_both_servers_is_refused(move: Move) -> None:
    trigger = "CREATE TRIGGER twice BEFORE UPDATE ON notes FOR EACH ROW EXECUTE FUNCTION public.same()"
    run(move.source, f"{NOTES}; CREATE FUNCTION same() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN new; END'; {trigger}")
    run(move.source, "ALTER TABLE notes ENABLE ALWAYS TRIGGER twice")
    assert "ALTER TABLE public.notes ENABLE TRIGGER twice" in move.migrate(code=1)
    run(move.source, "ALTER TABLE notes ENABLE TRIGGER twice")
    move.migrate()
    run(move.source, "ALTER TABLE notes ENABLE REPLICA TRIGGER twice")
    assert "fires for replicated rows" in move.migrate("--switch", "--accept-schema", code=1)
    move.migrate("--give-up")


def test_a_database_moves_in_back_and_in_again(move: Move) -> None:
    source, target = move.source, move.target
    run(source, f"{SHOP}; {NOTES}; ALTER DATABASE {move.name} SET app.colour = 'red'")
    assert "Checksums are equal: 9 rows in 6 tables." in move.migrate("--postgres=18")
    assert run(target, "SHOW server_version") == [("18.0",)]
    assert "has begun without --postgres 15" in move.migrate("--postgres=15", code=1)
    role = "SELECT rolpassword, rolconnlimit, pg_has_role(oid, 'staff', 'MEMBER') FROM pg_authid WHERE rolname = 'Ann'"
    settings = "SELECT current_setting('app.colour'), current_setting('TimeZone'), current_setting('search_path')"
    assert run(target, role) == run(source, role)
    assert run(make_conninfo(target, user="Ann"), settings) == [("red", "Europe/Berlin", '"My Shop", public')]
    assert run(target, "SELECT current_setting('isolation_mode'), current_setting('transaction_read_only')") == [("postgres", "on")]
    assert move.remains(source) == ["publication", "schema", "slot"]

    with psycopg.connect(source) as open_writer:
        run(source, "SET synchronous_commit = off; INSERT INTO notes (body) VALUES ('second')")
        open_writer.execute("INSERT INTO notes (body) VALUES ('never committed')")
        assert "takes the writes now" in move.migrate("--switch")
        with pytest.raises(psycopg.OperationalError):
            open_writer.commit()
    assert refuses_writes(source)
    assert run(target, "INSERT INTO notes (body) VALUES ('third') RETURNING id") == [(4,)]
    uncarried = "SELECT nextval('tickets'), (TABLE busy), (SELECT max(k) FROM cache), lo_get(7001), count(*) FROM pg_largeobject_metadata"
    assert run(target, uncarried) == [(50, 2, "warm", b"kept", 2)]
    assert run(make_conninfo(target, user="Ann"), "SELECT lo_get(7001)") == [(b"kept",)]
    assert move.remains(target) == ["publication", "slot"]
    assert "Run --switch-back first" in move.migrate("--give-up", code=1)

    run(
        target,
        """UPDATE "My Shop"."order" SET total = 7; UPDATE visits SET page = 'b' WHERE page IS NULL; INSERT INTO visits VALUES ('c');
        UPDATE events SET id = 12 WHERE id = 1; UPDATE cache SET k = 'hot'; SELECT lo_put(7001, 0, 'K'), lo_unlink(7002)""",
    )
    move.migrate("--switch-back")
    assert refuses_writes(target)
    assert run(source, uncarried) == [(51, 3, "hot", b"Kept", 1)]
    assert run(source, "INSERT INTO notes (body) VALUES ('fourth') RETURNING id") == [(5,)]
    assert "Checksums are equal: 13 rows" in move.migrate()

    assert "does not follow" in move.migrate("--switch", "--no-way-back")
    assert "has not followed" in move.migrate("--switch-back", code=1)
    move.migrate("--finish")
    assert run(target, "SELECT body FROM notes ORDER BY id") == [("first",), ("second",), ("third",), ("fourth",)]
    assert (move.remains(source), move.remains(target)) == (["schema", "trigger"], [])
    assert run(source, "SHOW transaction_read_only") == [("on",)]
    assert refuses_writes(source)


def test_postgres_opens_with_the_changes_that_it_has_when_dsdb_is_lost(move: Move) -> None:
    run(move.source, NOTES)
    move.migrate()
    move.migrate("--switch")
    run(move.target, "INSERT INTO notes (body) VALUES ('second')")
    wait_until(lambda: run(move.source, "SELECT FROM notes WHERE id = 2"), "the way back")
    assert "Checksums are equal: 2 rows" in move.migrate()
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        move.url = f"dsdb://127.0.0.1:{unused.getsockname()[1]}"
        assert "PostgreSQL may lack some" in move.migrate("--give-up", code=1)
        move.migrate("--give-up", "--force")
    assert run(move.source, "INSERT INTO notes (body) VALUES ('third') RETURNING id") == [(3,)]
    assert move.remains(move.source) == []


def test_changed_schemas_and_rows_are_noticed_and_a_failed_switch_is_undone(move: Move, monkeypatch: pytest.MonkeyPatch) -> None:
    run(move.source, NOTES)
    move.migrate()
    change = "CREATE TABLE tags (name text PRIMARY KEY); ALTER TABLE notes ADD seen bool"
    run(move.source, f"{change}; INSERT INTO tags VALUES ('new'); UPDATE notes SET seen = true")
    with monkeypatch.context() as patches:
        patches.setattr(stream, "FAILURE_PATIENCE_S", 0)
        said = move.migrate("--switch", code=1)
    assert "only PostgreSQL has: CREATE TABLE public.tags" in said
    assert set(re.findall(r"--copy-again (\w+)", said)) == {"TABLE"}
    run(move.target, f"{WRITE} SET ROLE postgres; {change}")
    assert "Not followed: public.tags." in move.migrate("--switch", code=1)
    # An interrupted run has published the table, and the subscription does not know it.
    [(name,)] = run(move.source, "SELECT pubname FROM pg_publication")
    run(move.source, f"ALTER PUBLICATION {name} ADD TABLE tags")
    assert "Not followed: public.tags." in move.migrate("--switch", code=1)
    assert "2 rows in 2 tables" in move.migrate()
    run(move.target, f"{WRITE} UPDATE notes SET body = 'other'")
    assert "public.notes: (id) = (1) has other values" in move.migrate(code=1)
    run(move.target, f"{WRITE} UPDATE notes SET body = 'first'")

    # Only the pause meets the value that dsdb cannot hold.
    change = "CREATE UNLOGGED TABLE cache (n interval)"
    run(move.source, f"{change}; INSERT INTO cache VALUES ('9999999:00:00')")
    run(move.target, f"{WRITE} SET ROLE postgres; {change}")
    assert "Nothing was switched" in move.migrate("--switch", code=1)
    run(move.source, "UPDATE notes SET body = 'written again'")
    assert (move.remains(move.source), move.remains(move.target)) == (["publication", "schema", "slot"], ["subscription"])
    wait_until(lambda: run(move.target, "SELECT body FROM notes") == [("written again",)], "the subscription")
    move.migrate("--give-up")
    assert move.remains(move.source) == move.remains(move.target) == []


@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGTERM], ids=lambda number: number.name)
def test_a_switch_that_is_ended_in_its_pause_loses_nothing(move: Move, number: signal.Signals) -> None:
    run(move.source, f"{NOTES}; CREATE UNLOGGED TABLE cache (n int)")
    move.migrate()
    with psycopg.connect(move.target) as holder:
        holder.execute("SET TRANSACTION READ WRITE; LOCK TABLE cache IN SHARE MODE")  # holds up the pause
        command = migrate_command(move.source, move.url, "--switch", PATIENT)
        with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
            wait_until(lambda: run(move.source, "SHOW transaction_read_only") == [("on",)], "the pause")
            process.send_signal(number)
            process.wait(PATIENCE_S)
    assert refuses_writes(move.source) == (number is signal.SIGKILL)
    move.migrate("--switch" if number is signal.SIGKILL else "--give-up")
    leader = move.target if number is signal.SIGKILL else move.source
    assert run(leader, "INSERT INTO notes (body) VALUES ('second') RETURNING id") == [(2,)]
    move.migrate("--finish")


def test_the_command_resumes_after_an_interruption_at_each_change(move: Move, monkeypatch: pytest.MonkeyPatch) -> None:
    """Each run is interrupted after the first changing statement that no earlier run has sent, and cannot clean up."""
    run(move.source, NOTES)
    rows, sent, is_dead = Server.rows, set(), False

    def dying(server: Server, statement: str, parameters: object = None) -> object:
        nonlocal is_dead
        if is_dead:
            raise KeyboardInterrupt
        found = rows(server, statement, parameters)
        is_change = statement.startswith(("CREATE", "ALTER", "DROP", "COMMIT", "SELECT pg_create", "SELECT pg_drop"))
        # These differ in each run, and change nothing that a later one relies on.
        statement = re.sub(r"(?<=ready_)\w+|(?<=paused_)\w+|SET dsdb_migrate\.(?:answer|comparison) .*", "", statement)
        assert server._connection is not None
        is_durable = server._connection.info.transaction_status == psycopg.pq.TransactionStatus.IDLE
        key = (server.name, previous[0] if statement == "COMMIT" else statement)
        previous[0] = statement
        if is_change and "trial" not in statement and is_durable and key not in sent:
            sent.add(key)
            is_dead = True
        return found

    previous, notes = [""], []
    monkeypatch.setattr(Server, "rows", dying)
    # The schemas never change, and pg_dump would take most of the time.
    dumps, dump = {}, schema.dump_schema
    monkeypatch.setattr(schema, "dump_schema", lambda server: dumps.get(server.name) or dumps.setdefault(server.name, dump(server)))
    for options in ((), ("--switch", PATIENT), ("--finish",)):
        while (result := CliRunner().invoke(main, ["migrate", move.source, move.url, *options])).exit_code == 130:
            is_dead = False
            writable = [one for one in (move.source, move.target) if options and run(one, "SHOW transaction_read_only") == [("off",)]]
            assert len(writable) <= 1
            for database in writable:
                run(database, "INSERT INTO notes (body) VALUES ('acknowledged')")
                notes.append("acknowledged")
        assert result.exit_code == 0, result.output
        is_dead = False
    assert len(sent) > 20
    assert run(move.target, "SELECT count(*) FROM notes") == [(1 + len(notes),)]
    assert move.remains(move.target) == []


def test_passwords_reach_the_servers_but_no_output_or_argument(
    servers: tuple[PostgresServer, ProcessCluster], move: Move, monkeypatch: pytest.MonkeyPatch
) -> None:
    secret = PASSWORD.replace("'", "''")
    run(move.source, f"{NOTES}; CREATE ROLE mover SUPERUSER LOGIN PASSWORD '{secret}'")
    rules = servers[0].folder / "data" / "pg_hba.conf"
    rules.write_text(f"host all mover 127.0.0.1/32 scram-sha-256\n{rules.read_text()}")
    run(move.source, "SELECT pg_reload_conf()")
    arguments, run_program = [], subprocess.run
    monkeypatch.setattr(subprocess, "run", lambda command, **options: arguments.append(command) or run_program(command, **options))
    monkeypatch.setenv("PGPASSWORD", PASSWORD)
    move.source = make_conninfo(move.source, user="mover")
    said = move.migrate("--source-from-target", f"host=127.0.0.1 port={servers[0].port} dbname=absent", code=1)
    assert "--source-from-target" in said
    said += move.migrate() + move.migrate("--give-up")
    assert arguments
    assert "s3cret" not in f"{said} {arguments}"


def test_checksums_find_differences_in_bounded_readings(move: Move, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(checksums, "GROUPS_MAX", 16)
    monkeypatch.setattr(checksums, "_FIRST_DIGITS", 1)
    run(move.cluster, f"CREATE DATABASE {move.name}")
    table = "CREATE TABLE t (id int, a text, b text); INSERT INTO t SELECT n, 'a', '' FROM generate_series({}) n"
    run(move.source, table.format("1, 500"))
    run(move.target, table.format("500, 1, -1"))
    leader, follower = Server(move.source, is_dsdb=False), Server(move.target, is_dsdb=True)

    def compared(key: list[str], on_catch_up: str = "SELECT 1") -> checksums.Comparison:
        columns = Columns(every=["id", "a", "b"], key=key)
        return TableComparison("public.t", columns, leader=leader, follower=follower, catch_up=lambda: run(move.target, on_catch_up)).run()

    with contextlib.closing(leader), contextlib.closing(follower):
        assert compared(["id"]) == checksums.Comparison(rows=500)
        for change, key, difference in (
            ("UPDATE t SET a = '', b = 'a' WHERE id = 7", ["id"], "(id) = (7) has other values"),
            ("UPDATE t SET b = NULL WHERE id = 7", ["id"], "(id) = (7) has other values"),
            ("DELETE FROM t WHERE id = 7", ["id"], "(id) = (7) is missing in dsdb"),
            ("INSERT INTO t VALUES (7, 'a', '')", [], "(id, a, b) = (7, a, ) occurs 1 and 2 times"),
        ):
            run(move.target, change)
            assert compared(key).differences == [difference]
            assert compared(key, "DELETE FROM t WHERE id = 7; INSERT INTO t VALUES (7, 'a', '')") == checksums.Comparison(rows=500)
        run(move.target, "UPDATE t SET a = 'late' WHERE id = 7")
        assert compared(["id"], "UPDATE t SET a = a WHERE id = 7") == checksums.Comparison(rows=500, busy_rows=1)


def test_checksums_do_not_depend_on_the_encoding(servers: tuple[PostgresServer, ProcessCluster], move: Move) -> None:
    run(move.cluster, f"CREATE DATABASE {move.name}")
    table = "CREATE TABLE t AS SELECT 'Straße'::text AS a"
    run(move.target, table)
    for encoding in ("LATIN1", "SQL_ASCII"):
        run(servers[0].conninfo, f"CREATE DATABASE \"{encoding}\" TEMPLATE template0 ENCODING '{encoding}' LOCALE 'C'")
        run(source := make_conninfo(move.source, dbname=encoding, client_encoding="UTF8"), table)
        leader, follower = Server(source, is_dsdb=False), Server(move.target, is_dsdb=True)
        with contextlib.closing(leader), contextlib.closing(follower):
            comparison = TableComparison("public.t", Columns(every=["a"]), leader=leader, follower=follower, catch_up=lambda: None)
            assert comparison.run() == checksums.Comparison(rows=1)


def test_the_freeze_ends_writers_that_are_no_clients(move: Move) -> None:
    run(move.source, NOTES)
    with contextlib.closing(Server(move.source, is_dsdb=False)) as server:
        (freeze := WriteFreeze(server)).prepare()
        # It stands for a background worker, such as that of a scheduler.
        with contextlib.closing(psycopg.connect(move.source, replication="database", cursor_factory=psycopg.ClientCursor)) as worker:
            worker.autocommit = True
            worker.execute("BEGIN; INSERT INTO notes (body) VALUES ('late')")
            freeze.close()
            with pytest.raises(psycopg.OperationalError):
                worker.execute("COMMIT")


def test_skipped_changes_do_not_return_after_a_crash(servers: tuple[PostgresServer, ProcessCluster], move: Move) -> None:
    run(move.source, "SELECT pg_create_logical_replication_slot('back', 'pgoutput')")
    run(move.source, NOTES)
    position = "SELECT slot_name, confirmed_flush_lsn FROM pg_replication_slots WHERE database = current_database()"
    with contextlib.closing(Server(move.source, is_dsdb=False)) as server:
        Stream("back", publisher=server, subscriber=server).skip_to_present()
        skipped = server.rows(position)
    servers[0].kill()
    servers[0].start()
    assert run(move.source, position) == skipped


def test_tablespaces_and_other_kept_objects_move(move: Move) -> None:
    run(
        make_conninfo(move.source, options="-c allow_in_place_tablespaces=on"),
        "CREATE TABLESPACE fast LOCATION '' WITH (seq_page_cost = 2)",
    )
    run(move.source, f"{NOTES}; ALTER TABLE notes SET TABLESPACE fast; GRANT CREATE ON TABLESPACE fast TO PUBLIC")
    run(move.source, "CREATE STATISTICS pairs ON id, body FROM notes; CREATE CAST (text AS jsonb) WITH INOUT AS ASSIGNMENT")
    move.migrate()
    query = """SELECT stxname, spcname, spcoptions, spcacl::text FROM pg_statistic_ext
        JOIN pg_class c ON c.oid = stxrelid JOIN pg_tablespace t ON t.oid = reltablespace"""
    assert run(move.target, query) == run(move.source, query) != []
    move.migrate("--give-up")


def test_lexemes_of_newer_stemmers_are_named_and_generated_ones_are_not_compared(servers: tuple[PostgresServer, ProcessCluster]) -> None:
    if (programs := find_newer()) is None:
        pytest.skip("PostgreSQL 18 is not installed")
    with PostgresServer(programs, LOGICAL) as postgres, pytest.MonkeyPatch.context() as patch:
        patch.setenv("PATH", f"{programs}{os.pathsep}{os.environ['PATH']}")
        patch.setattr(migration, "_LOCK_WAIT_MS", 60_000)
        move = Move(postgres, servers[1])
        run(
            move.source,
            """CREATE TABLE notes (
                body text PRIMARY KEY, kept tsvector, made tsvector GENERATED ALWAYS AS (to_tsvector('english', body)) STORED);
            INSERT INTO notes VALUES ('added', to_tsvector('english', 'added'))""",
        )
        for output in (move.migrate("--check"), move.migrate(), move.migrate("--switch", "--no-way-back")):
            assert "miss rows by public.notes.kept" in output
            assert "UPDATE public.notes SET kept = to_tsvector(...)" in output
            assert "notes.made" not in output
        search = "SELECT kept @@ q, made @@ q FROM notes, to_tsquery('english', 'added') q"
        assert run(move.target, search) == [(False, True)]
        run(move.target, "UPDATE public.notes SET kept = to_tsvector('english', body)")
        assert run(move.target, search) == [(True, True)]
        move.migrate("--finish")
