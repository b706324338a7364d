"""Faults of the protocol simulator that strike at one step of a transaction, which random faults would hardly hit.

| fault | what happens |
| --- | --- |
| unheard | a gateway gets no answer to a commit over several ranges; other transactions meet its intents and finish it; it asks again |
| asleep | a gateway is stopped just after it has sent its commit, until the janitor has ended the transaction and removed its record |
| echo | copies of flushes arrive after the transaction has written the same keys again, or has committed |
| unlaid | no copy of the request for one block arrives until its gateway has given up; all other requests do |
| relaid | the first request for each block gets no answer, so that its gateway sends it again |
| orphan | a gateway dies just after it has sent its commit or a flush |
| hot | a range with two lists is read so often that load splits it; in such a run ranges are also split by size |
| wide | as orphan; in such a run a few rows take the paths of large transactions with wide rows |

For the first two, the gateway leads neither the oracle nor a range that it writes to.  Otherwise others could not finish its transaction.
"""

from collections import Counter
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Any
from unittest import mock

import trio

from dsdb.coordinator import splitter
from dsdb.kv.errors import KvError
from dsdb.kv.ids import SYSTEM_RANGE
from dsdb.kv.intent_requests import LayBlockRequest, LayChangesRequest, PrewriteRequest
from dsdb.kv.requests import SplitRequest
from dsdb.sql.errors import DataCorruptedError
from dsdb.sql.ports.transactions import PortError, RangeUnavailableError
from dsdb.storage.columnar.scans import row_scan
from dsdb.storage.engine import memory
from dsdb.store.load import key_sample
from dsdb.store.load.range_settings import CLUSTER_TABLE, StoredSettings
from dsdb.store.reports import range_load
from dsdb.store.state import open_intents
from dsdb.txn import flushing
from dsdb.txn.commit.staged import StagedRoute
from dsdb.txn.sender import BUDGET_S
from tests.sim.protocol.protocol_clients import LIST_KEYS, LISTS, RANGES
from tests.sim.rare_events import Hooks, counters_of

if TYPE_CHECKING:
    from tests.sim.protocol.protocol_node import Host, SimNode
    from tests.sim.protocol.protocol_sim import Simulation

HOT, WIDE = "hot", "wide"
AIMED_AT_BLOCKS = ("unlaid", "relaid")
"""Seeds with ingests draw these faults in addition."""
AIMED_AT_PARALLEL_COMMITS = ("orphan", "unheard", "asleep")
AIMED_AT_FLUSHES = ("orphan", "echo", HOT)
"""Seeds draw some of these in addition.  The second list is for seeds whose transactions flush, which have few parallel commits."""
AIMED = (*AIMED_AT_PARALLEL_COMMITS, *AIMED_AT_FLUSHES)
COMMIT_S = 2.0
"""How long a fault waits for a suitable commit."""
RELAID_BLOCKS = 5
"""The fault `relaid` ends after so many blocks."""
ASLEEP_S = (16.0, 19.0)
"""Longer than the janitor takes to remove an abandoned record."""
HOT_S = 5.0
"""Longest time to read one range.  The store measures load once a second, and splits a range that is hot twice in a row."""
SPLIT_SOON = StoredSettings(max_bytes=1_200, load_requests=10)
SOON = {"LOAD_SUSTAINED_S": 1.5, "REST_S": 2.0, "VAIN_REST_S": 3.0, "ROWS_LEAST": 1}
"""Settings of `load` for runs in which ranges get hot."""


def split_soon(hooks: Hooks) -> None:
    """Split ranges at a low load and a small size."""
    hooks.wrap(range_load, "SplitLimits", lambda original: lambda stored: original({CLUSTER_TABLE: SPLIT_SOON, **stored}))
    for name, value in SOON.items():
        hooks.wrap(range_load, name, lambda _, value=value: value)
    hooks.wrap(key_sample, "SAMPLES_LEAST", lambda _: 8)
    # No run changes the settings, so read them only once.
    hooks.wrap(splitter, "SETTINGS_S", lambda _: 1_000.0)


def widen_rows(hooks: Hooks) -> None:
    """End the chunks of scans after a few rows, and let the clean-up search one span for the intents of a transaction."""
    for module in (memory, row_scan):
        hooks.wrap(module, "SCAN_CHUNK_BYTES", lambda _: 100)
    hooks.wrap(open_intents, "FEW", lambda _: 0)
    hooks.wrap(flushing, "RECORD_SPANS_MAX", lambda _: 1)


class Aims:
    """Injects these faults into one run."""

    def __init__(self, simulation: "Simulation", crash: "Callable[[Host], Awaitable[None]]") -> None:
        """crash: kills a host's process, and restarts it some time later."""
        self._simulation = simulation
        self._hosts = simulation.hosts
        self._network = simulation.network
        self._clients = simulation.clients
        self._chance = simulation.chance
        self._events: Counter[str] = simulation.events
        self._crash = crash
        self._copied: set[tuple[bytes, int, tuple[bytes, ...]]] = set()
        """Flushes whose first copy was held back."""
        self.faults: dict[str, Callable[[Host], Awaitable[None]]] = {
            "orphan": self._orphan,
            "unheard": self._leave_unheard,
            "asleep": self._put_to_sleep,
            "echo": self._echo,
            HOT: self._heat,
            WIDE: self._orphan,
            "unlaid": self._keep_block_back,
            "relaid": self._lose_replies_to_blocks,
        }

    # ---- Commits that others finish ----

    async def _catch(self, is_wanted: "Callable[[SimNode, Any], bool]") -> "tuple[Host, Any] | None":
        """Wait for a suitable commit or flush that is about to send its first requests.  Return its gateway and the commit."""
        caught = trio.Event()
        found: list[tuple[Host, Any]] = []

        def look(commit: Any) -> None:
            for host in () if found else self._hosts:
                if host.node is not None and host.node.counters is counters_of(commit) and is_wanted(host.node, commit):
                    found.append((host, commit))
                    caught.set()

        hooks = self._simulation.hooks
        before, hooks.on_commit = hooks.on_commit, look
        with trio.move_on_after(COMMIT_S):
            while not caught.is_set():
                # Use short bursts, because only work costs CPU time.
                self._clients.burst(0.05)
                with trio.move_on_after(0.1):
                    await caught.wait()
        hooks.on_commit = before
        return found[0] if found else None

    async def _orphan(self, _: "Host") -> None:
        caught = await self._catch(lambda node, commit: True)
        if caught is None:
            return
        # These pauses are about as long as the delay of a message, so only some of the requests arrive.
        await trio.sleep(self._chance.choice((0, 0.001, 0.002, 0.003, 0.005, 0.01)))
        self._events["rare: gateway died in a commit"] += caught[0].node is not None
        # Other transactions meet its intents.
        self._clients.burst(0.1)
        await self._crash(caught[0])

    async def _leave_unheard(self, _: "Host") -> None:
        caught = await self._catch(_others_can_finish)
        if caught is None:
            return
        host, commit = caught
        self._events["rare: gateway cut off in a commit"] += 1
        others = [other for other in self._hosts if other is not host]
        for other in others:
            self._network.block(other.node_id, host.node_id)
        # Wait until its writes have arrived and others have met them.
        await trio.sleep(0.05)
        self._meet(commit.plan.keys, self._chance.choice(others))
        await trio.sleep(self._chance.choice((0.5, 0.8, 1.2)))
        for other in others:
            self._network.reset(host.node_id, other.node_id)
        self._network.heal()
        await trio.sleep(0.1)

    def _meet(self, keys: tuple[bytes, ...], host: "Host") -> None:
        """Read keys through a host in the background, and ignore the result."""
        node = host.node
        if node is None or node.is_frozen:
            return

        async def read() -> None:
            try:
                await node.transactions.begin().get(list(keys))
            except (PortError, DataCorruptedError) as error:
                self._events[f"met: {type(error).__name__}"] += 1

        node.nursery.start_soon(read)

    async def _put_to_sleep(self, _: "Host") -> None:
        caught = await self._catch(_others_can_finish)
        if caught is None:
            return
        node = caught[0].node
        # The requests have been sent, and no answer has arrived yet.
        await trio.sleep(0.0005)
        if node is None or node.is_dead:
            return
        self._events["rare: gateway stopped in a commit"] += 1
        node.freeze()
        await trio.sleep(self._chance.choice(ASLEEP_S))
        node.thaw()
        await trio.sleep(0.1)

    # ---- Late copies of flushes ----

    async def _echo(self, _: "Host") -> None:
        hooks, network = self._simulation.hooks, self._network
        hooks.on_replaced, hooks.on_resolved = self._release_some, self._release_all
        self._clients.is_undoing, network.keeps_back = True, self._is_kept_back
        self._clients.burst(0.1)
        await trio.sleep(1.2)
        self._clients.is_undoing, network.keeps_back = False, None
        hooks.on_replaced = hooks.on_resolved = lambda attempt: None
        network.release()
        self._copied.clear()

    def _is_kept_back(self, request: Any) -> bool:
        """Return whether to hold a request back until its sender repeats it.  True for the first copy of some flushes."""
        if not isinstance(request, PrewriteRequest) or not request.sequence:
            return False
        copied = request.meta.attempt, request.sequence, tuple(request.keys)
        if copied in self._copied or self._chance.random() < 0.5:
            return False
        self._copied.add(copied)
        return True

    def _release_some(self, attempt: bytes) -> None:
        if self._chance.random() < 0.5:
            self._release_all(attempt)

    def _release_all(self, attempt: bytes) -> None:
        self._network.release(lambda request: request.meta.attempt == attempt)

    # ---- Blocks that never arrive ----

    async def _keep_block_back(self, _: "Host") -> None:
        chosen: list[tuple[bytes, bytes]] = []

        def is_kept_back(request: Any) -> bool:
            request = request.block if isinstance(request, LayChangesRequest) else request
            if not isinstance(request, LayBlockRequest):
                return False
            block = request.meta.attempt, request.first_key
            if not chosen:
                chosen.append(block)
            return block in chosen

        self._network.keeps_back = is_kept_back
        # Otherwise a bulk write outlasts the whole simulation.
        with mock.patch("dsdb.txn.sender.PATIENCE_S", 0.0):
            with trio.move_on_after(COMMIT_S):
                while not chosen:
                    self._clients.burst(0.05)
                    await trio.sleep(0.1)
            if chosen:
                self._events["rare: block kept back until its gateway gave up"] += 1
                await trio.sleep(BUDGET_S + 1.0)
        self._network.keeps_back = None
        self._network.release()

    async def _lose_replies_to_blocks(self, _: "Host") -> None:
        seen: set[tuple[bytes, bytes]] = set()

        def is_first_copy(request: Any) -> bool:
            request = request.block if isinstance(request, LayChangesRequest) else request
            if not isinstance(request, LayBlockRequest) or (request.meta.attempt, request.first_key) in seen:
                return False
            seen.add((request.meta.attempt, request.first_key))
            return True

        self._network.loses_reply = is_first_copy
        with trio.move_on_after(COMMIT_S):
            while len(seen) < RELAID_BLOCKS:
                self._clients.burst(0.05)
                await trio.sleep(0.1)
        self._network.loses_reply = None

    # ---- Splits by load ----

    async def _heat(self, host: "Host") -> None:
        """Read two lists of one range until a split separates them."""
        number = self._chance.randrange(RANGES, LISTS)
        keys = LIST_KEYS[number - RANGES], LIST_KEYS[number]
        until = self._simulation.heap.now + HOT_S
        while self._simulation.heap.now < until:
            node = host.node
            if node is None or node.is_frozen:
                return
            entries = [node.router.cache.lookup(key) for key in keys]
            if entries[0] is not entries[1]:
                return
            for key in keys:
                self._meet((key,), host)
            await trio.sleep(0.1)


def _others_can_finish(node: "SimNode", commit: Any) -> bool:
    """Return whether this is a parallel commit whose gateway leads neither the oracle nor a range that it writes to."""
    if not isinstance(commit, StagedRoute) or commit.is_two_round:
        return False
    descs = [node.descriptor_for(key) for key in commit.plan.keys]
    return not any(node.store.holds_lease(range_id) for range_id in (SYSTEM_RANGE, *[desc.range_id for desc in descs if desc is not None]))


def splitting(simulation: "Simulation", node: "SimNode") -> Callable[[Any], Awaitable[None]]:
    """Return a function that splits ranges at keys, for a node's `Splitter`.  It stops splitting after some splits in a run."""

    async def split(keys: Any) -> None:
        for key in keys:
            range_id = simulation.next_range_id()
            if range_id is None:
                raise RangeUnavailableError("there are enough ranges")
            try:
                await node.router.send(key, lambda desc: SplitRequest(desc.range_id, key, range_id))  # noqa: B023 (done before the next)
            except KvError as error:
                raise RangeUnavailableError(str(error)) from error

    return split
