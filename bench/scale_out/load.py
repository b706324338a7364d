"""A load: tables, and transactions that do no I/O, so that clients of real and of simulated nodes can run them.

A transaction is a generator.  It yields a statement's text with the values of $1, $2, …, and receives the rows, with each value as text.
"""

import random
import re
from collections import Counter
from collections.abc import Callable, Generator, Sequence
from typing import Any, NamedTuple, TypeAlias

Statement: TypeAlias = tuple[Any, ...]
Rows: TypeAlias = Sequence[Sequence[str]]
Transaction: TypeAlias = Generator[Statement, Rows]

BEGIN, COMMIT, ROLLBACK = ("BEGIN",), ("COMMIT",), ("ROLLBACK",)
CONFLICTS = ("40001", "40P01")
COMMITTED = "transactions"
POSTGRES_MODE = "SET isolation_mode = 'postgres'"
_PARAMETER = re.compile(r"\$(\d+)")


class Bound(NamedTuple):
    """The start of a range in a layout by hand.  value: of the index's first column, None for its start; share: a node, from 0."""

    index_name: str
    value: int | None
    share: int


class Load(NamedTuple):
    """The tables and the work of an application."""

    name: str
    set_up: Sequence[str]
    mix: dict[Callable[[random.Random], Transaction], int]
    """Kinds of transactions, with their weights."""
    checks: dict[str, str]
    """Conditions that always hold, each with a query for the rows that violate it."""
    clients: int = 16
    """At each node."""
    warm_up: int = 400
    """Transactions after which a node has planned nearly all statements."""
    has_literals: bool = False
    """Whether clients write values into the text, as Django does.  Otherwise they prepare their statements."""
    tenants: int = 0
    """Keys of several columns begin with a number from 1 to this one; 0 if keys have no tenant."""
    homes: str = ""
    """A query for each tenant's number and the node that has its leases; empty if clients cannot choose a node."""
    has_one_gateway: bool = False
    """Whether all clients use the same node."""
    bounds: Callable[[int], list[Bound]] | None = None
    """Returns the layout by hand for a number of nodes.  By default that follows from the keys."""
    change: Callable[[], None] | None = None
    """Changes the load, after the coordinator has spread it."""
    has_late_nodes: bool = False
    """Whether all nodes but three join only then."""


class RoutingChance(random.Random):
    """Random numbers for clients that choose a node for each transaction."""

    tenant = 0
    """Of the transaction that has just begun, until the client resets it."""


def draw_tenant(chance: random.Random, count: int) -> int:
    """Draw a transaction's tenant from 1 to count, before its first statement."""
    tenant = chance.randint(1, count)
    if isinstance(chance, RoutingChance):
        chance.tenant = tenant
    return tenant


class StatementError(Exception):
    """A statement has failed."""

    def __init__(self, sqlstate: str, message: str) -> None:
        super().__init__(f"{sqlstate}: {message}")
        self.sqlstate = sqlstate


def transactions(load: Load, chance: random.Random, tally: Counter[str], goes_on: Callable[[], bool]) -> Transaction:
    """Yield the statements of one client.  Count its transactions as COMMITTED, or by the SQLSTATE of a conflict that is thrown in."""
    kinds, weights = list(load.mix), list(load.mix.values())
    while goes_on():
        try:
            yield from chance.choices(kinds, weights)[0](chance)
            tally[COMMITTED] += 1
        except StatementError as error:
            if error.sqlstate not in CONFLICTS:
                raise
            tally[error.sqlstate] += 1
            yield ROLLBACK


def with_literals(statement: Statement) -> str:
    """Return a statement's text with its values in it.  These are numbers, and strings without quotes."""
    return _PARAMETER.sub(lambda found: repr(statement[int(found[1])]), statement[0])
