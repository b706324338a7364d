"""Runs one concurrent life: creates the schema, starts the clients, migrates, and checks what is left.

A seed decides the migrations, the places of the open writer, and what each client draws.  It does not decide how threads interleave.
"""

import contextlib
import tempfile
import threading
from collections.abc import Iterator
from pathlib import Path

from tests.lives.concurrent.bystanders import Feeds, drop_other_tables, make_copies, read_for_long, read_partitions
from tests.lives.concurrent.life import Finding, Life
from tests.lives.concurrent.migrator import Migrator
from tests.lives.concurrent.shape import create_schema
from tests.lives.concurrent.writers import write_in_loop
from tests.lives.servers import ANSWER_S, DATABASE, Servers

MIGRATIONS = 12
ROWS = 60
WRITERS = 3
WRITER_PAUSE_S = 0.08
_WAITS = (
    "SELECT pid, state, (now() - query_start)::text, wait_event, pg_blocking_pids(pid), left(query, 80) FROM pg_stat_activity",
    "SELECT pid, relation, mode, granted FROM pg_locks",
    "SELECT * FROM system.jobs WHERE state = 'running' AND kind NOT IN ('changefeed', 'drop')",
)
"""What the report of a hang shows."""


def live(servers: Servers, seed: int, mode: str, *, is_on_postgres: bool = False, migrations: int = MIGRATIONS, rows: int = ROWS) -> Life:
    """Run a life in an empty database.  mode: the isolation mode.  rows: the size of the table, and of a large change."""
    servers.renew()
    life = Life(servers, seed, mode, is_on_postgres=is_on_postgres)
    with tempfile.TemporaryDirectory(dir=servers.directory) as folder, life.reporting(), contextlib.ExitStack() as exits:
        if not is_on_postgres:
            with life.connect(0) as client:
                life.ask(client, f"ALTER DATABASE {DATABASE} SET isolation_mode = '{mode}'")
        inspector = exits.enter_context(life.connect(seed))
        migrator = Migrator(life, life.ledger.new_journal(), inspector, rows)
        feeds = None if is_on_postgres else exits.enter_context(contextlib.closing(Feeds(life, inspector)))
        exits.callback(_stop, life)
        with _deadline(life):
            for statement in create_schema():
                life.ask(inspector, statement)
            migrator.fill()
            for table in ("items", "events") if feeds else ():
                feeds.follow(table)
        may_write = _start_clients(life, Path(folder))
        for number in range(migrations):
            if life.is_over.is_set():
                break
            # Beside looping writers a migration seldom commits in strict mode, and the open writer would decide nothing.
            (may_write.set if life.random(f"pause {number}").random() < 0.6 else may_write.clear)()
            with _deadline(life):
                committed = migrator.migrate(number)
                if feeds and committed and committed.replaces_table:
                    feeds.follow("items")
        _stop(life)
        if not life.is_spoilt:
            with _deadline(life):
                migrator.check()
                if feeds:
                    feeds.check()
    if failures := servers.new_failures():
        life.findings.append(Finding("a node fails", failures, "\n".join(life.migration)))
    return life


def _start_clients(life: Life, folder: Path) -> threading.Event:
    """Start all clients but the migrator, and return the event that lets the looping writers write."""
    may_write = threading.Event()
    for _ in range(WRITERS):
        life.start(write_in_loop, life.ledger.new_journal(), may_write, WRITER_PAUSE_S)
    life.start(read_for_long)
    if not life.is_on_postgres:
        life.start(read_partitions)
    life.start(drop_other_tables)
    life.start(make_copies, folder)
    return may_write


def _stop(life: Life) -> None:
    with _deadline(life):
        life.stop()


def _report_hang(life: Life) -> None:
    lines = []
    try:
        with life.connect(0) as client:
            for query in _WAITS:
                answer = client.run(query)
                lines += [query, *(map(str, answer.rows) if answer.names else [str(answer)])]
    finally:
        life.spoil([("a client hangs", "\n".join(lines))])


@contextlib.contextmanager
def _deadline(life: Life) -> Iterator[None]:
    """Report a hang, just before the servers' deadline ends it by killing the nodes."""
    timer = threading.Timer(ANSWER_S - 10, _report_hang, (life,))
    timer.start()
    try:
        with life.servers.deadline():
            yield
    finally:
        timer.cancel()
