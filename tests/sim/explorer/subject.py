"""What the explorer needs to know of an operation, and a rival that writes to its table."""

from collections.abc import Collection

import pytest
import trio

from tests.checkers.history import Violation
from tests.node.hosts import Host, until
from tests.sim.explorer.cluster import TRANSIENT, Answer, Cluster
from tests.sim.explorer.steps import Steps
from tests.sim.nodes.clients import index_entries

CANCELLED = "57014"


class Subject:
    """A long operation.  Each case makes a new object, and calls its methods in their order here."""

    name: str
    nodes = 3
    modules: tuple[str, ...] = ()
    """Prefixes of the modules that work for the operation.  Their messages are steps also in the background, and they name the steps."""
    jobs: tuple[type, ...] = ()
    """The kinds of background jobs that it puts to work."""
    faults: tuple[str, ...] | None = None
    """The names of the faults, if another subject has the same steps and gets them all."""
    skipped: tuple[str, ...] = ()
    """Parts of the names of steps that another subject has too."""
    replaced_s = 9.0
    """Time after which others have taken the work of a silent node."""
    lingers_s = 0.1
    """Time after the operation's end in which its clean-up makes further steps."""
    late_effects_max = 0
    """Outside effects that may follow those of a successor, because the receiver drops them."""
    probe = "UPDATE items SET touched = touched WHERE id IN (1, 2)"
    """A statement on the operation's rows or object, which every node must serve soon after the fault.  It may be repeated."""

    def __init__(self, steps: Steps) -> None:
        self.steps = steps

    def install(self, patch: pytest.MonkeyPatch) -> None:
        """Lower limits, so that few rows take the long way, and put stand-ins in place of the world outside."""

    async def set_up(self, cluster: Cluster) -> None:
        """Make what the operation needs."""

    async def operate(self, cluster: Cluster) -> None:
        """Run the operation to its end, with or without a fault.  Raises Violation if its client reads what never existed."""
        raise NotImplementedError

    async def rival(self, cluster: Cluster) -> None:
        """Use the same rows or object at a healthy node, from the moment of the fault on."""

    async def cancel(self, cluster: Cluster) -> None:
        """Cancel the operation."""
        await cluster.operator.cancel()

    async def wait_replaced(self, cluster: Cluster) -> None:
        """Return when a node that is paused, dead or cut off is to come back."""
        await trio.sleep(self.replaced_s)

    def serving(self, cluster: Cluster) -> list[Host]:
        """Return the nodes that must serve the probe."""
        return cluster.members

    async def check(self, cluster: Cluster) -> None:
        """Raise Violation unless what has happened is what the clients were told.  Then end what would go on for ever."""
        raise NotImplementedError


def expect_fault(answer: Answer, *others: str) -> None:
    """Raise Violation if a statement has failed with an error that no fault explains, nor some other SQLSTATEs."""
    if answer.sqlstate and answer.sqlstate not in (*TRANSIENT, CANCELLED, *others):
        raise Violation(f"the client was told {answer}")


def expect_told(answer: Answer, has_happened: bool, what: str) -> None:
    """Raise Violation if an effect contradicts what its client was told."""
    if answer.has_succeeded not in (None, has_happened):
        raise Violation(f"the client was told {answer}, and {what} has {'' if has_happened else 'not '}happened")


async def check_indexes(cluster: Cluster, table: str) -> None:
    """Raise Violation unless the indexes of a table agree with its rows."""

    async def check() -> bool:
        await index_entries.check_indexes(cluster.healthy.parts.transactions.begin(), table)
        return True

    await until(check)


class Toucher:
    """A rival that adds to the column `touched` of some rows in one statement, again and again until that succeeds."""

    def __init__(self, keys: Collection[int], table: str = "items") -> None:
        self._rows = f"id IN ({', '.join(map(str, keys))})"
        self._table = table
        self._certain = self._possible = 0

    async def run(self, cluster: Cluster) -> None:
        """Write.  Raises Violation."""
        async with cluster.client() as client:
            while not self._certain:
                answer = await client.ask(f"UPDATE {self._table} SET touched = touched + 1 WHERE {self._rows}")
                expect_fault(answer)
                self._certain += answer.has_succeeded is True
                self._possible += answer.has_succeeded is not False
                await trio.sleep(0 if self._certain else 0.2)

    async def check(self, cluster: Cluster) -> None:
        """Raise Violation unless all rows have the acknowledged writes, and no refused ones."""
        found = {int(count) for (count,) in await cluster.run(f"SELECT touched FROM {self._table} WHERE {self._rows}")}
        if len(found) != 1 or not self._certain <= min(found) <= self._possible:
            raise Violation(f"the rival has written {self._certain} to {self._possible} times, and its rows have {sorted(found)}")
