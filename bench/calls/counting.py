"""Runs cases on a lone node, or on a cluster with a node for each role, and counts their bytecodes.

A count covers all that the nodes do from a statement's first byte until they are idle again, also after the answer.  It leaves out the
work that timers start, such as heartbeats and delayed clean-ups.
"""

import contextlib
import itertools
import tempfile
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

import psycopg

import dsdb
from bench.calls.cases import CASES, RUNS, STEP, Case
from bench.calls.lockstep import Lockstep, Member
from bench.calls.tracing import Record, Tracer
from bench.scale_out import by_hand
from bench.scale_out.load import POSTGRES_MODE, Rows, Statement, Transaction, with_literals
from dsdb.env import Address
from dsdb.kv.ids import StoreId
from dsdb.session import statement_statistics
from dsdb.sql.text import fingerprint

NODE = "node"
GATEWAY, LEASEHOLDER, FOLLOWERS, ORACLE = ROLES = ("gateway", "leaseholder", "followers", "oracle")
COUNTED_RUNS = 3
"""The last runs of a case.  The least count is taken, since a thread or a periodic step may add work to one of them."""


def count(names: Sequence[str], tracer: Tracer, *, is_remote: bool) -> Iterator[tuple[str, Record]]:
    """Yield a record of each named case, in the order of CASES."""
    # These caches outlive a node, and would know the texts of an earlier count.
    fingerprint.scan.cache_clear()
    statement_statistics._known_form.cache_clear()
    with contextlib.ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="dsdb-calls-")))
        stack.enter_context(by_hand.without_moves())
        lockstep = stack.enter_context(contextlib.closing(Lockstep(directory, stack.enter_context(tracer))))
        first = lockstep.start_node(ORACLE if is_remote else NODE)
        execute(
            first.node.address, [f"ALTER DATABASE defaultdb {POSTGRES_MODE}", by_hand.NO_SPLITS, "CREATE TABLE first (id int PRIMARY KEY)"]
        )
        gateway = _spread_roles(lockstep, first) if is_remote else first
        for tables, group in itertools.groupby((name for name in CASES if name in names), lambda name: CASES[name].tables):
            execute(gateway.node.address, [*tables.set_up, "ANALYZE"])
            lockstep.wait_idle(tables.rest_s)
            with lockstep.standing_still():
                for name in group:
                    with connect(gateway.node.address, CASES[name].client) as send:
                        cost = _count_case(lockstep, CASES[name], send)
                    yield name, cost


def _spread_roles(lockstep: Lockstep, oracle: Member) -> Member:
    """Move the range of all tables to three new nodes, and return one more node, which has no replica."""
    *holders, gateway = [lockstep.start_node(role) for role in (LEASEHOLDER, FOLLOWERS, FOLLOWERS, GATEWAY)]
    parts = oracle.node.parts
    assert parts is not None
    [key] = by_hand.shares_of(parts, 1, 0)
    oracle.call(lambda: parts.cluster.split([key]))
    oracle.call(lambda: by_hand.place(parts, key, [StoreId(holder.node.node_id) for holder in holders]))
    return gateway


def _url_of(address: Address | str) -> str:
    return f"postgresql://root@{address}/defaultdb"


def execute(address: Address | str, texts: Sequence[str]) -> None:
    """Run statements in a new session."""
    with psycopg.connect(_url_of(address), autocommit=True) as connection:
        for text in texts:
            connection.execute(text.encode())


@contextlib.contextmanager
def connect(address: Address | str, client: str) -> Iterator[Callable[[Statement], Rows]]:
    """Yield a function that runs a statement in a new session."""
    connection: Any
    if client == "driver":
        connection = dsdb.connect(f"dsdb://{address}", autocommit=True)
    else:
        connection = psycopg.connect(_url_of(address), autocommit=True, cursor_factory=psycopg.RawCursor)

    def send(statement: Statement) -> Rows:
        text, *values = statement
        if client == "driver":
            cursor = connection.execute(text, values)
        elif client == "literals" or not values:
            cursor = connection.execute(with_literals(statement), prepare=False)
        else:
            cursor = connection.execute(text, [str(value) for value in values] if client == "text" else values, prepare=True)
        assert cursor.rowcount != 0, f"{text} has found no row"
        return [[str(value) for value in row] for row in cursor.fetchall()] if cursor.description else []

    with connection:
        yield send


def run_transaction(work: Transaction, send: Callable[[Statement], Rows]) -> None:
    """Send the statements of a transaction, and give it their rows."""
    with contextlib.suppress(StopIteration):
        statement = next(work)
        while True:
            statement = work.send(send(statement))


def _count_case(lockstep: Lockstep, case: Case, send: Callable[[Statement], Rows]) -> Record:
    def send_and_wait(statement: Statement) -> Rows:
        rows = send(statement)
        lockstep.wait_idle()
        return rows

    def record(number: int) -> Record:
        with lockstep.tracer.recording() as found:
            run_transaction(case.work(number), send_and_wait)
        return found

    def least(numbers: Sequence[int]) -> Record:
        for number in numbers[:-COUNTED_RUNS]:
            run_transaction(case.work(number), send_and_wait)
        return min(map(record, numbers[-COUNTED_RUNS:]), key=lambda found: found.bytecodes.total())

    if not case.is_per_row:
        return least(range(1, RUNS + 1))
    # The larger size runs first, so that code which is compiled after some rows serves both.
    more, fewer = (least([rows] * (RUNS // 2)) for rows in (2 * STEP, STEP))
    per_row = {role: round(bytecodes / STEP) for role, bytecodes in (more.bytecodes - fewer.bytecodes).items()}
    return Record(more.calls, Counter(per_row))
