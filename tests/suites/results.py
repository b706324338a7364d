"""Compares the tests that pass on both servers with the list of known failures.

Each file in `failures` has paragraphs: a reason after `# `, and below it the tests that fail for that reason.

Invariants:
- Only tests that pass on PostgreSQL count.  One that dsdb skips, or never reaches, has failed.
- The list only shrinks: a run fails both for a failure that is not listed, and for a listed test that passes.
"""

from collections.abc import Collection
from pathlib import Path
from xml.etree import ElementTree

import msgspec

FAILURES = Path(__file__).parent / "failures"


class Run(msgspec.Struct, frozen=True, kw_only=True):
    """Some tests on one server.  processor_s: that of PostgreSQL, or of the gateway."""

    passed: frozenset[str] = frozenset()
    processor_s: float = 0.0

    def __add__(self, other: "Run") -> "Run":
        return Run(passed=self.passed | other.passed, processor_s=self.processor_s + other.processor_s)


def passed_tests(report: Path) -> frozenset[str]:
    """Return the tests that passed according to a JUnit report; none if the run ended without one."""
    passed, others = set(), set()
    if report.exists() and report.stat().st_size:
        for case in ElementTree.parse(report).iter("testcase"):
            has_passed = not any(child.tag in ("failure", "error", "skipped") for child in case)
            (passed if has_passed else others).add(f"{case.get('classname')}.{case.get('name')}")
    return frozenset(passed - others)


def known_failures(path: Path) -> dict[str, str]:
    """Return the reason of each listed test.  Raises ValueError if one has none."""
    reasons = {}
    for paragraph in filter(None, path.read_text().strip().split("\n\n")):
        reason, *tests = paragraph.splitlines()
        if not reason.startswith("# "):
            raise ValueError(f"{path.name} gives no reason for {reason}")
        reasons.update(dict.fromkeys(tests, reason.removeprefix("# ")))
    return reasons


def surprises(reference: Run, found: Run, known: Collection[str]) -> list[str]:
    """Return a line for each test whose result contradicts the list."""
    if not reference.passed:
        return ["no test passes on PostgreSQL"]
    failed = [f"fails: {test}" for test in sorted(reference.passed - found.passed) if test not in known]
    return failed + [f"passes, so take it off the list: {test}" for test in sorted(found.passed) if test in known]


def summary(reference: Run, found: Run) -> str:
    """Return the share of passed tests and the ratio of processor times, in one line."""
    passed, counted = len(reference.passed & found.passed), len(reference.passed)
    ratio = found.processor_s / max(reference.processor_s, 0.01)
    times = f"{found.processor_s:.0f} s of processor time, {ratio:.1f} times PostgreSQL's"
    return f"{passed:,} of {counted:,} pass ({passed / max(counted, 1):.2%}); {times}"
