"""The answer to "may I switch now?", what a switch carries, and the limit of its pause."""

import contextlib
import json
import re
import subprocess
import time
from pathlib import Path

import psycopg
import pytest

from dsdb.cli.migrate import stream, switch
from dsdb.cli.migrate.checksums import TableComparison
from dsdb.cli.migrate.servers import Server, ServerError
from dsdb.cli.migrate.write_freeze import WriteFreeze
from tests.cluster.browser import CHROMIUM, Browser
from tests.migrate.databases import migrate_command, run, wait_until
from tests.migrate.moves import NOTES, PATIENT, WRITE, Move, move, refuses_writes, servers

__all__ = ["move", "servers"]

pytestmark = pytest.mark.long


def on_both(move: Move, text: str, *, dsdb_first: bool = True) -> None:
    for database in (move.target, move.source) if dsdb_first else (move.source, move.target):
        run(database, f"{WRITE} SET ROLE postgres; {text}")


def verdicts(said: str) -> dict[str, str]:
    return {topic: verdict for verdict, topic in re.findall(r"^  (yes|no|\?) +([a-z ]+): ", said, re.MULTILINE)}


def refused(said: str) -> list[str]:
    return [topic for topic, verdict in verdicts(said).items() if verdict == "no"]


def shown(move: Move) -> dict[str, str]:
    return dict(run(move.cluster, f"SELECT topic, may_switch FROM system.migrations WHERE database = '{move.name}'"))


def pretend_comparison(move: Move, *, took_s: float, age_s: int) -> None:
    """Make the stored comparison a long one."""
    last = json.loads(run(move.target, "SHOW dsdb_migrate.comparison")[0][0])
    last |= {"took_s": took_s, "at_us": last["at_us"] - age_s * 10**6}
    run(move.cluster, f"ALTER DATABASE {move.name} SET dsdb_migrate.comparison = '{json.dumps(last)}'")


def test_no_switch_goes_through_with_rows_that_differ(move: Move, monkeypatch: pytest.MonkeyPatch) -> None:
    source, target = move.source, move.target
    run(source, f"{NOTES}; CREATE TABLE likes (note int PRIMARY KEY REFERENCES notes); INSERT INTO likes VALUES (1)")
    assert "has begun" in move.migrate("--copy-again", "notes", code=1)
    assert verdicts(move.migrate()) == dict.fromkeys(("rows", "schema", "roles", "new tables", "lag", "way back"), "yes")
    pretend_comparison(move, took_s=3_600, age_s=4_000)
    assert "min ago" not in move.migrate("--check")
    pretend_comparison(move, took_s=3_600, age_s=600)
    with monkeypatch.context() as patches:
        patches.delattr(TableComparison, "run")
        assert "min ago" in move.migrate("--check")

    on_both(move, "ALTER TABLE notes ADD public_id uuid NOT NULL DEFAULT gen_random_uuid()")
    ids = run(source, "SELECT public_id FROM notes")
    said = move.migrate("--switch", code=1)
    assert refused(said) == ["rows"]
    assert "--copy-again public.notes" in said
    assert shown(move)["rows"] == "no"
    assert not refuses_writes(source)
    assert "is not a table" in move.migrate("--copy-again", "absent", code=1)
    move.migrate("--copy-again", "notes")
    move.migrate("--switch")
    assert run(target, "SELECT public_id FROM notes") == ids

    # The dumps stay as they were.
    pretend_comparison(move, took_s=3_600, age_s=0)
    on_both(move, "ALTER TABLE notes DROP public_id, ADD public_id uuid NOT NULL DEFAULT gen_random_uuid()", dsdb_first=False)
    ids = run(target, "SELECT public_id FROM notes")
    assert refused(move.migrate("--switch-back", code=1)) == ["rows"]

    # A change whose row PostgreSQL cannot take stops the way back, until that table is copied again.
    patience_s = stream.FAILURE_PATIENCE_S
    monkeypatch.setattr(stream, "FAILURE_PATIENCE_S", 0)
    run(source, f"{WRITE} SET session_replication_role = replica; DELETE FROM likes; INSERT INTO notes (id) VALUES (9)")
    run(target, "INSERT INTO notes (id, public_id) SELECT 9, public_id FROM notes")
    assert "the way back is stuck" in move.migrate("--switch", code=1)
    assert refused(move.migrate("--check", code=1)) == ["lag", "way back"]
    assert shown(move)["way back"] == "no"
    monkeypatch.setattr(stream, "FAILURE_PATIENCE_S", patience_s)
    move.migrate("--copy-again", "public.notes", "--copy-again", "likes")
    assert run(source, "SELECT public_id FROM notes") == 2 * ids
    move.migrate("--finish")
    assert shown(move) == {}
    with pytest.raises(psycopg.errors.ReadOnlySqlTransaction):
        run(source, f"{WRITE} DELETE FROM likes")
    run(source, f"{WRITE} ALTER DATABASE {move.name} RESET default_transaction_read_only")
    assert not refuses_writes(source)


def test_the_way_back_starts_again_after_a_change_that_it_cannot_take(move: Move, servers: tuple, monkeypatch: pytest.MonkeyPatch) -> None:
    run(servers[0].conninfo, f"DROP DATABASE {move.name}")
    run(servers[0].conninfo, f"CREATE DATABASE {move.name} TEMPLATE template0 ENCODING 'LATIN1' LOCALE 'C'")
    run(move.source, NOTES)
    move.migrate()
    move.migrate("--switch")
    run(move.target, "INSERT INTO notes (body) VALUES ('5 €')")
    with monkeypatch.context() as patches:
        patches.setattr(stream, "FAILURE_PATIENCE_S", 0)
        assert "--restart-way-back" in move.migrate("--check", code=1)
    run(move.target, "UPDATE notes SET body = '5 EUR' WHERE id = 2")
    on_both(move, "CREATE TABLE seeded (n int PRIMARY KEY); INSERT INTO seeded VALUES (1)", dsdb_first=False)
    # An old row that violates a check would stop the copy, after the table was emptied.
    on_both(move, "ALTER TABLE notes ADD CONSTRAINT later CHECK (body <> 'first') NOT VALID")
    said = move.migrate("--restart-way-back", code=1)
    assert run(move.source, "SELECT body FROM notes") == [("first",)]
    on_both(move, re.search(r"run (ALTER .*?)\. ", said)[1])
    move.migrate("--copy-again", "notes")
    assert run(move.source, "SELECT body FROM notes ORDER BY id") == [("first",), ("5 EUR",)]
    move.migrate("--finish")


ROLES = """
    SELECT rolname::text, concat_ws(' ', rolpassword, rolcanlogin, rolcreatedb, rolconnlimit, pg_has_role(oid, 'crew', 'MEMBER'),
        has_table_privilege(oid, 'notes', 'SELECT'), has_table_privilege(oid, 'notes', 'INSERT WITH GRANT OPTION'),
        has_column_privilege(oid, 'notes', 'body', 'SELECT'), has_sequence_privilege(oid, 'notes_id_seq', 'USAGE'),
        has_function_privilege(oid, 'f(int)', 'EXECUTE'), has_schema_privilege(oid, 'public', 'CREATE'),
        has_database_privilege(oid, current_database(), 'CREATE'), (SELECT rolconfig FROM pg_roles r WHERE r.oid = a.oid))
    FROM pg_authid a WHERE rolname IN ('crew', 'bob', 'cy', 'Di "D"', 'eve')
    UNION ALL SELECT '', pg_get_userbyid(datdba)::text FROM pg_database WHERE datname = current_database()
    UNION ALL SELECT defaclobjtype::text, defaclacl::text FROM pg_default_acl ORDER BY 1"""


def test_roles_and_rights_are_carried_in_both_directions(move: Move) -> None:
    source, target = move.source, move.target
    run(
        source,
        f"""{NOTES}; CREATE FUNCTION f(int) RETURNS int LANGUAGE sql AS 'SELECT 1'; CREATE ROLE crew;
        CREATE ROLE resident PASSWORD 'theirs';
        CREATE ROLE bob LOGIN PASSWORD 'withdrawn' IN ROLE crew; CREATE ROLE cy LOGIN PASSWORD 'old'; GRANT SELECT ON notes TO bob, cy""",
    )
    run(move.cluster, "CREATE ROLE resident LOGIN PASSWORD 'correct horse'")
    resident = "SELECT rolcanlogin, rolpassword FROM pg_authid WHERE rolname = 'resident'"
    residents = run(source, resident), run(move.cluster, resident)
    move.migrate()
    run(source, "SET password_encryption = md5; ALTER ROLE bob PASSWORD 'weak'")
    assert refused(move.migrate("--switch", code=1)) == ["roles"]
    run(
        source,
        f'''ALTER ROLE bob PASSWORD 'new' CONNECTION LIMIT 3; REVOKE crew FROM bob; ALTER ROLE bob SET search_path = a, "B";
        DROP OWNED BY cy; DROP ROLE cy; CREATE ROLE "Di ""D""" LOGIN CREATEDB PASSWORD 'hers' IN ROLE crew;
        REVOKE SELECT ON notes FROM bob; GRANT SELECT (body) ON notes TO bob; GRANT INSERT ON notes TO crew WITH GRANT OPTION;
        REVOKE EXECUTE ON FUNCTION f FROM PUBLIC; GRANT USAGE ON SEQUENCE notes_id_seq TO "Di ""D"""; GRANT CREATE ON SCHEMA public TO bob;
        GRANT CREATE ON DATABASE {move.name} TO crew; ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT SELECT ON TABLES TO crew;
        ALTER DATABASE {move.name} OWNER TO bob; SET ROLE crew; GRANT INSERT ON notes TO bob''',
    )
    said = move.migrate("--switch")
    assert "password of bob" in said
    assert "SCRAM" not in said
    assert run(target, ROLES) == run(source, ROLES)

    run(
        target,
        """ALTER ROLE bob NOLOGIN PASSWORD NULL; ALTER ROLE bob RESET search_path;
        CREATE ROLE eve LOGIN PASSWORD 'correct horse' IN ROLE crew;
        REVOKE INSERT ON notes FROM crew CASCADE; GRANT EXECUTE ON FUNCTION f TO PUBLIC; GRANT SELECT ON notes TO eve;
        ALTER DEFAULT PRIVILEGES FOR ROLE postgres REVOKE EXECUTE ON FUNCTIONS FROM PUBLIC""",
    )
    move.migrate("--switch-back")
    assert run(source, ROLES) == run(target, ROLES)
    assert (run(source, resident), run(target, resident)) == residents
    assert run(source, "SELECT FROM pg_roles WHERE rolname = 'root'") == []
    move.migrate("--give-up")


def test_the_console_shows_new_tables_and_a_yes_only_while_it_is_renewed(move: Move, servers: tuple, tmp_path: Path) -> None:
    run(move.source, NOTES)
    move.migrate()
    assert set(shown(move).values()) == {"unknown"}
    state = f"SELECT state, error FROM system.subscriptions WHERE database = '{move.name}'"
    with subprocess.Popen(migrate_command(move.source, move.url, "--follow", PATIENT), stdout=subprocess.DEVNULL) as process:
        try:
            wait_until(lambda: set(shown(move).values()) == {"yes"}, "a yes")
            run(move.source, "CREATE TABLE tags (name text PRIMARY KEY)")
            wait_until(lambda: shown(move)["schema"] == shown(move)["new tables"] == "no", "a no")
        finally:
            process.terminate()
    assert "yes" not in shown(move).values()
    wait_until(lambda: run(move.cluster, state)[0][0] == "incomplete", "the subscription's state")
    assert "public.tags" in run(move.cluster, state)[0][1]
    if CHROMIUM is not None:
        with Browser(tmp_path) as browser:
            address = servers[1].nodes[0].http_address
            assert address.startswith("127.0.0.1:")
            browser.open(f"http://{address}/#replication")
            assert "Not followed: public.tags." in browser.wait_for(f"May {move.name} switch to dsdb now? no", timeout_s=60)
            assert browser.complaints() == []
    run(move.target, f"{WRITE} SET ROLE postgres; CREATE TABLE tags (name text PRIMARY KEY); INSERT INTO tags VALUES ('seed')")
    assert "--copy-again public.tags" in move.migrate(code=1)
    move.migrate("--copy-again", "tags")
    wait_until(lambda: run(move.cluster, state) == [("following", None)], "the subscription's state")
    move.migrate("--give-up")


def test_a_failure_at_the_last_commit_opens_the_new_server_or_tells_the_next_step(move: Move, monkeypatch: pytest.MonkeyPatch) -> None:
    run(move.source, NOTES)
    move.migrate()
    finish, failures = WriteFreeze.finish_opening, [KeyboardInterrupt()]

    def failing(freeze: WriteFreeze) -> None:
        if failures:
            raise failures.pop()
        finish(freeze)

    monkeypatch.setattr(WriteFreeze, "finish_opening", failing)
    assert "--give-up --force" in move.migrate("--switch")
    assert (refuses_writes(move.source), refuses_writes(move.target)) == (True, False)

    monkeypatch.setattr(switch, "PATIENCE_S", 0)
    failures += 2 * [ServerError("PostgreSQL", "the connection is lost", sqlstate="", is_lost=True)]
    said = move.migrate("--switch-back", code=1)
    assert "run the same command again" in said.splitlines()[-1]
    assert (refuses_writes(move.source), refuses_writes(move.target)) == (True, True)
    run(move.target, said.rpartition("run this in dsdb: ")[2])
    assert not refuses_writes(move.target)
    move.migrate("--finish")


@pytest.mark.parametrize("is_dsdb", [False, True])
def test_the_old_leader_ends_the_pause_without_the_command(move: Move, is_dsdb: bool) -> None:
    database = move.target if is_dsdb else move.source
    if is_dsdb:
        run(move.cluster, f"CREATE DATABASE {move.name}")
    run(database, NOTES)
    with contextlib.closing(Server(database, is_dsdb=is_dsdb)) as server:
        # On a busy machine, a short pause may be over before it is seen.  Its guard may then end the next writer's session.
        too_late = (TimeoutError, ServerError, psycopg.OperationalError)
        for pause_s in (1.5, 5, 20, 80):
            with contextlib.suppress(*too_late), contextlib.closing(psycopg.connect(database)) as writer:
                writer.execute("INSERT INTO notes (body) VALUES ('keeps the table from getting its trigger')")
                (freeze := WriteFreeze(server)).prepare()
                freeze.pause(time.monotonic() + pause_s)
            server.close()
            if refuses_writes(database):
                break
            freeze.open()
            freeze.remove()
        else:
            pytest.fail("the freeze never refused a write")
        wait_until(lambda: not refuses_writes(database) and run(database, "SHOW transaction_read_only") == [("off",)], "the guard")
        with pytest.raises(TimeoutError):
            freeze.seal()
