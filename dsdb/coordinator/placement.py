"""Placements: how many replicas a range has, where they may be, and where its lease should be.

    built-in default (three replicas, anywhere) ▸ cluster ▸ database ▸ schema ▸ table ▸ partition        ALTER … CONFIGURE PLACEMENT (…)

    … ── cluster ──┃── database ──┃ table with rules ┃── database ──┃ tables of a schema ┃── database ──┃── …     ┃ ranges are split here

Invariants:
- A database or table with rules has ranges of its own.  Neighbouring tables that inherit the same placement may share ranges.
- A range that must still be split has the placement of its database, or else the cluster's.  `repair` splits it before it moves it.
- The system range follows the cluster's placement, but has as many replicas as the largest placement asks for, because no table can be
  read without it.
- Only the locality of its node decides whether a store meets constraints.

Not here: moving ranges to their places (`repair`); the text form of constraints (`sql/ports/placement_constraints.py`).
"""

import difflib
from bisect import bisect_left, bisect_right
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from functools import cache, reduce
from itertools import groupby

import msgspec

from dsdb.kv.descriptor import RangeDescriptor
from dsdb.sql.ports.placement_constraints import (
    Constraints,
    PlacedKind,
    constraints_text,
    counted_replicas,
    is_met,
    region_of,
    replicas_with,
)
from dsdb.sql.text.plurals import counted
from dsdb.storage.keys import SYSTEM_END, Span, table_prefix
from dsdb.store.load.range_settings import CLUSTER_TABLE, StoredSettings, database_span, table_span

REPLICAS = 3
"""Default number of voters of a range."""
Locality = tuple[tuple[str, str], ...]
"""Where a node is, from the widest tier to the narrowest, such as ((region, eu), (zone, a), (machine, m1))."""


class Placement(msgspec.Struct, frozen=True, kw_only=True):
    """Where the replicas of a range may be.

    constraints: for all replicas, or for a number of them; lease_preference: the leaseholder's locality should meet it.
    """

    replicas: int = REPLICAS
    constraints: Constraints = ()
    lease_preference: Constraints = ()

    def allows(self, locality: Locality) -> bool:
        """Say whether a replica may be at a locality.  If the constraints count all replicas, it must be one of those that they name."""
        if not self.constraints:
            return True
        is_named = any(each.replicas and each.tier in locality for each in self.constraints)
        return is_met(self.constraints, locality) and (is_named or counted_replicas(self.constraints) < self.replicas)

    def shortfall(self, localities: Sequence[Locality]) -> int:
        """Count the replicas that constraints with numbers still ask for, if a range has replicas at these localities."""
        return sum([max(each.replicas - sum([each.tier in one for one in localities]), 0) for each in self.constraints if each.replicas])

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


def declared_placement(stored: Mapping[int, StoredSettings], ids: Iterable[int] = ()) -> Placement:
    """Return the result of the rules of the cluster and of some objects, the widest first."""
    return reduce(with_settings, [stored[number] for number in (CLUSTER_TABLE, *ids) if number in stored], Placement())


class _SpanPlacements:
    """Placements of spans that do not overlap."""

    def __init__(self, placed: Sequence[tuple[Span, Placement]]) -> None:
        self.placed = sorted(placed, key=lambda pair: pair[0])
        self._starts = [span.start for span, _ in self.placed]

    def covering(self, desc: RangeDescriptor) -> Placement | None:
        at = bisect_right(self._starts, desc.start_key) - 1
        return self.placed[at][1] if at >= 0 and desc.end_key <= self.placed[at][0].end else None


class Placements:
    """The placements of all ranges."""

    def __init__(self, stored: Mapping[int, StoredSettings], parents: Mapping[int, tuple[int, ...]] | None = None) -> None:
        """parents: what each table with rows inherits from.  Only databases with placed schemas or partitioned tables need them."""
        ruled = {number: settings for number, settings in stored.items() if settings.has_placement}

        @cache
        def resolved(*ids: int) -> Placement:
            declared = declared_placement(ruled, ids)
            return msgspec.structs.replace(declared, replicas=replicas_with(declared.constraints, declared.replicas))

        self.default = resolved()
        databases = [number for number, settings in ruled.items() if settings.kind is PlacedKind.DATABASE]
        self._databases = _SpanPlacements([(database_span(each), resolved(each)) for each in databases])
        self._tables = _SpanPlacements([(span, resolved(*ids)) for span, ids in _table_spans(ruled, parents or {})])
        self._placed = self._databases.placed + self._tables.placed
        self._bounds = sorted({key for span, _ in self._placed for key in span})
        self.replicas_max = max([self.default.replicas, *[placement.replicas for _, placement in self._placed]])
        """The most replicas that any range should have."""
        self._system = msgspec.structs.replace(self.default, replicas=self.replicas_max)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Placements) and (self.default, self._placed) == (other.default, other._placed)

    __hash__ = None  # type: ignore[assignment]

    def of(self, desc: RangeDescriptor) -> Placement:
        """Return the placement that applies to a range."""
        if desc.start_key < SYSTEM_END:
            return self._system
        if not self._placed:
            return self.default
        return self._tables.covering(desc) or self._databases.covering(desc) or self.default

    @property
    def constrained(self) -> list[Placement]:
        """The placements with constraints."""
        return [each for each in dict.fromkeys([self.default, *[placement for _, placement in self._placed]]) if each.constraints]

    def split_key_of(self, desc: RangeDescriptor) -> bytes | None:
        """Return the key to split a range at so that each part has one placement; None if it needs no split.

        With several such keys it is the middle one.
        """
        begin, end = bisect_right(self._bounds, desc.start_key), bisect_left(self._bounds, desc.end_key)
        return self._bounds[(begin + end) // 2] if begin < end else None


def _table_spans(ruled: Mapping[int, StoredSettings], parents: Mapping[int, tuple[int, ...]]) -> list[tuple[Span, list[int]]]:
    """Return the spans of the tables that have rules besides their database's, each with the objects whose rules apply.

    Neighbours with the same objects get one span.  It includes the ids between them, which belong to objects without rows.
    """
    own = {number: (each.database_id,) for number, each in ruled.items() if each.kind is PlacedKind.TABLE and number != CLUSTER_TABLE}
    tables = sorted(
        [(above[0], number, [each for each in (*above[1:], number) if each in ruled]) for number, above in {**own, **parents}.items()]
    )
    spans = []
    for (database_id, ids), neighbours in groupby(tables, key=lambda table: (table[0], table[2])):
        if ids:
            numbers = [number for _, number, _ in neighbours]
            spans.append((Span(table_prefix(database_id, numbers[0]), table_span(database_id, numbers[-1]).end), [database_id, *ids]))
    return spans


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
    tiers = {tier for place in places for tier in place.locality}
    for constraint in (*placement.constraints, *placement.lease_preference):
        if constraint.lacks_braces and constraint.tier not in tiers:
            text = "=".join(constraint.tier)
            return f"no node has the locality \"{text}\": numbers of replicas need braces, as in constraints = '{{{text}}}'"
    return None


def refusal_of_numbers(stored: Mapping[int, StoredSettings], ids: Sequence[int]) -> str | None:
    """Say why a placement contradicts itself: its constraints count more replicas than it has.  None if it is accepted.

    ids: the objects whose rules apply, the widest first.
    """

    def origin(rule: str) -> str:
        number = next((each for each in reversed((CLUSTER_TABLE, *ids)) if each in stored and rule in stored[each].rules), ids[-1])
        return "" if number == ids[-1] else f" (from the {PlacedKind.CLUSTER if number == CLUSTER_TABLE else stored[number].kind})"

    placement = declared_placement(stored, ids)
    if (total := counted_replicas(placement.constraints)) <= placement.replicas:
        return None
    asked = f"constraints {constraints_text(placement.constraints)}{origin('constraints')} ask for {total} replicas"
    advice = f"set replicas = {total | 1}, or other constraints, in the same statement"
    return f"{asked}, but replicas is {placement.replicas}{origin('replicas')}: {advice}"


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
        found.append(_too_few_hosts(placement, hosts))
    if allowed and placement.lease_preference and not any(placement.prefers(place.locality) for place in allowed):
        found.append(
            f"no node that may have replicas meets {constraints_text(placement.lease_preference)}: leases go where they would without it"
        )
    for each in placement.constraints:
        if each.tier in values and (count := _hosts([place for place in allowed if each.tier in place.locality])) < each.replicas:
            wanted = f"{'='.join(each.tier)} should have {counted(each.replicas, 'replica')}"
            found.append(f"{wanted}, and has nodes, or machines, for {count}: the others go elsewhere until there are more")
    return found + _region_warnings(placement, allowed)


def _too_few_hosts(placement: Placement, hosts: int) -> str:
    """Say that a placement wants more replicas than there are machines for it."""
    meet = "meets" if hosts == 1 else "meet"
    which = f"that {meet} {constraints_text(placement.constraints)}" if placement.constraints else "in the cluster"
    rest = "; what is elsewhere stays there until there are more" if placement.constraints else ""
    there = "there is 1" if hosts == 1 else f"there are {hosts}"
    return f"{placement.replicas} replicas are wanted, on as many nodes, or machines, and {there} {which}{rest}"


def _region_warnings(placement: Placement, allowed: Sequence[Place]) -> list[str]:
    """Warn if one of three or more regions must get a majority of the replicas, because the others have too few hosts."""
    hosts = Counter({place.host: region_of(place.locality) for place in allowed if place.locality}.values())
    if len(hosts) < REPLICAS:
        return []
    [(region, most)], factor = hosts.most_common(1), replication_factor(placement, _hosts(allowed))
    if 2 * (there := factor - (_hosts(allowed) - most)) < factor:
        return []
    loss = "so its loss would stop these ranges and the system range"
    return [f"{region} gets {there} of {factor} replicas, {loss}: add nodes in other regions, or ask for fewer replicas"]


def _hosts(places: Iterable[Place]) -> int:
    return len({place.host for place in places})
