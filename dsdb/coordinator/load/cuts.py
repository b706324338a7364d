"""The ways to cut a load into pieces.  Each puts the sampled keys of a group on a line, and cuts the line where the shares are reached.

    way       position of a key      a cut is
    schemas   its schema             a bound wherever adjacent tables lie on different sides
    tenants   its tenant             a bound in each index of the family
    tables    its table              one bound; a table keeps its indexes
    rows      the key                one bound

A group with the load of several nodes is cut into that many pieces at once.  A node with a little too much gives up a slice.

Invariants:
- Both sides of a cut have older and newer samples.  So one hot row causes no cut, nor do appended rows, whose load would only move on.
"""

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Callable, Hashable, Mapping, Sequence
from itertools import accumulate, pairwise

import msgspec

from dsdb.coordinator.groups.grouping import Steps
from dsdb.coordinator.groups.key_shapes import IndexShape
from dsdb.coordinator.load.cost_model import MESSAGE, cost_in_range
from dsdb.coordinator.load.families import UsedIndexes
from dsdb.coordinator.load.layout import Layout
from dsdb.coordinator.load.usage import SampledTxn

STEADY_PART = 0.2
"""The older and the newer samples each make up at least this part of the load on either side of a cut."""
FEW_POSITIONS = 1.5
"""A line with at most so many positions for each piece is cut at all of them, because chance would decide which share a piece."""
TABLE_PIECES = 4
"""Tables differ much in their load, so they are offered in so many times the pieces.  Cuts that the sites do not need are dropped."""
MAIN_PART = 0.6
"""A line with this part of all load gets a piece for every node."""
SLICED_PART = 0.35
"""Only a line with this part of an average node's load gives up slices.  So one of many schemas stays whole."""
ROWS_LEAST = 32
"""Least sampled rows for each piece of a cut between rows."""


class Cut(msgspec.Struct, frozen=True):
    """Keys that are split together or not at all.  borders: further keys that they need."""

    keys: Sequence[bytes]
    borders: Sequence[bytes] = ()


class Demand(msgspec.Struct, frozen=True, kw_only=True):
    """The pieces that are wanted."""

    nodes: int
    first_piece: float
    """Size of the first piece of a cut for all nodes, relative to the others.  The oracle's node has less room."""
    slices: Mapping[int, Sequence[float]]
    """Group on a node with too much load → the parts of it that other nodes have room for."""


class _Line:
    """Sampled load by position."""

    def __init__(self) -> None:
        self.loads: defaultdict[bytes, float] = defaultdict(float)
        self.recent: defaultdict[bytes, float] = defaultdict(float)
        """The part of `loads` from newer samples."""
        self.groups: set[int] = set()

    def cut(self, shares: Sequence[float]) -> Steps[list[bytes]]:
        """Return the positions at which the pieces after the first begin."""
        positions = sorted(self.loads)
        yield
        before = list(accumulate(map(self.loads.__getitem__, positions), initial=0.0))
        yield
        recent = list(accumulate(map(self.recent.__getitem__, positions), initial=0.0))
        yield
        chosen = set(range(len(positions))) if 1 < len(shares) >= len(positions) / FEW_POSITIONS else set()
        for share in accumulate(shares[:-1]):
            wanted = before[-1] * share / sum(shares)
            at = min(bisect_left(before, wanted), len(positions))
            chosen.add(min(max(at - (before[at] - wanted > wanted - before[at - 1]), 1), len(positions) - 1))
        return [
            positions[at]
            for at in sorted(chosen - {0})
            if _is_steady(recent[at], before[at]) and _is_steady(recent[-1] - recent[at], before[-1] - before[at])
        ]


def _is_steady(recent: float, whole: float) -> bool:
    return STEADY_PART * whole <= recent <= (1 - STEADY_PART) * whole


class Cutter:
    """Proposes cuts of one layout."""

    def __init__(self, layout: Layout, used: UsedIndexes, demand: Demand) -> None:
        self._layout = layout
        self._used = used
        self._demand = demand
        self._keys = _Line()
        """All sampled keys."""
        self._total = 0.0
        self._family_of = {index: number for number, family in enumerate(used.families) for index in family}
        self.ways: dict[str, Callable[[], Steps[list[Cut]]]] = {
            "between schemas": self._between_schemas,
            "between tenants": self._between_tenants,
            "between tables": self._between_tables,
            "between rows": self._between_rows,
        }
        """The ways whose cuts fewer transactions tend to cross come first."""

    def weigh(self, txns: Sequence[SampledTxn]) -> Steps[None]:
        """Take the samples."""
        for txn in txns:
            for access in txn.accesses:
                load = txn.per_s * (cost_in_range(access.is_write, access.count) + MESSAGE) / len(access.keys)
                for key in access.keys:
                    self._keys.loads[key] += load
                    self._keys.recent[key] += load * txn.is_recent
            yield
        self._total = sum(self._keys.loads.values())

    def _between_schemas(self) -> Steps[list[Cut]]:
        layout, starts = self._layout, self._layout.shapes.schema_starts
        found = []
        for line in (yield from self._lines(lambda key, index, _, group: (group, starts.get(index.schema_id)))).values():
            for position in (yield from line.cut(self._shares(line))):
                sides = [(prefix, starts[schema_id] < position) for prefix, schema_id in layout.shapes.tables]
                keys = [prefix for (_, before), (prefix, side) in pairwise(sides) if side != before]
                found.append(Cut([key for key in keys if layout.group_of(key) in line.groups]))
                yield
        return found

    def _between_tenants(self) -> Steps[list[Cut]]:
        layout, found = self._layout, []
        families: dict[Hashable, list[IndexShape]] = {}

        def locate(_: bytes, index: IndexShape, tenant: bytes | None, group: int) -> tuple[Hashable, bytes | None]:
            if tenant is None:
                return None, None
            family = self._used.families[self._family_of[index]]
            # A family without cuts is one line, in however many ranges it lies.
            name = family[0], group if index in layout.grouping.families or len(family) == 1 else None
            families[name] = family
            return name, tenant

        for name, line in (yield from self._lines(locate)).items():
            if tenants := (yield from line.cut(self._shares(line))):
                borders = self._used.borders(families[name], layout)
                found += [Cut([index.prefix + tenant for index in families[name]], borders) for tenant in tenants]
            yield
        return found

    def _between_tables(self) -> Steps[list[Cut]]:
        lines = yield from self._lines(lambda key, index, _, group: ((group, index.schema_id), index.table_prefix))
        keys: list[bytes] = []
        for line in lines.values():
            if (count := len(self._shares(line))) > 1:
                keys += yield from line.cut([1.0] * count * TABLE_PIECES)
        return [Cut([key]) for key in keys]

    def _between_rows(self) -> Steps[list[Cut]]:
        families, found = self._layout.grouping.families, []
        lines = yield from self._lines(
            lambda key, index, _, group: ((group, index.schema_id), key if index not in families and index.is_row(key) else None)
        )
        for line in lines.values():
            if len(line.loads) >= ROWS_LEAST * len(shares := self._shares(line)):
                found += [Cut([key]) for key in (yield from line.cut(shares))]
            yield
        return found

    def _lines(
        self, locate: Callable[[bytes, IndexShape, bytes | None, int], tuple[Hashable, bytes | None]]
    ) -> Steps[dict[Hashable, _Line]]:
        """Put the sampled keys on lines.  locate: takes a key, its index, tenant and group, and returns its line and position, if any."""
        found: defaultdict[Hashable, _Line] = defaultdict(_Line)
        for number, (key, (index, tenant)) in enumerate(self._used.keys.items()):
            group = self._layout.group_of(key)
            name, position = locate(key, index, tenant, group)
            if position is not None:
                line = found[name]
                line.loads[position] += self._keys.loads[key]
                line.recent[position] += self._keys.recent[key]
                line.groups.add(group)
            if number % 256 == 0:
                yield
        return found

    def _shares(self, line: _Line) -> Sequence[float]:
        """Return the relative sizes of the pieces of a line."""
        demand = self._demand
        part = sum(line.loads.values()) / self._total
        if part > MAIN_PART:
            return [demand.first_piece] * (demand.first_piece >= SLICED_PART) + [1.0] * (demand.nodes - 1)
        if (count := round(part * demand.nodes)) > 1:
            return [1.0] * count
        slices = next((demand.slices[group] for group in sorted(line.groups) if group in demand.slices), ())
        return [1.0 - sum(slices), *slices] if part * demand.nodes > SLICED_PART else [1.0]
