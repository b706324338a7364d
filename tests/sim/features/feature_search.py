"""The command of the simulations that add one feature's clients and invariants to whole nodes.  It takes --seed, --search and --verbose."""

from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import ClassVar

from tests.sim import node_search
from tests.sim.nodes.clients.node_clients import Model


def main(name: str, simulate: Callable[[int, Counter[str]], Model]) -> None:
    """Run one seed or a search with the `simulate` of the module of this name."""

    class Run(node_search.Run, frozen=True):
        module: ClassVar[str] = f"tests.sim.features.{name}"
        rare: ClassVar[tuple[str, ...]] = ()
        is_adjustable: ClassVar[bool] = False

        def simulate(self, events: Counter[str], keep: Path | None = None) -> str:
            return f"trace {simulate(self.seed, events).trace:08x}"

    node_search.main(Run)
