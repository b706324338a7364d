"""The lines and figures of a run."""

import statistics
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from bench.everyday.replay import FORMS, LITERALS, OURS, PARAMETERS, REFERENCE, Measured, overall

NAME_WIDTH = 37
GOALS, WIDE_GOALS, LITERALS_GOAL = "goal 2.5×, at most 8×", "goal 3.5×, at most 10×", 1.3


class Figure(NamedTuple):
    """A row of the table in docs/benchmarks.md."""

    name: str
    value: str
    compared: str


def heading(sides: Sequence[str]) -> str:
    """Return the lines above the operations.  sides: the reference first."""
    names = "".join(f"{side:>18}" for side in [*sides, f"{OURS}/{REFERENCE}"])
    return f"{'median ms':{NAME_WIDTH}}{names}{'literals/':>11}\n{'':{NAME_WIDTH}}{'   params literals' * (len(sides) + 1)}{'params':>11}"


def line(measured: Measured, sides: Sequence[str]) -> str:
    """Return the line of an operation."""
    times = [_cell(measured.medians_ms.get((side, form)), 9, 2) for side in sides for form in FORMS]
    ratios = [_cell(measured.ratio(OURS, form), 9, 1) for form in FORMS]
    return "".join([f"{measured.name:{NAME_WIDTH}}", *times, *ratios, _cell(measured.ratio(OURS, LITERALS, OURS, PARAMETERS), 11, 2)])


def _cell(value: float | None, width: int, digits: int) -> str:
    return f"{'failed':>{width}}" if value is None else f"{value:{width}.{digits}f}"


def ratio_figures(title: str, measured: Sequence[Measured], peers: Sequence[str], goals: str = GOALS) -> Iterator[Figure]:
    """Yield the geometric mean and the highest ratio for each form.  peers: other commits."""
    for form in FORMS:
        if (ours := overall({each.name: each.ratio(OURS, form) for each in measured})) is None:
            continue
        theirs = {peer: overall({each.name: each.ratio(peer, form) for each in measured}) for peer in peers}
        compared = [
            f"at most {ours[1]:.1f}× ({ours[2]})",
            *(f"{peer} takes {found[0] / ours[0]:.2f}× as long" for peer, found in theirs.items() if found),
        ]
        yield Figure(f"{title} with {form}, 1 client", f"{ours[0]:.1f}× postgres's time", ", ".join([*compared, goals]))


def statement_figures(measured: Sequence[Measured], peers: Sequence[str]) -> Iterator[Figure]:
    """Yield the figures of the ORMs' operations."""
    yield from ratio_figures("ORM operations", measured, peers)
    if found := overall({each.name: each.ratio(OURS, LITERALS, OURS, PARAMETERS) for each in measured}):
        compared_text = f"at most {found[1]:.2f}× ({found[2]}), goal {LITERALS_GOAL}×"
        yield Figure("ORM operations, literals against parameters", f"{found[0]:.2f}× the time", compared_text)


def tool_figure(name: str, rates: Mapping[str, Sequence[float]]) -> Figure:
    """Return dsdb's rate, and its median ratio to each peer's in the same turn."""
    ratios = {side: statistics.median(ours / theirs for ours, theirs in zip(rates[OURS], found)) for side, found in rates.items()}
    compared = ", ".join(f"{ratio:.2g}× {side}" for side, ratio in ratios.items() if side != OURS)
    return Figure(name, f"{statistics.median(rates[OURS]):,.0f}/s", compared)
