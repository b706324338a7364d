"""The proxies of `dsdb.testing.network` as the network of a chaos run, with the same methods as `namespaces` has."""

import msgspec

from dsdb.testing.network import CutNetwork


class Site(msgspec.Struct, frozen=True, kw_only=True):
    """How to start a node, and how others reach it."""

    listen: str = "127.0.0.1:0"
    advertise: str | None = None
    """Address for other nodes, if it differs from the listen address."""
    launcher: tuple[str, ...] = ()
    """Prefix of the node's command."""
    options: tuple[str, ...] = ()
    """Additional options of the command."""


class ProxyNetwork(CutNetwork):
    """A network whose nodes are known by their numbers."""

    def __init__(self) -> None:
        super().__init__()
        self.faults = {"drop connections": 2}
        """Additional faults of this network, with their weights."""

    def add_node(self) -> Site:
        """Create a door for the next node.  Return how to start the node."""
        return Site(advertise=self.open_door().address)

    def name(self, number: int, node_id: int, address: str) -> None:
        """Set the node behind the `number`th door."""
        self.doors[number - 1].lead_to(node_id, address)
