"""Command line of the simulators of nodes and of the protocol: runs one seed, or searches for failing seeds and shrinks the first one.

    python -m tests.sim.nodes.node_sim --seed N [--seconds S] [--faults a,b] [--clients a,b] [--switches] [--keep FILE] [--verbose]
    python -m tests.sim.nodes.node_sim --search MINUTES [--seed N] [--seconds S] …

`tests.sim.protocol.protocol_sim` takes the same options (`protocol_search`).

    failing seed ─▶ fewer seconds ─▶ fewer faults ─▶ fewer clients ─▶ smallest command that still fails
"""

import argparse
import logging
import time
import traceback
from collections import Counter
from contextlib import nullcontext
from pathlib import Path
from typing import ClassVar

import msgspec
import trio

from tests.sim.nodes import node_faults, node_sim
from tests.sim.random_switches import random_switches
from tests.sim.rare_events import RARE

SHRINK_S = 240.0
"""Limit in real time for shrinking one failing run."""
SEEDS_OF_A_SMALLER_MIX = 3
"""Seeds to try with each smaller mix.  A smaller mix changes the run, so the failing seed may pass and another one fail."""


class Run(msgspec.Struct, frozen=True):
    """One run of the simulation of whole nodes.  Subclasses run other simulations."""

    seed: int
    seconds: float
    faults: tuple[str, ...] | None = None
    clients: tuple[str, ...] | None = None
    elastic: bool = False
    """Add faults of Raft snapshots, membership and damaged replicas.  Only for the protocol: whole nodes always draw them."""
    ingests: bool = False
    """Add clients that load rows as blocks.  Only for the protocol."""
    hosts: int = node_sim.HOSTS
    """Size of the cluster.  Only for whole nodes."""
    added: tuple[str, ...] = ()
    """Faults beside those that the seed draws.  Only for the protocol."""
    switches: bool = False
    """Switch shortcuts off and on at random."""

    module: ClassVar[str] = "tests.sim.nodes.node_sim"
    usual_seconds: ClassVar[float] = 20.0
    rare: ClassVar[tuple[str, ...]] = RARE
    """Rare events that a search should see."""
    is_adjustable: ClassVar[bool] = True
    """Whether options choose its length, faults and clients, so that a failing run can be shrunk."""

    def expected(self) -> tuple[str, ...]:
        """Return the rare events that a search with these options should see."""
        return self.rare

    def mix(self) -> "node_faults.Mix":
        """Return the faults, clients and settings of the seed."""
        return node_faults.draw(self.seed, self.faults, self.clients)

    def describe(self) -> str:
        """Return what the run consists of."""
        return f"{self.seconds:g} s of {self.mix()}" if self.is_adjustable else self.module

    def simulate(self, events: Counter[str], keep: Path | None = None) -> str:
        """Run the seed.  Return a summary with its trace.  Raises if an invariant breaks."""
        model = node_sim.simulate(self.seed, self.seconds, self.faults, keep, self.clients, events, hosts=self.hosts)
        return (
            f"trace {model.trace:08x}\n  slowest statement {model.slowest_s:.1f} s; back {model.slowest_back_s:.1f} s after the last fault"
        )

    def execute(self, events: Counter[str], keep: Path | None = None) -> str:
        """Call `simulate`, with random switches if the run has them."""
        with random_switches(self.seed, events) if self.switches else nullcontext():
            return self.simulate(events, keep)

    def command(self) -> str:
        """Return the shell command that repeats this run."""
        text = f"python -m {self.module} --seed {self.seed} --seconds {self.seconds:g}"
        if self.faults is not None:
            text += f" --faults '{','.join(self.faults)}'"
        elif self.added:
            text += f" --add '{','.join(self.added)}'"
        if self.clients is not None:
            text += f" --clients {','.join(self.clients)}"
        if self.elastic:
            text += " --elastic"
        if self.ingests:
            text += " --ingests"
        if self.switches:
            text += " --switches"
        if self.hosts != node_sim.HOSTS:
            text += f" --hosts {self.hosts}"
        return text

    def error(self, events: Counter[str] | None = None) -> Exception | None:
        """Run the seed.  Return its error, or None."""
        try:
            self.execute(Counter() if events is None else events)
        except Exception as error:  # any error is a finding of the search
            return error
        return None


def shrink(run: Run, limit_s: float = SHRINK_S) -> Run:
    """Return the smallest run found within the limit that still fails."""
    end = time.perf_counter() + limit_s
    mix = run.mix()
    best = msgspec.structs.replace(run, faults=mix.faults, clients=mix.clients)

    def is_failing(candidate: Run) -> bool:
        return time.perf_counter() < end and candidate.error() is not None

    def try_seeds(**change: object) -> bool:
        nonlocal best
        for number in range(SEEDS_OF_A_SMALLER_MIX):
            candidate = msgspec.structs.replace(best, seed=best.seed + number, **change)
            if is_failing(candidate):
                best = candidate
                return True
        return False

    while best.seconds > 2 and is_failing(shorter := msgspec.structs.replace(best, seconds=best.seconds / 2)):
        best = shorter
    for name in ("faults", "clients"):
        for each in getattr(best, name):
            rest = tuple(other for other in getattr(best, name) if other != each)
            if rest:
                try_seeds(**{name: rest})
    return best


def search(minutes: float, first: Run, *, shrinks: bool = True) -> bool:
    """Run seeds one after another, and print those that fail.  Return whether all passed."""
    began, seed, failing = time.perf_counter(), first.seed, []
    spent_s = 0.0
    events: Counter[str] = Counter()
    while time.perf_counter() < began + minutes * 60:
        run = msgspec.structs.replace(first, seed=seed)
        error = run.error(events)
        if error is not None:
            failing.append(seed)
            print(f"seed {seed}: {type(error).__name__}: {str(error)[:2000]}\n  {run.describe()}", flush=True)
            if shrinks and run.is_adjustable and len(failing) == 1:
                since = time.perf_counter()
                print(f"  the smallest that fails: {shrink(run).command()}", flush=True)
                spent_s = time.perf_counter() - since
        seed += 1
    runs = seed - first.seed
    speed = runs / (time.perf_counter() - began - spent_s)
    print(f"{first.module}: {runs} seeds from {first.seed}, {speed:.2f} seeds/s; failing: {failing or 'none'}")
    print_events(events)
    missing = [name for name in first.expected() if not events[name]]
    print(f"  never seen: {', '.join(missing) or 'nothing'}")
    return not failing


def print_events(events: Counter[str]) -> None:
    """Print the counts of events."""
    for name, count in sorted(events.items()):
        if count:
            print(f"  {name:50} {count}")


class _SimulatedTime(logging.Formatter):
    def format(self, record: logging.LogRecord) -> str:
        try:
            now = trio.current_time()
        except RuntimeError:
            now = 0.0
        return f"{now:9.3f} {record.name:16} {super().format(record)}"


def _options(kind: type[Run]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seed", type=int, default=1, help="the first one, of a search")
    parser.add_argument("--search", "--minutes", type=float, metavar="MINUTES", help="run seed after seed, and print the failing ones")
    parser.add_argument("--switches", action="store_true", help="each node switches its shortcuts off and on at random")
    parser.add_argument("--verbose", action="store_true")
    adjustments = parser if kind.is_adjustable else argparse.ArgumentParser()
    adjustments.add_argument("--seconds", type=float, default=kind.usual_seconds)
    adjustments.add_argument("--faults", help="comma-separated, instead of the seed's own mix")
    adjustments.add_argument("--add", help="of the protocol: comma-separated faults, beside the seed's own mix")
    adjustments.add_argument("--clients", help="comma-separated, instead of the seed's own")
    adjustments.add_argument("--keep", type=Path, metavar="FILE", help="where a history goes that is wrong, of one seed")
    adjustments.add_argument("--shrink", action="store_true", help="make a failing seed smaller")
    adjustments.add_argument("--elastic", action="store_true", help="of the protocol: replicas come, go, are sent whole, and go bad")
    adjustments.add_argument("--ingests", action="store_true", help="of the protocol: rows are laid as blocks besides")
    adjustments.add_argument("--hosts", type=int, default=node_sim.HOSTS, help="of whole nodes: grow the cluster to this size")
    options = parser.parse_args(namespace=None if kind.is_adjustable else adjustments.parse_args([]))
    if options.hosts < node_sim.HOSTS or (options.hosts > node_sim.HOSTS and kind is not Run):
        parser.error(f"--hosts must be {node_sim.HOSTS}, or more for whole nodes")
    return options


def main(kind: type[Run] = Run) -> None:
    """Run the command."""
    options = _options(kind)
    if options.verbose:
        handler = logging.StreamHandler()
        handler.setFormatter(_SimulatedTime())
        logging.basicConfig(level=logging.INFO, handlers=[handler])
    else:
        logging.disable(logging.CRITICAL)
    faults = tuple(options.faults.split(",")) if options.faults else None
    clients = tuple(options.clients.split(",")) if options.clients else None
    added = tuple(options.add.split(",")) if options.add else ()
    run = kind(options.seed, options.seconds, faults, clients, options.elastic, options.ingests, options.hosts, added, options.switches)
    if options.search is not None:
        raise SystemExit(0 if search(options.search, run) else 1)
    began = time.perf_counter()
    events: Counter[str] = Counter()
    try:
        told = run.execute(events, options.keep)
    except Exception as error:
        if options.verbose:
            traceback.print_exc()
        print(f"seed {run.seed}: {run.describe()}")
        if options.shrink:
            print(f"the smallest that fails: {shrink(run).command()}")
        raise SystemExit(f"seed {run.seed}: {type(error).__name__}: {error}") from None
    took = time.perf_counter() - began
    print(f"seed {run.seed}: passed in {took:.1f} s, {told}")
    print(f"  {run.describe()}")
    print_events(events)
