"""Chooses the next run.

Families get equal shares of the time, and so do the checks of a family.  Only the minutes since the code changed count.  Among equals, the
part that has waited longest goes first, and chance decides among those that have never run, so that fresh clones do not all try the same.
"""

import random
from collections import Counter
from collections.abc import Sequence
from typing import NamedTuple

from tests.verify.checks import Check
from tests.verify.history import Run


class Task(NamedTuple):
    """A run to start, with its expected time."""

    check: Check
    part: str
    minutes: float


class Schedule:
    """The choices of one command.  budget: its minutes, summed over all jobs."""

    def __init__(self, checks: Sequence[Check], code: str, budget: float, chance: random.Random) -> None:
        self._code = code
        self._families = {check.name: check.family for check in checks}
        sizes = Counter(self._families.values())
        self._tasks = []
        for check in checks:
            share = budget / len(sizes) / sizes[check.family] if "{minutes}" in check.command else 0
            self._tasks += [Task(check, part, max(check.minutes, share)) for part in check.parts()]
        chance.shuffle(self._tasks)

    def choose(self, runs: Sequence[Run], running: Sequence[Task], minutes_left: float) -> Task | None:
        """Return the task that has run least, of those that fit into the time."""
        present = [run for run in runs if run.code == self._code and run.check in self._families]
        by_check, by_family = Counter[str](), Counter[str]()
        for name, minutes in [(run.check, run.minutes) for run in present] + [(task.check.name, task.minutes) for task in running]:
            by_check[name] += minutes
            by_family[self._families[name]] += minutes
        outcomes = {(run.check, run.part): run.outcome for run in present}
        last_turns = {(run.check, run.part): turn for turn, run in enumerate(runs)}
        # The parts of applications and suites share their installations and tables of results.
        busy = {task.check.family for task in running if not task.check.is_search}

        def is_due(task: Task) -> bool:
            check, outcome = task.check, outcomes.get((task.check.name, task.part))
            is_open = outcome is None or (outcome == "passed" and check.is_search)
            return is_open and check.family not in busy and check.minutes <= minutes_left

        def rank(task: Task) -> tuple[float, float, int]:
            # A check counts with the run that it asks for, so that one of half an hour waits until the short ones have had as much.
            check = task.check
            return by_family[check.family], by_check[check.name] + task.minutes, last_turns.get((check.name, task.part), -1)

        task = min(filter(is_due, self._tasks), key=rank, default=None)
        return task and task._replace(minutes=min(task.minutes, minutes_left))
