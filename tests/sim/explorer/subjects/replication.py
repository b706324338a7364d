"""Logical replication: the reader of a slot, and a subscription whose source is another database of the cluster."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

import pytest
import trio

from dsdb.jobs.subscriptions.jobs import Subscriptions
from dsdb.postgres_client import publishers
from dsdb.protocol.postgres.frames import message
from dsdb.sql.ports.publishers import SourceError
from dsdb.sql.types.builtin.pg_lsn import lsn_number
from tests.checkers.history import Violation
from tests.node.hosts import Host
from tests.publishing.consumer import Connection, Consumer, RefusedError
from tests.session import postgres_client
from tests.sim.explorer.cluster import OPERATOR, OTHERS, Answer, Cluster, with_message
from tests.sim.explorer.steps import Steps
from tests.sim.explorer.subject import Subject, Toucher, expect_fault
from tests.sim.explorer.subjects.jobs import ADOPTED_S, CLAIMS, OF_ALL_JOBS

ROWS, ROUNDS = 6, 3
SILENCE_S = 6.0
"""After this a reader takes its node for dead."""
CATCH_UP_S = 90.0
IN_USE = "55006"
SOURCE = (
    "CREATE TABLE items (id int PRIMARY KEY, round int NOT NULL)",
    "CREATE TABLE journal (round int)",
    f"INSERT INTO items SELECT id, 0 FROM generate_series(1, {ROWS}) id",
    "INSERT INTO journal VALUES (0)",
    "CREATE PUBLICATION p FOR TABLE items, journal",
    "SELECT pg_create_logical_replication_slot('s', 'pgoutput')",
)
NEXT_ROUND = """WITH changed AS (UPDATE items SET round = round + 1 WHERE round < {} RETURNING round)
    INSERT INTO journal SELECT DISTINCT round FROM changed"""
"""One transaction of the source, which may be repeated.  The journal has no key, so it shows a change that arrives twice."""
STATE = """SELECT (SELECT string_agg(round::text, ' ' ORDER BY id) FROM items),
    (SELECT string_agg(round::text, ' ' ORDER BY round) FROM journal)"""


def state_after(round: int) -> list[tuple[str, str]]:
    return [(" ".join([str(round)] * ROWS), " ".join(map(str, range(round + 1))))]


class Publication(Subject):
    """A reader streams from a slot, and goes on at another node after each failure.  It gets each transaction once, and in order."""

    name = "publication"
    modules = ("dsdb.publishing", "dsdb.sql.replication.slots")
    skipped = ("sync", "Scan in", "LockedRead", "ClusterSettings", "load_catalog", "existing_slots", "LockKeeper", "Slots._read")
    probe = "SELECT FROM items WHERE id IN (1, 2) FOR UPDATE"
    replaced_s = 16.0

    async def set_up(self, cluster: Cluster) -> None:
        await cluster.run(*SOURCE, f"ALTER TABLE items SPLIT AT VALUES ({ROWS // 2})")
        await cluster.run(*[NEXT_ROUND.format(round) for round in range(1, ROUNDS + 1)])
        self.consumer, self.received, self.written = Consumer(), 0, ROUNDS
        self.consumer.tables["items"] = [{"id": str(key), "round": "0"} for key in range(1, ROWS + 1)]
        self.connections: list[Connection] = []
        """They stay open, so that a former node goes on sending."""

    async def operate(self, cluster: Cluster) -> None:
        await self.follow(cluster, cluster.operator.host)

    async def follow(self, cluster: Cluster, host: Host) -> None:
        """Read until the slot has stored that the reader has all rounds."""
        while True:
            with trio.move_on_after(SILENCE_S) as scope, suppress(OSError, trio.BrokenResourceError, postgres_client.RefusedError):
                try:
                    self.connections.append(connection := Connection(await cluster.hosts.network.host(OPERATOR).connect(host.address)))
                    await connection.open(user="root", replication="database")
                    await self.consumer.start(connection, "s")
                    while self.received < self.written or await self.stored(cluster) < self.last_commit:
                        scope.deadline = trio.current_time() + SILENCE_S
                        await self.receive()
                    return connection.stream.close()
                except RefusedError as error:
                    expect_fault(Answer([], [], error.args[0]), IN_USE)
                    connection.stream.close()
            await trio.sleep(0.5)
            host = cluster.healthy

    async def receive(self) -> None:
        if (transaction := await self.consumer.next()) is not None:
            self.received, self.last_commit = self.received + 1, transaction.position
            wanted = [f"insert journal {self.received}", *[f"update items {key},{self.received}" for key in range(1, ROWS + 1)]]
            if sorted(change for change in transaction.changes if not change.startswith("relation")) != wanted:
                raise Violation(f"in place of round {self.received} the reader got {transaction.changes}")

    async def stored(self, cluster: Cluster) -> int:
        """Return the slot's position."""
        [(text,)] = await cluster.run("SELECT confirmed_flush_lsn FROM pg_replication_slots")
        if lsn_number(text) > self.consumer.position:
            raise Violation("the slot has passed the position that its reader has confirmed")
        return lsn_number(text)

    async def rival(self, cluster: Cluster) -> None:
        await cluster.run(NEXT_ROUND.format(ROUNDS + 1))
        self.written = ROUNDS + 1

    async def cancel(self, cluster: Cluster) -> None:
        await cluster.run("SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots")

    async def check(self, cluster: Cluster) -> None:
        await self.follow(cluster, cluster.healthy)
        for connection in self.connections:
            connection.stream.close()
        await cluster.wait_for("SELECT NOT active FROM pg_replication_slots")
        if await self.stored(cluster) < self.last_commit:
            raise Violation("the slot has gone back")


class SimLink:
    """Stands for libpq's connection (`dsdb.postgres_client.link.Link`), over the simulated network."""

    server_version = 180_000

    def __init__(self, wire: postgres_client.Client, steps: Steps) -> None:
        self._wire, self._steps = wire, steps
        self._is_copying, self._writing = False, trio.Lock()

    async def query(self, sql: str) -> list[list[str | None]]:
        await self._send(postgres_client.query(sql), f"ask for {sql.split()[0]}" if "_REPLICATION" in sql else None)
        return await self._result(Answer([], []))

    async def read(self, wait_s: float = 1.0) -> list[bytes] | None:
        await trio.lowlevel.checkpoint()
        if not self._is_copying:
            return None
        # As libpq does, it returns what has arrived also if it may not wait.
        with trio.move_on_after(min(max(wait_s, 0.001), 1.0)) as scope:
            kind, data = await self._next()
        if scope.cancelled_caught or kind == ord("d"):
            return [] if scope.cancelled_caught else [bytes(data)]
        self._is_copying = False
        await self._result(with_message(Answer([], []), kind, data))
        return None

    async def write(self, data: bytes) -> None:
        await self._send(message(b"d", data), "confirm a position")

    async def _send(self, data: bytes, step: str | None) -> None:
        """The reply to a step is lost with the connection, after the source has got the message."""
        sent: list[bytes] = []
        async with self._writing, failing_as_source():
            try:
                await self._steps.outside(step, lambda: sent.append(data)) if step else sent.append(data)
            finally:
                if sent:
                    await self._wire.stream.send_all(data)

    async def _next(self) -> tuple[int, bytes]:
        async with failing_as_source():
            if (heard := await self._wire.next()) is None:
                raise ConnectionResetError
        return heard

    async def _result(self, answer: Answer) -> list[list[str | None]]:
        while not answer.sqlstate and (heard := await self._next())[0] not in b"ZHW":
            answer = with_message(answer, *heard)
        if answer.sqlstate:
            error = SourceError(f"the publisher reports: {answer.message}")
            error.sqlstate = answer.sqlstate
            raise error
        self._is_copying = heard[0] != ord("Z")
        return [list(row) for row in answer.rows]


@asynccontextmanager
async def failing_as_source() -> AsyncIterator[None]:
    try:
        yield
    except (OSError, trio.BrokenResourceError, trio.ClosedResourceError, postgres_client.RefusedError) as error:
        raise SourceError(f"the connection to the publisher was lost: {error}") from None


class Subscription(Subject):
    """A subscription applies several transactions, each exactly once.  The rival writes at the source, and to a column of the copy."""

    name = "subscription"
    modules = ("dsdb.jobs.subscriptions", CLAIMS)
    jobs = (Subscriptions,)
    replaced_s = ADOPTED_S
    skipped = (*OF_ALL_JOBS, "Subscriptions.rows", "_attempt")
    enable = "ALTER SUBSCRIPTION s ENABLE"

    def install(self, patch: pytest.MonkeyPatch) -> None:
        patch.setattr(publishers, "open_link", self.open_link)

    @asynccontextmanager
    async def open_link(self, conninfo: str, **parameters: str) -> AsyncIterator[SimLink]:
        # The source's node goes on while that of the subscription is paused.
        cluster, own = self.cluster, self.steps.current_host()
        source = [host for host in cluster.members if host is not own and host is not cluster.struck][-1]
        async with failing_as_source():
            wire = postgres_client.Client(await cluster.hosts.network.host(OTHERS).connect(source.address))
        try:
            async with failing_as_source():
                await wire.open(user="root", database="source", replication=parameters["replication"])
            yield SimLink(wire, self.steps)
        finally:
            wire.stream.close()

    async def at_source(self, *texts: str) -> None:
        async with self.cluster.client(database="source") as client:
            for text in texts:
                await client.run(text)

    async def set_up(self, cluster: Cluster) -> None:
        self.cluster, self.written, self.toucher = cluster, ROUNDS, Toucher([1, ROWS])
        await cluster.run("CREATE DATABASE source", *SOURCE[:2], "ALTER TABLE items ADD touched int NOT NULL DEFAULT 0")
        await self.at_source(*SOURCE)
        options = "create_slot = false, enabled = false"
        await cluster.run(f"CREATE SUBSCRIPTION s CONNECTION 'host=127.0.0.1 port=1' PUBLICATION p WITH ({options})")
        await self.prepare(cluster)
        await self.at_source(*[NEXT_ROUND.format(round) for round in range(1, ROUNDS + 1)])

    async def prepare(self, cluster: Cluster) -> None:
        await cluster.run(self.enable)
        await cluster.wait_for("SELECT count(*) = 1 FROM journal")
        await cluster.wait_for(f"SELECT count(*) = {ROWS} FROM items")
        await cluster.run("ALTER SUBSCRIPTION s DISABLE")
        await trio.sleep(1)

    async def operate(self, cluster: Cluster) -> None:
        await cluster.run(self.enable)
        await self.wait_applied(cluster)

    async def wait_applied(self, cluster: Cluster) -> None:
        found = None
        with trio.move_on_after(CATCH_UP_S):
            while found not in [state_after(round) for round in range(self.written, ROUNDS + 2)]:
                await trio.sleep(0.5)
                async with cluster.client() as client:
                    with trio.move_on_after(5):
                        self.check_state(found := (await client.ask(STATE)).rows)
            return
        raise Violation(f"the subscription stays at {found}: {await cluster.run('TABLE system.subscriptions')}")

    def check_state(self, found: list[tuple[str | None, ...]]) -> None:
        if found and found not in [state_after(round) for round in range(ROUNDS + 2)]:
            raise Violation(f"the copy has {found}, which the source never had")

    async def rival(self, cluster: Cluster) -> None:
        await self.at_source(NEXT_ROUND.format(ROUNDS + 1))
        self.written = ROUNDS + 1
        await cluster.wait_for(f"SELECT count(*) = {ROWS} FROM items")
        await self.toucher.run(cluster)

    async def cancel(self, cluster: Cluster) -> None:
        await cluster.run("ALTER SUBSCRIPTION s DISABLE", self.enable)

    async def check(self, cluster: Cluster) -> None:
        await self.wait_applied(cluster)
        await trio.sleep(2)
        if (found := await cluster.run(STATE)) != state_after(self.written):
            raise Violation(f"the copy has moved on to {found}")
        await self.toucher.check(cluster)
        await cluster.run("ALTER SUBSCRIPTION s DISABLE")
        await cluster.wait_for("SELECT count(*) = 1 AND NOT bool_or(active) FROM pg_replication_slots")


class FirstCopy(Subscription):
    """The same while the subscription copies its tables, which appear one after the other."""

    name = "first copy of a subscription"
    skipped = (*Subscription.skipped, "Claim", "_begin_epoch", "confirm a position", "BeginTxn", "LockedRead", "call ")

    async def prepare(self, cluster: Cluster) -> None:
        """Leave the copy to the operation."""

    def check_state(self, found: list[tuple[str | None, ...]]) -> None:
        states = [state_after(round)[0] for round in range(ROUNDS, ROUNDS + 2)]
        if any(value not in (None, *[state[at] for state in states]) for row in found for at, value in enumerate(row)):
            raise Violation(f"the copy has {found}, which the source never had")


SUBJECTS = (Publication, Subscription, FirstCopy)
