"""Three simulated nodes, and counts of the traffic that their schema changes cause."""

from collections import Counter

import pytest

from dsdb.env import Address
from dsdb.rpc.peer import Peers
from dsdb.storage.keys import META_PREFIX
from dsdb.store.replica.replica import Replica
from tests.node.hosts import Host, Hosts
from tests.sim.features.advisory_sessions import open_session


async def three_nodes(hosts: Hosts, mode: str):
    """Return the hosts, and a session at each.  The first has all replicas, among them a table of two rows."""
    one = await hosts.start(Host("a", Address("10.0.0.1", 7432)))
    found = [one, *[await hosts.start(Host(name, Address(f"10.0.0.{at}", 7432)), one) for at, name in ((2, "b"), (3, "c"))]]
    sessions = [await open_session(host.node) for host in found]
    await sessions[2].all("CREATE TABLE t (id INT PRIMARY KEY, n INT); INSERT INTO t VALUES (1, 1), (2, 2)")
    for session in sessions:
        await session.all(f"SET isolation_mode = '{mode}'; SELECT * FROM t")
    return found, sessions


def version_at(host: Host) -> int:
    return host.parts.leases.newest.version


def count_calls(monkeypatch: pytest.MonkeyPatch, owner: type, name: str, note) -> None:
    original = getattr(owner, name)

    def counted(*arguments, **options):
        note(*arguments)
        return original(*arguments, **options)

    monkeypatch.setattr(owner, name, counted)


def count_traffic(monkeypatch: pytest.MonkeyPatch, gateway: Host) -> Counter[str]:
    """Count the Raft commands of commits as `commands`, and a node's requests by their methods."""
    counts = Counter[str]()

    def note_command(_: Replica, command: object, *__: object) -> None:
        # The addresses of ranges are written in the background, whenever a range gets a replica.
        if not any(key.startswith(META_PREFIX) for key in getattr(command, "keys", ())):
            counts["commands"] += type(command).__name__ in ("CommitCommand", "PrewriteCommand", "StageCommand")

    def note_request(peers: Peers, _: int, method, *__: object) -> None:
        counts[method.name] += peers is gateway.parts.peers

    count_calls(monkeypatch, Replica, "propose", note_command)
    for name in ("call", "begin_call"):
        count_calls(monkeypatch, Peers, name, note_request)
    return counts
