"""Retries, pools and reconnects pause for random times that grow.  The pauses are recorded, and take no time."""

from types import SimpleNamespace

import pytest
import sqlalchemy
import trio

import dsdb
import dsdb.sqlalchemy
from dsdb.driver import io
from dsdb.driver.aio.greenlets import AsyncIo
from tests.session.scripted import Node

REFUSED = "DO $$ BEGIN RAISE 'the node is overloaded' USING ERRCODE = '53000'; END $$"


@pytest.fixture
def pauses(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    """Record the longest possible length of each pause."""
    found: list[float] = []
    monkeypatch.setattr(io, "time", SimpleNamespace(sleep=found.append, monotonic=float))
    monkeypatch.setattr(io, "CHANCE", SimpleNamespace(uniform=max))
    monkeypatch.setattr(AsyncIo, "sleep", lambda _, seconds: found.append(seconds))
    return found


def test_pauses_are_spread_up_to_their_limit() -> None:
    backoff = io.Backoff()
    assert {int(backoff.fail() / io.PAUSE_MAX_S * 10) for _ in range(1000)} == set(range(10))


def test_a_refused_transaction_is_repeated_and_takes_effect_once(pauses: list[float]) -> None:
    texts = [REFUSED, REFUSED.replace("53000", "40001"), REFUSED, "SELECT 1"]

    def work(connection) -> None:
        connection.execute("INSERT INTO t VALUES (1)")
        connection.execute(texts.pop(0))

    with dsdb.connect(autocommit=True) as connection:
        connection.execute("CREATE TABLE t (n INT)")
        connection.run(work)
        assert (pauses, connection.execute("SELECT n FROM t").fetchall()) == ([0.05, 0.005, 0.1], [(1,)])
        engine = sqlalchemy.create_engine("dsdb://{}:{}/defaultdb".format(*connection._target.hosts[0]))
        for text, expected in ((REFUSED, [0.05, 0.1]), (REFUSED.replace("53000", "40003"), []), (REFUSED.replace("node", "pool"), [])):
            pauses.clear()
            with pytest.raises(sqlalchemy.exc.OperationalError):
                dsdb.sqlalchemy.run(engine, lambda each, text=text: each.exec_driver_sql(text), attempts_max=3)
            assert pauses == expected
        engine.dispose()


def test_a_pool_holds_its_borrowers_back_after_refusals_and_recovers(pauses: list[float]) -> None:
    with Node() as node, dsdb.Pool(node.url) as pool:
        for _ in range(3):
            with pytest.raises(dsdb.OperationalError), pool.connection() as connection:
                connection.execute("overload")
        for _ in range(10):
            pool.run(lambda connection: connection.execute("rows 1"))
    assert pauses == [0.05, 0.1, 0.2, 0.1, 0.05]


def test_an_async_pool_repeats_and_holds_back(pauses: list[float]) -> None:
    texts = ["overload", "rows 1", "rows 1"]

    async def main() -> None:
        async with dsdb.AsyncPool(node.url) as pool:
            for _ in range(2):
                await pool.run(lambda connection: connection.execute(texts.pop(0)))

    with Node() as node:
        trio.run(main)
    assert (texts, pauses) == ([], [0.05])


def test_new_connections_and_reconnects_back_off(pauses: list[float]) -> None:
    with Node() as node, dsdb.Pool(node.url) as pool, pool.connection() as connection:
        node.call_sync(node.server.refuse_new, "the node drains")
        connection._wire.close()
        for attempt in (lambda: pool.run(id), lambda: connection.execute("rows 1")):
            pauses.clear()
            for _ in range(4):
                with pytest.raises(dsdb.OperationalError, match="drains"):
                    attempt()
            assert pauses == [0.05, 0.1, 0.2]
