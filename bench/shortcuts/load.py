"""The cases as a load of `bench.scale_out`, with one kind of transaction for each shortcut."""

import random
from collections.abc import Callable

from bench.scale_out.load import Load, Transaction
from bench.shortcuts.cases import CASES, MISPLACED, ROWS, set_up

PLACED_S = 10
"""Time for the coordinator to move replicas and leases."""


def _kind(shortcut: str) -> Callable[[random.Random], Transaction]:
    def run(chance: random.Random) -> Transaction:
        row = chance.randint(1, ROWS)
        for text in CASES[shortcut].statements:
            yield (text, row) if "$1" in text else (text,)

    run.__name__ = shortcut
    return run


LOAD = Load(
    "shortcuts",
    [*set_up(), f"SELECT pg_sleep({PLACED_S})"],
    {_kind(shortcut): 1 for shortcut in CASES},
    {"all ranges are in their places": MISPLACED},
    warm_up=90,
)
