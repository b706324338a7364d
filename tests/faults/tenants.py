"""A load on groups of ranges, which are split, merged and moved all the while.  Runs with faults and upgrades add it to their own.

A booking writes two tables and an index of one tenant.  The operator splits the tables at the same tenants, so the coordinator makes
groups of them, splits the index too, and moves the groups apart.  Both ignore the errors that faults cause.
"""

import contextlib
import itertools
import random
import threading
from collections.abc import Callable
from typing import Any

import dsdb
from dsdb.driver.connection import Connection

TENANTS = 24
TABLES = ("tenant_totals", "tenant_bookings")
BOOKING_PAUSE_S, OPERATOR_PAUSE_S = 0.05, 1.5
ENDS_S = 60.0
GROUP_MOVES = "SELECT count(*) FROM system.events WHERE is_done AND what LIKE '%it belongs to group%'"


class Tenants:
    """A client and an operator.  url: returns that of the present nodes, ready for further options."""

    def __init__(self, url: Callable[[], str], seed: int) -> None:
        self._url = url
        self._chance = random.Random(seed)
        self._stop = threading.Event()
        self._threads = [
            threading.Thread(target=self._repeat, args=given, daemon=True)
            for given in ((self._book, BOOKING_PAUSE_S), (self._operate, OPERATOR_PAUSE_S))
        ]
        self._numbers = itertools.count()
        self._acknowledged: set[int] = set()
        self._sent: set[int] = set()
        """Bookings whose COMMIT was sent."""
        self._cuts = {TENANTS // 3, 2 * TENANTS // 3}
        self._changes = self._moves = 0
        self._faults: list[str] = []

    def start(self) -> None:
        """Create the tables, and begin."""
        with self._connect(timeout_s=ENDS_S) as connection:
            connection.execute("CREATE TABLE tenant_totals (tenant INT, id INT, total INT, PRIMARY KEY (tenant, id))")
            connection.execute("CREATE TABLE tenant_bookings (tenant INT, n INT, amount INT, PRIMARY KEY (tenant, n))")
            connection.execute("CREATE INDEX tenant_amounts ON tenant_bookings (tenant, amount)")
            connection.execute(f"INSERT INTO tenant_totals SELECT t, 0, 0 FROM generate_series(0, {TENANTS - 1}) AS g (t)")
            for table, cut in itertools.product(TABLES, sorted(self._cuts)):
                connection.execute(f"ALTER TABLE {table} SPLIT AT VALUES ({cut})")
        for thread in self._threads:
            thread.start()

    def stop(self) -> None:
        """Let the threads end."""
        self._stop.set()

    def _connect(self, timeout_s: float = 8.0) -> Connection:
        return dsdb.connect(f"{self._url()}load_balance=random&statement_timeout={timeout_s:.0f}s", autocommit=True)

    def _repeat(self, step: Callable[[Connection], None], pause_s: float) -> None:
        while not self._stop.wait(BOOKING_PAUSE_S):
            try:
                with contextlib.closing(self._connect()) as connection:
                    while not self._stop.wait(pause_s):
                        step(connection)
            except dsdb.Error as error:
                if error.sqlstate == "XX000":
                    self._faults.append(str(error))

    def _book(self, connection: Connection) -> None:
        number, tenant, amount = next(self._numbers), self._chance.randrange(TENANTS), self._chance.randint(1, 99)
        connection.execute("BEGIN")
        connection.execute("UPDATE tenant_totals SET total = total + ? WHERE tenant = ? AND id = 0", [amount, tenant])
        connection.execute("INSERT INTO tenant_bookings VALUES (?, ?, ?)", [tenant, number, amount])
        self._sent.add(number)
        connection.execute("COMMIT")
        self._acknowledged.add(number)

    def _operate(self, connection: Connection) -> None:
        """Cut a group in two, or join two groups.  Either unbalances the nodes."""
        cut = self._chance.choice(sorted(self._cuts)) if len(self._cuts) > 5 else self._chance.randrange(1, TENANTS)
        self._cuts ^= {cut}
        for table in TABLES:
            connection.execute(f"ALTER TABLE {table} {'SPLIT' if cut in self._cuts else 'UNSPLIT'} AT VALUES ({cut})")
        self._changes += 1
        if cut not in self._cuts:
            connection.execute(f"ALTER INDEX tenant_amounts UNSPLIT AT VALUES ({cut})")
        connection.execute("ALTER TABLE tenant_totals SCATTER")

    def check(self) -> list[str]:
        """Stop, and return what is wrong."""
        self.stop()
        for thread in self._threads:
            thread.join(ENDS_S)

        def read(connection: Connection) -> list[list[tuple[Any, ...]]]:
            by_index = [
                f"SELECT * FROM tenant_bookings WHERE tenant = {tenant} AND amount > 0 ORDER BY amount" for tenant in range(TENANTS)
            ]
            queries = "SELECT * FROM tenant_bookings", "SELECT tenant, total FROM tenant_totals", *by_index
            return [connection.execute(query).fetchall() for query in queries]

        with self._connect(timeout_s=ENDS_S) as connection:
            bookings, totals, *indexed = connection.run(read)
            ((self._moves,),) = connection.execute(GROUP_MOVES).fetchall()
        found = {number for _, number, _ in bookings}
        sums = {(tenant, sum(row[2] for row in bookings if row[0] == tenant)) for tenant in range(TENANTS)}
        wrong = {
            "internal errors": self._faults,
            "threads that wait for an answer": [thread.name for thread in self._threads if thread.is_alive()],
            "lost bookings": sorted(self._acknowledged - found),
            "bookings without a COMMIT": sorted(found - self._sent),
            "totals that differ from the bookings": sorted(sums ^ set(totals)),
            "differences between table and index": sorted(set(bookings) ^ set(itertools.chain(*indexed))),
        }
        return [f"tenants: {what}: {items[:10]}" for what, items in wrong.items() if items]

    def report(self) -> str:
        """Return a summary, after `check`."""
        changes = f"groups were cut or joined {self._changes} times, and ranges followed their groups in {self._moves} moves"
        return f"tenants: {len(self._acknowledged)} bookings; {changes}"
