"""The coordinator's loop: while this node leads the system range, collect reports, plan moves, and send them to the ranges.

    collect (one report per store) ─▶ view ─▶ plan ─▶ moves, in parallel ─▶ leaseholders of the ranges ─▶ confirmed by the next reports

Invariants:
- Only the leaseholder of the system range acts.  After it has lost the lease, its moves name old generations, which the ranges refuse.
- The coordinator stores no state of its own.  A new one learns of running moves from the reports, and repairs what failed moves left.
- It plans only after every store has reported or failed to answer.  A move counts as under way until reports show its result.
- It occupies the event loop for at most one page of reports or one step of a plan, which takes some milliseconds.
"""

import logging
from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import suppress
from typing import assert_never

import msgspec
import trio

from dsdb.coordinator.decommission import Decommissions
from dsdb.coordinator.desired_state import PlacementReader, read_node_states, read_range_settings, write_node_state
from dsdb.coordinator.events import EventSink
from dsdb.coordinator.failed_adds import FailedAdds
from dsdb.coordinator.load.balancer import LoadBalancer
from dsdb.coordinator.moves import ChangeReplicas, Move, SplitRange, TransferLease, kind_of, lease_target
from dsdb.coordinator.plan import steps
from dsdb.coordinator.plan_context import PlanContext, Settings
from dsdb.coordinator.repair_progress import RepairProgress
from dsdb.coordinator.status import MoveStatuses, NodeStatus, node_statuses, refusal_of, too_few_machines, why_scatter_waits
from dsdb.coordinator.store_reports import AskForReport, Member, ReportCollector
from dsdb.coordinator.view import ClusterView, NodeState, RangeView, StoreState, StoreView
from dsdb.env import Clock
from dsdb.env.tasks import BackgroundTasks
from dsdb.kv.descriptor import ReplicaDescriptor
from dsdb.kv.errors import InvalidRequest, KvError, Unavailable
from dsdb.kv.ids import NodeId, RangeId, StoreId
from dsdb.kv.requests import ChangeReplicasRequest, TransferLeaseRequest
from dsdb.large_imports import deferrable_imports
from dsdb.raft.messages import ReplicaId
from dsdb.ranges import Router
from dsdb.scheduler import turn
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.errors import SqlError
from dsdb.sql.ports.cluster import RangeNote
from dsdb.sql.ports.transactions import PortError
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp
from dsdb.store.load.range_settings import SplitLimits
from dsdb.txn import TransactionFactory

with deferrable_imports():
    from dsdb.coordinator.scatter import scatter

log = logging.getLogger("dsdb.coordinator")

INTERVAL_S = 5.0
"""Time between rounds while the cluster needs no moves."""
BUSY_INTERVAL_S = 0.1
"""Time between rounds after a change or new moves.  It then doubles up to INTERVAL_S."""
UNDERWAY_INTERVAL_S = 0.5
"""Longest time between rounds while moves are under way."""
MEASURING_INTERVAL_S = 2.0
"""Longest time between rounds while a plan for the load waits for measurements."""
MOVE_TIMEOUT_S = 330.0
"""Time limit for a change of replicas that has begun, and copies the whole range."""
CONFIRM_S = 3.0
"""How long to wait until reports confirm a move that has succeeded."""
BACKOFF_S, BACKOFF_MAX_S = 1.0, 60.0
"""Back-off of a range after a failed move.  It doubles with each further failure, and ends when a store recovers."""
DEAD_AFTER_S = 300.0
"""A store that has not answered for this long is dead, and its replicas are replaced."""

_STATE_TEXTS = {
    NodeState.ACTIVE: "active again",
    NodeState.DRAINING: "being drained",
    NodeState.DECOMMISSIONING: "being decommissioned",
    NodeState.DECOMMISSIONED: "decommissioned",
}

SILENT_S = 5.0
"""A node that does not answer for a shorter time is only busy."""


class Coordinator:
    """One for each node.  Only the one on the system range's leaseholder acts."""

    def __init__(
        self,
        *,
        router: Router,
        transactions: TransactionFactory,
        clock: Clock,
        is_leader: Callable[[], bool],
        members: Callable[[], Sequence[Member]],
        ask: AskForReport,
        split: Callable[[Sequence[bytes]], Awaitable[None]],
        events: EventSink,
        latest_issued: Callable[[], Timestamp] = lambda: MIN_TIMESTAMP,
        catalog: Callable[[], Catalog | None] = lambda: None,
        dead_after_s: float = DEAD_AFTER_S,
        settings: Settings | None = None,
        tasks: BackgroundTasks | None = None,
    ) -> None:
        """split: splits ranges at keys; raises PortError.  latest_issued, catalog: return the newest that this node knows."""
        self._catalog = catalog
        self._placements = PlacementReader(transactions)
        self._latest_issued = latest_issued
        self._tasks = tasks or BackgroundTasks(clock)
        self._split = split
        self._router = router
        self._transactions = transactions
        self._clock = clock
        self._is_leader = is_leader
        self._members = members
        self._ask = ask
        self._events = events
        self._default_dead_after_s = self._dead_after_s = dead_after_s
        self._default_settings = self._settings = settings or Settings()
        self._nursery: trio.Nursery | None = None
        """Runs the moves."""
        self._collector: ReportCollector | None = None
        """The reports since this node became the coordinator; None while another node is."""
        self._balancer: LoadBalancer | None = None
        """Belongs to `_collector`."""
        self._health = HealthEvents(events)
        self._progress = RepairProgress()
        self._decommissions = Decommissions(
            router=router, transactions=transactions, tasks=self._tasks, is_empty=self._is_empty, on_finished=self._on_decommissioned
        )
        self._underway: dict[RangeId, Move] = {}
        self._began_ms: dict[RangeId, int] = {}
        """When each move under way began, by the wall clock."""
        self._backoffs: dict[RangeId, tuple[float, float]] = {}
        """Range whose last move failed → end of its back-off, and its length in seconds."""
        self._failures: dict[RangeId, str] = {}
        """Range whose last move failed → the reason."""
        self._failed_adds = FailedAdds()
        self._planned_version = -1
        self._planned_at = 0.0
        self._must_replan = True
        """Settings or moves under way have changed since the last plan."""
        self._wakeup = trio.Event()
        self._rounds_begun = self._rounds_ended = 0
        self._round_ended = trio.Event()
        self._has_warned = False

    @property
    def view(self) -> ClusterView | None:
        """The cluster as the reports show it; None while another node coordinates."""
        return None if self._collector is None else self._collector.view

    @property
    def dead_after_s(self) -> float:
        """How long a store may be silent before its replicas are replaced."""
        return self._dead_after_s

    def replicas_behind(self) -> int:
        """Count the replicas on live stores that are not up to date, by the last reports.  Other threads may call it."""
        if (collector := self._collector) is None or not collector.is_complete:
            return 0
        stores = list(collector.view.stores.values())
        return sum(collector.behind(store.store_id) or 0 for store in stores if store.state is StoreState.LIVE)

    def wake(self) -> None:
        """Begin the next round now, because something has changed."""
        self._wakeup.set()

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Run rounds until cancelled.

        A wake-up may come before reports show the change: a new node is in the directory before it is connected.  So several rounds follow
        a wake-up, at growing intervals.
        """
        async with trio.open_nursery() as nursery:
            self._nursery = nursery
            task_status.started()
            pause_s = INTERVAL_S
            while True:
                pause_max_s = INTERVAL_S
                self._rounds_begun += 1
                if self._is_leader():
                    try:
                        pause_max_s = await self._round()
                    except (KvError, PortError, SqlError) as error:
                        log.info("the coordinator pauses: %s", error)
                else:
                    self._collector = self._balancer = None
                    self._decommissions.follow(nursery, {})
                self._rounds_ended += 1
                ended, self._round_ended = self._round_ended, trio.Event()
                ended.set()
                pause_s = min(2 * pause_s, pause_max_s)
                with trio.move_on_after(pause_s):
                    await self._wakeup.wait()
                if self._wakeup.is_set():
                    self._wakeup = trio.Event()
                    pause_s = BUSY_INTERVAL_S / 2

    async def _round(self) -> float:
        """Collect reports, plan, and begin the planned moves.  Return the longest pause before the next round."""
        if self._collector is None or self._balancer is None:
            self._collector = ReportCollector(self._clock, self._ask, dead_after_s=self._dead_after_s)
            self._balancer = LoadBalancer(self._collector, self._clock, self._catalog, self._split_and_collect, self._events)
            self._health = HealthEvents(self._events)
            self._planned_version = -1
            self._backoffs.clear()
        collector, balancer = self._collector, self._balancer
        collector.dead_after_s = self._dead_after_s
        view = collector.view
        states = await read_node_states(self._router)
        stored = await read_range_settings(self._router)
        view.set_placements(await self._placements.resolve(stored, self._catalog()))
        balancer.limits = SplitLimits(stored)
        members = self._members()
        unhealthy = [store_id for store_id, store in view.stores.items() if store.state is not StoreState.LIVE]
        await collector.collect(members, states, self._latest_issued())
        if any(view.stores[store_id].state is StoreState.LIVE for store_id in unhealthy):
            # Moves fail while a store is silent or full, also those of other stores' ranges if it is part of their quorum.
            self._backoffs.clear()
        if not collector.is_complete or not self._is_leader():
            return BUSY_INTERVAL_S
        self._warn(view)
        self._progress.note(view, self._clock.now())
        self._health.note(view.stores.values(), collector.silence_s, self._clock.now())
        if len(view.ranges) > 2 or view.groups or view.homes:
            await balancer.regroup()
        pause_s = await self._plan(view)
        assert self._nursery is not None, "rounds need a running coordinator"
        self._decommissions.follow(self._nursery, states)
        if (work := balancer.next_work(self._underway.keys())) is not None:
            self._tasks.start_job(self._nursery, "balance of load", work)
        return min(pause_s, MEASURING_INTERVAL_S) if balancer.is_measuring else pause_s

    async def _split_and_collect(self, keys: Sequence[bytes]) -> None:
        """Split ranges, and wait until the view shows that.  Raises PortError, SqlError."""
        await self._split(keys)
        await self._next_round()

    async def _plan(self, view: ClusterView) -> float:
        """Plan and begin moves if anything has changed since the last plan.  Return the longest pause before the next round."""
        now = self._clock.now()
        if (failing := self._failed_adds.failing(now)) != view.failed_adds:
            view.failed_adds, self._must_replan = failing, True
        has_rested = any(self._planned_at < until <= now for until, _ in self._backoffs.values())
        if view.version == self._planned_version and not self._must_replan and not has_rested:
            return UNDERWAY_INTERVAL_S if self._underway else INTERVAL_S
        self._must_replan = False
        self._planned_version, self._planned_at = view.version, now
        self._backoffs = {range_id: rest for range_id, rest in self._backoffs.items() if now < rest[0] + BACKOFF_MAX_S}
        self._failures = {range_id: reason for range_id, reason in self._failures.items() if range_id in self._backoffs}
        backing_off = {range_id for range_id, (until, _) in self._backoffs.items() if until > now}
        found: list[Move] = []
        for _ in steps(view, tuple(self._underway.values()), self._settings, found, backing_off):
            await turn(is_urgent=True)
        self._begin(found)
        if found:
            return BUSY_INTERVAL_S
        return UNDERWAY_INTERVAL_S if self._underway else INTERVAL_S

    # ---- Moves ----

    def _begin(self, moves: Sequence[Move]) -> None:
        assert self._nursery is not None, "moves need a running coordinator"
        for move in moves:
            self._underway[move.range_id] = move
            self._began_ms[move.range_id] = self._clock.wall_ms()
            self._tasks.start_job(self._nursery, "moves of ranges", self._execute, move)

    async def _execute(self, move: Move) -> None:
        """Send a move to its range, and wait until the reports confirm it."""
        range_id = move.range_id
        kind = kind_of(move)
        reason = None
        try:
            try:
                await self._send(move)
            except KvError as error:
                reason = str(error)
            except PortError as error:
                reason = str(error)
            if reason is not None and isinstance(move, ChangeReplicas) and await self._completes_later(move):
                reason = None
            reason = reason or await self._confirm(move)
            if isinstance(move, ChangeReplicas):
                self._failed_adds.note([target.store_id for target in move.add], self._clock.now(), is_done=reason is None)
            if reason is not None:
                self._events.record(kind, range_id, f"{move}: {reason}", is_done=False)
                self._failures[range_id] = reason
                self._back_off(range_id)
                return
            self._backoffs.pop(range_id, None)
            self._failures.pop(range_id, None)
            self._events.record(kind, range_id, str(move))
        except BaseException:
            self._back_off(range_id)
            raise
        finally:
            self._underway.pop(range_id, None)
            self._began_ms.pop(range_id, None)
            self._must_replan = True
            self.wake()

    async def _confirm(self, move: Move) -> str | None:
        """Wait until reports show a move that its range has accepted.  Return why it has failed after all, as a transfer may."""
        with trio.move_on_after(CONFIRM_S):
            while not self._is_confirmed(move):
                self.wake()
                await trio.sleep(BUSY_INTERVAL_S)
        if not isinstance(move, TransferLease) or ((now := self._range(move.range_id)) is not None and now.leaseholder == move.to):
            return None
        # There are no reports after a transfer of the coordinator's own lease.  Only a leaseholder accepts a transfer to itself.
        with trio.move_on_after(CONFIRM_S):
            while (target := move.desc.replica_on(move.to)) is not None:
                with suppress(KvError):
                    await self._router.ask(target, TransferLeaseRequest(move.range_id, move.to), timeout_s=CONFIRM_S)
                    return None
                await trio.sleep(BUSY_INTERVAL_S)
        return f"store {move.to} has not taken the lease"

    async def _send(self, move: Move) -> None:
        desc = move.desc
        match move:
            case ChangeReplicas():
                added = tuple(
                    ReplicaDescriptor(ReplicaId(desc.next_replica_id + number), target.node_id, target.store_id)
                    for number, target in enumerate(move.add)
                )
                request = ChangeReplicasRequest(desc.range_id, desc.generation, add=added, remove=move.remove)
                # Give up soon, because the move keeps its stores from other moves.  `_completes_later` waits for one that has begun.
                await self._router.send(desc.start_key, lambda _: request)
            case TransferLease():
                await self._router.send(desc.start_key, lambda _: self._transfer_request(move))
            case SplitRange():
                await self._split((move.key,))
            case never:
                assert_never(never)

    def _transfer_request(self, move: TransferLease) -> TransferLeaseRequest:
        """Build the request for one try of a transfer.  Raises KvError if its target has begun to drain or leave since the plan."""
        target = None if self.view is None else self.view.stores.get(move.to)
        if target is not None and target.node_state is not NodeState.ACTIVE:
            raise KvError(InvalidRequest(f"node {target.node_id} is {_STATE_TEXTS[target.node_state]}"))
        return TransferLeaseRequest(move.range_id, move.to)

    async def _completes_later(self, move: ChangeReplicas) -> bool:
        """Wait for the end of a change whose call failed, and say whether it succeeded.  A large range outlasts the limit of a call."""
        await self._next_round()
        with trio.move_on_after(MOVE_TIMEOUT_S):
            while (now := self._range(move.range_id)) is not None and now.is_changing:
                await self._round_ended.wait()
        now = self._range(move.range_id)
        if now is None:
            return False
        stores = {member.store_id for member in now.desc.voters}
        return stores.issuperset(target.store_id for target in move.add) and stores.isdisjoint(move.remove)

    def _range(self, range_id: RangeId) -> RangeView | None:
        view = self.view
        return None if view is None else view.ranges.get(range_id)

    def _is_confirmed(self, move: Move) -> bool:
        """Say whether the reports show that a move has ended, or that the range has changed otherwise."""
        now = self._range(move.range_id)
        if now is None:
            return True
        if isinstance(move, TransferLease):
            return now.leaseholder not in (None, move.leaseholder)
        if isinstance(move, SplitRange):
            return now.desc.end_key <= move.key
        if move.takes_lease_along and now.leaseholder in (None, move.leaseholder):
            return False
        return now.desc.generation > move.desc.generation and not now.is_changing

    def _back_off(self, range_id: RangeId) -> None:
        _, rest_s = self._backoffs.get(range_id, (0.0, BACKOFF_S / 2))
        rest_s = min(2 * rest_s, BACKOFF_MAX_S)
        self._backoffs[range_id] = (self._clock.now() + rest_s, rest_s)

    # ---- Nodes ----

    async def _is_empty(self, node_id: NodeId) -> bool:
        """Say whether a node reports no replica, by a report that is requested after this call."""
        since = self._clock.now()
        try:
            collector = await self._fresh_collector()
        except KvError:
            return False
        stores = [store_id for store_id, store in collector.view.stores.items() if store.node_id == node_id]
        return bool(stores) and all(collector.is_empty(store_id, since) for store_id in stores)

    def _on_decommissioned(self, node_id: NodeId) -> None:
        self._events.record("node", RangeId(0), f"node {node_id} is decommissioned: it has no replica left")
        self.wake()

    async def set_node_state(self, node_id: NodeId, state: NodeState) -> list[NodeStatus]:
        """Set the desired state of a node.  Raises KvError with a sentence, PortError, SqlError."""
        view = (await self._fresh_collector()).view
        reason = refusal_of(view, node_id, state)
        if reason is not None:
            raise KvError(InvalidRequest(reason))
        await write_node_state(self._transactions, node_id, state)
        self._events.record("node", RangeId(0), f"node {node_id} is {_STATE_TEXTS[state]}")
        return await self.status()

    async def status(self) -> list[NodeStatus]:
        """Describe all nodes.  Raises KvError if this node does not coordinate."""
        collector = await self._fresh_collector()
        moves = self._move_statuses()
        of_stores = (collector.behind, collector.reliable_in_s, collector.newcomer_for_s, collector.disk, collector.detours)
        return node_statuses(collector.view, collector.silence_s, moves, *of_stores, self._progress.seconds_left)

    async def underway(self) -> list[tuple[Move, int]]:
        """Return the moves under way, and when each began by the wall clock.  Raises KvError if this node does not coordinate."""
        await self._fresh_collector()
        return [(move, self._began_ms[range_id]) for range_id, move in sorted(self._underway.items())]

    async def scatter(self, wanted: Callable[[RangeView], bool]) -> tuple[int, int, str]:
        """Begin to spread some ranges evenly over the stores.

        Returns how many moves began, how many ranges must wait for a later call, and for what.
        Raises KvError if this node does not coordinate.
        """
        collector = await self._fresh_collector()
        view = collector.view
        chosen = [range_id for range_id, found in view.ranges.items() if wanted(found)]
        context = PlanContext(view, tuple(self._underway.values()), self._settings)
        left = scatter(context, chosen)
        self._begin(context.moves)
        reason = why_scatter_waits(view, left, self._move_statuses(), collector.reliable_in_s, collector.newcomer_for_s)
        return len(context.moves), len(left), reason

    def range_notes(self) -> dict[int, RangeNote]:
        """Return notes on the ranges that are in a group or in use; none if this node does not coordinate."""
        return {} if self._balancer is None else self._balancer.range_notes()

    def _move_statuses(self) -> MoveStatuses:
        texts = {range_id: str(move) for range_id, move in self._underway.items()}
        targets = {range_id: to for range_id, move in self._underway.items() if (to := lease_target(move)) is not None}
        return MoveStatuses(texts, self._failures, self._decommissions.delays, targets)

    # ---- Settings ----

    def use(self, *, dead_after_s: float | None, moves_max: int | None) -> None:
        """Apply settings from the next round on.  None restores the default."""
        self._dead_after_s = self._default_dead_after_s if dead_after_s is None else dead_after_s
        moves = self._default_settings.moves_max if moves_max is None else moves_max
        self._settings = msgspec.structs.replace(self._default_settings, moves_max=moves)
        self._must_replan = True

    async def _fresh_collector(self) -> ReportCollector:
        """Wait for a round that begins after this call, and return its reports.  Raises KvError if this node does not coordinate."""
        await self._next_round()
        if self._collector is not None and self._collector.is_complete and self._is_leader():
            return self._collector
        raise KvError(Unavailable("this node does not coordinate the cluster, or has just begun to"))

    async def _next_round(self) -> None:
        """Wait for the end of a round that begins after this call."""
        begun = self._rounds_begun
        self.wake()
        while self._rounds_ended <= begun:
            await self._round_ended.wait()

    def _warn(self, view: ClusterView) -> None:
        if not self._has_warned and (warning := too_few_machines(view)) is not None:
            self._has_warned = True
            log.warning("%s", warning)


class HealthEvents:
    """Compares the health of all stores with that of the round before.  One for each time in which this node coordinates.

    Invariants:
    - A new coordinator records again which nodes are silent.  A return is missing if no coordinator saw the silence.
    - The health of a decommissioned node is not recorded: it holds no replica, and is meant to stop.
    """

    def __init__(self, events: EventSink) -> None:
        self._events = events
        self._silent_since: dict[NodeId, float] = {}
        """Silent nodes, and when each last answered or was first asked."""
        self._heard: set[NodeId] = set()
        """Nodes that have answered this coordinator.  The silence of another node may have begun before it took over."""
        self._dead: set[NodeId] = set()
        self._full: set[NodeId] = set()
        self._known: set[NodeId] = set()

    def note(self, stores: Iterable[StoreView], silence_s: Callable[[StoreId], float], now: float) -> None:
        """Record what has changed since the last round.  silence_s: how long a store has not answered, 0 if it does."""
        is_first = not self._known
        for store in stores:
            node_id, quiet_s = store.node_id, silence_s(store.store_id)
            if node_id not in self._known:
                self._known.add(node_id)
                if not is_first:
                    self._record(node_id, "has joined")
            if store.node_state is NodeState.DECOMMISSIONED:
                continue
            if quiet_s >= SILENT_S:
                if node_id not in self._silent_since:
                    self._record(node_id, "does not answer")
                    self._silent_since[node_id] = now - quiet_s
            elif not quiet_s:
                if (since := self._silent_since.pop(node_id, None)) is not None:
                    self._record(node_id, f"answers again, after {'' if node_id in self._heard else 'at least '}{now - since:.0f} s")
                self._heard.add(node_id)
            self._note_one(self._dead, store, store.state is StoreState.DEAD, "is taken for lost: its replicas are replaced", None)
            why = "it is overloaded, or its disk is slow" if store.is_slow else "its disk is full"
            self._note_one(self._full, store, store.is_full, f"takes no writes: {why}", "takes writes again")

    def _note_one(self, before: set[NodeId], store: StoreView, is_so: bool, begins: str, ends: str | None) -> None:
        node_id = store.node_id
        if is_so and node_id not in before:
            before.add(node_id)
            self._record(node_id, begins)
        elif not is_so and node_id in before:
            before.discard(node_id)
            if ends is not None:
                self._record(node_id, ends)

    def _record(self, node_id: NodeId, what: str) -> None:
        self._events.record("node", RangeId(0), f"node {node_id} {what}")
