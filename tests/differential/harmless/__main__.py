"""Adds redundant brackets, sub-queries around tables, a view and a time zone to statements.  The answers must equal PostgreSQL's.

python -m tests.differential.harmless --minutes 5 [--seed N] [--kind forms]
"""

import argparse
import random
import time

from tests.differential.harmless.search import KINDS, run_search


def main() -> None:
    """Compare the cases of new seeds for the given time."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--minutes", type=float, default=1.0)
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 30))
    parser.add_argument("--kind", choices=KINDS, action="append")
    options = parser.parse_args()
    until, seeds, findings = time.monotonic() + options.minutes * 60, 0, 0
    with run_search() as search:
        while not seeds or time.monotonic() < until:
            for kind in options.kind or KINDS:
                for text in search.findings(kind, options.seed + seeds):
                    print(text, flush=True)
                    findings += 1
            seeds += 1
    print(f"from seed {options.seed}: {dict(search.counts)}\n{seeds} seeds, {findings} findings")
    raise SystemExit(1 if findings else 0)


if __name__ == "__main__":
    main()
