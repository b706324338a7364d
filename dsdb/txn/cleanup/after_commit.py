"""Clean-up after a transaction: finish its record, resolve its intents, remove the record (rules 20 to 22).

    committed ─▶ end(c), with the intents in the anchor's range ─▶ resolve, in the other ranges ─┐
    aborted ───▶ resolve, in all ranges ─────────────────────────────────────────────────────────┴▶ remove records, in batches

It runs in the background, so the client does not wait for it.  Commits that follow each other closely are cleaned up together
(`CleanupBatches`).

Invariants:
- Intents are resolved only after the finished record is applied.  The record is removed only after all resolves are applied (rule 22).
- Clean-up may fail.  Then the next transaction that meets an intent resolves it, or the janitor does.
- The number of concurrent clean-ups is limited.  Above the limit, a commit waits for its own.
"""

import logging
import math
from bisect import bisect_left
from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import suppress
from functools import partial

import msgspec
import trio

from dsdb.env import beats
from dsdb.env.tasks import BackgroundTasks
from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.errors import KvError, Unavailable
from dsdb.kv.ids import AttemptId, NodeId, node_of_attempt
from dsdb.kv.intent_requests import (
    CLEANUP_WAIT_S,
    EndTxnRequest,
    RecordReply,
    RemoveRecordsRequest,
    ResolveItem,
    ResolveRequest,
    ResolveSpansRequest,
    SpansReply,
    TxnMeta,
    TxnStatus,
)
from dsdb.oracle import OracleClient
from dsdb.ranges import FirstTry, Router
from dsdb.rpc import Method, MethodKind, NotSent, Peers
from dsdb.storage.keys import Span
from dsdb.storage.timestamp import Timestamp
from dsdb.timeline import Purpose, spending
from dsdb.txn.counters import TxnCounters
from dsdb.txn.read_spans import spans_of_keys
from dsdb.txn.sender import FEW_ITEMS, Sender

log = logging.getLogger("dsdb.txn")

CLEANUPS_MAX = 256
"""Clean-ups that run at a time in the background."""
REMOVE_INTERVAL_S = 0.5
"""Records finished within this time are removed together, with one command for each range."""
RESOLVE_KEYS_MAX = 1_024
"""Keys of one ResolveRequest."""
RESOLVE_SPANS_MAX = 256
"""Spans of one ResolveSpansRequest."""
RESOLVE_TRIES_MAX = 3
"""Unanswered requests after which the remaining spans are left to other nodes."""
WAITED_SPANS_MAX = 32
"""Spans that stand for the keys of a commit in `wait_for_large`.  More would only slow the comparison."""

HURRY: Method[AttemptId, None] = Method(12, "hurry", MethodKind.ONEWAY, AttemptId, None)
"""Asks a gateway to clean up after an attempt now."""

WINDOW_S = 0.15
"""Longest wait of a clean-up."""
PAUSE_S = WINDOW_S
"""A commit that follows a pause this long is cleaned up at once."""
JOBS_MAX = 64
"""Clean-ups in one batch.  More would save little, and hold up the leaseholders."""
WANTED_MAX = 256
"""Attempts that are remembered as wanted.  A request to hurry may arrive before the commit has ended."""
CREDIT_MAX, HURRY_COST = 32, 4
"""Each commit earns one credit, and each request to hurry costs several.  Clean-ups wait only while there is credit."""


class CleanupJob(msgspec.Struct, frozen=True):
    """A finished transaction whose intents and record must be cleaned up."""

    meta: TxnMeta
    keys: tuple[bytes, ...]
    """All keys that it writes, ascending."""
    commit_ts: Timestamp | None
    """None if it was aborted."""
    is_recorded: bool = False
    """The record has the outcome already, or there is no record."""
    has_record: bool = True
    """There may be a record to remove."""
    spans: tuple[Span, ...] = ()
    """Where a large transaction may have intents; replaces `keys`."""
    ended: Callable[[], None] | None = None
    """Called when the job has ended, with success or not."""

    @property
    def is_small_commit(self) -> bool:
        """Whether its clean-up may wait for others."""
        return self.commit_ts is not None and not self.spans and len(self.keys) <= FEW_ITEMS


class TxnCleaner:
    """Cleans up after the transactions of one node."""

    def __init__(
        self,
        router: Router,
        oracle: OracleClient,
        counters: TxnCounters,
        tasks: BackgroundTasks | None = None,
        peers: Peers | None = None,
    ) -> None:
        """peers: for asking other gateways to hurry."""
        self._peers = peers
        self._tasks = tasks or BackgroundTasks()
        self.traffic = self._tasks.traffic
        self._router = router
        self._oracle = oracle
        self._counters = counters
        self._nursery: trio.Nursery | None = None
        self._running = 0
        self._batches: CleanupBatches[CleanupJob] = CleanupBatches()
        self._is_window_open = False
        self._removable: list[tuple[bytes, AttemptId]] = []
        """Anchors and attempts of records that can be removed."""
        self._is_removing = False
        self._large: dict[AttemptId, tuple[tuple[Span, ...], trio.Event]] = {}
        """Large transactions whose intents are being resolved: their spans, and an event for the end."""

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Provide the nursery for background jobs, until cancelled."""
        async with trio.open_nursery() as nursery:
            self._nursery = nursery
            task_status.started()
            try:
                await trio.sleep_forever()
            finally:
                self._nursery = None

    async def drain(self, timeout_s: float) -> None:
        """Run all jobs now, because no more will join their batches.  Wait for their end, for `timeout_s` at most."""
        with trio.move_on_after(timeout_s):
            while self._running or self._batches.waiting or self._removable:
                self._start(self._batches.take())
                if self._running:
                    await trio.sleep(0.01)
                else:
                    await self._remove_now(None)

    async def clean_up(self, job: CleanupJob) -> None:
        """Clean up in the background, or now if too many jobs run.  Does nothing unless `run` is active."""
        if self._nursery is not None and job.spans:
            self._large[job.meta.attempt] = job.spans, trio.Event()
        if self.is_full:
            self._counters.finishes_waited += 1
            # A commit must not be reported as cancelled.  The job gives up on ranges that do not answer.
            with trio.CancelScope(shield=True):
                await self._run([job])
        else:
            self.clean_up_later(job)

    @property
    def is_full(self) -> bool:
        """Whether so many jobs run that a commit must wait for its own."""
        return self._nursery is not None and self._running >= CLEANUPS_MAX

    def clean_up_later(self, job: CleanupJob) -> None:
        """Clean up in the background.  Check `is_full` first."""
        if self._nursery is None:
            return
        if not (job.is_small_commit and self._batches.offer(job.meta.attempt, job, self._router.clock.now())):
            self._start([job])
            return
        self._counters.finishes_batched += 1
        if len(self._batches.waiting) >= JOBS_MAX:
            self._start(self._batches.take(), CLEANUP_WAIT_S)
        elif not self._is_window_open:
            self._is_window_open = True
            self._tasks.start_job(self._nursery, "commits cleaned up", self._close_window)

    async def _close_window(self) -> None:
        try:
            await beats.sleep(WINDOW_S)
        finally:
            self._is_window_open = False
        self._start(self._batches.take(), CLEANUP_WAIT_S)

    def hurry(self, attempt: AttemptId) -> None:
        """Have an attempt's gateway clean up now, because a transaction has met one of its intents."""
        gateway = node_of_attempt(attempt)
        if gateway == self._router.node_id:
            self.serve_hurry(gateway, attempt)
        elif self._peers is not None:
            with suppress(NotSent):
                self._peers.send(gateway, HURRY, attempt)

    def serve_hurry(self, _sender: NodeId, attempt: AttemptId) -> None:
        """Clean up after an attempt of this gateway as soon as it has committed."""
        if self._batches.hurry(attempt):
            self._counters.finishes_hurried += 1
            self._start(self._batches.take())

    def _start(self, jobs: Sequence[CleanupJob], wait_s: float = 0.0) -> None:
        if jobs and self._nursery is not None:
            self._running += len(jobs)
            self._tasks.start_job(self._nursery, "commits cleaned up", self._run_in_background, jobs, wait_s)

    async def _run_in_background(self, jobs: Sequence[CleanupJob], wait_s: float) -> None:
        try:
            await self._run(jobs, wait_s if all(job.is_small_commit for job in jobs) else None)
        finally:
            self._running -= len(jobs)

    async def _run(self, jobs: Sequence[CleanupJob], wait_s: float | None = None) -> None:
        try:
            for job in await self.resolve_intents(jobs, wait_s):
                if job.has_record:
                    self.remove_later(job.meta)
        except KvError as error:
            self._counters.finishes_failed += len(jobs)
            log.info("other nodes must clean up after a commit: %s", error)
        finally:
            for job in jobs:
                if job.spans:
                    self._large.pop(job.meta.attempt)[1].set()
                if job.ended is not None:
                    job.ended()

    async def wait_for(self, attempt: AttemptId) -> None:
        """Wait for the clean-up of a large transaction, if it is running."""
        if attempt in self._large:
            with spending(Purpose.COMMIT):
                await self._large[attempt][1].wait()

    async def wait_for_large(self, keys: Iterable[bytes]) -> None:
        """Wait for the clean-up of this node's large transactions that wrote in the spans of these keys.

        The wait ends: a clean-up waits for no transaction, and gives up on ranges that do not answer (`resolve_spans`).
        """
        if not self._large:
            return
        wanted = spans_of_keys(sorted(keys), WAITED_SPANS_MAX)
        for spans, is_resolved in list(self._large.values()):
            if any(span.overlaps(other) for span in wanted for other in spans):
                with spending(Purpose.COMMIT):
                    await is_resolved.wait()

    def start(self, work: Callable[[], Awaitable[None]]) -> None:
        """Run a job in the background.  Does nothing unless `run` is active."""
        if self._nursery is not None:
            self._running += 1
            self._tasks.start_job(self._nursery, "transactions given up", self._work, work)

    async def _work(self, work: Callable[[], Awaitable[None]]) -> None:
        try:
            await work()
        except KvError as error:
            log.info("other nodes must clean up after a transaction that was rolled back: %s", error)
        finally:
            self._running -= 1

    async def resolve_intents(self, jobs: Sequence[CleanupJob], wait_s: float | None = None) -> list[CleanupJob]:
        """Record the outcomes and resolve the intents.  Return the jobs whose intents are all resolved.

        Raises KvError if that is true of none.  wait_s: as in EndTxnRequest.
        """
        sender = Sender.of(self._router, self._oracle)
        left = [(job, job.keys) for job in jobs if job.commit_ts is None or job.is_recorded]
        endings = [_Ending(job, wait_s) for job in jobs if job.commit_ts is not None and not job.is_recorded]
        firsts = [sender.begin(ending.job.meta.anchor, ending.request) for ending in endings]
        asks = [partial(ending.run, sender, first) for ending, first in zip(endings, firsts)]
        results = await sender.round(asks, are_begun=all(firsts[1:])) if asks else []
        left += [(ending.job, keys) for ending, keys in zip(endings, results) if isinstance(keys, tuple)]
        failures = [result for result in results if isinstance(result, KvError)]
        if failures and not left:
            raise failures[0]
        # Nobody waits for a resolution that a command may carry: readers pass the intents, and the next writer carries it.
        items = [ResolveItem(job.meta.attempt, keys, job.commit_ts) for job, keys in left]
        await resolve(sender, items, None if wait_s is None else CLEANUP_WAIT_S)
        self._counters.finishes_failed += len(failures)
        for job, _ in left:
            if job.spans:
                await resolve_spans(self._router, self._oracle, job.meta.attempt, job.spans, job.commit_ts)
        return [job for job, _ in left]

    # ---- Removal ----

    def remove_later(self, meta: TxnMeta) -> None:
        """Schedule the removal of a finished record whose intents are all resolved."""
        self._removable.append((meta.anchor, meta.attempt))
        if not self._is_removing and self._nursery is not None:
            self._is_removing = True
            self._tasks.start_job(self._nursery, "transaction records removed", self._remove)

    async def _remove(self) -> None:
        try:
            while self._removable:
                await trio.sleep(REMOVE_INTERVAL_S)
                if self._removable:
                    await self._remove_now(CLEANUP_WAIT_S)
        finally:
            self._is_removing = False

    async def _remove_now(self, wait_s: float | None) -> None:
        records, self._removable = sorted(self._removable), []
        attempts: dict[bytes, list[AttemptId]] = {}
        for anchor, attempt in records:
            attempts.setdefault(anchor, []).append(attempt)
        sender = Sender.of(self._router, self._oracle)
        self._running += 1
        try:
            await sender.send_by_range(
                sorted(attempts),
                self._router.group_keys_by_range,
                lambda desc, anchors: RemoveRecordsRequest(
                    desc.range_id, tuple([attempt for anchor in anchors for attempt in attempts[anchor]]), wait_s
                ),
                items_max=RESOLVE_KEYS_MAX,
            )
        except KvError as error:
            log.info("%d txn records are left to the janitor: %s", len(records), error)
        finally:
            self._running -= 1


class _Ending:
    """Finishes the record of a committed transaction, together with the intents in the record's range."""

    def __init__(self, job: CleanupJob, wait_s: float | None) -> None:
        self.job, self._wait_s = job, wait_s
        self._beside = slice(0)
        """The job's keys that the last request resolves."""

    def request(self, desc: RangeDescriptor) -> EndTxnRequest:
        job = self.job
        first = bisect_left(job.keys, desc.start_key)
        self._beside = slice(first, min(bisect_left(job.keys, desc.end_key), first + RESOLVE_KEYS_MAX))
        return EndTxnRequest(desc.range_id, job.meta, job.commit_ts, job.commit_ts, job.keys[self._beside], self._wait_s)

    async def run(self, sender: Sender, first: FirstTry | None) -> tuple[bytes, ...] | None:
        """Return the keys whose intents are left, or None if another node has cleaned up already.  Raises KvError."""
        job = self.job
        reply = await sender.send(job.meta.anchor, self.request, None, first)
        assert isinstance(reply, RecordReply)
        if reply.status is TxnStatus.COMMITTED and reply.ts == job.commit_ts:
            return job.keys[: self._beside.start] + job.keys[self._beside.stop :]
        if reply.status is not TxnStatus.GONE:
            log.critical("attempt %s was committed at %d, but its record is %s", job.meta.attempt.hex(), job.commit_ts, reply)
        return None


async def resolve(sender: Sender, items: Sequence[ResolveItem], wait_s: float | None = None) -> None:
    """Turn intents into versions, or remove them, with one request for each range, concurrently (rule 21).  Raises KvError."""
    owners: dict[bytes, list[int]] = {}
    for number, item in enumerate(items):
        for key in item.keys:
            owners.setdefault(key, []).append(number)

    def request(desc: RangeDescriptor, group: tuple[bytes, ...]) -> ResolveRequest:
        keys: dict[int, list[bytes]] = {}
        for key in group:
            for number in owners[key]:
                keys.setdefault(number, []).append(key)
        parts = tuple([ResolveItem(items[at].attempt, tuple(keys[at]), items[at].commit_ts) for at in keys])
        return ResolveRequest(desc.range_id, parts, wait_s)

    if owners:
        await sender.send_by_range(sorted(owners), sender.router.group_keys_by_range, request, items_max=RESOLVE_KEYS_MAX)


async def resolve_spans(
    router: Router, oracle: OracleClient, attempt: AttemptId, spans: Sequence[Span], commit_ts: Timestamp | None
) -> None:
    """Resolve an attempt's intents in spans (disjoint, ascending), for transactions with too many keys to remember (rule 21).

    There is no time limit as long as ranges answer.  Raises KvError.
    """
    rest = list(spans)
    tries = 0
    while rest:
        try:
            replies = await Sender.of(router, oracle).send_by_range(
                rest,
                router.group_spans_by_range,
                lambda desc, group: ResolveSpansRequest(desc.range_id, attempt, group, commit_ts),
                items_max=RESOLVE_SPANS_MAX,
            )
        except KvError as error:
            tries += 1
            if tries >= RESOLVE_TRIES_MAX or not isinstance(error.detail, Unavailable):
                raise
            continue
        rest = []
        for _, reply in replies:
            assert isinstance(reply, SpansReply)
            rest += reply.rest
        rest.sort()


class CleanupBatches[Job]:
    """The clean-ups that wait at one gateway.

        commits      a    b  c  d    e  f
        clean-ups    a         bcd     ef       at the end of a window, or when a transaction meets an intent of e or f (`hurry`)

    Invariants:
    - A clean-up waits WINDOW_S at most.  Waiting changes no rule, only when clean-ups run.
    - A commit that follows a pause is cleaned up at once, and so are all commits while others often wait for them.
    - If a request to hurry is lost, a transaction waits for the end of the window, or recovers the commit as it does after a crash.

    Sans-I/O.
    """

    def __init__(self) -> None:
        self.waiting: dict[AttemptId, Job] = {}
        self._committed_at = -math.inf
        self._wanted: dict[AttemptId, None] = {}
        """Attempts whose intents others have met, oldest first."""
        self._credit = CREDIT_MAX

    def offer(self, attempt: AttemptId, job: Job, now: float) -> bool:
        """Add the clean-up of a commit to the batch.  Return False if it must run at once."""
        follows = now - self._committed_at < PAUSE_S
        self._committed_at = now
        self._credit = min(self._credit + 1, CREDIT_MAX)
        if not follows or self._credit <= 0 or attempt in self._wanted:
            return False
        self.waiting[attempt] = job
        return True

    def hurry(self, attempt: AttemptId) -> bool:
        """Note that a transaction has met an attempt's intent.  Return whether the batch must run now."""
        if attempt not in self._wanted:
            self._credit = max(self._credit - HURRY_COST, -CREDIT_MAX)
            self._wanted[attempt] = None
            if len(self._wanted) > WANTED_MAX:
                del self._wanted[next(iter(self._wanted))]
        return attempt in self.waiting

    def take(self) -> list[Job]:
        """Return the batch, and begin a new one."""
        jobs, self.waiting = list(self.waiting.values()), {}
        return jobs
