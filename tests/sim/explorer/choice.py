"""Chooses cases by their names: `operation / step / fault`, of which each part may be shortened or left out."""

from collections.abc import Iterator, Sequence

from tests.sim.explorer.cases import SEPARATOR, Case, cases_of
from tests.sim.explorer.subjects import SUBJECTS


def _matches(wanted: str, name: str, names: Sequence[str]) -> bool:
    """A whole name chooses only itself."""
    return wanted == name if wanted in names else wanted in name


def chosen_cases(patterns: Sequence[str], *, samples: bool = True) -> Iterator[Case]:
    """Yield the cases that some patterns choose, or all."""
    for pattern in patterns or [""]:
        operation, step, fault = [*map(str.strip, pattern.split(SEPARATOR.strip())), "", ""][:3]
        for subject in [each for name, each in SUBJECTS.items() if _matches(operation, name, list(SUBJECTS))]:
            cases = cases_of(subject, samples=samples and "#" not in step)
            steps = [case.step for case in cases]
            yield from [case for case in cases if _matches(step, case.step, steps) and fault in case.fault]
