"""One life: sessions on dsdb, each with a twin on PostgreSQL, and the comparison of their answers.

    statement ─▶ dsdb ─┬─ 0A000 ─────▶ PostgreSQL does not run it; its transaction fails too
                       └─ otherwise ─▶ PostgreSQL ─▶ equal, a known difference, or a finding

Invariants:
- Both databases have the same state between steps.  A step after which they may differ ends the life.
- At most one session has a transaction.  Meanwhile steps of others, and commands, are skipped, so nothing waits for a lock.
- An internal error or a missing answer is a finding, whatever PostgreSQL says.
"""

import collections
import contextlib
import re
import shutil
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

import psycopg

import dsdb
from tests.lives.clients import NO_ANSWER, Answer, Client, PsycopgClient, Row
from tests.lives.known import known_difference
from tests.lives.schema import Schema, read_schema
from tests.lives.script import Command, Statement, Step
from tests.lives.servers import ANSWER_S, DATABASE, Servers

REFUSED = "0A000"
ALWAYS_WRONG = ("XX000", "XX001", NO_ANSWER)
SESSION_START = "SET app.shop = '1'"
"""Defaults, views and policies read this setting."""
_READS = ("SELECT", "SHOW", "WITH found", "WITH RECURSIVE", "FETCH", "COPY (", "EXPLAIN")
WRITES = ("INSERT", "UPDATE", "DELETE", "MERGE", "WITH written", "WITH job", "COPY", "EXECUTE")

COMMANDS: dict[str, Callable[..., str | None]] = {}


def command(function: Callable[..., str | None]) -> Callable[..., str | None]:
    """Define the command of the function's name.  It gets the life and texts, and may return an outcome other than "ok"."""
    COMMANDS[function.__name__] = function
    return function


class Finding(NamedTuple):
    """A fault."""

    title: str
    """Has no names and values, so that it is the same for other examples of the fault."""
    detail: str
    script: tuple[Step, ...]
    """All steps up to the one that showed it."""


class DifferenceError(Exception):
    """A step has found a fault.  ends_life: the databases may differ from here on."""

    def __init__(self, title: str, detail: str, *, ends_life: bool = False) -> None:
        super().__init__(title, detail)
        self.title, self.detail, self.ends_life = title, detail, ends_life


class Session:
    """A connection to dsdb, and its twin on PostgreSQL."""

    def __init__(self, servers: Servers, driver: str, node: int, options: str = "") -> None:
        self.driver, self.node, self.options = driver, node, options
        self.ours = servers.connect(driver, node, options=options)
        self.theirs = PsycopgClient(servers.postgres, DATABASE, driver, options)
        self.schema: Schema | None = None
        """None after a statement that may have changed it."""
        for client in (self.ours, self.theirs):
            client.run(SESSION_START)

    def close(self) -> None:
        # PostgreSQL drops temporary tables some time after their connection has ended.
        for client in (self.theirs, self.ours):
            if client.status != "idle":
                client.run("ROLLBACK")
            client.run("DISCARD TEMP")
            client.close()


class Life:
    """A database on both servers, from its creation on."""

    def __init__(self, servers: Servers) -> None:
        servers.renew()
        self.servers = servers
        self.directory = servers.directory / "life"
        """For backups and dumps."""
        shutil.rmtree(self.directory, ignore_errors=True)
        self.directory.mkdir()
        self.sessions: dict[str, Session] = {}
        self.script: list[Step] = []
        self.outcomes: list[str] = []
        """One for each step of the script."""
        self.findings: list[Finding] = []
        self.is_over = False
        self.exits = contextlib.ExitStack()
        """Ends what commands have started."""
        self.sequences_may_differ = False
        """A write has failed, perhaps after taking numbers."""
        self._changes_of_commands: list[tuple[int, str]] = []
        """Places in the script, with statements."""
        self._memories: dict[type, Any] = {}
        self.inspector = Session(servers, "psycopg", 1)
        """The session of commands: root, in UTC."""

    def memory[T](self, kind: type[T]) -> T:
        """Return this life's instance of a class, in which a family keeps what its commands remember."""
        if kind not in self._memories:
            self._memories[kind] = kind()
        return self._memories[kind]  # type: ignore[no-any-return]

    @property
    def in_transaction(self) -> str | None:
        """The name of the session that has a transaction."""
        return next((name for name, session in self.sessions.items() if session.theirs.status != "idle"), None)

    def schema(self, session: Session | None = None) -> Schema:
        """Return the schema as a session sees it, by default the inspector."""
        session = session or self.inspector
        if session.schema is None:
            session.schema = read_schema(session.theirs.connection)
        return session.schema

    def forget_schemas(self) -> None:
        """Make all sessions read the schema again."""
        for each in (self.inspector, *self.sessions.values()):
            each.schema = None

    def note_change(self, sql: str) -> None:
        """Record that the running command has changed the schema by a statement."""
        self._changes_of_commands.append((len(self.script) - 1, sql))
        self.forget_schemas()

    def has_run(self, pattern: str, since: int) -> bool:
        """Return whether a statement that matches the pattern has succeeded, from a place in the script on."""
        steps = zip(self.script[since:], self.outcomes[since:])
        texts = [step.sql for step, outcome in steps if isinstance(step, Statement) and outcome == "ok"]
        texts += [sql for place, sql in self._changes_of_commands if place >= since]
        return any(re.search(pattern, sql) for sql in texts)

    def run(self, step: Step) -> str:
        """Take a step, and return its outcome: ok, a SQLSTATE, known, skipped, FAULT, or what a command says."""
        is_blocked = self.in_transaction not in (None, step.session if isinstance(step, Statement) else None)
        if self.is_over or is_blocked or (isinstance(step, Statement) and step.session not in self.sessions):
            return "skipped"
        self.script.append(step)
        outcome, difference = "FAULT", None
        with self.servers.deadline() as is_late:
            try:
                outcome = self._run_command(step) if isinstance(step, Command) else self._run_statement(step)
            except DifferenceError as error:
                difference = error
        if is_late.is_set():
            outcome, difference = "FAULT", DifferenceError(NO_ANSWER, f"no answer within {ANSWER_S:.0f} s", ends_life=True)
        if difference is not None:
            verb = f"\\{step.name}" if isinstance(step, Command) else _verb(step.sql)
            detail = difference.detail + (f"\n{self.servers.last_traceback()}" if "XX00" in difference.title else "")
            self.findings.append(Finding(f"{verb}: {difference.title}", detail, tuple(self.script)))
            self.is_over |= difference.ends_life
        self.outcomes.append(outcome)
        return outcome

    def _run_command(self, step: Command) -> str:
        try:
            return COMMANDS[step.name](self, *step.arguments) or "ok"
        except (dsdb.Error, psycopg.OperationalError) as error:
            raise DifferenceError(f"{error.sqlstate} {without_names(str(error))}", str(error), ends_life=True) from error

    def _run_statement(self, step: Statement) -> str:
        session = self.sessions[step.session]
        ours = session.ours.run(step.sql, step.parameters)
        if ours.sqlstate in ALWAYS_WRONG:
            raise DifferenceError(_error_title(ours), f"dsdb: {ours}", ends_life=True)
        if ours.sqlstate == REFUSED:
            theirs = ours
            if session.theirs.status != "idle":
                session.theirs.run("ROLLBACK" if session.ours.status == "idle" else "SELECT 1 / 0")
        else:
            theirs = session.theirs.run(step.sql, step.parameters)
        self.sequences_may_differ |= bool(theirs.sqlstate) and step.sql.startswith(WRITES)
        if not step.sql.startswith(_READS + WRITES) and session.theirs.status != "failed":
            self.forget_schemas()
        title = _difference(step.sql, ours, theirs)
        if title is None and session.ours.status != session.theirs.status:
            raise DifferenceError(f"the transaction is {session.ours.status}, not {session.theirs.status}", str(ours), ends_life=True)
        if title is None:
            return ours.sqlstate or "ok"
        changed_nothing = (ours.sqlstate and theirs.sqlstate) or (step.sql.startswith(_READS) and "val(" not in step.sql)
        may_differ = not changed_nothing or session.ours.status != session.theirs.status
        if known_difference(step.sql, ours, theirs):
            self.is_over |= may_differ
            return "known"
        where = f"{session.driver} at node {session.node}"
        raise DifferenceError(title, f"dsdb ({where}): {ours}\nPostgreSQL: {theirs}", ends_life=may_differ)

    def ask(self, sql: str, client: Client | None = None, *, or_else: Sequence[str] = ()) -> Answer:
        """Run a statement of a command on dsdb alone.  Raises DifferenceError if it fails, unless with a SQLSTATE of `or_else`."""
        answer = (client or self.inspector.ours).run(sql)
        if answer.sqlstate and answer.sqlstate not in or_else:
            raise DifferenceError(_error_title(answer), f"{sql}\ndsdb: {answer}", ends_life=answer.sqlstate in ALWAYS_WRONG)
        return answer

    def close(self) -> None:
        with self.servers.deadline():
            for session in self.sessions.values():
                session.close()
            self.exits.close()
            self.inspector.close()


def expect_rows(title: str, what: str, found: Sequence[Row], expected: Sequence[Row], *, ends_life: bool = False) -> None:
    """Raise DifferenceError unless the rows are the expected ones, in any order."""
    ours, theirs = collections.Counter(map(repr, found)), collections.Counter(map(repr, expected))
    if ours != theirs:
        extra, missing = sorted((ours - theirs).elements())[:4], sorted((theirs - ours).elements())[:4]
        raise DifferenceError(title, f"{what}\nfound:    {', '.join(extra)}\nexpected: {', '.join(missing)}", ends_life=ends_life)


def _difference(sql: str, ours: Answer, theirs: Answer) -> str | None:
    """Say how two answers differ."""
    if ours.sqlstate or theirs.sqlstate:
        return None if ours.sqlstate == theirs.sqlstate else f"{_error_title(ours)}, not {theirs.sqlstate or 'success'}"
    is_ordered = sql.startswith("FETCH") or (sql.startswith("SELECT") and re.search(r"ORDER BY [^()]*$", sql))
    arrange = list if is_ordered else sorted
    if arrange(map(repr, ours.rows)) != arrange(map(repr, theirs.rows)):
        return "other rows"
    return next((f"other {part}" for part in ("tag", "names", "types") if getattr(ours, part) != getattr(theirs, part)), None)


def _error_title(answer: Answer) -> str:
    return f"{answer.sqlstate} ({without_names(answer.message)})" if answer.sqlstate else "success"


def without_names(message: str) -> str:
    return re.sub(r'"(?:[^"]|"")*"|\'[^\']*\'|\d+', "…", re.split(r"  |\n", message)[0])[:70]


def _verb(sql: str) -> str:
    words = sql.split()
    return " ".join(words[:2]) if words[0] in ("CREATE", "ALTER", "DROP") else words[0]
