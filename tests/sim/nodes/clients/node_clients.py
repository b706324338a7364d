"""Clients of the simulated cluster, and the model that their results are checked against.

Statements run on the nodes' executors, as sessions would run them.  Clients of lists (`tests.checkers`) use key-value transactions, which
can write in one range what they have read in others.  `sql_clients` has transactions of several statements, `ddl_clients` those that
create and drop tables, and `schema_clients` changes tables in use.  `recovery_clients` and `column_clients` aim at moments that random
clients hardly hit.  `bulk_clients` change many rows at once.

A client of a host that dies sees its connection break: what it asked for is then unknown.
"""

import random
import zlib
from collections import Counter
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Protocol

import msgspec
import trio

from dsdb.node.node import Node
from dsdb.sql.errors import CannotConnectNowError, LockNotAvailableError, SerializationError, SqlError, UnknownOutcomeError
from dsdb.sql.ports.transactions import AmbiguousCommitError, PortError, RangeUnavailableError, Transaction, TransactionRetryError
from dsdb.sql.rows.result_columns import rows_of_batch
from dsdb.sql.session.context.port_failures import DeadlockDetectedError
from dsdb.sql.session.state.result import Parameter, Result
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.types.sql_type import INT
from tests.checkers.history import Append, ReadList, Recorder, Violation
from tests.sim.nodes.clients.bulk_clients import BULK, BulkClients
from tests.sim.nodes.clients.column_clients import COLUMNS, ColumnClients
from tests.sim.nodes.clients.ddl_clients import DdlClients
from tests.sim.nodes.clients.notify_clients import NOTIFY, NotifyClients
from tests.sim.nodes.clients.past_clients import PastClients
from tests.sim.nodes.clients.recovery_clients import RECOVERED, RecoveryClients
from tests.sim.nodes.clients.replay_clients import TICKETS, TicketClients
from tests.sim.nodes.clients.schema_clients import SCHEMA, SchemaClients
from tests.sim.nodes.clients.sequence_clients import NUMBERS, SequenceClients
from tests.sim.nodes.clients.sql_clients import TABLES, SqlClients, only_row

CLIENTS = 3
KINDS = ("insert", "count", "append", *TABLES)
"""Kinds of clients.  CLIENTS of each kind run at the same time."""
PAST = "past"
"""Kind of client that needs other kinds beside it (`past_clients`)."""
COUNTERS = 3
LISTS = 6
EXPECTED = (
    CannotConnectNowError,
    SerializationError,
    LockNotAvailableError,
    DeadlockDetectedError,
    RangeUnavailableError,
    TransactionRetryError,
)
"""Errors that faults or conflicts may cause."""
STATEMENT_S = 15.0
"""Time limit of a statement, for rows or an error: the time limit of a transaction, plus some for its last calls."""
HANGS_S = 120.0
"""A statement that takes longer hangs."""
IMPATIENT_S = 0.3
"""Some clients disconnect after this time without an answer.  The others wait for HANGS_S."""

_encode = msgspec.msgpack.encode


class UnknownOutcome(Exception):
    """The client does not know whether its request took effect."""


class ClientHost(Protocol):
    """A machine as clients see it."""

    node: Node | None
    is_up: bool
    died: trio.Event


@dataclass
class Model:
    """What clients have requested and what was acknowledged."""

    inserted: dict[int, str] = field(default_factory=dict)  # id -> acknowledged | unknown | failed
    acknowledged_ids: list[int] = field(default_factory=list)
    asked: Counter[int] = field(default_factory=Counter)  # increments asked for, by counter
    acknowledged: Counter[int] = field(default_factory=Counter)
    failed: Counter[int] = field(default_factory=Counter)  # known not to have taken effect
    read: Counter[int] = field(default_factory=Counter)  # highest value that a finished read gave
    lists: Recorder = field(default_factory=Recorder)
    events: Counter[str] = field(default_factory=Counter)
    slowest_s: float = 0.0  # the longest statement
    slowest_back_s: float = 0.0  # from the last fault until every host served every range
    trace: int = 0

    def note(self, *what: object) -> None:
        """Add something to the trace.  Two runs of a seed must have the same trace."""
        self.trace = zlib.crc32(repr((round(trio.current_time(), 6), what)).encode(), self.trace)


class Clients:
    """All clients of one cluster."""

    def __init__(
        self,
        hosts: list[Any],
        model: Model,
        chance: random.Random,
        nursery: trio.Nursery,
        list_keys: list[bytes],
        kinds: tuple[str, ...] = KINDS,
        seed: int = 0,
    ) -> None:
        self._hosts = hosts
        self._model = model
        self._chance = chance
        self._nursery = nursery
        self._list_keys = list_keys
        self._kinds = kinds
        self._next_id = 1
        self.sql = SqlClients(chance, self._on_some_host, seed)
        self.tickets = TicketClients(chance, self._on_some_host)
        self.bulk = BulkClients(chance, self._on_some_host)
        self.ddl = DdlClients(chance, self._on_some_host)
        self.schema = SchemaClients(chance, model.events, self._on_some_host, has_accounts="transfers" in kinds)
        self.past = PastClients(chance, model, self._on_some_host, has_accounts="transfers" in kinds)
        self.columns = ColumnClients(chance, model.events, self._on_some_host)
        self.notify = NotifyClients(chance, model.events, self._on_some_host, hosts)
        self.numbers = SequenceClients(chance, self._sql_with_sequence)
        # These keys lie beside those of the lists, and do not extend them: no stored key may be a prefix of another.
        prefixes = [key[:-1] + bytes([LISTS]) for key in list_keys[:COUNTERS]]
        self.recoveries = RecoveryClients(chance, model.events, self._on_some_host, partial(nursery.start_soon, self._try), prefixes)
        self.is_over = False

    async def run(self, stop: Callable[[], Awaitable[None]]) -> None:
        """Run the clients until `stop` returns."""
        acts = {"insert": self._insert, "count": self._count, "append": self._append}
        async with trio.open_nursery() as nursery:
            for client in range(CLIENTS):
                for kind in self._kinds:
                    nursery.start_soon(self._loop, client, acts.get(kind) or partial(self._transact, kind))
            await stop()
            self.is_over = True

    async def _loop(self, client: int, act: Callable[[int], Awaitable[None]]) -> None:
        while not self.is_over:
            await self._try(partial(act, client))
            await trio.sleep(self._chance.choice((0, 0.001, 0.01, 0.05)))

    async def _try(self, act: Callable[[], Awaitable[None]]) -> None:
        """Run an action, and only count the errors that faults or conflicts may cause."""
        try:
            await act()
        except EXPECTED as error:
            self._model.events[f"error: {type(error).__name__}"] += 1
        except UnknownOutcome:
            self._model.events["unknown outcome"] += 1

    # ---- What clients do ----

    async def _insert(self, client: int) -> None:
        model = self._model
        if model.acknowledged_ids and self._chance.random() < 0.3:
            number = self._chance.choice(model.acknowledged_ids)
            if await self._sql("SELECT id FROM sets WHERE id = $1", number) != [(number,)]:
                raise Violation(f"row {number} was acknowledged, and a later read did not find it")
            return
        number, self._next_id = self._next_id, self._next_id + 1
        model.inserted[number] = "unknown"
        try:
            await self._sql("INSERT INTO sets VALUES ($1)", number)
            model.inserted[number] = "acknowledged"
            model.acknowledged_ids.append(number)
            model.events["insert acknowledged"] += 1
        except SqlError:
            model.inserted[number] = "failed"
            raise
        finally:
            model.note("insert", client, number, model.inserted[number])

    async def _count(self, client: int) -> None:
        model, counter = self._model, self._chance.randrange(COUNTERS)
        if self._chance.random() < 0.5:
            model.asked[counter] += 1
            try:
                await self._sql("UPDATE counters SET n = n + 1 WHERE id = $1", counter)
            except SqlError:
                model.failed[counter] += 1
                raise
            model.acknowledged[counter] += 1
            model.events["increment acknowledged"] += 1
            model.note("increment", client, counter)
            return
        least = max(model.acknowledged[counter], model.read[counter])
        rows = await self._sql("SELECT n FROM counters WHERE id = $1", counter)
        check_counter(model, counter, least, rows)
        model.events["counter read"] += 1
        model.note("read", client, counter, rows)

    async def _append(self, client: int) -> None:
        model, chance = self._model, self._chance
        read = chance.sample(range(LISTS), chance.choice((1, 2, 2, 3)))
        appended = tuple(read[: chance.choice((0, 1, 1, 2, 3))])
        pause_s = chance.choice((0, 0, 0, 0.01, 0.5))
        record = model.lists.begin(client)

        async def transact(node: Node) -> int:
            assert node.parts is not None
            txn = node.parts.transactions.begin()
            values = []
            for key in read:  # one by one, so that later reads reuse the timestamp of the first
                values += await txn.get([self._list_keys[key]])
            lists = {key: _decode_list(value) for key, value in zip(read, values)}
            record.ops += [ReadList(key, seen) for key, seen in lists.items()]
            await trio.sleep(pause_s)
            for key in appended:
                record.ops.append(Append(key, record.number))
                txn.put(self._list_keys[key], _encode((*lists[key], record.number)))
                if txn.is_full:
                    model.events["append flushed"] += 1
                    await _flush(txn, model.events)
            return await txn.commit()

        try:
            # A write waits for a flushed transaction without a time limit (rule 41).
            ts = await self._on_some_host(transact, None if model.events["append flushed"] else STATEMENT_S + pause_s)
        except PortError as error:
            model.lists.fail(record, str(error))
            raise
        # A transaction with an unknown outcome stays open in the history, because the task of a dead host may still commit it.
        model.lists.ok(record, ts)
        model.events["append acknowledged" if appended else "lists read"] += 1
        model.note("lists", client, record.number, record.ops, ts)

    async def _transact(self, kind: str, client: int) -> None:
        others = {
            "ddl": self.ddl.act,
            TICKETS: self.tickets.act,
            BULK: self.bulk.act,
            PAST: self.past.act,
            SCHEMA: partial(self.schema.act, client),
            COLUMNS: partial(self.columns.act, client),
            NOTIFY: self.notify.act,
            RECOVERED: self.recoveries.act,
            NUMBERS: partial(self.numbers.act, client),
        }
        what = await (others[kind]() if kind in others else self.sql.act(kind, client))
        self._model.events[what] += 1
        self._model.note(what, client)

    async def read_lists(self, node: Node) -> None:
        """Read all lists at one timestamp, after all clients have stopped."""
        assert node.parts is not None
        record = self._model.lists.begin(CLIENTS)
        txn = node.parts.transactions.begin()
        for key, stored in enumerate(self._list_keys):
            record.ops.append(ReadList(key, _decode_list((await txn.get([stored]))[0])))
        self._model.lists.ok(record)
        self._model.note(record.ops)

    # ---- How they do it ----

    async def _sql(self, text: str, *values: int) -> list[tuple[Any, ...]]:
        return await self._on_some_host(lambda node: execute(node, text, *values), STATEMENT_S, text)

    async def _sql_with_sequence(self, text: str) -> list[tuple[Any, ...]]:
        """Run a statement that may wait through one outage for its values, and through another to write them."""
        limit_s = 2 * STATEMENT_S if text.startswith("INSERT") else STATEMENT_S
        return await self._on_some_host(lambda node: execute(node, text), limit_s, text)

    async def _on_some_host[T](self, act: Callable[[Node], Awaitable[T]], limit_s: float | None, name: str = "a transaction") -> T:
        """Run a request on a random host.  Raises UnknownOutcome if it may have taken effect, else the error of the request.

        limit_s: time limit, after which the run fails.  None: no limit but HANGS_S.
        """
        host = self._chance.choice(self._hosts)
        if not host.is_up:
            await trio.sleep(0.05)
            raise CannotConnectNowError("the host is down")
        assert host.node is not None
        died, done = host.died, trio.Event()
        patience_s = self._chance.choice((HANGS_S, HANGS_S, HANGS_S, IMPATIENT_S))
        result: list[Any] = []

        async def run(node: Node) -> None:
            began = trio.current_time()
            try:
                result.append(await act(node))
            except Exception as error:  # the client raises it again
                result.append(error)
            seconds = trio.current_time() - began
            if not died.is_set() and limit_s is not None:
                self._model.slowest_s = max(self._model.slowest_s, seconds)
                if seconds > limit_s:
                    result[:] = [Violation(f"{name!r} took {seconds:.1f} s: {result}")]
            done.set()

        # Use another task: if the host dies, its task stops, and the client continues.
        self._nursery.start_soon(run, host.node)
        async with trio.open_nursery() as waits:
            waits.start_soon(_cancel_after, died, waits.cancel_scope)
            with trio.move_on_after(patience_s):
                await done.wait()
            waits.cancel_scope.cancel()
        if died.is_set():
            raise UnknownOutcome
        if not done.is_set() and patience_s == HANGS_S:
            raise Violation(f"{name!r} has not ended after {HANGS_S:g} s")
        if not done.is_set():
            raise UnknownOutcome
        (value,) = result
        if isinstance(value, UnknownOutcomeError | AmbiguousCommitError):
            raise UnknownOutcome
        if isinstance(value, Exception):
            raise value
        return value  # type: ignore[no-any-return]


async def execute(node: Node, text: str, *values: int) -> list[tuple[Any, ...]]:
    """Run a statement with INT parameters.  Return its rows."""
    assert node.parts is not None
    executor = node.parts.executor
    (statement,) = executor.prepare(text)
    result = await executor.run(SessionState(), statement, [Parameter(INT, value) for value in values])
    return await all_rows(result)


async def all_rows(result: Result) -> list[tuple[Any, ...]]:
    """Return the rows of a result, also if they come in batches."""
    if result.batches is None:
        return result.rows or []
    return [row async for batch in result.batches for row in rows_of_batch(batch, result.columns)]


def check_counter(model: Model, counter: int, least: int, rows: list[tuple[Any, ...]]) -> None:
    """Check the value that a counter was read with.  Raises Violation."""
    (value,) = only_row(rows)
    most = model.asked[counter] - model.failed[counter]
    if not least <= value <= most:
        raise Violation(f"counter {counter} reads {value}; at least {least} and at most {most} was possible")
    model.read[counter] = max(model.read[counter], value)


def _decode_list(stored: bytes | None) -> tuple[int, ...]:
    return () if stored is None else msgspec.msgpack.decode(stored, type=tuple[int, ...])


async def _flush(txn: Transaction, events: Counter[str]) -> None:
    """Flush, or else roll back: other writers wait for the intents of a transaction as long as it is open."""
    try:
        await txn.flush()
    except PortError, SqlError:
        events["flush failed"] += 1
        txn.give_up()
        raise


async def _cancel_after(event: trio.Event, scope: trio.CancelScope) -> None:
    await event.wait()
    scope.cancel()
