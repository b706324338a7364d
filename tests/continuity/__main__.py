"""Searches for sessions that change without a word: `python -m tests.continuity --minutes 5 --seed 1`.

- Ctrl-C and the cancellation of a task keep the session.
- After a restart or a fail-over the next statement sees the same state, or fails and names what was lost.
- A session that has only settings and a role fails over without an error.
"""

import argparse
import sys
import tempfile
import time
from pathlib import Path

from tests.continuity.clients import ERRORS
from tests.continuity.search import Trial, running_node


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--minutes", type=float, default=5, help="0 runs one seed")
    parser.add_argument("--seed", type=int, default=1, help="the first one")
    options = parser.parse_args()
    deadline, seeds, findings = time.monotonic() + 60 * options.minutes, 0, 0
    with tempfile.TemporaryDirectory() as folder, running_node(Path(folder)) as node:
        while not seeds or time.monotonic() < deadline:
            trial = Trial(seed := options.seed + seeds, node)
            try:
                trial.run()
            except (AssertionError, *ERRORS) as error:
                findings += 1
                print(f"{trial}\n  {error!r}\n  replay: python -m tests.continuity --minutes 0 --seed {seed}", flush=True)
            seeds += 1
    print(f"{seeds} seeds, {findings} findings")
    return int(findings > 0)


if __name__ == "__main__":
    sys.exit(main())
