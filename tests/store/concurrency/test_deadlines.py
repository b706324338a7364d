"""The deadlines of waiters."""

import weakref

from dsdb.kv.errors import AmbiguousResult
from dsdb.store.concurrency.waiter import Deadlines, Waiter


class Rows:
    pass


def test_a_settled_waiter_is_not_kept_behind_one_that_still_waits():
    deadlines, stuck, done, rows = Deadlines(), Waiter(), Waiter(), Rows()
    for waiter in (stuck, done):
        deadlines.add(waiter, 0.0, 5.0, AmbiguousResult("test"))
    done.settle(rows)
    kept = weakref.ref(rows)
    del waiter, done, rows
    deadlines.sweep(1.0)
    assert kept() is None
    assert not stuck.is_settled
    deadlines.sweep(5.0)
    assert stuck.is_settled
    assert not deadlines.has_waiters
