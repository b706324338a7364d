"""Lists the cases of a subject, and runs one.

Invariants, which hold for all subjects:
- What a client was told is what has happened, and what it has read has existed (`Subject.operate` and `Subject.check`).
- No outside effect follows one of a later session or run of the job.
- Within SERVED_S after the fault has ended, every node serves a statement on the operation's rows or object.
- Within CLEARED_S after the last client has gone, nothing is left behind (`leftovers`).
- No node logs an error or ends, unless the fault has hit it.
"""

import logging
import tempfile
from collections import Counter
from collections.abc import Awaitable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import NamedTuple

import pytest
import trio

from dsdb.storage.errors import StorageError
from tests.checkers.history import Violation
from tests.checkers.large_values import check_large_values
from tests.node.hosts import Host, Hosts, simulate
from tests.sim.explorer.cluster import Cluster
from tests.sim.explorer.faults import FAULTS, Striker
from tests.sim.explorer.leftovers import leftovers
from tests.sim.explorer.steps import Kind, Step, Steps
from tests.sim.explorer.subject import Subject
from tests.sim.simulated_time import freezer

SERVED_S = 15.0
CLEARED_S = 120.0
OPERATION_S = 240.0
"""Time limit of an operation or its rival, with the fault."""
QUIET_S = 1.0
"""Time in which the clean-up of the set-up ends."""
SAMPLED = {Kind.READ: 2, Kind.WRITE: 5, Kind.CALL: 2, Kind.SYNC: 3, Kind.OUTSIDE: 5}
"""Of the steps with one label, so many are explored: the first, the last, and some between them."""
SEPARATOR = " / "


class Case(NamedTuple):
    """One fault at one step of one operation."""

    subject: type[Subject]
    step: str
    fault: str

    def __str__(self) -> str:
        return SEPARATOR.join((self.subject.name, self.step, self.fault))


class StepNotReached(Exception):
    """The operation has ended without the step of a case."""


def steps_of(subject: type[Subject]) -> list[Step]:
    """Run an operation without a fault, and return its steps.  Raises Violation."""
    return _Run(subject, None).simulate().steps.listed


def cases_of(subject: type[Subject], *, samples: bool = True) -> list[Case]:
    """Return the cases of an operation.  samples: leave out most steps that repeat, here or in other subjects.  Raises Violation."""
    steps = steps_of(subject)
    totals, faults = Counter(step.label for step in steps), FAULTS
    if samples:
        steps = [step for step in steps if not any(part in step.label for part in subject.skipped)]
        steps = [step for step in steps if step.number in _spread(totals[step.label], SAMPLED[step.kind])]
        faults = subject.faults or FAULTS
    return [Case(subject, str(step), name) for step in steps for name in faults if FAULTS[name].suits(step)]


def _spread(total: int, count: int) -> set[int]:
    return {1 + round(at * (total - 1) / (count - 1)) for at in range(count)}


def run_case(case: Case) -> float:
    """Run a case, and return how long after the fault all nodes served again.  Raises Violation, StepNotReached."""
    return _Run(case.subject, case).simulate().served_s


class _Errors(logging.Handler):
    """Collects the errors that nodes log."""

    def __init__(self, steps: Steps) -> None:
        super().__init__(logging.ERROR)
        self._steps = steps
        self.found: list[tuple[Host | None, logging.LogRecord]] = []

    def emit(self, record: logging.LogRecord) -> None:
        self.found.append((self._steps.current_host(), record))


class _Run:
    """One run of an operation, with the fault of a case or without any."""

    def __init__(self, subject: type[Subject], case: Case | None) -> None:
        self._case = case
        self.steps = Steps(subject.modules)
        self._subject = subject(self.steps)
        self._errors = _Errors(self.steps)
        self.served_s = 0.0

    def simulate(self) -> "_Run":
        with tempfile.TemporaryDirectory(prefix="dsdb-explorer-") as directory, pytest.MonkeyPatch.context() as patch, _first_error():
            self.steps.install(patch)
            self._subject.install(patch)
            patch.setattr(logging.getLogger("dsdb"), "handlers", [*logging.getLogger("dsdb").handlers, self._errors])
            simulate(partial(self._run, Path(directory)))
        return self

    async def _run(self, directory: Path, hosts: Hosts) -> None:
        async with trio.open_nursery() as nursery:
            cluster = Cluster(hosts, nursery, directory)
            try:
                await cluster.start(self._subject.nodes)
                await self._subject.set_up(cluster)
                await trio.sleep(QUIET_S)
                await self._operate(cluster)
                await self._check(cluster)
            except* Violation:
                # A logged error often is the cause.
                self._check_log(cluster)
                raise
            finally:
                # A frozen node could not end.
                for host in cluster.nodes:
                    freezer().thaw(host.task)
            nursery.cancel_scope.cancel()

    async def _operate(self, cluster: Cluster) -> None:
        striker, case = Striker(cluster, self._subject), self._case
        self.steps.begin(cluster, case and (case.step, partial(FAULTS[case.fault].strike, striker)))
        async with trio.open_nursery() as nursery:
            # Also without a case, because each task changes the order of the others.
            nursery.start_soon(self._probe_after, striker, cluster)
            await _within(OPERATION_S, "the operation does not end", self._subject.operate(cluster))
            await trio.sleep(self._subject.lingers_s)
            self.steps.end()
            if case is None:
                nursery.cancel_scope.cancel()
            elif not striker.has_begun:
                raise StepNotReached(str(case))
            else:
                await _within(OPERATION_S, "the rival does not end", striker.rival_ended.wait())
        cluster.operator.close()

    async def _probe_after(self, striker: Striker, cluster: Cluster) -> None:
        async def probe(host: Host) -> None:
            async with cluster.client(host) as client:
                what = f"node {host.name} does not serve {self._subject.probe!r} after the fault"
                await _within(SERVED_S, what, client.run(self._subject.probe))

        await striker.ended.wait()
        ended_at = trio.current_time()
        async with trio.open_nursery() as nursery:
            for host in self._subject.serving(cluster):
                nursery.start_soon(probe, host)
        self.served_s = trio.current_time() - ended_at

    async def _check(self, cluster: Cluster) -> None:
        await _within(OPERATION_S, "the subject's check does not end", self._subject.check(cluster))
        give_up_at = trio.current_time() + CLEARED_S
        while left := await leftovers(cluster):
            if trio.current_time() > give_up_at:
                raise Violation(f"left behind: {'; '.join(left)}")
            await trio.sleep(1)
        self._check_effects(self.steps.effects)
        for host in cluster.members:
            check_large_values(host.engine)
            if host.error is not None:
                raise Violation(f"node {host.name} has ended") from host.error
        self._check_log(cluster)

    def _check_log(self, cluster: Cluster) -> None:
        for host, record in self._errors.found:
            cause = record.exc_info and record.exc_info[1]
            if not (host is cluster.struck and self._case and self._case.fault in ("kill", "disk") and _is_of_disk(cause)):
                raise Violation(f"a node has logged: {record.getMessage()}: {cause!r}") from cause

    def _check_effects(self, effects: Sequence[tuple[str, Host, int]]) -> None:
        newest: Counter[str] = Counter()
        late = []
        for place, host, run in effects:
            late += [f"{place}, from node {host.name}"] if run < newest[place] else []
            newest[place] = max(newest[place], run)
        if len(late) > self._subject.late_effects_max:
            raise Violation(f"outside effects follow those of a successor: {late}")


def _is_of_disk(error: BaseException | None) -> bool:
    """Tell whether a logged error may come from a disk that has crashed or failed."""
    if isinstance(error, BaseExceptionGroup):
        return all(map(_is_of_disk, error.exceptions))
    return error is None or isinstance(error, StorageError | OSError)


async def _within(limit_s: float, what: str, work: Awaitable[object]) -> None:
    with trio.move_on_after(limit_s):
        await work
        return
    raise Violation(f"{what} within {limit_s:g} s")


@contextmanager
def _first_error() -> Iterator[None]:
    """Raise the first error of a group in its place."""
    try:
        yield
    except BaseExceptionGroup as group:
        error: BaseException = group
        while isinstance(error, BaseExceptionGroup):
            error = error.exceptions[0]
        raise error from error.__cause__
