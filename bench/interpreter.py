"""Find the fastest Python for dsdb: `python3 bench/interpreter.py` lists what it finds, `--best` prints the one to use.

Builds of the same version differ by up to two times, and their settings don't tell: so each one runs the same small program.
It needs only the standard library, and runs on older versions of Python too: `make setup` calls it first of all.
"""

from __future__ import annotations

import subprocess
import sys
import time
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
ROUNDS = 100
NEARLY = 1.15


class _Counter:
    def __init__(self) -> None:
        self.counts: dict[str, int] = {}

    def add(self, name: str, number: int) -> int:
        self.counts[name] = self.counts.get(name, 0) + number
        return len(name)


def seconds() -> float:
    """Return the processor time that this interpreter needs for calls, dictionaries and byte strings, as in a node."""
    best = float("inf")
    for _ in range(ROUNDS):
        began, counter = time.process_time(), _Counter()
        for number in range(3_000):
            key = b"%d:%d" % (number & 63, number)
            counter.add(key[:2].hex(), number)
        best = min(best, time.process_time() - began)
    return best


def _measure(python: Path) -> float | None:
    """Return the seconds of another interpreter, or None if it is unsuitable."""
    check = f"import ensurepip, sqlite3, ssl, sys, venv; sys.exit(not {OLDEST} <= sys.version_info[:2] <= {NEWEST})"
    try:
        if subprocess.run([python, "-c", check], capture_output=True, timeout=20).returncode:
            return None
        return float(subprocess.run([python, __file__, "--seconds"], capture_output=True, timeout=60, check=True).stdout)
    except (OSError, subprocess.SubprocessError, ValueError):
        return None


def find() -> list[tuple[float, Path]]:
    """Return the suitable interpreters of this machine with their times, the fastest first."""
    found = {Path(sys.executable).resolve()}
    for place in PLACES:
        root, _, pattern = str(Path(place).expanduser()).partition("*")
        for folder in Path(root).glob("*" + pattern) if pattern else [Path(root)]:
            found |= {python.resolve() for minor in range(OLDEST[1], NEWEST[1] + 1) for python in folder.glob(f"python3.{minor}")}
    measured = [(time_taken, python) for python in found if (time_taken := _measure(python)) is not None]
    return sorted(measured)


def choose(found: list[tuple[float, Path]]) -> Path:
    """Return the oldest version among those that are nearly the fastest: differences of a few per cent are chance."""
    near = [python for taken, python in found if taken <= NEARLY * found[0][0]]
    return min(near, key=lambda python: int(python.name.rpartition(".")[2]))


def main() -> None:
    """Run the command line."""
    if "--seconds" in sys.argv:
        print(seconds())
        return
    found = find()
    if not found:
        sys.exit(f"dsdb needs Python {OLDEST[0]}.{OLDEST[1]} to {NEWEST[0]}.{NEWEST[1]} with venv and ensurepip (Debian: python3-venv)")
    if "--best" in sys.argv:
        print(choose(found))
        return
    for taken, python in found:
        print(f"{taken / found[0][0]:5.2f} × the time  {python}")


if __name__ == "__main__":
    main()
