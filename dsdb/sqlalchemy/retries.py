"""Repeats a transaction of SQLAlchemy after SQLSTATE 40001 or 53000, as `dsdb.Connection.run` does."""

from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import Protocol, TypeVar

from sqlalchemy.exc import DBAPIError

from dsdb.driver.io import BLOCKING
from dsdb.driver.transaction_blocks import RUN_ATTEMPTS_MAX, Retries

C_co = TypeVar("C_co", covariant=True)


class TransactionSource(Protocol[C_co]):
    """An Engine, whose transactions have a Connection, or a sessionmaker, whose transactions have a Session."""

    def begin(self) -> AbstractContextManager[C_co]:
        """Return a context manager for a transaction."""


def run[C_co, T](source: TransactionSource[C_co], work: Callable[[C_co], T], *, attempts_max: int = RUN_ATTEMPTS_MAX) -> T:
    """Call `work(connection)`, or `work(session)`, in a transaction, commit it, and return the result.

    If this fails with SQLSTATE 40001 or 53000, it is repeated after a random pause.  So `work` may run several times, and must read what
    it changes within.
    """
    retries = Retries(attempts_max)
    while True:
        try:
            with source.begin() as transaction:
                return work(transaction)
        except DBAPIError as error:
            if (pause_s := retries.pause_after(error.orig)) is None:
                raise
        BLOCKING.sleep(pause_s)
