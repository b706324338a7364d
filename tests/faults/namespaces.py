"""Runs each node in its own Linux network namespace, and connects them by a router that can cut, slow and unplug links.

    ┌ namespaces of the run: network, mounts, processes ────────────────────────────────────────────────┐
    │  the harness and its clients = the router      dsdb1 ═ veth ═ eth0 ┌ namespace node1: 10.77.1.2 ┐ │
    │     `ip rule … iif dsdb1 to 10.77.2.2 blackhole`: nothing goes from node 1 to node 2              │
    │                                                dsdb2 ═ veth ═ eth0 ┌ namespace node2: 10.77.2.2 ┐ │
    └───────────────────────────────────────────────────────────────────────────────────────────────────┘

Packets on a cut link are lost, and TCP repeats them after growing pauses, while the proxy only delays them.  A node without power sends
nothing to its peers, not even the end of connections.

Invariants:
- The run enters its own namespaces first (`enter`), so it changes no interface, route or mount of the machine.  All of it, including its
  processes, disappears when the run ends for any reason.
- No packet goes from a to b while (a, b) is cut.  Clients reach every node that has power and is plugged in.

This needs `ip`, `unshare` and `nsenter`, and either root or a kernel that allows user namespaces.  `refusal` says what is missing.
`slow` causes delay and loss with a queue of 1 Mbit/s before a node.  `lengthen` delays the packets between nodes (`delay_line`).
`tc netem` is not used.
"""

import os
import shlex
import shutil
import subprocess
import sys
from collections.abc import Iterable, Sequence
from pathlib import Path

from tests.faults.delay_line import DelayLine
from tests.faults.proxy import Site

INSIDE = "DSDB_CHAOS_INSIDE"
"""Environment variable of a run inside its namespaces."""
_PORT = 5400
_SLOW = "tbf rate 1mbit burst 8kb latency 300ms"
_LINE, _LINE_TABLE = "delay", 77
"""Device and routing table of the delay line."""
_CUT_PRIORITY, _LINE_PRIORITY = 100, 200
"""Of routing rules: cuts come first."""
_PREPARE = "mount -t tmpfs tmpfs /run && ip link set lo up && echo 1 > /proc/sys/net/ipv4/ip_forward"
_TRY = (
    f"{_PREPARE} && ip netns add try && ip link add try0 type veth peer name eth0 netns try && ip -n try link set eth0 up"
    f" && ip rule add iif try0 to 10.77.2.2 blackhole && nsenter --net=/run/netns/try {shlex.quote(sys.executable)} -c pass"
    " && ip link del try0 && ip netns del try"
)
_TRY_SLOW = f"ip link add try0 type veth peer name try1 && tc qdisc add dev try0 root {_SLOW}"


def own_namespaces() -> list[str]:
    """Return the command prefix that runs a command in its own namespaces, as root there."""
    user = [] if os.geteuid() == 0 else ["--user", "--map-root-user"]
    return ["unshare", *user, "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]


def refusal() -> str | None:
    """Try to create network namespaces.  Return the reason why it fails, or None."""
    for tool in ("unshare", "nsenter", "ip", "mount"):
        if shutil.which(tool) is None:
            return f"there is no `{tool}`"
    return _try(_TRY)


def _try(script: str) -> str | None:
    tried = subprocess.run([*own_namespaces(), "sh", "-c", script], capture_output=True, text=True, timeout=20)
    return None if tried.returncode == 0 else (tried.stderr.strip().splitlines() or ["it failed without a word"])[-1]


def is_inside() -> bool:
    """Return whether this process runs inside its namespaces."""
    return INSIDE in os.environ


def enter(module: str, arguments: Sequence[str]) -> None:
    """Replace this process by a Python module in new namespaces.  Never returns."""
    can_slow = shutil.which("tc") is not None and _try(_TRY_SLOW) is None
    os.environ[INSIDE] = "slow" if can_slow else "plain"
    sys.stdout.flush()
    command = [*own_namespaces(), sys.executable, "-m", module, *arguments]
    os.execvp(command[0], command)


class NamespaceNetwork:
    """The router and the faults of its links.  Only works inside the namespaces (`enter`)."""

    def __init__(self) -> None:
        self._count = 0
        self._places: dict[int, int] = {}
        """Node id → the number in its namespace's name."""
        self._cut: set[tuple[int, int]] = set()
        self._line: DelayLine | None = None
        self.faults = {"drop connections": 2, "unplug": 3, "power off": 4}
        """Additional faults of this network, with their weights."""
        if os.environ[INSIDE] == "slow":
            self.faults["slow"] = 2
        _run(["sh", "-c", _PREPARE])

    # ---- Nodes ----

    def add_node(self) -> Site:
        """Create the network of the next node."""
        self._count += 1
        self._plug_new(self._count)
        return Site(
            listen=f"10.77.{self._count}.2:{_PORT}",
            launcher=("nsenter", f"--net=/run/netns/node{self._count}"),
            options=("--insecure",),
        )

    def name(self, number: int, node_id: int, address: str) -> None:
        """Set the node ID of the `number`th node."""
        assert address == f"10.77.{number}.2:{_PORT}", f"node {node_id} listens at {address}"
        self._places[node_id] = number

    def _plug_new(self, number: int) -> None:
        inside = f"node{number}"
        _run(["ip", "netns", "add", inside])
        _ip(f"link add dsdb{number} type veth peer name eth0 netns {inside}", *_router_end(number))
        _ip(
            "link set lo up",
            f"addr add 10.77.{number}.2/30 dev eth0",
            "link set eth0 up",
            f"route add default via 10.77.{number}.1",
            at=inside,
        )

    # ---- Links between nodes ----

    def cut(self, links: Iterable[tuple[int, int]]) -> None:
        """Drop all packets from the first node of each pair to the second."""
        new = sorted(set(links) - self._cut)
        self._cut.update(new)
        _ip(*(f"rule add {self._rule(link)}" for link in new))

    def mend(self, links: Iterable[tuple[int, int]]) -> None:
        """End `cut` for these links."""
        old = sorted(set(links) & self._cut)
        self._cut.difference_update(old)
        _ip(*(f"rule del {self._rule(link)}" for link in old))

    def isolate(self, node_id: int, others: Iterable[int]) -> None:
        """Cut a node off from others in both directions."""
        self.cut([link for other in others for link in ((node_id, other), (other, node_id))])

    def _rule(self, link: tuple[int, int]) -> str:
        source, target = (self._places[node_id] for node_id in link)
        return f"priority {_CUT_PRIORITY} iif dsdb{source} to 10.77.{target}.2 blackhole"

    def heal(self) -> None:
        """End all cuts.  Unplugged and slow nodes stay so."""
        self.mend(set(self._cut))

    def lengthen(self, round_trip_s: float) -> None:
        """Give all links between nodes this round-trip time.  Clients reach the nodes without a delay.  Needs /dev/net/tun."""
        if self._line is None:
            self._line = DelayLine(_LINE)
            # Packets return from the line with the addresses of nodes, which a filter by the reverse path would drop.
            for device in ("all", _LINE):
                Path(f"/proc/sys/net/ipv4/conf/{device}/rp_filter").write_text("0")
            _ip(
                f"link set {_LINE} txqueuelen 10000 up",
                f"route add default dev {_LINE} table {_LINE_TABLE}",
                f"rule add priority {_LINE_PRIORITY} iif lo lookup main",
                f"rule add priority {_LINE_PRIORITY + 1} iif {_LINE} lookup main",
                f"rule add priority {_LINE_PRIORITY + 2} lookup {_LINE_TABLE}",
            )
        self._line.set_delay(round_trip_s / 2)

    def drop_connections(self) -> None:
        """Break all connections of all nodes, including those of clients.  New ones can be made at once."""
        for number in self._places.values():
            # Ignore errors: `ss` fails if there is no connection to kill.
            subprocess.run(["ip", "netns", "exec", f"node{number}", "ss", "--tcp", "--kill", "state", "connected"], capture_output=True)

    # ---- Everything at one node ----

    def unplug(self, node_id: int) -> None:
        """Unplug a node, so that neither nodes nor clients reach it."""
        _ip(f"link set dsdb{self._places[node_id]} down")

    def plug(self, node_id: int) -> None:
        """End `unplug`."""
        _ip(f"link set dsdb{self._places[node_id]} up")

    def slow(self, node_id: int) -> None:
        """Delay packets to a node by up to 300 ms in a short queue, which drops packets when it is full."""
        _run(["tc", "qdisc", "add", "dev", f"dsdb{self._places[node_id]}", "root", *_SLOW.split()])

    def speed_up(self, node_id: int) -> None:
        """End `slow`."""
        _run(["tc", "qdisc", "del", "dev", f"dsdb{self._places[node_id]}", "root"])

    def vanish(self, node_id: int) -> None:
        """Delete the network namespace of an unplugged node, with all its connections.  Peers get no notice.

        Its process must be killed between `unplug` and this.
        """
        number = self._places[node_id]
        _ip(f"link del dsdb{number}")
        _run(["ip", "netns", "del", f"node{number}"])

    def come_back(self, node_id: int) -> None:
        """Create the network of a vanished node again."""
        self._plug_new(self._places[node_id])

    def close(self) -> None:
        """End the delay line.  The kernel removes the namespaces when the run ends."""
        if self._line is not None:
            self._line.close()


def _router_end(number: int) -> list[str]:
    return [f"addr add 10.77.{number}.1/30 dev dsdb{number}", f"link set dsdb{number} up"]


def _ip(*commands: str, at: str | None = None) -> None:
    """Run `ip` commands as one process."""
    if commands:
        _run(["ip", *(["-n", at] if at else []), "-batch", "-"], "\n".join(commands) + "\n")


def _run(command: Sequence[str], said: str = "") -> None:
    done = subprocess.run(command, input=said, capture_output=True, text=True)
    if done.returncode:
        raise RuntimeError(f"{' '.join(command)} failed: {done.stderr.strip()}\n{said}")
