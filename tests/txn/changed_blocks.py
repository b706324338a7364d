"""Changes rows by block intents on whole nodes, and compares them with a dictionary (rule 48)."""

import random

import numpy as np
import pyarrow as pa
import trio

from dsdb.sql.ports.transactions import Isolation
from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.blocks.provisional import RowAction
from dsdb.storage.columnar.folding.maintenance import verify
from dsdb.storage.columnar.scans.all_versions import plain_entries
from dsdb.storage.datum import Kind
from dsdb.storage.encoding.row_codec import LayoutColumn, RowLayout, codec_for
from dsdb.storage.engine.port import Family
from dsdb.storage.keys import Span
from dsdb.txn import KvTransaction
from tests.storage.small_pages import small_pages
from tests.txn.three_ranges import KEYS, SPAN, Cluster, on_nodes

LAYOUT = RowLayout(layout_id=7, columns=(LayoutColumn(column_id=1, kind=Kind.INT, width=8),))
ROWS = sorted(key[:-1] + b"\x80%03d" % number for key in KEYS[::2] for number in range(40))
"""Keys in three ranges."""
ALL = Span(SPAN.start, ROWS[-1] + b"\xff")
Changes = dict[bytes, int | None]


def value(number: int | None) -> bytes | None:
    return None if number is None else codec_for(LAYOUT).encode([number])


def put(txn: KvTransaction, key: bytes, number: int | None) -> None:
    txn.delete(key) if number is None else txn.put(key, value(number))


async def change(txn: KvTransaction, changes: Changes, new: frozenset[bytes] = frozenset()) -> list[bytes]:
    """Write changes as blocks, and the rows that these leave out one by one.  Return the latter."""
    keys, writer = sorted(changes), txn.block_writer(LAYOUT)
    actions = [RowAction.DELETE if changes[key] is None else RowAction.INSERT if key in new else RowAction.PUT for key in keys]
    columns = [pa.array([changes[key] for key in keys], pa.int64())] if set(actions) != {RowAction.DELETE} else []
    await writer.begin(keys[0], keys[-1])
    left_out = [keys[at] for at in await writer.change(keys, columns, np.array(actions, np.uint8))]
    for key in left_out:
        put(txn, key, changes[key])
    return left_out


async def rows_of(reader, **how) -> dict[bytes, bytes]:
    return {key: stored for key, stored in (await reader.scan_many([(ALL, None, how.get("reverse", False))]))[0] if key not in KEYS}


def stored(model: Changes) -> dict[bytes, bytes]:
    return {key: value(number) for key, number in model.items() if number is not None}


async def commit(cluster: Cluster, changes: Changes) -> int:
    txn = cluster.begin()
    await change(txn, changes, frozenset(changes))
    return await txn.commit()


async def check_replicas(cluster: Cluster) -> None:
    """All replicas have the same versions, sound blocks, and no chunks of block intents."""
    await cluster.is_clean(20)
    await trio.sleep(1)
    versions = []
    for host in cluster.hosts:
        blocks = Blocks(host.engine)
        verify(blocks, ALL)
        chunks = sum(len(keys) for keys, _ in host.engine.scan(Family.BLOCK, *ALL))
        assert chunks == sum(len(entry.all_slots()) for entry in blocks.entries(ALL))
        versions.append([pair for keys, values in plain_entries(blocks, ALL, chunk_rows=100) for pair in zip(keys, values)])
    assert versions[0] == versions[1] == versions[2]


async def random_transaction(cluster: Cluster, chance: random.Random, committed: Changes) -> tuple[int | None, Changes]:
    txn, model = cluster.begin(chance.randrange(3)), dict(committed)
    txn.set_isolation(chance.choice(list(Isolation)))
    savepoints: list[tuple[int, Changes]] = []
    for _ in range(chance.randint(1, 8)):
        txn.begin_statement()
        first = chance.randrange(len(ROWS))
        some = ROWS[first : first + chance.randint(1, 90) : chance.choice((1, 1, 2, 7))]
        deleted_share = chance.choice((0, 0.3, 1))
        changes = {key: None if chance.random() < deleted_share else chance.randrange(1000) for key in some}
        step = chance.choice(("block", "block", "block", "single", "savepoint", "rollback", "reader"))
        if step == "savepoint":
            savepoints.append((txn.savepoint(), dict(model)))
        elif step == "rollback" and savepoints:
            del savepoints[chance.randrange(len(savepoints)) + 1 :]
            txn.rollback_to(savepoints[-1][0])
            model = dict(savepoints[-1][1])
        elif step == "single":
            for key, number in changes.items():
                put(txn, key, number)
            if chance.random() < 0.7:
                await txn.flush()
            model |= changes
        elif step == "reader":
            with txn.reader() as reader:
                await change(txn, changes)
                await txn.flush()
                assert await rows_of(reader) == stored(model)
            model |= changes
        else:
            await change(txn, changes, frozenset(key for key in some if model.get(key) is None))
            model |= changes
        if chance.random() < 0.5:
            assert await rows_of(txn, reverse=chance.random() < 0.5) == stored(model)
            assert await txn.get(some) == [value(model.get(key)) for key in some]
    if chance.random() < 0.2:
        await txn.rollback()
        return None, committed
    return await txn.commit(), model


@small_pages()
def compare_random_transactions(seed: int) -> None:
    """Check that random transactions and historical reads see what single writes would give."""

    async def body(cluster: Cluster) -> None:
        await cluster.wait_balanced()
        chance, model = random.Random(seed), dict.fromkeys(ROWS[:100:2], 0)
        past = {await commit(cluster, model): model}
        for _ in range(12):
            ts, model = await random_transaction(cluster, chance, model)
            past |= {} if ts is None else {ts: model}
            assert await rows_of(cluster.begin(1)) == stored(model)
        await check_replicas(cluster)
        for ts, then in past.items():
            assert await rows_of(cluster.of(cluster.hosts[2]).transactions.begin(read_ts=ts)) == stored(then)

    on_nodes(body)
