"""Caches of plans and parsed texts, limited by their estimated size.

Invariants:
- A `SizedCache` holds at most `entries_max` values of `bytes_max` in total, and evicts the oldest first.
- A cached plan keeps alive the descriptors of its own tables only.
"""

from collections.abc import Callable, Sequence, Set
from typing import Any, Generic, TypeVar

import msgspec

from dsdb.sql.bind.literal_parameters import Step
from dsdb.sql.catalog.dependencies import RecordingCatalog
from dsdb.sql.execute.result import Parameter, value_of_parameter
from dsdb.sql.execute.services import Plan
from dsdb.storage.datum import Datum

V = TypeVar("V")


class CachedPlan(msgspec.Struct, frozen=True, kw_only=True):
    """A plan with the version of the catalogue that it was made for.

    dependencies: the catalogue's answers that the plan relies on; tables: ids of its tables, except those that are only found while it
    runs; converters: for each parameter, the function from the client's value to the plan's, or None; converts: whether there is any; size:
    estimate in bytes; is_long: the text is long, so run it as a heavy statement (`worker_thread`); steps, literals: the conversions of a
    shared plan, and what they give for one statement (`shared_plans`).
    """

    version: int
    plan: Plan
    dependencies: RecordingCatalog
    tables: Set[int]
    converters: tuple[Callable[[Any], Datum] | None, ...]
    converts: bool
    size: int
    is_long: bool
    steps: tuple[Step, ...] = ()
    literals: Sequence[Datum] = ()

    def values(self, parameters: Sequence[Parameter], now: int, session: int) -> tuple[Datum, ...]:
        """Return the plan's parameter values: the converted parameters, the literals, the statement values (`binder.STATEMENT_VALUES`)."""
        if self.converts:
            given = [p.value if f is None or p.value is None else f(p.value) for p, f in zip(parameters, self.converters)]
            return (*given, *self.literals, now, session)
        return (*map(value_of_parameter, parameters), *self.literals, now, session)


class SizedCache(Generic[V]):
    """A cache with limits for entries and bytes.  Not thread-safe."""

    def __init__(self, *, bytes_max: int, entries_max: int) -> None:
        self._bytes_max = bytes_max
        self._entries_max = entries_max
        self._values: dict[object, V] = {}
        self._sizes: dict[object, int] = {}
        self.size = 0
        """Sum of the estimated sizes, in bytes."""
        self.get = self._values.get

    def __len__(self) -> int:
        return len(self._values)

    def keep(self, key: object, value: V, size: int) -> None:
        """Store a value of `size` bytes under a key.  A value larger than a quarter of the cache is not stored."""
        self._drop(key)
        if size > self._bytes_max // 4:
            return
        while len(self._values) >= self._entries_max or self.size + size > self._bytes_max:
            self._drop(next(iter(self._values)))
        self._values[key], self._sizes[key] = value, size
        self.size += size

    def _drop(self, key: object) -> None:
        if self._values.pop(key, None) is not None:
            self.size -= self._sizes.pop(key)
