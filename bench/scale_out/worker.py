"""Runs an experiment in a process of its own, with this code of dsdb or another.

The process has a fixed hash seed, and a tree of its own: this benchmark, with the other code's `dsdb` and ADAPTERS.
"""

import os
import shutil
import subprocess
import sys
import tempfile
import threading
import traceback
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import NoReturn

import msgspec

from bench.scale_out.experiment import ENDED, Experiment, Result
from bench.scale_out.load import StatementError
from bench.sides.port import end_servers_on_sigterm
from tests.released.sources import ROOT, source_of

ADAPTERS = ("counts.py", "by_hand.py", "orders.py")
"""These name the internals of nodes, so they change with them."""
RESULTS = "results.json"


def measure(experiment: Experiment, code: str = str(ROOT)) -> list[Result]:
    """Return an experiment's results.  code: a checkout, or a commit from version 0.5 on.  Raises RuntimeError."""
    with tempfile.TemporaryDirectory(prefix="dsdb-scale-out-") as directory:
        make_tree(tree := Path(directory), code)
        command = sys.executable, "-m", __name__, msgspec.json.encode(experiment).decode()
        with subprocess.Popen(command, cwd=tree, env=os.environ | {"PYTHONHASHSEED": "0", "TMPDIR": directory}) as process:
            try:
                if process.wait():
                    raise RuntimeError("the measurement has failed")
            finally:
                process.terminate()
        return msgspec.json.decode((tree / RESULTS).read_bytes(), type=list[Result])


def measure_both(experiment: Experiment, other_code: str) -> tuple[list[Result], list[Result]]:
    """Return the results of this code and another.  Real clusters run at the same time, because a machine's speed drifts."""
    if not experiment.real:
        return measure(experiment), measure(experiment, other_code)
    with tempfile.TemporaryDirectory(prefix="dsdb-scale-out-") as meeting, ThreadPoolExecutor() as threads:

        def measure_one(code: str) -> list[Result]:
            try:
                return measure(msgspec.structs.replace(experiment, meeting=meeting, slowdown=2 * experiment.slowdown), code)
            finally:
                Path(meeting, ENDED).touch()

        other = threads.submit(measure_one, other_code)
        return measure_one(str(ROOT)), other.result()


def _git(*arguments: str) -> str:
    """Return the output of git, which is empty after an error."""
    return subprocess.run(["git", *arguments], cwd=ROOT, capture_output=True, text=True, check=False).stdout


def make_tree(tree: Path, code: str) -> None:
    """Fill a folder with this benchmark and the `dsdb` of a checkout or a commit.  Raises RuntimeError."""
    paths = [f"bench/scale_out/{name}" for name in ADAPTERS]
    if ((source := Path(code).resolve()) / "dsdb").is_dir():
        adapters = {path: (source / path).read_text() for path in paths if (source / path).exists()}
    elif commit := _git("rev-parse", "--verify", "--short=8", f"{code}^{{commit}}").strip():
        source, adapters = source_of(commit), {path: text for path in paths if (text := _git("show", f"{commit}:{path}"))}
    else:
        raise RuntimeError(f"{code} is neither a checkout nor a commit")
    shutil.copytree(ROOT / "bench", tree / "bench")
    (tree / "tests").symlink_to(ROOT / "tests")
    (tree / "dsdb").symlink_to(source / "dsdb")
    for path, text in adapters.items():
        (tree / path).write_text(text)


def _run(experiment: Experiment) -> NoReturn:
    """Write the results, and end the process, because virtual nodes never stop."""
    try:
        from bench.scale_out.procedure import Procedure

        if experiment.real:
            from bench.scale_out.slowed import SlowedCluster as Cluster
        else:
            from bench.scale_out.virtual.cluster import VirtualCluster as Cluster
        with ExitStack() as stack:
            results = list(Procedure(experiment, Cluster(stack, experiment, Path("stores").resolve())).run())
        Path(RESULTS).write_bytes(msgspec.json.encode(results))
        os._exit(0)
    except (RuntimeError, TimeoutError, StatementError) as error:
        print(error, file=sys.stderr)
    except Exception:  # the root of the process
        traceback.print_exc()
    finally:
        os._exit(1)


def main() -> None:
    experiment = msgspec.json.decode(sys.argv[1], type=Experiment)
    if experiment.real:
        end_servers_on_sigterm()
        _run(experiment)
    (thread := threading.Thread(target=_run, args=(experiment,), daemon=True)).start()
    thread.join()


if __name__ == "__main__":
    main()
