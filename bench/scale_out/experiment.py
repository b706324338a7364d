"""What to measure, and the results.  Both pass as JSON between the command and the process that measures."""

import runpy
from collections import Counter

import msgspec

from bench.scale_out.generated import Application
from bench.scale_out.load import COMMITTED, Load
from bench.scale_out.loads import LOADS

BYTECODES, SYSTEM_CALLS = "bytecodes", "system calls"
"""Further counts of virtual processors, named like those of `counts`."""
ROUTED, UNSPLIT = "routed clients", "no splits"
ENDED = "ended"
"""The file in `Experiment.meeting` which says that one cluster has ended."""


class Experiment(msgspec.Struct, frozen=True, kw_only=True):
    """One load on one cluster.  The options of the command explain the fields."""

    load: str
    nodes: int
    real: bool = False
    by_hand: bool = False
    unsplit: bool = False
    """Also measure before the layout by hand."""
    warm_up: int = 120
    steady: bool = False
    slowdown: int = 10
    transactions: int | None = None
    clients: int | None = None
    gateways: tuple[int, ...] = ()
    kinds: tuple[str, ...] = ()
    settings: tuple[str, ...] = ()
    variants: tuple[str, ...] = ()
    routed: bool = False
    round_trip_ms: float = 0.0
    disk_ms: float = 0.3
    seed: int = 1
    show: bool = False
    meeting: str = ""
    """A directory by which two clusters begin and end their measurements together."""

    @property
    def first_nodes(self) -> int:
        """The nodes that run from the start."""
        return min(self.nodes, 3) if self.chosen_load().has_late_nodes and self.warm_up and not self.by_hand else self.nodes

    def chosen_load(self) -> Load:
        """Return the load with the chosen kinds of transactions.  Raises ValueError."""
        load = (
            Application(int(self.load)).load() if self.load.isdecimal() else LOADS.get(self.load) or runpy.run_path(self.load).get("LOAD")
        )
        if load is None:
            raise ValueError(f"{self.load} defines no LOAD")
        kinds = {kind.__name__: kind for kind in load.mix}
        if unknown := sorted(set(self.kinds) - set(kinds)):
            raise ValueError(f"the load has no transaction {unknown[0]}, only {', '.join(kinds)}")
        return load._replace(mix={kinds[name]: load.mix[kinds[name]] for name in self.kinds or kinds})


class Reading(msgspec.Struct, frozen=True):
    """The totals of a cluster by its own clock, or the difference of two readings."""

    seconds: float
    busy_s: list[float]
    """Of each node's event loop."""
    blocked_s: float
    """The part of their sum in which the loops have waited for syncs."""
    counts: dict[str, int]

    def __sub__(self, earlier: "Reading") -> "Reading":
        busy_s = [after - before for after, before in zip(self.busy_s, earlier.busy_s)]
        counts = Counter(self.counts) - Counter(earlier.counts)
        return Reading(self.seconds - earlier.seconds, busy_s, self.blocked_s - earlier.blocked_s, counts)


class Result(msgspec.Struct, frozen=True):
    """One measurement."""

    variant: str
    """Empty for the main one; else UNSPLIT, ROUTED, or the statement that ran before it."""
    used: Reading
    outcomes: dict[str, int]
    latencies_s: dict[str, list[float]]
    """Of the committed transactions, by kind."""
    layout: str

    @property
    def rate(self) -> float:
        return self.outcomes[COMMITTED] / self.used.seconds
