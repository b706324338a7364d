"""One trial for each seed: a client makes some session state, an event follows, and the client looks at the state again."""

import re
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from random import Random

from dsdb.testing import Node
from tests.continuity.clients import CLIENTS, ERRORS, SLEEP, Alchemy, Completing, Driver
from tests.continuity.interruptions import WORK, interrupt_at
from tests.continuity.states import SCHEMA, State, draw_states
from tests.driver.breaking_proxy import BreakingProxy

EVENTS = {"ctrl-c": 25, "ctrl-c anywhere": 15, "ended": 20, "fail-over": 20, "broken statement": 19, "restart": 1}
"""With their weights."""


@contextmanager
def running_node(store: Path) -> Iterator[Node]:
    """Run a node with SCHEMA."""
    node = Node(store)
    try:
        node.start()
        with node.database.connect() as connection:
            connection.execute(SCHEMA)
        yield node
    finally:
        node.kill()


class Failure(str):
    """The text of an error."""

    @property
    def is_loss(self) -> bool:
        return re.search(r"\blost\b|\bloses\b|no longer listens", self) is not None


def outcome(run: Callable[[str], object], sql: str) -> object:
    try:
        return run(sql)
    except ERRORS as error:
        return Failure(error)


class Trial:
    """The trial of one seed, at a node that has SCHEMA."""

    def __init__(self, seed: int, node: Node) -> None:
        self.node, self.random = node, Random(seed)
        self.event = self.random.choices(list(EVENTS), list(EVENTS.values()))[0]
        self.client_name = "driver" if self.event == "ctrl-c anywhere" else self.random.choice(list(CLIENTS))
        self.states = draw_states(self.random)

    def __str__(self) -> str:
        return f"{self.event} in {self.client_name} after {[text for state in self.states for text in state.texts]}"

    def run(self) -> None:
        """Raise AssertionError for a finding."""
        with ExitStack() as stack, ExitStack() as first_host:
            proxy = BreakingProxy(self.node.database.port)
            first_host.callback(proxy.close)
            hosts = f"127.0.0.1:{proxy.port}," * (self.event in ("fail-over", "broken statement")) + self.node.address
            client = CLIENTS[self.client_name](f"dsdb://{hosts}?autocommit=true", stack)
            for state in self.states:
                for text in state.texts if client.keeps_transactions else ["; ".join(state.texts)]:
                    client.run(text)
            before = [outcome(client.run, state.query) for state in self.states]
            pid = _pid(client)
            is_in_txn_block = client.keeps_transactions and self.random.random() < 0.3
            if is_in_txn_block:
                client.run("BEGIN; INSERT INTO public.sink VALUES (0); SET application_name = 'uncommitted'")
            first_host.close()
            error = self._cause_event(client, pid, proxy)
            if is_in_txn_block:
                assert self.event == "ctrl-c anywhere" or isinstance(outcome(client.run, "SELECT 1"), Failure), "the transaction goes on"
                client.run("ROLLBACK")
            if isinstance(client, Alchemy) and isinstance(error, Failure):
                self._check_replaced(client, before, error)
            else:
                self._check(client, before)
            assert not self.event.startswith("ctrl-c") or _pid(client) == pid, "Ctrl-C has ended the session"
            assert self._ask("SELECT * FROM sink") == [], "a part of the transaction has committed"

    def _ask(self, query: str) -> list[tuple]:
        with self.node.database.connect() as operator:
            return operator.execute(query).fetchall()

    def _cause_event(self, client: Driver, pid: int, proxy: BreakingProxy) -> object:
        def wait_asleep() -> None:
            while (pid, SLEEP) not in self._ask("SELECT pid, query FROM pg_stat_activity WHERE state = 'active'"):
                time.sleep(0.005)

        if self.event == "ctrl-c":
            client.interrupt(wait_asleep)
        elif self.event == "ctrl-c anywhere":
            work = partial(WORK[self.random.choice(list(WORK))], client.connection)
            work()
            interrupt_at(1 + int(self.random.random() * interrupt_at(0, work)), work)
        elif self.event == "broken statement":
            proxy.breaks_after = b"'the last'"
            return outcome(client.run, "SELECT 'the last'")
        elif self.event == "restart":
            self.node.restart()
        else:
            self._ask(f"SELECT pg_terminate_backend({pid}, 60000)")
        return None

    def _check(self, client: Driver, before: list[object]) -> None:
        """An error must name each state that differs, before a query shows that.  Only currval may fail later, by itself."""
        first = outcome(client.ask, "SELECT 1")
        errors = [first] if isinstance(first, Failure) else []
        if errors:
            # The shell's completion has asked the catalogue, and so may have called routines.
            words = {"advisory", "LISTEN", *['"t"'] * isinstance(client, Completing)}
            assert any(state.is_held and state.word in words and state.word in first for state in self.states), f"a needless error: {first}"
        for state, old in zip(self.states, before):
            new = outcome(client.run, state.query)
            if isinstance(new, Failure) and "the session was lost" in new:
                errors.append(new)
                new = outcome(client.run, state.query)
            if old != new and not (type(old) is type(new) is Failure):
                said = [new] if state.word == "currval" else errors
                is_named = any(isinstance(each, Failure) and _names(each, state) for each in said)
                may_be_lost = isinstance(client, Alchemy) or (state.is_held and state.word != '"p"')
                assert is_named, f"{state.query} gave {old!r}, now {new!r}, after {errors!r}"
                assert may_be_lost, f"{state.query} was not restored"

    def _check_replaced(self, client: Driver, before: list[object], error: Failure) -> None:
        """SQLAlchemy has replaced the connection after an error, which must name all that differs."""
        for state, old, new in self._differences(client, before):
            assert _names(error, state) or state.word == "currval", f"{state.query} gave {old!r}, now {new!r}, after {error!r}"

    def _differences(self, client: Driver, before: list[object]) -> list[tuple[State, object, object]]:
        found = [(state, old, outcome(client.run, state.query)) for state, old in zip(self.states, before)]
        return [(state, old, new) for state, old, new in found if old != new and not (type(old) is type(new) is Failure)]


def _names(error: Failure, state: State) -> bool:
    """Tell whether an error names a state, or the setting from which its default follows."""
    return state.word in error or ("default_transaction_isolation" in state.word and "isolation_mode" in error)


def _pid(client: Driver) -> int:
    return int(re.search(r"\d+", str(client.run("SELECT pg_backend_pid()")))[0])
