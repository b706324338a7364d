"""Advisory locks across nodes: waits, their order, deadlocks, and the end of a node.  `tests/sim/features/advisory_sim.py` adds faults."""

import pytest
import trio

from dsdb.env import Address
from dsdb.sql.locks.keeper import HOLD_S, LockKeeper
from dsdb.sql.locks.lock_rows import LockLease, put_lease, read_leases
from dsdb.storage.timestamp import Timestamp
from tests.node.hosts import Host, Hosts, simulate
from tests.sim.features.advisory_sessions import LockSession, open_session
from tests.sql.locks.waiting_sessions import SOON_S, Background, state_of, two_nodes


def test_waiters_go_in_order_and_shared_ones_together() -> None:
    async def body(hosts: Hosts) -> None:
        nodes = await two_nodes(hosts)
        a, b, c, d, e = [await open_session(nodes[at % 2].node) for at in range(5)]
        await a.run("SELECT pg_advisory_lock_shared(1)")
        async with trio.open_nursery() as nursery:
            work = Background(nursery)
            await work.start("b", b, "SELECT pg_advisory_lock(1)")
            await work.start("c", c, "SELECT pg_advisory_lock_shared(1)")
            await work.start("d", d, "SELECT pg_advisory_lock_shared(1)")
            assert await e.value("SELECT pg_try_advisory_lock_shared(1)") is False
            with trio.move_on_after(SOON_S):
                await e.run("SELECT pg_advisory_lock(1)")
            queue = await e.run("SELECT pid, granted FROM pg_locks WHERE locktype = 'advisory'")
            assert queue == [(each.state.pid, each is a) for each in (a, b, c, d)]
            # The holder passes those that wait for it.
            assert await work.after(a, "SELECT pg_advisory_lock(1); SELECT pg_advisory_unlock_shared(1)") == []
            assert await work.after(a, "SELECT pg_advisory_unlock(1)") == [("b", "ok")]
            await b.end()
            assert await work.after(a, "SELECT 1") == [("c", "ok"), ("d", "ok")]
        await a.run("CREATE DATABASE other")
        assert await (await open_session(nodes[1].node, "other")).value("SELECT pg_try_advisory_xact_lock(1)") is True

    simulate(body)


@pytest.mark.parametrize("mode", ["strict", "postgres"])
def test_workers_under_a_lock_never_conflict(mode: str) -> None:
    async def work(session: LockSession) -> None:
        await session.run(f"SET isolation_mode = {mode}")
        for _ in range(4):
            await session.all("BEGIN; SELECT n FROM t WHERE id = 2; SELECT pg_advisory_xact_lock(7, 7)")
            await session.run("UPDATE t SET n = $1 WHERE id = 1", await session.value("SELECT n FROM t WHERE id = 1") + 1)
            await session.run("COMMIT")

    async def body(hosts: Hosts) -> None:
        nodes = await two_nodes(hosts)
        sessions = [await open_session(nodes[at % 2].node) for at in range(4)]
        async with trio.open_nursery() as nursery:
            for session in sessions:
                nursery.start_soon(work, session)
        assert await sessions[0].value("SELECT n FROM t WHERE id = 1") == 16
        await trio.sleep(3)
        assert await read_leases(nodes[0].parts.transactions.begin()) == []

    simulate(body)


def test_a_statement_that_runs_again_after_its_wait_counts_once_and_sees_new_tables() -> None:
    async def body(hosts: Hosts) -> None:
        a, b = [await open_session(host.node) for host in await two_nodes(hosts)]
        await a.run("SELECT pg_advisory_lock(1)")
        async with trio.open_nursery() as nursery:
            work = Background(nursery)
            await work.start("b", b, "SELECT pg_advisory_lock(2), pg_advisory_lock(1); SELECT * FROM u")
            assert await work.after(a, "CREATE TABLE u (); SELECT pg_advisory_unlock(1)") == [("b", "ok")]
        assert await b.run("SELECT pg_advisory_unlock(1), pg_advisory_unlock(2), pg_advisory_unlock(2)") == [(True, True, False)]

    simulate(body)


def test_a_replay_keeps_the_locks_and_counts_them_once() -> None:
    async def body(hosts: Hosts) -> None:
        a, b = [await open_session(host.node) for host in await two_nodes(hosts)]
        await a.all("BEGIN; SELECT pg_advisory_lock(id) FROM t WHERE id = 1; LOCK t IN ROW EXCLUSIVE MODE")
        await b.run("UPDATE t SET n = 5 WHERE id = 1")
        await a.run("SELECT pg_advisory_xact_lock(2)")
        assert await a.value("SELECT n FROM t WHERE id = 1") == 5
        await a.run("COMMIT")
        assert await a.run("SELECT pg_advisory_unlock(1), pg_advisory_unlock(1)") == [(True, False)]
        # The client has seen the value, so this transaction cannot go on.
        await a.all("BEGIN; SELECT n FROM t WHERE id = 1")
        await b.run("UPDATE t SET n = 6 WHERE id = 1")
        assert await state_of(a.all("SELECT pg_advisory_xact_lock(2); SELECT n FROM t WHERE id = 1")) == "40001"

    simulate(body)


def test_deadlocks_also_with_row_locks() -> None:
    async def body(hosts: Hosts) -> None:
        one, two = await two_nodes(hosts)
        a, b, c = [await open_session(host.node) for host in (one, two, two)]
        for first in ("SELECT pg_advisory_xact_lock(1)", "SELECT 1 FROM t WHERE id = 1 FOR UPDATE"):
            await a.all(f"BEGIN; {first}")
            await b.all("BEGIN; SELECT pg_advisory_xact_lock(2)")
            async with trio.open_nursery() as nursery:
                work = Background(nursery)
                await work.start("b", b, first)
                await work.start("a", a, "SELECT pg_advisory_xact_lock(2)", pause_s=1)
            assert sorted(work.ended) == [("a", "40P01"), ("b", "ok")]
            await a.run("ROLLBACK")
            await b.run("ROLLBACK")
        # This cycle ends if `a` passes `b` in the queue.
        await a.run("SELECT pg_advisory_lock(1)")
        await c.run("SELECT pg_advisory_lock_shared(2)")
        async with trio.open_nursery() as nursery:
            work = Background(nursery)
            await work.start("b", b, "SELECT pg_advisory_xact_lock(2)")
            await work.start("a", a, "SELECT pg_advisory_xact_lock_shared(2); SELECT pg_advisory_unlock_all()")
            await work.start("c", c, "SELECT pg_advisory_lock(1); SELECT pg_advisory_unlock_all()")
        assert sorted(work.ended) == [("a", "ok"), ("b", "ok"), ("c", "ok")]

    simulate(body)


@pytest.mark.long
@pytest.mark.parametrize("is_clock_stopped", [False, True])
def test_a_holder_that_is_cut_off_loses_its_session_and_cannot_commit(is_clock_stopped: bool) -> None:
    async def body(hosts: Hosts) -> None:
        one, two = await two_nodes(hosts)
        holder, other = await open_session(two.node), await open_session(one.node)
        await holder.all("BEGIN; SELECT pg_advisory_xact_lock(1); INSERT INTO t VALUES (3, 0)")
        keeper, now = two.parts.services.locks, two.parts.services.clock()
        if is_clock_stopped:
            keeper._clock = lambda: now
        hosts.network.block("b", "a")
        with trio.fail_after(HOLD_S + 5):
            await other.run("SELECT pg_advisory_lock(1)")
        assert (holder.served.ending is None) == is_clock_stopped
        hosts.network.heal()
        await trio.sleep(3)
        assert await state_of(holder.run("COMMIT")) == "57P01"
        assert await other.value("SELECT count(*) FROM t") == 2
        assert await (await open_session(two.node)).value("SELECT pg_try_advisory_lock(2)") is True

    simulate(body)


def test_a_late_renewal_does_not_prolong_a_lease_that_its_node_has_lost() -> None:
    async def body(hosts: Hosts) -> None:
        one, two = await two_nodes(hosts)
        holder, other = await open_session(two.node), await open_session(one.node)
        await holder.run("SELECT pg_advisory_lock(1)")
        hosts.network.block("b", "a")
        await trio.sleep(HOLD_S + 1)
        [row] = await read_leases(txn := one.parts.transactions.begin())
        put_lease(txn, LockLease(row.lease_id, Timestamp(row.expiration + 1)))
        await txn.commit()
        hosts.network.heal()
        with trio.fail_after(HOLD_S / 2):
            await other.run("SELECT pg_advisory_lock(1)")

    simulate(body)


@pytest.mark.parametrize("spares_own_lease", [True, False])
def test_a_node_that_joins_during_a_pause_gets_no_lock_before_its_holder_has_ended(spares_own_lease, monkeypatch) -> None:
    async def body(hosts: Hosts) -> None:
        one = await hosts.start(Host("a", Address("10.0.0.1", 7432)))
        holder, keeper = await open_session(one.node), one.node.parts.services.locks
        await holder.run("SELECT pg_advisory_lock(1)")
        async with keeper._storing:
            await trio.sleep(1.5 * HOLD_S)
            keeper.check()
            assert keeper.has_lease
            other = await open_session((await hosts.start(Host("b", Address("10.0.0.2", 7432)), one)).node)
            await trio.sleep(2)
            assert await other.value("SELECT pg_try_advisory_lock(1)") is not spares_own_lease
            keeper.check()
        assert await state_of(holder.run("SELECT 1")) == "57P01"
        await other.run("SELECT pg_advisory_lock(1)")

    async def never_check(*_: object) -> None:
        """Let the search for abandoned locks get its turn before the keeper looks at the age of its lease."""

    monkeypatch.setattr(LockKeeper, "_check_often", never_check)
    if not spares_own_lease:
        monkeypatch.setattr(LockKeeper, "uses", lambda keeper, _: keeper.signals.is_alone())
    simulate(body)
