"""Runs generated loads with timeouts on a release and on this code.  An error that only the newer code gives is a fault.

    python -m tests.released.loads --minutes 20
    python -m tests.released.loads --old bc673a44 --new 75e770a5 --seed 1

    a load on the old code, without timeouts ─▶ timeouts above its slowest statement or transaction ─▶ the load on the new code
                                                                    ─▶ errors? ─▶ the same load on the old code ─▶ a fault, if it has none

The nodes run on virtual processors, so a seed gives the same outcome on any machine, however busy it is.  That needs `cc`.
"""

import os
import random
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import click
import msgspec
from msgspec.structs import replace

from bench.scale_out.worker import make_tree
from tests.released.loads.load import CLIENT_STATEMENT, CLIENT_TRANSACTION, RECOVERY_S, SLOW_FROM_S, Load, Outcome
from tests.released.releases import RELEASES
from tests.released.sources import ROOT

ALWAYS_QUEUES, FIXED_SLOTS = "75e770a5", "SET CLUSTER SETTING admission_slots = 32"
"""Version 0.6 queues transactions before any client gives up, so they wait less for locks.  The release notes name that change,
and this setting for programs that need the queue."""
OF_STATEMENTS = ("statement_timeout", "lock_timeout", "idle_in_transaction_session_timeout", CLIENT_STATEMENT)
OF_TRANSACTIONS = ("transaction_timeout", CLIENT_TRANSACTION)
MARGINS = (2.0, 4.0)
"""Bounds of the factor between the slowest work on the old code and its timeout."""
TIMEOUT_S_MIN = 0.2


class Version:
    """The code of a commit or a checkout, beside this search."""

    def __init__(self, code: str, folder: Path) -> None:
        self.code, self._tree = code, folder
        folder.mkdir()
        make_tree(folder, code)

    def run(self, load: Load) -> Outcome:
        """Run a load on new nodes.  Raises CalledProcessError."""
        command = sys.executable, "-m", "tests.released.loads.clients", msgspec.json.encode(load).decode()
        with tempfile.TemporaryDirectory() as stores:
            environment = os.environ | {"PYTHONHASHSEED": "0", "PYTHONPATH": str(self._tree), "TMPDIR": stores}
            done = subprocess.run(command, cwd=self._tree, env=environment, stdout=subprocess.PIPE, check=True)
        return msgspec.json.decode(done.stdout, type=Outcome)


def generated_load(chance: random.Random) -> Load:
    """Return a load without timeouts."""
    slow_s, statements = chance.choice((0.0, 0.0, 0.0, 0.3, 1.0)), chance.choice((1, 3, 10, 20, 20, 50))
    connections = chance.choice((50, 100) if slow_s else (50, 100, 100, 200, 400))
    return Load(
        seed=chance.getrandbits(16),
        nodes=chance.choice((1, 1, 3)),
        slowdown=4.0 if slow_s else 2.0,
        connections=connections,
        statements=statements,
        write_part=chance.choice((0.1, 0.5, 1.0, 1.0)),
        shared_rows=chance.choice((0, 0, 0, 50 * connections * statements, 5 * connections * statements)),
        think_s=chance.choice((0.0, 0.0, 0.002, 0.02)),
        rest_s=chance.choice((0.0, 0.0, 0.1, 1.0)),
        seconds=SLOW_FROM_S + slow_s + RECOVERY_S + 4 if slow_s else 5.0,
        slow_s=slow_s,
        cancels=chance.random() < 0.5,
    )


def with_timeouts(load: Load, seen: Outcome, chance: random.Random) -> Load:
    """Add timeouts that the clients have not reached."""
    slowest_s = dict.fromkeys(OF_STATEMENTS, seen.statement_s + 2 * load.think_s) | dict.fromkeys(OF_TRANSACTIONS, seen.transaction_s)
    names = chance.sample(list(slowest_s), chance.choice((2, 3, 4)))
    return replace(load, timeouts_s={name: round(max(chance.uniform(*MARGINS) * slowest_s[name], TIMEOUT_S_MIN), 3) for name in names})


def new_errors(seed: int, old: Version, new: Version) -> tuple[Load, dict[str, int]]:
    """Return the load of a seed, and the errors that only the new code gives."""
    load = generated_load(chance := random.Random(seed))
    load = with_timeouts(load, old.run(load), chance)
    errors = new.run(load).errors
    if errors and load.shared_rows and old.code == ALWAYS_QUEUES:
        errors = new.run(replace(load, set_up=(FIXED_SLOTS,))).errors
    known = old.run(load).errors if errors else {}
    # A client that is refused does not reach its timeout, so each error of an overload excuses the others.
    return load, {} if known.keys() - {"40001", "40P01"} else {name: count for name, count in errors.items() if name not in known}


@click.command(help=__doc__)
@click.option("--minutes", default=5.0, show_default=True, help="At least one seed runs.")
@click.option("--seed", type=int, default=lambda: random.randrange(1 << 32), help="The first one.")
@click.option("--old", default=RELEASES[-1], show_default=True, help="A commit from version 0.5 on, or a checkout.")
@click.option("--new", default=str(ROOT), help="The same; by default this checkout.")
def main(minutes: float, seed: int, old: str, new: str) -> None:
    """Run seeds until the time is over or one fails."""
    if sys.platform != "linux" or shutil.which("cc") is None:
        click.echo("virtual nodes need Linux and a C compiler")
        sys.exit(2)
    deadline, first = time.monotonic() + 60 * minutes, seed
    with tempfile.TemporaryDirectory(prefix="dsdb-loads-") as folder:
        try:
            versions = Version(old, Path(folder, "old")), Version(new, Path(folder, "new"))
        except RuntimeError as error:
            click.echo(error)
            sys.exit(2)
        while seed == first or time.monotonic() < deadline:
            click.echo(f"seed {seed}: ", nl=False)
            load, errors = new_errors(seed, *versions)
            click.echo(load)
            if errors:
                click.echo(f"only the new code gives {errors}; repeat it with --seed {seed} --minutes 0")
                sys.exit(1)
            seed += 1
    click.echo(f"{seed - first} loads, and no new error")


if __name__ == "__main__":
    main()
