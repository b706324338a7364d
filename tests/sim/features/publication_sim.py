"""A consumer of a replication slot in the simulation of whole nodes, beside writers, splits, moving leases and dying nodes.

    python -m tests.sim.features.publication_sim --seed N [--search MINUTES]

Each transfer changes two accounts, counts up their versions, and adds a row to a journal.  The consumer connects to any node, and to
another one after each failure.  A second consumer follows the journal and a table that gets batches of rows.  It also stops within
transactions, and resumes as Debezium does.

Invariants:
- Each transaction of the stream is exactly one transfer, so the copy always balances.
- The versions of an account arrive in order, without a gap or a repetition.
- Each acknowledged transfer arrives before the stream passes a position that was taken after it.
- In the end, the copy equals the tables.
- The second consumer gets each row once, at rising positions.
"""

import itertools
from collections import Counter
from contextlib import suppress

import trio

from dsdb.sql.errors import SqlError
from dsdb.sql.types.builtin.pg_lsn import lsn_number
from tests.checkers.history import Violation
from tests.node.hosts import Host
from tests.publishing.consumer import Consumer, RefusedError, Transaction, connect
from tests.publishing.resuming_consumer import ResumingConsumer
from tests.sim.features import feature_search
from tests.sim.nodes import node_sim
from tests.sim.nodes.clients.node_clients import Model
from tests.sim.nodes.clients.sql_clients import Session
from tests.sim.nodes.node_faults import Faults
from tests.sim.nodes.node_sim import Simulation

FAULTS = ("crash", "power", "partition", "link", "delays", "resets", "transfer", "storm", "wall clock")
ACCOUNTS = 12
SILENCE_S = 8.0
"""After this the consumer takes its node for dead."""
CATCH_UP_S = 90.0
BATCH_ROWS = (2, 30, 120, 130, 400)
EXPECTED = ("08006", "40001", "40003", "55006", "55P03", "57P01", "57P03")


class PublicationSimulation(Simulation):
    """One run."""

    async def run(self) -> Model:
        self.consumer, self.ids = Consumer({"accounts": ("id",), "journal": ("id",)}), itertools.count(1)
        self.versions = dict.fromkeys(range(ACCOUNTS), 0)
        self.awaited: dict[int, int] = {}
        """For each acknowledged transfer that has not arrived, a position that was taken after it."""
        self.arrived: set[int] = set()
        self.has_begun = trio.Event()
        """Set when the consumer has begun its first stream."""
        async with trio.open_nursery() as self.nursery:
            for _ in range(node_sim.HOSTS):
                await self.add_host()
            await self.create_tables()
            async with trio.open_nursery() as consuming:
                consuming.start_soon(self.consume)
                consuming.start_soon(self.resume)
                async with trio.open_nursery() as writers:
                    for host in self.hosts:
                        writers.start_soon(self.write, host)
                    writers.start_soon(self.split)
                    writers.start_soon(self.write_batches)
                    await Faults(self).run()
                    await self.kill_sender()
                    writers.cancel_scope.cancel()
                await self.check_copy()
                await self.check_resumed()
                consuming.cancel_scope.cancel()
            self.nursery.cancel_scope.cancel()
        return self.model

    async def create_tables(self) -> None:
        await self.patiently(0, "CREATE TABLE accounts (id INT PRIMARY KEY, balance INT, version INT)")
        await self.patiently(0, "CREATE TABLE journal (id INT PRIMARY KEY)")
        await self.patiently(0, f"INSERT INTO accounts VALUES {', '.join([f'({number}, 0, 0)' for number in range(ACCOUNTS)])}")
        await self.set_up()
        await self.patiently(0, "CREATE PUBLICATION p FOR TABLE accounts, journal")
        await self.patiently(0, "SELECT pg_create_logical_replication_slot('s', 'pgoutput')")
        await self.patiently(0, "CREATE TABLE batches (id INT PRIMARY KEY)")
        await self.patiently(0, "CREATE PUBLICATION q FOR TABLE journal, batches")
        await self.patiently(0, "SELECT pg_create_logical_replication_slot('r', 'pgoutput')")
        self.resuming = ResumingConsumer(lambda: self.open(self.any_host()), "r", "q")
        self.consumer.tables["accounts"] = [{"id": str(number), "balance": "0", "version": "0"} for number in range(ACCOUNTS)]

    async def kill_sender(self) -> None:
        """Let the consumer's node lose power, while the writers go on."""
        with trio.fail_after(CATCH_UP_S):
            await self.has_begun.wait()
        host = self.sender
        self.kill(host, is_silent=True)
        await trio.sleep(3)
        await self.start(host)

    # ---- Writers ----

    async def write(self, host: Host) -> None:
        while True:
            await trio.sleep(self.chance.uniform(0, 0.3))
            if host.is_up and host.node is not None:
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(self.transfer, Session(host.node, statement_s=120), host.died, nursery.cancel_scope)
                    await host.died.wait()
                    nursery.cancel_scope.cancel()

    async def transfer(self, session: Session, died: trio.Event, scope: trio.CancelScope) -> None:
        number, accounts = next(self.ids), sorted(self.chance.sample(range(ACCOUNTS), 2))
        try:
            await session.run(f"BEGIN ISOLATION LEVEL {self.chance.choice(('SERIALIZABLE', 'READ COMMITTED'))}")
            for account, amount in zip(accounts, (number, -number)):
                await session.run("UPDATE accounts SET balance = balance + $1, version = version + 1 WHERE id = $2", amount, account)
            await session.run("INSERT INTO journal VALUES ($1)", number)
            await trio.sleep(self.chance.choice((0, 0, 0.5)))
            await session.run("COMMIT")
            self.awaited[number] = lsn_number((await session.run("SELECT pg_current_wal_lsn()"))[0][0])
        except SqlError as error:
            if error.sqlstate not in EXPECTED and not died.is_set():
                raise Violation(f"{error.sqlstate} {error}") from error
        finally:
            if not died.is_set():
                await session.end()
        scope.cancel()

    async def write_batches(self) -> None:
        for first in itertools.count(1_000_000, 1_000):
            await trio.sleep(self.chance.uniform(0, 1.5))
            if (host := self.any_host()).is_up and host.node is not None:
                rows = ", ".join([f"({first + number})" for number in range(self.chance.choice(BATCH_ROWS))])
                with trio.move_on_after(2), suppress(SqlError):
                    await node_sim.execute(host.node, f"INSERT INTO batches VALUES {rows}")

    async def split(self) -> None:
        for table, key in (("accounts", 4), ("journal", 10), ("accounts", 8), ("journal", 40)):
            await trio.sleep(self.chance.uniform(0.5, 2))
            if (host := self.chance.choice(self.hosts)).is_up and host.node is not None:
                with trio.move_on_after(1):
                    try:
                        await node_sim.execute(host.node, f"ALTER TABLE {table} SPLIT AT VALUES ({key})")
                    except SqlError:
                        continue
                    self.model.events["splits beside the stream"] += 1

    # ---- The consumers ----

    def any_host(self) -> Host:
        return self.chance.choice([host for host in self.hosts if host.is_up] or self.hosts)

    async def resume(self) -> None:
        resuming = self.resuming
        while True:
            await trio.sleep(0.2)
            # Debezium repeats its first transaction, so it must get past that one in a single run.
            least = 0 if resuming.committed else max(BATCH_ROWS)
            if not resuming.committed:
                resuming.changes.clear()
            with trio.move_on_after(SILENCE_S) as scope, suppress(OSError, trio.BrokenResourceError):
                resuming.on_message = lambda: setattr(scope, "deadline", trio.current_time() + SILENCE_S)
                try:
                    await resuming.follow(least + self.chance.randint(1, 300))
                    self.model.events["stops within a transaction"] += 1
                except RefusedError as error:
                    if error.args[0] not in EXPECTED:
                        raise Violation(f"the stream has ended with {error}") from error

    async def check_resumed(self) -> None:
        """Write one more row, which the second consumer gets last."""
        await self.patiently(0, "INSERT INTO batches VALUES (0) ON CONFLICT DO NOTHING")
        rows = Counter([row[0] for row in await self.patiently(0, "TABLE journal UNION ALL TABLE batches")])
        with trio.move_on_after(CATCH_UP_S):
            while 0 not in self.resuming.inserted:  # noqa: ASYNC110 (no event to wait for)
                await trio.sleep(0.2)
        got, positions = Counter(self.resuming.inserted), [position for position, _ in self.resuming.changes]
        if got != rows:
            raise Violation(f"of {rows.total()} rows, {(rows - got).total()} have not arrived and {(got - rows).total()} have come twice")
        if positions != sorted(set(positions)):
            raise Violation("the positions of the changes do not rise")

    async def consume(self) -> None:
        while True:
            await trio.sleep(0.2)
            host, connection = self.any_host(), None
            with trio.move_on_after(SILENCE_S) as scope:
                try:
                    connection = await self.open(host)
                    await self.consumer.start(connection, "s")
                    self.sender = host
                    self.has_begun.set()
                    self.model.events["streams begun"] += 1
                    while True:
                        scope.deadline = trio.current_time() + SILENCE_S
                        self.check(await self.consumer.next())
                except RefusedError as error:
                    if error.args[0] not in EXPECTED:
                        raise Violation(f"the stream has ended with {error}") from error
                except OSError, trio.BrokenResourceError:
                    pass
            if connection is not None:
                await trio.aclose_forcefully(connection.stream)

    async def open(self, host: Host):
        try:
            return await connect(self.network, host.address, replication="database")
        except AssertionError as error:
            raise RefusedError("57P03") from error

    def check(self, transaction: Transaction | None) -> None:
        if transaction is not None:
            changes = [change.split() for change in transaction.changes if not change.startswith("relation")]
            if [words[:2] for words in changes] != [["update", "accounts"]] * 2 + [["insert", "journal"]]:
                raise Violation(f"a transaction is not one transfer: {transaction}")
            for account, _, version in [map(int, words[2].split(",")) for words in changes[:2]]:
                self.versions[account] += 1
                if version != self.versions[account]:
                    raise Violation(f"account {account} has version {version} instead of {self.versions[account]}")
            if sum([int(row["balance"] or 0) for row in self.consumer.tables["accounts"]]):
                raise Violation(f"the copy does not balance after {transaction}")
            self.arrived.add(int(changes[2][2]))
            self.model.events["transfers streamed"] += 1
        self.awaited = {number: position for number, position in self.awaited.items() if number not in self.arrived}
        if passed := [number for number, position in self.awaited.items() if position <= self.consumer.position]:
            raise Violation(f"the stream has passed transfers {passed}")

    async def check_copy(self) -> None:
        self.heal()
        await trio.sleep(node_sim.LATE_S)
        # These reads end the transactions of dead nodes.
        tables = {table: await self.patiently(0, f"TABLE {table}") for table in ("accounts", "journal")}
        end = lsn_number((await self.patiently(0, "SELECT pg_current_wal_lsn()"))[0][0])
        with trio.move_on_after(CATCH_UP_S):
            while self.consumer.position < end:  # noqa: ASYNC110 (no event to wait for)
                await trio.sleep(0.2)
        for table, rows in tables.items():
            if self.consumer.position < end or self.consumer.copy_of(table) != sorted([" ".join(map(str, row)) for row in rows]):
                raise Violation(f"the copy of {table} differs: {self.consumer.copy_of(table)}")


def simulate(seed: int, events: Counter[str] | None = None) -> Model:
    """Run one seed.  Raises Violation."""
    return node_sim.simulate(seed, 8, FAULTS, clients=("count",), events=events, kind=PublicationSimulation)


if __name__ == "__main__":
    feature_search.main("publication_sim", simulate)
