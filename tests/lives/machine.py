"""The Hypothesis state machine that draws one life for each seed.

Each kind of step is as many rules as its weight says.  Hypothesis chooses the rules, and leaves a random share of them out of each life,
so that the others meet more often.  A rule draws only a number, from which `Draw` derives its choices: they depend on the schema, and
Hypothesis needs draws that do not.  For the same reason `shrink` shortens the script of a failure, and Hypothesis does not.
"""

import collections
import importlib
import pkgutil
import random
from collections.abc import Callable
from typing import Any

import hypothesis
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, rule, run_state_machine_as_test

from tests.lives import families
from tests.lives.clients import DRIVERS
from tests.lives.draw import HABITS, KINDS, Draw, Kind, Steps, UnfitError
from tests.lives.known import may_reach_other_sessions
from tests.lives.life import WRITES, Life
from tests.lives.script import Command, Statement, call
from tests.lives.servers import NODES, Servers

for _family in pkgutil.iter_modules(families.__path__):
    importlib.import_module(f"{families.__name__}.{_family.name}")

RULES = 150
"""Rules of one life.  Most take one step."""
SESSIONS = "abc"
YOUTH = ("create_schema", "create_enum", "create_role", "create_role", "create_table", "create_table", "create_wide_table")
"""The first kinds of every life, so that the others find something to work on."""
OLD_AGE = ("compare_rows", "move_by_pg_dump", "check_cluster")
"""The last ones."""

Counts = collections.defaultdict[str, collections.Counter[str]]
"""For each kind of step, how often it had each outcome."""


def _may_take_other_numbers(step: str | Statement | Command, draw: Draw) -> bool:
    """Tell whether a step writes after a failed write, before the sequences are aligned again."""
    if isinstance(step, Command) or not draw.life.sequences_may_differ or draw.session.theirs.status == "failed":
        return False
    return (step if isinstance(step, str) else step.sql).startswith(WRITES) and bool(draw.schema.sequences)


class Author:
    """Writes the script of a life while it runs."""

    def __init__(self, life: Life, seed: int, counts: Counts, *, stops_at_fault: bool) -> None:
        self._life, self._seed, self._counts, self._stops_at_fault = life, seed, counts, stops_at_fault
        self._session = SESSIONS[0]

    def begin(self) -> None:
        """Connect each driver to another node, and create the first objects.  Every third database has a locale."""
        if self._seed % 3 == 2:
            self._life.run(call("locale", "de"))
        for place, name in enumerate(SESSIONS):
            self._life.run(call("connect", name, DRIVERS[place], (self._seed + place) % NODES + 1))
        for number, name in enumerate(YOUTH):
            self.take(KINDS[name], number)

    def take(self, kind: Kind, number: int) -> None:
        """Take the steps of a kind, after those of the habits."""
        chance = random.Random(f"{self._seed} {len(self._life.script)} {number}")
        if self._life.in_transaction is None and chance.random() < 0.25:
            self._session = chance.choice(SESSIONS)
        for function in HABITS:
            self._run(f"{function.__module__.rpartition('.')[2]}.{function.__name__}", function, chance)
        self._run(kind.name, kind.draw, chance)

    def _run(self, name: str, function: Callable[[Draw], Steps], chance: random.Random) -> None:
        life = self._life
        if life.is_over:
            return
        draw = Draw(chance, life, self._session)
        try:
            steps = function(draw)
            for step in [steps] if isinstance(steps, str | Statement | Command) else steps:
                if isinstance(step, str) and may_reach_other_sessions(step, draw.schema):
                    return
                if _may_take_other_numbers(step, draw):
                    return
                if isinstance(step, Command) and life.in_transaction:
                    self._count("transactions.end_transaction", Statement("COMMIT"))
                self._count(name, Statement(step) if isinstance(step, str) else step)
                if life.is_over:
                    return
        except UnfitError:
            pass  # another rule follows

    def _count(self, name: str, step: Statement | Command) -> None:
        life = self._life
        if life.sessions[self._session].theirs.status != "failed":
            life.schema(life.sessions[self._session])  # it cannot be read once the transaction has failed
        self._counts[name][life.run(step._replace(session=self._session) if isinstance(step, Statement) else step)] += 1
        life.is_over |= self._stops_at_fault and bool(life.findings)


class LifeMachine(RuleBasedStateMachine):
    """Passes the rules that Hypothesis chooses to an author."""

    def __init__(self, author: Author | None) -> None:
        super().__init__()
        self.author = author


def _add_rule(kind: Kind, copy: int) -> None:
    def take(machine: LifeMachine, number: int) -> None:
        if machine.author is not None:
            machine.author.take(kind, number)

    take.__name__ = f"{kind.draw.__name__}_{copy}"
    setattr(LifeMachine, take.__name__, rule(number=st.integers(0, 0xFFFF))(take))


for _kind in KINDS.values():
    for _copy in range(_kind.weight):
        _add_rule(_kind, _copy)


def live(servers: Servers, seed: int, counts: Counts, *, rules: int = RULES, stops_at_fault: bool = True) -> Life:
    """Draw and run the life of a seed, and return it with its script and findings."""
    life = Life(servers)
    author = Author(life, seed, counts, stops_at_fault=stops_at_fault)
    # Hypothesis always begins with the simplest example, which repeats one rule.  The life is the second.
    authors = iter([None, author])
    settings: Any = hypothesis.settings(
        max_examples=2,
        stateful_step_count=rules,
        phases=[hypothesis.Phase.generate],
        suppress_health_check=list(hypothesis.HealthCheck),
        derandomize=False,
        deadline=None,
        database=None,
    )
    try:
        author.begin()
        run_state_machine_as_test(hypothesis.seed(seed)(lambda: LifeMachine(next(authors, None))), settings=settings)
        for name in OLD_AGE:
            author.take(KINDS[name], 0)
    finally:
        life.close()
    return life
