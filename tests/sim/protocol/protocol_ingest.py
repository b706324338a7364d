"""Clients of the protocol simulator that load rows as block intents (rule 33), while others read, write and clear the same rows.

| client | what it does |
| --- | --- |
| ingest | lays rows of several ranges as blocks with the product's `BlockWriter`, and as single rows where blocks have no room |
| … | then commits, rolls back, returns to a savepoint, reads or changes its rows, inserts one twice, or pauses |
| read | reads an area in all ranges by scans, by keys or under locks, at the present or a past timestamp |
| write | writes up to three rows, with or without reading them before |
| clear | deletes all rows of an area, so that blocks have room there later |
| split, collect | splits a range at one of these rows; collects old versions |

Each area has rows in every range.  Most clients use the newest areas, and later areas reuse the keys of old ones.

Invariants, for clients.  Commit timestamps are known (`IngestEvents`), so `tests.checkers.versions` checks them exactly:
- Every kind of read sees all rows of an ingest from its commit timestamp on, or none.
- An acknowledged transaction is committed at the timestamp that the client got.  A failed one is never visible.  One with an unknown
  outcome is visible as a whole or not at all.
- These transactions are strictly serializable.  Each reads the versions below its timestamp, and an insert finds no earlier row.

Invariants, some time after the last fault:
- No block intents are left, and no chunks without a block.
- Blocks are valid and do not overlap.
- Replicas have the same logical checksum.
"""

import random
from collections import Counter
from collections.abc import Awaitable, Callable
from itertools import count, pairwise
from pathlib import Path

import msgspec
import numpy as np
import pyarrow as pa
import trio

from dsdb.kv.errors import KvError
from dsdb.kv.ids import RangeId
from dsdb.kv.requests import SplitRequest
from dsdb.sql.errors import DataCorruptedError, InvalidParameterError
from dsdb.sql.ports.transactions import KeyExistsError, PortError, TransactionRetryError
from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.blocks.provisional import RowAction
from dsdb.storage.columnar.folding.maintenance import verify
from dsdb.storage.columnar.format.directory_entry import chunk_key
from dsdb.storage.engine.port import Family
from dsdb.storage.keys import KEY_MAX, Span
from dsdb.storage.timestamp import COUNTER_BITS, Timestamp
from dsdb.store.replica.replica import Replica
from dsdb.txn.block_writer import BlockWriter
from dsdb.txn.transaction import KvTransaction
from tests.checkers import versions
from tests.checkers.history import History, Insert, Outcome, Pending, Read, Txn, Violation, Write, refuse
from tests.sim.protocol.ingest_events import IngestEvents
from tests.sim.protocol.protocol_clients import EXPECTED, GARBAGE_S, RANGES, Asked, Clients, TooOld, encode, index_of, stored
from tests.sim.protocol.protocol_node import LAYOUT, Host, SimNode
from tests.sim.simulated_time import EventHeap

WORKERS = 6
AREAS = 16
ROWS = 8
"""Rows of one area in one range."""
ATTEMPTS_MAX = 3
SPLITS_MAX = 4
RIGHT_RANGES = 200
"""IDs for the right sides of these clients' splits are above this."""
REST_S = 50.0
"""Simulated time after which uncommitted blocks have left nothing.  Late copies are resolved when they are half a minute old."""
PATIENCE_S = 30.0
"""Additional time for an ingest, because each of its steps has its own time limit."""
ENDS = ("commit",) * 8 + ("rollback", "rollback", "undo", "undo", "read", "change", "twice", "rest", "rest")
KINDS = ("ingest",) * 7 + ("read",) * 6 + ("write",) * 5 + ("clear",) * 2 + ("split", "collect")


class GivenUp(Exception):
    """A client rolled its transaction back."""


def key_of(letter: int, area: int, row: int) -> bytes:
    """Return the key of a row.  It lies after the split keys of its range, and no other client has keys of its kind."""
    return index_of(letter) + bytes([4, area, row])


def number_of(key: bytes) -> int:
    """Return the number that stands for a key in histories."""
    letter = next(letter for letter in range(RANGES) if key.startswith(index_of(letter)))
    area, row = key[-2:]
    return (area * RANGES + letter) * ROWS + row


def number_in(row: bytes | None) -> int | None:
    """Return the value of a row in histories."""
    return None if row is None else msgspec.msgpack.decode(stored(row), type=int)


def span_of(letter: int, area: int) -> Span:
    """Return the span of an area in one range."""
    return Span(key_of(letter, area, 0), key_of(letter, area, ROWS))


AREA_KEYS = [[key_of(letter, area, row) for letter in range(RANGES) for row in range(ROWS)] for area in range(AREAS)]


class IngestClients(Clients):
    """All such clients of one run.

    others: the clients whose bursts these follow.  facts: the real outcomes of transactions.
    """

    def __init__(
        self, heap: EventHeap, hosts: list[Host], chance: random.Random, events: Counter[str], others: Clients, facts: IngestEvents
    ) -> None:
        super().__init__(heap, hosts, chance, events, ("ingests",))
        self._others = others
        self._facts = facts
        self._attempts: dict[int, list[KvTransaction]] = {}
        """Number of a transaction in the history → its attempts.  One whose commit meets a lock changes its id."""
        self._past: set[int] = set()
        """Numbers of transactions that read the past."""
        self._newest = 0
        self._splits = 0
        self._at: dict[int, SimNode] = {}
        """Number of a transaction → its gateway."""
        self._helpers = count(WORKERS + 1)
        """Client numbers for reads inside another transaction.  Each read gets a new one, because it may outlive its client's request."""
        self._open: dict[int, int] = {}
        """Number of a running ingest → its area."""
        self._laying: dict[int, SimNode] = {}
        """Number of a transaction that is laying blocks → its gateway."""
        self._acts: dict[str, Callable[[int], Awaitable[None]]] = {
            "ingest": self._ingest,
            "read": self._read,
            "write": self._write,
            "clear": self._clear,
            "split": self._split,
            "collect": self._collect,
        }
        self._choice = KINDS

    async def run(self) -> None:
        async with trio.open_nursery() as nursery:
            for client in range(WORKERS):
                nursery.start_soon(self._work, client)

    async def _work(self, client: int) -> None:
        while not self._others.is_over:
            if await self._others.wait_busy():
                await trio.sleep(self._chance.random() * 0.05)
                continue
            for _ in range(self._chance.choice((1, 2, 4))):
                await self._acts[self._chance.choice(self._choice)](client)
                await trio.sleep(self._chance.choice((0, 0.001, 0.01, 0.05, 0.2)))

    def died(self, node: SimNode) -> None:
        self._events["rare: gateway died while it laid blocks"] += any(at is node for at in self._laying.values())
        self._laying = {number: at for number, at in self._laying.items() if at is not node}
        super().died(node)

    def _area(self) -> int:
        """Choose the area of a running ingest, or a recent one."""
        if self._open and self._chance.random() < 0.6:
            return self._chance.choice(list(self._open.values()))
        return (self._newest - self._chance.choice((0, 0, 0, 1, 1, 2, 5))) % AREAS

    # ---- Ingests ----

    async def _ingest(self, client: int) -> None:
        chance = self._chance
        is_new = chance.random() < 0.6
        self._newest += is_new
        area = self._newest % AREAS if is_new else self._area()
        keys = self._some_rows(area)
        if chance.random() < 0.2:
            keys = sorted({*keys, *self._some_rows(self._area())})
        end = chance.choice(ENDS)
        rest_s = chance.choice((0.0, 0.0, 0.01, 0.03, 0.3)) if end != "rest" else chance.choice((0.5, 1.0, 4.0, 8.0))
        is_quiet = end == "rest" and chance.random() < 0.7
        record = self.records["ingests"].begin(client)

        async def act(txn: KvTransaction) -> None:
            value = self._value(record)
            savepoint = txn.savepoint() if end == "undo" else 0
            if not is_quiet:
                self._open[record.number] = area
            await self._lay_all(txn, record, keys, value)
            if not is_quiet:
                # Let others meet the block intents.
                self._others.burst(min(rest_s, 0.2))
            await trio.sleep(rest_s)
            if is_quiet:
                await self._peek(self._at[record.number], next(self._helpers), area)
            await self._end_ingest(txn, record, keys, end, savepoint)

        await self._transact("ingests", client, record, act, PATIENCE_S + rest_s)
        self._open.pop(record.number, None)

    def _some_rows(self, area: int) -> list[bytes]:
        """Choose neighbouring rows in some or all ranges."""
        chance = self._chance
        keys: list[bytes] = []
        for letter in sorted(chance.sample(range(RANGES), chance.choice((1, 2, 3, 3)))):
            first, last = sorted(chance.sample(range(ROWS), 2))
            wanted = range(first, last + 1)
            keys += [key_of(letter, area, row) for row in wanted if row in (first, last) or chance.random() < 0.7]
        return sorted(keys)

    async def _lay_all(self, txn: KvTransaction, record: Pending, keys: list[bytes], value: int) -> list[bytes]:
        """Lay rows as `dsdb.sql.execute.writes.block_ingest` does: as blocks, or as single rows where blocks have no room.

        Returns the keys of the single rows.
        """
        chance = self._chance
        record.ops += [Insert(number_of(key), value) for key in keys]
        if chance.random() < 0.1:
            await txn.get([keys[0][:-2] + bytes([keys[0][-2], ROWS])])  # the commit must refresh this read
        self._laying[record.number] = self._at[record.number]
        layer, row = txn.block_writer(LAYOUT), encode(value)
        await layer.begin(keys[0], keys[-1])
        places = sorted({0, len(keys), *(chance.randrange(len(keys)) for _ in range(chance.choice((0, 1, 2, 4))))})
        parts = [keys[begin:end] for begin, end in pairwise(places)]
        missed = await self._lay_parts(layer, parts, row)
        for key in missed:
            txn.insert(key, row)
            if txn.is_full:
                await txn.flush()
        await txn.flush()
        self._laying.pop(record.number, None)
        self._events["rare: ingest with rows in blocks and one by one"] += 0 < len(missed) < len(keys)
        self._events["rare: ingest in blocks of several ranges"] += len({key[:-3] for key in keys if key not in missed}) > 1
        return missed

    async def _lay_parts(self, layer: BlockWriter, parts: list[list[bytes]], row: bytes) -> list[bytes]:
        chance, missed = self._chance, list[bytes]()
        errors: list[Exception] = []

        async def lay(part: list[bytes]) -> None:
            actions = np.full(len(part), RowAction.INSERT, np.uint8)
            try:
                found = await layer.change(part, [pa.array([stored(row)] * len(part), pa.binary())], actions)
            except Exception as error:  # raised again below
                errors.append(error)
                return
            missed.extend([part[place] for place in found])

        if chance.random() < 0.5:
            async with trio.open_nursery() as nursery:
                for part in parts:
                    nursery.start_soon(lay, part)
        else:
            for part in parts:
                await lay(part)
                if errors:
                    break
                await trio.sleep(chance.choice((0, 0, 0.01, 0.1)))
        if errors:
            raise errors[0]
        return sorted(missed)

    async def _end_ingest(self, txn: KvTransaction, record: Pending, keys: list[bytes], end: str, savepoint: int) -> None:
        """Do the last act of an ingest before its commit.  Raises GivenUp for a rollback."""
        key = self._chance.choice(keys)
        if end == "rollback":
            raise GivenUp
        if end == "undo":
            txn.rollback_to(savepoint)
            record.ops.clear()
            if self._chance.random() < 0.5:
                # Write a single row instead of the blocks.
                self._put(txn, record, key, self._value(record) + 1)
        elif end == "read":
            for key in self._chance.sample(keys, min(2, len(keys))):
                self._note_read(record, key, (await txn.get([key]))[0])
        elif end == "change":
            self._put(txn, record, key, self._chance.choice((None, self._value(record) + 1)))
        elif end == "twice":
            txn.insert(key, encode(self._value(record) + 1))
            await txn.flush()
            raise Violation(f"key {key.hex()} was inserted twice by one transaction")

    async def _peek(self, node: SimNode, client: int, area: int) -> None:
        """Read an area with open block intents at a past timestamp.  Any replica may answer, and no transaction is pushed."""
        ago = Timestamp(self._chance.choice((60, 200, 700)) << COUNTER_BITS)
        record = self.records["ingests"].begin(client)
        self._past.add(record.number)
        txn = node.transactions.begin(read_ts=Timestamp(max(node.oracle.latest - ago, 1)))
        try:
            await self._read_area(txn, record, area, self._chance.choice(("scan", "keys")))
            self.records["ingests"].ok(record, await txn.commit())
        except (*EXPECTED, InvalidParameterError) as error:
            self.records["ingests"].fail(record, str(error))

    # ---- Reads, writes and splits ----

    async def _read(self, client: int) -> None:
        chance = self._chance
        record = self.records["ingests"].begin(client)
        area, how = self._area(), chance.choice(("scan", "scan", "keys", "key by key", "locks"))
        past_ms = chance.choice((0, 0, 100, 500, 4_000)) if how != "locks" else 0

        async def act(txn: KvTransaction) -> None:
            await self._read_area(txn, record, area, how)

        if past_ms:
            self._past.add(record.number)
        await self._transact("ingests", client, record, act, PATIENCE_S, past_ms=past_ms)

    async def _read_area(self, txn: KvTransaction, record: Pending, area: int, how: str) -> None:
        keys = AREA_KEYS[area]
        if how == "scan":
            for letter in self._chance.sample(range(RANGES), RANGES):
                found = dict(await txn.scan(span_of(letter, area), reverse=self._chance.random() < 0.2))
                for key in keys:
                    if span_of(letter, area).contains(key):
                        self._note_read(record, key, found.get(key))
        elif how == "keys":
            for key, value in zip(keys, await txn.get(keys)):
                self._note_read(record, key, value)
        elif how == "key by key":
            for key in self._chance.sample(keys, 6):
                self._note_read(record, key, (await txn.get([key]))[0])
        else:
            some = sorted(self._chance.sample(keys, 4))
            for key, (_, value) in zip(some, await txn.get_locked(some)):
                self._note_read(record, key, value)

    async def _write(self, client: int) -> None:
        chance = self._chance
        record = self.records["ingests"].begin(client)
        keys = chance.sample(AREA_KEYS[self._area()], chance.choice((1, 1, 2, 3)))
        how = chance.choice(("blindly", "blindly", "insert", "read", "locks", "scan"))
        is_removal = chance.random() < 0.2
        read_area, pause_s = self._area(), chance.choice((0.01, 0.03, 0.1, 0.3))
        if how == "scan":
            # Write to an area that other clients do not use now.
            keys = chance.sample(AREA_KEYS[(self._newest + AREAS // 2) % AREAS], 2)

        async def act(txn: KvTransaction) -> None:
            if how == "locks":
                for key, (_, found) in zip(sorted(keys), await txn.get_locked(sorted(keys))):
                    self._note_read(record, key, found)
            elif how == "read":
                for key in keys:
                    self._note_read(record, key, (await txn.get([key]))[0])
            elif how == "scan":
                # The commit must refresh this read, and so find rows that were committed after it.
                await self._read_area(txn, record, read_area, "scan")
                await trio.sleep(pause_s)
                await self._at[record.number].transactions.begin().get(keys)  # so that it cannot commit where it has read
            for key in keys:
                value = None if is_removal and how != "insert" else self._value(record)
                if how == "insert":
                    record.ops.append(Insert(number_of(key), value))
                    txn.insert(key, encode(value))
                else:
                    self._put(txn, record, key, value)
                if txn.is_full:
                    await txn.flush()

        await self._transact("ingests", client, record, act, PATIENCE_S)

    async def _clear(self, client: int) -> None:
        """Delete all rows of an area, usually one that ingests will use next."""
        record = self.records["ingests"].begin(client)
        area = (self._newest + self._chance.choice((-1, 1, 2, 3, 4))) % AREAS

        async def act(txn: KvTransaction) -> None:
            await self._read_area(txn, record, area, "scan")
            for op in record.ops[:]:
                if isinstance(op, Read) and op.value is not None:
                    key = next(key for key in AREA_KEYS[area] if number_of(key) == op.key)
                    self._put(txn, record, key, None)

        await self._transact("ingests", client, record, act, PATIENCE_S)

    async def _split(self, _: int) -> None:
        chance, node = self._chance, self._some_node()
        if node is None or self._splits >= SPLITS_MAX or chance.random() < 0.5:
            return
        key = key_of(chance.randrange(RANGES), self._area(), chance.choice((0, *range(ROWS))))
        self._splits += 1
        right = RangeId(RIGHT_RANGES + self._splits)
        node.nursery.start_soon(self._ask_split, node, key, right)

    async def _ask_split(self, node: SimNode, key: bytes, right: RangeId) -> None:
        for _ in range(3):  # a block intent that prevents the split is soon resolved
            try:
                await node.router.send(key, lambda desc: SplitRequest(desc.range_id, key, right), deadline_s=2.0)
            except KvError as error:
                self._events[f"not split among rows of ingests: {type(error.detail).__name__}"] += 1
                await trio.sleep(0.2)
            else:
                self._events["split among rows of ingests"] += 1
                return

    async def _collect(self, _: int) -> None:
        key = key_of(self._chance.randrange(RANGES), self._area(), 0)
        for host in self._hosts:
            if host.node is not None and not host.node.is_frozen:
                host.node.nursery.start_soon(host.node.collect_garbage, key, GARBAGE_S)

    def _some_node(self) -> SimNode | None:
        nodes = [host.node for host in self._hosts if host.node is not None and not host.node.is_frozen]
        return self._chance.choice(nodes) if nodes else None

    # ---- How they do it ----

    def _value(self, record: Pending) -> int:
        """Return a value that no other attempt writes.  The next higher value is also free for this attempt."""
        return (record.number * (ATTEMPTS_MAX + 1) + len(self._attempts.get(record.number, ()))) * 2

    def _put(self, txn: KvTransaction, record: Pending, key: bytes, value: int | None) -> None:
        record.ops.append(Write(number_of(key), value))
        if value is None:
            txn.delete(key)
        else:
            txn.put(key, encode(value))

    @staticmethod
    def _note_read(record: Pending, key: bytes, value: bytes | None) -> None:
        record.ops.append(Read(number_of(key), number_in(value)))

    async def _run(
        self,
        node: SimNode,
        asked: Asked,
        record: Pending,
        act: Callable[[KvTransaction], Awaitable[None]],
        attempts: int,
        past_ms: int,
    ) -> None:
        start_ts = read_ts = None
        answer: int | Exception = 0
        self._at[record.number] = node
        tried = self._attempts[record.number] = []
        if past_ms and node.oracle.latest > past_ms << COUNTER_BITS:
            read_ts = Timestamp(node.oracle.latest - (past_ms << COUNTER_BITS))
        for attempt in range(min(attempts, ATTEMPTS_MAX)):
            record.restart()
            txn = node.transactions.begin(read_ts=read_ts, start_ts=start_ts)
            tried.append(txn)
            try:
                await act(txn)
                answer = await txn.commit()
            except TransactionRetryError as error:
                answer, start_ts = error, txn.start_ts
                await txn.rollback()
                if attempt + 1 < attempts:
                    continue
            except (PortError, DataCorruptedError, GivenUp) as error:
                answer = error
                await txn.rollback()
            except InvalidParameterError as error:
                answer = TooOld(str(error)) if read_ts is not None and self._is_collectable(read_ts) else error
                await txn.rollback()
            except Exception as error:  # the client raises it again
                answer = error
            break
        self._laying.pop(record.number, None)
        asked.answer = answer
        asked.done.set()

    def _note(self, kind: str, record: Pending, answer: int | Exception) -> None:
        if isinstance(answer, (KeyExistsError, GivenUp)):
            self.records[kind].fail(record, str(answer))
            self._events[f"{kind}: {type(answer).__name__}"] += 1
        else:
            super()._note(kind, record, answer)

    # ---- The end ----

    async def read_all(self, node: SimNode) -> None:
        for area in range(AREAS):
            record = self.records["ingests"].begin(WORKERS)
            txn = node.transactions.begin()
            await self._read_area(txn, record, area, "scan")
            self.records["ingests"].ok(record, await txn.commit())
            self.trace.append(record.ops[:])

    def check(self, about: str, keep: Path | None) -> None:
        """Check the history with the real outcome of each transaction.  Raises Violation."""
        history = self._history(about)
        refuse(versions.check(history, self._past), history, keep)

    def _history(self, about: str) -> History:
        history = self.records["ingests"].history(f"ingests of {about}")
        return History([self._known(txn) for txn in history.txns], history.about)

    def _known(self, txn: Txn) -> Txn:
        """Return a transaction with its real commit timestamp.  Raises Violation if its client got another outcome."""
        *earlier, last = [self._facts.committed.get(each.attempt) for each in self._attempts.get(txn.number, ())] or [None]
        if any(ts is not None for ts in earlier):
            raise Violation(f"{txn} was run again, though an attempt was committed: {earlier}")
        if txn.outcome is Outcome.FAIL and last is not None:
            raise Violation(f"{txn} was refused ({txn.error}), and is committed at {last}")
        if txn.outcome is Outcome.OK and last is not None and last != txn.ts:
            raise Violation(f"{txn} is committed at {last}")
        return msgspec.structs.replace(txn, ts=last) if txn.outcome is Outcome.INFO else txn

    async def check_rest(self) -> None:
        """Check that no block intents are left, and that all blocks are valid.  Raises Violation."""
        end = self._heap.now + REST_S
        while any(replica.machine.provisional for host in self._hosts for replica in replicas_of(host)):
            if self._heap.now > end:
                raise Violation(f"block intents are left after {REST_S} s")
            await trio.sleep(0.5)
        for host in self._hosts:
            _check_blocks(host)
        self._events["at rest"] += 1


def replicas_of(host: Host) -> list[Replica]:
    """Return the replicas of a host that is up."""
    return [] if host.node is None else list(host.node.store._replicas.values())


def _check_blocks(host: Host) -> None:
    """Check that the blocks of a host are valid, and that each chunk belongs to one.  Raises Violation."""
    blocks, named = Blocks(host.engine), set[bytes]()
    for replica in replicas_of(host):
        if replica.is_written and replica.damage is None:
            verify(blocks, replica.descriptor.span)
        entries = list(blocks.entries(replica.descriptor.span))
        named |= {chunk_key(owner.last_key, slot) for entry in entries for owner, slot in entry.all_slots()}
    for keys, _ in host.engine.scan(Family.BLOCK, b"", KEY_MAX):
        for key in keys:
            if key not in named:
                raise Violation(f"node {host.node_id} has a chunk that belongs to no block: {key.hex()}")
