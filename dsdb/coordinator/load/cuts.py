"""The ways to cut a load into pieces.  Each puts the sampled keys of a group on a line, and cuts the line.

    way       position of a key      a cut is
    schemas   its schema             a bound wherever adjacent tables lie on different sides
    tables    its table              one bound; a table keeps its indexes
    tenants   its tenant             a bound in each index of the family
    rows      the key                one bound

`LoadCutter` offers many small pieces of equal load, of which `spreading` keeps few.  `ClientCutter` cuts where the region or the node of
the clients changes.

Invariants:
- Both sides of a cut have older and newer samples.  So one hot row causes no cut, nor do appended rows, whose load would only move on.
"""

import math
from abc import ABC, abstractmethod
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Hashable, Mapping, Sequence
from itertools import accumulate, pairwise

import msgspec

from dsdb.coordinator.groups.grouping import Steps
from dsdb.coordinator.groups.key_shapes import IndexShape
from dsdb.coordinator.load.cost_model import SERVING, SHARED_PART, cost_in_range, written_indexes
from dsdb.coordinator.load.families import UsedIndexes
from dsdb.coordinator.load.layout import Layout
from dsdb.coordinator.load.usage import SampledTxn
from dsdb.kv.ids import StoreId
from dsdb.storage.keys import INDEX_PREFIX_BYTES
from dsdb.store.load.range_settings import SplitLimits

STEADY_PART = 0.2
"""The older and the newer samples each make up at least this part of the load on either side of a cut."""
STEADY_PIECES = (2, 8, 32, 512)
"""The lengths of these sides.  Rows may be appended to the whole line, or to one small index on it."""
NODE_PIECES, PIECE_SAMPLES = 24, 8
"""An average node's load is offered in so many pieces, if each gets so many samples."""
CUT_PART = 0.35
"""Only a line with this part of an average node's load is cut.  That bounds the ranges, and one of many schemas stays whole."""
OWN_PART = 0.95
"""The part of a piece's transactions that is expected from the place that it belongs to."""
CUT_EVIDENCE = 2.0
"""The log-likelihood that a cut between clients must gain, beyond the logarithm of the number of positions that it could have."""


class Cut(msgspec.Struct, frozen=True):
    """Keys that are split together or not at all.  borders: further keys that they need."""

    keys: Sequence[bytes]
    borders: Sequence[bytes] = ()

    def is_allowed(self, layout: Layout, limits: SplitLimits) -> bool:
        """Say whether the cut is new, and its tables leave splits by load to the coordinator."""
        return not all(map(layout.is_bound, self.keys)) and not any(limits.at(key).has_own_load_limits for key in self.keys)


def keys_of(cuts: Sequence[Cut]) -> list[bytes]:
    """Return the keys to split at, ascending."""
    return sorted({key for cut in cuts for key in (*cut.keys, *cut.borders)})


class _Line:
    """Sampled load by position."""

    def __init__(self) -> None:
        self.loads: defaultdict[bytes, float] = defaultdict(float)
        self.recent: defaultdict[bytes, float] = defaultdict(float)
        """The part of `loads` from newer samples."""
        self.samples: defaultdict[bytes, list[int]] = defaultdict(list)
        """The numbers of the samples at each position."""
        self.groups: set[int] = set()


class Cutter(ABC):
    """Proposes cuts of one layout."""

    def __init__(self, layout: Layout, used: UsedIndexes) -> None:
        self._layout = layout
        self._used = used
        self._txns: Sequence[SampledTxn] = ()
        self._groups: Collection[int] | None = None
        """The only groups that may be cut."""
        self._keys = _Line()
        """All sampled keys."""
        self._total = 0.0
        self._family_of = {index: number for number, family in enumerate(used.families) for index in family}
        self.ways: dict[str, Callable[[], Steps[list[Cut]]]] = {
            "between schemas": self._between_schemas,
            "between tables": self._between_tables,
            "between tenants": self._between_tenants,
            "between rows": self._between_rows,
        }
        """Coarser ways come first.  Partitions have the same tenants, but one bound between two of them is enough."""

    def weigh(self, txns: Sequence[SampledTxn]) -> Steps[None]:
        """Take the samples."""
        self._txns, written = txns, written_indexes(txns)
        for number, txn in enumerate(txns):
            for access in txn.accesses:
                whole = txn.per_s * (cost_in_range(access.is_write, access.count) + SERVING) / len(access.keys)
                for key in access.keys:
                    load = whole if key[:INDEX_PREFIX_BYTES] in written else whole * SHARED_PART
                    self._keys.loads[key] += load
                    self._keys.recent[key] += load * txn.is_recent
                    self._keys.samples[key].append(number)
            yield
        self._total = sum(self._keys.loads.values())

    @abstractmethod
    def _divide(self, line: _Line) -> Steps[list[bytes]]:
        """Return the positions at which pieces begin."""

    def _between_schemas(self) -> Steps[list[Cut]]:
        layout, starts = self._layout, self._layout.shapes.schema_starts
        found = []
        for line in (yield from self._lines(lambda key, index, _, group: (group, starts.get(index.schema_id)))).values():
            for position in (yield from self._divide(line)):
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
            if tenants := (yield from self._divide(line)):
                found += self._at_tenants(families[name], tenants)
            yield
        return found

    def _at_tenants(self, family: Sequence[IndexShape], tenants: Sequence[bytes]) -> list[Cut]:
        borders = self._used.borders(family, self._layout)
        return [Cut([index.prefix + tenant for index in family], borders) for tenant in tenants]

    def _between_tables(self) -> Steps[list[Cut]]:
        lines = yield from self._lines(lambda key, index, _, group: ((group, index.schema_id), index.table_prefix))
        keys: list[bytes] = []
        for line in lines.values():
            keys += yield from self._divide(line)
        # Only a bound within a table divides a schema whose tables are not adjacent.
        apart = {prefix for (_, before), (prefix, schema_id) in pairwise(self._layout.shapes.tables if keys else ()) if before != schema_id}
        inner = {index.table_prefix: index.prefix for index in reversed(self._used.indexes)}
        return [Cut([inner[key] if key in apart else key]) for key in keys]

    def _between_rows(self) -> Steps[list[Cut]]:
        families, found = self._layout.grouping.families, []
        lines = yield from self._lines(
            lambda key, index, _, group: ((group, index.schema_id), key if index not in families and index.is_row(key) else None)
        )
        for line in lines.values():
            found += [Cut([key]) for key in (yield from self._divide(line))]
            yield
        return found

    def _lines(
        self, locate: Callable[[bytes, IndexShape, bytes | None, int], tuple[Hashable, bytes | None]]
    ) -> Steps[dict[Hashable, _Line]]:
        """Put the sampled keys on lines.  locate: takes a key, its index, tenant and group, and returns its line and position, if any."""
        found: defaultdict[Hashable, _Line] = defaultdict(_Line)
        for number, (key, (index, tenant)) in enumerate(self._used.keys.items()):
            group = self._layout.group_of(key)
            name, position = locate(key, index, tenant, group) if self._groups is None or group in self._groups else (None, None)
            if position is not None:
                line = found[name]
                line.loads[position] += self._keys.loads[key]
                line.recent[position] += self._keys.recent[key]
                line.samples[position] += self._keys.samples[key]
                line.groups.add(group)
            if number % 256 == 0:
                yield
        return found


class LoadCutter(Cutter):
    """Cuts heavy groups into small pieces of equal load."""

    def __init__(self, layout: Layout, used: UsedIndexes, nodes: int) -> None:
        super().__init__(layout, used)
        self._nodes = nodes
        if any(len(family) > 1 for family in used.families):  # these tables are used together
            self.ways = {way: self.ways[way] for way in ("between schemas", "between tenants", "between tables", "between rows")}
        self._cut_at: dict[object, IndexShape] = {}
        """Domain and tenant → the first index of the family that is cut there.  Another family would join it by the same cut."""

    def _at_tenants(self, family: Sequence[IndexShape], tenants: Sequence[bytes]) -> list[Cut]:
        first = family[0]
        cuts = super()._at_tenants(family, [one for one in tenants if self._cut_at.setdefault((first.domain, one), first) is first])
        if len(family) == 1:
            return [Cut(cut.keys) for cut in cuts]
        return cuts + [Cut([key]) for key in self._used.borders(family, self._layout)]

    def _divide(self, line: _Line) -> Steps[list[bytes]]:
        if sum(line.loads.values()) * self._nodes < CUT_PART * self._total:
            return []
        positions, piece = sorted(line.loads), self._total / min(NODE_PIECES * self._nodes, len(self._txns) / PIECE_SAMPLES)
        yield
        before, recent = (list(accumulate([loads[at] for at in positions], initial=0.0)) for loads in (line.loads, line.recent))
        yield
        numbers = [(start + end) / 2 // piece for start, end in pairwise(before)]
        bounds = [0, *[at for at in range(1, len(positions)) if numbers[at - 1] != numbers[at]], len(positions)]
        yield

        def is_steady(first: int, last: int) -> bool:
            start, end = bounds[max(first, 0)], bounds[min(last, len(bounds) - 1)]
            whole = before[end] - before[start]
            return STEADY_PART * whole <= recent[end] - recent[start] <= (1 - STEADY_PART) * whole

        return [
            positions[bounds[at]]
            for at in range(1, len(bounds) - 1)
            if all(is_steady(at - count, at) and is_steady(at, at + count) for count in STEADY_PIECES)
        ]


class ClientCutter(Cutter):
    """Cuts groups between the keys of different regions, or else of different gateways."""

    def __init__(self, layout: Layout, used: UsedIndexes, regions: Mapping[StoreId, str]) -> None:
        super().__init__(layout, used)
        self._regions = regions

    def use(self, layout: Layout, groups: Collection[int]) -> None:
        """Go on with some groups of a layout."""
        self._layout, self._groups = layout, groups

    def _divide(self, line: _Line) -> Steps[list[bytes]]:
        positions = sorted(line.samples)
        if len(positions) < 2:
            return []
        # The keys of one transaction are not independent, so neighbours count it once.
        numbers = [set(line.samples[position]) for position in positions]
        txns = [[self._txns[number] for number in sorted(own - before)] for before, own in pairwise([set[int](), *numbers])]
        yield
        starts = yield from _changes([[self._regions.get(txn.gateway, "") for txn in some] for some in txns])
        starts = starts or (yield from _changes([[txn.gateway for txn in some] for some in txns]))
        ages = [{txn.is_recent for some in txns[start:end] for txn in some} for start, end in pairwise([0, *starts, len(txns)])]
        return [positions[at] for at, (left, right) in zip(starts, pairwise(ages)) if len(left) == len(right) == 2]


def _changes(places: Sequence[Sequence[Hashable]]) -> Steps[list[int]]:
    """Return the positions at which the user of a line changes.  places: those of the samples at each position.

    A piece belongs to one place, or all use it as they use the whole line.  Viterbi's algorithm finds the most likely pieces.
    """
    counts = Counter([place for some in places for place in some])
    if len(counts) < 2:
        return []
    own, stray, price = math.log(OWN_PART), math.log((1 - OWN_PART) / (len(counts) - 1)), math.log(len(places)) + CUT_EVIDENCE
    total = counts.total()
    fits = {place: [math.log(count / total), *[own if one == place else stray for one in counts]] for place, count in counts.items()}
    paths: list[tuple[float, tuple[int, ...]]] = [(0.0, ())] * (len(counts) + 1)
    for at, some in enumerate(places):
        if some:
            best, starts = max(paths)
            paths = [path if path[0] >= best - price else (best - price, (*starts, at)) for path in paths]
            for place in some:
                paths = [(score + fit, cuts) for (score, cuts), fit in zip(paths, fits[place])]
            yield
    return list(max(paths)[1])
