"""Searches for results that a way out changes: every driver, data frame and format must give equal values, or a clear error.

python -m tests.differential.ways_out --minutes 5 --seed 17
"""

import argparse
import random
import sys
import time

from tests.differential.ways_out.cases import draw_case
from tests.differential.ways_out.search import findings_of, started


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--minutes", type=float, default=5, help="0 runs one seed")
    parser.add_argument("--seed", type=int, default=random.randrange(10**9), help="the first one")
    options = parser.parse_args()
    seeds, findings, ends_at = 0, 0, time.monotonic() + options.minutes * 60
    with started() as clients:
        while not seeds or time.monotonic() < ends_at:
            seed = options.seed + seeds
            if found := list(findings_of(clients, case := draw_case(seed))):
                print(f"python -m tests.differential.ways_out --minutes 0 --seed {seed}", *case.setup, case.query, sep="\n    ")
                print(*[f"seed {seed}, {line}" for line in found], sep="\n", flush=True)
            seeds, findings = seeds + 1, findings + len(found)
    print(f"{seeds} seeds, {findings} findings")
    sys.exit(1 if findings else 0)


if __name__ == "__main__":
    main()
