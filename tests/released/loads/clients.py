"""Runs one load on virtual nodes, and prints its outcome as JSON: `python -m tests.released.loads.clients LOAD`.

The `dsdb` that it imports may be that of any commit from version 0.5 on.
"""

import math
import os
import random
import struct
import sys
import tempfile
import threading
import traceback
from collections.abc import Callable
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path

import msgspec

from bench.scale_out.clients import query
from bench.scale_out.experiment import Experiment
from bench.scale_out.load import POSTGRES_MODE, StatementError
from bench.scale_out.virtual import meter
from bench.scale_out.virtual.cluster import Host, VirtualCluster
from bench.scale_out.virtual.machine import Socket
from bench.scale_out.virtual.wire import VirtualConnection
from tests.released.loads.load import CLIENT_STATEMENT, CLIENT_TRANSACTION, RECOVERY_S, SLOW_FROM_S, Load, Outcome

SLOW_TIMES = 30
CANCEL_REQUEST = struct.pack("!ii", 16, 80877102)
READ, UPDATE = "SELECT n FROM t WHERE id = {}", "UPDATE t SET n = n + 1 WHERE id = {}"
WARM_UP = ("ANALYZE t", *("BEGIN", READ.format(0), UPDATE.format(0), "COMMIT", READ.format(1), UPDATE.format(1)) * 3)


class Connection(VirtualConnection):
    """Also keeps the key for cancel requests, and passes on a fatal error as an answer."""

    key = b""

    def _handle(self, kind: bytes, body: bytes) -> None:
        if kind == b"K":
            self.key = body
        try:
            super()._handle(kind, body)
        except StatementError:
            self.key = b""
            self._on_answer(self)


class Run:
    """The nodes, and the record of all clients."""

    def __init__(self, load: Load, cluster: VirtualCluster) -> None:
        self.load, self.cluster, self.events = load, cluster, cluster._events
        self.chance = random.Random(load.seed)
        self.outcome = Outcome(commits=[0] * math.ceil(load.seconds))
        self.began = self.judged_from = math.inf

    def run(self) -> Outcome:
        """Create the table, connect, and let the clients work."""
        load, cluster, hosts = self.load, self.cluster, list(self.cluster._hosts.values())
        rows = load.shared_rows or load.connections * load.statements
        table = "CREATE TABLE t (id int PRIMARY KEY, n bigint)", f"INSERT INTO t SELECT id, 0 FROM generate_series(0, {rows}) id"
        query(cluster, cluster.urls[0], f"ALTER DATABASE defaultdb {POSTGRES_MODE}", *table, *WARM_UP, *load.set_up)
        settings = {name: math.ceil(1000 * seconds) for name, seconds in load.timeouts_s.items() if name.isidentifier()}
        query(cluster, cluster.urls[0], "SELECT 1", *[f"ALTER DATABASE defaultdb SET {name} = {ms}" for name, ms in settings.items()])
        cluster.sleep(5)
        clients = [Client(self, hosts[number % len(hosts)], number) for number in range(load.connections)]
        cluster.sleep(5)
        cluster.set_pace("measurement")
        self._slow_down(1)
        self.began, lost = self.events.now, self._leases_lost()
        self.judged_from = self.began + (SLOW_FROM_S + load.slow_s + RECOVERY_S if load.slow_s else 0)
        if load.slow_s:
            self.events.at(self.began + SLOW_FROM_S, partial(self._slow_down, SLOW_TIMES))
            self.events.at(self.began + SLOW_FROM_S + load.slow_s, partial(self._slow_down, 1))
        for client in clients:
            self.after(self.chance.uniform(0, load.start_s), client.begin)
        with suppress(TimeoutError):
            self.events.run_until(lambda: False, load.seconds)
        for client in clients:
            client.note_times()
        if self._leases_lost() > lost and not load.slow_s:
            self.outcome.errors["lost leases"] = self._leases_lost() - lost
        return self.outcome

    def _slow_down(self, times: float) -> None:
        for machine in self.cluster._machines:
            machine.slowdown = self.load.slowdown * times

    def _leases_lost(self) -> int:
        return sum(host.node.parts.store.leases_lost for host in self.cluster._hosts.values())

    def after(self, seconds: float, call: Callable[[], None]) -> None:
        """Call a function later."""
        self.events.at(self.events.now + seconds, call)

    def count_error(self, name: str) -> None:
        """Count an error, unless the nodes are slow or recover."""
        if self.events.now >= self.judged_from:
            self.outcome.errors[name] = self.outcome.errors.get(name, 0) + 1


class Client:
    """One connection's loop of transactions."""

    def __init__(self, run: Run, host: Host, number: int) -> None:
        self._run, self._load, self._host, self._number = run, run.load, host, number
        self._left: list[str] = []
        """The statements of the transaction that are yet to be sent."""
        self._began = self._sent_at = math.inf
        """When the transaction and the statement began; infinite without one."""
        self._has_failed = False
        self._connect()

    def _connect(self) -> None:
        self._connection = Connection(self._host.machine, self._hear)
        self._host.offer(self._connection.socket)

    def begin(self) -> None:
        """Begin a transaction.  It takes its rows in order, so it causes no deadlock."""
        load, chance = self._load, self._run.chance
        own = range(self._number * load.statements, (self._number + 1) * load.statements)
        rows = sorted(chance.sample(range(load.shared_rows), load.statements)) if load.shared_rows else own
        texts = [(UPDATE if chance.random() < load.write_part else READ).format(row) for row in rows]
        self._left = texts if len(texts) == 1 else ["BEGIN", *texts, "COMMIT"]
        self._began, self._has_failed = self._run.events.now, False
        self._give_up_after(CLIENT_TRANSACTION, lambda: self._began)
        self._send()

    def _send(self) -> None:
        if self._left and self._sent_at == math.inf:
            self._sent_at = self._run.events.now
            self._connection.query(self._left.pop(0).encode())
            self._give_up_after(CLIENT_STATEMENT, lambda: self._sent_at)

    def _give_up_after(self, timeout: str, began: Callable[[], float]) -> None:
        def give_up(since: float) -> None:
            if began() != since or self._has_failed:
                return
            if self._load.cancels and self._connection.key and self._sent_at < math.inf:
                self._host.offer(socket := Socket(self._host.machine, meter.LINK_S, is_of_client=True))
                socket.deliver = lambda _: None
                socket.arrive(CANCEL_REQUEST + self._connection.key)
            else:
                self._run.count_error(timeout)
                self._reconnect()

        if timeout in self._load.timeouts_s:
            self._run.after(self._load.timeouts_s[timeout], partial(give_up, began()))

    def _reconnect(self) -> None:
        self._run.after(meter.LINK_S, partial(self._connection.socket.arrive, b""))
        self._sent_at = math.inf
        self._connect()
        self.begin()

    def note_times(self) -> None:
        """Record how long the present statement and transaction have taken."""
        outcome, now = self._run.outcome, self._run.events.now
        if now >= self._run.judged_from:
            outcome.statement_s = max(outcome.statement_s, now - self._sent_at)
            outcome.transaction_s = max(outcome.transaction_s, now - self._began)

    def _hear(self, connection: VirtualConnection) -> None:
        if connection is not self._connection:
            return
        run, answer = self._run, connection.receive()
        self.note_times()
        self._sent_at = math.inf
        if isinstance(answer, StatementError):
            run.count_error(answer.sqlstate)
            self._left, self._has_failed = ["ROLLBACK"], True
            (self._send if self._connection.key else self._reconnect)()
        elif self._left:
            run.after(run.chance.uniform(0, 2 * self._load.think_s), self._send)
        elif self._has_failed:
            self.begin()
        else:
            run.outcome.commits[min(int(run.events.now - run.began), len(run.outcome.commits) - 1)] += 1
            self._began = math.inf
            run.after(run.chance.uniform(0, 2 * self._load.rest_s), self.begin)


def _run_and_exit(load: Load) -> None:
    """End the process, because virtual nodes never stop."""
    try:
        cluster = VirtualCluster(ExitStack(), Experiment(load="1", nodes=load.nodes, warm_up=0, seed=load.seed), Path(tempfile.mkdtemp()))
        print(msgspec.json.encode(Run(load, cluster).run()).decode(), flush=True)
        os._exit(0)
    except Exception:  # the root of the process
        traceback.print_exc()
    finally:
        os._exit(1)


if __name__ == "__main__":
    (thread := threading.Thread(target=_run_and_exit, args=(msgspec.json.decode(sys.argv[1], type=Load),), daemon=True)).start()
    thread.join()
