"""What `dsdb migrate` says about a subscription that does not advance."""

import itertools
from types import SimpleNamespace

import pytest

from dsdb.cli.migrate.stream import Stream, StreamError


def test_a_failed_worker_is_named_although_it_was_restarted() -> None:
    states = itertools.chain(["retrying"], itertools.repeat("following"))
    publisher = SimpleNamespace(is_dsdb=True, value=lambda _: "0/10")
    subscriber = SimpleNamespace(name="PostgreSQL", is_dsdb=False, version=14, rows=lambda _: [(next(states), "no worker", None, 0, 1, 1)])
    with pytest.raises(StreamError, match="does not advance: no worker"):
        Stream("back", publisher=publisher, subscriber=subscriber).catch_up(lag_max_s=0.01)
