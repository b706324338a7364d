"""Replays scripts, and shortens that of a finding by leaving steps out while the finding stays."""

import contextlib
import re
import time
from collections.abc import Callable, Sequence

from tests.lives.life import Finding, Life
from tests.lives.script import Command, Statement, Step
from tests.lives.servers import Servers


def replay(servers: Servers, script: Sequence[Step]) -> Life:
    """Run a script in a new life."""
    with contextlib.closing(Life(servers)) as life:
        for step in script:
            life.run(step)
    return life


def shrink(servers: Servers, finding: Finding, outcomes: Sequence[str], seconds: float) -> Finding:
    """Return the finding with the shortest script that is found in time.  outcomes: those of its steps."""
    deadline = time.monotonic() + seconds
    best = finding

    def attempt(script: Sequence[Step]) -> bool:
        nonlocal best
        if len(script) >= len(best.script) or time.monotonic() > deadline:
            return False
        found = next((each for each in replay(servers, script).findings if each.title == finding.title), None)
        best = found or best
        return found is not None

    def keep(is_kept: Callable[[Step], bool]) -> None:
        attempt([*(step for step in best.script[:-1] if _is_connect(step) or is_kept(step)), best.script[-1]])

    # Replays are slow, so first guess which steps do not matter.
    failed = {id(step) for step, outcome in zip(finding.script, outcomes) if outcome[0].isdigit()}
    keep(lambda step: id(step) not in failed and not (isinstance(step, Statement) and step.sql.startswith(("SELECT", "SHOW"))))
    keep(lambda step: isinstance(step, Statement))
    for words in ("INSERT|UPDATE|DELETE|COPY", "GRANT|REVOKE|CREATE POLICY|COMMENT", "BEGIN|COMMIT|ROLLBACK|SAVEPOINT|RELEASE|SET|RESET"):
        keep(lambda step, words=words: isinstance(step, Command) or not re.match(words, step.sql))  # type: ignore[misc]
    size = len(best.script)
    while size > 1:
        size = (min(size, len(best.script)) + 1) // 2
        for end in range(len(best.script) - 1, 0, -size):
            start = max(end - size, 0)
            attempt([step for place, step in enumerate(best.script) if not start <= place < end or _is_connect(step)])
    used = {step.session for step in best.script if isinstance(step, Statement)}
    attempt([step for step in best.script if not _is_connect(step) or step.arguments[0] in used])  # type: ignore[union-attr]
    return best


def _is_connect(step: Step) -> bool:
    return isinstance(step, Command) and step.name == "connect"
