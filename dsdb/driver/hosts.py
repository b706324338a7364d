"""Chooses a host of the URL for a new connection, by its option load_balance.

first          in the order of the URL
random         in a random order
round_robin    beginning with the next host after that of this process's previous connection
weighted       in a random order, where a host's chance to be first is in proportion to its weight; hosts with weight 0 last
least_loaded   of two random hosts the one with fewer sessions, then the others

A host that made the client wait before it failed is tried last for the next SILENT_SECONDS.  A node that is cut off from the cluster is
chosen only if no other takes the session, so that an operator still gets in during an outage.
"""

import itertools
import random
import time

import msgspec

from dsdb.driver.io import Io
from dsdb.driver.target import Target
from dsdb.driver.wire import Wire
from dsdb.errors import DatabaseError, OperationalError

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
    if len(target.hosts) == 1:
        raise failures[0]
    raise OperationalError(
        f"none of the {len(target.hosts)} hosts takes a session",
        sqlstate="08001",
        detail="; ".join(error.message for error in failures),
        hint="  ".join(dict.fromkeys(error.hint for error in failures if error.hint)) or "Try again later, or add other nodes to the URL.",
    )


def ordered(target: Target) -> list[tuple[str, int]]:
    """Return the hosts in the order in which to try them."""
    hosts = list(target.hosts)
    if target.load_balance == "round_robin":
        turn = next(_turns) % len(hosts)
        return hosts[turn:] + hosts[:turn]
    if target.load_balance == "weighted":
        # Sort by exponentially distributed times with the weights as rates (Efraimidis and Spirakis, 2006).
        waits = {at: random.expovariate(weight) if weight else float("inf") for at, weight in enumerate(target.weights)}
        return [hosts[at] for at in sorted(waits, key=lambda at: (waits[at], random.random()))]
    if target.load_balance != "first":
        random.shuffle(hosts)
    return hosts


def _try_host(host: tuple[str, int], target: Target, io: Io, failed: _Failures) -> Wire | None:
    """Open a session at one host.  Return None, and record why, if the next host should be tried."""
    began = time.monotonic()
    try:
        return Wire.open(*host, target, io)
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
