"""Runs `program.py` with dsdb and without it, and compares what the two processes have seen."""

import json
import os
import random
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from tests.guests import program

PATIENCE_S = 240
OF_DSDB = [name for name in program.STEPS if name.startswith("dsdb")]
SETTINGS = [name for name in program.STEPS if name.startswith("set")]
LIBRARIES = [name for name in program.STEPS if name not in (*OF_DSDB, *SETTINGS)]

PROMISED = {
    "resources.RLIMIT_NOFILE": "an embedded node raises the limit of open files",
    "resources.RLIMIT_OFILE": "the same limit",
    "pandas.io.sql.ADBCDatabase.read_query": "read_sql takes parameters and chunks on dsdb's connections",
    "pandas.io.sql.ADBCDatabase.to_sql": "it replaces a table of dsdb atomically",
    "percentile_lookup._lookup.pandas.Series": "describe() takes the nullable integers of scan_dask",
}
"""The changes that the manual promises, by the ends of their names.  The steps show that the libraries keep their results."""

Steps = Sequence[Sequence[str]]


class ProgramError(Exception):
    """The program has failed."""


def steps_of(seed: int) -> list[list[str]]:
    """Return an order of steps.  Each library runs once more at the end."""
    chance = random.Random(seed)
    libraries = chance.sample(LIBRARIES, chance.randint(1, 3))
    names = libraries + chance.sample(SETTINGS, chance.randint(0, 4)) + chance.sample(OF_DSDB, chance.randint(1, 3))
    steps = [[name] for name in chance.sample(names, len(names))]
    if chance.random() < 0.3:
        # Of the other libraries, some deadlock by themselves if two threads import them.
        next(each for each in steps if each[0] in OF_DSDB).append("sqlglot")
    return steps + [[name] for name in libraries]


def faults(steps: Steps, url: str, path: Sequence[Path] = ()) -> list[str]:
    """Return the failures, and the differences that dsdb has made.  path: folders that come first on Python's path."""
    others = [kept for names in steps if (kept := [name for name in names if name not in OF_DSDB])]
    with tempfile.TemporaryDirectory() as folder:
        try:
            beside = _run({"steps": steps, "modules": [], "url": url}, folder, path)
            alone = _run({"steps": others, "modules": beside["modules"], "url": url}, folder, path)
        except ProgramError as error:
            return [str(error)]
    found, expected = _flat(beside["state"]), _flat(alone["state"])
    # Libraries add names at their first use, so a name that only one process has counts only if it holds something of dsdb.
    names = [name for name in found if name in expected or found[name] == "of dsdb" or name.startswith(("environment", "builtins"))]
    return [
        f"{name} is {found[name]!r:.500}, and without dsdb {expected.get(name)!r:.500}"
        for name in names
        if found[name] != expected.get(name) and not name.endswith(tuple(PROMISED))
    ]


def _run(order: dict[str, Any], folder: str, path: Sequence[Path]) -> Any:
    environment = os.environ | {"PYTHONPATH": os.pathsep.join(map(str, path)), "PYTHONHASHSEED": "0"}
    command = [sys.executable, "-P", program.__file__, json.dumps(order)]
    try:
        done = subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, timeout=PATIENCE_S)
    except subprocess.TimeoutExpired:
        raise ProgramError(f"{order['steps']} hangs") from None
    if done.returncode or done.stderr:
        raise ProgramError(f"{order['steps']} ends with {done.returncode}: {done.stderr[-1500:]}")
    return json.loads(done.stdout)


def _flat(state: dict[str, Any]) -> dict[str, Any]:
    nested = {f"{name}.{key}": each for name, value in state.items() if isinstance(value, dict) for key, each in value.items()}
    return {name: value for name, value in state.items() if not isinstance(value, dict)} | nested
