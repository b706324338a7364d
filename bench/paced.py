"""Clients that keep a steady pace: each statement is due at a fixed moment, even if an earlier one was slow.

    due ─▶ statement ─▶ latency = end − due        (without a pace, a client sends its next statement after each answer)

A client's URL names all hosts, its own first.  When a statement fails, the client reconnects to any host and goes on with the next
statement.  It repeats none, so every failure counts.

Invariants:
- Latencies count from when a statement was due, so a pause delays every statement that was due in it.
- The tally lists a key as written only if its statement returned.
- A client also reads back its own writes; a missing row is a failure.
"""

import array
import multiprocessing
import random
import time
from collections.abc import Callable, Sequence
from multiprocessing.connection import Connection as Pipe
from multiprocessing.process import BaseProcess

import msgspec

import dsdb
from bench.results import quantile
from dsdb.driver.connection import Connection
from dsdb.driver.cursor import Cursor

ANSWER_S = 60.0
"""Time for a client to connect, and to send its tally."""
AGAIN_S = 0.01
"""Between two attempts to connect."""
VALUES = 16
"""Number of different values.  A client makes them in advance, so that this work is not measured."""

_ODD = 0x9E3779B97F4A7C15
"""Multiplication by an odd number is invertible modulo 2**64, so keys never collide."""

_CONTEXT = multiprocessing.get_context("forkserver")
_CONTEXT.set_forkserver_preload(["bench.paced", "dsdb.driver.connection"])


class Mix(msgspec.Struct, frozen=True, kw_only=True):
    """The statements that clients send.  The table has the columns (id BIGINT, v TEXT)."""

    table: str
    rows: int = 0
    """The table has the keys from 0 up to here."""
    key_step: int = 1
    """Reads and updates of single rows use only the keys that are multiples of it."""
    updated: tuple[str, int] | None = None
    """The name and the rows of another table, which takes the updates."""
    value_bytes: int = 100
    write_part: float = 0.25
    """Share of statements that write."""
    inserts: bool = False
    """Writes insert new rows, and reads fetch the client's own rows.  Otherwise both touch random rows of the table."""
    transfers: bool = False
    """Writes move 1 between the balances of two rows; the table has the columns (id BIGINT, balance BIGINT)."""


class Failure(msgspec.Struct, frozen=True, array_like=True):
    """A statement that failed, with its start and end on the monotonic clock."""

    begun: float
    ended: float
    what: str


class Tally(msgspec.Struct, frozen=True, kw_only=True):
    """Statements of all clients, as the bytes of arrays: doubles, except `written`."""

    due: bytes = b""
    latencies: bytes = b""
    """From when a statement was due."""
    answers: bytes = b""
    """From when a statement was sent."""
    written: bytes = b""
    """Acknowledged keys, 64-bit integers."""
    written_at: bytes = b""
    failures: list[Failure] = []
    cpu_s: float = 0.0

    def statements(self) -> list[tuple[float, float]]:
        """Return (due, latency) of each statement that succeeded."""
        return list(zip(array.array("d", self.due), array.array("d", self.latencies)))

    def keys(self) -> "array.array[int]":
        """Return the acknowledged keys."""
        return array.array("q", self.written)

    def slowest(self) -> list[tuple[float, float]]:
        """Return (sent at, duration) of each statement that succeeded, slowest first."""
        ends = map(sum, self.statements())
        return sorted(((end - took, took) for end, took in zip(ends, array.array("d", self.answers))), key=lambda found: -found[1])

    def moments(self) -> "array.array[float]":
        """Return when each key was acknowledged."""
        return array.array("d", self.written_at)

    def latency_ms(self, part: float, since: float = 0.0, until: float = float("inf")) -> float:
        """Return a quantile of the latencies of statements due between two moments, 0 if there were none."""
        found = sorted(latency for due, latency in self.statements() if since <= due < until)
        return round(quantile(found, part) * 1e3, 2) if found else 0.0


class PacedClients:
    """Client processes, connected from `__enter__` to `__exit__`."""

    def __init__(self, hosts: Sequence[str], count: int, mix: Mix) -> None:
        """Spread the clients over the hosts."""
        self._hosts, self._count, self._mix = list(hosts), count, mix
        self._pipes: list[Pipe] = []
        self._processes: list[BaseProcess] = []

    def __enter__(self) -> "PacedClients":
        try:
            for number in range(self._count):
                ours, theirs = _CONTEXT.Pipe()
                first = number % len(self._hosts)
                url = f"dsdb://{','.join(self._hosts[first:] + self._hosts[:first])}/?load_balance=first"
                process = _CONTEXT.Process(target=_client_main, args=(url, self._mix, number, theirs), daemon=True)
                process.start()
                theirs.close()
                self._pipes.append(ours)
                self._processes.append(process)
            for pipe in self._pipes:
                self._receive(pipe)
        except BaseException:
            self._end()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self._end()

    def begin(self, rate: float = 0.0) -> None:
        """Start all clients, together at so many statements a second; 0: as fast as they can."""
        start_at = time.monotonic() + 0.1
        for number, pipe in enumerate(self._pipes):
            phase = number / rate if rate else 0.0
            pipe.send((self._count / rate if rate else 0.0, start_at + phase))

    def end(self) -> Tally:
        """Stop all clients and return their tally.  Raises TimeoutError."""
        for pipe in self._pipes:
            pipe.send(None)
        found = [msgspec.msgpack.decode(self._receive(pipe), type=Tally) for pipe in self._pipes]
        return Tally(
            due=b"".join(tally.due for tally in found),
            latencies=b"".join(tally.latencies for tally in found),
            answers=b"".join(tally.answers for tally in found),
            written=b"".join(tally.written for tally in found),
            written_at=b"".join(tally.written_at for tally in found),
            failures=sorted((failure for tally in found for failure in tally.failures), key=lambda failure: failure.ended),
            cpu_s=sum(tally.cpu_s for tally in found),
        )

    def run(self, seconds: float, rate: float = 0.0) -> Tally:
        """Run for some seconds.  Raises TimeoutError."""
        self.begin(rate)
        time.sleep(0.1 + seconds)
        return self.end()

    @staticmethod
    def _receive(pipe: Pipe) -> bytes:
        if not pipe.poll(ANSWER_S):
            raise TimeoutError(f"a client did not answer for {ANSWER_S:.0f} s")
        try:
            return pipe.recv_bytes()
        except EOFError:
            raise TimeoutError("a client process ended") from None

    def _end(self) -> None:
        for pipe in self._pipes:
            pipe.close()
        for process in self._processes:
            process.join(5.0)
            if process.is_alive():
                process.kill()
                process.join()


class _Client:
    """One client."""

    def __init__(self, url: str, mix: Mix, number: int) -> None:
        self.mix = mix
        self._url = url
        self._connection: Connection | None = None
        self._cursor: Cursor | None = None
        self._chance = random.Random()
        self._values = random_values(mix.value_bytes, VALUES)
        self._next = (time.time_ns() // 1_000_000_000 << 28) + (number << 20)
        self._own: list[int] = []
        self.cursor()

    def cursor(self) -> Cursor:
        if self._cursor is None:
            self._connection = dsdb.connect(self._url, autocommit=True)
            self._cursor = self._connection.cursor()
        return self._cursor

    def forget(self) -> None:
        """Close the connection; the next statement opens another one."""
        connection, self._connection, self._cursor = self._connection, None, None
        if connection is not None:
            connection.close()

    def statement(self) -> tuple[Callable[[Cursor], None], int | None]:
        """Return a random statement, and the key that it writes."""
        chance, mix = self._chance, self.mix
        if chance.random() >= mix.write_part and (self._own or not mix.inserts):
            return self._read(chance.choice(self._own) if mix.inserts else chance.randrange(0, mix.rows, mix.key_step)), None
        if mix.transfers:
            return self._transfer(*chance.sample(range(mix.rows), 2)), None
        value = chance.choice(self._values)
        if not mix.inserts:
            table, rows = mix.updated or (mix.table, mix.rows)
            key = chance.randrange(0, rows, mix.key_step)
            return lambda cursor: void(cursor.execute(f"UPDATE {table} SET v = ? WHERE id = ?", (value, key))), key
        key = spread(self._next)
        self._next += 1
        return lambda cursor: void(cursor.execute(f"INSERT INTO {mix.table} VALUES (?, ?)", (key, value))), key

    def _transfer(self, source: int, target: int) -> Callable[[Cursor], None]:
        def transfer(cursor: Cursor) -> None:
            change = f"UPDATE {self.mix.table} SET balance = balance + CASE WHEN id = ? THEN -1 ELSE 1 END WHERE id IN (?, ?)"
            cursor.execute(change, (source, source, target))

        return transfer

    def _read(self, key: int) -> Callable[[Cursor], None]:
        column = "balance" if self.mix.transfers else "v"

        def read(cursor: Cursor) -> None:
            if cursor.execute(f"SELECT {column} FROM {self.mix.table} WHERE id = ?", (key,)).fetchone() is None:
                raise dsdb.InternalError(f"row {key} is missing")

        return read

    def run(self, pipe: Pipe, interval_s: float, start_at: float) -> Tally:
        """Run until a message arrives through the pipe."""
        due_at, latencies, answers, written_at = array.array("d"), array.array("d"), array.array("d"), array.array("d")
        written = array.array("q")
        failures: list[Failure] = []
        clock = time.monotonic
        due = start_at
        cpu_s = time.process_time()
        while not pipe.poll(max(0.0, due - clock())):
            statement, key = self.statement()
            begun = clock()
            if not interval_s:
                due = begun
            try:
                statement(self.cursor())
            except dsdb.Error as error:
                failures.append(Failure(begun, clock(), f"{getattr(error, 'sqlstate', '')} {error}"))
                self.forget()
                time.sleep(AGAIN_S)
            else:
                ended = clock()
                due_at.append(due)
                latencies.append(ended - due)
                answers.append(ended - begun)
                if key is not None:
                    written.append(key)
                    written_at.append(ended)
                    if self.mix.inserts:
                        self._own.append(key)
            due += interval_s
        return Tally(
            due=due_at.tobytes(),
            latencies=latencies.tobytes(),
            answers=answers.tobytes(),
            written=written.tobytes(),
            written_at=written_at.tobytes(),
            failures=failures,
            cpu_s=time.process_time() - cpu_s,
        )


def void(_: object) -> None:
    """Discard a result."""


def spread(number: int) -> int:
    """Map a number to a unique key; neighbouring numbers get keys far apart, over the whole range of BIGINT."""
    return (number * _ODD & (1 << 64) - 1) - (1 << 63)


def random_values(size: int, count: int) -> list[str]:
    """Return random texts that compress to half their size."""
    return [random.randbytes((size + 1) // 2).hex()[:size] for _ in range(count)]


def _client_main(url: str, mix: Mix, number: int, pipe: Pipe) -> None:
    try:
        client = _Client(url, mix, number)
        pipe.send_bytes(b"connected")
        while True:
            interval_s, start_at = pipe.recv()
            tally = client.run(pipe, interval_s, start_at)
            pipe.recv()  # the order to end
            pipe.send_bytes(msgspec.msgpack.encode(tally))
    except EOFError, BrokenPipeError, ConnectionResetError, KeyboardInterrupt:
        pass  # the pool has ended
