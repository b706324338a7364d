"""The switches of the low-level optimisations, which use ctypes, a library's private names, or Python's import system.

    DSDB_DISABLE=poller,huge_pages dsdb start          DSDB_DISABLE=all python program.py

They act on a whole process, and most begin before it knows its cluster.  So an environment variable switches them, and no cluster setting.

Invariants:
- Each optimisation has a fallback that gives the same results.
- One that is switched off runs none of its code, not even its check.

Not here: what each gains, and its fallback (docs/decisions/low-level.md).
"""

import functools
import os
from collections.abc import Callable
from enum import StrEnum, auto

VARIABLE = "DSDB_DISABLE"
"""Holds names of optimisations with commas between them, or `all`."""


class Optimisation(StrEnum):
    """The values are the names in the variable."""

    POLLER = auto()
    THREAD_GATE = auto()
    THREAD_INTERRUPTS = auto()
    INCREMENTAL_GC = auto()
    HUGE_PAGES = auto()
    MALLOC_TUNING = auto()
    FILE_PACING = auto()
    DUCKDB_SUBMISSION = auto()
    DEFERRED_IMPORTS = auto()
    SQLALCHEMY_BATCHES = auto()


def disabled() -> frozenset[Optimisation]:
    """Return the optimisations that the user has switched off."""
    return _parse(os.environ.get(VARIABLE, ""))


def is_allowed(optimisation: Optimisation) -> bool:
    """Say whether the user has left an optimisation on."""
    return optimisation not in disabled()


def is_usable(optimisation: Optimisation, check: Callable[[], object]) -> bool:
    """Say whether an optimisation is allowed and passes its check.  Log a warning if it fails.  Call it once, before the first use.

    check: returns a false value if the optimisation cannot work here, or raises AttributeError for a missing name.
    """
    if not is_allowed(optimisation):
        return False
    try:
        if check():
            return True
        reason = "its check has failed"
    except AttributeError as error:
        reason = str(error)
    _warn(f"the optimisation {optimisation} does not work here, so dsdb runs without it: {reason}")
    return False


@functools.cache
def _parse(text: str) -> frozenset[Optimisation]:
    names = set(text.lower().replace(",", " ").split())
    if unknown := names - {"all", *Optimisation}:
        _warn(f"{VARIABLE} has unknown names, which are ignored: {', '.join(sorted(unknown))}; expected all, {', '.join(Optimisation)}")
    return frozenset(each for each in Optimisation if each in names or "all" in names)


def _warn(message: str) -> None:
    import logging  # here, because most clients never need it

    logging.getLogger("dsdb.env").warning("%s", message)
