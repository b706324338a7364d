"""A node on each of some virtual machines, and the links between them.  A process can have only one such cluster, which never stops."""

import logging
import math
import random
from collections import Counter
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from unittest.mock import patch

import trio
from msgspec.structs import replace

from bench.links.region_load import REGIONS
from bench.scale_out.by_hand import without_moves
from bench.scale_out.clients import ANSWER_S, Clients
from bench.scale_out.counts import counting
from bench.scale_out.experiment import BYTECODES, SYSTEM_CALLS, Experiment, Reading
from bench.scale_out.orders import ORDER_S, ORDERS
from bench.scale_out.virtual import meter
from bench.scale_out.virtual.machine import Clock, Disk, Events, Machine, PricedEngine, Socket, make_repeatable
from bench.scale_out.virtual.wire import VirtualConnection
from dsdb.coordinator.load.balancer import LoadBalancer
from dsdb.coordinator.load.usage import NodeUsage, UsageHistory
from dsdb.env import Address, InlineDisk, TcpStream
from dsdb.node.node import Node
from dsdb.node.node_config import NodeConfig

PAUSE_S = 1.5
"""Between two bursts of a warm-up.  After a longer one, written tables would get read leases."""
FIRST_BURSTS, FIRST_TRANSACTIONS = 5, 16
"""The first plan rests on so many bursts.  With fewer transactions for each node in them, chance would decide the gateways' loads."""


class Host:
    """A node with its machine.  It is that node's `Network` and `NodeListener`."""

    def __init__(self, hosts: dict[str, "Host"], events: Events, experiment: Experiment, directory: Path) -> None:
        """hosts: all by their addresses, which are only names.  This one adds itself."""
        number, join = len(hosts) + 1, tuple(host.address for host in hosts.values())[:1]
        self.address, self.machine = Address("127.0.0.1", number), Machine(events)
        self._hosts, self._far_s = hosts, experiment.round_trip_ms / 2000
        self._region = (("region", REGIONS[(number - 1) % len(REGIONS)]),) if self._far_s else ()
        self._offers, self._backlog = trio.open_memory_channel[Socket](math.inf)
        self.node = Node(
            NodeConfig(listen=self.address, join=join, locality=(*self._region, ("zone", str(number)))),
            clock=Clock(),
            processor=self.machine.processor_times,
            network=self,
            disk=Disk(self.machine),
            worker=InlineDisk(),
            chance=random.Random(f"{experiment.seed} {number}"),
            engine=PricedEngine.create(directory / f"node{number}", self.machine, experiment.disk_ms / 1000),
        )
        hosts[str(self.address)] = self
        self.machine.run(lambda: self.machine.nursery.start(self.node.run), ANSWER_S)

    async def listen(self, _: Address) -> "Host":
        return self

    async def connect(self, address: Address) -> TcpStream:
        other = self._hosts[str(address)]
        delay_s = meter.LINK_S if other._region == self._region else self._far_s
        near, far = Socket(self.machine, delay_s), Socket(other.machine, delay_s)
        near.deliver, far.deliver = far.arrive, near.arrive
        self.machine.events.at(meter.now() + delay_s, partial(other.offer, far))
        await trio.sleep(2 * delay_s)
        return TcpStream(near)

    def offer(self, socket: Socket) -> None:
        self.machine.call_soon(partial(self._offers.send_nowait, socket))

    async def accept(self) -> TcpStream:
        try:
            return TcpStream(self._backlog.receive_nowait())  # a real listener does not yield either
        except trio.WouldBlock:
            return TcpStream(await self._backlog.receive())

    async def aclose(self) -> None:
        pass


class VirtualCluster:
    """Implements `procedure.Instrument`.  Its nodes run only while a method waits.  Use it outside the main thread, which has signals."""

    def __init__(self, stack: ExitStack, experiment: Experiment, directory: Path) -> None:
        logging.disable(logging.WARNING)
        make_repeatable(experiment.seed)
        self._read_counts = stack.enter_context(counting())
        self._events, self._experiment, self._directory = Events(), experiment, directory
        self._hosts: dict[str, Host] = {}
        self._machines: list[Machine] = []
        self._answered: list[VirtualConnection] = []
        self._added_s = Counter[int]()
        """The processor time that is added to the reports of each store."""
        self._magnification = 0.0
        self._bursts = 0
        self.add_nodes(experiment.first_nodes)
        add = UsageHistory.add

        def add_magnified(history: UsageHistory, usage: NodeUsage, now: float) -> None:
            added_s = self._added_s[history._store_id]
            add(history, replace(usage, used_s=usage.used_s + added_s, busy_s=usage.busy_s + added_s), now)

        stack.enter_context(patch.object(UsageHistory, "add", add_magnified))

    def add_nodes(self, count: int) -> None:
        self._machines += [Host(self._hosts, self._events, self._experiment, self._directory).machine for _ in range(count)]
        self.urls = list(self._hosts)

    def keep_busy(self, clients: Clients) -> bool:
        """Run a burst of about two transactions for each client, and pause.  The coordinator sees its processor time magnified."""
        if not self._experiment.steady and self._is_moving():
            self.sleep(PAUSE_S)  # the coordinator measures nothing until its moves have ended
            return False
        self.set_pace("measurement")
        before = [machine.busy_s - machine.blocked_s for machine in self._machines]
        self._bursts += 1
        count = max(len(clients), FIRST_TRANSACTIONS * len(self._machines) * (self._bursts <= FIRST_BURSTS))
        _ = clients.run_for(PAUSE_S) if self._experiment.steady else clients.run_count(count)
        self.set_pace("set-up")
        if not self._experiment.steady:
            used = [machine.busy_s - machine.blocked_s - before_s for machine, before_s in zip(self._machines, before)]
            self._magnification = self._magnification or PAUSE_S * len(used) / sum(used)
            self._added_s.update({store_id: self._magnification * used_s for store_id, used_s in enumerate(used, 1)})
            self.sleep(PAUSE_S)
        return any((balancer := host.node.parts.coordinator._balancer) and balancer.is_settled for host in self._hosts.values())

    def _is_moving(self) -> bool:
        return any((view := host.node.parts.coordinator.view) and (view.targets or view.is_being_cut) for host in self._hosts.values())

    def hold_layout(self) -> None:
        """Begin no further plan, review or move, unless the load was steady.  One could take as long as the whole measurement."""
        if not self._experiment.steady:
            patch.object(LoadBalancer, "_begin", lambda *_: None).start()
            deadline = self.now() + ORDER_S
            while self._is_moving():  # half a plan is no layout of the coordinator's
                if self.now() > deadline:
                    raise TimeoutError(f"the moves of a plan have not ended within {ORDER_S:.0f} s")
                self.sleep(PAUSE_S)
            without_moves().start()

    def connect(self, url: str) -> VirtualConnection:
        connection = VirtualConnection(self._hosts[url].machine, self._answered.append)
        self._hosts[url].offer(connection.socket)
        return connection

    def wait_readable(self) -> list[VirtualConnection]:
        self._events.run_until(lambda: self._answered, ANSWER_S)
        return [self._answered.pop()]

    def now(self) -> float:
        return self._events.now

    def sleep(self, seconds: float) -> None:
        self._machines[0].run(partial(trio.sleep, seconds), seconds + ANSWER_S)

    def order(self, url: str, name: str, *arguments: object) -> None:
        host = self._hosts[url]
        host.machine.run(partial(ORDERS[name], host.node.parts, *arguments), ORDER_S)

    def set_pace(self, pace: str) -> None:
        for machine in self._machines:
            machine.counts_bytecodes = pace != "set-up"

    def read(self) -> Reading:
        counts = self._read_counts() + Counter({f"{BYTECODES}:{name}": count for name, count in meter.bytecodes().items()})
        for machine in self._machines:
            counts.update({f"{SYSTEM_CALLS}:{name}": count for name, count in machine.system_calls.items()})
        return Reading(self.now(), [each.busy_s for each in self._machines], sum(each.blocked_s for each in self._machines), counts)
