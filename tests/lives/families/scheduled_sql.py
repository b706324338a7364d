"""Scheduled SQL.  The PostgreSQL of the lives lacks pg_cron, so the extension stays for one step only."""

import time

from tests.lives.draw import Draw, kind, literal
from tests.lives.families.cluster import find_table, stored_table
from tests.lives.life import Life, command, expect_rows
from tests.lives.script import Command, call

RUN_S = 30.0
"""Time limit for the first run."""


@kind()
def schedule_query(draw: Draw) -> Command:
    return call("scheduled", stored_table(draw))


@command
def scheduled(life: Life, name: str) -> str | None:
    """Let a job read a table, and compare its count of rows with that of a client."""
    if find_table(life, name) is None or life.in_transaction:
        return "skipped"
    query, deadline = f"SELECT 1 FROM {name}", time.monotonic() + RUN_S
    count = len(life.ask(query).rows)
    life.ask("CREATE EXTENSION pg_cron")
    try:
        life.ask(f"SELECT cron.schedule('1 second', {literal(query)})")
        ended = "SELECT DISTINCT return_message FROM cron.job_run_details WHERE status <> 'running'"
        while not (messages := life.ask(ended).rows) and time.monotonic() < deadline:
            time.sleep(0.2)
    finally:
        life.ask("DROP EXTENSION pg_cron")
    expect_rows("a job has another result", query, messages, [("1 row" if count == 1 else f"{count} rows",)])
    return None
