"""Schema changes that meet the running job of another one, on two nodes."""

import pytest
import trio

from dsdb.sql.ddl.tables import table_change
from dsdb.sql.ddl.tables.online.table_work import TableWork
from tests.sql.ddl.three_sessions import ended, scenario
from tests.sql.locks.waiting_sessions import state_of

WORK_S = 20.0
CONVERSION = "ALTER TABLE t ALTER n TYPE text USING n || 'x'"
MODES = ("postgres", "strict")


@pytest.fixture(autouse=True)
def slow_jobs(monkeypatch):
    """Let a change of two rows become a job, whose first work takes long."""
    do, is_slow = TableWork.do, [True]

    async def do_slowly(*arguments):
        await trio.sleep(WORK_S if is_slow and is_slow.pop() else 0)
        await do(*arguments)

    monkeypatch.setattr(table_change, "SMALL_ROWS_MAX", 1)
    monkeypatch.setattr(TableWork, "do", do_slowly)


@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize(
    ("text", "check"),
    [
        ("COMMENT ON TABLE t IS 'x'", "SELECT obj_description('t'::regclass) = 'x'"),
        ("ALTER TABLE t SET (fillfactor = 70)", "SELECT reloptions = '{fillfactor=70}' FROM pg_class WHERE relname = 't'"),
    ],
)
def test_a_statement_that_waits_for_a_job_does_not_hold_up_its_last_step(mode, text, check):
    async def body(a, b, c, work):
        await b.run(f"SET isolation_mode = '{mode}'")
        await work.start("a", a, "CREATE INDEX ON t (n)", pause_s=2)
        await work.start("b", b, text)
        assert await ended(work, WORK_S + 3) == [("a", "ok"), ("b", "ok")]
        assert await c.value(check)

    scenario(body)


@pytest.mark.parametrize("mode", MODES)
def test_a_privilege_on_a_column_outlasts_its_conversion(mode):
    async def body(a, b, c, work):
        await c.run("CREATE ROLE app")
        await work.start("a", a, CONVERSION, pause_s=2)
        await c.run("GRANT INSERT ON t TO app")
        await work.start("b", b, "GRANT SELECT (n) ON t TO app")
        assert await ended(work, WORK_S + 3) == [("a", "ok"), ("b", "ok")]
        assert await c.value("SELECT has_column_privilege('app', 't', 'n', 'select') AND has_table_privilege('app', 't', 'insert')")

    scenario(body, mode)


@pytest.mark.long
@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize(
    "text",
    [
        "CREATE VIEW v AS SELECT n + 1 FROM t",
        "CREATE FUNCTION f() RETURNS int RETURN (SELECT max(n + 1) FROM t)",
        "CREATE POLICY p ON t USING (n + 1 > 0)",
    ],
)
def test_a_definition_that_uses_a_converted_column_is_bound_after_the_job(mode, text):
    async def body(a, b, c, work):
        await work.start("a", a, CONVERSION, pause_s=2)
        await work.start("b", b, text)
        assert await ended(work, WORK_S + 3) == [("a", "ok"), ("b", "42883")]

    scenario(body, mode)


def test_a_view_cannot_commit_on_a_column_whose_conversion_has_begun_meanwhile():
    async def body(a, b, c, work):
        await b.all("BEGIN; CREATE VIEW v AS SELECT n + 1 FROM t")
        await work.start("a", a, CONVERSION, pause_s=2)
        assert await state_of(b.run("COMMIT")) == "40001"
        assert await ended(work, WORK_S + 3) == [("a", "ok")]

    scenario(body, "strict")
