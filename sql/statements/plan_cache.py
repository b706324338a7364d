"""An entry of the cache of plans.

Invariants:
- A cached plan keeps alive the descriptors of its own tables only.
"""

from collections.abc import Callable, Sequence, Set
from typing import Any, cast

from dsdb.sql.bind.statements.shared_plans import SharedPlan
from dsdb.sql.session.context.execution import Plan
from dsdb.sql.session.locks.lock_rows import Lock
from dsdb.sql.session.state.result import Parameter, value_of_parameter
from dsdb.sql.types.times.clock import ClockWordError, read_by_clock
from dsdb.sql.types.times.time_zone import TimeZone
from dsdb.storage.datum import Datum


class CachedPlan(SharedPlan, frozen=True, kw_only=True):
    """A plan with the version of the catalogue that it was made for.

    tables: ids of its tables, except those that are only found while it runs; converters: for each parameter, the function from the
    client's value to the plan's, or None; converts: whether there is any; size: estimate in bytes; is_long: the text is long, so run it as
    a heavy statement (`worker_thread`).
    """

    version: int
    plan: Plan
    tables: Set[int]
    locks: dict[Lock, None]
    """The implicit locks on its tables."""
    changed: Sequence[Lock] = ()
    """Of a schema change: those of these locks that are on the tables which it changes."""
    converters: tuple[Callable[[Any], Datum] | None, ...]
    zone: TimeZone
    """The session's, for a parameter such as 'today'."""
    converts: bool
    size: int
    is_long: bool

    def values(self, parameters: Sequence[Parameter], last: tuple[Datum, ...]) -> tuple[Datum, ...]:
        """Return the plan's parameter values: the converted parameters, the literals, the statement values (`binder.STATEMENT_VALUES`)."""
        if self.converts:
            try:
                given = [p.value if f is None or p.value is None else f(p.value) for p, f in zip(parameters, self.converters)]
            except ClockWordError:
                return read_by_clock(cast(int, last[-2]), self.zone, self.values, parameters, last)
            return (*given, *self.literals, *last)
        return (*map(value_of_parameter, parameters), *self.literals, *last)
