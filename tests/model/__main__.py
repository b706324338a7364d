"""Run the model: `python -m tests.model --help`, or `make model`."""

import argparse
import multiprocessing
import os
import sys
import time

from tests.model.campaign import campaign, profile_of
from tests.model.clauses import CLAUSES, clauses_of
from tests.model.history import history
from tests.model.profiles import PROFILES

FOREVER_HISTORIES = 1_000_000_000


def arguments(argv: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.model", description="Check the rules of transactions by random histories.")
    takes_away = "what to take away: a clause, clauses joined by +, `all` for nothing, `each` for one after another"
    parser.add_argument("clauses", nargs="*", default=["all"], help=takes_away)
    parser.add_argument("--histories", type=int, help="how many histories for each (default: 12000)")
    parser.add_argument("--minutes", type=float, help="how long for each, instead")
    parser.add_argument("--first-seed", type=int, default=0)
    parser.add_argument("--stop-after", type=int, default=10, help="so many violations are enough; 0: never (default: %(default)s)")
    parser.add_argument("--jobs", type=int, default=os.cpu_count() or 1, help="processes (default: %(default)s)")
    parser.add_argument("--profile", choices=PROFILES, help="default: that of the first removed clause, or all in turn")
    parser.add_argument("--seed", type=int, help="print one history, every request and its answer")
    return parser.parse_args(argv)


def show(profile: str, seed: int, off: frozenset[str]) -> bool:
    """Print one history; gives whether it is right."""
    kind, world, clients = history(profile, seed, off, trace=True)
    for client in clients:
        attempts = [(attempt.id, attempt.read_ts, attempt.commit_ts, attempt.reads, attempt.writes) for attempt in client.attempts]
        print(client.id, client.level, client.program, client.invoked, client.returned, client.told, attempts)
    if clients:
        for rg in world.ranges:
            print(rg.keys, rg.versions, rg.intents, rg.blocks, rg.records)
        print("other reads", sorted(world.past, key=lambda read: read[:2]), world.queries)
    print("violation:", kind)
    return kind is None


def main(argv: list[str]) -> int:
    asked = arguments(argv)
    try:
        offs = {name: clauses_of(name) for given in asked.clauses for name in (CLAUSES if given == "each" else [given])}
    except ValueError as error:
        print(error, file=sys.stderr)
        return 2
    profiles = {name: asked.profile or (CLAUSES[name.split("+")[0]].profile if off else None) for name, off in offs.items()}
    if asked.seed is not None:
        name = next(iter(offs))
        return 0 if show(profiles[name] or profile_of(asked.seed), asked.seed, offs[name]) else 1
    histories = asked.histories or (FOREVER_HISTORIES if asked.minutes else 12_000)
    broken = False
    with multiprocessing.Pool(asked.jobs) as pool:
        for name, off in offs.items():
            begin = time.monotonic()
            until = begin + 60 * asked.minutes if asked.minutes else None
            seeds = range(asked.first_seed, asked.first_seed + histories)
            tally = campaign(off, seeds, asked.stop_after, until, pool.map, asked.jobs, profiles[name])
            print(tally.line(name, time.monotonic() - begin), flush=True)
            if not off:
                print("  " + ", ".join(f"{what} {n}" for what, n in sorted(tally.seen.items())), flush=True)
                broken = broken or tally.bad > 0
    return 1 if broken else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
