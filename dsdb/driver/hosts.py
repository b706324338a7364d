"""Chooses a host of the URL for a new connection, by its option load_balance.

first          in the order of the URL
random         in a random order
round_robin    beginning with the next host after that of this process's previous connection
weighted       in a random order, where a host's chance to be first is in proportion to its weight; hosts with weight 0 last
least_loaded   of two random hosts the one with fewer sessions, then the others

A host that did not answer within the time limit is tried last for the next SILENT_SECONDS.
"""

import itertools
import random
import time

from dsdb.driver.errors import DatabaseError, OperationalError
from dsdb.driver.io import Io
from dsdb.driver.target import Target
from dsdb.driver.wire import Wire

_turns = itertools.count()

SILENT_SECONDS = 30.0
"""Time for which a host is tried last after it did not answer in time."""
_silent_until: dict[tuple[str, int], float] = {}

_TRY_NEXT = frozenset({"08001", "08006", "53300", "57P01", "57P03"})
"""SQLSTATEs after which the next host is tried, because this one cannot serve now."""


def open_wire(target: Target, io: Io) -> Wire:
    """Open a session at one of the hosts.  Raises OperationalError if none accepts it."""
    hosts = sorted(ordered(target), key=lambda host: _silent_until.get(host, 0.0) > time.monotonic())
    if target.load_balance == "least_loaded" and len(hosts) > 1:
        wire = _less_loaded(hosts[:2], target, io)
        if wire is not None:
            return wire
        hosts = hosts[2:] or hosts
    failures: list[DatabaseError] = []
    for host, port in hosts:
        began = time.monotonic()
        try:
            return Wire.open(host, port, target, io)
        except DatabaseError as error:
            if error.sqlstate not in _TRY_NEXT:
                raise
            if time.monotonic() - began >= target.connect_timeout:
                _silent_until[host, port] = time.monotonic() + SILENT_SECONDS
            failures.append(error)
    if len(failures) == 1:
        raise failures[0]
    raise OperationalError(
        f"none of the {len(failures)} hosts takes a session",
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


def _less_loaded(hosts: list[tuple[str, int]], target: Target, io: Io) -> Wire | None:
    wires = []
    for host, port in hosts:
        try:
            wires.append(Wire.open(host, port, target, io))
        except DatabaseError as error:
            if error.sqlstate not in _TRY_NEXT:
                for wire in wires:
                    wire.close()
                raise
    wires.sort(key=lambda wire: wire.welcome.sessions)
    for wire in wires[1:]:
        wire.close(politely=True)
    return wires[0] if wires else None
