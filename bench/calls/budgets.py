"""The budgets of bytecodes.  Each is a count under Python 3.14, which later code may exceed by 3 %."""

from pathlib import Path

FILE = Path(__file__).with_name("budgets.txt")
HEADING = "case              one node    remote"
RATIO_MIN, RATIO_MAX = 0.9, 1.03
"""Bounds of a count divided by its budget."""


def read_budgets() -> dict[str, list[int]]:
    """Return the budgets of each case: on one node, and through a remote gateway."""
    rows = [line.split() for line in FILE.read_text().splitlines()[1:]]
    return {name: [int(alone), int(remote)] for name, alone, remote in rows}


def write_budgets(budgets: dict[str, list[int]]) -> None:
    """Replace the file of budgets."""
    lines = [f"{name:16}{alone:10}{remote:10}" for name, (alone, remote) in budgets.items()]
    FILE.write_text("\n".join([HEADING, *lines, ""]))


def breaches(counts: dict[str, int], budgets: dict[str, int]) -> list[str]:
    """Describe each count that is too far above or below its budget."""
    return [
        f"{name} runs {count:,} bytecodes, {count / budgets[name] - 1:+.1%} against its budget of {budgets[name]:,}"
        for name, count in counts.items()
        if not RATIO_MIN <= count / budgets[name] <= RATIO_MAX
    ]
