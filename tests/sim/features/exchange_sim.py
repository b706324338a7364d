"""Generated queries as graphs of stages, on three to six whole nodes: first in peace, then each with a fault in the middle of its graph.

    python -m tests.sim.features.exchange_sim --seed N [--minutes M]

Chance decides between broadcasts, repartitions and later joins, the shares of the nodes, and how few rows make a slice or a file.
A query may follow writes of its own transaction, read the past, or be the source of a write.  One reads a bank while others move money.

Invariants:
- A graph gives the answer of `distribute = never`, or under a fault an error that says to try again.  Of full disks, only
  the gateway's may fail it.  Gathering needs the disks of the leaseholders too.  It follows graphs that broke off, and serves
  statements without a graph.
- Without a fault a graph breaks off only because a range has moved, and fails only for a value that can fail.  The query would hide
  both, as it then gathers its tables.
- The reads of a graph count in a serializable transaction.
- Once a query has ended, in any way, no node keeps its rows, memory or files: at once, or after a fault within ORPHANS_S.
"""

import errno
import logging
import random
import weakref
from collections import Counter
from collections.abc import Awaitable, Callable
from contextlib import aclosing, nullcontext, suppress
from pathlib import Path
from typing import Any, NamedTuple

import trio

from dsdb.flow import exchange, gather, graph, task
from dsdb.flow.local_scan import ReadIndexSource
from dsdb.flow.shares import NodeSpeeds
from dsdb.kv.errors import KvError, NotLeaseholder, RangeKeyMismatch, RangeNotFound
from dsdb.node.node_config import QUERY_BYTES
from dsdb.sql.duckdb.runtime import spool
from dsdb.sql.errors import DiskFullError, OutOfMemoryError, SerializationError, SqlError
from dsdb.sql.plan import strategy
from dsdb.sql.plan.exchanges import builder, early_groups, printing, sizes
from dsdb.sql.plan.exchanges import queries as exchange_queries
from dsdb.sql.ports.transactions import ExchangeBrokenError
from dsdb.sql.resources.memory_budget import ACCOUNT, Account, clear_frames
from dsdb.sql.types.sql_type import TypeName
from tests.checkers.history import Violation
from tests.differential import small_sizes
from tests.differential.difference import difference
from tests.differential.peers import Outcome, spelled
from tests.differential.planner_queries import PlannerQueries
from tests.differential.queries import Query
from tests.differential.schemas import Schemas
from tests.node.hosts import Host
from tests.sim.features import feature_search
from tests.sim.features.exchange_queries import OF_SESSION, READER, SETTINGS, ExchangeQueries, ExchangeTables
from tests.sim.nodes import node_sim
from tests.sim.nodes.clients.node_clients import Model, all_rows
from tests.sim.nodes.clients.sql_clients import Session
from tests.sim.nodes.node_faults import MEMBERS, Faults
from tests.sim.nodes.node_merges import MERGES
from tests.sim.nodes.node_sim import Simulation
from tests.sim.simulated_time import freezer

log = logging.getLogger("sim")

CANCEL, PAUSE, FULL_DISK, SPLIT = "cancel", "pause", "full disk", "split"
FAULTS = (CANCEL, PAUSE, FULL_DISK, SPLIT, MERGES, MEMBERS, "crash", "power", "partition", "one-way in", "link", "resets", "storm")
QUERIES, STRUCK_QUERIES = 40, 10
QUERY_S = 60.0
"""Simulated time within which a query ends, whatever the fault."""
HELD_S, MERGING_S = 12.0, 1.0
"""How long a task may wait for the end of a fault, and how long nodes merge ranges in one."""
RELEASED_S = 0.5
ORPHANS_S = 2 * exchange.CHECK_S + 5
TRY_AGAIN = ("40001", "40003", "57P03")
MOVING = ("has left the nodes", "has not applied")
"""Parts of the errors for a replica that has gone, and for a new one that still lags."""
DISK_FULL = "53100"
ACCOUNTS, BALANCE = 24, 100
BANK = (
    "CREATE TABLE bank (id INT PRIMARY KEY, branch INT, balance INT)",
    f"INSERT INTO bank SELECT id, id % 5, {BALANCE} FROM generate_series(0, {ACCOUNTS - 1}) AS id",
    "ALTER TABLE bank SPLIT AT VALUES (8), (16)",
)
BANK_SUM = Query(
    "SELECT sum(total), sum(accounts), sum(differing) FROM (SELECT sum(a.balance) AS total, count(*) AS accounts, "
    "count(*) FILTER (WHERE a.balance <> b.balance) AS differing FROM bank a JOIN bank b ON a.id + 1 = b.id + 1 GROUP BY b.branch) AS sums"
)
SPLIT_TABLES = ("plain", "parted_0", "parted_2", "guarded", "bank")


class Case(NamedTuple):
    """A query, and the statements before it in a transaction that is rolled back.  may_fail: it has expressions that fail for some rows."""

    query: Query
    before: tuple[str, ...] = ()
    may_fail: bool = False

    def __str__(self) -> str:
        return "; ".join([*self.before, self.query.over()])


class ExchangeSimulation(Simulation):
    """One run."""

    queries, struck_queries = QUERIES, STRUCK_QUERIES

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.events = self.model.events
        self.tables = ExchangeTables(self.seed)
        self.schema_tables = Schemas(str(self.seed), rows_max=30).make()[:2]
        self.distribute = ("auto", "always")[self.seed // 2 % 2]
        """With `auto` every query counts as large, and nodes reuse their graphs."""
        self.past = ""
        """A timestamp before the last changes of the tables."""
        self.choices = random.Random()
        """Decides how a query runs.  Each run of a query seeds it."""
        self.failures: list[tuple[type[Exception], str, bool]] = []
        """Of the graphs of the running query: the kind and text of each error, and whether a move of a range explains it."""
        self.on_step: Callable[[Host], Awaitable[None]] | None = None
        """Is called when a host begins or ends a task, begins to read a range, or gives a batch to a task."""
        self.tasks: dict[str, list[trio.lowlevel.Task]] = {}
        """By host: the root of its node, and the client that uses it."""
        self.spools: weakref.WeakSet[spool.Spool] = weakref.WeakSet()
        self.full_directory: Path | None = None
        self.has_gathering_lacked_room = False

    async def run(self) -> Model:
        self.vary_graphs()
        self.watch_graphs()
        async with trio.open_nursery() as self.nursery:
            await self.set_up_tables()
            answered = [await self.compare(number) for number in range(self.queries)]
            await self.check_write_skew()
            faults, good = Faults(self), [each for each in answered if not each[1].sqlstate]
            bank = Case(BANK_SUM), await self.ask(self.hosts[0], Case(BANK_SUM), "never")
            for _ in range(self.struck_queries):
                await self.strike(faults, *(bank if self.chance.random() < 0.3 else self.chance.choice(good)))
            await self.check_nothing_is_kept(ORPHANS_S, "the faults")
            self.nursery.cancel_scope.cancel()
        return self.model

    async def live(self, host: Host, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        self.tasks[host.name] = [trio.lowlevel.current_task()]
        await super().live(host, task_status=task_status)

    async def set_up_tables(self) -> None:
        for _ in range(node_sim.HOSTS):
            await self.add_host()
        await self.set_up()
        made = [text for table in self.schema_tables for text in (table.create(), *table.insert(table.rows), *table.split())]
        for text in (*self.tables.statements(), *made, *BANK):
            await self.patiently(0, text)
        while len(self.hosts) < self.mix.hosts:
            await self.add_host()
        await trio.sleep(self.chance.choice((0, 5)))
        for table in ("plain", "parted_1", "guarded", "bank"):
            await self.patiently(0, f"ALTER TABLE {table} SCATTER")
        if self.chance.random() < 0.8:
            await self.patiently(0, "ANALYZE")
        self.past = str(await parts_of(self.hosts[0]).transactions.begin().read_timestamp())
        for text in ExchangeQueries(self.seed, self.tables).changes():
            await self.patiently(0, text)

    # ---- What the run changes and sees of the product ----

    def vary_graphs(self) -> None:
        choices, wrap = self.choices, self.hooks.wrap
        for name in ("scan_cost", "broadcast_cost", "repartition_cost"):
            wrap(sizes.Sizes, name, lambda _: lambda *_: choices.choice((1.0, 1e3, 1e9)) * choices.random())
        least = (0, 0, 0, 10, 30, 1_000)
        wrap(strategy, "Thresholds", lambda _: lambda *_: builder.Thresholds(choices.choice(least[:-1]), choices.choice(least)))
        # The real speeds would make the run depend on the machine.
        wrap(NodeSpeeds, "weight", lambda _: lambda *_, **__: choices.choice((1.0, 1.0, 0.5, 0.125)))
        for module, name, value in (
            *[(graph, name, 6) for name in ("SCANNED_ROWS_MIN", "RECEIVED_ROWS_MIN")],
            *[(strategy, name, -1) for name in ("LARGE_ROWS_MIN", "GATHERED_ROWS_MAX")],
            (strategy, "GATHERED_SHARE_MAX", 1e9),
            (exchange, "SPREAD_RUN_ROWS", 1),
            (sizes, "KEY_SHARE_MAX", 1.0),
            (exchange_queries, "EQUAL_ROWS_MIN", 0.2),
            (early_groups, "WIDE_KEYS_BYTES", 0),
            (early_groups, "FINER_TIMES_MAX", 1e9),
            (task, "LARGE_ROWS_MIN", 0),
            (printing, "GAPS_ROWS_MIN", 0),
        ):
            wrap(module, name, lambda _, value=value: value)

    def choose_sizes(self, name: str) -> None:
        """Decide how the next query runs."""
        self.choices.seed(f"{self.seed} {name}")
        memory_bytes, returned_bytes = self.choices.choice((100, 1_000, 1 << 20, 1 << 20)), self.choices.choice((0, 100, 1 << 20))
        self.hooks.wrap(task, "MEMORY_PART", lambda _: QUERY_BYTES // memory_bytes)
        for module in (task, graph):
            self.hooks.wrap(module, "RETURNED_BYTES_MAX", lambda _: returned_bytes)

    def watch_graphs(self) -> None:
        def run_graph(original: Any) -> Any:
            async def wrapped(runner: graph.GraphRunner, planned: Any, *rest: Any) -> Any:
                self.events.update({f"exchange: {each.kind.value}" for stage in planned.stages for each in stage.exchanges})
                self.events["exchange: very common keys"] += any("CASE" in each.bucket_sql for s in planned.stages for each in s.exchanges)
                try:
                    results = await original(runner, planned, *rest)
                except (ExchangeBrokenError, SqlError) as error:
                    cause = error.__cause__
                    has_moved = isinstance(cause, KvError) and isinstance(cause.detail, NotLeaseholder | RangeKeyMismatch | RangeNotFound)
                    self.failures.append((type(error), str(error), has_moved or any(each in str(error) for each in MOVING)))
                    self.events[f"graph: {type(error).__name__}"] += 1
                    raise
                self.events["graph: finished"] += 1
                return results

            return wrapped

        def run_task(original: Any) -> Any:
            async def wrapped(runner: task.TaskRunner, request: task.TaskRequest) -> Any:
                await self.step(runner.duckdb)
                reply = await original(runner, request)
                await self.step(runner.duckdb)
                return reply

            return wrapped

        def batches(original: Any) -> Any:
            async def wrapped(kept: exchange.KeptRows, request: exchange.FetchRequest) -> Any:
                async with aclosing(original(kept, request)) as found:
                    async for batch in found:
                        yield batch
                        await self.step(kept._duckdb)

            return wrapped

        def download(original: Any) -> Any:
            async def wrapped(*arguments: Any) -> Any:
                try:
                    async with aclosing(original(*arguments)) as outputs:
                        async for output in outputs:
                            yield output
                except DiskFullError:
                    self.has_gathering_lacked_room = True
                    raise

            return wrapped

        def scan_snapshot(original: Any) -> Any:
            async def wrapped(source: ReadIndexSource, *arguments: Any, **options: Any) -> Any:
                await self.step(source._store)
                return await original(source, *arguments, **options)

            return wrapped

        def take(original: Any) -> Any:
            def wrapped(own: spool.Spool, size: int, *, in_memory: bool) -> bool:
                self.spools.add(own)
                return bool(original(own, size, in_memory=in_memory and own.directory != self.full_directory))

            return wrapped

        def query(original: Any) -> Any:
            begun = weakref.WeakSet[object]()

            async def wrapped(own: Any, tables: Any) -> Any:
                is_first = own not in begun
                begun.add(own)
                if is_first and own.is_divisible and self.choices.random() < 0.15:
                    self.events["task: smaller parts"] += 1
                    raise OutOfMemoryError("DuckDB lacks memory")
                return await original(own, tables)

            return wrapped

        self.hooks.wrap(task._Task, "_query", query)
        self.hooks.wrap(graph.GraphRunner, "run", run_graph)
        self.hooks.wrap(task.TaskRunner, "run", run_task)
        self.hooks.wrap(exchange.KeptRows, "batches", batches)
        self.hooks.wrap(gather.Gatherer, "_download", download)
        self.hooks.wrap(ReadIndexSource, "scan_snapshot", scan_snapshot)
        self.hooks.wrap(spool.Spool, "take", take)
        self.hooks.wrap(spool, "check_room", lambda _: self.check_room)

    async def step(self, part: object) -> None:
        """Let the work of a node take some time, in which a fault can strike.  part: its store, or its DuckDB."""
        for host in self.hosts:
            if self.on_step is not None and host.is_up and part in (parts_of(host).store, parts_of(host).duckdb):
                await self.on_step(host)
        await trio.sleep(self.choices.choice((0, 0, 0.001, 0.02)))

    def check_room(self, directory: Path, size: int, more: int) -> None:
        self.events["batches in files"] += 1
        if directory == self.full_directory:
            raise OSError(errno.ENOSPC, "No space left on device")

    # ---- Queries ----

    def draw(self, number: int) -> Case:
        seed = f"{self.seed}.{number}"
        chance, queries = random.Random(f"case {seed}"), ExchangeQueries(seed, self.tables)
        match chance.choice(("alone", "alone", "alone", "policy", "own writes", "own writes", "past", "copy", "planner", "session")):
            case "session":
                # A seed repeats one query, so that a node meets the graph that it has made for other values.
                noted = f"INSERT INTO copied (j, x) VALUES ({chance.randrange(8)}, extract(epoch FROM now())::text)"
                query = Query(OF_SESSION[self.seed % len(OF_SESSION)].format(chance.randint(3, 4)))
                return Case(query, ("BEGIN", noted, *[f"SET {each}" for each in chance.sample(SETTINGS, 3)]))
            case "planner":
                return Case(PlannerQueries(seed, {table.name: table.columns for table in self.schema_tables}).make(), may_fail=True)
            case "policy":
                return Case(queries.make(), (f"SET ROLE {READER}",))
            case "own writes":
                return Case(queries.make(), ("BEGIN", *queries.changes()))
            case "past":
                return Case(queries.make(), (f"BEGIN AS OF SYSTEM TIME '{self.past}'",))
            case "copy":
                write, query = queries.copy()
                return Case(query, ("BEGIN", *queries.changes()[: chance.choice((0, 2))], write))
            case _:
                return Case(queries.make())

    async def ask(self, host: Host, case: Case, distribute: str) -> Outcome:
        """Run a case in a session of its own.  Raises Violation if it does not end."""
        assert host.node is not None
        session = Session(host.node, statement_s=QUERY_S)
        ACCOUNT.set(Account(parts_of(host).sessions.memory))
        try:
            with trio.move_on_after(QUERY_S):
                for text in ("SET lock_timeout = 0", "SET executor = engine", f"SET distribute = {distribute}", *case.before):
                    await session.run(text)
                (statement,) = session.executor.prepare(case.query.over())
                result = await session.executor.run(session.state, statement, [])
                types = [column.type for column in result.columns]
                rows = tuple(tuple(map(spelled, row, types)) for row in await all_rows(result))
                return case.query.comparable(Outcome(types=tuple[TypeName, ...](each.name for each in types), rows=rows))
            raise Violation(f"a query has not ended after {QUERY_S:g} s: {case}")
        except SqlError as error:
            clear_frames(error)
            return Outcome(sqlstate=error.sqlstate, message=str(error))
        finally:
            with trio.move_on_after(QUERY_S if host.is_up else 0, shield=True):
                await session.end()

    async def compare(self, number: int) -> tuple[Case, Outcome]:
        """Run a query without faults, with and without a graph.  Return it and its answer.  Raises Violation."""
        case, host = self.draw(number), self.chance.choice([*self.hosts, *self.hosts[-1:] * len(self.hosts)])
        log.info("query %d at %s: %s", number, host.name, case)
        expected = await self.ask(host, case, "never")
        if expected.sqlstate:
            log.info("it fails without a graph: %s", expected.message)
            self.events[f"no answer: {expected.sqlstate}"] += 1
            return case, expected
        self.choose_sizes(str(number))
        self.failures, finished = [], self.events["graph: finished"]
        found, about = await self.ask(host, case, self.distribute), f"query {number} (e is {self.tables.key_type}): {case}"
        for kind, text, has_moved in self.failures:
            if not has_moved and not (case.may_fail and getattr(kind, "sqlstate", "").startswith(("21", "22"))):
                raise Violation(f"a graph has failed without a cause: {kind.__name__}: {text}\n  {about}")
        if why := difference(expected, found, case.query.order):
            raise Violation(f"a graph gives another answer: {why}\n  {about}")
        self.events["query: by a graph" if self.events["graph: finished"] > finished else "query: without a graph"] += 1
        self.events["query: no rows"] += not found.rows
        await self.check_nothing_is_kept(RELEASED_S, about)
        return case, expected

    async def check_write_skew(self) -> None:
        """Two transactions read the bank by graphs, and each changes an account.  Raises Violation if both commit."""
        sessions = [Session(host.node, statement_s=QUERY_S) for host in self.chance.sample(self.hosts, 2) if host.node is not None]
        for session in sessions:
            for text in ("SET executor = engine", "SET distribute = always", "BEGIN ISOLATION LEVEL SERIALIZABLE", BANK_SUM.text):
                await session.run(text)
        with suppress(SerializationError):
            for session, account in zip(sessions, self.chance.sample(range(ACCOUNTS), 2)):
                for text in ("SET executor = rows", f"UPDATE bank SET balance = balance + 1 WHERE id = {account}", "COMMIT"):
                    await session.run(text)
            raise Violation("two transactions have each missed the write of the other")
        for session in sessions:
            await session.end()

    async def check_nothing_is_kept(self, within_s: float, after: str) -> None:
        """Raises Violation.  The garbage collector is off, so rows in a cycle of references count as kept."""
        end = trio.current_time() + within_s
        while kept := [found for host in self.hosts for found in self.kept_by(host)]:
            if trio.current_time() > end:
                raise Violation(f"{', '.join(kept)} after {after}")
            await trio.sleep(within_s / 20)

    def kept_by(self, host: Host) -> list[str]:
        parts = parts_of(host)
        directory = parts.duckdb.spill_directory
        counts = {
            "stages": len(parts.kept_rows),
            "spools": sum(each.directory == directory for each in self.spools),
            "bytes of its budget": parts.sessions.memory.taken_bytes,
            "files": len(list(directory.iterdir())),
        }
        return [f"{host.name} keeps {count} {name}" for name, count in counts.items() if count]

    # ---- Faults ----

    async def strike(self, faults: Faults, case: Case, expected: Outcome) -> None:
        """Run a query, with a fault at one of its steps.  Raises Violation."""
        chance, kind = self.chance, self.chance.choice(self.mix.faults)
        gateway, asking, ended = chance.choice(self.hosts), trio.CancelScope(), trio.Event()
        steps, working = chance.randint(1, chance.choice((4, 15, 40))), list[Host]()
        is_due, is_over, about = trio.Event(), trio.Event(), f"{kind} in {case}"

        async def on_step(host: Host) -> None:
            working.append(host)
            if len(working) == steps:
                is_due.set()
                # Ranges move more slowly than such small tasks run.
                with trio.move_on_after(0 if kind == FULL_DISK else chance.choice((0, HELD_S, HELD_S))):
                    await is_over.wait()

        async def ask() -> None:
            self.tasks[gateway.name][1:] = [trio.lowlevel.current_task()]
            own_directory = parts_of(gateway).duckdb.spill_directory
            with asking:
                found = await self.ask(gateway, case, self.distribute)
                self.events[f"under faults: {found.sqlstate or 'right answer'}"] += 1
                may_lack_room = kind == FULL_DISK and (self.full_directory == own_directory or self.has_gathering_lacked_room)
                is_excused = found.sqlstate in TRY_AGAIN or (found.sqlstate == DISK_FULL and may_lack_room)
                if not is_excused and (why := difference(expected, found, case.query.order)):
                    raise Violation(f"a graph gives another answer: {why}\n  {about}")
            is_due.set()
            ended.set()

        async def die_with_gateway(died: trio.Event) -> None:
            await died.wait()
            asking.cancel()

        if kind in (CANCEL, FULL_DISK):
            await self.check_nothing_is_kept(ORPHANS_S, "a fault")
        self.on_step, self.failures, self.has_gathering_lacked_room = on_step, [], False
        self.choose_sizes(str(chance.random()))
        async with trio.open_nursery() as nursery:
            nursery.start_soon(die_with_gateway, gateway.died)
            for _ in range(2 if case.query is BANK_SUM else 0):
                nursery.start_soon(self.move_money)
            nursery.start_soon(ask)
            await is_due.wait()
            host = chance.choice([*working[-1:], chance.choice(self.hosts)])
            log.info("%s of %s, with a query at %s: %s", kind, host.name, gateway.name, case)
            self.events[f"fault: {kind}"] += not ended.is_set()
            await self.fault(faults, kind, host, asking, ended.wait)
            self.heal()
            is_over.set()
            await ended.wait()
            nursery.cancel_scope.cancel()
        if kind in (CANCEL, FULL_DISK):
            await self.check_nothing_is_kept(RELEASED_S, about)

    async def fault(self, faults: Faults, kind: str, host: Host, asking: trio.CancelScope, ended: Callable[[], Awaitable[None]]) -> None:
        if kind == CANCEL:
            asking.cancel()
        elif kind == FULL_DISK:
            self.full_directory = parts_of(host).duckdb.spill_directory
            await ended()
            self.full_directory = None
        elif kind == PAUSE:
            paused = list(self.tasks[host.name])
            for root in paused:
                freezer().freeze(root)
            await trio.sleep(self.chance.choice((0.5, 4, ORPHANS_S)))
            for root in paused:
                freezer().thaw(root)
        elif kind == SPLIT:
            for table in self.chance.sample(SPLIT_TABLES, 3):
                await self.patiently(self.hosts.index(host), f"ALTER TABLE {table} SPLIT AT VALUES ({self.chance.randrange(ACCOUNTS)})")
        elif kind == MERGES:
            for pause_s in (MERGING_S, 0):
                await faults.strike(kind, host)
                await trio.sleep(pause_s)
        else:
            await faults.strike(kind, host)

    async def move_money(self) -> None:
        """Move money between accounts through any host, until cancelled."""
        while True:
            host, (one, other) = self.chance.choice(self.hosts), self.chance.sample(range(ACCOUNTS), 2)
            self.nursery.start_soon(self.transfer, host, one, other)
            await trio.sleep(self.chance.choice((0.005, 0.05, 0.5)))

    async def transfer(self, host: Host, one: int, other: int) -> None:
        async def write() -> None:
            assert host.node is not None
            text = f"UPDATE bank SET balance = balance + CASE id WHEN {one} THEN 7 ELSE -7 END WHERE id IN ({one}, {other})"
            with suppress(SqlError):
                await Session(host.node, statement_s=QUERY_S).run(text)
                self.events["transfers"] += 1
            nursery.cancel_scope.cancel()

        if host.is_up:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(write)
                await host.died.wait()
                nursery.cancel_scope.cancel()


def parts_of(host: Host) -> Any:
    assert host.node is not None
    return host.node.parts


def simulate(
    seed: int, events: Counter[str] | None = None, faults: tuple[str, ...] = FAULTS, queries: int = QUERIES, struck: int = STRUCK_QUERIES
) -> Model:
    """Run one seed: some queries without faults, and `struck` with one.  Raises Violation."""
    chance, kind = random.Random(f"cluster {seed}"), type("Run", (ExchangeSimulation,), {"queries": queries, "struck_queries": struck})
    with small_sizes.small_sizes(seed) if chance.random() < 0.3 else nullcontext():
        return node_sim.simulate(seed, 0.1, faults, clients=("count",), events=events, kind=kind, hosts=chance.choice((3, 3, 4, 5, 6)))


if __name__ == "__main__":
    feature_search.main("exchange_sim", simulate)
