"""The faults.  Each runs in place of one step, starts the rival, and ends by itself."""

import errno
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any, NamedTuple, NoReturn

import trio

from dsdb.kv.descriptor import RangeDescriptor, ReplicaDescriptor
from dsdb.kv.errors import KvError
from dsdb.kv.requests import ChangeReplicasRequest, TransferLeaseRequest
from dsdb.rpc import RpcError
from dsdb.sql.errors import SqlError
from dsdb.sql.ports.transactions import PortError
from dsdb.storage.errors import DiskError, DiskFullError
from dsdb.storage.versions import DELTA, SUFFIX_BYTES
from tests.node.hosts import Host
from tests.sim.explorer.cluster import Cluster
from tests.sim.explorer.steps import Kind, Proceed, Site, Step, lost_reply
from tests.sim.explorer.subject import Subject
from tests.sim.simulated_time import freezer

HELD_S = 0.3
"""A brief fault holds its step for so long, so that the rival gets in between."""
SERVED_S_MAX = 10.0
"""A step whose reply is to be lost waits for that reply for so long at most."""
_REFUSALS = (KvError, RpcError, PortError, SqlError)


class Striker:
    """Injects the fault of one case."""

    def __init__(self, cluster: Cluster, subject: Subject) -> None:
        self._cluster, self._subject = cluster, subject
        self.has_begun = False
        self.ended, self.rival_ended = trio.Event(), trio.Event()

    async def pause(self, site: Site, proceed: Proceed) -> Any:
        """The node stops before the step, and goes on with it after others have replaced the node."""
        task = site.host.task
        freezer().freeze(task)
        self._last(site.host, lambda: freezer().thaw(task))
        await trio.lowlevel.cancel_shielded_checkpoint()
        return await proceed()

    async def kill(self, site: Site, proceed: Proceed) -> Any:
        """The node dies before the step, and starts again after others have replaced it."""
        self._cluster.hosts.kill(site.host)
        self._last(site.host, restarts=True)
        if site.step.kind is Kind.OUTSIDE:
            raise trio.Cancelled._create(**_CANCEL_SOURCE)
        await trio.lowlevel.checkpoint()
        return await proceed()

    async def lose_reply(self, site: Site, proceed: Proceed) -> NoReturn:
        """The step has its effect, and its sender gets an error."""
        await self._wait_served(proceed)
        await self._hold()
        raise lost_reply(site)

    async def cut_off(self, site: Site, proceed: Proceed) -> NoReturn:
        """The reply is lost, and the node reaches no other until these have replaced it."""
        await self._wait_served(proceed)
        network = self._cluster.hosts.network
        for other in self._cluster.nodes:
            if other is not site.host:
                network.break_link(site.host.name, other.name, "dropped")
        self._last(site.host, network.heal)
        raise lost_reply(site)

    async def fail_disk(self, site: Site, proceed: Proceed) -> Any:
        """A sync fails, which stops its node.  A request or an outside effect meets a full disk."""
        if site.step.kind is Kind.SYNC:
            self._last(site.host, lambda: self._cluster.hosts.kill(site.host), restarts=True)
            raise DiskError("Input/output error")
        if site.step.kind is Kind.OUTSIDE:
            await self._hold()
            raise OSError(errno.ENOSPC, "No space left on device")
        engine = site.target.engine
        engine.write = _refuse_write
        self._last(site.target, lambda: vars(engine).pop("write"))
        return await proceed()

    async def split(self, site: Site, proceed: Proceed) -> Any:
        """The range of a request splits in the middle before the request arrives."""
        await self._hold(lambda: self._split(site))
        return await proceed()

    async def move(self, site: Site, proceed: Proceed) -> Any:
        """The lease of a request's range moves before the request arrives; with its replica, if a node has none."""
        await self._hold(lambda: self._move(site))
        return await proceed()

    async def cancel(self, site: Site, proceed: Proceed) -> Any:
        """The operator cancels the operation while the step is under way."""
        await self._hold(lambda: self._subject.cancel(self._cluster))
        return await proceed()

    async def _wait_served(self, proceed: Proceed) -> None:
        """Make a step, and drop its result.  The fault follows also if the step's task is cancelled, or the operation ends meanwhile."""
        self.has_begun = True
        with suppress(*_REFUSALS), trio.move_on_after(SERVED_S_MAX, shield=True):
            await proceed()

    def _begin(self, host: Host | None) -> None:
        self.has_begun, self._cluster.struck = True, host
        self._start(self._run_rival)

    def _start(self, work: Callable[[], Awaitable[None]]) -> None:
        """Start a task outside of the nodes, which does not count as the operator's."""
        self._cluster.context.run(self._cluster.nursery.start_soon, work)

    async def _run_rival(self) -> None:
        await self._subject.rival(self._cluster)
        self.rival_ended.set()

    def _last(self, host: Host, heal: Callable[[], object] = lambda: None, *, restarts: bool = False) -> None:
        """Keep a fault of a node until others have taken its work."""

        async def end() -> None:
            await self._subject.wait_replaced(self._cluster)
            heal()
            if restarts and any(host is each for each in self._cluster.members):
                await self._cluster.restart(host)
            self.ended.set()

        self._begin(host)
        self._start(end)

    async def _hold(self, meanwhile: Callable[[], Awaitable[None]] = trio.lowlevel.checkpoint) -> None:
        """Delay the step while something else happens."""
        is_done = trio.Event()

        async def act() -> None:
            with suppress(*_REFUSALS):
                await meanwhile()
            is_done.set()
            await trio.sleep(HELD_S)
            self.ended.set()

        self._begin(None)
        self._start(act)
        # The other work may need what the step holds.
        with trio.move_on_after(3 * HELD_S, shield=True):
            await is_done.wait()
            await self.ended.wait()

    def _range_of(self, site: Site) -> RangeDescriptor | None:
        return site.target.parts.store.descriptor(site.request.range_id)

    async def _split(self, site: Site) -> None:
        if (desc := self._range_of(site)) is None:
            return
        stored = [key[:-SUFFIX_BYTES] for keys, _ in site.target.engine.scan(DELTA, desc.start_key, desc.end_key) for key in keys]
        asked = [key for key in getattr(site.request, "keys", ()) if desc.span.contains(key)]
        if keys := sorted(set(asked if len(asked) > 1 else stored)):
            await self._cluster.healthy.parts.bounds.splits.split_without_event([keys[len(keys) // 2]])

    async def _move(self, site: Site) -> None:
        if (desc := self._range_of(site)) is None:
            return
        others = [host.parts.identity for host in self._cluster.members if host is not site.target]
        heir = next((each for each in others if desc.replica_on(each.store_id) is None), others[-1])
        store = site.target.parts.store
        if desc.replica_on(heir.store_id) is None:
            leaving = next(voter.store_id for voter in desc.voters if voter.store_id != store.identity.store_id)
            added = ReplicaDescriptor(desc.next_replica_id, heir.node_id, heir.store_id)
            await store.serve(ChangeReplicasRequest(desc.range_id, desc.generation, (added,), (leaving,)))
        await store.serve(TransferLeaseRequest(desc.range_id, heir.store_id))


_CANCEL_SOURCE = {"source": "unknown"} if hasattr(trio._core._run, "CancelReason") else {}


def _refuse_write(_: object) -> NoReturn:
    raise DiskFullError("no space left on device")


class Fault(NamedTuple):
    """A fault, and the kinds of steps at which it differs from the same fault at the next step."""

    strike: Callable[[Striker, Site, Proceed], Awaitable[Any]]
    kinds: tuple[Kind, ...]

    def suits(self, step: Step) -> bool:
        """Tell whether the fault is worth a case at a step.  The system range never splits."""
        return step.kind in self.kinds and not (self.strike is Striker.split and step.is_of_system_range)


FAULTS = {
    "pause": Fault(Striker.pause, tuple(Kind)),
    "kill": Fault(Striker.kill, (Kind.WRITE, Kind.CALL, Kind.SYNC, Kind.OUTSIDE)),
    "lost reply": Fault(Striker.lose_reply, (Kind.WRITE, Kind.CALL, Kind.OUTSIDE)),
    "cut off": Fault(Striker.cut_off, (Kind.READ, Kind.WRITE, Kind.CALL)),
    "disk": Fault(Striker.fail_disk, (Kind.WRITE, Kind.SYNC, Kind.OUTSIDE)),
    "split": Fault(Striker.split, (Kind.READ, Kind.WRITE)),
    "move": Fault(Striker.move, (Kind.READ, Kind.WRITE)),
    "cancel": Fault(Striker.cancel, (Kind.READ, Kind.WRITE, Kind.CALL, Kind.OUTSIDE)),
}
