"""Planted faults that the protocol simulator must find: `make mutants`.

These are faults that whole nodes show late or never.  `node_mutants` has the others.
"""

import logging
import math
import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

import pytest
from msgspec.structs import replace

from dsdb.flow.local_scan import ReadIndexSource
from dsdb.kv.requests import ReadReply, VouchReply, VouchRequest
from dsdb.raft.node import RaftNode
from dsdb.sql.errors import SqlError
from dsdb.storage import mvcc
from dsdb.storage.columnar.rows import CachedRows
from dsdb.storage.errors import StorageError
from dsdb.storage.timestamp import MAX_TIMESTAMP, MIN_TIMESTAMP, Timestamp
from dsdb.storage.versions import View
from dsdb.store.concurrency.timestamp_cache import TimestampCache
from dsdb.store.evaluation import evaluate, intents
from dsdb.store.leases import ticker
from dsdb.store.replica.replica import Replica
from dsdb.store.requests import snapshot_scans
from dsdb.store.shared.liveness import Liveness
from dsdb.store.state.open_intents import OpenIntents
from dsdb.txn.commit.staged import StagedRoute
from tests.sim.mutants import node_mutants
from tests.sim.mutants.node_mutants import _bounded, _TooLong
from tests.sim.protocol.protocol_sim import simulate

SEED_S = 30.0
"""CPU time after which a seed is given up: a broken cluster may retry for ever."""


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    """Hide the log lines of nodes that die."""
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


def votes_in_spite_of_a_promise(patch: pytest.MonkeyPatch) -> None:
    """A replica campaigns and votes while its store still supports the leader."""
    patch.setattr(RaftNode, "_must_not_vote", lambda self: self._is_barred)


def promises_are_forgotten_at_a_start(patch: pytest.MonkeyPatch) -> None:
    """A restarted store votes at once, although it may have promised support to a leader before."""
    patch.setattr(Liveness, "is_barred", lambda self, now: False)


def earlier_lives_are_heard(patch: pytest.MonkeyPatch) -> None:
    """A late message of a dead process releases followers from their promise to the restarted process."""
    on_request = ticker.Ticker._on_request

    def ending_the_promise(self, store, request, now) -> None:
        if self._context.liveness.is_other_run(store, request):
            self._context.liveness._promises.pop(store, None)
        on_request(self, store, request, now)

    patch.setattr(ticker.Ticker, "_on_request", ending_the_promise)


def removed_records_leave_no_tombstone(patch: pytest.MonkeyPatch) -> None:
    """A record is removed without a tombstone, so a gateway that was paused cannot learn its outcome (rule 22)."""
    remove = intents.remove

    def without(replica: Any, attempts: Any) -> Any:
        command = remove(replica, attempts)
        for attempt in attempts:
            replica.txn_state._tombstones.pop(attempt, None)
        return command

    patch.setattr(intents, "remove", without)


def newer_versions_do_not_bump_prewrites(patch: pytest.MonkeyPatch) -> None:
    """A late copy of a flush is written below its transaction's committed version, and replaces it (rules 6 and 13)."""
    key_states = CachedRows.key_states

    def older(self: CachedRows, *args: Any) -> Any:
        found = key_states(self, *args)
        return [replace(one, ts=MIN_TIMESTAMP) for one in found] if sys._getframe(1).f_code.co_name == "prewrite" else found

    patch.setattr(CachedRows, "key_states", older)


def writes_skip_lookups_below_the_newest_version(patch: pytest.MonkeyPatch) -> None:
    """A write takes its timestamp to lie above all versions of the range (rule 69)."""
    in_doubt = Replica.keys_in_doubt
    patch.setattr(Replica, "keys_in_doubt", lambda self, keys, ts, conditional: in_doubt(self, keys, MAX_TIMESTAMP, conditional))


def writes_skip_lookups_of_intents(patch: pytest.MonkeyPatch) -> None:
    """A write takes the range to have no intents (rule 69)."""
    patch.setattr(OpenIntents, "all_keys", ())


def refreshes_skip_searches_below_the_newest_version(patch: pytest.MonkeyPatch) -> None:
    """A refresh takes its lows to lie above all versions of the range (rule 69)."""
    in_doubt = Replica.spans_in_doubt

    def with_intents(self: Replica, unchanged: Any) -> Any:
        return [(span, low) for span, low in unchanged if in_doubt(self, [(span, MAX_TIMESTAMP)])]

    patch.setattr(Replica, "spans_in_doubt", with_intents)


def short_chunks_end_the_search_for_intents(patch: pytest.MonkeyPatch) -> None:
    """The clean-up of a large transaction takes a chunk of a few wide rows for the end of its span."""
    intents_of = mvcc.intents_of
    patch.setattr(mvcc, "intents_of", lambda *args, **more: (intents_of(*args, **more)[0], None))


def earlier_flushes_replace_later_ones(patch: pytest.MonkeyPatch) -> None:
    """A late copy of a flush replaces a later write of the same transaction (rule 27)."""
    prewrite = intents.prewrite

    def newest(replica: Replica, meta: Any, ts: Any, writes: Any) -> Any:
        stand = [one.intent for one in replica.rows.key_states(writes.keys)]
        latest = max([intent.sequence for intent in stand if intent is not None and intent.attempt_id == meta.attempt], default=0)
        return prewrite(replica, meta, ts, replace(writes, sequence=latest + 1) if latest > writes.sequence > 0 else writes)

    patch.setattr(intents, "prewrite", newest)


def nothing_is_noted_where_nothing_was_resolved(patch: pytest.MonkeyPatch) -> None:
    """A late copy of a rolled-back write is written after the commit, and becomes a version (rule 29)."""
    finish = Replica.finish

    def forget(self: Replica, *args: Any) -> None:
        self.machine.voided.clear()
        finish(self, *args)

    patch.setattr(Replica, "finish", forget)


def prewrites_do_not_check(patch: pytest.MonkeyPatch) -> None:
    """The prewrites of a parallel commit do not check the keys that must be absent (rule 12)."""
    request = StagedRoute._prewrite_request
    patch.setattr(StagedRoute, "_prewrite_request", lambda *args: replace(request(*args), absent=b""))


def stages_lay_unread_keys(patch: pytest.MonkeyPatch) -> None:
    """A stage lays the intent of a key that must be absent, although nobody has read it (rule 12)."""

    async def forget(self: StagedRoute, keys: Any) -> None:
        pass

    patch.setattr(StagedRoute, "_check_absent", forget)


def local_reads_need_no_lease(patch: pytest.MonkeyPatch) -> None:
    """A gateway reads at its own node's replica, although another one has the lease (rule 2)."""
    holds_lease = Replica.holds_lease
    patch.setattr(Replica, "holds_lease", lambda self, now: sys._getframe(2).f_code.co_name == "_serving" or holds_lease(self, now))


class AllPassable(dict[bytes, Timestamp]):
    """Lets reads ignore the intents of every attempt."""

    def get(self, key: object, default: object = None) -> Any:
        return MAX_TIMESTAMP


def followers_read_past_intents(patch: pytest.MonkeyPatch) -> None:
    """The resolved timestamp ignores open intents, and reads of the past do not look for them (rule 23).  Either check is enough."""

    def read_past(replica: Replica, request: Any, ts: Timestamp) -> ReadReply:
        return ReadReply(ts, tuple(replica.rows.get_many(request.keys, View(ts, None, AllPassable()))))

    patch.setattr(OpenIntents, "oldest_ts", lambda self: MAX_TIMESTAMP)
    patch.setattr(evaluate, "_read_past", read_past)


def reads_at_a_read_index_are_not_noted(patch: pytest.MonkeyPatch) -> None:
    """The leaseholder gives a read index for a follower's read but does not note it, so later writes may go below it (rule 34)."""
    note_span = TimestampCache.note_span

    def note(self: TimestampCache, *args: Any) -> None:
        if sys._getframe(2).f_code.co_name != "_read_index":
            note_span(self, *args)

    patch.setattr(TimestampCache, "note_span", note)


def replicas_do_not_wait_for_the_read_index(patch: pytest.MonkeyPatch) -> None:
    """A follower reads before it has applied the read index (rule 34)."""
    patch.setattr(snapshot_scans, "VouchReply", lambda _, *rest: VouchReply(0, *rest))


def read_indexes_come_from_any_range(patch: pytest.MonkeyPatch) -> None:
    """A follower that has missed a split reads with the read index of the new range (rule 34)."""

    async def ask(self: ReadIndexSource, piece: Any, ts: Timestamp, attempt: Any) -> Any:
        span, met = piece.span, tuple(self._blocking_intents.pop(piece.range_id, ()))
        return await self._router.send(span.start, lambda desc: VouchRequest(desc.range_id, span, ts, attempt, self._store_id, met))

    patch.setattr(ReadIndexSource, "_ask", ask)


@dataclass(frozen=True)
class Mutant:
    plant: Callable[[pytest.MonkeyPatch], None]
    faults: tuple[str, ...]
    clients: tuple[str, ...] = ("lists",)
    seeds: int = 200
    """The search gives up after so many seeds."""
    seconds: float = 60.0
    ingests: bool | tuple[str, ...] = False

    def run(self, seed: int) -> None:
        """Run a seed, with or without the fault.  Raises if an invariant breaks."""
        simulate(seed, self.seconds, self.faults, clients=self.clients, ingests=self.ingests)


MUTANTS = (
    Mutant(votes_in_spite_of_a_promise, ("usurp",)),
    Mutant(promises_are_forgotten_at_a_start, ("blackout", "chain"), ("lists", "bank")),
    Mutant(earlier_lives_are_heard, ("ghost",), ("lists", "bank")),
    Mutant(removed_records_leave_no_tombstone, ("asleep",)),
    Mutant(newer_versions_do_not_bump_prewrites, ("echo",)),
    Mutant(writes_skip_lookups_below_the_newest_version, ("echo",)),
    Mutant(refreshes_skip_searches_below_the_newest_version, ("delays",), ("lists", "bank")),
    Mutant(writes_skip_lookups_of_intents, ("delays",), ("lists", "bank")),
    Mutant(earlier_flushes_replace_later_ones, ("echo",)),
    Mutant(short_chunks_end_the_search_for_intents, ("wide",), ("lists", "bank"), seconds=12.0),
    Mutant(nothing_is_noted_where_nothing_was_resolved, ("echo",)),
    Mutant(prewrites_do_not_check, ("splits", "transfer"), ("claims",), seconds=12.0),
    Mutant(stages_lay_unread_keys, ("splits", "transfer"), ("claims",), seconds=12.0),
    Mutant(local_reads_need_no_lease, ("transfer",), ("lists", "bank"), seconds=12.0),
    Mutant(followers_read_past_intents, ("orphan", "gateway"), ("bank",) * 2 + ("auditors",) * 4),
    Mutant(reads_at_a_read_index_are_not_noted, ("delays",)),
    Mutant(replicas_do_not_wait_for_the_read_index, ("delays",)),
    Mutant(read_indexes_come_from_any_range, ("lag",)),
    Mutant(node_mutants.late_intents_become_versions, ("late",)),
    # Only a blind write shows it: the copy of any other commit conflicts with its own versions.
    Mutant(node_mutants.floor_is_not_checked, ("late",), ("registers",), seconds=20.0),
    Mutant(node_mutants.low_water_is_forgotten, ("late retries",), ("lists", "bank"), seconds=20.0),
    Mutant(node_mutants.gateways_resolve_intents_before_the_record, ("late clean-up",), ("lists", "bank"), seconds=12.0),
    Mutant(node_mutants.splits_lose_records, ("late clean-up",), ("lists", "bank"), seconds=12.0),
    Mutant(node_mutants.closed_timestamps_do_not_bump, ("delays",), ("lists", "registers"), seconds=20.0),
    Mutant(node_mutants.stage_asks_c_against_the_low_water, ("late retries",), ("lists", "bank"), seconds=20.0),
    Mutant(node_mutants.oracle_starts_at_its_clock, ("clock", "oracle", "crash")),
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
            except (AssertionError, SqlError, StorageError) as error:
                return seed, error
            except _TooLong:
                continue
            except Exception as error:  # no finding: an outdated patch crashes too
                print(f"{mutant.plant.__name__}: seed {seed} crashes with {error!r}", file=sys.stderr)
    return None


@pytest.mark.parametrize("mutant", MUTANTS, ids=lambda mutant: mutant.plant.__name__)
def test_planted_fault_is_found(mutant: Mutant) -> None:
    assert find(mutant) is not None, f"not found within {mutant.seeds} seeds"
