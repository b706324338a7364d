"""Planted faults in detours round broken links, and in the readiness of a node without one, which `link_sim` must find: `make mutants`."""

from dataclasses import dataclass

import pytest

from dsdb.node import cut_off
from dsdb.rpc import RpcServer, connection, peer
from dsdb.rpc.routes import DIRECT, Dialer, Route
from tests.sim.features import link_sim
from tests.sim.features.link_sim import Plan
from tests.sim.mutants import node_mutants


def nodes_take_no_detour(patch: pytest.MonkeyPatch) -> None:
    """A node never searches for a relay."""
    patch.setattr(peer._Peer, "_draw_relays", lambda _: [])


def idle_connections_are_not_pinged(patch: pytest.MonkeyPatch) -> None:
    """A node notices a broken link only when it waits for an answer."""
    patch.setattr(connection, "IDLE_PING_SWEEPS", 10_000)


def bulk_connections_take_no_detour(patch: pytest.MonkeyPatch) -> None:
    """Fragments and Raft snapshots always connect directly."""
    begin = connection.Connection.__init__

    class Direct:
        def __init__(self, dialer: Dialer) -> None:
            self.open = lambda route: dialer.open(Route(route.node_id, DIRECT, route.number))

    patch.setattr(connection.Connection, "__init__", lambda self, route, stream, dialer: begin(self, route, stream, Direct(dialer)))


def detours_never_end(patch: pytest.MonkeyPatch) -> None:
    """A node does not try the direct link during a detour."""
    start = peer._Peer._start_direct
    patch.setattr(peer._Peer, "_start_direct", lambda self: self.connection or start(self))


def ended_routes_stay_open(patch: pytest.MonkeyPatch) -> None:
    """A node keeps serving connections that their caller has given up."""
    patch.setattr(RpcServer, "end_routes", lambda *_: None)


def cut_off_nodes_are_ready(patch: pytest.MonkeyPatch) -> None:
    """A node that reaches the oracle is ready, whichever leaseholder it cannot reach."""
    patch.setattr(cut_off.CutOffWatch, "reason", lambda _: None)


@dataclass(frozen=True)
class LinkMutant(node_mutants.Mutant):
    """A fault that a broken link shows.  `faults` says how the link breaks."""

    hosts: int = 3
    has_relays: bool = True

    def run(self, seed: int) -> None:
        link_sim.simulate(seed, plan=Plan(self.hosts, ((0, self.hosts - 1, self.faults[0]),), has_relays=self.has_relays))


MUTANTS = (
    LinkMutant(nodes_take_no_detour, ("dropped",), seeds=3),
    LinkMutant(idle_connections_are_not_pinged, ("dropped",), seeds=20),
    LinkMutant(bulk_connections_take_no_detour, ("dropped one way",), seeds=3),
    LinkMutant(detours_never_end, ("rejected",), seeds=3),
    LinkMutant(ended_routes_stay_open, ("dropped",), seeds=20, hosts=5),
    LinkMutant(cut_off_nodes_are_ready, ("dropped",), seeds=10, has_relays=False),
)
