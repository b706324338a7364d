"""Commits at one node, carried clean-up and locked reads without a timestamp, on whole nodes (rules 51 to 53)."""

import contextlib

import pytest
import trio

from bench.scale_out.counts import COMMANDS, MESSAGES, REQUESTS, kinds_of
from dsdb.kv.ids import RangeId
from dsdb.kv.requests import SplitRequest
from dsdb.sql.ports.transactions import Isolation, KeyExistsError, LockStrength, RowWait, StatementRetryError, TransactionRetryError
from dsdb.store.transactions.cleanups import Cleanups
from dsdb.txn import KvTransaction
from dsdb.txn.commit.staged import StagedRoute
from tests.txn.rival_writes import ABSENT, A, B, C, change, lose_locks
from tests.txn.separate_roles import GATEWAY, LEASEHOLDER, ORACLE, Counts, move, placed
from tests.txn.three_ranges import ROWS, Cluster, duckdb_in_the_loop, on_nodes  # noqa: F401 (a fixture)


async def update(cluster: Cluster, keys: list[bytes], value: bytes) -> KvTransaction:
    """Change each row in a statement of its own."""
    txn = cluster.begin(GATEWAY)
    txn.set_isolation(Isolation.READ_COMMITTED)
    for key in keys:
        txn.begin_statement()
        await txn.get_locked([key], wait=RowWait.NOWAIT)
        txn.put(key, value)
    return txn


def test_a_commit_is_one_request_one_timestamp_and_one_command_for_each_range() -> None:
    async def body(cluster: Cluster, counts: Counts) -> None:
        before, runs = counts(), 40
        for number in range(runs):
            await (await update(cluster, [ROWS[number % 10], ROWS[-1 - number % 10]], b"%d" % number)).commit()
        spent = counts() - before
        requests, commands = kinds_of(spent, REQUESTS), kinds_of(spent, COMMANDS)
        assert (requests["NodeCommit"], requests["LockedRead"]) == (runs, 2 * runs)
        assert not requests.keys() & {"Stage", "Prewrite", "EndTxn", "Resolve", "Refresh", "Push", "Unlock"}
        assert (commands["Stage"], commands["Prewrite"], commands["Resolve"], commands["EndTxn"]) == (runs, runs, 0, 0)
        assert kinds_of(spent, MESSAGES)["issue"] <= runs + 3

    placed(body)


def test_a_commit_over_two_nodes_takes_fewer_than_three_commands() -> None:
    async def body(cluster: Cluster, counts: Counts) -> None:
        await move(cluster, [C], ORACLE)
        before, runs = counts(), 60
        for number in range(runs):
            await (await update(cluster, [A + b"%02d" % number, C + b"%02d" % number], b"new")).commit()
        await cluster.is_clean(5)
        assert kinds_of(counts() - before, COMMANDS).total() < 2.5 * runs

    placed(body)


def test_the_prewrite_of_a_new_key_checks_it_without_a_read() -> None:
    async def body(cluster: Cluster, counts: Counts) -> None:
        await move(cluster, [C], ORACLE)
        txn, before = await update(cluster, [A], b"new"), counts()
        txn.insert(C + b"new", b"first")
        await txn.commit()
        assert not kinds_of(counts() - before, REQUESTS)["Read"]
        txn = await update(cluster, [A], b"newer")
        txn.insert(C + b"new", b"second")
        with pytest.raises(KeyExistsError):
            await txn.commit()
        await txn.rollback()
        assert await cluster.begin().get([A, C + b"new"]) == [b"new", b"first"]

    placed(body)


@pytest.mark.parametrize("host_of_c", [LEASEHOLDER, ORACLE])
def test_a_lock_passes_on_before_the_intent_is_resolved_and_no_version_is_lost(host_of_c: int) -> None:
    async def body(cluster: Cluster, counts: Counts) -> None:
        await move(cluster, [C], host_of_c)
        stamps = [await (await update(cluster, [A, C], b"%d" % number)).commit() for number in range(5)]
        before, txn = counts(), cluster.begin(GATEWAY)
        assert await txn.get_locked([C], wait=RowWait.NOWAIT) == [(True, b"4")]
        assert C in cluster.intents()
        assert not kinds_of(counts() - before, REQUESTS)["Push"]
        await txn.rollback()
        await cluster.is_clean(5)
        for number, ts in enumerate(stamps):
            assert await cluster.of(cluster.hosts[GATEWAY]).transactions.begin(read_ts=ts).get([A, C]) == [b"%d" % number] * 2

    placed(body)


def test_a_failed_check_in_any_range_leaves_nothing() -> None:
    async def body(cluster: Cluster, counts: Counts) -> None:
        txn = await update(cluster, [A, B], b"new")
        txn.insert(C, b"twice")
        with pytest.raises(KeyExistsError):
            await txn.commit()
        # As in SQL, the rollback waits for the release of the locks.
        await txn.rollback()
        for strength, value in ((LockStrength.SHARE, b"other"), (LockStrength.KEY_SHARE, None)):
            txn = await update(cluster, [A, B], b"new")
            await txn.get_locked([C], strength=strength)
            await lose_locks(txn)
            await change(cluster, [C], value)
            before = counts()
            with pytest.raises(TransactionRetryError):
                await txn.commit()
            assert not kinds_of(counts() - before, COMMANDS).keys() & {"Stage", "Prewrite"}
            await txn.rollback()
        assert await cluster.begin().get([A, B]) == [b"old"] * 2

    placed(body)


@pytest.mark.long
@pytest.mark.parametrize("is_applied", [True, False])
def test_the_gateway_learns_the_outcome_after_the_node_is_cut_off(is_applied: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(cluster: Cluster, _: Counts) -> None:
        def cut_off(*_: object) -> None:
            for host in cluster.hosts[:LEASEHOLDER]:
                cluster.network.block(cluster.hosts[LEASEHOLDER].name, host.name)
                cluster.network.block(host.name, cluster.hosts[LEASEHOLDER].name)

        txn = await update(cluster, [A, C], b"new")
        attempt = txn.attempt
        with monkeypatch.context() as patch:
            patch.setattr(Cleanups, "after_commit", cut_off) if is_applied else cut_off()
            await txn.commit()
        assert (txn.attempt == attempt) == is_applied
        assert cluster.of(cluster.hosts[GATEWAY]).txn_counters.node_commits_unanswered == 1
        cluster.network.heal()
        assert await cluster.begin().get([A, C]) == [b"new"] * 2

    placed(body)


def test_clean_up_goes_on_after_a_lease_has_moved() -> None:
    async def body(cluster: Cluster, _: Counts) -> None:
        for moved in (A, C):
            await move(cluster, [A, C], LEASEHOLDER)
            await (await update(cluster, [A, C], moved)).commit()
            await move(cluster, [moved], ORACLE)
            await cluster.is_clean(3)
            assert await cluster.begin().get([A, C]) == [moved] * 2

    placed(body)


def test_a_row_is_locked_once_until_its_lock_is_given_back() -> None:
    async def body(cluster: Cluster, counts: Counts) -> None:
        txn = await update(cluster, [A], b"new")
        mark, before = txn.savepoint(), counts()
        for strength in (LockStrength.SHARE, LockStrength.UPDATE, LockStrength.NO_KEY_UPDATE, LockStrength.UPDATE):
            txn.begin_statement()
            assert await txn.get_locked([B], strength=strength) == [(True, b"old")]
        assert (kinds_of(counts() - before, REQUESTS)["LockedRead"], txn.read_ts) == (2, None)
        txn.rollback_to(mark)
        txn.unlock_after(mark)
        await change(cluster, [B])
        assert await txn.get_locked([B]) == [(True, b"other")]
        await txn.commit()

    placed(body)


@pytest.mark.long
@pytest.mark.parametrize("is_changed", [True, False])
def test_a_read_without_a_timestamp_joins_the_snapshot_before_it_gives_its_lock_back(is_changed: bool) -> None:
    async def body(cluster: Cluster, _: Counts) -> None:
        txn = await update(cluster, [A], b"new")
        mark = txn.savepoint()
        assert await txn.get_locked([ABSENT]) == [(True, None)]
        await lose_locks(txn)
        await change(cluster, [ABSENT if is_changed else B])
        with pytest.raises(StatementRetryError) if is_changed else contextlib.nullcontext():
            await txn.unlock([ABSENT], mark)
        assert txn.read_ts is not None
        await txn.rollback()

    placed(body)


@pytest.mark.long
@pytest.mark.parametrize("is_changed", [True, False])
def test_the_leaseholder_moves_a_serializable_waiter_to_the_new_version(is_changed: bool) -> None:
    async def body(cluster: Cluster, counts: Counts) -> None:
        txn = cluster.begin(GATEWAY)
        await txn.get([A])
        holder = await update(cluster, [A if is_changed else B, C], b"new")
        before = counts()
        cluster.nursery.start_soon(holder.commit)
        with pytest.raises(TransactionRetryError) if is_changed else contextlib.nullcontext():
            assert await txn.get_locked([C]) == [(True, b"new")]
            requests = kinds_of(counts() - before, REQUESTS)
            assert (requests["LockedRead"], requests["Refresh"]) == (1, 0)
            assert await txn.get([B]) == [b"new"]
        await txn.rollback()

    placed(body)


def test_the_reads_of_a_commit_that_finds_a_duplicate_still_hold() -> None:
    async def body(cluster, counts) -> None:
        new, refused, writer, inserter = A + b"new", *[cluster.begin(GATEWAY) for _ in range(3)]
        await refused.get([A])
        await writer.get([new])
        inserter.insert(new, b"first")
        await inserter.commit()
        refused.put(A, b"refused")
        refused.insert(new, b"second")
        with pytest.raises(KeyExistsError):
            await refused.commit()
        # The refused transaction has seen the old A and the new key, so the writer cannot come between.
        writer.put(A, b"written")
        with pytest.raises(TransactionRetryError):
            await writer.commit()

    placed(body)


def test_a_prewrite_reports_a_duplicate_that_was_updated_meanwhile() -> None:
    async def body(cluster, counts) -> None:
        await move(cluster, [C], ORACLE)
        refused, updater = cluster.begin(GATEWAY), cluster.begin(GATEWAY)
        await refused.get([A])
        updater.put(C, b"updated")
        await updater.commit()
        refused.put(A, b"refused")
        refused.insert(C, b"duplicate")
        with pytest.raises(KeyExistsError):
            await refused.commit()

    placed(body)


def test_a_prewrite_meets_a_duplicate_whose_intent_lies_below_its_reads_and_has_committed_above_them() -> None:
    async def body(cluster, counts) -> None:
        await move(cluster, [C], ORACLE)
        for tenths in range(6):
            new, inserter, refused = C + b"%d" % tenths, cluster.begin(GATEWAY), cluster.begin(GATEWAY)
            await inserter.get([B])
            # This read bumps the inserter, after its intent on the new key was laid.
            await refused.get([A])
            for txn, key in ((inserter, A), (refused, A + b"other")):
                txn.put(key, b"new")
                txn.insert(new, b"new")
            await inserter.commit()
            await trio.sleep(tenths / 10)
            with pytest.raises(TransactionRetryError):
                await refused.commit()

    placed(body)


def test_a_split_just_before_the_stage_leaves_no_key_unwritten(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(cluster, counts) -> None:
        await move(cluster, [C], ORACLE)
        keys, prepare = [A, ROWS[1], C], StagedRoute.prepare

        async def split_meanwhile(route: StagedRoute):
            reads = await prepare(route)
            if route.plan.attempt == txn.attempt:
                monkeypatch.setattr(StagedRoute, "prepare", prepare)
                await route.plan.sender.router.send(A, lambda desc: SplitRequest(desc.range_id, keys[1], RangeId(900)))
                await cluster.begin(GATEWAY).get([A + b"a", ROWS[2]])  # the gateway learns of both sides
            return reads

        txn = await update(cluster, keys, b"new")
        monkeypatch.setattr(StagedRoute, "prepare", split_meanwhile)
        await txn.commit()
        assert StagedRoute.prepare is prepare
        assert await cluster.begin().get(keys) == [b"new"] * 3

    placed(body)
