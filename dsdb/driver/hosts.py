"""Chooses a host of the URL for a new connection, by its option load_balance.

first          in the order of the URL
random         in a random order
round_robin    beginning with the next host after that of this process's previous connection
weighted       in a random order, where a host's chance to be first is in proportion to its weight; hosts with weight 0 last
least_loaded   of two random hosts the one with fewer sessions, then the others

A host that made the client wait before it failed is tried last for the next SILENT_SECONDS.  A node that is cut off from the cluster is
chosen only if no other takes the session, so that an operator still gets in during an outage.

With discover_nodes, the advertised addresses of the cluster's nodes follow the hosts of the URL, with weight 0.  Such an address may lead
elsewhere from the client's machine, so its session is used only if it has the id of the cluster that a host of the URL has reported.
"""

import itertools
import time
from typing import Any

import msgspec

from dsdb.chance import CHANCE
from dsdb.driver.failover.restoring import run_on_wire
from dsdb.driver.io import Io
from dsdb.driver.target import KnownNodes, Target
from dsdb.driver.wire import Wire, WireClosedError
from dsdb.errors import DatabaseError, Error, OperationalError
from dsdb.protocol.messages import Rows
from dsdb.tls.host import split_host_port

CLUSTER_ID = "(pg_control_system()).system_identifier"
DISCOVER_SECONDS = 30.0
"""Time after which a target's next connection, or its next statement outside a transaction, asks for the nodes again."""
DISCOVER_MS = 5_000
"""Time limit of that question."""
_NODES = f"SELECT {CLUSTER_ID}, address FROM system.nodes WHERE state IS DISTINCT FROM 'decommissioned' ORDER BY node_id LIMIT 256"

_turns = itertools.count()

SILENT_SECONDS = 30.0
"""Time for which a host is tried last after it failed slowly."""
SLOW_SECONDS = 0.4
"""A failure counts as slow after this time.  A node that is cut off takes longer to refuse."""
_silent_until: dict[tuple[str, int], float] = {}

_TRY_NEXT = frozenset({"08001", "08006", "53300", "57P01", "57P03"})
"""SQLSTATEs after which the next host is tried, because this one cannot serve now."""
_Failures = dict[tuple[str, int], DatabaseError]
"""The last error of each host that was tried."""


def open_wire(target: Target, io: Io) -> Wire:
    """Open a session at one of the hosts.  Raises OperationalError if none accepts it."""
    hosts = sorted(ordered(target), key=lambda host: _silent_until.get(host, 0.0) > time.monotonic())
    failed: _Failures = {}
    if len(hosts) > 1:
        with_quorum = msgspec.structs.replace(target, requires_quorum=True)
        if target.load_balance == "least_loaded":
            if (wire := _less_loaded(hosts[:2], with_quorum, io, failed)) is not None:
                return wire
            hosts = hosts[2:]
        for host in hosts:
            if (wire := _try_host(host, with_quorum, io, failed)) is not None:
                return wire
        hosts = [host for host, error in failed.items() if error.sqlstate == "57P03"]
    for host in hosts:
        if (wire := _try_host(host, target, io, failed)) is not None:
            return wire
    failures = list(failed.values())
    if len(failures) == len(target.hosts) == 1:
        raise failures[0]
    raise OperationalError(
        f"none of the {max(len(failures), len(target.hosts))} hosts takes a session",
        sqlstate="08001",
        detail="; ".join(error.message for error in failures),
        hint="  ".join(dict.fromkeys(error.hint for error in failures if error.hint)) or "Try again later, or add other nodes to the URL.",
    )


def ordered(target: Target) -> list[tuple[str, int]]:
    """Return the hosts in the order in which to try them."""
    learned = [host for host in target.known_nodes.addresses if host not in target.hosts] if target.known_nodes else []
    hosts = [*target.hosts, *learned]
    if target.load_balance == "round_robin":
        turn = next(_turns) % len(hosts)
        return hosts[turn:] + hosts[:turn]
    if target.load_balance == "weighted":
        # Sort by exponentially distributed times with the weights as rates (Efraimidis and Spirakis, 2006).
        waits = {at: CHANCE.expovariate(weight) if weight else float("inf") for at, weight in enumerate(target.weights)}
        return [hosts[at] for at in sorted(waits, key=lambda at: (waits[at], CHANCE.random()))] + learned
    if target.load_balance != "first":
        CHANCE.shuffle(hosts)
    return hosts


def _try_host(host: tuple[str, int], target: Target, io: Io, failed: _Failures) -> Wire | None:
    """Open a session at one host.  Return None, and record why, if the next host should be tried."""
    began = time.monotonic()
    try:
        return Wire.open(*host, target, io) if target.known_nodes is None else _open_and_learn(host, target, target.known_nodes, io)
    except DatabaseError as error:
        if error.sqlstate not in _TRY_NEXT:
            raise
        if time.monotonic() - began >= min(target.connect_timeout, SLOW_SECONDS):
            _silent_until[host] = time.monotonic() + SILENT_SECONDS
        failed[host] = error
        return None


def _less_loaded(hosts: list[tuple[str, int]], target: Target, io: Io, failed: _Failures) -> Wire | None:
    wires: list[Wire] = []
    try:
        for host in hosts:
            if (wire := _try_host(host, target, io, failed)) is not None:
                wires.append(wire)
    except DatabaseError:
        for wire in wires:
            wire.close()
        raise
    wires.sort(key=lambda wire: wire.welcome.sessions)
    for wire in wires[1:]:
        wire.close(politely=True)
    return wires[0] if wires else None


def learn_nodes(wire: Wire, known: KnownNodes) -> None:
    """Ask an idle session for the cluster's nodes, if that is due.  Without an answer, the known ones stay."""
    if time.monotonic() < known.due_at or wire.transaction or not wire.is_usable():
        return
    known.due_at = time.monotonic() + DISCOVER_SECONDS
    if (rows := _ask(wire, _NODES)) and known.cluster_id in (None, rows[0][0]):
        addresses = [split_host_port(address) for _, address in rows]
        known.cluster_id, known.addresses = rows[0][0], tuple({(host, port): None for host, port in addresses if port})


def _open_and_learn(host: tuple[str, int], target: Target, known: KnownNodes, io: Io) -> Wire:
    is_learned = host not in target.hosts
    try:
        wire = Wire.open(*host, target, io)
    except Error as error:
        if not is_learned or error.sqlstate in _TRY_NEXT:
            raise
        # The certificate or the password may not fit this address.
        raise OperationalError(f"{host[0]}:{host[1]}: {error.message}", sqlstate="08001") from None
    try:
        if known.cluster_id is not None and (rows := _ask(wire, f"SELECT {CLUSTER_ID}")) != [(known.cluster_id,)]:
            if is_learned:
                raise OperationalError(f"{host[0]}:{host[1]} does not answer as a node of the same cluster", sqlstate="08001")
            if rows:  # the URL leads to another cluster now
                known.cluster_id, known.addresses, known.due_at = rows[0][0], (), 0.0
        learn_nodes(wire, known)
    except BaseException:
        wire.close()
        raise
    return wire


def _ask(wire: Wire, query: str) -> list[tuple[Any, ...]]:
    """Return the rows of a small query; none if it fails."""
    try:
        answer = run_on_wire(wire, query, timeout_ms=DISCOVER_MS)
    except DatabaseError, WireClosedError:
        return []
    return answer.rows if isinstance(answer, Rows) else []
