"""Commits that one node runs in all their ranges, and clean-up that other commands carry (rules 51 and 52).

Any ranges may have one leaseholder node at the moment of a request.  Their leases still move separately afterwards.
"""

from collections.abc import Generator
from typing import Any, NamedTuple

from tests.model.leaseholder import Range
from tests.model.replicas import Watch
from tests.model.state import DECLINED, PARK, TIMEOUT, WAIT, AttemptId, Command, Future, Intent, Proposals, Step


class Speculated(NamedTuple):
    """The values that a speculative attempt has used, and the locks that it has skipped (rule 65)."""

    values: dict[str, Any]
    locks: list[str]


def commit_node(
    home: Range,
    attempt: Any,
    ts: int | None,
    checks: dict[str, int],
    present: list[str],
    may_choose: bool,
    speculated: Speculated | None = None,
    answer: Future | None = None,
) -> object:
    """Evaluate a whole commit at one moment, and propose all its commands or none.

    ts: None lets the node choose.  checks: key → low.  answer: the gateway's followers may settle it.
    """
    world, off, at, name = home.world, home.off, home.world.at, attempt.id
    if home.lacks((attempt.anchor,)):
        return DECLINED
    ranges = list(dict.fromkeys(at[k] for k in attempt.writes))
    if (len(ranges) > 1 and home.latched((name,))) or any(at[k].latched((k,)) for k in (*attempt.writes, *checks, *present)):
        return WAIT
    if any(at[k].has_readers((k,)) for k in attempt.writes):
        return WAIT
    if (name in home.outcomes or home.forgotten(attempt.first_ts)) and "node_outcome_first" not in off:
        return DECLINED
    if len(ranges) > 1 and (name in home.tombs or home.before_lease(attempt.first_ts)):
        return DECLINED
    if not all(at[k].may_overwrite(k) and not at[k].is_locked(k, name) for k in attempt.writes):
        return DECLINED
    if ts is None or any(at[k].bump(k, ts, name) for k in attempt.writes):
        ts = world.issue() if may_choose or "node_chooses" in off else 0
        if not ts or any(at[k].bump(k, ts, name) for k in attempt.writes):
            return DECLINED
    if "node_checks" not in off:
        if any(low < ts and at[k].conflict(name, {}, {k: True}, low, ts) for k, low in checks.items()):
            return DECLINED
        if any((found := at[k].read(name, {}, [k], ts, None))[0] != "ok" or found[1][k] is None for k in present):
            return DECLINED
    if speculated and (obstacle := _compare(home, attempt, ts, speculated)):
        return obstacle
    proposed = _commands(home, attempt, ts, ranges)
    if answer:
        watch = Watch(answer, ts, len(ranges))
        for rg, command in zip(ranges, proposed.commands if len(ranges) > 1 else [proposed]):
            rg.group.watch(rg.group.any_follower(), command, watch)
    return proposed


def _compare(home: Range, attempt: Any, ts: int, speculated: Speculated) -> object:
    """Check that the skipped locks are free, and that ordinary reads at ts return the same values.  Returns WAIT, DECLINED or None."""
    world, off = home.world, home.off
    if any(world.at[k].locks.get(k) for k in speculated.locks) and "speculated_locks" not in off:
        return DECLINED
    for k, value in speculated.values.items():
        rg = world.at[k]
        if k not in attempt.writes and "speculated_unwritten" in off:
            continue
        cache = dict(rg.cache)
        if "speculated_waits" in off:
            rg.note(k, ts, attempt.id)
            reply = "ok", {k: rg.visible(k, ts)}
        else:
            reply = rg.read(attempt.id, {}, [k], ts, None)
        if "speculated_recorded" in off:
            rg.cache = cache
        if reply != ("ok", {k: value}):
            return WAIT if reply is WAIT else DECLINED
    return None


def _commands(home: Range, attempt: Any, ts: int, ranges: list[Range]) -> Command | Proposals:
    at, name = home.world.at, attempt.id
    if len(ranges) == 1:
        return Command(attempt.writes, home.apply_one, name, attempt.first_ts, attempt.writes, ts, rows=attempt.writes)
    parts = {
        rg: {k: Intent(name, ts, v, attempt.anchor, attempt.first_ts) for k, v in attempt.writes.items() if at[k] is rg} for rg in ranges
    }
    commands = [
        Command((*laid, name), rg.apply_part, laid, tuple(attempt.writes) if rg is home else (), home=tuple(laid), rows=attempt.writes)
        for rg, laid in parts.items()
    ]
    return Proposals(commands, _conclude(attempt, ts, {rg: tuple(laid) for rg, laid in parts.items()}))


def _conclude(attempt: Any, ts: int, parts: dict[Range, tuple[str, ...]]) -> Generator:
    """Wait for all commands.  Then the outcome is certain."""
    world, results = next(iter(parts)).world, []
    for _ in range(1 if "certain_all_applied" in world.off else len(parts)):
        results += [(yield PARK)]
    if any(result != ("ok",) for result in results):
        return TIMEOUT
    world.seen["commit at a node"] += 1
    for rg in parts:
        rg.learn_commit(attempt.id, ts)
    world.start(clean_up(attempt.id, attempt.anchor, ts, parts))
    return "committed", ts


def clean_up(name: AttemptId, anchor: str, ts: int, parts: dict[Range, tuple[str, ...]]) -> Generator:
    """Queue the steps of a clean-up, each after the one before is applied.  The janitor does what fails."""
    (home, own), *others = parts.items()
    steps = [(home, Step("end", name, own, ts)), *[(rg, Step("resolve", name, keys, ts)) for rg, keys in others]]
    for rg, step in [*steps, (home, Step("remove", name, (anchor,), ts))]:
        if (yield rg, Range.queue, (step,)) != ("ok",) and "carried_confirmed" not in rg.off:
            return
