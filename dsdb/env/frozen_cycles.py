"""Frees dead cycles among frozen objects in short steps, between which the program runs.

    mark     follow references from the roots; thaw each object reached, and freeze it again behind the others
    list     the objects that were not thawed are the suspects
    order    sort the suspects into strongly connected components, referrers first
    free     thaw a few components at a time, and let Python's collector examine them

Invariants:
- Only Python's collector decides that an object is dead, and it treats references from frozen objects as roots.  So marking needs no write
  barrier: a live object that it misses costs time, and a dead one that it marks waits for the next pass.
- A step handles about STEP_OBJECTS objects.  Two things are not divided: reading one container, and freeing one component.
- A pass holds references, so an object may outlive its last use until the pass ends.

Not here: when objects are frozen, and when a pass runs (`garbage_collector`).
"""

import gc
from array import array
from collections import defaultdict, deque
from collections.abc import Iterable, Iterator
from functools import partial

from dsdb.env.frozen_objects import FrozenObjects, can_thaw, thaw

STEP_OBJECTS = 1_000
"""A step takes a millisecond or two."""
_PAGE_BITS = 18
"""Tables by address are divided into pages, because resizing a single large one would be a long pause."""
_SLOT_BITS = 5
"""A tracked object has at least 32 bytes."""
_SLOT_MASK = (1 << _PAGE_BITS - _SLOT_BITS) - 1
_ORDERED = -1


class CyclePass:
    """One pass over all objects of the process.  Only one may run at a time."""

    def __init__(self) -> None:
        self.live = 0
        """Objects marked so far."""
        self.freed = 0
        """Objects that the collector has found in dead cycles so far."""
        self._marks: defaultdict[int, bytearray] = defaultdict(partial(bytearray, _SLOT_MASK + 1))
        """By page and slot of an address: whether its object was reached."""

    def steps(self, roots: list[object]) -> Iterator[None]:
        """Run the pass, and yield after each step.  A step may freeze all objects, so collect the young ones before it."""
        if not can_thaw():
            gc.unfreeze()
            self.freed = gc.collect()
            gc.freeze()
            self.live = gc.get_freeze_count()
            return
        frozen = FrozenObjects()
        yield from self._mark_reachable(roots)
        batches: list[list[object]] = [[]]
        suspects: list[object] = []
        self._mark([batches, suspects])
        # Tuples are missing here.  No cycle consists of tuples alone, so ordering reaches them.
        while (taken := frozen.take(STEP_OBJECTS)) is not None:
            suspects += taken
            gc.freeze()
            yield
        for _ in self._order(suspects, batches):
            gc.freeze()
            yield
        while batches:
            thaw(batches.pop())
            self.freed += gc.collect()
            gc.freeze()
            yield

    def _mark_reachable(self, roots: list[object]) -> Iterator[None]:
        # Breadth first, so that no object is held for long.
        waiting = deque([list(roots)])
        self._mark([self, waiting])  # the pass does not examine its own work
        while waiting:
            reached = self._mark(_take(waiting))
            self.live += len(reached)
            read = 0
            for referents in map(gc.get_referents, reached):
                if waiting and len(waiting[-1]) < STEP_OBJECTS and len(referents) < STEP_OBJECTS:
                    waiting[-1] += filter(gc.is_tracked, referents)
                else:
                    waiting.append(referents)
                if (read := read + len(referents)) > 10 * STEP_OBJECTS:
                    read = 0
                    gc.freeze()
                    yield
            thaw(reached)
            gc.freeze()
            yield

    def _mark(self, objects: Iterable[object]) -> list[object]:
        """Mark the tracked ones among the objects.  Return those that had no mark."""
        marks, reached = self._marks, []
        for each in filter(gc.is_tracked, objects):
            address = id(each)
            page, slot = marks[address >> _PAGE_BITS], address >> _SLOT_BITS & _SLOT_MASK
            if not page[slot]:
                page[slot] = 1
                reached.append(each)
        return reached

    def _order(self, suspects: list[object], batches: list[list[object]]) -> Iterator[None]:
        """Move the suspects, and the unmarked objects that they reach, into batches that refer only to themselves and to earlier ones.

        This is the path-based algorithm for strongly connected components.
        """
        marks = self._marks
        places: defaultdict[int, dict[int, int]] = defaultdict(dict)  # by page and address: the index in `unordered`, or _ORDERED
        unordered: list[object] = []
        starts = array("q")  # the indexes in `unordered` at which components may begin
        path = [(_ORDERED, suspects)]  # the index of each object on the path, and its referents that are left
        self._mark([places, unordered, path])
        work = 0
        while path:
            if (work := work + 1) >= 2 * STEP_OBJECTS:
                work = 0
                yield
            index, left = path[-1]
            if not left:
                path.pop()
                if starts and starts[-1] == index:
                    starts.pop()
                    if len(batches[-1]) >= STEP_OBJECTS:
                        batches.append([])
                    while len(unordered) > index:
                        address = id(unordered[-1])
                        places[address >> _PAGE_BITS][address] = _ORDERED
                        batches[-1].append(unordered.pop())
                        if not len(batches[-1]) % STEP_OBJECTS:
                            yield
                continue
            address = id(each := left.pop())
            if not gc.is_tracked(each) or marks[address >> _PAGE_BITS][address >> _SLOT_BITS & _SLOT_MASK]:
                continue
            page = places[address >> _PAGE_BITS]
            if (place := page.get(address)) is None:
                page[address] = place = len(unordered)
                unordered.append(each)
                starts.append(place)
                referents = gc.get_referents(each)
                work += len(referents) >> 4
                path.append((place, referents))
            elif place != _ORDERED:
                while starts[-1] > place:
                    starts.pop()
        while places:
            places.popitem()
            yield


def _take(waiting: deque[list[object]]) -> list[object]:
    """Remove the objects for one step from the first list."""
    if len(waiting[0]) <= 2 * STEP_OBJECTS:
        return waiting.popleft()
    taken = waiting[0][-STEP_OBJECTS:]
    del waiting[0][-STEP_OBJECTS:]
    return taken
