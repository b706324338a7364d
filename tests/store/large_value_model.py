"""A model of rows with large values on three stores (rule 67).

A client writes rows singly, as intents and as blocks, with savepoints and aborts.  Its references carry their values, or come from any
earlier version.  Garbage collection runs beside it all the time, and ranges fold, split, merge, change leases and get Raft snapshots.

Invariants:
- Every way to read returns the model's rows, at any timestamp from the threshold on.
- After a last collection, every store has exactly the values of the current rows.
"""

import random
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from typing import Any

import msgspec
import trio

from dsdb.kv.change_requests import ChangesRequest
from dsdb.kv.errors import Conflict, KvError
from dsdb.kv.ids import StoreId
from dsdb.kv.intent_requests import LayBlockRequest, LayChangesRequest, TxnMeta
from dsdb.kv.merge_requests import MergeRequest
from dsdb.kv.requests import CollectGarbageRequest, CommitRequest, ScanRequest, SplitRequest, TransferLeaseRequest, Write
from dsdb.storage.columnar.blocks.provisional import RowAction, encode_rows
from dsdb.storage.columnar.format.directory_entry import Bounds
from dsdb.storage.columnar.scans.merge import Columns
from dsdb.storage.columnar.scans.regions import NO_WRITES
from dsdb.storage.encoding.reference_batches import take_payloads
from dsdb.storage.encoding.references import REFERENCES, decode_references, detach, has_references, stored_form, with_referring
from dsdb.storage.encoding.row_codec import codec_for, decode_batches
from dsdb.storage.timestamp import Timestamp
from tests.checkers.large_values import check_large_values, stored_names
from tests.store.maintenance.folded_table import CONFIG as FOLDING_CONFIG
from tests.store.maintenance.folded_table import LAYOUT, TABLE, TABLES, Known, key
from tests.store.range_changes.merge_steps import RIGHT, attempt_of, freeze
from tests.store.store_cluster import Cluster, simulate
from tests.store.transactions.flush_requests import begin, commit, lay, resolve, roll_back
from tests.store.txn_desk import TxnDesk

KEYS = [key(number) for number in range(8)]
TEXTS = (None, "short", *[letter * 200 for letter in "abc"], random.Random(0).randbytes(100).hex())
CONFIG = msgspec.structs.replace(FOLDING_CONFIG, garbage_chunk_rows=12, fold_block_rows=4, fold_versions_min=3)
FILES = msgspec.structs.replace(CONFIG, snapshot_chunk_bytes=100, snapshot_file_bytes_min=1, log_bytes_max=500)

Rows = Mapping[bytes, bytes | None]
"""Plain rows by key."""


def plain(number: int, text: str | None) -> bytes:
    return codec_for(LAYOUT).encode((number, text))


def detached(row_key: bytes, row: bytes) -> bytes:
    return detach(LAYOUT, row_key, row, 100, inline=())


class Model:
    """One run."""

    def __init__(self, cluster: Cluster, seed: int, events: Counter[str]) -> None:
        self.cluster, self.desk, self.chance, self.events = cluster, TxnDesk(cluster), random.Random(seed), events
        self.states: list[tuple[Timestamp, Rows]] = [(self.desk.now(), {})]
        """The rows after each commit."""
        self.threshold = self.states[0][0]

    async def run(self, steps: int) -> None:
        for _ in range(3):
            await self.write_at_once()
        await self.cluster.replicate(TABLES, [2, 3])
        acts: list[Callable[[], Awaitable[None]]] = [self.write_at_once, self.write_intents] * 5
        for _ in range(steps):
            for store in self.cluster.network.stores.values():
                store.folding.layouts = Known()
            self.threshold = max(self.threshold, self.chance.choice(self.states[-3:])[0])
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self.collect_soon)
                await self.chance.choice([*acts, self.pause, self.move_lease, self.restart, self.split_and_merge])()
            await self.read(*self.chance.choice([state for state in self.states if state[0] >= self.threshold]))
        await self.check_end()

    # ---- Writes ----

    def draw(self) -> tuple[Rows, Rows, bool]:
        """Return some plain rows, the form in which they are sent, and whether that refers to values which may be gone."""
        chance, rows, sent, may_fail = self.chance, {}, {}, False
        for own in sorted(chance.sample(KEYS, chance.choice((1, 3, 8)))):
            row = rows[own] = None if chance.random() < 0.1 else plain(chance.randrange(100), chance.choice(TEXTS))
            sent[own] = row and (detached(own, row) if chance.random() < 0.9 else row)
            state = chance.choice([*self.states[-4:], *self.states[-1:] * 6])
            if chance.random() < 0.4 and (old := state[1].get(own)):
                row = rows[own] = plain(chance.randrange(100), codec_for(LAYOUT).decode(old)[1])
                sent[own], may_fail = stored_form(detached(own, row)), True
        return rows, sent, may_fail

    async def is_accepted(self, write: Awaitable[Any], may_fail: bool) -> bool:
        try:
            await write
        except KvError as error:
            if not (may_fail and isinstance(error.detail, Conflict)):
                raise
            self.events["refused references"] += 1
            return False
        self.events["passed references"] += may_fail
        return True

    async def write_at_once(self) -> None:
        (rows, sent, may_fail), meta = self.draw(), self.desk.meta()
        request = CommitRequest(TABLES, meta.attempt, meta.first_ts, None, tuple([Write(*each) for each in sent.items()]))
        if await self.is_accepted(self.desk.call(KEYS[0], lambda _: request), may_fail):
            self.states.append((self.desk.now(), {**self.states[-1][1], **rows}))

    async def write_intents(self) -> None:
        desk, meta, state = self.desk, self.desk.meta(KEYS[0]), dict(self.states[-1][1])
        await begin(desk, meta, TABLE)
        for sequence in range(2, self.chance.choice((4, 6, 8)), 2):
            (rows, sent, may_fail), marks = self.draw(), self.chance.choice(((), (sequence - 1,)))
            write = self.lay_block if self.chance.random() < 0.5 else lay
            if not (is_open := await self.is_accepted(write(desk, meta, desk.now(), sent, sequence, *marks), may_fail)):
                break
            await self.collect_soon()
            if marks:
                await roll_back(desk, meta, sequence - 1, sequence + 1, TABLE)
            else:
                state |= rows
        await trio.sleep(0.002)
        ts = desk.now() if is_open and self.chance.random() < 0.8 else None
        await (desk.end(meta, None) if ts is None else commit(desk, meta, ts, TABLE))
        await resolve(desk, meta, ts, TABLE)
        await desk.remove(meta)
        if ts is not None:
            self.states.append((ts, state))

    async def lay_block(self, desk: TxnDesk, meta: TxnMeta, ts: Timestamp, sent: Rows, sequence: int, *marks: int) -> None:
        keys, actions = list(sent), bytes([RowAction.PUT if row else RowAction.DELETE for row in sent.values()])
        batch = decode_batches([row or plain(0, None) for row in sent.values()], with_referring({1: LAYOUT}), [*LAYOUT.columns, REFERENCES])
        columns, large = take_payloads(LAYOUT, batch.columns)
        block = LayBlockRequest(TABLES, meta, ts, sequence, keys[0], keys[-1], *encode_rows(keys, LAYOUT, columns), large)
        reply = await desk.call(keys[0], lambda _: LayChangesRequest(TABLES, block, actions, max(marks, default=0), is_checked=False))
        if left_out := {own: sent[own] for own, action in zip(keys, reply.actions) if action == RowAction.NOTHING}:
            await lay(desk, meta, ts, left_out, sequence, *marks)
        self.events["blocks"] += 1

    # ---- Maintenance and faults ----

    async def collect_soon(self) -> None:
        await trio.sleep(self.chance.choice((0, 0, 0.001, 0.01)))
        with suppress(KvError):
            await self.collect()

    async def collect(self) -> None:
        await self.desk.call(KEYS[0], lambda range_id: CollectGarbageRequest(range_id, self.threshold))

    async def pause(self) -> None:
        await trio.sleep(4)

    async def move_lease(self) -> None:
        with suppress(KvError):
            await (await self.desk.store()).serve(TransferLeaseRequest(TABLES, StoreId(self.chance.randint(1, 3))))
        await trio.sleep(0.3)

    async def restart(self) -> None:
        self.cluster.kill(store_id := self.chance.choice(self.cluster.ids))
        await trio.sleep(3)
        await self.write_at_once()
        await self.cluster.restart(store_id)
        await trio.sleep(3)

    async def split_and_merge(self) -> None:
        if self.events["merges"]:
            return
        self.events["merges"] += 1
        await self.desk.call(KEYS[0], lambda _: SplitRequest(TABLES, KEYS[3], RIGHT))
        assert [await self.desk.read(own) for own in KEYS] == [self.states[-1][1].get(own) for own in KEYS]
        await trio.sleep(0.5)
        attempt = attempt_of(self.cluster)
        request = MergeRequest(TABLES, attempt, await freeze(self.cluster, attempt))
        await self.desk.call(KEYS[0], lambda _: request)
        await trio.sleep(0.5)

    # ---- Checks ----

    async def read(self, ts: Timestamp, state: Rows) -> None:
        rows, store = {own: row for own, row in sorted(state.items()) if row}, await self.desk.store()
        assert [await self.desk.read(own, ts) for own in KEYS] == [rows.get(own) for own in KEYS]
        scanned, rest = {}, TABLE
        while rest is not None:
            reply = await store.serve(ScanRequest(TABLES, rest, ts, rows_max=100, bytes_max=500))
            assert sum(map(len, reply.values)) <= 500
            scanned, rest = scanned | dict(zip(reply.keys, reply.values)), reply.resume
        assert scanned == rows
        with await store.scan_snapshot(TABLES, TABLE, ts) as scan:
            assert [row for _, some in scan.chunks() for row in some] == list(rows.values())
            texts, found = {own: codec_for(LAYOUT).decode(row)[1] for own, row in rows.items()}, []
            for step in scan.batches(Columns(LAYOUT.columns, {1: LAYOUT}), NO_WRITES):
                found += [] if step.batch is None else step.batch.column(1).to_pylist()
                assert found == [text for own, text in texts.items() if own < step.end]
            steps = scan.tables(
                Columns(LAYOUT.columns, {1: LAYOUT}, dictionaries=True), NO_WRITES, [Bounds(column_id=2, low="a", high="b")]
            )
            bounded = [text for step in steps if step.batch is not None for text in step.batch.column(1).to_pylist()]
            assert bounded.count(TEXTS[2]) == found.count(TEXTS[2]) or not scan.has_references
        changes = await store.serve(ChangesRequest(TABLES, TABLE, ts, self.desk.now(), with_base=True))
        assert all(any(state.get(own) == row for _, state in self.states) for own, row in zip(changes.keys, changes.values))

    async def check_end(self) -> None:
        self.threshold = self.desk.now()
        await self.collect()
        await self.read(self.threshold, self.states[-1][1])
        check = await (await self.desk.store()).consistency.check(TABLES, is_urgent=True)
        assert [replica.problem for replica in check.replicas] == [""] * 3
        rows = [detached(own, row) for own, row in self.states[-1][1].items() if row]
        for engine in self.cluster.engines.values():
            assert not check_large_values(engine)
            assert stored_names(engine) <= {name for row in rows if has_references(row) for name in decode_references(row).names}


def run_model(seed: int, steps: int = 30) -> Counter[str]:
    """Run one seed, and return the counts of its events."""
    events = Counter[str]()
    simulate(3, lambda cluster: Model(cluster, seed, events).run(steps), seed=seed, config=FILES if seed % 2 else CONFIG)
    return events
