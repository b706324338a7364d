"""Two tables with the same history, of which only one is folded into blocks."""

import random
from collections.abc import Awaitable, Callable, Iterable
from typing import Any

import trio

from dsdb.kv.errors import Conflict, KeyExists, KvError
from dsdb.kv.ids import RangeId
from dsdb.kv.intent_requests import PrewriteRequest, TxnMeta
from dsdb.kv.requests import BumpReply, CommitReply, CommitRequest, SplitRequest, Write
from dsdb.storage.encoding.row_codec import codec_for
from dsdb.storage.engine.port import Family
from dsdb.storage.keys import Span, index_prefix, prefix_span
from dsdb.storage.timestamp import Timestamp
from dsdb.store import Store
from tests.store.maintenance.folded_table import LAYOUT, RESTED_S, TABLES, Known, blocks_on
from tests.store.store_cluster import Cluster

FOLDED, PLAIN = 7, 8
"""Tables.  The store does not know the layout of the second, and so does not fold it."""
PLAIN_RANGE = RangeId(11)
RANGES = {FOLDED: TABLES, PLAIN: PLAIN_RANGE}
ROWS = 48


def key(table: int, number: int) -> bytes:
    return index_prefix(1, table, 1) + b"\x88" + number.to_bytes(4, "big")


def row(number: int) -> bytes:
    return codec_for(LAYOUT).encode((number, f"text {number % 3}"))


class Twins:
    """Sends each request to both tables, and compares the answers."""

    def __init__(self, cluster: Cluster, store: Store) -> None:
        self.cluster = cluster
        self.store = store
        self.chance = random.Random(7)
        self.moments: list[Timestamp] = []
        self.own = {table: TxnMeta(cluster.new_attempt(), key(table, 0), self.now()) for table in RANGES}

    def now(self) -> Timestamp:
        return self.cluster.oracle.issue()

    async def ask(self, make: Callable[[int], Awaitable[Any]]) -> Any:
        """Return the answer of both tables, without their table number."""
        said = []
        for table in (FOLDED, PLAIN):
            try:
                found = await make(table)
            except KvError as error:
                found = error.detail
            said.append(self._told(found))
        assert said[0] == said[1]
        return said[0]

    def _told(self, found: Any) -> Any:
        match found:
            case bytes():
                return found.replace(index_prefix(1, PLAIN, 1), index_prefix(1, FOLDED, 1))
            case CommitReply() | BumpReply():
                return type(found).__name__
            case Conflict():
                # Either table may report another one of several conflicts.
                return (type(found).__name__,)
            case KeyExists():
                return type(found).__name__, self._told(found.key)
            case _ if hasattr(found, "__struct_fields__"):
                told = [self._told(getattr(found, name)) for name in found.__struct_fields__ if name != "ts" and not name.endswith("_ts")]
                return type(found).__name__, told
            case tuple() | list():
                return [self._told(each) for each in found]
            case _:
                return found

    async def commit(self, writes: Iterable[tuple[int, int | None]], *, absent: bool = False, **more: Any) -> Any:
        rows = list(writes)

        def request(table: int) -> Awaitable[Any]:
            sent = tuple([Write(key(table, at), None if value is None else row(value), must_be_absent=absent) for at, value in rows])
            spans = tuple([self.span(table, *bounds) for bounds in more.get("reads", ())])
            options = {"ts": None, **more, "reads": spans}
            return self.store.serve(CommitRequest(RANGES[table], self.cluster.new_attempt(), self.now(), writes=sent, **options))

        return await self.ask(request)

    @staticmethod
    def span(table: int, first: int, end: int) -> Span:
        return Span(key(table, first), key(table, end))

    def some_ts(self) -> Timestamp:
        return self.chance.choice([*self.moments, self.moments[-1], self.now()])


async def history(cluster: Cluster) -> Twins:
    """Fill both tables, fold the first, and write newer rows to both."""
    for store in cluster.network.stores.values():
        store.folding.layouts = Known()
    store = await cluster.wait_leaseholder(TABLES)
    await store.serve(SplitRequest(TABLES, index_prefix(1, PLAIN, 1), PLAIN_RANGE))
    await cluster.wait_leaseholder(PLAIN_RANGE)
    twins = Twins(cluster, store)
    for step in (1, 3, 5):
        twins.moments.append(twins.now())
        await twins.commit([(at, at * 10 + step) for at in range(0, ROWS, step)])
        await twins.commit([(at, None) for at in range(step, ROWS, 11)])
    twins.moments.append(twins.now())
    await trio.sleep(RESTED_S)
    assert blocks_on(cluster, 1, prefix_span(index_prefix(1, FOLDED, 1))) > 1
    assert not list(cluster.engines[store.identity.store_id].scan(Family.DELTA, *prefix_span(index_prefix(1, FOLDED, 1))))
    assert not blocks_on(cluster, 1, prefix_span(index_prefix(1, PLAIN, 1)))
    return twins


async def write_over(twins: Twins) -> None:
    await twins.commit([(at, at + 5000) for at in range(0, ROWS, 7)])
    twins.moments.append(twins.now())
    await twins.commit([(at, None) for at in range(4, ROWS, 9)])
    await twins.commit([(at, at) for at in range(ROWS, ROWS + 4)])
    twins.moments.append(twins.now())

    def prewrite(table: int) -> Awaitable[Any]:
        keys, values = (key(table, 3), key(table, 20), key(table, ROWS + 9)), (row(3), None, row(9))
        return twins.store.serve(PrewriteRequest(RANGES[table], twins.own[table], twins.now(), keys, values))

    await twins.ask(prewrite)
