"""Many clients in one thread, on psycopg's binding of libpq.  They take little processor time from the servers."""

import selectors
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Sequence

import psycopg
from psycopg import pq

from bench.scale_out.load import COMMITTED, Load, RoutingChance, Statement, StatementError, Transaction, transactions, with_literals

ANSWER_S = 60.0


class Clients:
    """One client for each URL.  They take their connections from a pool for each node."""

    def __init__(self, load: Load, urls: Sequence[str], seed: int = 1) -> None:
        self.routes: dict[int, str] = {}
        """The URL for a tenant's transactions.  Without one, a client stays at its node."""
        self._load, self._urls = load, urls
        self._chance = RoutingChance(seed)
        self._connections: list[_Connection] = []
        self._idle: dict[str, list[_Connection]] = defaultdict(list)
        self._selector = selectors.DefaultSelector()

    def run_for(self, seconds: float) -> Counter[str]:
        """Begin transactions for some time, and return their outcomes when all have ended.  Raises StatementError, TimeoutError."""
        deadline = time.monotonic() + seconds
        return self._run(Counter(), lambda: time.monotonic() < deadline)

    def run_count(self, count: int) -> Counter[str]:
        """Do the same until a number of transactions have committed."""
        tally = Counter[str]()
        return self._run(tally, lambda: tally[COMMITTED] < count)

    def _run(self, tally: Counter[str], goes_on: Callable[[], bool]) -> Counter[str]:
        for url in self._urls:
            work = transactions(self._load, self._chance, tally, goes_on)
            if (first := next(work, None)) is not None:
                self._take(self._route(url), work).send(first)
        while self._selector.get_map():
            if not (ready := self._selector.select(ANSWER_S)):
                raise TimeoutError(f"no client has had an answer for {ANSWER_S:.0f} s")
            for key, _ in ready:
                self._go_on(*key.data)
        return tally

    def _go_on(self, connection: "_Connection", work: Transaction) -> None:
        try:
            statement = connection.receive(work)
        except StopIteration:
            self._give_back(connection)
            return
        if statement is not None:
            if (url := self._route(connection.url)) != connection.url:
                self._give_back(connection)
                connection = self._take(url, work)
            connection.send(statement)

    def _route(self, url: str) -> str:
        """Return the URL for the next statement of a client that has used `url`."""
        tenant, self._chance.tenant = self._chance.tenant, 0
        return self.routes.get(tenant, url)

    def _take(self, url: str, work: Transaction) -> "_Connection":
        if self._idle[url]:
            taken = self._idle[url].pop()
        else:
            self._connections.append(taken := _Connection(url, has_literals=self._load.has_literals))
        self._selector.register(taken.libpq.socket, selectors.EVENT_READ, (taken, work))
        return taken

    def _give_back(self, connection: "_Connection") -> None:
        self._selector.unregister(connection.libpq.socket)
        self._idle[connection.url].append(connection)

    def close(self) -> None:
        """Disconnect."""
        self._selector.close()
        for connection in self._connections:
            connection.libpq.finish()


class _Connection:
    def __init__(self, url: str, *, has_literals: bool) -> None:
        self.url = url
        self.libpq = pq.PGconn.connect(url.encode())
        self._has_literals = has_literals
        self._names: dict[str, bytes] = {}
        """Of prepared statements, by their text."""
        self._preparing: Statement | None = None
        self._results: list[pq.abc.PGresult] = []

    def send(self, statement: Statement) -> None:
        text, *values = statement
        if self._has_literals or not values:
            self.libpq.send_query(with_literals(statement).encode())
        elif text in self._names:
            self.libpq.send_query_prepared(self._names[text], [str(value).encode() for value in values])
        else:
            self._names[text], self._preparing = b"s%d" % len(self._names), statement
            self.libpq.send_prepare(self._names[text], text.encode())

    def receive(self, work: Transaction) -> Statement | None:
        """Read from the socket, and return the next statement if the answer is whole.  Raises StopIteration after the last one."""
        self.libpq.consume_input()
        while not self.libpq.is_busy():
            if (result := self.libpq.get_result()) is None:
                return self._next_statement(work, self._results.pop()) if self._results else None
            self._results = [result]
        return None

    def _next_statement(self, work: Transaction, result: pq.abc.PGresult) -> Statement:
        prepared, self._preparing = self._preparing, None
        if result.status == pq.ExecStatus.FATAL_ERROR:
            sqlstate = result.error_field(pq.DiagnosticField.SQLSTATE) or b""
            return work.throw(StatementError(sqlstate.decode(), result.error_message.decode()))
        columns = range(result.nfields)
        return prepared or work.send([[(result.get_value(row, at) or b"").decode() for at in columns] for row in range(result.ntuples)])


def check(load: Load, url: str) -> None:
    """Check a load's conditions of consistency.  Raises RuntimeError."""
    with psycopg.connect(url, autocommit=True) as connection:
        for condition, query in load.checks.items():
            if rows := connection.execute(query).fetchall():
                raise RuntimeError(f"{load.name}: it is not true that {condition}: {rows[:5]}")
