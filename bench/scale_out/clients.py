"""Many clients in one thread.  They reach real servers by psycopg's binding of libpq, and take little processor time from them."""

import select
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from typing import Protocol

from psycopg import pq

from bench.scale_out.load import COMMITTED, Load, RoutingChance, Rows, Statement, StatementError, Transaction, transactions, with_literals

ANSWER_S = 60.0


class Connection(Protocol):
    """A session that never waits.  Each request has one answer."""

    def query(self, text: bytes) -> None: ...

    def prepare(self, name: bytes, text: bytes) -> None: ...

    def execute(self, name: bytes, values: list[bytes]) -> None: ...

    def receive(self) -> Rows | StatementError | None:
        """Read from a readable connection, and return the answer if it is whole."""

    def close(self) -> None: ...


class Transport(Protocol):
    """How clients reach servers, and their clock."""

    def connect(self, url: str) -> Connection: ...

    def wait_readable(self) -> Sequence[Connection]:
        """Wait until some connections have received bytes.  Raises TimeoutError."""

    def now(self) -> float: ...


class Libpq:
    """The transport to real servers."""

    now = staticmethod(time.monotonic)

    def __init__(self) -> None:
        self._poll = select.poll()
        self._connections: dict[int, _LibpqConnection] = {}

    def connect(self, url: str) -> Connection:
        libpq = pq.PGconn.connect(url.encode())
        self._poll.register(file := libpq.socket, select.POLLIN)
        self._connections[file] = _LibpqConnection(libpq, lambda: self._poll.unregister(file))
        return self._connections[file]

    def wait_readable(self) -> list[Connection]:
        if not (ready := self._poll.poll(ANSWER_S * 1000)):
            raise TimeoutError(f"no client has had an answer for {ANSWER_S:.0f} s")
        return [self._connections[file] for file, _ in ready]


class _LibpqConnection:
    def __init__(self, libpq: pq.abc.PGconn, on_close: Callable[[], None]) -> None:
        self._libpq, self._on_close = libpq, on_close
        self.query, self.prepare, self.execute = libpq.send_query, libpq.send_prepare, libpq.send_query_prepared
        self._results: list[pq.abc.PGresult] = []

    def receive(self) -> Rows | StatementError | None:
        self._libpq.consume_input()
        while not self._libpq.is_busy():
            if (result := self._libpq.get_result()) is None:
                return _answer_of(self._results.pop()) if self._results else None
            self._results = [result]
        return None

    def close(self) -> None:
        self._on_close()
        self._libpq.finish()


def _answer_of(result: pq.abc.PGresult) -> Rows | StatementError:
    if result.status == pq.ExecStatus.FATAL_ERROR:
        return StatementError((result.error_field(pq.DiagnosticField.SQLSTATE) or b"").decode(), result.error_message.decode())
    columns = range(result.nfields)
    return [[(result.get_value(row, at) or b"").decode() for at in columns] for row in range(result.ntuples)]


class _Session:
    """A connection with its prepared statements."""

    def __init__(self, url: str, connection: Connection) -> None:
        self.url, self.connection = url, connection
        self.work: Transaction
        """Of the client that uses it now."""
        self._names: dict[str, bytes] = {}
        """Of prepared statements, by their text."""
        self._preparing: Statement | None = None

    def send(self, statement: Statement, *, has_literals: bool) -> None:
        text, *values = statement
        if has_literals or not values:
            self.connection.query(with_literals(statement).encode())
        elif text in self._names:
            self.connection.execute(self._names[text], [str(value).encode() for value in values])
        else:
            self._names[text], self._preparing = b"s%d" % len(self._names), statement
            self.connection.prepare(self._names[text], text.encode())

    def next_statement(self, answer: Rows | StatementError) -> Statement | None:
        """Return what to send after an answer; None after the client's last one."""
        prepared, self._preparing = self._preparing, None
        try:
            return self.work.throw(answer) if isinstance(answer, StatementError) else prepared or self.work.send(answer)
        except StopIteration:
            return None


class Clients:
    """One client for each URL.  They take their connections from a pool for each node."""

    def __init__(self, load: Load, urls: Sequence[str], seed: int = 1, transport: Transport | None = None) -> None:
        self.routes: dict[int, str] = {}
        """The URL for a tenant's transactions.  Without one, a client stays at its node."""
        self._load, self._urls, self._transport = load, urls, transport or Libpq()
        self._chance = RoutingChance(seed)
        self._sessions: dict[Connection, _Session] = {}
        self._idle: dict[str, list[_Session]] = defaultdict(list)

    def __len__(self) -> int:
        return len(self._urls)

    def run_for(self, seconds: float) -> Counter[str]:
        """Begin transactions for some time, and return their outcomes when all have ended.  Raises StatementError, TimeoutError."""
        deadline = self._transport.now() + seconds
        with self.running(tally := Counter[str]()):
            self.serve_until(lambda: self._transport.now() >= deadline)
        return tally

    def run_count(self, count: int) -> Counter[str]:
        """Do the same until a number of transactions have committed."""
        with self.running(tally := Counter[str]()):
            self.serve_until(lambda: tally[COMMITTED] >= count)
        return tally

    @contextmanager
    def running(self, tally: Counter[str]) -> Iterator[None]:
        """Start all clients, which go on during `serve_until`.  At the end, wait for their last transactions."""
        goes_on = True
        for url in self._urls:
            work = transactions(self._load, self._chance, tally, lambda: goes_on)
            self._send(url, work, next(work))
        yield
        goes_on = False
        self.serve_until(lambda: sum(map(len, self._idle.values())) == len(self._sessions))

    def serve_until(self, is_done: Callable[[], bool]) -> None:
        """Follow each answer with its client's next statement."""
        while not is_done():
            for connection in self._transport.wait_readable():
                if (answer := connection.receive()) is not None:
                    session = self._sessions[connection]
                    self._idle[session.url].append(session)
                    if (statement := session.next_statement(answer)) is not None:
                        self._send(session.url, session.work, statement)

    def _send(self, url: str, work: Transaction, statement: Statement) -> None:
        """Send by the session that became idle last.  That is the client's own, unless a new transaction goes to another node."""
        url, self._chance.tenant = self.routes.get(self._chance.tenant, url), 0
        session = self._idle[url].pop() if self._idle[url] else _Session(url, self._transport.connect(url))
        self._sessions[session.connection], session.work = session, work
        session.send(statement, has_literals=self._load.has_literals)

    def close(self) -> None:
        """Disconnect."""
        for connection in self._sessions:
            connection.close()


def query(transport: Transport, url: str, *texts: str) -> Rows:
    """Run statements in a new session while no client runs, and return the rows of the last.  Raises StatementError."""
    with closing(transport.connect(url)) as connection:
        for text in texts:
            connection.query(text.encode())
            answer = None
            while answer is None:
                answer = transport.wait_readable()[0].receive()
            if isinstance(answer, StatementError):
                raise answer
    return answer


def check(load: Load, url: str, transport: Transport | None = None) -> None:
    """Check a load's conditions of consistency.  Raises RuntimeError."""
    for condition, text in load.checks.items():
        if rows := query(transport or Libpq(), url, text):
            raise RuntimeError(f"{load.name}: it is not true that {condition}: {rows[:5]}")
