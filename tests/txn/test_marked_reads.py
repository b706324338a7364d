"""Gets, scans of many spans and stages see the right writes of their transaction: the newest, or those at a reader's mark (rule 35)."""

import random
from contextlib import ExitStack
from typing import Any

import pytest

import dsdb
from dsdb.kv.ids import RangeId
from dsdb.kv.requests import ScanRequest, SplitRequest
from dsdb.sql.ports.stages import LeafStage, TableScan
from dsdb.sql.ports.transactions import SpanScan, TransactionRetryError
from dsdb.storage.keys import TABLE_PREFIX, Span
from dsdb.storage.versions import own_write
from dsdb.store.requests.local_reads import LocalReads
from dsdb.txn import KvTransaction
from tests.flow.integer_rows import LAYOUT, encode
from tests.seeds import counts
from tests.txn.three_ranges import Cluster, duckdb_in_the_loop, on_nodes  # noqa: F401 (a fixture)

KEYS = [TABLE_PREFIX + bytes([220, number]) for number in range(1, 13)]
SPAN = Span(KEYS[0], TABLE_PREFIX + bytes([221]))
STAGE = LeafStage(scan=TableScan(spans=(SPAN,), layouts=(LAYOUT,), columns=LAYOUT.columns, names=("c",)))
Rows = dict[bytes, int]


async def split(cluster: Cluster, key: bytes) -> None:
    """Split at the second node, so that the first one has stale descriptors."""
    await cluster.wait_balanced()  # a range refuses a split while its replicas are being changed
    await cluster.of(cluster.hosts[1]).router.send(key, lambda desc: SplitRequest(desc.range_id, key, RangeId(600 + key[-1])))


async def store(cluster: Cluster, rows: Rows) -> None:
    txn = cluster.begin()
    for key, number in rows.items():
        txn.put(key, encode([number]))
    await txn.commit()


async def check(cluster: Cluster, chance: random.Random, reader: Any, rows: Rows) -> None:
    """Read in one of three ways, and compare."""
    values = {key: encode([number]) for key, number in sorted(rows.items())}
    way = chance.randrange(4)
    if way == 0:
        batches = [batch async for batch in cluster.of(cluster.hosts[0]).gatherer.run(STAGE, reader)]
        assert sorted(number for batch in batches for number in batch["c"].to_pylist()) == sorted(rows.values())
    elif way == 1:
        spans = [Span(*sorted(chance.choices([*KEYS, SPAN.end], k=2))) for _ in range(5)]
        scans = [SpanScan(span, chance.choice((0, 1, 2, 99)), chance.random() < 0.5) for span in spans]
        wanted = [sorted((row for row in values.items() if span.contains(row[0])), reverse=back)[:limit] for span, limit, back, *_ in scans]
        assert await reader.scan_many(scans) == wanted
    else:
        keys = chance.sample(KEYS, chance.choice((1, 6)))
        assert await reader.get(keys) == [values.get(key) for key in keys]


async def random_transaction(cluster: Cluster, chance: random.Random, rows: Rows) -> Rows:
    """Write, flush, roll back and open readers at random, and commit.  Return the rows."""
    txn = cluster.begin()
    # Savepoints and readers nest.
    nested: list[tuple[Any, ExitStack | None, Rows]] = []
    for _ in range(50):
        step = chance.choice(["write"] * 4 + ["read"] * 3 + ["flush", "flush", "savepoint", "reader", "end", "end"])
        if step == "write":
            for key in chance.sample(KEYS, 3):
                rows = {**rows, key: chance.randrange(10**9)}
                txn.put(key, encode([rows[key]]))
            txn.delete(key := chance.choice(KEYS))
            rows.pop(key, None)
        elif step == "read":
            await check(cluster, chance, *chance.choice([(txn, rows), *[(reader, seen) for reader, stack, seen in nested if stack]]))
        elif step == "flush":
            await txn.flush()
        elif step == "savepoint":
            nested.append((txn.savepoint(), None, rows))
        elif step == "reader":
            stack = ExitStack()
            nested.append((stack.enter_context(txn.reader()), stack, rows))
        elif nested:
            savepoint, opened, before = nested.pop()
            if opened is None:
                txn.rollback_to(savepoint)
                txn.release(savepoint)
                rows = before
            else:
                opened.close()
    await txn.commit()
    return rows


def random_transactions(transactions: int) -> None:
    async def body(cluster: Cluster) -> None:
        chance, rows = random.Random(1), dict(zip(KEYS[::2], range(6)))
        await store(cluster, rows)
        for number in range(transactions):
            if number in (1, 3):
                await split(cluster, KEYS[2 * number + 1])
            if number == transactions // 2:
                # From here on, read as ranges with columnar blocks do.
                for host in cluster.hosts:
                    for replica in cluster.of(host).store._replicas.values():
                        replica.has_blocks = True
            await check(cluster, chance, cluster.begin(), rows)
            rows = await random_transaction(cluster, chance, rows)
        assert await cluster.begin().scan(SPAN) == [(key, encode([number])) for key, number in sorted(rows.items())]

    on_nodes(body)


@pytest.mark.parametrize("transactions", counts(quick=6, long=30))
def test_each_reader_sees_the_writes_before_its_mark(transactions: int) -> None:
    random_transactions(transactions)


MUTANTS = {
    "dsdb.storage.mvcc.own_write": lambda intent, _: own_write(intent, None),
    "dsdb.storage.visible_rows.own_write": lambda intent, _: own_write(intent, None),
    "dsdb.storage.columnar.scans.overlay.own_write": lambda intent, _: own_write(intent, None),
    "dsdb.store.shared.snapshot_scan.SnapshotScan.hide_writes_above": lambda *_: None,
    "dsdb.txn.buffer.WriteBuffer.get": lambda buffer, key, mark=None: buffer.by_key.get(key),
}
"""Gets, scans, stages and the buffer that ignore the mark."""


@pytest.mark.long
@pytest.mark.parametrize("name", MUTANTS)
def test_a_read_that_ignores_its_mark_is_noticed(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(name, MUTANTS[name])
    with pytest.RaisesGroup(AssertionError, flatten_subgroups=True):
        random_transactions(40)


def test_a_write_between_a_rollback_and_a_savepoint_replaces_the_flushed_one() -> None:
    async def body(cluster: Cluster) -> None:
        txn = cluster.begin()
        first = txn.savepoint()
        txn.put(KEYS[0], b"rolled back")
        await txn.flush()
        txn.rollback_to(first)
        txn.put(KEYS[0], b"kept")
        txn.savepoint()
        await txn.commit()
        assert await cluster.begin().get(KEYS[:1]) == [b"kept"]

    on_nodes(body)


def test_scans_share_one_request_for_each_range_and_conflict_only_where_they_read(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(cluster: Cluster) -> None:
        await store(cluster, dict.fromkeys(KEYS, 0))
        await split(cluster, KEYS[6])
        scans = [SpanScan(Span(KEYS[at], KEYS[at + 2]), 1, reverse=at > 5) for at in (0, 3, 6, 9)]
        await cluster.begin().scan_many(scans)
        router, sent = cluster.of(cluster.hosts[0]).router, []
        begin_at = router.begin_at
        monkeypatch.setattr(router, "begin_at", lambda entry, request, limit_s: sent.append(request) or begin_at(entry, request, limit_s))
        for is_local in True, False:
            txn = cluster.begin()
            with monkeypatch.context() as patch:
                if not is_local:
                    patch.setattr(LocalReads, "scan", lambda *_: None)
                assert [key for [(key, _)] in await txn.scan_many(scans)] == [KEYS[0], KEYS[3], KEYS[7], KEYS[10]]
        assert [len(request.more) for request in sent if isinstance(request, ScanRequest) and request.attempt == txn.attempt] == [1, 1]
        for changed, is_read in ((KEYS[4], False), (KEYS[9], False), (KEYS[3], True), (KEYS[10], True)):
            txn = cluster.begin()
            await txn.scan_many(scans)
            await store(cluster, {changed: 1, KEYS[2]: 1})
            txn.put(KEYS[2], encode([2]))
            if is_read:
                with pytest.raises(TransactionRetryError):
                    await txn.commit()
            else:
                await txn.commit()

    on_nodes(body)


@pytest.mark.parametrize("executor", ["rows", "engine"])
def test_a_query_reads_blocks_as_they_were_while_its_writes_in_with_are_flushed(executor: str, monkeypatch: pytest.MonkeyPatch) -> None:
    with dsdb.connect(autocommit=True) as connection:
        connection.execute("CREATE TABLE t (id INT PRIMARY KEY, v INT NOT NULL)")
        connection.execute("INSERT INTO t SELECT n, 1 FROM generate_series(1, 5000) AS numbers(n)")
        monkeypatch.setattr(KvTransaction, "is_full", property(lambda txn: len(txn.buffer) > 20))
        connection.execute(f"SET executor = {executor}")
        connection.execute("BEGIN")
        connection.execute("UPDATE t SET v = 2 WHERE id <= 100")
        found = connection.execute("""
            WITH changed AS (UPDATE t SET v = 9 WHERE id BETWEEN 51 AND 150 RETURNING id)
            SELECT count(*), sum(v) FROM t WHERE id <= (SELECT max(id) + 50 FROM changed)
        """)
        assert found.fetchall() == [(200, 300)]
        assert connection.execute("SELECT count(*), sum(v) FROM t").fetchall() == [(5000, 5850)]
