"""Find the fastest Python for dsdb: `python3 bench/interpreter.py` lists what it finds, `--best` prints the one to use.

Builds of the same version differ by up to two times, and their settings don't tell: so each one runs the same small program.
It needs only the standard library, and runs on older versions of Python too: `make setup` calls it first of all.
"""

from __future__ import annotations

import math
import os
import statistics
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path

OLDEST, NEWEST = (3, 11), (3, 14)
"""Versions that dsdb is tested with."""
PLACES = (
    "/usr/bin",
    "/usr/local/bin",
    "/opt/homebrew/bin",
    "/opt/python/*/bin",
    "~/.pyenv/versions/*/bin",
    "~/.local/share/uv/python/*/bin",
)
TURNS = 15
"""The interpreters take turns, because the speed of a shared machine changes from moment to moment."""
ROUNDS = 3
NEARLY = 1.15


class _Counter:
    def __init__(self) -> None:
        self.counts: dict[str, int] = {}

    def add(self, name: str, number: int) -> int:
        self.counts[name] = self.counts.get(name, 0) + number
        return len(name)


def seconds() -> float:
    """Return the processor time that this interpreter needs for calls, dictionaries and byte strings, as in a node."""
    best = math.inf
    for _ in range(ROUNDS):
        began, counter = time.process_time(), _Counter()
        for number in range(3_000):
            key = b"%d:%d" % (number & 63, number)
            counter.add(key[:2].hex(), number)
        best = min(best, time.process_time() - began)
    return best


def _is_suitable(python: Path) -> bool:
    check = f"import ensurepip, sqlite3, ssl, sys, venv; sys.exit(not {OLDEST} <= sys.version_info[:2] <= {NEWEST})"
    try:
        return subprocess.run([python, "-c", check], capture_output=True, timeout=20).returncode == 0
    except (OSError, subprocess.SubprocessError):
        return False


def _measure(python: Path) -> float:
    """Return the seconds of another interpreter; infinity if it fails."""
    try:
        return float(subprocess.run([python, __file__, "--seconds"], capture_output=True, timeout=60, check=True).stdout)
    except (OSError, subprocess.SubprocessError, ValueError):
        return math.inf


def find() -> list[tuple[float, Path]]:
    """Return the suitable interpreters of this machine with their times, the fastest first."""
    # PATH comes second, because it may have slow scripts that only start the same interpreters.
    return compare(_suitable_in(PLACES) or _suitable_in(os.get_exec_path()))


def _suitable_in(places: Sequence[str]) -> list[Path]:
    found = {Path(sys.executable).resolve()}
    for place in places:
        root, _, pattern = str(Path(place).expanduser()).partition("*")
        for folder in Path(root).glob("*" + pattern) if pattern else [Path(root)]:
            found |= {python.resolve() for minor in range(OLDEST[1], NEWEST[1] + 1) for python in folder.glob(f"python3.{minor}")}
    return [python for python in found if _is_suitable(python)]


def compare(pythons: list[Path]) -> list[tuple[float, Path]]:
    """Return the median time of each interpreter that runs, the fastest first.  The shortest time would favour the luckiest."""
    times: dict[Path, list[float]] = {python: [] for python in pythons}
    for _ in range(TURNS):
        for python in pythons:
            times[python].append(_measure(python))
    medians = [(statistics.median(taken), python) for python, taken in times.items()]
    return sorted((taken, python) for taken, python in medians if taken < math.inf)


def choose(found: list[tuple[float, Path]]) -> Path:
    """Return the oldest version among those that are nearly the fastest: differences of a few per cent are chance."""
    near = [python for taken, python in found if taken <= NEARLY * found[0][0]]
    return min(near, key=lambda python: python.name)


def main() -> None:
    """Run the command line."""
    if "--seconds" in sys.argv:
        print(seconds())
        return
    found = find()
    if not found:
        sys.exit(
            f"dsdb needs Python {OLDEST[0]}.{OLDEST[1]} to {NEWEST[0]}.{NEWEST[1]} with venv and ensurepip (Debian: python3-venv). "
            f"None was found; this is {sys.version.split()[0]}. Put one on PATH, or run make with PYTHON=/path/to/python."
        )
    if "--best" in sys.argv:
        print(choose(found))
        return
    for taken, python in found:
        print(f"{taken / found[0][0]:5.2f} × the time  {python}")


if __name__ == "__main__":
    main()
