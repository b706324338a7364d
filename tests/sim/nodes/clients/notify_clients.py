"""Clients of the simulated cluster that notify and listen (rule 45).

    notify   alone, or with the increment of a tally, whose new value is in the payload; some transactions read first, and some roll back
    listen   LISTEN, then read the tallies, then collect notifications until the host dies, the session is disconnected, or it leaves
    end      the listeners that are left must have heard everything

Invariants:
- A listener hears a notification at most once, and only if its transaction has committed, but not before its LISTEN was called.
- It hears the values of each tally without a gap, from the first one that it has not read.
- It hears a notification before any whose COMMIT was called after the first one was answered.
"""

import math
import random
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from typing import Any

import trio

from dsdb.node.node import Node
from dsdb.sql.errors import SqlError, UnknownOutcomeError
from dsdb.txn import transaction
from dsdb.txn.notifications import delivery, removal, rows
from tests.checkers.history import Violation
from tests.sim.nodes.clients.sql_clients import Session
from tests.sim.rare_events import Hooks

NOTIFY = "notify"
TALLIES = 6
NOTIFY_TABLES: Mapping[str, tuple[str, ...]] = {
    NOTIFY: ("CREATE TABLE tallies (id INT PRIMARY KEY, n INT)", f"INSERT INTO tallies SELECT generate_series(0, {TALLIES - 1}), 0")
}
LISTENERS_MAX = 4
END_S = 15.0
"""Time after the faults in which listeners must hear the rest.  The transactions of a dead gateway are recovered after five seconds."""


def split_tallies(chance: random.Random) -> str:
    """Return a statement that splits the table."""
    return f"ALTER TABLE tallies SPLIT AT VALUES ({chance.randrange(1, TALLIES)})"


def remove_rows_soon(hooks: Hooks) -> None:
    """Keep the rows of notifications so briefly that faults outlast them, and let many first tries of commits be late."""
    hooks.wrap(transaction, "FIRST_TRY_MS", lambda _: 40)
    hooks.wrap(rows, "KEPT_MS", lambda _: 2_500)
    hooks.wrap(removal, "INTERVAL_S", lambda _: 0.3)
    hooks.wrap(delivery, "POLL_S", lambda _: 0.5)


@dataclass
class Sent:
    """A transaction with a notification.  called, answered: times of its COMMIT; tally: its id and new value."""

    called: float = math.inf
    answered: float = math.inf
    has_failed: bool = False
    tally: tuple[int, int] | None = None


@dataclass
class Listening:
    """A session that listens.  called, answered: times of its LISTEN; tallies: the highest values that it has read or heard."""

    node: Node
    session: Session
    called: float
    answered: float = math.inf
    tallies: dict[int, int] = field(default_factory=dict)
    heard: dict[int, None] = field(default_factory=dict)
    last_called: float = 0.0
    """The latest call of COMMIT among the transactions that it has heard."""


class NotifyClients:
    """All clients of this kind."""

    def __init__(
        self,
        chance: random.Random,
        events: Counter[str],
        on_some_host: Callable[[Callable[[Node], Awaitable[Any]], float | None, str], Awaitable[Any]],
        hosts: list[Any],
    ) -> None:
        self._chance = chance
        self._events = events
        self._on_some_host = on_some_host
        self._hosts = hosts
        self._sent: list[Sent] = []
        self._listeners: list[Listening] = []

    async def act(self) -> str:
        """Notify, or begin to listen.  Return a name for the trace.  Raises the host's errors."""
        self._collect()
        if self._listeners and self._chance.random() < 0.02:
            self._listeners.pop(0).session.state.end()
        if len(self._listeners) < LISTENERS_MAX and self._chance.random() < 0.2:
            await self._on_some_host(self._listen, None, "LISTEN")
            return "notify: listened"
        await self._on_some_host(self._notify, None, "NOTIFY")
        return "notify: sent"

    async def _listen(self, node: Node) -> None:
        listening = Listening(node, Session(node), trio.current_time())
        state = listening.session.state
        state.listener.disconnect = lambda _: self._events.update(["rare: listener disconnected"])
        try:
            await listening.session.run("LISTEN news")
            listening.answered = trio.current_time()
            listening.tallies = dict(await listening.session.run("SELECT id, n FROM tallies"))
        except BaseException:
            state.end()
            raise
        self._listeners.append(listening)

    async def _notify(self, node: Node) -> None:
        chance, session, number, sent = self._chance, Session(node), len(self._sent), Sent()
        self._sent.append(sent)
        try:
            await session.run("BEGIN")
            if chance.random() < 0.7:
                tally = chance.randrange(TALLIES)
                [(value,)] = await session.run("UPDATE tallies SET n = n + 1 WHERE id = $1 RETURNING n", tally)
                sent.tally = (tally, value)
            await session.run("SELECT pg_notify('news', $1)", str(number))
            await trio.sleep(chance.choice((0, 0, 0.02, 0.2)))
            if chance.random() < 0.1:
                sent.has_failed = True
                await session.run("ROLLBACK")
                return
            sent.called = trio.current_time()
            await session.run("COMMIT")
            sent.answered = trio.current_time()
        except SqlError as error:
            sent.has_failed = not isinstance(error, UnknownOutcomeError)
            await session.run("ROLLBACK")
            raise

    def _collect(self) -> None:
        """Check what the listeners have received, and forget those whose sessions have ended."""
        live = [host.node for host in self._hosts if host.is_up]
        self._listeners = [each for each in self._listeners if each.node in live and not each.session.state.listener.is_lost]
        for listening in self._listeners:
            for notification in listening.session.state.listener.take(1 << 30):
                self._hear(listening, int(notification.payload))

    def _hear(self, listening: Listening, number: int) -> None:
        sent = self._sent[number]
        if number in listening.heard or sent.has_failed or sent.called == math.inf or sent.answered < listening.called:
            raise Violation(f"a session that listens since {listening.called} heard {sent}, and must not")
        if sent.answered < listening.last_called:
            raise Violation(f"{sent} was heard after a transaction whose COMMIT was called at {listening.last_called}")
        listening.heard[number], listening.last_called = None, max(listening.last_called, sent.called)
        if sent.tally is not None:
            tally, value = sent.tally
            if value > listening.tallies[tally] + 1:
                raise Violation(f"{sent} was heard after value {listening.tallies[tally]}")
            listening.tallies[tally] = max(listening.tallies[tally], value)
        self._events["notify: heard"] += 1

    async def check(self, node: Node) -> None:
        """Check that the remaining listeners hear all that was committed, and nothing else.  Raises Violation."""
        tallies = dict(await Session(node).run("SELECT id, n FROM tallies"))
        deadline = trio.current_time() + END_S
        self._collect()
        while (fault := self._unheard(tallies)) is not None:
            if trio.current_time() > deadline:
                raise Violation(fault)
            await trio.sleep(0.5)
            self._collect()
        self._events["notify: listeners at the end"] += len(self._listeners)

    def _unheard(self, tallies: dict[int, int]) -> str | None:
        for listening in self._listeners:
            if listening.tallies != tallies:
                return f"a listener knows the tallies {listening.tallies}, and they are {tallies}"
            for number, sent in enumerate(self._sent):
                is_due = listening.answered < sent.called and sent.answered < math.inf
                if is_due != (number in listening.heard) and (is_due or sent.has_failed):
                    return f"a session that listens since {listening.answered} has {'not ' * is_due}heard {sent}"
        return None
