"""Wraps functions of the product during a simulation, to count rare events, change limits, trigger faults and check rule 23.

    simulate ─▶ Hooks.install ─▶ the nodes run, with wrappers that see arguments and results ─▶ Hooks.undo

Invariants:
- Wrappers that count change nothing that a node sees.
- The query engine runs in the task of its statement, without a second task that waits to interrupt it.
- Planted faults are wrapped like the functions that they replace.
"""

import itertools
import random
from collections import Counter
from collections.abc import Callable
from functools import partial
from typing import Any

import trio

from dsdb.kv.errors import Conflict, KvError
from dsdb.kv.intent_requests import RecordReply, TxnStatus
from dsdb.kv.requests import BumpReply
from dsdb.node import parts, served_methods
from dsdb.sql.bind.writes import actions
from dsdb.sql.catalog import draft
from dsdb.sql.catalog.descriptors import IndexState
from dsdb.sql.ddl import statement_ways
from dsdb.sql.ddl.tables.online import chunks, index_backfill
from dsdb.sql.ddl.tables.online.online_change import OnlineChange
from dsdb.sql.duckdb.runtime.query_runner import DuckdbRunner
from dsdb.sql.execute.operators import bulk_limits
from dsdb.storage import mvcc
from dsdb.storage.columnar.span_cache import SpanCache
from dsdb.store.evaluation import intents, validation
from dsdb.store.evaluation.intents import PushWait
from dsdb.store.load import key_sample
from dsdb.store.load.range_settings import CLUSTER_TABLE, StoredSettings
from dsdb.store.maintenance.folding import Folding
from dsdb.store.raft_loop.loop import RaftLoop
from dsdb.store.replica.replica import Replica
from dsdb.store.reports import range_load
from dsdb.store.reports.range_load import LoadMonitor
from dsdb.store.requests import commits
from dsdb.store.state.commands import CommitCommand, EndTxnCommand
from dsdb.store.state.state_machine import StateMachine
from dsdb.store.transactions.driver import Driver
from dsdb.txn import TxnCounters
from dsdb.txn.commit import staged
from dsdb.txn.commit.committer import Committer
from dsdb.txn.commit.staged import StagedRoute
from dsdb.txn.flushing import FlushedWrites
from dsdb.txn.state import TxnState
from tests.checkers.history import Violation
from tests.sim.simulated_time import event_heap

RARE_OF_SCHEMAS = (
    "rare: host died during a schema change",
    "rare: node of a schema change died",
    "rare: node of a schema change was cut off",
    "rare: schema change taken over",
    "rare: schema change undone",
    "rare: transaction outlived a schema change",
    "rare: transaction refused after a schema change",
    "rare: statement with a DELETE_ONLY index",
    "rare: statement with a WRITE_ONLY index",
    "rare: statement with an ENFORCED index",
)
"""Those that only statements cause."""
RARE = (
    "txn: parallel_commits",
    "txn: two_round_commits",
    "txn: became_many",
    "txn: bumps",
    "txn: pushes",
    "txn: recovered_commits",
    "txn: recoveries_committed",
    "txn: recoveries_aborted",
    "txn: unknown_outcomes",
    "txn: stale_records",
    "rare: intents met by a read",
    "rare: intents met by a write",
    "rare: stage refused by a tombstone",
    "rare: stage GONE",
    "rare: stage bumped by a push",
    "rare: staged again higher",
    "rare: abort GONE",
    "rare: push found no record, under the low water",
    "rare: push left a tombstone",
    "rare: push remembered for a reader",
    "rare: refresh refused",
    "rare: answered by the recorded outcome",
    "rare: lease moved during a commit",
    "rare: split during a commit",
    "rare: applied in a later generation",
    "rare: intent of a late copy dropped",
    "rare: gateway died in a commit",
    "rare: late copy",
    "txn: flushes",
    "txn: flushed_commits",
    "txn: flushes_rolled_back",
    "txn: abandoned",
    "rare: PENDING record pushed by a reader",
    "rare: PENDING record waited for",
    "rare: PENDING record aborted by a push",
    "rare: PENDING record bumped at its commit",
    "rare: own intent replaced",
    "rare: late copy of an earlier flush",
    "rare: intent of nothing resolved",
    "store: follower reads",
    "rare: key of a split by size",
    "rare: key of a split by load",
    *RARE_OF_SCHEMAS,
)
"""Rare events that a search should see.  It prints those that it has not seen."""


SOON_BYTES, SOON_REQUESTS = 6_000, 10
SOON = {"LOAD_SUSTAINED_S": 1.0, "REST_S": 2.0, "VAIN_REST_S": 3.0, "ROWS_LEAST": 2}
"""Settings of `load` for runs that split ranges soon."""


FOLDING = {
    "folds": True,
    "fold_look_s": 0.2,
    "fold_quiet_s": 0.3,
    "fold_rest_s": 1.0,
    "fold_busy_writes": 32,
    "fold_range_bytes_min": 1,
    "fold_versions_min": 3,
    "fold_rest_versions": 1,
    "fold_batch_versions": 5,
    "fold_block_rows": 6,
    "fold_share": 1.0,
}


LOADED_ROWS_MIN = 80
"""Rows of a table whose new index is loaded.  The simulated table has fewer at first, and more later."""
VERSION_DELAY_S = 0.2
PART_ROWS_MIN = 16
"""Rows that a schema change reads in its first part."""


class Hooks:
    """Installs the wrappers of one run, and removes them."""

    def __init__(self, events: Counter[str]) -> None:
        self._events = events
        self._undo: list[tuple[Any, str, Any]] = []
        self.on_commit: Callable[[Any], None] = lambda commit: None
        """Called before a commit over several ranges sends its first requests."""
        self.on_replaced: Callable[[bytes], None] = lambda attempt: None
        """Called when an attempt replaces one of its own intents."""
        self.on_resolved: Callable[[bytes], None] = lambda attempt: None
        """Called when a replica resolves intents of a committed attempt."""
        self._moves: list[Replica] = []
        """Replicas that have started a lease, in order."""
        self._splits = 0

    def wrap(self, owner: Any, name: str, make: Callable[[Any], Any]) -> None:
        """Replace a function with `make(function)` until `undo`."""
        original = vars(owner)[name]
        self._undo.append((owner, name, original))
        setattr(owner, name, make(original))

    def undo(self) -> None:
        """Remove all wrappers."""
        while self._undo:
            owner, name, original = self._undo.pop()
            setattr(owner, name, original)

    def install(
        self, staged_keys: int | None, closed_lag_s: float, flush_keys: int | None = None, *, splits_soon: bool = False, folds: bool = False
    ) -> None:
        """Install all wrappers and settings of a run.

        staged_keys, flush_keys: number of keys that a record may list as in flight and a buffer may hold.  None: the product's limits.
        closed_lag_s: age at which stores close timestamps.
        splits_soon: split ranges at a low load and a small size.
        folds: fold a few rows at a time, and soon.
        """
        self.wrap(DuckdbRunner, "_on_thread", lambda _: _in_the_loop)
        if staged_keys is not None:
            self.wrap(staged, "STAGED_KEYS_MAX", lambda _: staged_keys)
        if flush_keys is not None:
            self.wrap(TxnState, "is_full", lambda _: property(lambda txn: len(txn.buffer) >= flush_keys))
        interval_s = min(0.15, closed_lag_s * 3)
        limits: dict[str, Any] = {"closed_lag_s": closed_lag_s, "closed_interval_s": interval_s, **(FOLDING if folds else {"folds": False})}
        self.wrap(parts, "StoreConfig", lambda original: partial(original, skipped_min=2, **limits))
        # The clients write too often for a span to be cached otherwise.
        self.wrap(SpanCache, "is_due", lambda _: lambda *_: True)
        self._wrap_folding()
        self._wrap_splits(splits_soon)
        self._wrap_records()
        self._wrap_evaluation()
        self._wrap_flushes()
        self._wrap_commits()
        self._wrap_schema_changes()
        self._check_closed_timestamps()

    def _check_closed_timestamps(self) -> None:
        """Fail if a replica applies a commit at a timestamp that it knew as closed (rule 23).  Clients rarely read at just that moment."""
        applying: list[Replica] = []

        def apply(original: Any) -> Any:
            def wrapped(loop: RaftLoop, replica: Replica, *args: Any) -> Any:
                applying[:] = [replica]
                return original(loop, replica, *args)

            return wrapped

        def apply_commit(original: Any) -> Any:
            def wrapped(machine: StateMachine, batch: Any, term: int, command: CommitCommand, done: int) -> Any:
                (replica,) = applying
                closed = max(machine.applied.closed, replica.context.closed_receiver.closed(replica.range_id, machine.applied.index))
                result, size = original(machine, batch, term, command, done)
                if size and command.ts <= closed:
                    # An error in the middle of a batch would leave commits waiting for ever, and the run could not end.
                    found = f"a commit lies below a closed timestamp: {command.ts} <= {closed} in range {replica.range_id}"
                    event_heap().after(0.0, partial(_fail, found))
                return result, size

            return wrapped

        self.wrap(RaftLoop, "_apply", apply)
        self.wrap(StateMachine, "_apply_commit", apply_commit)

    def delay_versions(self, chance: random.Random) -> None:
        """Let nodes use an older version of the catalogue for a while after each change, beside others with the newest one."""

        def renew_catalog(original: Any) -> Any:
            async def wrapped(leases: Any, request: Any) -> Any:
                await trio.sleep(chance.choice((0, 0.05, VERSION_DELAY_S)))
                return await original(leases, request)

            return wrapped

        self.wrap(served_methods, "serve_catalog_renew", renew_catalog)

    def _count(self, name: str, is_so: bool = True) -> None:
        if is_so:
            self._events[f"rare: {name}"] += 1

    def _wrap_folding(self) -> None:
        def write(original: Any) -> Any:
            async def wrapped(folding: Any, *args: Any) -> bool:
                is_written = await original(folding, *args)
                self._count("batch of folding written" if is_written else "batch of folding dropped")
                return bool(is_written)

            return wrapped

        self.wrap(Folding, "_write", write)

    def _wrap_splits(self, splits_soon: bool) -> None:
        def find_split_key(original: Any) -> Any:
            async def wrapped(loads: Any, wish: Any) -> Any:
                key = await original(loads, wish)
                self._count(f"key of a split by {wish.kind.value}", key is not None)
                return key

            return wrapped

        self.wrap(LoadMonitor, "find_split_key", find_split_key)
        if splits_soon:
            soon = StoredSettings(max_bytes=SOON_BYTES, load_requests=SOON_REQUESTS)
            self.wrap(range_load, "SplitLimits", lambda original: lambda stored: original({CLUSTER_TABLE: soon, **stored}))
            for name, value in SOON.items():
                self.wrap(range_load, name, lambda _, value=value: value)
            self.wrap(key_sample, "SAMPLES_LEAST", lambda _: 8)

    def _wrap_records(self) -> None:
        def stage(original: Any) -> Any:
            def wrapped(replica: Any, request: Any) -> Any:
                record = replica.machine.records.get(request.meta.attempt)
                reply = original(replica, request)
                is_pending = record is not None and record.status is TxnStatus.PENDING
                if isinstance(reply, BumpReply):
                    self._count("PENDING record bumped at its commit" if is_pending else "stage bumped by a push")
                elif isinstance(reply, RecordReply):
                    self._count("stage refused by a tombstone", record is None and reply.status is TxnStatus.ABORTED)
                    self._count("stage GONE", reply.status is TxnStatus.GONE)
                else:
                    self._count("staged again higher", record is not None and not is_pending)
                return reply

            return wrapped

        def push(original: Any) -> Any:
            def wrapped(replica: Any, request: Any, patience: Any) -> Any:
                txn_state, attempt = replica.txn_state, request.meta.attempt
                had_record, had_tombstone = attempt in replica.machine.records, txn_state.outcome(attempt) is not None
                reply = original(replica, request, patience)
                if not had_record and not had_tombstone and not isinstance(reply, PushWait):
                    self._count("push remembered for a reader", reply.status is TxnStatus.PUSHED)
                    self._count("push left a tombstone", txn_state.outcome(attempt) is not None)
                    self._count("push found no record, under the low water", request.meta.first_ts <= txn_state.low)
                return reply

            return wrapped

        def end(original: Any) -> Any:
            def wrapped(replica: Any, request: Any, resolved: Any) -> Any:
                reply = original(replica, request, resolved)
                self._count("abort GONE", isinstance(reply, RecordReply) and reply.status is TxnStatus.GONE and request.commit_ts is None)
                return reply

            return wrapped

        self.wrap(intents, "stage", stage)
        self.wrap(intents, "push", push)
        self.wrap(intents, "end", end)

    def _wrap_evaluation(self) -> None:
        def refresh(original: Any) -> Any:
            def wrapped(*args: Any, **options: Any) -> Any:
                try:
                    return original(*args, **options)
                except KvError as error:
                    self._count("refresh refused", isinstance(error.detail, Conflict))
                    raise

            return wrapped

        def recorded_outcome(original: Any) -> Any:
            def wrapped(replica: Any, request: Any) -> Any:
                reply = original(replica, request)
                self._count("answered by the recorded outcome", reply is not None)
                return reply

            return wrapped

        def clear(original: Any) -> Any:
            async def wrapped(driver: Any, operation: Any, met: Any) -> Any:
                self._count("intents met by a write" if met.is_write else "intents met by a read")
                return await original(driver, operation, met)

            return wrapped

        self.wrap(validation, "refresh", refresh)
        self.wrap(commits, "recorded_outcome", recorded_outcome)
        self.wrap(Driver, "_clear", clear)

    def _wrap_flushes(self) -> None:
        def push_pending(original: Any) -> Any:
            def wrapped(*args: Any) -> Any:
                reply = original(*args)
                self._count("PENDING record pushed by a reader", isinstance(reply, RecordReply) and reply.status is TxnStatus.PUSHED)
                self._count("PENDING record waited for", isinstance(reply, PushWait))
                self._count("PENDING record aborted by a push", isinstance(reply, EndTxnCommand))
                return reply

            return wrapped

        def prewrite(original: Any) -> Any:
            def wrapped(replica: Any, meta: Any, ts: Any, writes: Any) -> Any:
                stood = [mvcc.get_intent(replica.context.engine, key) for key in writes.keys] if writes.sequence else []
                reply = original(replica, meta, ts, writes)
                for intent in stood:
                    if intent is not None and intent.attempt_id == meta.attempt:
                        self._count("own intent replaced", intent.sequence < writes.sequence)
                        if intent.sequence < writes.sequence:
                            self.on_replaced(meta.attempt)
                        self._count("late copy of an earlier flush", intent.sequence > writes.sequence)
                return reply

            return wrapped

        def resolve_stored(original: Any) -> Any:
            def wrapped(reader: Any, batch: Any, outcomes: Any, known: Any) -> Any:
                resolved, discarded = original(reader, batch, outcomes, known)
                for key, intent in discarded.items():
                    self._count("intent of nothing resolved", intent.is_rolled_back and resolved[key] is not None)
                    self._count("intent of a late copy dropped", resolved[key] is not None and intent.ts > resolved[key])
                return resolved, discarded

            return wrapped

        def acted(original: Any) -> Any:
            async def wrapped(acting: Any, *args: Any) -> Any:
                self.on_commit(acting)
                return await original(acting, *args)

            return wrapped

        self.wrap(intents, "_push_pending", push_pending)
        self.wrap(intents, "prewrite", prewrite)
        self.wrap(mvcc, "resolve_intents", resolve_stored)
        self.wrap(FlushedWrites, "_write_intents", acted)

    def _wrap_schema_changes(self) -> None:
        def can_outlive(original: Any) -> Any:
            def wrapped(used: Any, present: Any, **options: Any) -> bool:
                is_possible = bool(original(used, present, **options))
                if used != present:
                    self._count("transaction outlived a schema change" if is_possible else "transaction refused after a schema change")
                return is_possible

            return wrapped

        def run(original: Any) -> Any:
            async def wrapped(change: Any) -> None:
                self._count("schema change taken over", not change.has_client)
                try:
                    await original(change)
                finally:
                    self._count("schema change undone", change.state.error is not None)

            return wrapped

        def bind_writer(original: Any) -> Any:
            def wrapped(target: Any, binder: Any) -> Any:
                for state in sorted({index.state for index in target.table.indexes} - {IndexState.PUBLIC}):
                    self._count(f"statement with {'an' if state is IndexState.ENFORCED else 'a'} {state.name} index")
                return original(target, binder)

            return wrapped

        # Small tables are loaded too, and their rows are read in several parts.
        self.wrap(index_backfill, "LOADED_ROWS_MIN", lambda _: LOADED_ROWS_MIN)
        self.wrap(chunks, "CHUNK_ROWS_MIN", lambda _: PART_ROWS_MIN)
        self.wrap(bulk_limits, "PART_BLOCK_ROWS_MIN", lambda _: PART_ROWS_MIN + 1)
        # Two of three changes go in steps, as those of large tables do.
        turns = itertools.cycle((False, False, True))
        self.wrap(statement_ways, "may_run_in_one_commit", lambda original: lambda *given: original(*given) and next(turns))
        self.wrap(draft, "can_outlive", can_outlive)
        self.wrap(OnlineChange, "run", run)
        self.wrap(actions, "bind_writer", bind_writer)

    def _wrap_commits(self) -> None:
        def apply_intents(original: Any) -> Any:
            def wrapped(machine: Any, batch: Any, command: Any) -> Any:
                generation = getattr(command, "generation", None)
                self._count("applied in a later generation", generation not in (None, machine.descriptor.generation))
                return original(machine, batch, command)

            return wrapped

        def apply_split(original: Any) -> Any:
            def wrapped(machine: Any, *args: Any) -> Any:
                self._splits += 1
                return original(machine, *args)

            return wrapped

        def start_lease(original: Any) -> Any:
            def wrapped(replica: Any, term: Any) -> Any:
                self._moves.append(replica)
                return original(replica, term)

            return wrapped

        def run(original: Any) -> Any:
            async def wrapped(commit: Any) -> Any:
                if type(commit.route) is not StagedRoute:
                    return await original(commit)
                moves, splits, keys = len(self._moves), self._splits, commit.route.plan.keys
                try:
                    return await original(commit)
                finally:
                    spans = [replica.descriptor.span for replica in self._moves[moves:]]
                    self._count("lease moved during a commit", any(span.contains(key) for span in spans for key in keys))
                    self._count("split during a commit", self._splits > splits)

            return wrapped

        def begin(original: Any) -> Any:
            def wrapped(commit: Any) -> Any:
                firsts = original(commit)
                self.on_commit(commit)
                return firsts

            return wrapped

        def resolve_intents(original: Any) -> Any:
            def wrapped(machine: Any, batch: Any, items: Any) -> Any:
                size = original(machine, batch, items)
                for item in items:
                    if item.commit_ts is not None:
                        self.on_resolved(item.attempt)
                return size

            return wrapped

        self.wrap(StateMachine, "_apply_intents", apply_intents)
        self.wrap(StateMachine, "_apply_split", apply_split)
        self.wrap(StateMachine, "_resolve", resolve_intents)
        self.wrap(Replica, "start_lease", start_lease)
        self.wrap(Committer, "run", run)
        self.wrap(StagedRoute, "send", begin)


def counters_of(commit: StagedRoute | FlushedWrites) -> TxnCounters:
    """Return the counters of what `on_commit` gets, which tell its gateway."""
    return commit.plan.services.counters if isinstance(commit, StagedRoute) else commit._counters


def _fail(why: str) -> None:
    raise Violation(why)


async def _in_the_loop(engine: Any, connection: Any, work: Callable[[], Any], stop: object = None) -> Any:
    await trio.lowlevel.checkpoint()
    return work()
