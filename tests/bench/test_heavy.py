"""No statement blocks the event loop for long.  The test measures CPU time of the loop's thread, which does not depend on other load."""

import pytest
import trio

from bench.heavy import Result, StepWatch, forms, measure

STEP_MAX_S = 0.15
"""Longest CPU time of one step.  Each statement takes several times as long, but the loop's part only some milliseconds."""
TRIED = ("key IN (?, …)", "IN of literals", "CASE", "SELECT list", "INSERT of parameters", "length of bytes", "regular expression")


@pytest.mark.long
def test_the_event_loop_keeps_running_beside_heavy_statements() -> None:
    long_steps, errors = dict[str, float](), dict[str, str]()

    def note(name: str, result: Result) -> None:
        if result.step_s > STEP_MAX_S:
            long_steps[name] = result.step_s
        if result.error:
            errors[name] = result.error

    watch, made = StepWatch(), forms(scale=0.2)
    trio.run(measure, {name: made[name] for name in TRIED}, note, watch, instruments=[watch])
    assert not errors
    assert not long_steps
