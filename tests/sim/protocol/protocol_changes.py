"""Clients of the protocol simulator that change rows by block intents among other rows (rule 48), beside those of `protocol_ingest`.

| client | what it does |
| --- | --- |
| change | runs statements at any isolation level: updates, deletes and inserts as blocks or singly, own reads, savepoints, marks |
| regret, repeat, contend, scatter | the same with few kinds of statements (`SCRIPTS`), which mutants select |
| near | reads an area from the replicas of its gateway |
| follow | reads the changes of an area, as a change stream does |
| depend | reads two areas of one range, and writes there in a one-range commit |
| sift | scans an area, ignores its odd rows (rule 61), and lays changes elsewhere; only runs that name it have it |

Invariants, besides those of `protocol_ingest`:
- Below SERIALIZABLE, a statement overwrites only the versions that it has read.
- A read of changes has exactly the committed versions of its time.
"""

from collections.abc import Iterable, Sequence
from functools import partial
from itertools import count, pairwise
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
import pyarrow as pa
import trio

from dsdb.sql.errors import DataCorruptedError, SqlError
from dsdb.sql.ports.transactions import Isolation
from dsdb.storage.columnar.blocks.provisional import RowAction
from dsdb.storage.keys import Span
from dsdb.storage.timestamp import COUNTER_BITS, Timestamp
from dsdb.txn.transaction import KvTransaction
from tests.checkers import versions
from tests.checkers.history import Insert, Pending, Read, Violation, Write
from tests.sim.protocol.near_reads import scan_near
from tests.sim.protocol.protocol_clients import RANGES, encode, stored
from tests.sim.protocol.protocol_ingest import (
    AREA_KEYS,
    AREAS,
    KINDS,
    PATIENCE_S,
    ROWS,
    GivenUp,
    IngestClients,
    key_of,
    number_in,
    number_of,
    replicas_of,
    span_of,
)
from tests.sim.protocol.protocol_node import LAYOUT, SimNode

STEPS = ("update",) * 5 + ("blindly", "blindly", "singly", "singly", "savepoint", "savepoint", "undo", "undo", "mark", "read")
SCRIPTS = {
    "regret": (("put", "savepoint", "put", "undo"), ("savepoint", "put", "undo", "singly"), ("put", "savepoint", "singly", "undo")),
    "repeat": (("put", "put", "put"), ("put",)),
    "contend": (("update",),),
    "scatter": (("singly", "apart", "apart"),),
}
"""The statements of clients that aim at rollbacks, at replaced rows, at conflicts, and at records with many spans."""
VALUES_MAX = 1_000
"""Values that one attempt may write."""

Changes = dict[bytes, tuple[RowAction, int | None]]


class Followed(NamedTuple):
    """The result of a read of changes."""

    keys: list[bytes]
    after: int
    until: int
    found: set[tuple[int, int, bytes | None]]
    """Number of the key, timestamp, value."""


class ChangeClients(IngestClients):
    """All clients of `protocol_ingest`, and those above."""

    def __init__(self, *args: Any) -> None:
        super().__init__(*args)
        self._acts |= {"change": self._change, "near": self._read_near, "follow": self._follow, "depend": self._depend}
        self._acts |= {"sift": self._sift}
        self._acts |= {name: partial(self._change, scripts=scripts) for name, scripts in SCRIPTS.items()}
        self._choice = (*KINDS, *SCRIPTS, *("change",) * 7, "near", "near", "follow", "depend")
        self._followed: list[Followed] = []

    async def _change(self, client: int, scripts: Sequence[Sequence[str]] = ()) -> None:
        chance = self._chance
        # Most aimed clients use an area of their own, so that they do not spend their time waiting.
        area = client + 1 if scripts and scripts is not SCRIPTS["contend"] and chance.random() < 0.7 else self._area()
        record = self.records["ingests"].begin(client)
        level = chance.choice((Isolation.SERIALIZABLE, *Isolation))
        steps = [chance.choice(STEPS) for _ in range(chance.choice((0, 0, 1, 2, 4, 6)))]
        steps.insert(chance.randint(0, len(steps)), "update")
        steps = list(chance.choice(scripts)) if scripts else steps
        rest_s = chance.choice((0.0, 0.0, 0.0, 0.01, 0.05, *(() if scripts else (0.3, 2.0))))

        async def act(txn: KvTransaction) -> None:
            txn.set_isolation(level)
            self._open[record.number] = area
            self._laying[record.number] = self._at[record.number]
            statements = Statements(self, txn, record, area)
            for step in steps:
                txn.begin_statement()
                await statements.run(step)
            self._others.burst(min(rest_s, 0.1))
            await trio.sleep(rest_s)
            if chance.random() < 0.1:
                raise GivenUp

        await self._transact("ingests", client, record, act, PATIENCE_S * len(steps) + rest_s)
        self._open.pop(record.number, None)

    async def _read_near(self, client: int) -> None:
        record, area = self.records["ingests"].begin(client), self._area()

        async def act(txn: KvTransaction) -> None:
            for letter in range(RANGES):
                found = await scan_near(txn, self._at[record.number], span_of(letter, area))
                for row in range(ROWS):
                    self._note_read(record, key := key_of(letter, area, row), found.get(key))

        await self._transact("ingests", client, record, act, PATIENCE_S)

    async def _follow(self, client: int) -> None:
        record, area, letter = self.records["ingests"].begin(client), self._area(), self._chance.randrange(RANGES)
        span, back_ms = span_of(letter, area), self._chance.choice((100, 2_000, 8_000))

        async def act(txn: KvTransaction) -> None:
            after = Timestamp(max(await txn.read_timestamp() - (back_ms << COUNTER_BITS), 1))
            try:
                await self._read_changes(txn, span, after)
            except SqlError as error:
                if isinstance(error, DataCorruptedError) or not self._is_collectable(after):
                    raise
                raise GivenUp from error

        await self._transact("ingests", client, record, act, PATIENCE_S)

    async def _read_changes(self, txn: KvTransaction, span: Span, after: Timestamp) -> None:
        until, found = await txn.read_timestamp(), set[tuple[int, int, bytes | None]]()
        async for batch in txn.changes(span, after, until):
            found |= set(zip(map(number_of, batch.keys), batch.timestamps, batch.values))
        self._followed.append(Followed([key for keys in AREA_KEYS for key in keys if span.contains(key)], after, until, found))

    async def read_all(self, node: SimNode) -> None:
        """Also read all versions that were not collected."""
        await super().read_all(node)
        for letter in range(RANGES):
            after = max(replica.machine.state.threshold for host in self._hosts for replica in replicas_of(host))
            span = Span(key_of(letter, 0, 0), key_of(letter, AREAS, 0))
            await self._read_changes(node.transactions.begin(), span, Timestamp(max(after, 1)))

    async def _depend(self, client: int) -> None:
        chance, record = self._chance, self.records["ingests"].begin(client)
        letter, area = chance.randrange(RANGES), self._area()
        written = key_of(letter, (area + AREAS // 2) % AREAS, chance.randrange(ROWS))
        parts = [((area - 1) % AREAS, 0), (area, chance.randrange(ROWS))]

        async def act(txn: KvTransaction) -> None:
            for each, first in parts:
                found = dict(await txn.scan(Span(key_of(letter, each, first), key_of(letter, each, ROWS))))
                for row in range(first, ROWS):
                    self._note_read(record, key := key_of(letter, each, row), found.get(key))
            await trio.sleep(chance.choice((0.01, 0.05, 0.2)))
            await self._at[record.number].transactions.begin().get([written])  # so that it cannot commit where it has read
            self._put(txn, record, written, self._value(record))

        await self._transact("ingests", client, record, act, PATIENCE_S)

    async def _sift(self, client: int) -> None:
        chance, record = self._chance, self.records["ingests"].begin(client)
        letter, area = chance.randrange(RANGES), self._area()
        wanted = [key_of(letter, area, row) for row in range(0, ROWS, 2)]

        async def first_wanted(rows: Sequence[tuple[bytes, bytes]]) -> bytes | None:
            return next((key for key, _ in rows if key in wanted), None)

        async def act(txn: KvTransaction) -> None:
            with txn.unrecorded() as reads:
                found = dict(await txn.scan(span_of(letter, area)))
            reads.keep(first_wanted)
            for key in wanted:
                self._note_read(record, key, found.get(key))
            await trio.sleep(chance.choice((0.01, 0.05, 0.2)))
            elsewhere = (area + AREAS // 2) % AREAS
            await self._at[record.number].transactions.begin().get(AREA_KEYS[elsewhere])  # so that it cannot commit where it has read
            await Statements(self, txn, record, elsewhere).run("put")

        await self._transact("ingests", client, record, act, PATIENCE_S)

    def check(self, about: str, keep: Path | None) -> None:
        """Also check the reads of changes.  Raises Violation."""
        super().check(about, keep)
        rows = versions.Rows(self._history(about))
        for keys, after, until, found in self._followed:
            committed = {
                (number, version.ts, None if version.value is None else encode(version.value))
                for number in map(number_of, keys)
                for version in rows.versions.get(number, ())
                if after < version.ts <= until
            }
            if found != committed:
                raise Violation(f"a read of changes differs from the versions: {sorted(map(str, found ^ committed))}")


class Statements:
    """The statements of one attempt that changes rows.  Its record gets only the reads that its commit must keep true."""

    def __init__(self, clients: ChangeClients, txn: KvTransaction, record: Pending, area: int) -> None:
        self._clients, self._txn, self._record, self._area = clients, txn, record, area
        self._chance = clients._chance
        # Other clients write positive values.
        self._values = count(-clients._value(record) * VALUES_MAX - 1, -1)
        self._savepoints: list[tuple[int, int]] = []
        """Each with the number of operations before it."""
        self._letters = self._chance.sample(range(RANGES), self._chance.choice((1, 1, 2, 3)))

    async def run(self, step: str) -> None:
        """Run one statement."""
        txn, ops = self._txn, self._record.ops
        if step == "savepoint":
            self._savepoints.append((txn.savepoint(), len(ops)))
        elif step == "undo" and self._savepoints:
            del self._savepoints[self._chance.randrange(len(self._savepoints)) + 1 :]
            txn.rollback_to(self._savepoints[-1][0])
            del ops[self._savepoints[-1][1] :]
        elif step == "singly":
            self.write_singly(self.changes(self._some_keys()[:3], {}))
            if self._chance.random() < 0.6:
                await txn.flush()
        elif step in ("put", "apart"):
            self._area = (self._area + (step == "apart")) % AREAS
            await self.lay(self.changes(self._some_keys(), {}, may_guess=False))
        elif step == "mark":
            await self._change_under_a_reader()
        elif step == "read":
            self._note_reads(await self._read(txn, self._some_keys()), (), len(ops))
        else:
            keys = self._some_keys()
            found = await self.read_for_writing(keys) if step == "update" else {}
            await trio.sleep(self._chance.choice((0, 0, 0.01, 0.1)))
            await self.lay(self.changes(keys, found))

    async def read_for_writing(self, keys: list[bytes]) -> dict[bytes, bytes | None]:
        """Read the keys that the statement is about to write."""
        found = await self._read(self._txn, keys)
        self._note_reads(found, keys, len(self._record.ops))
        return found

    async def _change_under_a_reader(self) -> None:
        """Change rows while a reader at a mark reads them, as the source of a large statement does."""
        keys, before = self._some_keys(), len(self._record.ops)
        results: list[dict[bytes, bytes | None] | Exception] = []

        async def read(reader: Any, pause_s: float) -> None:
            await trio.sleep(pause_s)
            try:
                results.append(await self._read(reader, keys))
            except Exception as error:  # raised again below
                results.append(error)

        await self._txn.flush()
        await self._read(self._txn, keys)
        with self._txn.reader() as reader:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(read, reader, self._chance.choice((0.002, 0.01, 0.05)))
                try:
                    await self.lay(self.changes(keys, {}))
                    await self._txn.flush()
                except Exception as error:  # raised again below
                    results.insert(0, error)
            await read(reader, 0)
        for result in results:
            if isinstance(result, Exception):
                raise result
            self._note_reads(result, keys, before)

    def _some_keys(self) -> list[bytes]:
        chance, keys = self._chance, list[bytes]()
        for letter in self._letters:
            first, last = sorted(chance.sample(range(ROWS), 2))
            share = chance.choice((0.3, 0.7, 1.0))
            keys += [key_of(letter, self._area, row) for row in range(first, last + 1) if row == last or chance.random() < share]
            if chance.random() < 0.1:
                keys.append(key_of(letter, (self._area + 1) % AREAS, chance.randrange(ROWS)))
        return sorted(keys)

    async def _read(self, reader: Any, keys: list[bytes]) -> dict[bytes, bytes | None]:
        how = self._chance.choice(("keys", "keys", "scan", "back", "near", "locks"))
        if how == "locks" and reader is self._txn and reader.isolation is Isolation.SERIALIZABLE:
            return {key: value for key, (_, value) in zip(keys, await reader.get_locked(keys))}
        if how in ("keys", "locks"):
            return dict(zip(keys, await reader.get(keys)))
        found: dict[bytes, bytes] = {}
        for index in sorted({key[:-3] for key in keys}):
            own = [key for key in keys if key.startswith(index)]
            span = Span(own[0], own[-1] + b"\x00")
            if how == "near" and reader is self._txn:
                found |= await scan_near(reader, self._clients._at[self._record.number], span)
            else:
                found |= await reader.scan(span, reverse=how == "back")
        return {key: found.get(key) for key in keys}

    def _own(self, end: int) -> dict[int, Any]:
        """Return the attempt's writes among its first operations."""
        return {op.key: op.value if isinstance(op, Write) else op.group for op in self._record.ops[:end] if isinstance(op, (Write, Insert))}

    def _note_reads(self, found: dict[bytes, bytes | None], written: Iterable[bytes], place: int) -> None:
        """Put reads at a place among the operations.  written: the keys that the same statement writes."""
        kept = {*self._own(place), *map(number_of, written)}
        is_serializable = self._txn.isolation is Isolation.SERIALIZABLE
        reads = [Read(number_of(key), number_in(value)) for key, value in found.items()]
        self._record.ops[place:place] = [read for read in reads if is_serializable or read.key in kept]

    def changes(self, keys: list[bytes], found: dict[bytes, bytes | None], *, may_guess: bool = True) -> Changes:
        """Choose an action for each key, and record it.  found: the values that were read.  may_guess: insert rows that may exist."""
        chance, own, changes = self._chance, self._own(len(self._record.ops)), Changes()
        deleted_share, guesses = chance.choice((0, 0, 0.3, 1)), may_guess and chance.random() < 0.2
        for key in keys:
            number = number_of(key)
            is_absent = found[key] is None if found else own[number] is None if number in own else guesses
            if chance.random() < deleted_share:
                changes[key] = RowAction.DELETE, None
            else:
                changes[key] = RowAction.INSERT if is_absent and chance.random() < 0.9 else RowAction.PUT, next(self._values)
            action, value = changes[key]
            self._record.ops.append((Insert if action is RowAction.INSERT else Write)(number, value))
        return changes

    async def lay(self, changes: Changes, *, may_flush: bool = True) -> None:
        """Write changes as blocks, and the rows that these leave out singly."""
        chance, keys, writer = self._chance, sorted(changes), self._txn.block_writer(LAYOUT)
        left_out = keys
        if writer is not None:
            await writer.begin(keys[0], keys[-1])
            bounds = {place for place in range(1, len(keys)) if keys[place][:-3] != keys[place - 1][:-3] or chance.random() < 0.1}
            left_out = []
            for begin, end in pairwise([0, *sorted(bounds), len(keys)]):
                part = keys[begin:end]
                values = [None if (value := changes[key][1]) is None else stored(encode(value)) for key in part]
                columns = [pa.array(values, pa.binary())] if any(values) else []
                actions = np.array([changes[key][0] for key in part], np.uint8)
                left_out += [part[place] for place in await writer.change(part, columns, actions)]
        self.write_singly({key: changes[key] for key in left_out})
        if may_flush and chance.random() < 0.5:
            await self._txn.flush()

    def write_singly(self, changes: Changes) -> None:
        """Buffer changes."""
        for key, (action, value) in changes.items():
            if value is None:
                self._txn.delete(key)
            else:
                (self._txn.insert if action is RowAction.INSERT else self._txn.put)(key, encode(value))
