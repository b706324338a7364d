"""The table and the examples of docs/sql/schema-changes.md hold, on two nodes in simulated time."""

import re
from pathlib import Path

import pytest

from dsdb.sql.ddl.tables import table_change
from dsdb.sql.ddl.tables.online.statement_job import StatementJob
from dsdb.sql.ddl.tables.online.table_work import TableWork
from tests.sql.ddl.three_sessions import ended, scenario
from tests.sql.locks.waiting_sessions import state_of

PAGE = (Path(__file__).parents[3] / "docs/sql/schema-changes.md").read_text()
CHANGES = [
    (change, in_transaction, by_itself)
    for examples, in_transaction, by_itself in re.findall(r"^\| .* \| (`.*) \| (.*) \| (.*) \|$", PAGE, re.MULTILINE)
    for change in re.findall(r"`(.*?)`", examples)
]
TABLE = """BEGIN; DROP TABLE IF EXISTS t CASCADE; CREATE TABLE t (id INT PRIMARY KEY, n INT, code VARCHAR(9), owner INT, hits INT);
    CREATE INDEX ON t (owner); ALTER TABLE t ADD CONSTRAINT positive CHECK (owner > 0) NOT VALID;
    INSERT INTO t VALUES (1, 1), (2, 2); COMMIT"""
USES = {"readers": "SELECT hits FROM t", "writers": "UPDATE t SET hits = 1", "lockers": "SELECT hits FROM t FOR UPDATE"}


async def waits(session, text):
    """Tell whether a statement meets a lock, and undo it."""
    state = await state_of(session.all(f"BEGIN; SET LOCAL lock_timeout = '200ms'; {text}"))
    await session.run("ROLLBACK")
    assert state in ("ok", "55P03"), text
    return state != "ok"


async def blocked(session):
    return ", ".join([who for who, use in USES.items() if await waits(session, use)]) or "nobody"


async def awaited(changer, change, other):
    """Name the open transactions for which a change waits."""
    found = []
    for who, use in USES.items():
        await other.all(f"BEGIN; {use}")
        found += [who] if await waits(changer, change) else []
        await other.run("ROLLBACK")
    return ", ".join(found) or "nobody"


@pytest.mark.long
def test_each_change_blocks_those_that_the_table_names(monkeypatch):
    async def body(a, b, c, work):
        during_work = set()

        def observed(method):
            async def run(*arguments):
                during_work.add(await blocked(a))
                await method(*arguments)

            return run

        await b.all("CREATE TABLE parent (id INT PRIMARY KEY); INSERT INTO parent VALUES (1), (2)")
        await b.run("CREATE FUNCTION stamp() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END'")
        for change, *_ in CHANGES:
            await b.all(TABLE)
            await b.all(f"BEGIN; {change}")
            in_transaction = await blocked(a)
            await b.run("ROLLBACK")
            before = await awaited(b, change, a)
            during_work.clear()
            with monkeypatch.context() as patch:
                patch.setattr(TableWork, "do", observed(TableWork.do))
                patch.setattr(StatementJob, "run", observed(StatementJob.run))
                await b.run(change)
            found.append((change, before, in_transaction, " or ".join(sorted(during_work)) or "no such work"))

    found = []
    monkeypatch.setattr(table_change, "SMALL_ROWS_MAX", 0)
    scenario(body)
    assert len(found) > 20
    assert [row for row, (change, who, by_itself) in zip(found, CHANGES, strict=True) if row != (change, who, who, by_itself)] == []


@pytest.mark.parametrize("example", list(re.finditer(r"```text\n(.*?)```", PAGE, re.DOTALL)))
def test_the_sessions_of_an_example_wait_as_its_comments_say(example):
    async def body(a, b, c, work):
        for line in example[1].splitlines():
            name, (text, _, comment) = line[0], line[3:].partition("-- ")
            await work.start(name, {"A": a, "B": b, "C": c}[name], text.rstrip("; "))
            expected = [] if "waits" in comment else [(name, "40001" if "40001" in comment else "ok")]
            assert await ended(work, 2) == sorted(expected + [(other, "ok") for other in re.findall(r"(\w) goes on", comment)]), line

    scenario(body, "strict" if example.start() > PAGE.index("### In `strict` mode") else "postgres")
