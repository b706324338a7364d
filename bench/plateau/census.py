"""Counts the Python objects of this process by type, and the entries of dsdb's containers by their owner."""

import functools
import gc
import sys
from collections import Counter, deque
from collections.abc import Iterable, Iterator
from types import ModuleType
from weakref import WeakKeyDictionary, WeakSet, WeakValueDictionary

CONTAINERS = (dict, list, set, deque, bytearray, WeakSet, WeakKeyDictionary, WeakValueDictionary)
_MEMOIZED = type(functools.cache(len))


def census() -> Counter[str]:
    """Return the counts of objects, also dead ones, under `type NAME` and `entries OWNER.ATTRIBUTE`.  It misses frozen ones."""
    counts = Counter[str]()
    for each in gc.get_objects():
        kind = type(each)
        counts[f"type {kind.__module__}.{kind.__qualname__}"] += 1
        if kind is _MEMOIZED:
            counts[f"entries {each.__module__}.{getattr(each, '__qualname__', '')}()"] += each.cache_info().currsize
        owner = getattr(each, "__name__", "") if kind is ModuleType else f"{kind.__module__}.{kind.__qualname__}"
        if str(owner).startswith("dsdb."):
            for name, value in _attributes(each):
                if issubclass(type(value), CONTAINERS):
                    counts[f"entries {owner}.{name}"] += len(value)  # type: ignore[arg-type]
    counts["blocks of Python's allocator"] = sys.getallocatedblocks()
    return counts


def _attributes(owner: object) -> Iterator[tuple[str, object]]:
    """Yield the stored attributes.  No property or `__getattr__` runs."""
    slots: Iterable[str] = (name for kind in type(owner).__mro__ for name in vars(kind).get("__slots__", ()))
    for name in (*slots, "__dict__"):
        try:
            value = object.__getattribute__(owner, name)
        except AttributeError, TypeError:  # the slot is empty, or `dataclass` has replaced its class
            continue
        yield from list(value.items()) if name == "__dict__" else [(name, value)]
