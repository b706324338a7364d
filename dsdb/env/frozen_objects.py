"""Thaws and lists frozen objects a few at a time, where the module `gc` handles only all at once.

CPython links the frozen objects in a list, and `gc.freeze` appends to it.  Tracking an object anew moves it to the youngest generation.

    frozen:  first marker ─▶ object ─▶ object ─▶ last marker ─▶ objects frozen later

Invariants:
- Only functions of the stable ABI change the lists.  The one private detail is a link, which is read from our own markers alone.
- No other thread runs while an object is untracked, or known only by its address.
- Only one thread uses this module, and only the newest `FrozenObjects`.
"""

import ctypes
import gc
import sys
import weakref
from collections.abc import Callable, Iterable, Iterator
from enum import Enum
from functools import cache, lru_cache, partial
from itertools import chain, compress, filterfalse, islice, repeat, takewhile, tee
from operator import add, and_, call, is_not, ne
from types import FunctionType, ModuleType

from dsdb.env.memory import LongLived
from dsdb.low_level import Optimisation, is_usable

_HEADER_BYTES = 2 * ctypes.sizeof(ctypes.c_void_p)
"""The collector's header lies before an object.  Its first word links to the next header."""
_LINK_FLAGS = 0b11
_CLASSES_MAX = 1_024
_SHARED = (type, ModuleType, Enum, LongLived)


class _Marker:
    """An end of the objects to list.  `thaw` never moves it."""


class _Cycle:
    def __init__(self) -> None:
        self.itself = self


class FrozenObjects:
    """Freezes all objects, and hands out those that have not been thawed since.  Requires `can_thaw`."""

    def __init__(self) -> None:
        self._markers = first, last = _Marker(), _Marker()
        canary = _Cycle()
        self._canary = weakref.ref(canary)
        """A dead cycle.  It vanishes if other code unfreezes and collects, which may reorder the markers."""
        # Freezing takes the youngest generation first, and unfreezing fills the oldest.
        _atomically(
            _calling(gc.freeze),
            _thawing(map(id, [canary, first])),
            _calling(gc.unfreeze, gc.freeze),
            _thawing(map(id, [last])),
            _calling(gc.freeze),
        )

    def take(self, count: int) -> list[object] | None:
        """Thaw up to so many objects, freeze all others, and return the thawed ones that are no tuples.  None: no object is left."""
        first, last = self._markers
        if self._canary() is None or next(_successors(first)) == id(last):
            return None
        addresses = islice(takewhile(partial(ne, id(last)), _successors(first)), count)
        young: list[object] = []
        taken: list[object] = []
        # Another thread may be building a tuple, and fails if it finds a second reference to it.
        no_tuples = compress(young, map(is_not, map(type, young), repeat(tuple)))
        _atomically(
            _calling(gc.freeze),
            _thawing(addresses),
            map(young.extend, map(gc.get_objects, [0])),
            _calling(partial(taken.extend, no_tuples), young.clear),
        )
        return taken


@cache
def can_thaw() -> bool:
    """Tell whether this process may thaw single objects.  Otherwise a pass collects the whole heap in one pause."""
    return is_usable(Optimisation.INCREMENTAL_GC, has_known_links)


def has_known_links() -> bool:
    """Tell whether this interpreter links objects as expected.  One without a GIL does not."""
    first: list[object] = []
    second: list[object] = []
    if sys.getsizeof(first) - first.__sizeof__() != _HEADER_BYTES:
        return False
    return _atomically(_thawing(map(id, (first, second))), islice(_successors(first), 1))[-1] == id(second)


def thaw(objects: Iterable[object]) -> None:
    """Move objects, which the collector tracks or once tracked, into the youngest generation."""
    held = [each for each in objects if type(each) is not _Marker]
    _atomically(_thawing(map(id, held)))


def thaw_parts(value: object, count_max: int, skipped: tuple[type, ...] = ()) -> int:
    """Thaw a value and the objects nearest to it, but no classes, modules or global variables.  Return how many.

    skipped: the classes of further objects that stay frozen, with all that only they lead to.
    """
    if not can_thaw():
        return 0
    found: dict[int, object] = {}
    level: Iterable[object] = [value]
    is_entered = _entering(skipped)
    while room := count_max - len(found):
        # Built-in functions do this several times as fast as a loop, and each new text of a full cache pays for it.
        tracked = list(filter(gc.is_tracked, islice(level, 4 * room)))
        entered = list(compress(tracked, map(is_entered, map(type, tracked))))
        by_id = dict(zip(map(id, entered), entered))
        if not (new := {key: by_id[key] for key in islice(filterfalse(found.__contains__, by_id), room)}):
            break
        found |= new
        # The objects are read lazily, because the value may refer to a catalogue, whose next level is huge.
        parts = [each.__closure__ if type(each) is FunctionType else each for each in new.values()]
        level = chain.from_iterable(map(gc.get_referents, parts))
    _atomically(_thawing(iter(found)))
    return len(found)


@cache
def _entering(skipped: tuple[type, ...]) -> Callable[[type], bool]:
    """Return the test of whether `thaw_parts` enters the objects of a class."""
    return lru_cache(_CLASSES_MAX)(lambda class_: not issubclass(class_, (*_SHARED, _Marker, *skipped)))


def _calling(*functions: Callable[[], object]) -> Iterator[object]:
    return map(call, functions)


@cache
def _c_function(name: str) -> Callable[[int], None]:
    """Return a function of CPython that takes an address.  A call keeps the GIL."""
    return ctypes.PYFUNCTYPE(None, ctypes.c_void_p)((name, ctypes.pythonapi))


def _thawing(addresses: Iterator[int]) -> Iterator[object]:
    """Return an iterator that thaws one object for each item.  The items mean nothing."""
    untracked, tracked = tee(addresses)
    return map(is_not, map(_c_function("PyObject_GC_UnTrack"), untracked), map(_c_function("PyObject_GC_Track"), tracked))


def _successors(marker: object) -> Iterator[int]:
    """Return an endless iterator, whose items are the address of the object that follows the marker at that moment."""
    links = map(getattr, repeat(ctypes.c_size_t.from_address(id(marker) - _HEADER_BYTES)), repeat("value"))
    return map(add, map(and_, links, repeat(~_LINK_FLAGS)), repeat(_HEADER_BYTES))


def _atomically(*parts: Iterator[object]) -> list[object]:
    """Exhaust iterators while no other thread runs, and return their items.

    Python switches threads only between bytecodes.  So the iterators must consist of built-in functions, and no collection may begin,
    because it would call finalizers.
    """
    threshold = gc.get_threshold()[0]
    gc.set_threshold(0)
    try:
        return list(chain(*parts))
    finally:
        gc.set_threshold(threshold)
