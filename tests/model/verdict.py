"""Checks a history.  Kinds of violations:

order   no serial order of the committed transactions explains their reads and respects real time; below SERIALIZABLE only locked and
        checked reads count
lost    an acknowledged transaction is not visible as a whole at one timestamp
zombie  an aborted transaction is visible, or a write that no client requested
twice   one client transaction is applied more than once, including restarts, or writes a key in two versions
past    a read of the past (at the leaseholder, or on a follower at or below the closed timestamp) has another result later
dirty   below SERIALIZABLE: a read returned a value that no transaction has committed
view    ... no one state between its start and its commit explains the plain reads of a statement, or under REPEATABLE READ of all
update  ... another transaction wrote a key between that state and the commit that overwrote it
own     a transaction did not read its own write
stuck   an intent or a record cannot be cleaned up, or a task waits for ever
"""

import itertools
from collections import defaultdict
from collections.abc import Sequence
from typing import Any, NamedTuple

from tests.model.anyone import NEVER, Snapshot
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
    if any(rg.intents or rg.records or rg.log for rg in world.ranges):
        return "stuck"
    final: dict[str, list[tuple[int, Any]]] = {k: [] for k in world.keys}
    for k, ts, value, attempt in sorted(world.applied, key=lambda version: version[1]):
        if k in applied[attempt]:
            return "twice"
        applied[attempt][k] = (ts, value)
        final[k].append((ts, value))
    if any(world.at[k].visible(k, NEVER) != (versions[-1][1] if versions else None) for k, versions in final.items()):
        return "lost"
    committed = []
    for client in clients:
        found = effect(client, applied)
        if isinstance(found, str):
            return found
        if found is not None:
            committed.append(found)
    if not past_is_final(world, final):
        return "past"
    for txn in committed:
        for snapshot in txn.snapshots:
            if kind := snapshot_violation(snapshot, txn, committed, final):
                return kind
    return None if serializable(committed) else "order"


def effect(client: Client, applied: Applied) -> Committed | str | None:
    """Return the effect of a client's transaction, None if it had none, or a kind of violation."""
    done = [attempt for attempt in client.attempts if attempt.id in applied]
    if len(done) > 1:
        return "twice"
    if done:
        attempt = done[0]
        if client.told == "aborted" or (client.told == "committed" and client.attempt is not attempt):
            return "zombie"
        stamps = {ts for ts, _ in applied[attempt.id].values()}
        if {k: value for k, (_, value) in applied[attempt.id].items()} != attempt.writes or len(stamps) != 1:
            return "lost"
        if attempt.misread:
            return "own"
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
        return Committed(ts, client.invoked, returned, attempt.reads, attempt.writes)
    return Committed(ts, client.invoked, returned, [read[1:] for read in attempt.checked], attempt.writes, attempt.snapshots)


def snapshot_violation(
    snapshot: Snapshot, txn: Committed, committed: list[Committed], final: dict[str, list[tuple[int, Any]]]
) -> str | None:
    """Look for a state of the database that explains a snapshot, and return the kind of violation if there is none."""
    if any(value is not None and all(value != version for _, version in final[k]) for k, value in snapshot.reads):
        return "dirty"
    others = [other for other in committed if other is not txn and other.writes]
    if snapshot.is_newest:
        others = [other for other in others if snapshot.reads[0][0] in other.writes]
    least = max([other.ts for other in others if other.returned < snapshot.invoked], default=0)
    most = txn.ts if txn.writes else NEVER

    def value_at(key: str, ts: int) -> Any:
        return next((value for at, value in reversed(final[key]) if at <= ts and (at != txn.ts or key not in txn.writes)), None)

    states = [ts for ts in {least, *[other.ts for other in others]} if least <= ts <= most]
    states = [ts for ts in states if all(value_at(k, ts) == value for k, value in snapshot.reads)]
    if not states:
        return "view"
    return "update" if any(max(states) < at < txn.ts for _, k in snapshot.written for at, _ in final[k]) else None


def past_is_final(world: World, final: dict[str, list[tuple[int, Any]]]) -> bool:
    """Return whether every read of the past would have the same result at the end."""
    for k, ts, value in world.past:
        found = None
        for version in final[k]:
            if version[0] <= ts:
                found = version
        if (found[1] if found else None) != value:
            return False
    return True


def serializable(committed: list[Committed]) -> bool:
    """Return whether a serial order respects real time and gives these reads.  The order of commit timestamps is tried first."""
    first = sorted(committed, key=lambda txn: txn.ts)
    return any(respects_real_time(order) and replays(order) for order in itertools.chain((first,), itertools.permutations(committed)))


def respects_real_time(order: tuple[Committed, ...] | list[Committed]) -> bool:
    latest = -1
    for txn in order:
        if txn.returned < latest:
            return False
        latest = max(latest, txn.invoked)
    return True


def replays(order: tuple[Committed, ...] | list[Committed]) -> bool:
    state: dict[str, Any] = {}
    for txn in order:
        for k, value in txn.reads:
            if state.get(k) is None if value == PRESENT else state.get(k) != value:
                return False
        state.update(txn.writes)
    return True
