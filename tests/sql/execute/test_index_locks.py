"""Transactions that lock or change rows found by an index wait for each other, and do not fail."""

import threading
from collections.abc import Callable, Iterator

import pytest

import dsdb
from dsdb.driver.connection import Connection

LOCKS = {
    "unique": "SELECT balance FROM accounts WHERE email = 'a' FOR UPDATE",
    "not unique": "SELECT balance FROM accounts WHERE city = 'Rome' FOR UPDATE",
    "ordered": "SELECT balance FROM accounts WHERE city = 'Rome' ORDER BY id LIMIT 1 FOR UPDATE",
}
CHANGES = {
    "unique": "UPDATE accounts SET balance = balance + 1 WHERE email = 'a'",
    "not unique": "UPDATE accounts SET balance = balance + 1 WHERE city = 'Rome'",
}
THREADS, ROUNDS = 3, 5


@pytest.fixture(scope="module")
def database() -> Iterator[Connection]:
    connection = dsdb.connect(autocommit=True)
    connection.execute("CREATE TABLE accounts (id INT PRIMARY KEY, email TEXT UNIQUE, city TEXT, balance INT)")
    connection.execute("CREATE INDEX ON accounts (city)")
    connection.execute("INSERT INTO accounts VALUES (1, 'a', 'Rome', 0), (2, 'b', 'Oslo', 0)")
    yield connection
    connection.close()


def run_at_once(database: Connection, work: Callable[[Connection], None]) -> int:
    """Run transactions in several threads; return the balance that they have added."""
    [(before,)] = database.execute("SELECT balance FROM accounts WHERE id = 1").fetchall()
    errors: list[Exception] = []

    def run() -> None:
        try:
            with database.clone() as connection:
                for _ in range(ROUNDS):
                    work(connection)
        except Exception as error:
            errors.append(error)

    threads = [threading.Thread(target=run) for _ in range(THREADS)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert not errors
    [(after,)] = database.execute("SELECT balance FROM accounts WHERE id = 1").fetchall()
    return after - before


@pytest.mark.parametrize("way", LOCKS)
def test_locked_rows_are_changed_by_one_transaction_after_the_other(database: Connection, way: str) -> None:
    def work(connection: Connection) -> None:
        with connection.transaction():
            [(balance,)] = connection.execute(LOCKS[way]).fetchall()
            connection.execute("UPDATE accounts SET balance = $1 WHERE id = 1", (balance + 1,))

    assert run_at_once(database, work) == THREADS * ROUNDS


@pytest.mark.parametrize("way", CHANGES)
def test_updates_by_an_index_wait_for_each_other(database: Connection, way: str) -> None:
    def work(connection: Connection) -> None:
        with connection.transaction():
            connection.execute(CHANGES[way])

    assert run_at_once(database, work) == THREADS * ROUNDS
