"""Scripts of several sessions, step by step, with the outcome of each step at each isolation level (`interleavings.txt`).

    == title                                        "(3 levels)" at its end: also at SERIALIZABLE
    2: UPDATE t SET n = 1  ⇒ waits                  sessions 1 to 3 are in transactions that have taken their snapshots
    1: COMMIT  ⇒ COMMIT, 2: UPDATE 1 | COMMIT, 2: 40001        by level, with the steps that it lets go on
       dsdb ⇒ …                                     where dsdb differs from PostgreSQL; a comment says why

Session a has autocommit, at READ COMMITTED.  The step that completes a deadlock belongs to session 1.
`python -m tests.differential.interleavings` writes PostgreSQL's outcomes into the file.
"""

from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, NamedTuple, Protocol

import psycopg
import trio

from tests.differential.postgres import run_postgres

PATH = Path(__file__).with_suffix(".txt")
LEVELS = ("READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE")
SESSIONS = "123a"
TABLES = (
    "CREATE TABLE t (id INT PRIMARY KEY, n INT)",
    "CREATE TABLE parent (id INT PRIMARY KEY, code INT UNIQUE, n INT)",
    "CREATE TABLE child (id INT PRIMARY KEY, parent INT REFERENCES parent ON DELETE CASCADE, code INT REFERENCES parent (code) DEFERRABLE)",
    "CREATE INDEX ON child (parent)",
    "CREATE INDEX ON child (code)",
)
ROWS = (
    *("DELETE FROM t", "DELETE FROM child", "DELETE FROM parent"),
    "INSERT INTO t VALUES (1, 10), (2, 20)",
    "INSERT INTO parent VALUES (1, 10, 0), (2, 20, 0)",
    "INSERT INTO child VALUES (1, 1, NULL)",
)


class Step(NamedTuple):
    """A statement of a session.  line: its number in the file; postgres, dsdb: the outcomes by level."""

    line: int
    session: str
    text: str
    postgres: list[str]
    dsdb: list[str]


class Script(NamedTuple):
    """Steps, and the levels at which they run."""

    title: str
    levels: Sequence[str]
    steps: list[Step]


class Server(Protocol):
    """A database with the sessions."""

    async def run(self, session: str, text: str) -> str:
        """Run a statement, and return its outcome."""

    async def settle(self, running: Callable[[], Sequence[str]]) -> None:
        """Wait until all sessions that are still running wait for others, and not in a deadlock."""

    async def move_leases(self) -> None:
        """Move all leases, if there are any."""


def scripts() -> list[Script]:
    """Read the file."""
    found: list[Script] = []
    for number, line in enumerate(PATH.read_text().splitlines()):
        if line.startswith("== "):
            found.append(Script(line[3:], LEVELS if line.endswith("(3 levels)") else LEVELS[:2], []))
        elif line.strip() and not line.lstrip().startswith("#"):
            head, _, tail = line.partition("⇒")
            outcomes, steps = [each.strip() for each in tail.split("|")], found[-1].steps
            outcomes *= len(found[-1].levels) // len(outcomes)
            if head.strip() == "dsdb":
                steps[-1] = steps[-1]._replace(dsdb=outcomes)
            else:
                steps.append(Step(number, head[0], head[2:].strip(), outcomes, outcomes))
    return found


def outcome_of(tag: str, rows: Sequence[Sequence[Any]] | None) -> str:
    """Return the rows of a result, or else its tag."""
    return tag if rows is None else " ".join(["/".join(map(str, row)) for row in rows]) or "no rows"


async def play(script: Script, level: str, server: Server) -> list[str]:
    """Run a script at a level, and return the outcomes of its steps.  A step of a session that waits runs after the wait."""
    for text in ROWS:
        assert (await server.run("a", text))[0].isalpha(), text
    for session in sorted({step.session for step in script.steps} - {"a", "!"}):
        for text in (f"SET SESSION CHARACTERISTICS AS TRANSACTION ISOLATION LEVEL {level}", "BEGIN", "SELECT n FROM t WHERE id = 0"):
            await server.run(session, text)
    outcomes: list[str] = []
    ended: list[tuple[str, int, str]] = []
    turns = {session: trio.Lock() for session in SESSIONS}

    async def run(session: str, number: int, text: str, task_status: trio.TaskStatus[None]) -> None:
        if turns[session].locked():
            task_status.started()
            task_status = trio.TASK_STATUS_IGNORED
        async with turns[session]:
            task_status.started()
            ended.append((session, number, await server.run(session, text)))

    async with trio.open_nursery() as nursery:
        for number, step in enumerate(script.steps):
            await (server.move_leases() if step.session == "!" else nursery.start(run, step.session, number, step.text))
            await server.settle(lambda: [session for session, turn in turns.items() if turn.locked()])
            own = [outcome for _, at, outcome in ended if at == number] or ["done" if step.session == "!" else "waits"]
            outcomes.append(", ".join([*own, *(f"{session}: {outcome}" for session, at, outcome in sorted(ended) if at != number)]))
            ended.clear()
        for session in SESSIONS:
            await nursery.start(run, session, -1, "ROLLBACK")
    return outcomes


class Postgres:
    """Sessions of a PostgreSQL server."""

    def __init__(self, target: str) -> None:
        self._connections = {session: psycopg.connect(target, autocommit=True, prepare_threshold=None) for session in f"{SESSIONS}!"}
        # A waiter searches for a deadlock once, and is the victim if it finds one.  With equal timeouts, either could be the first.
        for session, connection in self._connections.items():
            connection.execute(f"SET deadlock_timeout = '{'10ms' if session == '1' else '5min'}'")

    async def run(self, session: str, text: str) -> str:
        try:
            cursor = await trio.to_thread.run_sync(self._connections[session].execute, text)
        except psycopg.Error as error:
            return str(error.sqlstate)
        return outcome_of(str(cursor.statusmessage), cursor.fetchall() if cursor.description else None)

    async def settle(self, running: Callable[[], Sequence[str]]) -> None:
        while True:
            pids = [self._connections[session].info.backend_pid for session in running()]
            blockers = {pid: self._connections["!"].execute("SELECT pg_blocking_pids(%s)", [pid]).fetchall()[0][0] for pid in pids}
            if all(blockers.values()) and not any(pid in blockers.get(other, ()) for pid in pids for other in blockers[pid]):
                return
            await trio.sleep(0.002)

    async def move_leases(self) -> None:
        pass

    def close(self) -> None:
        for connection in self._connections.values():
            connection.close()


async def play_all(server: Server, chosen: Sequence[Script]) -> list[tuple[Script, list[list[str]]]]:
    """Create the tables, and run some scripts.  Return each with the outcomes of its steps by level."""
    for text in TABLES:
        await server.run("a", text)
    return [(script, list(map(list, zip(*[await play(script, level, server) for level in script.levels])))) for script in chosen]


def on_postgres(target: str) -> list[tuple[Script, list[list[str]]]]:
    """Run all scripts in an empty database of PostgreSQL."""
    server = Postgres(target)
    try:
        return trio.run(play_all, server, scripts())
    finally:
        server.close()


def written(outcomes: Sequence[str]) -> str:
    """Return the outcomes of a step as the file has them."""
    return outcomes[0] if len(set(outcomes)) == 1 else " | ".join(outcomes)


def rewrite(target: str) -> None:
    """Write PostgreSQL's outcomes into the file."""
    lines = PATH.read_text().splitlines()
    for script, found in on_postgres(target):
        for step, outcomes in zip(script.steps, found):
            lines[step.line] = f"{step.session}: {step.text}  ⇒ {written(outcomes)}"
    PATH.write_text("\n".join(lines) + "\n")


if __name__ == "__main__":
    with run_postgres() as address:
        rewrite(address)
