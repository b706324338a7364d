"""Scheduled SQL runs with just its owner's privileges, and records how each run has ended."""

from typing import Any

import pytest
import trio

from dsdb.backup.old_statements import without_former_cron_grants
from dsdb.jobs import cron_jobs, cron_tables
from dsdb.sql.catalog.catalog_rows import read_table
from dsdb.sql.catalog.descriptors import FIRST_DATABASE_ID
from dsdb.sql.catalog.roles import Right
from dsdb.sql.ddl import extension_scripts
from dsdb.sql.errors import SqlError
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.text.names import quoted_text
from dsdb.storage import formats
from tests.jobs.one_node import on_one_node, run
from tests.node.hosts import Host

SETUP = """CREATE EXTENSION pg_cron; CREATE USER ann; GRANT USAGE ON SCHEMA cron TO PUBLIC; GRANT CREATE ON SCHEMA public TO PUBLIC;
    CREATE TABLE t (v text); GRANT ALL ON t TO PUBLIC"""


async def as_user(host: Host, user: str, text: str) -> Any:
    """Return the rows of a text, or the SQLSTATE of its error."""
    try:
        return await run(host, text, SessionState(user=user))
    except SqlError as error:
        return error.sqlstate


async def outcomes(host: Host) -> dict[str, str]:
    """Return the last message of each command."""
    return dict(await run(host, "SELECT command, return_message FROM cron.job_run_details ORDER BY runid"))


@on_one_node
async def test_commands_run_as_in_a_session_of_their_owner(host: Host) -> None:
    await run(host, f"{SETUP}; CREATE TABLE secret (v text); ALTER ROLE ann SET statement_timeout = '2s'")
    await run(host, "CREATE PROCEDURE p() LANGUAGE plpgsql AS $$ BEGIN INSERT INTO t VALUES ('kept'); COMMIT; RAISE 'late'; END $$")
    expected = {
        "VACUUM t": "VACUUM",
        "CREATE TABLE made (a int)": "CREATE TABLE",
        "CALL p()": "ERROR:  late",
        "VALUES (1), (2)": "2 rows",
        "INSERT INTO t VALUES ('undone'); SELECT 1 / 0": "ERROR:  division by zero",
        "BEGIN; INSERT INTO t VALUES ('open')": "ERROR:  the command left its transaction open, so it was rolled back",
        "RESET SESSION AUTHORIZATION; RESET ROLE; INSERT INTO t VALUES (current_user)": "INSERT 0 1",
        "SET ROLE root": 'ERROR:  permission denied to set role "root"',
        "TABLE secret": "ERROR:  permission denied for table secret",
        "SELECT pg_sleep(9)": "ERROR:  canceling statement due to statement timeout",
    }
    for number, command in enumerate(expected, 1):
        assert await run(host, f"SELECT cron.schedule('6 seconds', {quoted_text(command)})", SessionState(user="ann")) == [(number,)]
    await run(host, "BEGIN; SELECT cron.schedule('1 second', 'SELECT 1'); SELECT pg_sleep(3); ROLLBACK", SessionState())
    await trio.sleep(8)
    assert await outcomes(host) == expected
    assert host.parts.cron_jobs.runs_failed == 6
    assert await run(host, "SELECT v FROM t ORDER BY v") == [("ann",), ("kept",)]
    await run(host, "CREATE EXTENSION IF NOT EXISTS pg_cron; DROP EXTENSION pg_cron")
    await trio.sleep(3)
    assert await run(host, "SELECT to_regnamespace('cron')") == [(None,)]
    assert await cron_jobs._stored_jobs(host.parts.services.begin()) == []
    assert await host.parts.cron_jobs.rows(None) == [], "it needs no transaction without the extension"


@pytest.mark.long
@on_one_node
async def test_users_reach_only_their_own_jobs(host: Host) -> None:
    await run(host, f"{SETUP}; CREATE USER bob BYPASSRLS; CREATE ROLE team; GRANT ALL ON ALL TABLES IN SCHEMA cron TO bob")
    await run(host, "SELECT cron.schedule('n', '1 second', 'SELECT 1'); CREATE USER boss SUPERUSER")
    await run(host, "CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END'")
    await trio.sleep(3)
    shadow = "CREATE FUNCTION pg_has_role(text, text) RETURNS bool RETURN true; SET search_path = public, pg_catalog"
    cases = [
        ("ann", "SELECT cron.schedule('n', '@daily', 'a')", [(2,)]),
        ("ann", "SELECT cron.schedule('n', '0 0 $ * *', 'b')", [(2,)]),
        ("root", "GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA cron TO ann; GRANT UPDATE ON cron.job TO ann", []),
        ("ann", "SELECT cron.alter_job(2, active := false); SELECT command, active FROM cron.job", [("b", False)]),
        ("ann", "UPDATE cron.job SET command = 'c' RETURNING jobid", [(2,)]),
        ("ann", "DELETE FROM cron.job_run_details RETURNING 1", []),
        ("ann", "UPDATE cron.job SET username = 'root'", "42501"),
        ("ann", "UPDATE cron.job SET schedule = '60 seconds'", "22023"),
        ("ann", "UPDATE cron.job SET nodename = 'elsewhere'", "23514"),
        ("ann", "SELECT cron.schedule_in_database('n', '@daily', 'a', 'defaultdb', 'root')", "42501"),
        ("ann", "SELECT cron.schedule_in_database('n', '@daily', 'a', 'missing')", "3D000"),
        ("ann", "SELECT cron.alter_job(1, command := 'a')", "42704"),
        ("ann", "SELECT cron.unschedule(1)", "42704"),
        ("ann", "DROP EXTENSION pg_cron", "42501"),
        ("bob", f"{shadow}; UPDATE cron.job SET command = 'a'", "42501"),
        ("bob", "INSERT INTO cron.job (schedule, command, username) SELECT '@daily', 'a', 'root' FROM generate_series(1, 3000)", "42501"),
        ("bob", "DELETE FROM cron.job", "42501"),
        ("bob", "CREATE TRIGGER f BEFORE INSERT ON cron.job_run_details FOR EACH ROW EXECUTE FUNCTION f()", "0A000"),
        ("bob", "CREATE OR REPLACE TRIGGER check_job BEFORE INSERT ON cron.job FOR EACH ROW EXECUTE FUNCTION f()", "0A000"),
        ("bob", "CREATE TABLE c (r bigint REFERENCES cron.job_run_details ON DELETE CASCADE)", "0A000"),
        ("bob", "CREATE TABLE c (r bigint); ALTER TABLE c ADD FOREIGN KEY (r) REFERENCES cron.job_run_details", "0A000"),
        ("bob", "INSERT INTO c VALUES (NULL); ALTER TABLE c ADD FOREIGN KEY (r) REFERENCES cron.job_run_details", "0A000"),
        ("boss", "UPDATE cron.job SET command = 'd' WHERE jobid = 2 RETURNING username", [("ann",)]),
        ("root", "SELECT cron.alter_job(2, username := 'team')", "42501"),
        ("root", "DROP TABLE cron.job", "2BP01"),
        ("root", "ALTER SCHEMA cron RENAME TO other", "0A000"),
        ("root", "TRUNCATE cron.job_run_details", []),
        ("ann", "SELECT cron.unschedule('n')", [(True,)]),
        ("root", "SELECT jobid, command FROM cron.job", [(1, "SELECT 1")]),
        ("root", "DROP SCHEMA cron CASCADE; SELECT extname FROM pg_extension", [("plpgsql",)]),
        ("ann", "CREATE EXTENSION pg_cron", "42501"),
    ]
    assert [(text, found) for user, text, expected in cases if (found := await as_user(host, user, text)) != expected] == []


async def check_privileges(host: Host) -> None:
    """Check that PUBLIC has the privileges of the original, and that GRANT and REVOKE change them."""
    insert = "INSERT INTO cron.job (schedule, command) VALUES ('@daily', 'a')"
    wrapper = "CREATE FUNCTION mine() RETURNS bigint SECURITY DEFINER LANGUAGE sql AS $$ SELECT cron.schedule('@daily', 'b') $$"
    cases = [
        ("ann", "SELECT cron.schedule('n', '@restart', 'a'), cron.schedule('0 0 31 2 *', 'a')", [(1, 2)]),
        *[("ann", text, "42501") for text in (insert, "UPDATE cron.job SET command = 'b'", "DELETE FROM cron.job")],
        ("ann", "SELECT nextval('cron.jobid_seq')", "42501"),
        ("ann", "SELECT cron.alter_job(1, active := false)", "42501"),
        ("ann", "SELECT cron.schedule_in_database('n', '@daily', 'a', 'defaultdb')", "42501"),
        ("ann", f"DO $$ BEGIN PERFORM cron.unschedule(2); {insert}; END $$", "42501"),
        ("ann", f"DO $$ BEGIN PERFORM cron.unschedule(9); EXCEPTION WHEN OTHERS THEN {insert}; END $$", "42501"),
        ("ann", "SELECT cron.unschedule(2), has_table_privilege('cron.job', 'INSERT')", [(True, False)]),
        ("ann", wrapper, []),
        ("root", "SELECT mine(); SELECT username FROM cron.job WHERE command = 'b'", [("ann",)]),
        ("root", "REVOKE EXECUTE ON ALL FUNCTIONS IN SCHEMA cron FROM PUBLIC; REVOKE ALL ON cron.job FROM PUBLIC", []),
        ("ann", "SELECT cron.schedule('@daily', 'a')", "42501"),
        ("root", "GRANT EXECUTE ON FUNCTION cron.schedule(text, text), cron.alter_job TO PUBLIC", []),
        ("ann", "SELECT cron.alter_job(1, active := false); SELECT cron.schedule('@daily', 'a')", [(4,)]),
        ("ann", insert, "42501"),
        ("root", "GRANT INSERT ON cron.job TO PUBLIC; GRANT USAGE ON cron.jobid_seq TO PUBLIC", []),
        ("ann", insert, []),
    ]
    assert [(text, found) for user, text, expected in cases if (found := await as_user(host, user, text)) != expected] == []


@on_one_node
async def test_the_privileges_are_those_of_the_original(host: Host) -> None:
    await run(host, SETUP)
    await check_privileges(host)


@on_one_node
async def test_the_privileges_that_the_last_release_stored_are_corrected(host: Host) -> None:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(extension_scripts, "REVISION_SINCE", formats.CLUSTER + 1)
        await run(host, SETUP)
    [table_id] = [each.table_id for each in host.parts.leases.newest.tables(FIRST_DATABASE_ID) if each.name == "job"]
    [stored] = (await read_table(host.parts.services.begin(), table_id)).grants
    assert stored.rights & Right.INSERT, "the last release needs this"
    await check_privileges(host)


@on_one_node
async def test_a_job_whose_date_never_comes_leaves_the_others_alone(host: Host) -> None:
    await run(host, "CREATE EXTENSION pg_cron; SELECT cron.schedule(s, 'SELECT 1') FROM unnest('{0 0 31 2 *,2 seconds}'::text[]) s")
    await trio.sleep(5)
    assert await run(host, "SELECT DISTINCT jobid FROM cron.job_run_details") == [(2,)]
    await run(host, "SELECT cron.alter_job(1, '1 second')")
    await trio.sleep(4)
    assert await run(host, "SELECT DISTINCT jobid FROM cron.job_run_details ORDER BY 1") == [(1,), (2,)]


@pytest.mark.long
@on_one_node
async def test_a_job_fails_without_its_owner_and_does_not_pass_to_a_namesake(host: Host) -> None:
    await run(host, f"{SETUP}; CREATE USER bob; CREATE USER cy")
    for user in ("ann", "bob", "cy"):
        await as_user(host, user, f"SELECT cron.schedule('5 seconds', '{user}')")
    await trio.sleep(2)
    await run(host, "ALTER ROLE ann NOLOGIN; DROP ROLE bob; DROP ROLE cy; CREATE USER cy SUPERUSER")
    await trio.sleep(6)
    assert await outcomes(host) == {
        "ann": 'ERROR:  role "ann" is not permitted to log in',
        "bob": 'ERROR:  role "bob" does not exist',
        "cy": 'ERROR:  the role "cy" that scheduled the job does not exist',
    }
    assert await run(host, "SELECT username FROM cron.job WHERE active") == [("ann",)]


@pytest.mark.long
@on_one_node
async def test_runs_and_history_are_bounded_and_unscheduling_cancels(host: Host) -> None:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(cron_jobs, "RUNS_MAX", 2)
        patch.setattr(cron_jobs, "PRUNE_RUNS", 1)
        patch.setattr(cron_tables, "HISTORY_RUNS_MAX", 3)
        await run(host, "CREATE EXTENSION pg_cron; SELECT cron.schedule('1 second', 'SELECT pg_sleep(99)') FROM generate_series(1, 3)")
        await trio.sleep(6)
        assert await run(host, "SELECT status FROM cron.job_run_details JOIN pg_stat_activity ON pid = job_pid") == [("running",)] * 2
        await run(host, "SELECT cron.unschedule(jobid) FROM cron.job")
        await trio.sleep(5)
        assert await outcomes(host) == {"SELECT pg_sleep(99)": "ERROR:  job canceled"}
        await as_user(host, "without_role", "SELECT cron.schedule('1 second', 'SELECT 1')")
        await trio.sleep(8.5)
        assert await run(host, "SELECT username, status FROM cron.job_run_details") == [("root", "succeeded")] * 3
        await run(host, "ALTER DATABASE defaultdb SET cron.timezone = 'Asia/Tokyo'; UPDATE cron.job SET schedule = '0 10 * * *'")
        await trio.sleep(3)
        assert [row.due_ms % 86_400_000 for row in host.parts.cron_jobs.listing.rows] == [3_600_000]


@pytest.mark.long
@on_one_node
async def test_the_scheduler_does_not_touch_tables_that_have_taken_the_names_of_its_own(host: Host) -> None:
    await run(host, "CREATE EXTENSION pg_cron")
    await trio.sleep(2)
    [extension_id] = host.parts.cron_jobs._installed
    await run(
        host,
        "DROP EXTENSION pg_cron; CREATE SCHEMA cron; CREATE VIEW cron.job (jobid, schedule, username, active) AS SELECT 1, '', '', true",
    )
    with pytest.raises(SqlError, match="no longer has this extension"):
        await cron_tables.CronTables(host.parts.executor, "defaultdb", extension_id).active_jobs()


@pytest.mark.long
@on_one_node
async def test_loaded_jobs_wait_until_a_superuser_resumes_them(host: Host) -> None:
    with pytest.raises(SqlError) as missing:
        await run(host, "SELECT cron.schedule('@daily', '')")
    assert missing.value.hint == "Run CREATE EXTENSION pg_cron first."
    await run(host, SETUP)
    await run(host, "ALTER DATABASE defaultdb OWNER TO ann; GRANT INSERT ON cron.job TO ann; GRANT USAGE ON cron.jobid_seq TO ann")
    await trio.sleep(2)
    load, stored = "INSERT INTO cron.job VALUES ({}, '{}', 'SELECT 1')", "SELECT unnest(setconfig) FROM pg_db_role_setting"
    cases = [
        ("ann", load.format(8, "@yearly"), []),
        ("root", "INSERT INTO cron.job (schedule, command) SELECT '@yearly', '' FROM generate_series(1, 3)", []),
        ("root", stored, []),
        ("root", load.format(9, "1 second"), []),
        ("root", "INSERT INTO cron.job_run_details (jobid, command, status) VALUES (7, 'unscheduled', 'running')", []),
        ("ann", "ALTER DATABASE defaultdb RESET cron.launch_active_jobs", "42501"),
        ("ann", "ALTER DATABASE defaultdb RESET ALL", []),
        ("root", "SET cron.launch_active_jobs = on", "55P02"),
        ("root", "ALTER ROLE ann SET cron.timezone = 'UTC'", "55P02"),
        ("root", "SET CLUSTER SETTING cron.timezone = 'UTC'", "42704"),
        ("root", stored, [("cron.launch_active_jobs=off",)]),
    ]
    assert [(text, found) for user, text, expected in cases if (found := await as_user(host, user, text)) != expected] == []
    await trio.sleep(4)
    assert await outcomes(host) == {"unscheduled": None}
    await run(host, "ALTER DATABASE defaultdb SET cron.launch_active_jobs = on")
    await trio.sleep(4.5)
    assert await outcomes(host) == {"unscheduled": cron_tables.INTERRUPTED, "SELECT 1": "1 row"}


def test_a_dump_of_the_last_release_does_not_let_everyone_write_jobs() -> None:
    former, own = "GRANT SELECT, INSERT, UPDATE, DELETE ON TABLE cron.job TO PUBLIC", "GRANT USAGE ON SCHEMA cron TO ann"
    assert without_former_cron_grants([own, former, "GRANT SELECT, USAGE ON SEQUENCE cron.jobid_seq TO PUBLIC"]) == (own,)
    assert former in without_former_cron_grants(["REVOKE ALL ON TABLE cron.job FROM PUBLIC", former])
