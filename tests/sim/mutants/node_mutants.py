"""Planted faults that the simulation of whole nodes must find: `make mutants`.

Each mutant breaks one rule of docs/internals/rules.md, or of leases.  A simulation that does not find it does not test that rule.
Each names the faults and clients that show it soon.

Other simulators find these sooner, because they check more of the state or aim at the right moment:
- Raft groups: votes against a promise of support, and promises forgotten at a restart.
- `protocol_mutants`: removed records without a tombstone, late copies of flushes, an oracle that starts at its clock.
"""

import contextlib
import logging
import math
import signal
import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from typing import Any

import pytest
import trio
from msgspec.structs import replace

from dsdb.kv.errors import Gone
from dsdb.kv.intent_requests import QueryIntentsReply, QueryIntentsRequest, RecordReply, ResolveItem, StageRequest, TxnStatus
from dsdb.node import parts
from dsdb.node.store_ports import SystemRange
from dsdb.oracle import OracleClient
from dsdb.raft.node import RaftNode
from dsdb.raft.ready import Role
from dsdb.sql.catalog.draft import CatalogDraft
from dsdb.sql.errors import SqlError
from dsdb.storage import mvcc, visible_rows
from dsdb.storage.columnar.scans import overlay
from dsdb.storage.engine.memory import MemoryEngine
from dsdb.storage.engine.port import Family
from dsdb.storage.errors import StorageError
from dsdb.storage.timestamp import MAX_TIMESTAMP, MIN_TIMESTAMP, Timestamp
from dsdb.store.concurrency.latches import Latches
from dsdb.store.concurrency.timestamp_cache import TimestampCache
from dsdb.store.evaluation import intents
from dsdb.store.leases.closed_timestamp_exchange import ClosedTimestampExchange
from dsdb.store.raft_loop.loop import RaftLoop
from dsdb.store.replica.replica import Replica
from dsdb.store.replica.volatile_txn_state import VolatileTxnState
from dsdb.store.requests import commits
from dsdb.store.state import chunks, state_machine
from dsdb.store.state.state_machine import StateMachine
from dsdb.store.store_config import StoreConfig
from dsdb.txn import KvTransaction
from dsdb.txn.cleanup import after_commit
from dsdb.txn.cleanup.after_commit import TxnCleaner
from dsdb.txn.cleanup.conflict_resolution import ConflictResolver
from dsdb.txn.commit.committer import Committer
from dsdb.txn.commit.staged import FlushedRoute, StagedRoute
from dsdb.txn.flushing import FlushedWrites
from dsdb.txn.sender import Sender
from tests.checkers.history import Violation
from tests.sim.nodes.node_sim import simulate

SEED_S = 40.0
"""CPU time after which a seed is given up: a broken cluster may retry for ever."""


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    """Hide the log lines of nodes that die."""
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


class NoOutcomes(dict[Any, Any]):
    """Looks empty to every reader."""

    def get(self, key: object, default: object = None) -> Any:
        return default


def oracle_serves_late_joiners(patch: pytest.MonkeyPatch) -> None:
    """The oracle client answers a request with a timestamp that it fetched before the request."""
    fresh = OracleClient.fresh
    spare: dict[int, list[Timestamp]] = {}

    async def late(self: OracleClient, **options: Any) -> Timestamp:
        kept = spare.setdefault(id(self), [])
        if kept:
            taken = kept.pop()
            await trio.lowlevel.checkpoint()
            return taken
        kept.append(await fresh(self, **options))
        return await fresh(self, **options)

    patch.setattr(OracleClient, "fresh", late)


def leases_start_without_low_water(patch: pytest.MonkeyPatch) -> None:
    """A new leaseholder accepts writes below reads that the old one served."""
    patch.setattr(TimestampCache, "raise_low", lambda self, ts: None)


def outcomes_are_ignored(patch: pytest.MonkeyPatch) -> None:
    """A commit that the gateway sends twice is applied twice."""
    patch.setattr(commits, "recorded_outcome", lambda replica, request: None)
    patch.setattr(state_machine, "read_outcomes", lambda engine, keys: NoOutcomes())


def leases_are_not_checked(patch: pytest.MonkeyPatch) -> None:
    """A leader serves reads and writes after its lease has expired, until it hears of another leader."""
    patch.setattr(RaftNode, "_has_active_quorum", lambda self: True)
    patch.setattr(Replica, "holds_lease", lambda self, now: self.raft.role is Role.LEADER and self.raft.term == self.lease_term)


def reads_leave_no_trace(patch: pytest.MonkeyPatch) -> None:
    """Point reads are not noted in the timestamp cache, so later writes may go below them."""
    patch.setattr(TimestampCache, "note_keys", lambda self, keys, ts, attempt: None)


def syncs_do_nothing(patch: pytest.MonkeyPatch) -> None:
    """Nodes acknowledge writes without syncing them to disk."""
    patch.setattr(MemoryEngine, "sync", lambda self: None)


# ---- Leases and the oracle ----


def oracle_starts_at_its_clock(patch: pytest.MonkeyPatch) -> None:
    """A new oracle starts at its wall clock and ignores the highest timestamp that the old one reserved (rule 1)."""
    patch.setattr(SystemRange, "oracle_mark", lambda self: MIN_TIMESTAMP)


# ---- Reads and one range ----


def scans_leave_no_trace(patch: pytest.MonkeyPatch) -> None:
    """Scans are not noted in the timestamp cache, so later inserts may go below them (rule 3)."""
    patch.setattr(TimestampCache, "note_span", lambda self, span, ts, attempt: None)


def reads_do_not_wait(patch: pytest.MonkeyPatch) -> None:
    """A read does not wait for a write that is evaluated but not yet applied (rule 4)."""
    patch.setattr(Latches, "blocking_keys", lambda self, keys, ts: None)
    patch.setattr(Latches, "blocking_span", lambda self, span, ts: None)


def reads_pass_by_intents(patch: pytest.MonkeyPatch) -> None:
    """Reads ignore intents (rule 4)."""
    for module in (mvcc, visible_rows, overlay):
        patch.setattr(module, "is_conflicting", lambda intent, ts, passable: False)


def pushed_intents_are_passable_for_ever(patch: pytest.MonkeyPatch) -> None:
    """After one read has pushed an attempt, reads at every timestamp ignore its intents (rule 16)."""
    note_passable = Replica.note_passable
    patch.setattr(Replica, "note_passable", lambda self, attempt, ts: note_passable(self, attempt, MAX_TIMESTAMP))


def refreshes_ignore_intents(patch: pytest.MonkeyPatch) -> None:
    """A refresh checks versions but not intents (rule 7)."""
    changes = mvcc.changes

    def blind(*arguments: Any, **options: Any) -> Any:
        try:
            yield from changes(*arguments, **options)
        except mvcc.IntentsFoundError:
            return

    patch.setattr(mvcc, "changes", blind)


def floor_is_not_checked(patch: pytest.MonkeyPatch) -> None:
    """A late copy of a commit is applied after its outcome was forgotten (rule 11)."""
    forgets_soon(patch)

    def recorded(replica: Replica, request: Any) -> None:
        return None

    record_outcome = StateMachine._apply_commit

    def apply(self: StateMachine, batch: Any, term: int, command: Any, done: int) -> Any:
        state = self.state
        if command.attempt in self.outcomes:
            return record_outcome(self, batch, term, command, done)
        result = record_outcome(self, batch, term, replace(command, floor=MIN_TIMESTAMP), done)
        if isinstance(result[0], Gone):
            self.state = replace(state, floor=MIN_TIMESTAMP)
            try:
                return record_outcome(self, batch, term, replace(command, floor=MIN_TIMESTAMP), done)
            finally:
                self.state = state
        return result

    patch.setattr(commits, "recorded_outcome", recorded)
    patch.setattr(StateMachine, "_apply_commit", apply)


def forgets_soon(patch: pytest.MonkeyPatch) -> None:
    """Forget outcomes soon.  This is no fault, but some faults show only then."""
    patch.setattr(parts, "StoreConfig", partial(StoreConfig, outcome_keep_ms=200, outcome_floor_step_ms=50))


# ---- Commits over many ranges ----


def nothing_is_refreshed_before_staging(patch: pytest.MonkeyPatch) -> None:
    """A transaction commits above its read timestamp without refreshing its reads (rule 12)."""
    prepare = StagedRoute.prepare

    async def without_conditions(self: StagedRoute) -> None:
        await prepare(self)

    patch.setattr(StagedRoute, "prepare", without_conditions)


def commits_with_an_intent_above(patch: pytest.MonkeyPatch) -> None:
    """The gateway commits although some intents lie above the commit timestamp (rule 14)."""
    patch.setattr(StagedRoute, "_bump", lambda self, prewrites, bump=None: bump)


def low_water_is_forgotten(patch: pytest.MonkeyPatch) -> None:
    """A new leaseholder creates a record whose tombstone may have been lost with the old lease (rule 15)."""

    def begin(self: VolatileTxnState, *_: object) -> None:
        self._pushes.clear()
        self._tombstones.clear()

    patch.setattr(VolatileTxnState, "begin_lease", begin)


def stage_asks_c_against_the_low_water(patch: pytest.MonkeyPatch) -> None:
    """Staging compares its commit timestamp, not the attempt's first timestamp, with the lease's low water (rule 15)."""
    stage = intents.stage

    def younger(replica: Replica, request: StageRequest) -> Any:
        return stage(replica, replace(request, meta=replace(request.meta, first_ts=request.ts)))

    patch.setattr(intents, "stage", younger)


def pushes_are_forgotten(patch: pytest.MonkeyPatch) -> None:
    """An attempt is staged at or below a read that has ignored its intent (rules 15 and 16)."""
    patch.setattr(VolatileTxnState, "push", lambda self, attempt, first_ts, ts: None)


def tombstones_are_forgotten(patch: pytest.MonkeyPatch) -> None:
    """An attempt is staged after another writer has aborted it (rules 15 and 16)."""
    patch.setattr(VolatileTxnState, "leave_tombstone", lambda self, attempt, first_ts, outcome: self.notify(attempt))


def staging_is_aborted_without_recovery(patch: pytest.MonkeyPatch) -> None:
    """A transaction that meets an intent of a STAGING transaction aborts it without looking for its writes (rule 16)."""

    async def nothing_found(*_: Any) -> bool:
        await trio.lowlevel.checkpoint()
        return False

    patch.setattr(ConflictResolver, "_query", nothing_found)


def assume_aborted(patch: pytest.MonkeyPatch, route: type) -> None:
    """Let the commits of one route count as aborted, without a request to their anchor's range."""
    abort = Committer._abort_at_anchor

    async def assume(self: Committer) -> RecordReply:
        if type(self.route) is not route:
            return await abort(self)
        return RecordReply(TxnStatus.ABORTED)

    patch.setattr(Committer, "_abort_at_anchor", assume)


def abort_does_not_ask_the_record(patch: pytest.MonkeyPatch) -> None:
    """A gateway reports an abort without asking the record, which recovery may have committed (rule 17)."""
    assume_aborted(patch, StagedRoute)


# ---- Recovery and clean-up ----


def recovery_does_not_prevent(patch: pytest.MonkeyPatch) -> None:
    """After recovery has missed an in-flight write, its intent can still be written (rule 19)."""

    def query(replica: Replica, request: QueryIntentsRequest) -> QueryIntentsReply:
        replica.require_writable()
        replica.require_keys(min(request.keys), max(request.keys))
        found = [mvcc.get_intent(replica.context.engine, key) for key in request.keys]
        return QueryIntentsReply(all(one is not None and one.attempt_id == request.attempt and one.ts <= request.ts for one in found))

    patch.setattr(intents, "query", query)


def recovery_skips_a_key(patch: pytest.MonkeyPatch) -> None:
    """Recovery does not look for the last promised write (rule 19)."""
    look_for = ConflictResolver._query

    async def some(self: ConflictResolver, sender: Any, meta: Any, keys: tuple[bytes, ...], ts: Timestamp) -> bool:
        return await look_for(self, sender, meta, tuple(sorted(keys))[:-1], ts)

    patch.setattr(ConflictResolver, "_query", some)


def gateways_resolve_intents_before_the_record(patch: pytest.MonkeyPatch) -> None:
    """Intents become versions before the record is final, so recovery does not find them (rule 20)."""
    settle = TxnCleaner.resolve_intents

    async def too_soon(self: TxnCleaner, jobs: Any, wait_s: float | None = None) -> Any:
        items = [ResolveItem(job.meta.attempt, job.keys, job.commit_ts) for job in jobs if job.commit_ts and not job.is_recorded]
        await after_commit.resolve(Sender.of(self._router, self._oracle), items)
        return await settle(self, jobs, wait_s)

    patch.setattr(TxnCleaner, "resolve_intents", too_soon)


def late_intents_become_versions(patch: pytest.MonkeyPatch) -> None:
    """An intent above the commit timestamp becomes a second version at its own timestamp (rule 21)."""
    resolve = mvcc.resolve_intents

    def all_of_them(reader: Any, batch: Any, outcomes: Any, known: Any) -> Any:
        resolved, discarded = resolve(reader, batch, outcomes, known)
        for key, intent in discarded.items():
            if (commit_ts := resolved[key]) is not None and intent.ts > commit_ts:
                mvcc.put(batch, key, intent.ts, intent.value)
        return resolved, discarded

    patch.setattr(mvcc, "resolve_intents", all_of_them)


def tables_are_emptied_without_a_barrier(patch: pytest.MonkeyPatch) -> None:
    """DROP and TRUNCATE do not wait for transactions that still write with the previous catalogue version."""

    async def none(self: CatalogDraft, *, is_alone: bool) -> list:
        return []

    patch.setattr(CatalogDraft, "barred", none)


def splits_lose_records(patch: pytest.MonkeyPatch) -> None:
    """The right side of a split does not get its transaction records (rule 25)."""
    hand_over = StateMachine.hand_over_records

    def lost(self: StateMachine, batch: Any, start: bytes) -> dict[Any, Any]:
        hand_over(self, batch, start)
        return {}

    patch.setattr(StateMachine, "hand_over_records", lost)


def closed_timestamps_do_not_bump(patch: pytest.MonkeyPatch) -> None:
    """A leaseholder closes a timestamp and still writes at or below it (rule 23)."""

    def forget(self: Replica) -> None:
        self.closed_here = max(self.closed_here, self.context.closed_target)

    patch.setattr(Replica, "close_timestamps", forget)


def promises_are_of_what_is_applied(patch: pytest.MonkeyPatch) -> None:
    """A closed timestamp is sent with the applied index, although the log holds later writes below it (rule 23)."""
    close_some = ClosedTimestampExchange._close_some

    def too_early(self: ClosedTimestampExchange, now: float) -> None:
        logs = [replica.raft.log for replica in self._replicas.values()]
        lasts = [log.last_index for log in logs]
        for log in logs:
            log.last_index = log.applied
        close_some(self, now)
        for log, last in zip(logs, lasts):
            log.last_index = last

    patch.setattr(ClosedTimestampExchange, "_close_some", too_early)


def stirred_ranges_are_not_looked_at(patch: pytest.MonkeyPatch) -> None:
    """A closed timestamp is sent with the index that the range had before its latest writes (rule 23)."""
    patch.setattr(RaftLoop, "take_changed", lambda self: set())


# ---- Large transactions and savepoints ----


def flushes_at_once(patch: pytest.MonkeyPatch) -> None:
    """Flush every write at once.  This is no fault, but the faults of this section show only then."""
    patch.setattr(KvTransaction, "is_full", property(lambda txn: len(txn.buffer) > 0))


def flushes_are_not_waited_for(patch: pytest.MonkeyPatch) -> None:
    """The record is committed before every intent is acknowledged (rule 27)."""
    flushes_at_once(patch)
    lay = FlushedWrites._write_intents

    async def later(self: FlushedWrites, *args: Any) -> None:
        self._cleaner.start(lambda: lay(self, *args))
        await trio.lowlevel.checkpoint()

    patch.setattr(FlushedWrites, "_write_intents", later)


def flushed_intents_above_are_counted(patch: pytest.MonkeyPatch) -> None:
    """The record is committed at a timestamp below some of its intents (rule 27)."""
    flushes_at_once(patch)
    prepare = FlushedRoute.prepare

    def where_it_read(self: FlushedRoute) -> Any:
        self.flushed.highest_ts = MIN_TIMESTAMP
        return prepare(self)

    patch.setattr(FlushedRoute, "prepare", where_it_read)


def nothing_is_refreshed_before_a_pending_record_commits(patch: pytest.MonkeyPatch) -> None:
    """A large transaction commits above its read timestamp without refreshing its reads (rule 27)."""
    flushes_at_once(patch)
    nothing_is_refreshed_before_staging(patch)


def pending_records_forget_pushes(patch: pytest.MonkeyPatch) -> None:
    """A PENDING record is committed at or below a read that has ignored its intents (rule 28)."""
    flushes_at_once(patch)
    patch.setattr(VolatileTxnState, "push", lambda self, attempt, first_ts, ts: None)


def pending_records_commit_below_the_low_water(patch: pytest.MonkeyPatch) -> None:
    """A PENDING record is committed below pushes that were lost with the old lease (rule 28)."""
    flushes_at_once(patch)
    begin = VolatileTxnState.begin_lease

    def without(self: VolatileTxnState, *arguments: Any) -> None:
        begin(self, *arguments)
        self.push_low = MIN_TIMESTAMP

    patch.setattr(VolatileTxnState, "begin_lease", without)


def spans_are_resolved_before_the_record(patch: pytest.MonkeyPatch) -> None:
    """Intents become versions before the record is COMMITTED, and the commit may still fail (rules 20 and 27)."""
    flushes_at_once(patch)
    commit = FlushedRoute.complete

    async def too_soon(self: FlushedRoute, firsts: Any) -> Any:
        flushed = self.flushed
        await after_commit.resolve_spans(flushed._router, flushed._oracle, flushed.meta.attempt, flushed.spans, self.ts)
        return await commit(self, firsts)

    patch.setattr(FlushedRoute, "complete", too_soon)


def flushed_writes_are_not_rolled_back(patch: pytest.MonkeyPatch) -> None:
    """ROLLBACK TO SAVEPOINT keeps the writes that were flushed after the savepoint (rule 29)."""
    flushes_at_once(patch)

    async def nothing(*_: Any) -> None:
        await trio.lowlevel.checkpoint()

    patch.setattr(FlushedWrites, "roll_back", nothing)


def the_way_back_is_not_kept(patch: pytest.MonkeyPatch) -> None:
    """An intent does not keep the earlier write that it replaces, so a rollback cannot restore it (rule 29)."""
    flushes_at_once(patch)
    patch.setattr(intents, "kept_writes", lambda intent, marks: ())


# ---- Replicas that move ----


def removed_replicas_are_not_told(patch: pytest.MonkeyPatch) -> None:
    """A removed replica is never told so, and stays on its disk."""
    # All ways end here: the notice after the change, and the answers to the replica's inquiries and Raft messages.
    patch.setattr(RaftLoop, "tell_removed", lambda self, to, notice: None)


def _snapshots_without(patch: pytest.MonkeyPatch, left_out: str) -> None:
    sealed = chunks._sealed
    patch.setattr(chunks, "_sealed", lambda sources, *rest: sealed([each for each in sources if each[0] != left_out], *rest))


def snapshots_lack_versions(patch: pytest.MonkeyPatch) -> None:
    """A Raft snapshot lacks the rows."""
    _snapshots_without(patch, Family.DELTA.value)


@dataclass(frozen=True)
class Mutant:
    plant: Callable[[pytest.MonkeyPatch], None]
    faults: tuple[str, ...]
    clients: tuple[str, ...] = ("count", "append")
    seeds: int = 200
    """The search gives up after so many seeds."""
    seconds: float = 8.0
    closed_lag_s: float | None = None

    def run(self, seed: int) -> None:
        """Run a seed, with or without the fault.  Raises if an invariant breaks."""
        simulate(seed, self.seconds, self.faults, clients=self.clients, closed_lag_s=self.closed_lag_s)


LISTS = ("append", "lists")
MANY = ("append", "lists", "transfers")
PAST = ("insert", "count", "transfers", "past")
MUTANTS = (
    Mutant(oracle_serves_late_joiners, ("transfer",), ("insert", "count", "append")),
    Mutant(leases_start_without_low_water, ("storm", "delays"), ("pairs", "append", "count", "lists")),
    Mutant(outcomes_are_ignored, ("resets",)),
    Mutant(leases_are_not_checked, ("partition",)),
    Mutant(reads_leave_no_trace, ("transfer",)),
    Mutant(syncs_do_nothing, ("quorum",), ("insert", "count")),
    Mutant(scans_leave_no_trace, ("storm", "delays"), ("pairs", "rows")),
    Mutant(reads_do_not_wait, ("slow disk",)),
    Mutant(reads_pass_by_intents, ("delays",), ("transfers", "lists")),
    Mutant(pushed_intents_are_passable_for_ever, ("delays",), MANY),
    Mutant(refreshes_ignore_intents, ("delays",), ("append", "lists", "pairs")),
    Mutant(nothing_is_refreshed_before_staging, ("delays",), LISTS),
    Mutant(commits_with_an_intent_above, ("delays",), LISTS),
    Mutant(pushes_are_forgotten, ("delays",), MANY),
    Mutant(tombstones_are_forgotten, ("delays",), MANY),
    Mutant(staging_is_aborted_without_recovery, ("transfer",), ("recovered",), seconds=3.0),
    Mutant(abort_does_not_ask_the_record, ("transfer",), ("recovered",), seconds=3.0),
    Mutant(recovery_does_not_prevent, ("transfer",), ("recovered",), seconds=3.0, closed_lag_s=3.0),
    Mutant(recovery_skips_a_key, ("transfer",), ("recovered",), seconds=3.0),
    Mutant(flushes_are_not_waited_for, ("delays",), LISTS),
    Mutant(flushed_intents_above_are_counted, ("delays",), LISTS),
    Mutant(nothing_is_refreshed_before_a_pending_record_commits, ("delays",), LISTS),
    Mutant(pending_records_forget_pushes, ("delays",), MANY),
    Mutant(pending_records_commit_below_the_low_water, ("storm", "delays"), MANY),
    Mutant(spans_are_resolved_before_the_record, ("delays",), LISTS),
    Mutant(flushed_writes_are_not_rolled_back, ("delays",), ("lists",)),
    Mutant(the_way_back_is_not_kept, ("delays",), ("lists", "transfers")),
    Mutant(tables_are_emptied_without_a_barrier, ("transfer",), ("ddl",)),
    Mutant(promises_are_of_what_is_applied, ("slow disks",), PAST, seconds=3.0, closed_lag_s=0.02),
    Mutant(stirred_ranges_are_not_looked_at, ("delays",), PAST, closed_lag_s=0.02),
    Mutant(removed_replicas_are_not_told, ("members",), ("insert", "count")),
    Mutant(snapshots_lack_versions, ("members", "transfer"), ("insert", "count")),
)


def find(mutant: Mutant, limit_s: float = math.inf, first: int = 1) -> tuple[int, BaseException] | None:
    """Search for a planted fault for `limit_s` seconds of CPU.  Return the seed that finds it and the error, or None."""
    end = time.process_time() + limit_s
    with pytest.MonkeyPatch.context() as patch:
        mutant.plant(patch)
        for seed in range(first, first + mutant.seeds):
            if time.process_time() > end:
                return None
            try:
                with _bounded(SEED_S):
                    mutant.run(seed)
            except (Violation, SqlError, StorageError) as error:
                return seed, error
            except _TooLong:
                continue
            except Exception as error:  # no finding: an outdated patch crashes too
                print(f"{mutant.plant.__name__}: seed {seed} crashes with {error!r}", file=sys.stderr)
    return None


class _TooLong(BaseException):
    """A seed has used SEED_S of CPU."""


@contextlib.contextmanager
def _bounded(limit_s: float) -> Iterator[None]:
    """Raise _TooLong after so much CPU time.  The signal may break any task, so later errors mean nothing, and it comes again."""
    stops: list[None] = []

    def stop(*_: object) -> None:
        stops.append(None)
        raise _TooLong

    before = signal.signal(signal.SIGPROF, stop)
    signal.setitimer(signal.ITIMER_PROF, limit_s, 1.0)
    try:
        yield
    except Exception as error:
        if stops:
            raise _TooLong from error
        raise
    finally:
        signal.setitimer(signal.ITIMER_PROF, 0)
        signal.signal(signal.SIGPROF, before)


@pytest.mark.parametrize("mutant", MUTANTS, ids=lambda mutant: mutant.plant.__name__)
def test_planted_fault_is_found(mutant: Mutant) -> None:
    assert find(mutant) is not None, f"not found within {mutant.seeds} seeds"
