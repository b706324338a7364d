"""One store, with short forms of its requests."""

from collections.abc import Awaitable, Callable

import pytest

from dsdb.kv.errors import KvError, KvErrorDetail
from dsdb.kv.ids import AttemptId, RangeId
from dsdb.kv.requests import CommitRequest, Request, Write
from dsdb.storage.timestamp import Timestamp
from dsdb.store import Store, StoreConfig
from tests.store.store_cluster import Cluster, simulate

TABLES = RangeId(2)
A, B, C = b"\x10a", b"\x10b", b"\x10c"


class Desk:
    """One store, with short forms of requests."""

    def __init__(self, cluster: Cluster, store: Store) -> None:
        self.cluster = cluster
        self.store = store

    def now(self) -> Timestamp:
        return self.cluster.oracle.issue()

    def commit(self, *writes: Write, attempt: AttemptId | None = None, **more: object) -> CommitRequest:
        more.setdefault("first_ts", self.now())
        more.setdefault("ts", None)
        return CommitRequest(range_id=TABLES, attempt=attempt or self.cluster.new_attempt(), writes=writes, **more)  # type: ignore[arg-type]

    async def refusal(self, request: Request) -> KvErrorDetail:
        with pytest.raises(KvError) as caught:
            await self.store.serve(request)
        return caught.value.detail


def on_one_store(body: Callable[[Desk], Awaitable[None]], config: StoreConfig | None = None) -> None:
    async def run(cluster: Cluster) -> None:
        await body(Desk(cluster, await cluster.wait_leaseholder(TABLES)))

    simulate(1, run, config=config)
