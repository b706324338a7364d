"""Many clients in one thread, on psycopg's binding of libpq.  They take little processor time from the servers."""

import random
import selectors
import time
from collections import Counter
from collections.abc import Callable, Sequence

import psycopg
from psycopg import pq

from bench.scale_out.load import COMMITTED, Load, Statement, StatementError, Transaction, transactions, with_literals

ANSWER_S = 60.0


class Clients:
    """One connection for each URL."""

    def __init__(self, load: Load, urls: Sequence[str]) -> None:
        self._load = load
        self._chance = random.Random(1)
        self._clients = [_Client(url, has_literals=load.has_literals) for url in urls]

    def run_for(self, seconds: float) -> Counter[str]:
        """Begin transactions for some time, and return their outcomes when all have ended.  Raises StatementError, TimeoutError."""
        deadline = time.monotonic() + seconds
        return self._run(Counter(), lambda: time.monotonic() < deadline)

    def run_count(self, count: int) -> Counter[str]:
        """Do the same until a number of transactions have committed."""
        tally = Counter[str]()
        return self._run(tally, lambda: tally[COMMITTED] < count)

    def _run(self, tally: Counter[str], goes_on: Callable[[], bool]) -> Counter[str]:
        with selectors.DefaultSelector() as selector:
            for client in self._clients:
                work = transactions(self._load, self._chance, tally, goes_on)
                if (first := next(work, None)) is not None:
                    client.send(first)
                    selector.register(client.connection.socket, selectors.EVENT_READ, (client, work))
            while selector.get_map():
                if not (ready := selector.select(ANSWER_S)):
                    raise TimeoutError(f"no client has had an answer for {ANSWER_S:.0f} s")
                for key, _ in ready:
                    client, work = key.data
                    try:
                        client.receive(work)
                    except StopIteration:
                        selector.unregister(key.fd)
        return tally

    def close(self) -> None:
        """Disconnect."""
        for client in self._clients:
            client.connection.finish()


class _Client:
    def __init__(self, url: str, *, has_literals: bool) -> None:
        self.connection = pq.PGconn.connect(url.encode())
        self._has_literals = has_literals
        self._names: dict[str, bytes] = {}
        """Of prepared statements, by their text."""
        self._preparing: Statement | None = None
        self._results: list[pq.abc.PGresult] = []

    def send(self, statement: Statement) -> None:
        text, *values = statement
        if self._has_literals or not values:
            self.connection.send_query(with_literals(statement).encode())
        elif text in self._names:
            self.connection.send_query_prepared(self._names[text], [str(value).encode() for value in values])
        else:
            self._names[text], self._preparing = b"s%d" % len(self._names), statement
            self.connection.send_prepare(self._names[text], text.encode())

    def receive(self, work: Transaction) -> None:
        """Read from the socket, and send the next statement if the answer is whole.  Raises StopIteration after the last one."""
        self.connection.consume_input()
        while not self.connection.is_busy():
            if (result := self.connection.get_result()) is None:
                if self._results:
                    self.send(self._next_statement(work, self._results.pop()))
                return
            self._results = [result]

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
