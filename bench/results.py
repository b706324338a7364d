"""Results of slices, and the medians and ratios computed from them.

A ratio compares the rates of one turn: dsdb and the peer then ran within seconds of each other on an equally busy machine.
"""

import statistics
from collections.abc import Sequence

import msgspec

from bench.machine import OtherLoad


class SliceResult(msgspec.Struct, frozen=True, kw_only=True):
    """One slice of one contender."""

    workload: str
    clients: int
    turn: int
    contender: str
    is_dsdb: bool
    unit: str
    rate: float
    """Units a second, by the time of the slowest client."""
    statements: int
    """That succeeded."""
    seconds: float
    p50_ms: float
    p99_ms: float
    server_cpu_us: float
    """CPU time per statement of all server processes."""
    client_cpu_us: float
    """CPU time per statement of all client processes."""
    failures: int = 0
    aborts: int = 0
    """Attempts that were rolled back and repeated, within the statements that succeeded."""
    error: str = ""
    placement: str = ""
    other_load: OtherLoad


class IdleResult(msgspec.Struct, frozen=True, kw_only=True):
    """What the servers of one side use while no client sends anything."""

    contender: str
    processes: int
    cpu_percent: float
    """Of one core, all processes together."""
    resident_mib: float
    proportional_mib: float


class Summary(msgspec.Struct, frozen=True, kw_only=True):
    """Medians over the turns of one contender in one workload."""

    contender: str
    is_dsdb: bool
    unit: str
    rate: float
    p50_ms: float
    p99_ms: float
    cpu_us: float
    client_cpu_us: float
    failures: int
    aborts: int
    attempts: float
    """Per statement that succeeded, over all turns; 1 if none was aborted."""


class Ratio(msgspec.Struct, frozen=True, kw_only=True):
    """dsdb's rate ÷ a peer's rate in the same turn: median, lowest and highest over the turns."""

    dsdb: str
    peer: str
    median: float
    lowest: float
    highest: float
    cpu: float
    """The median ratio of processor time per unit, of servers and clients together."""


def summarise(results: Sequence[SliceResult]) -> list[Summary]:
    """Summarise one workload, contenders in the order of their turns."""
    by_contender: dict[str, list[SliceResult]] = {}
    for result in results:
        by_contender.setdefault(result.contender, []).append(result)
    return [
        Summary(
            contender=name,
            is_dsdb=turns[0].is_dsdb,
            unit=turns[0].unit,
            rate=statistics.median(turn.rate for turn in turns),
            p50_ms=statistics.median(turn.p50_ms for turn in turns),
            p99_ms=statistics.median(turn.p99_ms for turn in turns),
            cpu_us=statistics.median(map(_cpu_us, turns)),
            client_cpu_us=statistics.median(turn.client_cpu_us for turn in turns),
            failures=sum(turn.failures for turn in turns),
            aborts=sum(turn.aborts for turn in turns),
            attempts=1 + sum(turn.aborts for turn in turns) / max(1, sum(turn.statements for turn in turns)),
        )
        for name, turns in by_contender.items()
    ]


def ratios(results: Sequence[SliceResult]) -> list[Ratio]:
    """Compare each of dsdb's contenders in one workload with each peer's, turn by turn."""
    turns: dict[str, dict[int, SliceResult]] = {}
    for result in results:
        turns.setdefault(result.contender, {})[result.turn] = result
    dsdb_names = list(dict.fromkeys(result.contender for result in results if result.is_dsdb))
    found = []
    for ours in dsdb_names:
        for peer in (name for name in turns if name not in dsdb_names and _is_comparable(ours, name)):
            pairs = [(one, other) for turn, one in turns[ours].items() if (other := turns[peer].get(turn)) and other.rate]
            if pairs:
                values = [one.rate / other.rate for one, other in pairs]
                cpu = statistics.median(_cpu_us(one) / _cpu_us(other) if _cpu_us(other) else 0.0 for one, other in pairs)
                found.append(
                    Ratio(dsdb=ours, peer=peer, median=statistics.median(values), lowest=min(values), highest=max(values), cpu=cpu)
                )
    return found


def _is_comparable(ours: str, peer: str) -> bool:
    """Another commit of dsdb is compared only with the same place of the oracle."""
    return ", oracle" not in peer or ours.partition(",")[2] == peer.partition(",")[2]


def _cpu_us(result: SliceResult) -> float:
    return result.server_cpu_us + result.client_cpu_us


def quantile(ordered: Sequence[float], share: float) -> float:
    """Return a quantile of sorted values, 0 if there are none."""
    return ordered[min(int(len(ordered) * share), len(ordered) - 1)] if ordered else 0.0
