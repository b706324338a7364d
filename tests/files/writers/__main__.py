"""Searches for files of other programs that dsdb misreads.

pyarrow (also as Spark), DuckDB, Polars and pandas write generated tables of all their types, with their common options, into files and
into folders whose columns change.  Queries and imports must give the writer's values, or an error that names the column and the cause.

python -m tests.files.writers --minutes 5 --seed 17
"""

import argparse
import random
import sys
import time

from tests.files.writers.search import findings_of, started


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--minutes", type=float, default=5, help="0 runs one seed")
    parser.add_argument("--seed", type=int, default=random.randrange(10**9), help="the first one")
    options = parser.parse_args()
    seeds, failures, ends_at = 0, 0, time.monotonic() + options.minutes * 60
    with started() as reader:
        while not seeds or time.monotonic() < ends_at:
            seed = options.seed + seeds
            if found := findings_of(reader, seed):
                print(f"python -m tests.files.writers --minutes 0 --seed {seed}", *found, sep="\n    ", flush=True)
            seeds, failures = seeds + 1, failures + bool(found)
    print(f"{seeds} seeds, {failures} with findings")
    sys.exit(1 if failures else 0)


if __name__ == "__main__":
    main()
