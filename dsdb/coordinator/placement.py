"""Placements: how many replicas a range has, where they may be, and where its lease should be.

    built-in default (three replicas, anywhere) ◂ cluster's settings ◂ table's settings        ALTER TABLE t CONFIGURE PLACEMENT (…)

    … ────── shared ranges ──────┃ table with a placement ┃────── shared ranges ── …           ┃ ranges are split at these bounds

Invariants:
- A table's placement applies only to ranges without keys of other tables.  Until a shared range is split at the table's bounds, the
  cluster's placement applies to it.
- Shared ranges and the system range follow the cluster's placement.  The system range has as many replicas as the largest placement asks
  for, because no table can be read without it.
- Only the locality of its node decides whether a store meets constraints.

Not here: moving ranges to their places (`repair`); the text form of constraints (`sql/ports/placement_constraints.py`).
"""

import difflib
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Mapping, Sequence

import msgspec

from dsdb.kv.descriptor import RangeDescriptor
from dsdb.sql.ports.placement_constraints import Constraints, constraints_text, is_met
from dsdb.storage.keys import SYSTEM_END
from dsdb.store.load.range_settings import CLUSTER_TABLE, StoredSettings, table_span

REPLICAS = 3
"""Default number of voters of a range."""
Locality = tuple[tuple[str, str], ...]
"""Where a node is, from the widest tier to the narrowest, such as ((region, eu), (zone, a), (machine, m1))."""


class Placement(msgspec.Struct, frozen=True, kw_only=True):
    """Where the replicas of a range may be.

    constraints: every replica's locality must meet them; lease_preference: the leaseholder's locality should meet it.
    """

    replicas: int = REPLICAS
    constraints: Constraints = ()
    lease_preference: Constraints = ()

    def allows(self, locality: Locality) -> bool:
        """Say whether a replica may be at a locality."""
        return not self.constraints or is_met(self.constraints, locality)

    def prefers(self, locality: Locality) -> bool:
        """Say whether a locality meets the lease preference."""
        return is_met(self.lease_preference, locality)


def with_settings(placement: Placement, settings: StoredSettings) -> Placement:
    """Return a placement with stored settings in place of its own."""
    return Placement(
        replicas=placement.replicas if settings.replicas is None else settings.replicas,
        constraints=placement.constraints if settings.constraints is None else settings.constraints,
        lease_preference=placement.lease_preference if settings.lease_preference is None else settings.lease_preference,
    )


class Placements:
    """The placements of the cluster and of all tables that have their own."""

    def __init__(self, stored: Mapping[int, StoredSettings]) -> None:
        self._settings = {table_id: settings for table_id, settings in sorted(stored.items()) if settings.has_placement}
        self.default = with_settings(Placement(), self._settings.get(CLUSTER_TABLE, StoredSettings()))
        own = sorted(
            (table_span(settings.database_id, table_id), table_id, with_settings(self.default, settings))
            for table_id, settings in self._settings.items()
            if table_id != CLUSTER_TABLE
        )
        self._starts = [span.start for span, _, _ in own]
        self._ends = [span.end for span, _, _ in own]
        self._own = [placement for _, _, placement in own]
        self._bounds = sorted({*self._starts, *self._ends})
        most = max([self.default.replicas, *[placement.replicas for placement in self._own]])
        self._system = msgspec.structs.replace(self.default, replicas=most)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Placements) and self._settings == other._settings

    __hash__ = None  # type: ignore[assignment]

    def of(self, desc: RangeDescriptor) -> Placement:
        """Return the placement that applies to a range."""
        if desc.start_key < SYSTEM_END:
            return self._system
        if not self._own:
            return self.default
        at = bisect_right(self._starts, desc.start_key) - 1
        return self._own[at] if at >= 0 and desc.end_key <= self._ends[at] else self.default

    @property
    def constrained(self) -> list[Placement]:
        """The placements with constraints."""
        return [placement for placement in (self.default, *self._own) if placement.constraints]

    def split_key_of(self, desc: RangeDescriptor) -> bytes | None:
        """Return the key to split a range at so that a table with a placement gets its own ranges; None if it needs no split.

        With several such keys it is the middle one.
        """
        begin, end = bisect_right(self._bounds, desc.start_key), bisect_left(self._bounds, desc.end_key)
        return self._bounds[(begin + end) // 2] if begin < end else None


def replication_factor(placement: Placement, hosts: int) -> int:
    """Return the number of voters that a range can have on `hosts` hosts.

    With too few hosts it is odd, because a quorum of two voters needs both.
    """
    return placement.replicas if hosts >= placement.replicas else max(hosts - 1 + hosts % 2, 1)


class Place(msgspec.Struct, frozen=True):
    """Where a store is.  host: its failure domain, a machine or a node."""

    locality: Locality
    host: Locality


def refusal_of_placement(placement: Placement, places: Sequence[Place]) -> str | None:
    """Say why a placement is refused: it names a tier that no node has.  None if it is accepted."""
    known = sorted({key for place in places for key, _ in place.locality})
    for constraint in (*placement.constraints, *placement.lease_preference):
        key = constraint.tier[0]
        if key in known:
            continue
        close = difflib.get_close_matches(key, known, 1)
        if close:
            return f'no node has a locality with "{key}": did you mean "{close[0]}"?'
        there = f"there are {', '.join(known)}" if known else "nodes are given one with --locality when they are started"
        return f'no node has a locality with "{key}": {there}'
    return None


def placement_warnings(placement: Placement, places: Sequence[Place]) -> list[str]:
    """Return a sentence for each wish of a placement that the current stores cannot meet."""
    values = {tier for place in places for tier in place.locality}
    found = [
        f"no node has {'='.join(constraint.tier)}"
        for constraint in dict.fromkeys((*placement.constraints, *placement.lease_preference))
        if constraint.tier not in values
    ]
    allowed = [place for place in places if placement.allows(place.locality)]
    hosts = _hosts(allowed)
    if not allowed:
        found.append(f"no node meets {constraints_text(placement.constraints)}: replicas stay where they are until there is one")
    elif hosts < placement.replicas:
        meet = "meets" if hosts == 1 else "meet"
        which = f"that {meet} {constraints_text(placement.constraints)}" if placement.constraints else "in the cluster"
        rest = "; what is elsewhere stays there until there are more" if placement.constraints else ""
        there = "there is 1" if hosts == 1 else f"there are {hosts}"
        found.append(f"{placement.replicas} replicas are wanted, on as many nodes, or machines, and {there} {which}{rest}")
    if allowed and placement.lease_preference and not any(placement.prefers(place.locality) for place in allowed):
        found.append(
            f"no node that may have replicas meets {constraints_text(placement.lease_preference)}: leases go where they would without it"
        )
    return found


def _hosts(places: Iterable[Place]) -> int:
    return len({place.host for place in places})
