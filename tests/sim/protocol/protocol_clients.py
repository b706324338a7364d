"""Clients of the protocol simulator: they run key-value transactions on all nodes, and record histories for the checkers.

| clients | what they do | what must hold |
| --- | --- | --- |
| lists | read lists of several ranges, one by one or by a scan, some under locks, and append to some of them | `listappend`, `timestamps` |
| bank | move money between accounts in several ranges; read all accounts, now or as they were | `bank` |
| auditors | only read all accounts of the bank as they were, mostly at followers | `bank` |
| registers | read, set, or compare and set a single key | `register`: linearizable, key by key |
| claims | insert a ticket without reading it, beside writes in any ranges | at most one succeeds, and a first one is not refused |
| speculators | as lists; beside them, most first attempts of all these clients are speculative | the same |

`level_clients` adds clients below SERIALIZABLE.

Clients work in bursts around faults: an idle cluster costs no CPU time, and rare events need many transactions at the moment of a fault.
If the process of a client dies, or does not answer for long, the outcome of its transaction is unknown.
"""

import random
from collections import Counter
from collections.abc import Awaitable, Callable
from functools import partial
from itertools import pairwise
from pathlib import Path
from typing import Any

import msgspec
import trio

from dsdb.sql.errors import DataCorruptedError, InvalidParameterError
from dsdb.sql.ports.speculation import SpeculationError, SpeculationRecord
from dsdb.sql.ports.transactions import (
    AmbiguousCommitError,
    KeyExistsError,
    PortError,
    RangeUnavailableError,
    RowLockedError,
    TransactionRetryError,
)
from dsdb.storage.encoding.row_codec import codec_for
from dsdb.storage.keys import Span, index_prefix
from dsdb.storage.timestamp import COUNTER_BITS, Timestamp
from dsdb.store.concurrency.wait_graph import Party, WaitGraph
from dsdb.txn.transaction import KvTransaction
from tests.checkers import bank, listappend, register, timestamps
from tests.checkers.history import Append, Cas, Pending, Read, ReadList, Recorder, Violation, Write, refuse
from tests.sim.protocol.near_reads import scan_near
from tests.sim.protocol.protocol_node import LAYOUT, Host, SimNode
from tests.sim.simulated_time import EventHeap

CLIENTS = 6
RANGES = 3
LISTS, ACCOUNTS, REGISTERS = 6, 4, 4
TICKETS = 256
TOTAL = ACCOUNTS * 100
KINDS = ("lists", "bank", "registers")
SPECULATORS = "speculators"
ATTEMPTS_MAX = 4
LIMIT_S = 16.0
"""Time limit of a transaction during any fault: its own time limit, plus some for its last calls.

dsdb does not limit waits for locks.  So in the queue of a lock, each holder has the limit, and the whole queue has HANGS_S."""
FLUSH_S = 10.0
"""Additional time for the last flush of a transaction."""
HANGS_S = 90.0
IMPATIENT_S = 0.3
GARBAGE_S = 25.0
"""Age at which old versions are collected.  It is higher than the time limit of a transaction."""


class TooOld(Exception):
    """A read of the past needs versions that were rightly collected."""


EXPECTED = (DataCorruptedError, RangeUnavailableError, RowLockedError, TransactionRetryError, TooOld)

Act = Callable[[KvTransaction], Awaitable[None]]

_row = codec_for(LAYOUT)


def index_of(number: int) -> bytes:
    """Return the key prefix of a range.  Each range has its own index, because columnar blocks never span two."""
    return index_prefix(1, 0x61 + number % RANGES, 1)


def key_of(kind: int, number: int) -> bytes:
    """Return a key.  Consecutive numbers lie in different ranges, and no key is a prefix of another."""
    return index_of(number) + bytes([kind, number, 0])


BOUNDARIES = [index_of(number) for number in range(1, RANGES)]
LIST_KEYS = [key_of(1, number) for number in range(LISTS)]
ACCOUNT_KEYS = [key_of(2, number) for number in range(ACCOUNTS)]
REGISTER_KEYS = [key_of(3, number) for number in range(REGISTERS)]
SPLIT_KEYS = sorted(key for keys in (LIST_KEYS, ACCOUNT_KEYS, REGISTER_KEYS) for key in keys)
"""Keys at which ranges may be split: every key of a client."""
OTHER_KEYS = [key[:-1] + b"\x01" for key in SPLIT_KEYS]
"""Keys that no client uses, one after each split key."""


ROW = _row.encode((b"nobody reads it",))


class Asked:
    """A transaction that was sent to a process, and its answer."""

    __slots__ = ("answer", "done", "has_died", "queued_s")

    def __init__(self) -> None:
        self.done = trio.Event()
        self.has_died = False
        self.answer: int | Exception | None = None
        self.queued_s: list[float] = []
        """How long it waited for each holder of a lock, but the last one."""


class Clients:
    """All clients of one run."""

    def __init__(self, heap: EventHeap, hosts: list[Host], chance: random.Random, events: Counter[str], kinds: tuple[str, ...]) -> None:
        self._heap = heap
        self._hosts = hosts
        self._chance = chance
        self._events = events
        self._kinds = kinds
        self.records = {kind: Recorder() for kind in (*KINDS, *kinds)}
        self._asked: dict[Asked, SimNode] = {}
        self._holders: dict[Party, dict[tuple[Party, ...], float]] = {}
        """For each attempt, the holders of locks that it has waited for, and since when."""
        self._busy_until = 0.0
        self._busy = trio.Event()
        self._filled_at = Timestamp(0)
        """When the accounts were created.  Reads of the past start after it."""
        self.is_over = False
        self.flushes = False
        """Whether transactions flush their writes, and so need more time."""
        self.lagging: int | None = None
        """A host whose scans begin with the descriptors of its own replicas."""
        self.is_narrow = False
        """Whether to prefer transactions in one range, because ranges are being split."""
        self.is_undoing = False
        """Whether all transactions on lists flush writes, roll them back to a savepoint, and write some of the keys again."""
        self.trace: list[object] = []
        """Answers to clients.  Two runs of a seed must have the same trace."""
        self.slowest_s = 0.0
        self._scans = 0
        self._claims: list[list[int]] = [[]]
        """For each ticket, the transactions that have claimed it."""
        self._owners: dict[int, int] = {}
        """Ticket → the transaction that was told that it has it."""

    # ---- Bursts ----

    def burst(self, seconds: float) -> None:
        """Let clients work for some seconds of simulated time."""
        self._busy_until = max(self._busy_until, self._heap.now + seconds)
        self._busy.set()

    async def wait_busy(self) -> bool:
        """Wait for a burst.  Return False if one was going on already."""
        if self._heap.now < self._busy_until:
            return False
        if self._busy.is_set():
            self._busy = trio.Event()
        await self._busy.wait()
        return True

    def end(self) -> None:
        """Stop the clients."""
        self.is_over = True
        self._busy.set()

    async def run(self) -> None:
        async with trio.open_nursery() as nursery:
            for client in range(CLIENTS):
                nursery.start_soon(self._loop, client)

    def _acts(self) -> dict[str, Callable[[int], Awaitable[None]]]:
        """Return, for each kind of client, the function that runs one transaction."""
        audit = partial(self._transfer, is_audit=True)
        lists = dict.fromkeys(("lists", SPECULATORS), self._append)
        return {**lists, "bank": self._transfer, "auditors": audit, "registers": self._use_register, "claims": self._claim}

    async def _loop(self, client: int) -> None:
        acts = self._acts()
        while not self.is_over:
            if await self.wait_busy():
                await trio.sleep(self._chance.random() * 0.05)
                continue
            kind = self._kinds[client % len(self._kinds)] if client < len(self._kinds) else self._chance.choice(self._kinds)
            await acts[kind](client)
            await trio.sleep(self._chance.choice((0, 0.001, 0.01, 0.05, 0.2)))

    def died(self, node: SimNode) -> None:
        """Tell the clients of a process that it has died."""
        for asked, at in list(self._asked.items()):
            if at is node:
                asked.has_died = True
                asked.done.set()

    # ---- What clients do ----

    async def _append(self, client: int) -> None:
        chance = self._chance
        read = chance.sample(range(LISTS), chance.choice((1, 2, 2, 3)))
        appended = read[: chance.choice((0, 1, 1, 2, 3))]
        if chance.random() < (0.8 if self.is_narrow else 0.2):
            # Use all lists of one range, which may be split during the transaction.
            read = appended = list(range(chance.randrange(RANGES), LISTS, RANGES))
        locked = set(appended) if chance.random() < 0.25 else set[int]()
        is_scan, is_undone = chance.random() < 0.2, chance.random() < 0.25 or self.is_undoing
        undo_pause_s = chance.choice((0, 0.1, 0.5))
        pause_s = chance.choice((0, 0, 0, 0.01, 0.5))
        record = self.records["lists"].begin(client)

        async def act(txn: KvTransaction) -> None:
            lists: dict[int, tuple[Any, ...]] = {}
            if is_scan:
                lists = await self._scan_lists(txn, read[0] % RANGES, record)
            for number in read:  # one by one, so that later reads reuse the timestamp of the first
                key = LIST_KEYS[number]
                if number in locked:
                    lists[number] = decode_list((await txn.get_locked([key]))[0][1])
                else:
                    lists[number] = decode_list((await txn.get([key]))[0])
                record.ops.append(ReadList(number, lists[number]))
            await trio.sleep(pause_s)
            if is_undone:
                await self._undo(txn, read if self.is_undoing else appended)
                await trio.sleep(undo_pause_s)
            for number in appended:
                record.ops.append(Append(number, record.number))
                txn.put(LIST_KEYS[number], encode((*lists[number], record.number)))
                if txn.is_full or self.is_undoing:
                    await txn.flush()
            if is_undone:
                await trio.sleep(undo_pause_s)

        await self._transact("lists", client, record, act, pause_s + 2 * undo_pause_s)

    async def _undo(self, txn: KvTransaction, lists: list[int]) -> None:
        """Write values that no reader may see, and roll back to a savepoint."""
        savepoint = txn.savepoint()
        for number in lists:
            txn.put(LIST_KEYS[number], encode((-1,)))
            if txn.is_full or self.is_undoing:
                await txn.flush()
        txn.rollback_to(savepoint)

    async def _scan_lists(self, txn: KvTransaction, letter: int, record: Pending) -> dict[int, tuple[Any, ...]]:
        """Read all lists of one prefix with a scan.  Every second scan reads the host's own replicas."""
        numbers = range(letter, LISTS, RANGES)
        start = index_of(letter) + b"\x01"
        span = Span(start, start + b"\xff")
        router = txn.sender.router
        node = self._hosts[router.node_id - 1].node
        self._scans += 1
        if node is not None and node.router is router and router.node_id == self.lagging:
            self._events["scans near, planned with old descriptors"] += 1
            # It begins at a key at which the range may have been split.
            span = Span(LIST_KEYS[letter], span.end)
            router.cache.clear()
            for desc in sorted(node.store.descriptors(), key=lambda desc: desc.generation):
                router.cache.update(desc)
            found = await scan_near(txn, node, span)
        elif node is not None and node.router is router and self._scans % 2 and not txn.is_speculative:
            self._events["scans near"] += 1
            found = await scan_near(txn, node, span)
        else:
            found = dict(await txn.scan(span))
        lists = {number: decode_list(found.get(LIST_KEYS[number])) for number in numbers}
        record.ops += [ReadList(number, values) for number, values in lists.items()]
        return lists

    async def _transfer(self, client: int, *, is_audit: bool = False) -> None:
        chance = self._chance
        record = self.records["bank"].begin(client)
        is_total, is_locking = is_audit or chance.random() < 0.3, chance.random() < 0.3
        source, target = chance.sample(range(ACCOUNTS), 2)
        amount = chance.randint(1, 20)
        past_ms = chance.choice((1_000, 2_000, 4_000) if is_audit else (0, 100, 500, 4_000)) if is_total else 0

        async def total(txn: KvTransaction) -> None:
            keys = ACCOUNT_KEYS[:]
            chance.shuffle(keys)
            groups = [[key] for key in keys] if chance.random() < 0.5 else [keys]
            for group in groups:
                values = await txn.get(group)
                record.ops += [Read(ACCOUNT_KEYS.index(key), _decode_number(value)) for key, value in zip(group, values)]

        async def move(txn: KvTransaction) -> None:
            keys = [ACCOUNT_KEYS[source], ACCOUNT_KEYS[target]]
            if is_locking:
                found = [value for _, value in await txn.get_locked(keys)]
            else:
                found = [(await txn.get([key]))[0] for key in keys]
            balances = [_decode_number(value) for value in found]
            record.ops += [Read(source, balances[0]), Read(target, balances[1])]
            if balances[0] is None or balances[1] is None or balances[0] < amount:
                return
            for number, balance in ((source, balances[0] - amount), (target, balances[1] + amount)):
                record.ops.append(Write(number, balance))
                txn.put(ACCOUNT_KEYS[number], encode(balance))
                if txn.is_full:
                    await txn.flush()

        await self._transact("bank", client, record, total if is_total else move, 0.0, past_ms=past_ms)

    async def _use_register(self, client: int) -> None:
        chance = self._chance
        record = self.records["registers"].begin(client)
        number = chance.randrange(REGISTERS)
        key = REGISTER_KEYS[number]
        what = chance.choice(("read", "read", "write", "cas"))

        async def act(txn: KvTransaction) -> None:
            if what == "write":
                record.ops.append(Write(number, record.number))
                txn.put(key, encode(record.number))
                return
            value = _decode_number((await txn.get([key]))[0])
            if what == "read":
                record.ops.append(Read(number, value))
            else:
                record.ops.append(Cas(number, value, record.number))
                txn.put(key, encode(record.number))

        await self._transact("registers", client, record, act, 0.0)

    async def _claim(self, client: int) -> None:
        if self._chance.random() < 0.4 and len(self._claims) < TICKETS:
            self._claims.append([])
        record, ticket = self.records["claims"].begin(client), len(self._claims) - 1
        self._claims[ticket].append(record.number)
        is_reading, beside = self._chance.random() < 0.5, [key_of(5, number) for number in self._chance.sample(range(CLIENTS), 2)]

        async def act(txn: KvTransaction) -> None:
            if is_reading:
                await txn.get(beside)
            for key in beside:
                txn.put(key, encode(record.number))
            txn.insert(key_of(4, ticket), encode(record.number))

        try:
            if await self._transact("claims", client, record, act, 0.0) and self._owners.setdefault(ticket, record.number) != record.number:
                raise Violation(f"two transactions have inserted ticket {ticket}")
        except KeyExistsError:
            self._events["claims: refused"] += 1
            if self._claims[ticket] == [record.number]:
                raise Violation(f"the only claim of ticket {ticket} has found it taken") from None

    # ---- How they do it ----

    async def _transact(self, kind: str, client: int, record: Pending, act: Act, pause_s: float, *, past_ms: int = 0) -> bool:
        """Run a transaction on a random host, with retries, and record its outcome.  Return whether it is known to have committed."""
        records = self.records[kind]
        node = self._chance.choice(self._hosts).node
        if node is None:
            records.fail(record, "the host is down")
            await trio.sleep(0.05)
            return False
        asked = Asked()
        self._asked[asked] = node
        attempts = self._chance.randint(1, ATTEMPTS_MAX)
        patience_s = self._chance.choice((HANGS_S, HANGS_S, HANGS_S, IMPATIENT_S))
        node.nursery.start_soon(self._run, node, asked, record, act, attempts, past_ms)
        began, thaws = self._heap.now, node.thaws
        with trio.move_on_after(patience_s):
            await asked.done.wait()
        self._asked.pop(asked, None)
        answer, seconds = asked.answer, self._heap.now - began
        self.trace.append((round(self._heap.now, 6), kind, client, record.number, str(answer), len(record.ops)))
        if asked.has_died or answer is None:
            if patience_s == HANGS_S and not asked.has_died:
                raise Violation(f"a transaction of {kind} has not ended after {HANGS_S:g} s")
            self._events[f"{kind}: nobody knows"] += 1
            return False  # leave it open in the history, because its process may still commit it
        if node.thaws == thaws:
            self.slowest_s = max(self.slowest_s, seconds)
            limit_s = LIMIT_S + pause_s + (FLUSH_S if self.flushes else 0)
            if max([seconds - sum(asked.queued_s), *asked.queued_s]) > limit_s * attempts:
                raise Violation(f"a transaction of {kind} took {seconds:.1f} s")
        self._note(kind, record, answer)
        return not isinstance(answer, Exception)

    def note_holders(self, waiting: Any) -> Any:
        """Wrap `WaitGraph.waiting`."""

        def noted(graph: WaitGraph, waiter: Party, start_ts: Timestamp, event: str, look: Any, *others: Any) -> Any:
            self._holders.setdefault(waiter, {}).setdefault(look().parties[:1], self._heap.now)
            return waiting(graph, waiter, start_ts, event, look, *others)

        return noted

    def _note(self, kind: str, record: Pending, answer: int | Exception) -> None:
        records = self.records[kind]
        if isinstance(answer, AmbiguousCommitError):
            records.info(record)
            self._events[f"{kind}: unknown outcome"] += 1
        elif isinstance(answer, EXPECTED):
            records.fail(record, str(answer))
            self._events[f"{kind}: {type(answer).__name__}"] += 1
        elif isinstance(answer, Exception):
            raise answer
        else:
            records.ok(record, answer)
            self._events[f"{kind}: done"] += 1

    async def _run(self, node: SimNode, asked: Asked, record: Pending, act: Act, attempts: int, past_ms: int) -> None:
        start_ts = read_ts = None
        answer: int | Exception = 0
        if past_ms and node.oracle.latest > self._filled_at + (past_ms << COUNTER_BITS):
            read_ts = Timestamp(node.oracle.latest - (past_ms << COUNTER_BITS))
        speculates = SPECULATORS in self._kinds and read_ts is None and self._chance.random() < 0.7
        for attempt in range(0 if speculates else 1, attempts + 1):
            record.restart()
            txn = node.transactions.begin(read_ts=read_ts, start_ts=start_ts)
            txn = txn if attempt else node.transactions.speculative(txn, SpeculationRecord(), False) or txn
            try:
                await act(txn)
                answer = await txn.commit()
            except SpeculationError:
                continue
            except TransactionRetryError as error:
                answer = error
                start_ts = txn.start_ts
                await txn.rollback()
                if attempt < attempts:
                    continue
            except (PortError, DataCorruptedError) as error:
                answer = error
                await txn.rollback()
            except InvalidParameterError as error:
                # A host that has not heard from the oracle for long asks for an older timestamp than it intends.
                answer = TooOld(str(error)) if read_ts is not None and self._is_collectable(read_ts) else error
                await txn.rollback()
            except Exception as error:  # the client raises it again
                answer = error
            finally:
                if txn.locks is not None:
                    asked.queued_s += [end - start for start, end in pairwise(self._holders.pop(txn.locks.attempt, {}).values())]
                if not attempt and not (answer and isinstance(answer, int)):
                    # Speculative reads count as reads only if the attempt is known to have committed.
                    record.ops[:] = [op for op in record.ops if not isinstance(op, Read | ReadList)]
            break
        # Set the answer last, so that a client that has given up records an unknown outcome.
        asked.answer = answer
        asked.done.set()

    def _is_collectable(self, read_ts: Timestamp) -> bool:
        """Return whether versions at a timestamp may have been collected, judged by the newest timestamp of any host."""
        newest = max(host.node.oracle.latest for host in self._hosts if host.node is not None)
        return newest - read_ts >= round(GARBAGE_S * 1000) << COUNTER_BITS

    # ---- Before and after ----

    async def set_up(self, node: SimNode) -> None:
        """Create the accounts."""
        record = self.records["bank"].begin(CLIENTS)
        txn = node.transactions.begin()
        for number, key in enumerate(ACCOUNT_KEYS):
            record.ops.append(Write(number, TOTAL // ACCOUNTS))
            txn.put(key, encode(TOTAL // ACCOUNTS))
        self._filled_at = await txn.commit()
        self.records["bank"].ok(record, self._filled_at)

    async def read_all(self, node: SimNode) -> None:
        """Read all keys after all clients have stopped."""
        record = self.records["lists"].begin(CLIENTS)
        txn = node.transactions.begin()
        for number, value in enumerate(await txn.get(LIST_KEYS)):
            record.ops.append(ReadList(number, decode_list(value)))
        self.records["lists"].ok(record)
        self.trace.append(record.ops[:])
        record = self.records["bank"].begin(CLIENTS)
        txn = node.transactions.begin()
        for number, value in enumerate(await txn.get(ACCOUNT_KEYS)):
            record.ops.append(Read(number, _decode_number(value)))
        self.records["bank"].ok(record)
        self.trace.append(record.ops[:])
        for number, key in enumerate(REGISTER_KEYS):
            record = self.records["registers"].begin(CLIENTS)
            value = (await node.transactions.begin().get([key]))[0]
            record.ops.append(Read(number, _decode_number(value)))
            self.records["registers"].ok(record)

    def check(self, about: str, keep: Path | None) -> None:
        """Check the histories.  Raises Violation."""
        histories = {kind: recorder.history(f"{kind} of {about}") for kind, recorder in self.records.items()}
        lists = histories["lists"]
        refuse(listappend.check(lists) + timestamps.check(lists), lists, keep)
        refuse(bank.check(histories["bank"], range(ACCOUNTS), TOTAL), histories["bank"], keep)
        refuse(register.check(histories["registers"]), histories["registers"], keep)


def encode(value: Any) -> bytes:
    """Encode a value as a row, which can be folded into a block."""
    return _row.encode((msgspec.msgpack.encode(value),))


def stored(value: bytes) -> bytes:
    """Return the value in a row."""
    (column,) = _row.decode(value)
    assert isinstance(column, bytes), column
    return column


def decode_list(value: bytes | None) -> tuple[Any, ...]:
    """Return the list in a row; an empty one if there is no row."""
    return () if value is None else tuple(msgspec.msgpack.decode(stored(value)))


def _decode_number(value: bytes | None) -> int | None:
    return None if value is None else msgspec.msgpack.decode(stored(value), type=int)
