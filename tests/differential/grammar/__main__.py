"""Compares dsdb's grammar with PostgreSQL's, seed after seed.

python -m tests.differential.grammar [--minutes 5] [--seed N] [--only mutations|keywords] [--scripts PATTERN]
"""

import argparse
import itertools
import random
import re
import sys
import time
from collections import Counter
from collections.abc import Iterator

import trio

from tests.differential.grammar.keywords import PLACES, faults_of_names
from tests.differential.grammar.mutations import SCRIPTS, faults_in
from tests.differential.postgres import run_postgres


def _rounds(options: argparse.Namespace, postgres: str, counts: Counter[str]) -> Iterator[list[str]]:
    scripts = [script for script in SCRIPTS if re.search(options.scripts, script.stem)]
    for seed in itertools.count(options.seed):
        print("seed", seed)
        if options.only != "mutations":
            yield trio.run(faults_of_names, postgres, seed, len(PLACES) if seed == options.seed else options.count, options.count, counts)
        if options.only != "keywords":
            for script in random.Random(seed).sample(scripts, len(scripts)):
                yield trio.run(faults_in, script, postgres, seed, options.count, counts)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--minutes", type=float, default=5)
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 30))
    parser.add_argument("--only", choices=("mutations", "keywords"))
    parser.add_argument("--scripts", default="", help="a pattern for the names of scripts")
    parser.add_argument("--count", type=int, default=4, help="mutants of each statement, and places in which each keyword runs")
    options, counts = parser.parse_args(), Counter[str]()
    with run_postgres() as postgres:
        deadline = time.monotonic() + options.minutes * 60
        for faults in _rounds(options, postgres, counts):
            counts["faults"] += len(faults)
            for fault in faults:
                print(fault, flush=True)
            if time.monotonic() > deadline:
                break
    print(dict(counts))
    return int(counts["faults"] > 0)


if __name__ == "__main__":
    sys.exit(main())
