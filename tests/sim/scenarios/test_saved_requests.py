"""Requests that statements in a transaction block do without: checks of keys that cannot exist, and second tries at a hot row."""

from collections import Counter
from collections.abc import Awaitable, Callable
from contextlib import ExitStack

import pytest
import trio

from bench.scale_out.by_hand import place, without_moves
from bench.scale_out.counts import REQUESTS, counting, kinds_of
from bench.scale_out.load import POSTGRES_MODE
from dsdb.sql.errors import UniqueViolationError
from tests.sim.slow_cluster import ROUND_TRIP_MS, Session, SlowCluster, on_cluster, round_trips

TABLES = (
    "CREATE TABLE orders (id int PRIMARY KEY, total int)",
    "CREATE TABLE lines (id int REFERENCES orders, number int, item int, PRIMARY KEY (id, number), UNIQUE (id, item))",
    "CREATE TABLE log (note text)",
    "INSERT INTO orders VALUES (1, 0)",
    "INSERT INTO lines VALUES (1, 1, 1)",
    "INSERT INTO log VALUES ('first')",
    "ALTER TABLE lines SPLIT AT VALUES (0)",
)
NEW_ORDER = ("BEGIN", "INSERT INTO orders VALUES (2)")
in_both_modes = pytest.mark.parametrize("mode", [POSTGRES_MODE, "SET isolation_mode = 'strict'"])
Requests = Callable[[], Counter[str]]


def run(mode: str, test: Callable[[Session, Session, Requests], Awaitable[None]]) -> None:
    async def scenario(cluster: SlowCluster) -> None:
        client, other = cluster.session(2), cluster.session(3)
        await client.execute(mode, *TABLES)
        await other.execute(mode, "SELECT * FROM orders WHERE id = 1")
        await trio.sleep(0.013)
        await test(client, other, lambda: kinds_of(read(), REQUESTS))

    with counting() as read:
        on_cluster(scenario)


@in_both_modes
def test_children_of_a_new_row_and_rows_without_a_key_need_no_request(mode: str) -> None:
    async def test(client: Session, other: Session, requests: Requests) -> None:
        await client.execute(*NEW_ORDER)
        before = requests()
        await client.execute("INSERT INTO lines VALUES (2, 1, 1), (2, 2, 2)", "INSERT INTO log VALUES ('second')")
        assert requests() == before
        await client.execute("DELETE FROM lines WHERE item = 2", "INSERT INTO lines VALUES (2, 2, 3)", "COMMIT")
        assert await other.execute("SELECT sum(item), (SELECT count(*) FROM log) FROM lines WHERE id = 2") == [(4, 2)]

    run(mode, test)


@in_both_modes
def test_a_duplicate_child_still_fails_its_statement(mode: str) -> None:
    async def test(client: Session, _other: Session, _requests: Requests) -> None:
        replaced = ("BEGIN", "WITH gone AS (DELETE FROM orders WHERE id = 1 RETURNING id) INSERT INTO orders SELECT id FROM gone")
        for before, duplicate in (
            ((*NEW_ORDER, "INSERT INTO lines VALUES (2, 1, 1)"), "(2, 1, 2)"),
            ((*NEW_ORDER, "INSERT INTO lines VALUES (2, 1, 1)"), "(2, 2, 1)"),
            (NEW_ORDER, "(2, 1, 1), (2, 1, 2)"),
            (("BEGIN", "UPDATE orders SET total = 1 WHERE id = 1"), "(1, 1, 2)"),
            (replaced, "(1, 1, 2)"),
        ):
            for is_flushed in (False, True):
                await client.execute(*before)
                if is_flushed:
                    await client._state.transaction.txn.flush()
                with pytest.raises(UniqueViolationError):
                    await client.execute(f"INSERT INTO lines VALUES {duplicate}")
                await client.execute("ROLLBACK")

    run(mode, test)


@in_both_modes
def test_a_row_without_a_parent_is_not_overwritten(mode: str) -> None:
    async def test(client: Session, other: Session, _: Requests) -> None:
        await other.execute("SET session_replication_role = replica", "INSERT INTO lines VALUES (2, 1, 1)")
        for duplicate in ("(2, 1, 2)", "(2, 2, 1)"):
            with pytest.raises(UniqueViolationError):
                await client.execute(*NEW_ORDER, f"INSERT INTO lines VALUES {duplicate}", "COMMIT")
        assert await other.execute("SELECT * FROM lines WHERE id = 2") == [(2, 1, 1)]

    run(mode, test)


def test_an_upsert_waits_for_the_same_child_under_a_deferred_foreign_key() -> None:
    async def test(client: Session, other: Session, _: Requests) -> None:
        await client.execute("CREATE TABLE notes (id int PRIMARY KEY REFERENCES orders DEFERRABLE INITIALLY DEFERRED, seen int)")
        await client.execute(*NEW_ORDER, "INSERT INTO notes VALUES (2, 1)")
        async with trio.open_nursery() as nursery:
            nursery.start_soon(other.execute, "BEGIN", "INSERT INTO notes VALUES (2, 1) ON CONFLICT (id) DO UPDATE SET seen = 2", "COMMIT")
            await trio.sleep(1)
            await client.execute("COMMIT")
        assert await client.execute("SELECT seen FROM notes") == [(2,)]

    run(POSTGRES_MODE, test)


def test_an_update_waits_for_a_locked_row_with_one_request_and_not_for_an_absent_one() -> None:
    async def test(client: Session, other: Session, requests: Requests) -> None:
        update = "UPDATE orders SET total = total + 1 WHERE id ="
        await client.execute(*NEW_ORDER, f"{update} 1")
        with trio.fail_after(0.01):
            await other.execute("BEGIN", f"{update} 2", f"{update} 1 AND total = 7")
        async with trio.open_nursery() as nursery:
            before = requests()
            nursery.start_soon(other.execute, f"{update} 1", "COMMIT")
            await trio.sleep(0.01)
            assert (requests() - before)["LockedRead"] == 1
            await trio.sleep(3)  # longer than one request waits
            await client.execute("COMMIT")
        assert await client.execute("SELECT total FROM orders WHERE id = 1") == [(2,)]

    run(POSTGRES_MODE, test)


@pytest.mark.long
@pytest.mark.parametrize("stores_of_index", [[3, 1, 2], [1, 2, 3]], ids=["elsewhere", "at the oracle"])
def test_an_insert_locks_its_keys_in_two_ranges_without_a_trip_to_the_oracle(stores_of_index: list[int]) -> None:
    async def scenario(cluster: SlowCluster) -> None:
        await cluster.wait_replicated()
        stack.enter_context(without_moves())
        client, other = cluster.session(2), cluster.session(1)
        await client.execute(POSTGRES_MODE, "CREATE TABLE far (id int PRIMARY KEY, code int)", "CREATE UNIQUE INDEX far_code ON far (code)")
        await other.execute("ALTER TABLE far SPLIT AT VALUES (0), (100)")
        *_, rows, index = sorted(desc.start_key for desc in cluster.parts[1].store.descriptors())
        await place(cluster.parts[1], rows, [3, 1, 2])
        await place(cluster.parts[1], index, stores_of_index)
        await client.execute("INSERT INTO far VALUES (1, 1)")
        cluster.lengthen(ROUND_TRIP_MS)
        assert await round_trips(client, "BEGIN", "INSERT INTO far VALUES (2, 2)") == 2
        await client.execute("COMMIT")
        await other.execute("INSERT INTO far VALUES (3, 3)")
        for duplicate in ("(3, 4)", "(4, 3)"):
            with pytest.raises(UniqueViolationError):
                await client.execute("BEGIN", f"INSERT INTO far VALUES {duplicate}")
            await client.execute("ROLLBACK")

    with ExitStack() as stack:
        on_cluster(scenario)
