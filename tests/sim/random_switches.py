"""Switches the shortcuts of simulated nodes at random: the option `--switches` of the simulators.

A seed draws for each shortcut whether it is on, is off, or flips.  Each node flips by itself, so nodes disagree.

Invariants:
- It starts no task, and takes no random number from the simulation.
"""

import math
import random
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from unittest import mock

import trio

from dsdb.kv.shortcuts import Shortcuts
from dsdb.store.shared import context

SHARES_ON = (0.0, 0.5, 0.8, 1.0)
"""Of the time."""
HOLDS_S = (0.0, 0.05, 2.0)
"""How long a switch keeps its position: it may flip within a statement, within a transaction, or within the life of a read lease."""


class _RandomSwitch:
    """Replaces a field of `Shortcuts`."""

    def __init__(self, name: str, seed: int, events: Counter[str]) -> None:
        self._name, self._events = name, events
        self._chance = random.Random(f"{name} {seed}")
        self._share_on, self._hold_s = self._chance.choice(SHARES_ON), self._chance.choice(HOLDS_S)
        self._positions: dict[object, tuple[bool, float]] = {}
        """For the shortcuts of each node: whether it is on, and until when."""

    def __get__(self, shortcuts: object, _: type) -> bool:
        is_on, until = self._positions.get(shortcuts, (True, -math.inf))
        if (now := trio.current_time()) >= until:
            was_on, is_on = is_on, self._chance.random() < self._share_on
            self._positions[shortcuts] = is_on, now + self._hold_s
            self._events[f"switched on again: {self._name}"] += is_on and not was_on
        return is_on

    def __set__(self, shortcuts: object, is_on: bool) -> None:
        """Ignore the cluster's setting."""


@contextmanager
def random_switches(seed: int, events: Counter[str]) -> Iterator[None]:
    """Give random switches to all nodes that start within the context."""
    switches = {name: _RandomSwitch(name, seed, events) for name in Shortcuts.__struct_fields__}
    with mock.patch.object(context, "Shortcuts", type("RandomShortcuts", (), switches)):
        yield
