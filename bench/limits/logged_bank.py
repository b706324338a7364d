"""Clients that move money between accounts and log each transfer in its transaction.

The sum of all balances shows half a transfer, but not a lost one.  So `check` compares the log with what the clients were told, and each
balance with the log.
"""

import contextlib
import itertools
import random
import threading
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Sequence

import dsdb
from bench.bank import AMOUNT_MAX, BALANCE, Unsound
from dsdb.driver.connection import Connection

CLIENTS = 3
PAUSE_S = 0.1
"""Between two transfers of a client."""


class LoggedBank:
    """The accounts, and the transfers that were acknowledged."""

    def __init__(self, accounts: int) -> None:
        self.accounts = accounts
        self.acknowledged: list[int] = []
        self.failures: Counter[str] = Counter()
        """By SQLSTATE."""
        self._numbers = itertools.count()

    def set_up(self, ranges: int) -> list[str]:
        """Return the statements that create and fill the tables."""
        bounds = ", ".join(f"({account})" for account in self.first_accounts(ranges)[1:])
        return [
            "CREATE TABLE transfers (id bigint PRIMARY KEY, source int, target int, amount int)",
            "CREATE TABLE accounts (id int PRIMARY KEY, balance bigint, note text)",
            f"INSERT INTO accounts SELECT n, {BALANCE}, repeat(md5(n::text), 3) FROM generate_series(0, {self.accounts - 1}) n",
            f"ALTER TABLE accounts SPLIT AT VALUES {bounds}",
            "ANALYZE",
        ]

    def first_accounts(self, ranges: int) -> list[int]:
        """Return the first account of each range."""
        return [self.accounts * number // ranges for number in range(ranges)]

    def transfer(self, connection: Connection, chance: random.Random) -> None:
        """Make one transfer.  Raises dsdb.Error."""
        number, (source, target), amount = next(self._numbers), chance.sample(range(self.accounts), 2), chance.randint(1, AMOUNT_MAX)
        with connection.transaction():
            for account, change in ((source, -amount), (target, amount)):
                connection.execute("UPDATE accounts SET balance = balance + ? WHERE id = ?", (change, account))
            connection.execute("INSERT INTO transfers VALUES (?, ?, ?, ?)", (number, source, target, amount))
        self.acknowledged.append(number)

    @contextlib.contextmanager
    def running(self, url_of: Callable[[int], str]) -> Iterator[None]:
        """Let clients make transfers meanwhile.  url_of: returns the URL for a client's number."""
        stop = threading.Event()

        def run(number: int) -> None:
            chance = random.Random()
            while not stop.wait(PAUSE_S):
                try:
                    with dsdb.connect(url_of(number), autocommit=True) as connection:
                        while not stop.wait(PAUSE_S):
                            self.transfer(connection, chance)
                except dsdb.Error as error:
                    self.failures[getattr(error, "sqlstate", None) or "none"] += 1

        threads = [threading.Thread(target=run, args=(number,), daemon=True) for number in range(CLIENTS)]
        for thread in threads:
            thread.start()
        try:
            yield
        finally:
            stop.set()
            for thread in threads:
                thread.join()


def check(accounts: int, acknowledged: Collection[int], log: Sequence[Sequence[int]], balances: Sequence[Sequence[int]]) -> None:
    """Check the rows of `transfers`, and the id and balance of all accounts.  Raises Unsound."""
    if lost := sorted(set(acknowledged) - {number for number, *_ in log}):
        raise Unsound(f"{len(lost)} acknowledged transfers are lost, first number {lost[0]}")
    expected = dict.fromkeys(range(accounts), BALANCE)
    for _, source, target, amount in log:
        expected[source] -= amount
        expected[target] += amount
    if wrong := sorted({(account, balance) for account, balance in balances} ^ expected.items()):
        raise Unsound(f"the balance of account {wrong[0][0]} does not match the log of transfers")
