"""Proxies between real nodes that can cut links.  Each node advertises its proxy (`Door`), and its peers connect through it.

    node 1 ── connects to node 2's door ──▶ Door 2 ──▶ node 2      the Hello message tells which node connects
                                              └─ bytes of a cut link wait, as if TCP repeated them

Invariants:
- Links are one-way.  Bytes from a to b wait while (a, b) is cut, on every connection.
- Bytes keep their order.  Only `drop_connections` loses any.
"""

import contextlib
import select
import socket
import threading
import time
from collections import deque
from collections.abc import Iterable, Iterator
from types import TracebackType

import msgspec

from dsdb.rpc.frames import RPC_MAGIC, FrameReader
from dsdb.rpc.server import Hello

_READ_BYTES = 256 << 10
_UNDERWAY_MAX = 256
"""Pieces of data on their way in one direction of a connection.  Then its sender must wait."""
UNKNOWN = 0
"""Stands for the ID of a node that has none yet, and for a client."""


class CutNetwork:
    """The proxies between a cluster's nodes, which cut and delay links.  A link is a pair of node ids: sender and receiver."""

    def __init__(self) -> None:
        self.doors: list[Door] = []
        self.delay_s = 0.0
        """Delay of data in each direction."""
        self.link_delays_s: dict[tuple[int, int], float] = {}
        """The delays of some links, in place of `delay_s`."""
        self._cut: set[tuple[int, int]] = set()
        self._changed = threading.Condition()
        self._is_closed = False

    def open_door(self) -> "Door":
        """Create a door for a node that is not started yet."""
        door = Door(self)
        self.doors.append(door)
        return door

    def cut(self, links: Iterable[tuple[int, int]]) -> None:
        """Hold back all data from the first node of each pair to the second."""
        with self._changed:
            self._cut.update(links)

    def isolate(self, node_id: int, others: Iterable[int]) -> None:
        """Cut a node off from others in both directions."""
        for other in others:
            self.cut([(node_id, other), (other, node_id)])

    def heal(self) -> None:
        """End all cuts, and deliver the waiting data first."""
        with self._changed:
            self._cut.clear()
            self._changed.notify_all()

    def mend(self, links: Iterable[tuple[int, int]]) -> None:
        """End `cut` for these links, and deliver the waiting data first."""
        with self._changed:
            self._cut.difference_update(links)
            self._changed.notify_all()

    def drop_connections(self) -> None:
        """Break all connections between nodes.  New ones can be made at once."""
        for door in self.doors:
            door.drop_connections()

    def wait_open(self, link: tuple[int, int]) -> None:
        """Wait while a link is cut."""
        with self._changed:
            self._changed.wait_for(lambda: self._is_closed or link not in self._cut)

    def close(self) -> None:
        """Close all doors."""
        with self._changed:
            self._is_closed = True
            self._changed.notify_all()
        for door in self.doors:
            door.close()

    def __enter__(self) -> "CutNetwork":
        return self

    def __exit__(self, kind: type[BaseException] | None, value: BaseException | None, traceback: TracebackType | None) -> None:
        self.close()


class Door:
    """A proxy to which the peers of one node connect."""

    def __init__(self, network: CutNetwork) -> None:
        self._network = network
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.address = "{}:{}".format(*self._listener.getsockname())
        self._node_id = UNKNOWN
        self._target: tuple[str, int] | None = None
        self._has_target = threading.Event()
        self._sockets: set[socket.socket] = set()
        threading.Thread(target=self._accept, daemon=True).start()

    def lead_to(self, node_id: int, address: str) -> None:
        """Set the node behind the door, once it is started."""
        host, _, port = address.rpartition(":")
        self._node_id, self._target = node_id, (host, int(port))
        self._has_target.set()

    def drop_connections(self) -> None:
        """Break the connections through this door."""
        for sock in sorted(self._sockets, key=socket.socket.fileno):
            with contextlib.suppress(OSError):
                sock.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        """Close the door and its connections."""
        # Wake the accepting thread, which would keep the socket open.
        with contextlib.suppress(OSError):
            self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()
        self._has_target.set()
        self.drop_connections()

    def _accept(self) -> None:
        while True:
            try:
                peer, _ = self._listener.accept()
            except OSError:
                return
            threading.Thread(target=self._carry, args=(peer,), daemon=True).start()

    def _carry(self, peer: socket.socket) -> None:
        self._has_target.wait()
        with peer, contextlib.suppress(OSError):
            if self._target is None:
                return
            first, from_id = _read_hello(peer)
            with socket.create_connection(self._target) as node:
                ends = {peer, node}
                for end in (peer, node):
                    # Otherwise a small message could wait 40 ms for the acknowledgement of the one before.
                    end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                self._sockets |= ends
                back = threading.Thread(target=self._pump, args=(node, peer, (self._node_id, from_id)), daemon=True)
                back.start()
                self._network.wait_open((from_id, self._node_id))
                node.sendall(first)
                self._pump(peer, node, (from_id, self._node_id))
                back.join()
                self._sockets -= ends

    def _pump(self, source: socket.socket, sink: socket.socket, link: tuple[int, int]) -> None:
        try:
            for data in self._delayed(source, link):
                self._network.wait_open(link)
                sink.sendall(data)
            self._network.wait_open(link)
        except OSError:
            pass
        for sock in (source, sink):
            with contextlib.suppress(OSError):
                sock.shutdown(socket.SHUT_RDWR)

    def _delayed(self, source: socket.socket, link: tuple[int, int]) -> Iterator[bytes]:
        """Yield the data of a socket, each piece when the link's delay has passed.  It reads on meanwhile, so delays do not add up."""
        underway: deque[tuple[float, bytes]] = deque()
        poller = select.poll()
        poller.register(source, select.POLLIN)
        while True:
            wait_ms = int((underway[0][0] - time.monotonic()) * 1000) if underway else 0
            if not underway or (wait_ms > 0 and underway[-1][1] and len(underway) < _UNDERWAY_MAX and poller.poll(wait_ms)):
                data = source.recv(_READ_BYTES)
                underway.append((time.monotonic() + self._network.link_delays_s.get(link, self._network.delay_s), data))
                continue
            due, data = underway.popleft()
            if (left_s := due - time.monotonic()) > 0:
                time.sleep(left_s)
            if not data:
                return
            yield data


def _read_hello(peer: socket.socket) -> tuple[bytes, int]:
    """Read from a peer up to its Hello.  Return the bytes, and the ID of the node that connects, which on a detour is the relay."""
    data = b""
    while more := peer.recv(_READ_BYTES):
        data += more
        if not RPC_MAGIC.startswith(data[: len(RPC_MAGIC)]):
            break  # a client, which has learned the advertised address
        if len(data) >= len(RPC_MAGIC):
            frames = FrameReader().feed(data[len(RPC_MAGIC) :])
            if frames:
                hello = msgspec.msgpack.decode(frames[0].payload, type=Hello)
                return data, hello.via or hello.node_id
    return data, UNKNOWN
