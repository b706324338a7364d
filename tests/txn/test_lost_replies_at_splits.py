"""A commit's reply is lost while its range splits, on whole nodes: the cases of docs/internals/transactions.md.

A transaction writes two keys in range L, and perhaps one in another range, O.  The split leaves both keys on the *left*, falls *between*
them, or takes both to the *right* side, R.  The first copy of the request is *applied* before the split, or arrives *late*, after the end.
"""

from collections import Counter
from contextlib import suppress
from typing import Any

import pytest
import trio

from dsdb.env.pending import Pending
from dsdb.kv.errors import AmbiguousResult, KvError
from dsdb.kv.ids import RangeId
from dsdb.kv.intent_requests import PrewriteRequest, RecordReply, StageRequest
from dsdb.kv.requests import BumpReply, CommitRequest, NodeCommitRequest, OutcomeReply, SplitRequest
from dsdb.rpc import ReplyLost
from dsdb.sql.ports.transactions import AmbiguousCommitError, CommitDisturbedError, Isolation
from tests.txn.rival_writes import A, B, C
from tests.txn.separate_roles import GATEWAY, LEASEHOLDER, ORACLE, move, placed
from tests.txn.three_ranges import Cluster, duckdb_in_the_loop  # noqa: F401 (a fixture)

ROUTES = {
    "range": (CommitRequest, "az"),
    "range, anchor z": (CommitRequest, "za"),
    "node": (NodeCommitRequest, "az"),
    "node, with O": (NodeCommitRequest, "azo"),
    "node, with O, has read": (NodeCommitRequest, "azo"),
    "parallel": (StageRequest, "azo"),
    "prewrite": (PrewriteRequest, "oaz"),
    "two rounds": (StageRequest, "azo"),
    "flushed": (StageRequest, "azo"),
}
"""The request whose reply is lost, and the written keys, the anchor first."""
CUTS = {"left": b"~", "between": b"m", "right": b"0"}
CASES = """
range                  | applied | left    | committed | Commit L
range                  | applied | between | committed | Commit L
range                  | applied | right   | committed | Commit L
range                  | late    | left    | committed | Commit L
range                  | late    | between | replay    | Commit L mismatch, Refuse L refused, …
range                  | late    | right   | committed | Commit L mismatch, Commit R
range, anchor z        | applied | between | committed | Commit L
range, anchor z        | late    | between | replay    | Commit L mismatch, Refuse R refused, …
node                   | applied | left    | committed | Refuse L committed
node                   | applied | between | committed | Refuse L committed
node                   | applied | right   | committed | Refuse L mismatch, Refuse R committed
node                   | late    | left    | committed | Refuse L refused, Commit L
node                   | late    | between | committed | Refuse L refused, Commit L mismatch, Stage L STAGING, Prewrite R, …
node                   | late    | right   | committed | Refuse L mismatch, Refuse R refused, Commit R
node, with O           | applied | left    | committed | Refuse L COMMITTED, …
node, with O           | applied | between | committed | Refuse L COMMITTED, …
node, with O           | applied | right   | committed | Refuse R COMMITTED, …
node, with O           | late    | left    | committed | Refuse L refused, Stage L STAGING, …
node, with O           | late    | between | committed | Refuse L refused, Stage L STAGING, …
node, with O           | late    | right   | committed | Refuse R refused, Stage R STAGING, …
node, with O, has read | late    | between | committed | Refuse L refused, Stage L STAGING, …
node, with O, has read | late    | right   | replay    | Refuse R refused, Stage R GONE, …
parallel               | applied | left    | committed | Stage L STAGING
parallel               | applied | between | committed | Stage L STAGING
parallel               | applied | right   | committed | Stage L mismatch, Stage R STAGING
parallel               | late    | left    | committed | Stage L STAGING
parallel               | late    | between | committed | Stage L mismatch, Stage L STAGING, Prewrite R bumped, Stage L STAGING
parallel               | late    | right   | 40003     | Stage L mismatch, Stage R GONE
prewrite               | applied | left    | committed | Prewrite L
prewrite               | applied | between | committed | Prewrite L mismatch, Prewrite L, Prewrite R
prewrite               | applied | right   | committed | Prewrite L mismatch, Prewrite R
prewrite               | late    | left    | committed | Prewrite L
prewrite               | late    | between | committed | Prewrite L mismatch, Prewrite L, Prewrite R bumped, Stage O STAGING
prewrite               | late    | right   | committed | Prewrite L mismatch, Prewrite R bumped, Stage O STAGING
two rounds             | applied | left    | committed | Stage L COMMITTED
two rounds             | applied | between | committed | Stage L COMMITTED
two rounds             | applied | right   | committed | Stage L mismatch, Stage R COMMITTED
two rounds             | late    | left    | committed | Stage L COMMITTED
two rounds             | late    | between | committed | Stage L COMMITTED
two rounds             | late    | right   | 40003     | Stage L mismatch, Stage R GONE
flushed                | applied | left    | committed | Stage L COMMITTED
flushed                | applied | between | committed | Stage L COMMITTED
flushed                | applied | right   | committed | Stage L mismatch, Stage R COMMITTED
flushed                | late    | left    | committed | Stage L COMMITTED
flushed                | late    | between | committed | Stage L COMMITTED
flushed                | late    | right   | committed | Stage L mismatch, Stage R bumped, Stage R COMMITTED
"""
"""Route, first copy, split, result, and the further requests of a gateway with a stale cache.  "…" allows more requests."""


class Case:
    """One commit, with keys of its own at the end of the last range.  It stands between the gateway's router and its connections."""

    def __init__(self, cluster: Cluster, number: int, route: str, first_copy: str, cut: str, is_stale: bool) -> None:
        self.cluster, self.route, self.is_applied, self.is_stale = cluster, route, first_copy == "applied", is_stale
        self.router, self.leaseholder = cluster.of(cluster.hosts[GATEWAY]).router, cluster.of(cluster.hosts[LEASEHOLDER])
        self.peers, self.txn = self.router._peers, cluster.begin(GATEWAY)
        prefix, other = C[:-3] + b"x%02d" % number, (A if route.startswith("node") else B)[:-3] + b"x%02d" % number
        self.keys = [other if name == "o" else prefix + name.encode() for name in ROUTES[route][1]]
        self.cut, self.right = prefix + CUTS[cut], RangeId(900 + number)
        self.lost: Any = None
        self.answer = Pending[Any]()
        self.sent: list[str] = []

    async def run(self) -> str:
        """Commit, deliver a late copy, check the rows, and return the result."""
        txn, result = self.txn, "committed"
        await self.cluster.begin(GATEWAY).get(self.keys)  # fills the range cache
        if self.route == "node":
            txn.set_isolation(Isolation.READ_COMMITTED)
        if self.route.endswith("has read"):
            await txn.get(self.keys)
        for key in self.keys:
            txn.put(key, b"new")
        if self.route == "flushed":
            await txn.flush()
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(self.router, "_peers", self)
            if self.route == "two rounds":
                patch.setattr("dsdb.txn.commit.staged.STAGED_KEYS_MAX", 2)
            try:
                await txn.commit()
            except (AmbiguousCommitError, CommitDisturbedError) as error:
                result = "40003" if isinstance(error, AmbiguousCommitError) else "replay"
        assert self.answer.is_settled
        if not self.is_applied:
            with suppress(KvError):
                await self.leaseholder.store.serve(self.lost)
        assert set(await self.cluster.begin(ORACLE).get(self.keys)) == {b"new" if result == "committed" else None}
        if result == "replay":
            await txn.commit()
            assert set(await self.cluster.begin(ORACLE).get(self.keys)) == {b"new"}
        return result

    def __getattr__(self, name: str) -> Any:
        return getattr(self.peers, name)

    def begin_call(self, node_id: Any, method: Any, request: Any, *, deadline: float) -> Pending[Any] | None:
        if self.answer.is_settled:
            return None  # so the router uses `call`
        if type(request) is not ROUTES[self.route][0] or not self._is_own(request):
            return self.peers.begin_call(node_id, method, request, deadline=deadline)
        self.lost = request
        self.cluster.nursery.start_soon(self._split)
        return self.answer

    async def _split(self) -> None:
        cache, store = self.router.cache, self.cluster.of(self.cluster.hosts[GATEWAY]).store
        whole = cache.by_id(self.lost.range_id)
        if self.is_applied:
            await self.leaseholder.store.serve(self.lost)
        await self.leaseholder.store.serve(SplitRequest(self.lost.range_id, self.cut, self.right))
        # The gateway's own replica tells the cache of the split.  That must not happen later.
        while self.right not in [desc.range_id for desc in store.descriptors()]:  # noqa: ASYNC110 (nothing else tells it)
            await trio.sleep(0.05)
        sides = [cache.update(desc) for desc in store.descriptors() if desc.range_id in (self.lost.range_id, self.right)]
        if self.is_stale:
            for side in sides:
                cache.evict(side)
            cache.update(whole.desc, whole.leaseholder)
        # After ReplyLost the router asks other replicas too, whose answers would correct the cache.
        self.answer.reject(KvError(AmbiguousResult("lost")) if self.is_stale else ReplyLost("lost"))

    async def call(self, node_id: Any, method: Any, request: Any, *, timeout_s: float) -> Any:
        try:
            reply = await self.peers.call(node_id, method, request, timeout_s=timeout_s)
        except KvError as error:
            self._note(request, error.detail)
            raise
        self._note(request, reply)
        return reply

    def _is_own(self, request: Any) -> bool:
        return getattr(getattr(request, "meta", request), "attempt", None) == self.txn.attempt

    def _note(self, request: Any, answer: Any) -> None:
        if self.answer.is_settled and self._is_own(request):
            side = {self.lost.range_id: "L", self.right: "R"}.get(request.range_id, "O")
            self.sent.append(f"{type(request).__name__.removesuffix('Request')} {side} {word_for(request, answer)}".strip())


def word_for(request: Any, answer: Any) -> str:
    """Describe an answer; plain success needs no word."""
    name = type(answer).__name__
    if isinstance(answer, RecordReply):
        return answer.status.name
    if isinstance(answer, OutcomeReply):
        return "refused" if answer.ts is None else "committed"
    if isinstance(answer, BumpReply) or (name == "PrewriteReply" and answer.ts > request.ts):
        return "bumped"
    return "" if name.endswith("Reply") else name.removeprefix("RangeKey").lower()


@pytest.mark.parametrize("is_stale", [True, pytest.param(False, marks=pytest.mark.long)])
def test_the_client_gets_the_true_outcome_or_hears_that_it_is_unknown(is_stale: bool) -> None:
    async def body(cluster: Cluster, _: object) -> None:
        await move(cluster, [B], ORACLE)
        for number, line in enumerate(CASES.strip().splitlines()):
            route, first_copy, cut, result, requests = map(str.strip, line.split("|"))
            case = Case(cluster, number, route, first_copy, cut, is_stale)
            assert await case.run() == result, (line, case.sent)
            if is_stale:
                # The requests of one round are answered in any order.
                sent, expected = Counter(case.sent), Counter(requests.split(", "))
                assert sent >= expected if expected.pop("…", 0) else sent == expected, (line, case.sent)

    placed(body)
