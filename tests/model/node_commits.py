"""Commits that one node runs in all their ranges, and clean-up that other commands carry (rules 51 and 52).

Any ranges may have one leaseholder node at the moment of a request.  Their leases still move separately afterwards.  Compare
`dsdb/store/requests/node_commits.py` and `dsdb/store/transactions/cleanups.py`.
"""

from collections.abc import Generator
from typing import Any

from tests.model.leaseholder import Range
from tests.model.state import MISMATCH, PARK, TIMEOUT, WAIT, AttemptId, Command, Intent, Proposals, Step

DECLINED = ("declined",)


def commit_node(home: Range, attempt: Any, ts: int, checks: dict[str, int], present: list[str], may_choose: bool) -> object:
    """Evaluate a whole commit at one moment, and propose all its commands or none.  checks: key → low."""
    world, off, at, name = home.world, home.off, home.world.at, attempt.id
    if home.lacks((attempt.anchor,)):
        return DECLINED
    if home.latched((name,)) or any(at[k].latched((k,)) for k in (*attempt.writes, *checks, *present)):
        return WAIT
    ranges = list(dict.fromkeys(at[k] for k in attempt.writes))
    if (name in home.outcomes or home.forgotten(attempt.first_ts)) and "node_outcome_first" not in off:
        return DECLINED
    if len(ranges) > 1 and (name in home.tombs or home.before_lease(attempt.first_ts)):
        return DECLINED
    if not all(at[k].may_overwrite(k) for k in attempt.writes):
        return DECLINED
    if any(at[k].bump(k, ts, name) for k in attempt.writes):
        ts = world.issue() if may_choose or "node_chooses" in off else 0
        if not ts or any(at[k].bump(k, ts, name) for k in attempt.writes):
            return DECLINED
    if "node_checks" not in off:
        if any(low < ts and at[k].conflict(name, {}, {k: True}, low, ts) for k, low in checks.items()):
            return DECLINED
        if any((found := at[k].read(name, {}, [k], ts, None))[0] != "ok" or found[1][k] is None for k in present):
            return DECLINED
    if len(ranges) == 1:
        return Command(attempt.writes, home.apply_one, name, attempt.first_ts, attempt.writes, ts)
    parts = {
        rg: {k: Intent(name, ts, v, attempt.anchor, attempt.first_ts) for k, v in attempt.writes.items() if at[k] is rg} for rg in ranges
    }
    commands = [
        Command((*laid, name), rg.apply_part, laid, tuple(attempt.writes) if rg is home else (), home=tuple(laid))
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


def refuse_node(home: Range, name: AttemptId, first_ts: int, anchor: str) -> object:
    """Return the record of an attempt, or else record its refusal unless it has an outcome."""
    if home.lacks((anchor,)):
        return MISMATCH
    if home.latched((name,)) and "node_refusal_latch" not in home.off:
        return WAIT
    if record := home.records.get(name):
        return record.status.lower(), record.ts, record.keys
    return Command((name,), home.apply_refuse, name, first_ts, home=(anchor,))
