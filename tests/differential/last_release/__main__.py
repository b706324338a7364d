"""Runs generated statements and all ways out on an earlier release and on this code, each with its own node, driver and shell.

python -m tests.differential.last_release --minutes 5 --seed 17

Each difference in a value, a type or an error must be one that the release notes name (`accepted.py`).
"""

import argparse
import random
import subprocess
import sys
import time

from tests.differential.last_release.accepted import ACCEPTED
from tests.differential.last_release.search import run_versions
from tests.differential.last_release.steps import TEXT, draw_steps
from tests.released.releases import RELEASES
from tests.released.sources import ROOT, source_of


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--minutes", type=float, default=5, help="0 runs one seed")
    parser.add_argument("--seed", type=int, default=random.randrange(10**9), help="the first one")
    parser.add_argument("--earlier", default=RELEASES[-1], help="a commit from 0.3 on; by default the last release")
    parser.add_argument("--later", help="a commit in place of this code; then no difference is accepted")
    options = parser.parse_args()
    try:
        sources = source_of(options.earlier), ROOT if options.later is None else source_of(options.later)
    except subprocess.CalledProcessError:
        print("this clone lacks a commit")
        sys.exit(2)
    seed = options.seed
    with run_versions(*sources, ACCEPTED if options.later is None else ()) as versions:
        ends_at = time.monotonic() + options.minutes * 60
        while seed == options.seed or time.monotonic() < ends_at:
            if found := versions.findings(steps := draw_steps(seed)):
                made = [step.sql[:300] for step in steps if step.way == TEXT and step.sql.startswith(("CREATE", "INSERT"))]
                print(f"--minutes 0 --seed {seed}", *made, *found, sep="\n    ", flush=True)
            seed += 1
    print(f"seeds {options.seed} to {seed - 1}: {dict(versions.counts)}")
    sys.exit(1 if versions.counts["different"] else 0)


if __name__ == "__main__":
    main()
