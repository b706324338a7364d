"""Find the fastest Python for dsdb: `python3 bench/interpreter.py` lists what it finds, `--best` prints the one to use.

Builds of the same version differ by up to two times, and their settings don't tell: so each one runs the same small program.
It needs only the standard library, and runs on older versions of Python too: `make setup` calls it first of all.
"""

from __future__ import annotations

import contextlib
import math
import os
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path

VERSION = "3.14"
"""The version that dsdb needs, as in `.python-version`."""
PLACES = (
    "/usr/bin",
    "/usr/local/bin",
    "/opt/homebrew/bin",
    "/opt/python/*/bin",
    "~/.pyenv/versions/*/bin",
    "~/.local/share/uv/python/*/bin",
)
TURNS = 100
"""The interpreters take short turns, because the speed of a shared machine changes from moment to moment, by more than they differ."""


class _Counter:
    def __init__(self) -> None:
        self.counts: dict[str, int] = {}

    def add(self, name: str, number: int) -> int:
        self.counts[name] = self.counts.get(name, 0) + number
        return len(name)


def seconds() -> float:
    """Return the processor time that this interpreter needs for calls, dictionaries and byte strings, as in a node."""
    began, counter = time.process_time(), _Counter()
    for number in range(3_000):
        key = b"%d:%d" % (number & 63, number)
        counter.add(key[:2].hex(), number)
    return time.process_time() - began


def _is_suitable(python: Path) -> bool:
    check = f"import ensurepip, sqlite3, ssl, sys, venv; sys.exit(not sys.version.startswith('{VERSION}.'))"
    try:
        return subprocess.run([python, "-c", check], stdin=subprocess.DEVNULL, capture_output=True, timeout=20).returncode == 0
    except (OSError, subprocess.SubprocessError):
        return False


@contextlib.contextmanager
def _started(python: Path) -> Iterator[Callable[[], float]]:
    """Start another interpreter.  Yield a function that returns the seconds of its next turn, or infinity if it has failed."""

    def measure() -> float:
        try:
            process.stdin.write(b"\n")
            return float(process.stdout.readline())
        except (OSError, ValueError):
            return math.inf

    with subprocess.Popen([python, __file__, "--turns"], bufsize=0, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        # The processors of a virtual machine differ in speed, so all interpreters get the same.
        with contextlib.suppress(AttributeError, OSError):
            os.sched_setaffinity(process.pid, [min(os.sched_getaffinity(0))])
        yield measure


def find() -> list[tuple[float, Path]]:
    """Return the suitable interpreters of this machine with their relative times, the fastest first."""
    # PATH comes second, because it may have slow scripts that only start the same interpreters.
    pythons = _suitable_in(PLACES) or _suitable_in(os.get_exec_path())
    with contextlib.ExitStack() as stack:
        return compare({python: stack.enter_context(_started(python)) for python in pythons})


def _suitable_in(places: Sequence[str]) -> list[Path]:
    found = {Path(sys.executable).resolve()}
    for place in places:
        root, _, pattern = str(Path(place).expanduser()).partition("*")
        for folder in Path(root).glob("*" + pattern) if pattern else [Path(root)]:
            found |= {python.resolve() for python in folder.glob(f"python{VERSION}")}
    return [python for python in found if _is_suitable(python)]


def compare(measures: Mapping[Path, Callable[[], float]]) -> list[tuple[float, Path]]:
    """Return the interpreters that run, the fastest first.  Each has the median ratio of its time to the best of the same turn."""
    ratios: dict[Path, list[float]] = {python: [] for python in measures}
    for _ in range(TURNS):
        turn = {python: measure() for python, measure in measures.items()}
        for python, taken in turn.items():
            ratios[python].append(taken / min(turn.values()) if taken < math.inf else taken)
    medians = [(statistics.median(each), python) for python, each in ratios.items()]
    return sorted((ratio, python) for ratio, python in medians if ratio < math.inf)


def main() -> None:
    """Run the command line."""
    if "--turns" in sys.argv:
        for _ in sys.stdin:
            print(seconds(), flush=True)
        return
    found = find()
    if not found:
        sys.exit(
            f"dsdb needs Python {VERSION} with venv and ensurepip (Debian: python3-venv). "
            f"None was found; this is {sys.version.split()[0]}. Put one on PATH, or run make with PYTHON=/path/to/python."
        )
    if "--best" in sys.argv:
        print(found[0][1])
        return
    for taken, python in found:
        print(f"{taken / found[0][0]:5.2f} × the time  {python}")


if __name__ == "__main__":
    main()
