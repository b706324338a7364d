"""Times each kind of statement in each layout, one statement at a time."""

import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from functools import partial
from itertools import count

from bench.links.cluster import Connection, FarCluster, wait_until
from bench.links.statements import LAYOUTS, ORACLE, SERIALIZABLE, Kind, filled, set_up

CONNECT = Kind("connect", ())
"""Opens a session, and runs SELECT 1 in it."""
PAUSE_ROUND_TRIPS = 4
"""Before each run, so that it does not meet the clean-up of the one before."""
CLOSED_S = 6.0
"""After this time, follower reads find the tables."""

Latencies = dict[Kind, list[float]]
"""Seconds, for each of LAYOUTS."""


def place(cluster: FarCluster) -> None:
    """Make the tables of all layouts, and wait until their leases and the oracle are where they belong."""
    cluster.ask(f"ALTER CLUSTER CONFIGURE PLACEMENT (lease_preference = 'zone={ORACLE}')")
    with cluster.connect(ORACLE) as connection:
        for layout in {layout.schema: layout for layout in LAYOUTS}.values():
            _execute(connection, set_up(layout))
    time.sleep(CLOSED_S)
    wait_until(lambda: not cluster.ask("SELECT 1 FROM system.jobs WHERE kind IN ('lease', 'split')"), "the leases to move")


def measure(cluster: FarCluster, kinds: Sequence[Kind], runs: int, round_trip_s: float) -> Latencies:
    """Return the least latency of some runs, which other work on the machine disturbs least.  A run before them fills the caches."""
    numbers, found = count(1), Latencies()
    with ExitStack() as stack:
        sessions = [stack.enter_context(cluster.connect(layout.gateway)) for layout in LAYOUTS]
        for layout, session in zip(LAYOUTS, sessions):
            _execute(session, [f"SET search_path = {layout.schema}"])
        for kind in kinds:
            found[kind] = []
            for layout, session in zip(LAYOUTS, sessions):
                mode = "strict" if kind.level == SERIALIZABLE else "postgres"
                _execute(session, [f"SET isolation_mode = '{mode}'"])
                times = []
                for _ in range(runs + 1):
                    number = next(numbers)
                    _execute(session, filled(kind.before, number))
                    time.sleep(PAUSE_ROUND_TRIPS * round_trip_s)
                    work = partial(_execute, session, filled(kind.steps, number))
                    times.append(timed(partial(cluster.ask, "SELECT 1", layout.gateway) if kind is CONNECT else work))
                    _execute(session, filled(kind.after, number))
                found[kind].append(min(times[1:]))
    return found


def timed(work: Callable[[], object]) -> float:
    """Return the seconds that a call takes."""
    began = time.perf_counter()
    work()
    return time.perf_counter() - began


def _execute(connection: Connection, statements: Sequence[str]) -> None:
    for text in statements:
        connection.execute(text.encode())
