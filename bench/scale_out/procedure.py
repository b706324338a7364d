"""The steps of an experiment, which are the same on both instruments.

    fill the tables ─▶ lay out by hand, or warm up ─▶ for each variant: fill the caches ─▶ lead in ─▶ measure ─▶ check the tables

A measurement begins and ends while all clients run.  So it includes the clean-ups and the periodic work of its time.
"""

import os
import random
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from typing import Literal, Protocol

from bench.scale_out.by_hand import NO_SPLITS
from bench.scale_out.clients import Clients, Transport, check, query
from bench.scale_out.experiment import ENDED, ROUTED, UNSPLIT, Experiment, Reading, Result
from bench.scale_out.load import COMMITTED, POSTGRES_MODE, Load, Rows, Transaction

REPLICATED_S, SETTLED_S, CHANGE_S = 60, 60, 30
"""The limit for the first replicas; the time without a move that ends a warm-up; and the warm-up before a load changes."""
REST_S, BURSTS, BURST_PAUSE_S = 6.0, 6, 0.5
"""Nodes get read leases only for tables that were not written lately, and that they have read for a while."""
MEASURED_WARM_UPS, LEAD_IN_PART = 10, 0.3
"""A measurement has so many times `Load.warm_up` transactions for every six nodes, and a part of that runs before it."""
MOVES = "SELECT count(*) FROM system.events WHERE kind IN ('split', 'merge', 'lease', 'replicas')"
LEASES = "SELECT leaseholder, count(*) FROM system.ranges GROUP BY 1 ORDER BY 1"
SHOWN = ("SHOW RANGES", "SELECT happened_at, what FROM system.events ORDER BY event_id")


class Instrument(Transport, Protocol):
    """A cluster in which each node seems to have a machine of its own.  All times are by its clock."""

    urls: list[str]
    """In the order of the nodes' ids."""

    def sleep(self, seconds: float) -> None:
        """Let the nodes run."""

    def order(self, url: str, name: str, *arguments: object) -> None:
        """Run one of `orders.ORDERS` in a node."""

    def add_nodes(self, count: int) -> None:
        """Start further nodes."""

    def set_pace(self, pace: Literal["set-up", "measurement"]) -> None:
        """Save real time: in a set-up the speed of nodes does not matter."""

    def keep_busy(self, clients: Clients) -> bool:
        """Show the coordinator a second or two of load.  Return whether it is known to have finished with it."""

    def hold_layout(self) -> None:
        """Keep the coordinator's work out of the measurements."""

    def read(self) -> Reading:
        """Return the totals so far."""


class Deck:
    """Deals the kinds of transactions in their exact proportions, and times them.  Independent draws would add noise."""

    def __init__(self, load: Load, now: Callable[[], float]) -> None:
        self.load = load._replace(mix={self._deal: 1})
        self.latencies_s: dict[str, list[float]] = defaultdict(list)
        self._mix, self._now = load.mix, now
        self._cards: list[Callable[[random.Random], Transaction]] = []

    def _deal(self, chance: random.Random) -> Transaction:
        if not self._cards:
            self._cards = list(Counter(self._mix).elements())
            chance.shuffle(self._cards)
        kind, began = self._cards.pop(), self._now()
        yield from kind(chance)
        self.latencies_s[kind.__name__].append(self._now() - began)


class Procedure:
    """One experiment."""

    def __init__(self, experiment: Experiment, cluster: Instrument) -> None:
        self._experiment, self._cluster, self._load = experiment, cluster, experiment.chosen_load()
        self._seeds = random.Random(experiment.seed)
        """Each set of clients must draw other new keys."""
        self._meetings = 0

    @property
    def _gateways(self) -> list[str]:
        urls = self._cluster.urls
        chosen = [url for number, url in enumerate(urls, 1) if number in self._experiment.gateways]
        return chosen or (urls[-1:] if self._load.has_one_gateway else urls)  # the last begins without leases

    @property
    def _urls(self) -> list[str]:
        return self._gateways * (self._experiment.clients or self._load.clients)

    def run(self) -> Iterator[Result]:
        """Yield the measurements.  Raises RuntimeError if the tables are inconsistent, StatementError and TimeoutError."""
        experiment = self._experiment
        self._wait_replicated()
        first = [f"ALTER DATABASE defaultdb {POSTGRES_MODE}", *([NO_SPLITS] if experiment.by_hand else [])]
        self._query(*first, *self._load.set_up, "ANALYZE", *experiment.settings)
        if self._load.change and experiment.by_hand:
            self._load.change()
        if experiment.unsplit:
            self._cluster.sleep(REST_S)  # the first replicas are still being balanced
            self._cluster.hold_layout()
        unsplit = [self._measure(UNSPLIT, "as set up")] if experiment.unsplit and experiment.nodes > 1 else []
        layout = self._lay_out()
        self._cluster.hold_layout()
        yield self._measure("", layout)
        yield from unsplit
        if experiment.routed and self._load.homes and experiment.nodes > 1:
            yield self._measure(ROUTED, layout)
        for statement in experiment.variants:
            self._query(statement)
            yield self._measure(statement, layout)
        for text in SHOWN if experiment.show else ():
            print("\n".join(" | ".join(row) for row in self._query(text)), flush=True)
        check(self._load, self._cluster.urls[0], self._cluster)

    def _query(self, *texts: str) -> Rows:
        return query(self._cluster, self._cluster.urls[0], *texts)

    def _moves(self) -> int:
        return int(self._query(MOVES)[0][0])

    def _clients(self, load: Load) -> closing[Clients]:
        return closing(Clients(load, self._urls, self._seeds.getrandbits(32), self._cluster))

    def _wait_replicated(self) -> None:
        for _ in range(REPLICATED_S):
            if self._experiment.nodes < 3 or all(row[0].count(",") >= 2 for row in self._query("SELECT replicas FROM system.ranges")):
                return
            self._cluster.sleep(1)
        raise TimeoutError(f"ranges lack replicas after {REPLICATED_S} s")

    def _lay_out(self) -> str:
        """Spread the ranges, and say how."""
        experiment, cluster, load = self._experiment, self._cluster, self._load
        if experiment.nodes > 1 and experiment.by_hand:
            cluster.order(cluster.urls[0], "lay_out", experiment.nodes, load.tenants, *load.bounds(experiment.nodes) if load.bounds else ())
            return "by hand"
        if experiment.nodes == 1 or not experiment.warm_up:
            return "as set up"
        if load.change or load.has_late_nodes:
            self._warm_up(CHANGE_S)
            cluster.add_nodes(experiment.nodes - experiment.first_nodes)
        if load.change:
            load.change()
        changed_s = self._warm_up(experiment.warm_up)
        return f"by the coordinator, last change after {changed_s:.0f} s"

    def _warm_up(self, seconds_max: float) -> float:
        """Run the load until the ranges rest.  Return the time until their last change."""
        cluster = self._cluster
        with self._clients(self._load) as clients:
            clients.run_count(self._load.warm_up * len(self._gateways) // 2)
            began = changed = cluster.now()
            moves = self._moves()
            while cluster.now() < min(began + seconds_max, changed + SETTLED_S):
                if cluster.keep_busy(clients) and not (self._load.change or self._load.has_late_nodes):
                    break
                if moves != (moves := self._moves()):
                    changed = cluster.now()
        return changed - began

    def _fill_caches(self, clients: Clients) -> None:
        self._cluster.sleep(REST_S)
        for url in self._cluster.urls:
            self._cluster.order(url, "fill_row_cache")
        for _ in range(BURSTS):
            self._cluster.sleep(BURST_PAUSE_S)
            clients.run_count(self._load.warm_up * len(self._gateways) // BURSTS)

    def _meet(self, clients: Clients) -> None:
        """Keep the load up until the other cluster, if there is one, has come as far or has ended."""
        if self._experiment.meeting:
            self._meetings += 1
            (place := Path(self._experiment.meeting, str(self._meetings))).mkdir(exist_ok=True)
            (place / str(os.getpid())).touch()
            clients.serve_until(lambda: len(list(place.iterdir())) > 1 or place.with_name(ENDED).exists())

    def _measure(self, variant: str, layout: str) -> Result:
        cluster, deck, outcomes = self._cluster, Deck(self._load, self._cluster.now), Counter[str]()
        count = self._experiment.transactions or MEASURED_WARM_UPS * self._load.warm_up * max(self._experiment.nodes // 6, 1)
        with self._clients(deck.load) as clients:
            if variant == ROUTED:
                clients.routes = {int(tenant): cluster.urls[int(node) - 1] for tenant, node in self._query(self._load.homes) if node}
            moves = self._moves()
            self._fill_caches(clients)
            cluster.set_pace("measurement")
            with clients.running(outcomes):
                clients.serve_until(lambda: outcomes[COMMITTED] >= max(LEAD_IN_PART * count, 2 * len(self._urls)))
                self._meet(clients)
                outcomes.clear()
                deck.latencies_s.clear()
                before = cluster.read()
                clients.serve_until(lambda: outcomes[COMMITTED] >= count)
                self._meet(clients)
                measured = cluster.read() - before, dict(outcomes), {kind: sorted(each) for kind, each in deck.latencies_s.items()}
            cluster.set_pace("set-up")
        leases = ", ".join(f"{ranges} at node {node}" for node, ranges in self._query(LEASES))
        return Result(variant, *measured, f"{layout}; {self._moves() - moves} moves since; leases: {leases}")
