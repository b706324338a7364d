"""Replayed transactions in the simulation of whole nodes, with crashes, moves of leases and splits."""

from tests.sim.replay_clients import TICKETS
from tests.sim.test_node_sim import FAULTS, quiet, simulate_until

__all__ = ["quiet"]


def test_replayed_transactions_are_what_their_clients_saw() -> None:
    simulate_until({"ticket drawn": 10, "replays: succeeded": 5, "replays: differed": 1}, 1, 2, FAULTS, (TICKETS,))
