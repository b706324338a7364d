"""`make verify`: run the long checks for some minutes, beginning with those that have run least since the code changed.

    python -m tests.verify --minutes 45 --jobs 2
    python -m tests.verify simulators soak       only these families or checks
    python -m tests.verify --minutes 0           only the table

Each search gets a fresh seed.  A run starts only if its usual time fits into the budget, and may then end.  The next command resumes from
`build/verify`, which also keeps all output.  A finding is a failed run; that check or part does not run again until the code changes.
The exit code is 1 if the present code has a finding, and else 2 if a check could not run on this machine.
"""

import argparse
import os
import random
import shlex
import signal
import subprocess
import sys
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from bench.table import current_commit
from tests.verify.checks import CHECKS, Check
from tests.verify.history import Outcome, Run, append_run, code_digest, read_runs, report, seeds_in
from tests.verify.schedule import Schedule, Task

ROOT = Path(__file__).resolve().parents[2]
OVERTIME_MINUTES = 20
"""A run counts as hung after twice its expected time, and so much more."""
STOP_S = 20
"""Time in which an interrupted check can stop its servers."""
POLL_S = 0.1
OUTCOMES: dict[int | None, Outcome] = {0: "passed", 2: "unavailable"}


class Job:
    """A task that runs in a process group of its own."""

    def __init__(self, task: Task, folder: Path) -> None:
        seed = random.randrange(1 << 30)
        self.task, self._began, self._commit = task, time.monotonic(), current_commit()
        self._words = [word.format(minutes=f"{task.minutes:.3g}", seed=seed, part=task.part) for word in task.check.command.split()]
        self._log = folder / f"{task.check.name}-{seed}.log"
        with self._log.open("w") as log:
            command = ["env", f"DSDB_TEST_POSTGRES={task.check.postgres}", sys.executable, "-u", "-m", *self._words]
            self._process = subprocess.Popen(command, cwd=ROOT, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)

    def result(self, code: str) -> Run | None:
        """Return the run, if it has ended or hangs."""
        exit_code, minutes, check = self._process.poll(), (time.monotonic() - self._began) / 60, self.task.check
        if exit_code is None and minutes < 2 * self.task.minutes + OVERTIME_MINUTES:
            return None
        self.stop()
        return Run(
            check=check.name,
            part=self.task.part,
            code=code,
            commit=self._commit,
            minutes=minutes,
            seeds=seeds_in(self._log.read_text(errors="replace")) if check.is_search else 0,
            outcome=OUTCOMES.get(exit_code, "failed"),
            command=shlex.join(self._words),
            log=os.path.relpath(self._log),
        )

    def stop(self) -> None:
        """End the check, and the processes that it leaves behind."""
        self._process.send_signal(signal.SIGINT)
        with suppress(subprocess.TimeoutExpired):
            self._process.wait(STOP_S)
        with suppress(ProcessLookupError):
            os.killpg(self._process.pid, signal.SIGKILL)
        self._process.wait()


def run_checks(checks: Sequence[Check], code: str, minutes: float, jobs_max: int, history: Path) -> None:
    """Run checks, and record each run as it ends.  Stop early if the code changes, because a run would then test a mixture."""
    # The machine may now have what a check lacked before.
    runs = [run for run in read_runs(history) if run.outcome != "unavailable"]
    schedule, jobs = Schedule(checks, code, minutes * jobs_max, random.Random()), list[Job]()
    left, until = minutes, time.monotonic() + 60 * minutes
    try:
        while True:
            while len(jobs) < jobs_max and (task := schedule.choose(runs, [job.task for job in jobs], left)):
                jobs.append(Job(task, history.parent))
            if not jobs:
                return
            while not (ended := {job: run for job in jobs if (run := job.result(code))}):
                time.sleep(POLL_S)
            jobs = [job for job in jobs if job not in ended]
            if code_digest(ROOT) != code:
                sys.exit("The code has changed while checks ran, so these runs do not count.  Start again.")
            for run in ended.values():
                runs.append(run)
                append_run(history, run)
                print(f"{run.outcome:12}{run.minutes:5.1f} min  {run.command}", flush=True)
            left = (until - time.monotonic()) / 60
    finally:
        for job in jobs:
            job.stop()


def main(arguments: Sequence[str] | None = None, known: Sequence[Check] = CHECKS) -> int:
    parser = argparse.ArgumentParser("make verify", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("names", nargs="*", help="families or checks; default: all")
    parser.add_argument("--minutes", type=float, default=45, help="the budget (default: %(default)s)")
    parser.add_argument("--jobs", type=int, default=1, help="checks that run at the same time (default: %(default)s)")
    parser.add_argument("--results", type=Path, default=ROOT / "build" / "verify", help="folder for the history and the output")
    options = parser.parse_args(arguments)
    names = dict.fromkeys(name for check in known for name in (check.family, check.name))
    if unknown := [name for name in options.names if name not in names]:
        parser.error(f"there is no check {unknown[0]}; these exist: {', '.join(names)}")
    checks = [check for check in known if not options.names or {check.family, check.name} & set(options.names)]
    least = min(check.minutes for check in checks)
    if options.jobs < 1 or not (options.minutes == 0 or options.minutes >= least):
        parser.error(f"these checks need at least --minutes {least:g} and --jobs 1")
    options.results.mkdir(parents=True, exist_ok=True)
    history, code = options.results / "runs.jsonl", code_digest(ROOT)
    earlier = len(read_runs(history))
    try:
        run_checks(checks, code, options.minutes, options.jobs, history)
    except KeyboardInterrupt:
        print("Interrupted.  The same command resumes.")
        return 128 + signal.SIGINT
    finally:
        runs = read_runs(history)
        print("", *report(checks, runs, code), sep="\n")
    if any(run.outcome == "failed" and run.code == code and run.check == check.name for run in runs for check in checks):
        return 1
    return 2 if any(run.outcome == "unavailable" for run in runs[earlier:]) else 0


if __name__ == "__main__":
    # A shell ignores SIGINT in its background jobs, and the checks would inherit that.
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, signal.default_int_handler)
    sys.exit(main())
