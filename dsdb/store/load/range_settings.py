"""Settings of the cluster and its tables: when ranges are split, and where their replicas should be.

    product ◂ cluster (CLUSTER_TABLE) ◂ table          each overrides the one before, and inherits the values that it does not set

Invariants:
- A range with rows of one table follows that table's settings.  A range shared by tables is split at the lowest of their limits.
- Values that are set nowhere are the product's defaults, so a cluster needs no stored settings.

Not here: how the replicas are placed (`dsdb.coordinator.placement`).  This module evaluates only the split limits.
"""

from collections.abc import Mapping

import msgspec

from dsdb.sql.ports.placement_constraints import Constraints, PlacedKind
from dsdb.storage.errors import KeyFormatError
from dsdb.storage.keys import TABLE_PREFIX, Span, decode_id, point_span, table_prefix

CLUSTER_TABLE = 0
"""Stands for the cluster in place of a table id.  Table ids begin at 1."""
MAX_BYTES = 64 << 20
LOAD_REQUESTS = 1000
"""Requests per second: a fifth of what a node on one processor serves."""
LOAD_BYTES = 16 << 20
LARGE_TABLE_PART = 16
"""A table is large if it fills one part in so many of a range: some 100,000 narrow rows."""


class RangeSettings(msgspec.Struct, frozen=True, kw_only=True):
    """The limits above which a range is split, by size and by load; 0 means no limit."""

    max_bytes: int = MAX_BYTES
    load_requests: int = LOAD_REQUESTS
    """Requests per second."""
    load_bytes: int = LOAD_BYTES
    """Bytes read and written per second."""
    is_load_requests_set: bool = False
    """An administrator has set it, perhaps to the default's value."""

    @property
    def large_table_bytes(self) -> int:
        """Return the size from which a table is split from its busy neighbours (`large_tables`); 0 if none is."""
        return min(self.max_bytes, MAX_BYTES) // LARGE_TABLE_PART

    @property
    def has_own_load_limits(self) -> bool:
        """Return whether a limit of load differs from the product's.  Then these limits alone decide, and processor time does not."""
        return (self.load_requests, self.load_bytes) != (LOAD_REQUESTS, LOAD_BYTES)


class StoredSettings(msgspec.Struct, frozen=True, kw_only=True):
    """The settings of an object; None where a value is not set.  Only tables and the cluster have split limits."""

    database_id: int = 0
    max_bytes: int | None = None
    load_requests: int | None = None
    load_bytes: int | None = None
    replicas: int | None = None
    constraints: Constraints | None = None
    lease_preference: Constraints | None = None
    kind: PlacedKind = PlacedKind.TABLE
    """Released versions did not store it, so only the id tells the cluster from a table."""

    @property
    def rules(self) -> dict[str, int | Constraints | None]:
        """The values that are set, by name."""
        fields = msgspec.structs.asdict(self)
        return {name: value for name, value in fields.items() if value is not None and name not in ("database_id", "kind")}

    @property
    def has_split_limits(self) -> bool:
        """Return whether a split limit is set."""
        return any(value is not None for value in (self.max_bytes, self.load_requests, self.load_bytes))

    @property
    def has_placement(self) -> bool:
        """Return whether anything about replicas and leases is set."""
        return any(value is not None for value in (self.replicas, self.constraints, self.lease_preference))

    def over(self, settings: RangeSettings) -> RangeSettings:
        """Return `settings`, overridden by the values set here."""
        return RangeSettings(
            max_bytes=settings.max_bytes if self.max_bytes is None else self.max_bytes,
            load_requests=settings.load_requests if self.load_requests is None else self.load_requests,
            load_bytes=settings.load_bytes if self.load_bytes is None else self.load_bytes,
            is_load_requests_set=settings.is_load_requests_set or self.load_requests is not None,
        )


def table_span(database_id: int, table_id: int) -> Span:
    """Return the span of all keys of a table.  Both of its bounds are table prefixes."""
    return Span(table_prefix(database_id, table_id), table_prefix(database_id, table_id + 1))


def database_span(database_id: int) -> Span:
    """Return the same for a database."""
    return Span(table_prefix(database_id, 0), table_prefix(database_id + 1, 0))


def table_of(key: bytes) -> Span | None:
    """Return the span of the table that a key belongs to or begins, if any."""
    try:
        database_id, offset = decode_id(key, len(TABLE_PREFIX))
        table = table_span(database_id, decode_id(key, offset)[0])
    except KeyFormatError:
        return None
    return table if table.contains(key) else None


def database_of(key: bytes) -> Span | None:
    """Return the span of that table's database."""
    return None if table_of(key) is None else database_span(decode_id(key, len(TABLE_PREFIX))[0])


class SplitLimits:
    """The split limits of all tables and of the cluster."""

    def __init__(self, stored: Mapping[int, StoredSettings]) -> None:
        self.default = stored.get(CLUSTER_TABLE, StoredSettings()).over(RangeSettings())
        self._tables = sorted(
            (table_span(said.database_id, table_id), said.over(self.default))
            for table_id, said in stored.items()
            if table_id != CLUSTER_TABLE and said.has_split_limits
        )

    def at(self, key: bytes) -> RangeSettings:
        """Return the limits of a key's table."""
        return self.of(point_span(key))

    def of(self, span: Span) -> RangeSettings:
        """Return the limits of a range."""
        found = self.default
        for table, settings in self._tables:
            if table.covers(span):
                return settings
            if table.overlaps(span):
                found = _lowest(found, settings)
        return found


def _lowest(one: RangeSettings, other: RangeSettings) -> RangeSettings:
    return RangeSettings(
        max_bytes=_lower(one.max_bytes, other.max_bytes),
        load_requests=_lower(one.load_requests, other.load_requests),
        load_bytes=_lower(one.load_bytes, other.load_bytes),
        is_load_requests_set=one.is_load_requests_set or other.is_load_requests_set,
    )


def _lower(one: int, other: int) -> int:
    """Return the lower limit; 0 means none."""
    return min(one, other) if one and other else one or other
