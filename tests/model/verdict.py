"""Checks a history.  `tests/model/README.md` explains the kinds of violations."""

from collections import defaultdict
from collections.abc import Sequence
from itertools import pairwise
from typing import Any, NamedTuple

from tests.model.anyone import NEVER, Snapshot
from tests.model.block_writing import FILTERED, passes
from tests.model.gateway import Client
from tests.model.levels import PRESENT, SERIALIZABLE
from tests.model.state import AttemptId
from tests.model.world import World

Applied = dict[AttemptId, dict[str, tuple[int, Any]]]
"""attempt → key → (timestamp, value) of its versions."""


class Committed(NamedTuple):
    """A transaction that took effect."""

    ts: int
    invoked: int
    returned: int
    reads: list[tuple[str, Any]]
    writes: dict[str, Any]
    snapshots: Sequence[Snapshot] = ()


def verdict(world: World, clients: list[Client]) -> str | None:
    """Return the kind of violation, or None."""
    if world.problem:
        return world.problem
    applied: Applied = defaultdict(dict)
    if any(rg.intents or rg.blocks or rg.records or rg.log for rg in world.ranges):
        return "stuck"
    final: dict[str, list[tuple[int, Any]]] = {k: [] for k in world.keys}
    for k, ts, value, attempt in sorted(world.applied, key=lambda version: version[1]):
        if k in applied[attempt]:
            return "twice"
        applied[attempt][k] = (ts, value)
        final[k].append((ts, value))
    if any(world.at[k].visible(k, NEVER) != (versions[-1][1] if versions else None) for k, versions in final.items()):
        return "lost"
    if any(attempt in applied for attempt in world.aborted):
        return "zombie"
    if world.profile.exclusion and any(final[k] and final[m] for k, m in pairwise(world.keys)):
        return "overlap"
    positions = [ts - i for versions in applied.values() for i, (ts, _) in enumerate(versions.values())]
    if world.profile.positions and len(set(positions)) < len(positions):
        return "position"
    committed = []
    for client in clients:
        found = effect(client, applied)
        if isinstance(found, str):
            return found
        if found is not None:
            committed.append(found)
    if not all(holds_at(ts, [(k, value)], final) for k, ts, value in world.past):
        return "changed"
    if not all(any(holds_at(ts, rows, final) for ts in range(began, ended + 1)) for began, ended, rows in world.queries):
        return "query"
    for txn in committed:
        for snapshot in txn.snapshots:
            if kind := snapshot_violation(snapshot, txn, committed, final):
                return kind
    return None if serializable(sorted(committed, key=lambda txn: txn.ts), {}) else "order"


def effect(client: Client, applied: Applied) -> Committed | str | None:
    """Return the effect of a client's transaction, None if it had none, or a kind of violation."""
    done = [attempt for attempt in client.attempts if attempt.id in applied]
    if len(done) > 1:
        return "twice"
    if any(attempt.misread for attempt in client.attempts):
        return "own"
    if done:
        attempt = done[0]
        if client.told == "aborted" or (client.told == "committed" and client.attempt is not attempt):
            return "zombie"
        stamps = {ts for ts, _ in applied[attempt.id].values()}
        if {k: value for k, (_, value) in applied[attempt.id].items()} != attempt.writes or len(stamps) != 1:
            return "lost"
        if client.told == "committed" and attempt.commit_ts not in stamps:
            return "lost"
        ts = stamps.pop()
    elif client.told == "committed":
        attempt = client.attempt
        if attempt.writes:
            return "lost"
        ts = attempt.commit_ts if attempt.commit_ts is not None else 0
    else:
        return None
    returned = client.returned if client.returned is not None else NEVER
    if attempt.level == SERIALIZABLE:
        return Committed(ts, client.invoked, returned, attempt.reads + [(k, None) for _, k in attempt.inserts], attempt.writes)
    return Committed(ts, client.invoked, returned, [read[1:] for read in attempt.checked], attempt.writes, attempt.snapshots)


def snapshot_violation(
    snapshot: Snapshot, txn: Committed, committed: list[Committed], final: dict[str, list[tuple[int, Any]]]
) -> str | None:
    """Look for a state of the database that explains a snapshot, and return the kind of violation if there is none."""
    if any(value is not None and all(value != version for _, version in final[k]) for k, value in snapshot.reads):
        return "dirty"
    others = [other for other in committed if other is not txn and other.writes]
    if snapshot.is_newest:
        others = [other for other in others if any(k in other.writes for k, _ in snapshot.reads)]
    least = max([other.ts for other in others if other.returned < snapshot.invoked], default=0)
    most = txn.ts if txn.writes else NEVER

    def value_at(key: str, ts: int) -> Any:
        return next((value for at, value in reversed(final[key]) if at <= ts and (at != txn.ts or key not in txn.writes)), None)

    states = [ts for ts in {least, *[other.ts for other in others]} if least <= ts <= most]
    states = [ts for ts in states if all(value_at(k, ts) == value for k, value in snapshot.reads)]
    if not states:
        return "view"
    return "update" if any(max(states) < at < txn.ts for _, k in snapshot.written for at, _ in final[k]) else None


def holds_at(ts: int, rows: list[tuple[str, Any]], final: dict[str, list[tuple[int, Any]]]) -> bool:
    """Return whether a read at a timestamp would return these rows at the end of the history."""
    return all(next((found for at, found in reversed(final[k]) if at <= ts), None) == value for k, value in rows)


def explains(value: Any, read: Any) -> bool:
    """Return whether a row gives the result of a read."""
    return value is not None if read == PRESENT else not passes(value) if read == FILTERED else value == read


def serializable(left: list[Committed], state: dict[str, Any]) -> bool:
    """Return whether some transactions can follow a state in a serial order that respects real time and gives their reads."""
    for txn in left:
        may_be_next = all(other.returned >= txn.invoked for other in left)
        has_reads = all(explains(state.get(k), value) for k, value in txn.reads)
        if may_be_next and has_reads and serializable([other for other in left if other is not txn], state | txn.writes):
            return True
    return not left
